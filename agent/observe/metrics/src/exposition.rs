//! Reads the metrics that a program exports in Prometheus's text format or as OpenMetrics.
//!
//! `parse` takes time linear in the size of the page, and refuses pages beyond `BYTES_MAX` and `SAMPLES_MAX`.

mod histogram;
mod select;

pub use histogram::Histogram;
pub use select::{History, Page, Selected};

use std::borrow::Cow;

/// The largest page that is read.
pub const BYTES_MAX: usize = 16 << 20;
/// The most samples on a page.
pub const SAMPLES_MAX: usize = 50_000;
/// The most labels of a sample.
pub const LABELS_MAX: usize = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    #[default]
    Prometheus,
    OpenMetrics,
}

impl Format {
    /// The format that the header `Content-Type` of the answer names.
    #[must_use]
    pub fn of_content_type(value: &str) -> Self {
        let kind = value.split(';').next().unwrap_or_default().trim();
        if kind.eq_ignore_ascii_case("application/openmetrics-text") {
            Self::OpenMetrics
        } else {
            Self::Prometheus
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
    GaugeHistogram,
    Summary,
    Info,
    StateSet,
    #[default]
    Unknown,
}

/// Samples with a common description.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Family<'a> {
    pub name: Cow<'a, str>,
    pub kind: Kind,
    pub help: Cow<'a, str>,
    pub unit: &'a str,
    pub samples: Vec<Sample<'a>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Sample<'a> {
    /// The name of the family, with an ending such as `_bucket` or `_total` for some kinds.
    pub name: Cow<'a, str>,
    pub labels: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    pub value: f64,
    /// The time of the measurement in seconds since 1970, if the program gives one.
    pub timestamp: Option<f64>,
}

impl Sample<'_> {
    #[must_use]
    pub fn label(&self, name: &str) -> Option<&str> {
        self.labels.iter().find(|(label, _)| label == name).map(|(_, value)| &**value)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    #[error("the page of metrics has {0} bytes; at most {BYTES_MAX} are read")]
    TooLong(usize),
    #[error("the page of metrics has more than {SAMPLES_MAX} samples; export fewer, or fewer labels")]
    TooMany,
    #[error("line {line} of the page of metrics: {problem}")]
    Line { line: usize, problem: Problem },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("it isn't valid UTF-8")]
    Encoding,
    #[error("it must begin with the name of a metric or with \"#\"")]
    Name,
    #[error("a label must be written as name=\"value\"")]
    Label,
    #[error("a quotation mark is missing")]
    Quote,
    #[error("a sample has at most {LABELS_MAX} labels")]
    Labels,
    #[error("the value isn't a number")]
    Value,
    #[error("the timestamp isn't a number")]
    Timestamp,
    #[error("there is text after the sample")]
    Rest,
    #[error("the type of the metric is unknown")]
    Kind,
    #[error("a metric has only one type, before its first sample")]
    SecondKind,
}

/// The families of a page in their order.
pub fn parse(page: &[u8], format: Format) -> Result<Vec<Family<'_>>, ParseError> {
    if page.len() > BYTES_MAX {
        return Err(ParseError::TooLong(page.len()));
    }
    let mut families = Vec::new();
    let mut samples = 0;
    for (i, line) in page.split(|b| *b == b'\n').enumerate() {
        let failed = |problem| ParseError::Line { line: i + 1, problem };
        let line = std::str::from_utf8(line).map_err(|_| failed(Problem::Encoding))?;
        let mut line = Line(line.strip_suffix('\r').unwrap_or(line));
        line.skip_blanks();
        if line.0.is_empty() {
            continue;
        }
        if let Some(comment) = line.0.strip_prefix('#') {
            if format == Format::OpenMetrics && comment == " EOF" {
                break;
            }
            Line(comment).description(&mut families).map_err(failed)?;
            continue;
        }
        samples += 1;
        if samples > SAMPLES_MAX {
            return Err(ParseError::TooMany);
        }
        let sample = line.sample(format).map_err(failed)?;
        match families.last_mut() {
            Some(family) if family.has(&sample.name) => family.samples.push(sample),
            _ => families.push(Family {
                name: sample.name.clone(),
                samples: vec![sample],
                ..Family::default()
            }),
        }
    }
    Ok(families)
}

impl Family<'_> {
    /// Whether a sample with this name belongs to the family.
    fn has(&self, name: &str) -> bool {
        let Some(ending) = name.strip_prefix(&*self.name) else { return false };
        let endings: &[&str] = match self.kind {
            Kind::Counter => &["_total", "_created"],
            Kind::Histogram => &["_bucket", "_sum", "_count", "_created"],
            Kind::GaugeHistogram => &["_bucket", "_gsum", "_gcount"],
            Kind::Summary => &["_sum", "_count", "_created"],
            Kind::Info => &["_info"],
            Kind::Gauge | Kind::StateSet | Kind::Unknown => &[],
        };
        ending.is_empty() || endings.contains(&ending)
    }
}

/// The rest of a line.
struct Line<'a>(&'a str);

impl<'a> Line<'a> {
    fn skip_blanks(&mut self) {
        self.0 = self.0.trim_start_matches([' ', '\t']);
    }

    /// Takes `token` if the line continues with it.
    fn skip(&mut self, token: char) -> bool {
        let rest = self.0.strip_prefix(token);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn word(&mut self) -> &'a str {
        self.skip_blanks();
        let (word, rest) = self.0.split_at(self.0.find([' ', '\t']).unwrap_or(self.0.len()));
        self.0 = rest;
        word
    }

    /// A name of letters, digits, underscores and colons, or in quotation marks. `None` if there is none.
    fn name(&mut self) -> Result<Option<Cow<'a, str>>, Problem> {
        if self.skip('"') {
            return self.quoted().map(Some);
        }
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
        let (name, rest) = self.0.split_at(self.0.find(|c| !is_part(c)).unwrap_or(self.0.len()));
        if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
            return Ok(None);
        }
        self.0 = rest;
        Ok(Some(name.into()))
    }

    /// The text up to the closing quotation mark. The opening one is taken.
    fn quoted(&mut self) -> Result<Cow<'a, str>, Problem> {
        let mut is_escaped = false;
        let end = self.0.bytes().position(|b| {
            let ends = b == b'"' && !is_escaped;
            is_escaped = b == b'\\' && !is_escaped;
            ends
        });
        let end = end.ok_or(Problem::Quote)?;
        let (text, rest) = (&self.0[..end], &self.0[end + 1..]);
        self.0 = rest;
        Ok(unescape(text))
    }

    /// Reads `HELP`, `TYPE` or `UNIT` after "#". Other comments are ignored.
    fn description(&mut self, families: &mut Vec<Family<'a>>) -> Result<(), Problem> {
        let keyword = self.word();
        if !["HELP", "TYPE", "UNIT"].contains(&keyword) {
            return Ok(());
        }
        self.skip_blanks();
        let name = self.name()?.ok_or(Problem::Name)?;
        self.skip_blanks();
        let family = match families.last_mut() {
            Some(family) if family.name == name => family,
            _ => {
                families.push(Family { name, ..Family::default() });
                families.last_mut().expect("it was just added")
            }
        };
        match keyword {
            "HELP" => family.help = unescape(self.0),
            "UNIT" => family.unit = self.0.trim_end(),
            _ => {
                // Some programs repeat the same type before each sample.
                let kind = kind(self.0.trim_end()).ok_or(Problem::Kind)?;
                if kind != family.kind && (!family.samples.is_empty() || family.kind != Kind::Unknown) {
                    return Err(Problem::SecondKind);
                }
                family.kind = kind;
            }
        }
        Ok(())
    }

    fn sample(&mut self, format: Format) -> Result<Sample<'a>, Problem> {
        let mut name = if self.0.starts_with('"') { None } else { self.name()? };
        self.skip_blanks();
        let mut labels = Vec::new();
        if self.skip('{') {
            self.labels(&mut name, &mut labels)?;
        }
        let name = name.ok_or(Problem::Name)?;
        let value = self.word().parse().map_err(|_| Problem::Value)?;
        self.skip_blanks();
        let mut timestamp = None;
        if !self.0.is_empty() && !self.0.starts_with('#') {
            let time: f64 = self.word().parse().map_err(|_| Problem::Timestamp)?;
            timestamp = Some(if format == Format::OpenMetrics { time } else { time / 1e3 });
            self.skip_blanks();
        }
        // What follows "#" is an exemplar: a single event as an example.
        let is_end = self.0.is_empty() || (format == Format::OpenMetrics && self.0.starts_with('#'));
        if is_end { Ok(Sample { name, labels, value, timestamp }) } else { Err(Problem::Rest) }
    }

    /// Reads up to the closing brace. The name of the metric may be inside, in quotation marks and without a value.
    fn labels(
        &mut self,
        metric: &mut Option<Cow<'a, str>>,
        labels: &mut Vec<(Cow<'a, str>, Cow<'a, str>)>,
    ) -> Result<(), Problem> {
        loop {
            self.skip_blanks();
            if self.skip('}') {
                return Ok(());
            }
            let is_quoted = self.0.starts_with('"');
            let name = self.name()?.ok_or(Problem::Label)?;
            self.skip_blanks();
            if self.skip('=') {
                self.skip_blanks();
                if !self.skip('"') {
                    return Err(Problem::Label);
                }
                if labels.len() >= LABELS_MAX {
                    return Err(Problem::Labels);
                }
                labels.push((name, self.quoted()?));
            } else if is_quoted && metric.is_none() {
                *metric = Some(name);
            } else {
                return Err(Problem::Label);
            }
            self.skip_blanks();
            if !self.skip(',') && !self.0.starts_with('}') {
                return Err(Problem::Label);
            }
        }
    }
}

fn kind(word: &str) -> Option<Kind> {
    Some(match word {
        "counter" => Kind::Counter,
        "gauge" => Kind::Gauge,
        "histogram" => Kind::Histogram,
        "gaugehistogram" => Kind::GaugeHistogram,
        "summary" => Kind::Summary,
        "info" => Kind::Info,
        "stateset" => Kind::StateSet,
        "unknown" | "untyped" => Kind::Unknown,
        _ => return None,
    })
}

/// Decodes `\n`, `\"` and `\\`. Other characters after a backslash stay as they are.
fn unescape(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return text.into();
    }
    let mut decoded = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        decoded.push_str(&rest[..at]);
        let escaped = rest[at + 1..].chars().next();
        match escaped {
            Some('n') => decoded.push('\n'),
            Some(c @ ('"' | '\\')) => decoded.push(c),
            Some(c) => decoded.extend(['\\', c]),
            None => decoded.push('\\'),
        }
        rest = &rest[at + 1 + escaped.map_or(0, char::len_utf8)..];
    }
    decoded.push_str(rest);
    decoded.into()
}

#[cfg(test)]
#[path = "exposition_tests.rs"]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::{Format, TimeNotes};
use crate::known::{Cause, Match, Severity};
use crate::miner::Template;
use crate::text::{escape, shorten};
use crate::{Level, secrets};

/// Columns of the text form.
const WIDTH: usize = 100;
/// Templates that the text form lists by count, and those of errors.
const MAX_FREQUENT: usize = 20;
const MAX_ERRORS: usize = 15;

/// What an analysis found. `Display` is for people, `Serialize` has everything.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub line_count: u64,
    /// The first and last time in the file: RFC 3339, in UTC.
    pub first_at: Option<String>,
    pub last_at: Option<String>,
    /// Whether there are times without a time zone. They are read as UTC.
    pub assumes_utc: bool,
    /// Whether there are dates such as 01/05/2023 whose order no other date proves. They are read with the month first.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assumes_month_first: bool,
    #[serde(flatten)]
    pub time_notes: TimeNotes,
    /// The code page in which lines were read that aren't Unicode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guessed_encoding: Option<&'static str>,
    /// The kind of export that the file is. Lines are those of its records then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<Format>,
    /// Causes of failures, the most severe first.
    pub causes: Vec<KnownCause>,
    /// Sorted by count.
    pub templates: Vec<TemplateSummary>,
    /// The template of each line of the file, if asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lines: Option<Vec<u32>>,
}

/// What one rule found.
#[derive(Clone, Debug, Serialize)]
pub struct KnownCause {
    pub rule: String,
    pub cause: Cause,
    pub severity: Severity,
    /// About the first message.
    pub summary: String,
    pub count: u64,
    /// Number of the first line, from 1.
    pub first_line: u64,
    pub first_at: Option<String>,
    pub last_at: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct TemplateSummary {
    pub id: u32,
    /// The common text, with `<*>` for each variable, without secrets.
    pub template: String,
    pub count: u64,
    pub first_at: Option<String>,
    pub last_at: Option<String>,
    /// The highest level.
    pub level: Option<Level>,
    /// How many messages have each level. Those without a level are in `count` only.
    pub levels: BTreeMap<Level, u64>,
}

impl KnownCause {
    pub(super) fn new(found: &Match<'_>, line: u64, at: Option<i64>) -> KnownCause {
        KnownCause {
            rule: found.rule.to_owned(),
            cause: found.cause,
            severity: found.severity,
            summary: secrets::mask(&found.summary).into_owned(),
            count: 1,
            first_line: line,
            first_at: at.and_then(format_time),
            last_at: None,
        }
    }
}

impl TemplateSummary {
    pub(super) fn new(id: u32, template: &Template) -> TemplateSummary {
        TemplateSummary {
            id,
            template: secrets::mask(&template.text()).into_owned(),
            count: template.count,
            first_at: template.first_at.and_then(format_time),
            last_at: template.last_at.and_then(format_time),
            level: template.level,
            levels: Level::ALL.into_iter().zip(template.levels).filter(|&(_, count)| count > 0).collect(),
        }
    }
}

/// A template with a count and a level, as a table shows it.
type Row<'r> = (&'r TemplateSummary, u64, Option<Level>);

impl TemplateSummary {
    fn row_of_errors(&self) -> Option<Row<'_>> {
        let count: u64 = self.levels.range(Level::Error..).map(|(_, count)| count).sum();
        (count > 0).then_some((self, count, self.level))
    }

    /// With the level that most of its messages have.
    fn row(&self) -> Row<'_> {
        let usual = self.levels.iter().max_by_key(|(_, count)| **count);
        (self, self.count, usual.map(|(level, _)| *level))
    }
}

pub(super) fn format_time(at: i64) -> Option<String> {
    jiff::Timestamp::from_millisecond(at).ok().map(|at| format!("{at:.3}"))
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} lines, {} templates", self.line_count, self.templates.len())?;
        if let (Some(first), Some(last)) = (&self.first_at, &self.last_at) {
            write!(f, ", {first} to {last}")?;
        }
        writeln!(f)?;
        if self.assumes_utc {
            writeln!(f, "Times without a time zone are read as UTC.")?;
        }
        if self.assumes_month_first {
            writeln!(f, "Dates such as 01/05/2023 are read with the month first: 5 January.")?;
        }
        if self.time_notes.assumes_excel_serials {
            writeln!(f, "Times such as 45047.25 are read as Excel's serial dates.")?;
        }
        if let Some(rows) = self.time_notes.unreadable_times {
            writeln!(
                f,
                "Rows whose date or time can't be read: {rows}. Format the column as yyyy-mm-dd hh:mm:ss."
            )?;
        }
        if let Some(name) = self.guessed_encoding {
            writeln!(
                f,
                "Text that isn't UTF-8 is read as {name}. If it is something else, convert it with iconv."
            )?;
        }
        match self.format {
            Some(Format::Array) => writeln!(f, "The file is read as a JSON array. Each record is a line.")?,
            Some(Format::Objects) => writeln!(f, "The file is read as JSON objects. Each record is a line.")?,
            Some(Format::Table) => {
                writeln!(f, "The file is read as a table. Lines are those of its messages.")?
            }
            None => {}
        }
        if !self.causes.is_empty() {
            writeln!(f, "\nKNOWN CAUSES")?;
        }
        for cause in &self.causes {
            let severity = match cause.severity {
                Severity::Info => "info",
                Severity::Warning => "warning",
                Severity::Critical => "critical",
            };
            let times = if cause.count == 1 { "once".to_owned() } else { format!("{} times", cause.count) };
            write!(f, "{severity:<9} {}: {times}, first in line {}", cause.cause.name(), cause.first_line)?;
            writeln!(f, "{}", cause.first_at.as_ref().map(|at| format!(" at {at}")).unwrap_or_default())?;
            wrap(f, &escape(&cause.summary), 10)?;
        }
        let mut errors: Vec<Row<'_>> =
            self.templates.iter().filter_map(TemplateSummary::row_of_errors).collect();
        errors.sort_by_key(|&(_, count, _)| std::cmp::Reverse(count));
        table(f, "ERRORS", &errors, MAX_ERRORS)?;
        let all: Vec<Row<'_>> = self.templates.iter().map(TemplateSummary::row).collect();
        table(f, "MOST FREQUENT", &all, MAX_FREQUENT)
    }
}

fn table(f: &mut fmt::Formatter<'_>, title: &str, rows: &[Row<'_>], most: usize) -> fmt::Result {
    if rows.is_empty() {
        return Ok(());
    }
    writeln!(f, "\n{title}\n{:>9} {:<8} TEMPLATE", "COUNT", "LEVEL")?;
    for (template, count, level) in rows.iter().take(most) {
        let level = level.map_or("", Level::name);
        writeln!(f, "{count:>9} {level:<8} {}", shorten(&escape(&template.template), WIDTH - 19))?;
    }
    match rows.len().saturating_sub(most) {
        0 => Ok(()),
        more => writeln!(f, "{:>9} more with --json", format!("+{more}")),
    }
}

/// Writes the text with line breaks between words, behind `indent` spaces.
fn wrap(f: &mut fmt::Formatter<'_>, text: &str, indent: usize) -> fmt::Result {
    let mut column = 0;
    for word in text.split_whitespace() {
        let word = shorten(word, WIDTH - indent);
        let length = word.chars().count();
        if column == 0 || column + 1 + length > WIDTH {
            let line_break = if column == 0 { "" } else { "\n" };
            write!(f, "{line_break}{:indent$}{word}", "")?;
            column = indent + length;
        } else {
            write!(f, " {word}")?;
            column += 1 + length;
        }
    }
    writeln!(f)
}

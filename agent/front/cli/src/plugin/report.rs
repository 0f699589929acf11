//! The output of a monitoring plugin: one line of text, performance data after a pipe, and further lines of text.

use super::range::Range;
use crate::text::clean;
use serde::{Serialize, Serializer, ser::SerializeMap as _};

/// Nagios reads 8 KB of a plugin's output.
const DETAILS_BYTES: usize = 4_000;

/// The exit code of a plugin, in the order of its numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Ok,
    Warning,
    Critical,
    Unknown,
}

impl State {
    pub const fn exit_code(self) -> u8 {
        self as u8
    }

    const fn word(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Critical => "CRITICAL",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// One value of the performance data.
#[derive(Clone, Debug, PartialEq)]
pub struct Value {
    pub label: &'static str,
    pub value: u64,
    pub warning: Option<Range>,
    pub critical: Option<Range>,
    pub max: Option<u64>,
}

impl Value {
    pub const fn new(label: &'static str, value: u64) -> Self {
        Self { label, value, warning: None, critical: None, max: None }
    }

    pub fn of(label: &'static str, value: u64, max: u64) -> Self {
        Self { max: Some(max), ..Self::new(label, value) }
    }

    fn render(&self) -> String {
        let range = |range: &Option<Range>| range.as_ref().map(ToString::to_string).unwrap_or_default();
        let max = self.max.map(|max| max.to_string()).unwrap_or_default();
        let (label, value) = (self.label, self.value);
        let text = format!("{label}={value};{};{};0;{max}", range(&self.warning), range(&self.critical));
        text.trim_end_matches(';').to_owned()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    pub state: State,
    pub summary: String,
    /// One line each.
    pub details: Vec<String>,
    #[serde(serialize_with = "by_label")]
    pub values: Vec<Value>,
}

fn by_label<S: Serializer>(values: &[Value], serializer: S) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_map(Some(values.len()))?;
    for value in values {
        map.serialize_entry(value.label, &value.value)?;
    }
    map.end()
}

impl Report {
    /// The check itself failed.
    pub const fn without_result(state: State, summary: String) -> Self {
        Self { state, summary, details: Vec::new(), values: Vec::new() }
    }

    pub fn render(&self) -> String {
        let values: Vec<String> = self.values.iter().map(Value::render).collect();
        let pipe = if values.is_empty() { "" } else { " | " };
        let first =
            format!("HOLDFAST {}: {}{pipe}{}\n", self.state.word(), line(&self.summary), values.join(" "));
        let mut text = first;
        for (shown, detail) in self.details.iter().enumerate() {
            let detail = line(detail);
            if text.len() + detail.len() > DETAILS_BYTES {
                text.push_str(&format!("and {} more\n", self.details.len() - shown));
                break;
            }
            text.push_str(&detail);
            text.push('\n');
        }
        text
    }
}

/// What follows a pipe would be read as performance data.
fn line(text: &str) -> String {
    clean(text).replace('|', "/")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(details: Vec<String>) -> Report {
        let limits = Value { warning: Some(Range::up_to(0)), ..Value::new("failures", 2) };
        Report {
            state: State::Warning,
            summary: "a|b\nc".into(),
            details,
            values: vec![Value::of("running", 1, 3), limits, Value::new("alerts", 0)],
        }
    }

    #[test]
    fn only_the_first_line_has_a_pipe() {
        let text = report(vec!["x | y".into()]).render();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2, "{text}");
        let (first, values) = lines[0].split_once(" | ").unwrap();
        assert!(first.starts_with("HOLDFAST WARNING: a/b") && !first.contains('|'), "{text}");
        assert_eq!(values, "running=1;;;0;3 failures=2;0;;0 alerts=0;;;0");
        assert_eq!(lines[1], "x / y");
    }

    #[test]
    fn long_output_is_cut_at_a_line() {
        let text =
            report((0..500).map(|n| format!("failure {n} of a node with a long name")).collect()).render();
        let shown = text.lines().count() - 2;
        assert!(text.len() < 4_100 && text.ends_with(&format!("\nand {} more\n", 500 - shown)), "{text}");
    }

    #[test]
    fn json_has_the_values_by_label() {
        let json = serde_json::to_value(report(vec![])).unwrap();
        assert_eq!(json["state"], "warning");
        assert_eq!(json["values"], serde_json::json!({"running": 1, "failures": 2, "alerts": 0}));
    }
}

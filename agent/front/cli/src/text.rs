//! Formats words, times and numbers for people.

pub use cluster_core::time::span;
use prost_types::Timestamp;
use std::{borrow::Cow, time::SystemTime};

/// Stands for a missing value.
pub const NOTHING: &str = "-";

/// The time and the terminal for which an answer is formatted.
#[derive(Clone, Copy, Debug)]
pub struct RenderContext {
    /// Milliseconds since 1970, for "12 s ago".
    pub now_ms: i64,
    pub color: bool,
}

impl RenderContext {
    /// The current time, with colour if standard output is a terminal and neither `NO_COLOR` nor `TERM=dumb` is set.
    pub fn of_this_terminal() -> Self {
        use std::io::IsTerminal as _;
        let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let wanted = std::env::var_os("NO_COLOR").is_none_or(|v| v.is_empty())
            && std::env::var_os("TERM").is_none_or(|t| t != "dumb");
        Self {
            now_ms: i64::try_from(since_1970.as_millis()).expect("the clock is before the year 292 million"),
            color: wanted && std::io::stdout().is_terminal(),
        }
    }
}

/// The meaning of a text, shown by its colour. The text must be clear without it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Plain,
    Good,
    Warn,
    Bad,
    Heading,
}

impl Tone {
    #[must_use]
    pub fn paint(self, text: &str, color: bool) -> String {
        let code = match self {
            Self::Plain => return text.to_owned(),
            _ if !color => return text.to_owned(),
            Self::Good => "32",
            Self::Warn => "33",
            Self::Bad => "1;31",
            Self::Heading => "1",
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}

/// Replaces control characters, so that text from other hosts can't control this terminal.
#[must_use]
pub fn clean(text: &str) -> Cow<'_, str> {
    if text.chars().any(char::is_control) {
        let shown = text.chars().map(|c| if c.is_control() { '\u{fffd}' } else { c });
        Cow::Owned(shown.collect())
    } else {
        Cow::Borrowed(text)
    }
}

/// `text`, or a dash when it is empty.
#[must_use]
pub fn or_dash(text: &str) -> String {
    if text.is_empty() { NOTHING.into() } else { clean(text).into_owned() }
}

/// An enum's name without its prefix, in lower case: `NODE_STATE_ALIVE` → `alive`.
#[must_use]
pub fn word(name: &str, prefix: &str) -> String {
    let word = name.strip_prefix(prefix).unwrap_or(name).trim_start_matches('_').to_lowercase();
    if word == "unspecified" { NOTHING.into() } else { word }
}

#[must_use]
pub fn millis(time: &Timestamp) -> i64 {
    time.seconds.saturating_mul(1_000).saturating_add(i64::from(time.nanos) / 1_000_000)
}

/// `12 s ago`. Rounded down to seconds, because the clocks of hosts differ by more than milliseconds.
#[must_use]
pub fn ago(time: Option<&Timestamp>, view: RenderContext) -> String {
    let Some(time) = time else { return NOTHING.into() };
    match u64::try_from(view.now_ms.saturating_sub(millis(time))) {
        Ok(ms) if ms >= 1_000 => format!("{} ago", span(ms / 1_000 * 1_000).replace(".00", "")),
        _ => "just now".into(),
    }
}

/// `2026-11-24 23:38:05.042 UTC`
#[must_use]
pub fn absolute(time: &Timestamp) -> String {
    match crate::json::time(time.seconds, time.nanos) {
        Some(text) => text.replace('T', " ").replace('Z', " UTC"),
        None => "an invalid time".into(),
    }
}

/// `2026-11-24 23:38:05.042 UTC (12 s ago)`
#[must_use]
pub fn absolute_and_ago(time: Option<&Timestamp>, view: RenderContext) -> String {
    match time {
        Some(at) => format!("{} ({})", absolute(at), ago(time, view)),
        None => NOTHING.into(),
    }
}

/// `1 node`, `2 nodes`
#[must_use]
pub fn count(n: impl Into<u64>, one: &str) -> String {
    let n = n.into();
    format!("{n} {one}{}", if n == 1 { "" } else { "s" })
}

/// `99.95 %`
#[must_use]
pub fn percent(ratio: f64) -> String {
    // Rounded down, so that 99.9999 % isn't shown as 100 %.
    format!("{:.3} %", (ratio * 100_000.0).floor() / 1_000.0)
}

/// Parses the value of `--since`: a duration before now, or a time.
pub fn since(text: &str, now_ms: i64) -> Result<Timestamp, super::CliError> {
    let from_millis = |ms: i64| Timestamp {
        seconds: ms.div_euclid(1_000),
        nanos: i32::try_from(ms.rem_euclid(1_000) * 1_000_000).expect("less than a second"),
    };
    if let Ok(ms) = holdfast_config::duration::milliseconds(text) {
        return Ok(from_millis(now_ms.saturating_sub_unsigned(ms).max(0)));
    }
    match text.parse::<jiff::Timestamp>() {
        Ok(time) => Ok(from_millis(time.as_millisecond())),
        Err(_) => Err(super::CliError::Usage(format!(
            "--since {text}: it is neither a duration like 24h or 30d nor a time like 2026-01-31T12:00:00Z"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn past_times_are_relative_to_now() {
        let view = RenderContext { now_ms: 20_900, color: false };
        let at = |seconds| Timestamp { seconds, nanos: 0 };
        assert_eq!(ago(Some(&at(8)), view), "12 s ago");
        assert_eq!(ago(Some(&at(18)), view), "2 s ago");
        assert_eq!(ago(Some(&at(20)), view), "just now");
        assert_eq!(ago(Some(&at(99)), view), "just now");
        assert_eq!(ago(None, view), "-");
        assert_eq!(absolute_and_ago(Some(&at(8)), view), "1970-01-01 00:00:08.000 UTC (12 s ago)");
    }

    #[test]
    fn since_takes_durations_and_times() {
        assert_eq!(since("1h", 3_600_500).unwrap(), Timestamp { seconds: 0, nanos: 500_000_000 });
        assert_eq!(since("1970-01-01T00:00:09Z", 0).unwrap().seconds, 9);
        assert!(since("yesterday", 0).unwrap_err().to_string().contains("24h"));
    }

    #[test]
    fn words_lose_prefix_and_control_characters() {
        assert_eq!(word("NODE_STATE_ALIVE", "NODE_STATE"), "alive");
        assert_eq!(word("NODE_STATE_UNSPECIFIED", "NODE_STATE"), "-");
        assert_eq!(clean("a\x1b[31mb"), "a\u{fffd}[31mb");
        assert_eq!(percent(0.999_999), "99.999 %");
        assert_eq!(count(1_u32, "node"), "1 node");
    }
}

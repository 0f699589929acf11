//! Formats times, durations and sizes. Times are those of the JSON of the API.

use crate::Language;

use minijinja::Value;

const NOTHING: &str = "–";

/// `2026-11-24T23:38:05.042Z` → `2026-11-24 23:38:05 UTC`
pub fn time(time: Option<&str>) -> String {
    match time.and_then(|time| time.split_once('T')) {
        Some((date, clock)) => format!("{date} {} UTC", clock.split(['.', 'Z']).next().unwrap_or_default()),
        None => NOTHING.to_owned(),
    }
}

/// A time as the JSON of the API has it, from milliseconds since 1970.
pub fn of_milliseconds(ms: u64) -> Option<String> {
    of_timestamp(&holdfast_proto::timestamp(ms))
}

pub fn of_timestamp(timestamp: &prost_types::Timestamp) -> Option<String> {
    holdfast_json::time(timestamp.seconds, timestamp.nanos)
}

pub fn ago(language: Language, time: Option<&str>, now_ms: u64) -> String {
    match time.and_then(milliseconds) {
        None => NOTHING.to_owned(),
        Some(at) => match now_ms.saturating_sub(at) {
            0..1_000 => language.say("just now", "刚刚", &[]),
            ms => language.say("{0} ago", "{0}前", &[language.duration(ms / 1_000 * 1_000)]),
        },
    }
}

/// How long it has lasted since then.
pub fn lasted(language: Language, since: Option<&str>, now_ms: u64) -> String {
    let ms = since.and_then(milliseconds).map(|since| now_ms.saturating_sub(since).max(1_000));
    ms.map_or_else(|| NOTHING.to_owned(), |ms| language.duration(ms / 1_000 * 1_000))
}

pub fn span(language: Language, ms: &Value) -> String {
    number(ms).map_or_else(|| NOTHING.to_owned(), |ms| language.duration(ms as u64))
}

/// Rounded down, so that 99.9999 % isn't shown as 100 %.
pub fn percent(language: Language, ratio: &Value) -> String {
    let text = |ratio: f64| format!("{:.3}", (ratio * 100_000.0).floor() / 1_000.0);
    number(ratio).map_or_else(|| NOTHING.to_owned(), |ratio| language.say("{0} %", "{0}%", &[text(ratio)]))
}

pub fn bytes(bytes: &Value) -> String {
    number(bytes).map_or_else(|| NOTHING.to_owned(), size)
}

pub fn size(bytes: f64) -> String {
    let (mut value, mut unit) = (bytes, "B");
    for next in ["KiB", "MiB", "GiB", "TiB"] {
        if value < 1_024.0 {
            break;
        }
        (value, unit) = (value / 1_024.0, next);
    }
    if unit == "B" || value >= 100.0 { format!("{value:.0} {unit}") } else { format!("{value:.1} {unit}") }
}

fn number(value: &Value) -> Option<f64> {
    f64::try_from(value.clone()).ok().filter(|number| number.is_finite() && *number >= 0.0)
}

/// The milliseconds since 1970 of a time in UTC, as the JSON of the API has it.
pub fn milliseconds(text: &str) -> Option<u64> {
    let part = |from: usize, to: usize| text.get(from..to)?.parse::<u64>().ok();
    let (year, month, day) = (part(0, 4)?, part(5, 7)?, part(8, 10)?);
    let (hour, minute, second) = (part(11, 13)?, part(14, 16)?, part(17, 19)?);
    let millis = part(20, 23).unwrap_or(0);
    // Days since 1970 in the proleptic Gregorian calendar, with years that begin in March.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year.checked_sub(1)?, month + 9) };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (month * 153 + 2) / 5 + day;
    let days = days.checked_sub(719_469)?;
    Some((((days * 24 + hour) * 60 + minute) * 60 + second) * 1_000 + millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_shown() {
        assert_eq!(milliseconds("1970-01-01T00:00:00.000Z"), Some(0));
        assert_eq!(milliseconds("2026-11-24T23:38:05.042Z"), Some(1_795_563_485_042));
        assert_eq!(milliseconds("2024-02-29T12:00:00.000Z"), Some(1_709_208_000_000));
        assert_eq!(milliseconds("soon"), None);
        assert_eq!(time(Some("2026-11-24T23:38:05.042Z")), "2026-11-24 23:38:05 UTC");
        let now = 1_795_563_485_042 + 125_900;
        assert_eq!(ago(Language::English, Some("2026-11-24T23:38:05.042Z"), now), "2 min 5 s ago");
        assert_eq!(ago(Language::Chinese, Some("2026-11-24T23:38:05.042Z"), now), "2 分 5 秒前");
        assert_eq!(ago(Language::Chinese, Some("2026-11-24T23:38:05.042Z"), 0), "刚刚");
        assert_eq!(ago(Language::English, None, now), "–");
    }

    #[test]
    fn sizes_and_ratios_are_short() {
        assert_eq!([size(900.0), size(2_048.0), size(1.5e9)], ["900 B", "2.0 KiB", "1.4 GiB"]);
        assert_eq!(percent(Language::English, &Value::from(0.999_999)), "99.999 %");
        assert_eq!(percent(Language::Chinese, &Value::from(0.999_999)), "99.999%");
        assert_eq!(percent(Language::English, &Value::from(())), "–");
    }
}

//! Reads the value of `--at`, as people type it.

use jiff::{
    Timestamp,
    civil::DateTime,
    tz::{Offset, TimeZone, TimeZoneDatabase},
};

const EXAMPLES: &str = "write it like \"2026-03-14 09:26:53 +08:00\", \"2026-03-14 09:26 Asia/Shanghai\", \"10m ago\" or \"latest\"";

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotATime {
    #[error("it isn't a time; {EXAMPLES}")]
    Shape,
    #[error("it has no time zone, and a wrong guess would restore the wrong hour; {EXAMPLES}")]
    NoZone,
    #[error("its time zone is unknown or ambiguous; {EXAMPLES}")]
    Zone,
    #[error(
        "the clocks of that zone were changed then, so it is no single moment; write the offset, like +02:00"
    )]
    ClockChange,
}

/// `None`: the end of the archive.
pub fn parse(text: &str, now: Timestamp) -> Result<Option<Timestamp>, NotATime> {
    let text = text.replace('：', ":").replace('−', "-");
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match text.to_ascii_lowercase().as_str() {
        "latest" => return Ok(None),
        "now" => return Ok(Some(now)),
        lower if lower.ends_with(" ago") => return before(now, &lower[..lower.len() - 4]).map(Some),
        _ => {}
    }
    let text = with_numeric_date(&text).unwrap_or(text);
    let (civil, zone) = split(&text).ok_or(NotATime::Shape)?;
    let ambiguous = time_zone(zone)?.to_ambiguous_timestamp(civil);
    ambiguous.unambiguous().map(Some).map_err(|_| NotATime::ClockChange)
}

fn before(now: Timestamp, span: &str) -> Result<Timestamp, NotATime> {
    let span: jiff::Span = span.parse().map_err(|_| NotATime::Shape)?;
    now.to_zoned_datetime(TimeZone::UTC)
        .checked_sub(span)
        .map(|time| time.timestamp())
        .map_err(|_| NotATime::Shape)
}

/// Rewrites a time that names its month, as `date` prints it in any order.
fn with_numeric_date(text: &str) -> Option<String> {
    let mut words: Vec<&str> = text.split([' ', ',']).filter(|word| !word.is_empty()).collect();
    let mut take =
        |fits: &dyn Fn(&str) -> bool| Some(words.remove(words.iter().position(|word| fits(word))?));
    let is_name = |word: &str, name: &str| word.len() >= 3 && name.starts_with(&word.to_ascii_lowercase());
    let is_number = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());

    let month = take(&|word| MONTHS.iter().any(|name| is_name(word, name)))?;
    let month = MONTHS.iter().position(|name| is_name(month, name))? + 1;
    let year = take(&|word| is_number(word) && word.len() == 4)?;
    let day = take(&|word| is_number(word) && word.len() <= 2)?;
    let (hour, rest) =
        take(&|word| word.split_once(':').is_some_and(|(hour, _)| is_number(hour)))?.split_once(':')?;
    let hour: u8 = hour.parse().ok()?;
    let hour = match take(&|word| ["am", "pm"].contains(&word.to_ascii_lowercase().as_str())) {
        None => hour,
        Some(_) if !(1..=12).contains(&hour) => return None,
        Some(half) if half.eq_ignore_ascii_case("am") => hour % 12,
        Some(_) => hour % 12 + 12,
    };
    take(&|word| WEEKDAYS.iter().any(|name| is_name(word, name)));
    Some(format!("{year}-{month}-{day} {hour}:{rest} {}", words.join(" ")))
}

/// The date and the time of day, and the rest. A date alone isn't taken for midnight.
fn split(text: &str) -> Option<(DateTime, &str)> {
    let (date, rest) = text.split_once([' ', 'T', 't'])?;
    let end = rest.find(|c: char| !c.is_ascii_digit() && !":.,".contains(c)).unwrap_or(rest.len());
    let (clock, zone) = rest.split_at(end);
    let padded = |parts: Vec<&str>, joint| {
        parts.iter().map(|part| format!("{part:0>2}")).collect::<Vec<_>>().join(joint)
    };
    let (date, clock): (Vec<&str>, Vec<&str>) =
        (date.split(['-', '/']).collect(), clock.split(':').collect());
    if clock.len() < 2 || date.iter().chain(&clock).any(|part| part.is_empty()) {
        return None;
    }
    Some((format!("{}T{}", padded(date, "-"), padded(clock, ":")).parse().ok()?, zone.trim()))
}

fn time_zone(text: &str) -> Result<TimeZone, NotATime> {
    let upper = text.to_ascii_uppercase();
    let offset = upper.strip_prefix("UTC").or_else(|| upper.strip_prefix("GMT")).unwrap_or(&upper).trim();
    match offset {
        _ if text.is_empty() => Err(NotATime::NoZone),
        "" | "Z" => Ok(TimeZone::UTC),
        _ if offset.starts_with(['+', '-']) => fixed(offset).map(TimeZone::fixed).ok_or(NotATime::Zone),
        // CST is the time of Chicago, and of Shanghai.
        _ if !text.contains('/') => Err(NotATime::Zone),
        _ => {
            TimeZoneDatabase::bundled().get(text).ok().filter(|zone| !zone.is_unknown()).ok_or(NotATime::Zone)
        }
    }
}

/// Reads `+8`, `+08`, `+0800` and `+08:00`.
fn fixed(text: &str) -> Option<Offset> {
    let (sign, digits) = text.split_at(1);
    if !digits.bytes().all(|b| b.is_ascii_digit() || b == b':') {
        return None;
    }
    let (hours, minutes) =
        digits.split_once(':').unwrap_or(if digits.len() == 4 { digits.split_at(2) } else { (digits, "0") });
    let (hours, minutes) = (
        hours.parse::<i32>().ok().filter(|hours| *hours <= 14)?,
        minutes.parse::<i32>().ok().filter(|minutes| *minutes < 60)?,
    );
    let seconds = hours * 3_600 + minutes * 60;
    Offset::from_seconds(if sign == "-" { -seconds } else { seconds }).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, NotATime> {
        parse(text, "2026-03-14T01:36:00Z".parse().unwrap())
            .map(|time| time.map(|time| time.to_string()).unwrap_or_default())
    }

    #[test]
    fn times_from_logs_lists_and_people_are_read() {
        for text in [
            "2026-03-14T01:26:00Z",
            "2026-03-14 01:26:00.000 UTC",
            "2026-03-14 09:26:00+08",
            " 2026/3/14  9：26 +0800 ",
            "2026-03-14 09:26 UTC+8",
            "2026-03-13 21:56:00,0 -03:30",
            "2026-03-14 09:26 asia/shanghai",
            "Sat Mar 14 01:26:00 UTC 2026",
            "Sat, 14 Mar 2026 09:26:00 +0800",
            "Fri 13 Mar 2026 10:26:00 PM -03",
            "March 14, 2026 12:26 am -01:00",
            "10m ago",
            "10 minutes ago",
        ] {
            assert_eq!(read(text).as_deref(), Ok("2026-03-14T01:26:00Z"), "{text}");
        }
        assert_eq!(read("Latest").as_deref(), Ok(""));
    }

    #[test]
    fn nothing_is_guessed() {
        for (text, error) in [
            ("2026-03-14 09:26", NotATime::NoZone),
            ("2026-03-14 09:26 CST", NotATime::Zone),
            ("Sat Mar 14 09:26:00 CST 2026", NotATime::Zone),
            ("14 Mar 2026 09:26", NotATime::NoZone),
            ("2026-03-14 09:26 +99", NotATime::Zone),
            ("2026-10-25 02:30 Europe/Berlin", NotATime::ClockChange),
            ("2026-03-14 UTC", NotATime::Shape),
            ("03/04/2026 09:26 UTC", NotATime::Shape),
            ("2026-02-30 09:26 UTC", NotATime::Shape),
            ("", NotATime::Shape),
        ] {
            assert_eq!(read(text), Err(error), "{text}");
        }
    }
}

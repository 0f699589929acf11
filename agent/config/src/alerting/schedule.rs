//! Reads `[schedule.NAME]`, which defines recurring times, and `[[maintenance]]`, which suppresses alerts during
//! planned work.

use super::{
    super::document::{FileError, Section},
    check_count, check_exists,
    condition::check_timezone,
    condition_at, schedule_of, short,
};
use crate::mistakes::Mistakes;
use cluster_core::{
    ledger::{AlertingConfig, Maintenance, Schedule, Weekday},
    limits::{ALERTING_PARTS_MAX, SENTENCE_BYTES},
    time::WallTime,
};
use std::collections::BTreeMap;

pub(super) const KEYS: [&str; 10] =
    ["timezone", "days", "from", "to", "times", "days_of_month", "months", "years", "any_of", "except"];
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
pub(super) const MAINTENANCE_KEYS: [&str; 5] = ["match", "schedule", "from", "until", "comment"];
const DAY_MINUTES: u16 = 24 * 60;
const DAYS: [(&str, Weekday); 7] = [
    ("mon", Weekday::Monday),
    ("tue", Weekday::Tuesday),
    ("wed", Weekday::Wednesday),
    ("thu", Weekday::Thursday),
    ("fri", Weekday::Friday),
    ("sat", Weekday::Saturday),
    ("sun", Weekday::Sunday),
];

pub(super) fn read(section: &Section<'_>, mistakes: &mut Mistakes) -> Schedule {
    mistakes.only(section, &KEYS);
    let before = mistakes.count();
    let mut names = |key: &str| mistakes.or_default(section.texts(key)).unwrap_or_default();
    let (any_of, except) = (names("any_of"), names("except"));
    let has_hours = KEYS[1..8].iter().any(|key| section.has(key));
    let is_combined = !any_of.is_empty() || !except.is_empty() || mistakes.count() > before;
    let timezone = mistakes.or_default(timezone(section));
    if !section.has("timezone") && (has_hours || !is_combined) {
        mistakes.missing(section, "has no timezone; add timezone = \"Asia/Shanghai\", or \"UTC\"");
    }
    let mut hours = mistakes.or_default(hours(section)).into_iter();
    let (from_minute, to_minute) = hours.next().unwrap_or((0, DAY_MINUTES));
    let like = "\"1-7\", or \"-1\" for the last day";
    Schedule {
        timezone: timezone.unwrap_or_else(|| "UTC".to_owned()),
        days: mistakes.or_default(days(section)),
        from_minute,
        to_minute,
        more_hours: hours.collect(),
        days_of_month: mistakes.or_default(ranges(section, "days_of_month", like, days_of_month)),
        months: mistakes.or_default(ranges(section, "months", "\"jan\", or \"jun-aug\"", months)),
        years: mistakes.or_default(ranges(section, "years", "\"2026\", or \"2026-2028\"", years)),
        any_of,
        except,
    }
}

fn timezone(section: &Section<'_>) -> Result<Option<String>, FileError> {
    let name = section.text("timezone")?;
    if let Some(name) = &name {
        check_timezone(name).map_err(|why| section.bad("timezone", why))?;
    }
    Ok(name)
}

/// Checks that the schedules in `any_of` and `except` exist and aren't combined themselves. `sections` are those of the
/// schedules.
pub(super) fn combined(
    sections: &[(&str, Section<'_>)],
    schedules: &BTreeMap<String, Schedule>,
    mistakes: &mut Mistakes,
) {
    for (name, section) in sections {
        let Some(Schedule { any_of, except, .. }) = schedules.get(*name) else { continue };
        for (key, others) in [("any_of", any_of), ("except", except)] {
            mistakes.or_default(check_count(section, key, others.len(), ALERTING_PARTS_MAX));
            for other in others {
                if mistakes.is_full() {
                    return;
                }
                mistakes.or_default(check_exists(section, key, "schedule", other, schedules.keys()));
                if schedules.get(other).is_some_and(Schedule::is_combined) {
                    let what = format!(
                        "\"{other}\" has any_of or except itself; name the schedules that it names instead"
                    );
                    mistakes.add(section.bad(key, what));
                }
            }
        }
    }
}

/// Reads `from` and `to`, or `times`, in minutes since midnight.
fn hours(section: &Section<'_>) -> Result<Vec<(u16, u16)>, FileError> {
    if !section.has("times") {
        let from = time_of_day(section, "from")?.unwrap_or(0);
        let to = time_of_day(section, "to")?.unwrap_or(DAY_MINUTES);
        if from == DAY_MINUTES {
            return Err(section.bad("from", "no day begins at 24:00; write \"00:00\""));
        }
        if from == to {
            let what = "it is the same as from; write a later time, or remove both for whole days";
            return Err(section.bad("to", what));
        }
        return Ok(vec![(from, to)]);
    }
    if section.has("from") || section.has("to") {
        return Err(section.bad("times", "it can't be combined with from and to; keep one of them"));
    }
    let range = |text: &str| {
        let (from, to) = text.split_once('-')?;
        let (from, to) = (minutes(from.trim())?, minutes(to.trim())?);
        (from != DAY_MINUTES && from != to).then_some(vec![(from, to)])
    };
    ranges(section, "times", "\"09:00-12:30\"", range)
}

/// Reads a list of texts, each of which stands for one or more ranges. `like` is an example of them.
fn ranges<T>(
    section: &Section<'_>,
    key: &str,
    like: &str,
    read: impl Fn(&str) -> Option<Vec<(T, T)>>,
) -> Result<Vec<(T, T)>, FileError> {
    let Some(texts) = section.texts(key)? else { return Ok(Vec::new()) };
    if texts.is_empty() {
        return Err(section.bad(key, format!("the list is empty; write some like {like}, or remove it")));
    }
    let mut all = Vec::new();
    for text in &texts {
        let found = read(text.trim()).ok_or_else(|| {
            section.bad(key, format!("\"{}\" isn't valid; write {like}", text.escape_debug()))
        })?;
        all.extend(found);
    }
    check_count(section, key, all.len(), ALERTING_PARTS_MAX)?;
    Ok(all)
}

/// `1-7`, `-1`, `-7--1`: negative days count from the month's end.
fn days_of_month(text: &str) -> Option<Vec<(i8, i8)>> {
    let number = |text: &str| text.parse::<i8>().ok().filter(|day| (1..=31).contains(&day.unsigned_abs()));
    // A minus sign at the beginning doesn't separate two days.
    let dash = text.char_indices().skip(1).find(|(_, c)| *c == '-').map(|(at, _)| at);
    let (first, last) = match dash {
        Some(at) => (number(text[..at].trim())?, number(text[at + 1..].trim())?),
        None => (number(text)?, number(text)?),
    };
    let ordered = first.signum() != last.signum() || first <= last;
    ordered.then_some(vec![(first, last)])
}

/// Months by name or number. `nov-feb` continues in the next year.
fn months(text: &str) -> Option<Vec<(u8, u8)>> {
    let number = |text: &str| {
        let named = MONTHS.iter().position(|month| text.eq_ignore_ascii_case(month));
        let number = named.and_then(|i| u8::try_from(i + 1).ok()).or_else(|| text.parse().ok());
        number.filter(|month| (1..=12).contains(month))
    };
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (number(first.trim())?, number(last.trim())?);
    Some(if first <= last { vec![(first, last)] } else { vec![(first, 12), (1, last)] })
}

fn years(text: &str) -> Option<Vec<(u16, u16)>> {
    let number = |text: &str| text.parse::<u16>().ok().filter(|year| (1970..=9999).contains(year));
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (number(first.trim())?, number(last.trim())?);
    (first <= last).then_some(vec![(first, last)])
}

/// The days in the order of the week, each once. An empty list means every day.
fn days(section: &Section<'_>) -> Result<Vec<Weekday>, FileError> {
    let Some(texts) = section.texts("days")? else { return Ok(Vec::new()) };
    if texts.is_empty() {
        return Err(section.bad("days", "the list is empty; name days, or remove it for every day"));
    }
    let mut chosen = [false; DAYS.len()];
    for text in &texts {
        let place = |word: &str| DAYS.iter().position(|(name, _)| *name == word);
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let (Some(first), Some(last)) = (place(first.trim()), place(last.trim())) else {
            let what = format!(
                "\"{}\" isn't a day; write \"mon\", \"tue\", \"wed\", \"thu\", \"fri\", \"sat\" or \"sun\", or days in a \
                 row like \"mon-fri\"",
                text.escape_debug()
            );
            return Err(section.bad("days", what));
        };
        // "sat-mon" continues in the next week.
        let count = (last + DAYS.len() - first) % DAYS.len();
        (0..=count).for_each(|n| chosen[(first + n) % DAYS.len()] = true);
    }
    Ok(DAYS.iter().zip(chosen).filter(|(_, chosen)| *chosen).map(|((_, day), _)| *day).collect())
}

fn time_of_day(section: &Section<'_>, key: &str) -> Result<Option<u16>, FileError> {
    let Some(text) = section.text(key)? else { return Ok(None) };
    let quoted = text.escape_debug();
    let wrong = || section.bad(key, format!("\"{quoted}\" isn't a time of day; write one like \"09:00\""));
    minutes(&text).map(Some).ok_or_else(wrong)
}

/// Minutes since midnight.
fn minutes(text: &str) -> Option<u16> {
    let two = |digits: &str| match digits.len() == 2 && digits.bytes().all(|b| b.is_ascii_digit()) {
        true => digits.parse::<u16>().ok(),
        false => None,
    };
    let (hours, minutes) = text.split_once(':')?;
    let (hours, minutes) = (two(hours)?, two(minutes)?);
    (minutes < 60).then_some(hours * 60 + minutes).filter(|all| *all <= DAY_MINUTES)
}

/// `config` has the schedules that a maintenance can name.
pub(super) fn maintenance(
    section: &Section<'_>,
    config: &AlertingConfig,
    mistakes: &mut Mistakes,
) -> Maintenance {
    mistakes.only(section, &MAINTENANCE_KEYS);
    let schedule = mistakes.or_default(schedule_of(section, config));
    let from = mistakes.or_default(moment(section, "from"));
    let until = mistakes.or_default(moment(section, "until"));
    if !section.has("schedule") && !section.has("until") {
        let what = "never ends; add until = \"2026-01-31T12:00:00Z\", or schedule = \"NAME\"";
        mistakes.missing(section, what);
    }
    if from.zip(until).is_some_and(|(from, until)| from >= until) {
        mistakes.add(section.bad("until", "it ends before it begins; write a time after from"));
    }
    Maintenance {
        condition: mistakes.or_default(condition_at(section, "match")),
        schedule,
        from,
        until,
        comment: mistakes.or_default(short(section, "comment", SENTENCE_BYTES)).unwrap_or_default(),
    }
}

/// Reads a time in RFC 3339, either as a text or as a date-time of TOML.
fn moment(section: &Section<'_>, key: &str) -> Result<Option<WallTime>, FileError> {
    let Some(text) = section.moment(key)? else { return Ok(None) };
    let quoted = text.escape_debug();
    let wrong = || {
        let what = format!(
            "\"{quoted}\" isn't a time with its zone; write one like \"2026-01-31T12:00:00Z\" or \
             \"2026-01-31T20:00:00+08:00\""
        );
        section.bad(key, what)
    };
    let time: jiff::Timestamp = text.parse().map_err(|_| wrong())?;
    u64::try_from(time.as_millisecond()).map(|ms| Some(WallTime(ms))).map_err(|_| wrong())
}

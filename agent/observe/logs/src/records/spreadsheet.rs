//! Reads the time column of a table that a spreadsheet has saved, and counts the times that are lost.

use jiff::{SignedDuration, civil};
use serde::Serialize;

use super::columns::normalize_time;
use crate::{Time, line::timestamp};

/// Excel counts days since this one.
const SERIAL_EPOCH: civil::DateTime = civil::datetime(1899, 12, 30, 0, 0, 0, 0);
/// The years 2000 to 2049. Other numbers are more likely something else.
const SERIAL_DAYS: std::ops::Range<f64> = 36_526.0..54_789.0;

/// What a report must say about the times of a table.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct TimeNotes {
    /// Whether numbers were read as Excel's serial dates.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assumes_excel_serials: bool,
    /// The number of rows whose date or time of day can't be read, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable_times: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct TimeColumn {
    pub notes: TimeNotes,
    /// Whether a row has shown that `10/11/23` ends with the year. Loggers begin with it.
    has_year_last: bool,
}

impl TimeColumn {
    /// Rewrites a cell as the header of a line would have it.
    pub fn read(&mut self, cell: &str) -> String {
        // Exports write `="…"` to keep Excel from converting a value.
        let cell = normalize_time(cell.trim_matches(['=', '"', '\'']));
        let (date, clock) = cell.split_once(' ').unwrap_or((&cell, ""));
        let serial = from_serial(date, clock);
        self.notes.assumes_excel_serials |= serial.is_some();
        let time = serial.or_else(|| self.with_full_date(date, clock)).unwrap_or(cell);
        if !is_readable(&time) {
            *self.notes.unreadable_times.get_or_insert(0) += 1;
        }
        time
    }

    /// Adds the zeros that `2023/5/1` lacks, and the century of `5/1/23`.
    fn with_full_date(&mut self, date: &str, clock: &str) -> Option<String> {
        let separator = date.chars().find(|c| "/.-".contains(*c))?;
        let [first, second, third] = date.split(separator).collect::<Vec<_>>()[..] else { return None };
        // Without a time of day, `1.2.10` is more likely a version.
        if clock.is_empty() && separator == '.' {
            return None;
        }
        let middle: u8 = second.parse().ok()?;
        match (first.len(), third.len()) {
            (4, 1 | 2) => Some(format!("{first}-{middle:02}-{third:0>2} {clock}")),
            (1 | 2, 2) => {
                let is_unpadded = first.len() == 1 || second.len() == 1;
                let lacks_seconds = clock.matches(':').count() == 1;
                self.has_year_last |= is_unpadded || lacks_seconds || separator == '.' || middle > 12;
                self.has_year_last.then(|| format!("{first}{separator}{second}{separator}20{third} {clock}"))
            }
            _ => None,
        }
    }
}

/// `clock` is empty, a fraction of a day, or a time of day.
fn from_serial(date: &str, clock: &str) -> Option<String> {
    let number = |text: &str| text.replace(',', ".").parse::<f64>().ok();
    let days = number(date).filter(|days| SERIAL_DAYS.contains(days))?;
    let fraction =
        if clock.is_empty() { Some(0.0) } else { number(clock).filter(|part| (0.0..1.0).contains(part)) };
    let seconds = ((days + fraction.unwrap_or_default()) * 86_400.0).round();
    let at = SERIAL_EPOCH.checked_add(SignedDuration::from_secs(seconds as i64)).ok()?;
    Some(if fraction.is_some() { at.to_string() } else { format!("{} {clock}", at.date()) })
}

/// Whether the text has a date, and no time of day is left unread.
fn is_readable(time: &str) -> bool {
    let time = time.trim_start_matches("/Date(").as_bytes();
    match timestamp::read(time) {
        None | Some((Time::OfDay(_), _)) => false,
        Some((_, length)) => !time[length..].contains(&b':'),
    }
}

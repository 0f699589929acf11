//! Finds the columns of a table that hold the message, the time and the level: by their names, or by the first row.

use super::spreadsheet::TimeColumn;
use crate::line::timestamp;
use crate::{Level, Time};

/// Names of columns, in lower case and without `_source.` or `@`. The first that a table has counts.
const MESSAGES: [&str; 9] =
    ["message", "msg", "short_message", "log", "line", "content", "_raw", "_source", "problem"];
const TIMES: [&str; 10] = [
    "timestamp",
    "time",
    "_time",
    "datetime",
    "date and time",
    "timecreated",
    "timegenerated",
    "ts",
    "date",
    "时间",
];
const LEVELS: [&str; 7] =
    ["leveldisplayname", "entrytype", "level", "log.level", "severity", "loglevel", "log_level"];

/// The most bytes of a column's name.
const MAX_NAME: usize = 128;

#[derive(Debug)]
pub(super) struct Columns {
    pub count: usize,
    pub message: Option<usize>,
    pub time: Option<usize>,
    /// The day, if it has a column of its own.
    pub date: Option<usize>,
    pub level: Option<usize>,
    /// The number that Windows gives a level.
    pub windows_level: Option<usize>,
}

impl Columns {
    /// `None` if the cells aren't names.
    pub fn by_names(names: &[String]) -> Option<Columns> {
        let names: Vec<String> = names.iter().map(|name| name.trim().to_lowercase()).collect();
        let is_name = |name: &String| {
            name.len() <= MAX_NAME && !name.starts_with(|c: char| c.is_ascii_digit() || c == '{')
        };
        let find = |known: &[&str]| {
            let is = |name: &str, known| name.trim_start_matches("_source.").trim_start_matches('@') == known;
            known.iter().find_map(|known| names.iter().position(|name| is(name, *known)))
        };
        let time = find(&TIMES);
        names.iter().all(is_name).then(|| Columns {
            count: names.len(),
            message: find(&MESSAGES),
            time,
            date: find(&["date"]).filter(|_| time == find(&["time"])),
            level: find(&LEVELS),
            windows_level: find(&["timecreated"]).and(find(&["level"])),
        })
    }

    /// Whether the table is a log: it has messages, and times or levels.
    pub fn is_log(&self) -> bool {
        self.message.is_some() && self.time.or(self.level).is_some()
    }

    /// Finds the columns that the names left open in the first row.
    pub fn complete(&mut self, cells: &[String]) {
        let message = self.message;
        let find = |is: &dyn Fn(&str) -> bool| {
            (0..cells.len().min(self.count)).find(|&at| Some(at) != message && is(cells[at].trim()))
        };
        let level = self.level.or_else(|| find(&|cell| Level::parse_exported(cell).is_some()));
        if self.time.is_none() {
            let clock = find(&|cell| matches!(time(cell), Some(Time::OfDay(_))));
            let is_date = |cell: &str| !matches!(time(cell), None | Some(Time::OfDay(_)));
            let whole = find(&|cell| is_date(cell) && cell.contains(':'));
            (self.time, self.date) = match (whole, find(&is_date), clock) {
                (None, date, Some(clock)) => (Some(clock), date),
                (whole, date, _) => (whole.or(date), None),
            };
        }
        self.level = level;
        if message.is_some() {
            return;
        }
        // The Event Viewer of Windows gives the last column no name.
        if cells.len() > self.count && level.is_some() {
            (self.message, self.count) = (Some(self.count), self.count + 1);
        } else if cells.len() == self.count {
            let words = |at: usize| {
                cells[at].split_whitespace().filter(|word| word.contains(char::is_alphabetic)).count()
            };
            let texts = (0..cells.len()).filter(|&at| Some(at) != level && time(&cells[at]).is_none());
            let least = if level.is_some() { 1 } else { 2 };
            self.message =
                texts.filter(|&at| words(at) >= least).max_by_key(|&at| (words(at), cells[at].len()));
        }
    }

    /// Whether the cells have a time in its column, or a level if the table has no times.
    pub fn begin_row(&self, cells: &[String]) -> bool {
        let cell = |at: Option<usize>| Some(cells.get(at?)?.trim());
        match self.time {
            Some(_) => cell(self.time).and_then(time).is_some(),
            None => cell(self.level).and_then(Level::parse_exported).is_some(),
        }
    }
}

/// The time that fills a cell. The name of a time zone may follow it.
fn time(cell: &str) -> Option<Time> {
    let mut column = TimeColumn::default();
    let cell = column.read(cell.trim());
    // Only the name of its column tells a serial date from an amount.
    if column.notes.assumes_excel_serials {
        return None;
    }
    let (time, length) = timestamp::read(cell.as_bytes())?;
    let rest = cell.get(length..)?.trim_start();
    (rest.len() <= 4 && rest.bytes().all(|c| c.is_ascii_uppercase())).then_some(time)
}

/// Rewrites the times of Kibana, and `am` and `pm`, as the header of a line has them.
pub(super) fn normalize_time(time: &str) -> String {
    match jiff::civil::DateTime::strptime("%b %d, %Y @ %H:%M:%S%.f", time) {
        Ok(civil) => format!("{civil:.3}"),
        Err(_) => time.replace('\u{202f}', " ").replace(" am", " AM").replace(" pm", " PM"),
    }
}

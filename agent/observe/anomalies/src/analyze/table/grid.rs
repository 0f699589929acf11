//! Splits a text into rows and cells.

use super::{InputError, date::Parts, number, time, unit::Unit};

/// The separator is taken from so many lines, and from so many bytes of them.
const SAMPLE_LINES: usize = 200;
const SAMPLE_BYTES: usize = 1 << 18;
/// Only the first cells of a row are searched for a time and a number.
pub(super) const SEARCHED_CELLS: usize = 256;
/// A comma can also be a decimal one, so it comes last.
pub(super) const SEPARATORS: [u8; 4] = *b"\t;|,";

/// The rows that have content. The cells stand one after the other in one text.
#[derive(Debug, Default)]
pub(super) struct Grid {
    /// A space stands for any run of white space.
    pub separator: u8,
    text: String,
    /// Where each cell ends in `text`. [`super::MAX_BYTES`] keeps these numbers small enough.
    ends: Vec<u32>,
    /// Where each row ends in `ends`, and its line.
    rows: Vec<(u32, u32)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Row<'g> {
    grid: &'g Grid,
    first: u32,
    end: u32,
    pub line: u32,
}

impl<'g> Row<'g> {
    pub(super) fn width(self) -> usize {
        (self.end - self.first) as usize
    }

    /// A cell beyond the row's end is empty.
    pub(super) fn get(self, column: usize) -> &'g str {
        if column >= self.width() {
            return "";
        }
        let place = self.first as usize + column;
        let from = place.checked_sub(1).map_or(0, |before| self.grid.ends[before]);
        &self.grid.text[from as usize..self.grid.ends[place] as usize]
    }

    pub(super) fn cells(self) -> impl Iterator<Item = &'g str> {
        (0..self.width()).map(move |column| self.get(column))
    }

    /// The cells that aren't empty.
    pub(super) fn filled(self) -> impl Iterator<Item = &'g str> {
        self.cells().filter(|cell| !cell.is_empty())
    }

    /// The column of a time, if another column has a number.
    pub(super) fn data_column(self) -> Option<usize> {
        let cells = || self.cells().take(SEARCHED_CELLS).enumerate();
        let numbers: Vec<usize> =
            cells().filter(|(_, cell)| number::is_number(cell)).map(|(column, _)| column).take(2).collect();
        let has_other = |column: usize| numbers.iter().any(|number| *number != column);
        cells().find(|(column, cell)| has_other(*column) && time::is_time(cell)).map(|(column, _)| column)
    }
}

impl Grid {
    pub(super) fn read(text: &str) -> Result<Self, InputError> {
        let first = text.split(['\r', '\n']).next().unwrap_or_default();
        // Excel's hint. A spreadsheet that saves the file again adds quotes or separators to it.
        let hint = first.trim_start_matches('"').strip_prefix("sep=").and_then(|rest| rest.bytes().next());
        match hint.filter(u8::is_ascii) {
            Some(separator) => Self::split(&text[first.len()..], separator),
            None => Self::split(text, separator(text)),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn row(&self, place: usize) -> Row<'_> {
        let first = place.checked_sub(1).map_or(0, |before| self.rows[before].0);
        let (end, line) = self.rows[place];
        Row { grid: self, first, end, line }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        (0..self.len()).map(|place| self.row(place))
    }

    /// Adds a row, unless it is empty or only draws a line.
    pub(super) fn push<'c>(&mut self, line: u32, cells: impl Iterator<Item = &'c str> + Clone) {
        let is_rule = |cell: &str| cell.trim().bytes().all(|byte| b"-+=:`".contains(&byte));
        if cells.clone().all(is_rule) {
            return;
        }
        for cell in cells {
            let cell = cell.trim_matches(|c: char| c.is_whitespace() || c == '\0' || c == '\u{feff}');
            // The quotes of a cell after a space, and those of `="…"`, with which exports keep Excel from converting.
            let inner =
                cell.trim_start_matches('=').strip_prefix('"').and_then(|cell| cell.strip_suffix('"'));
            self.text.push_str(inner.unwrap_or(cell));
            self.ends.push(self.text.len() as u32);
        }
        self.rows.push((self.ends.len() as u32, line));
    }

    fn split(text: &str, separator: u8) -> Result<Self, InputError> {
        let mut grid = Self { separator, ..Self::default() };
        if separator == b' ' {
            for (line, text) in (1..).zip(text.lines()) {
                grid.push(line, words(text).into_iter());
            }
            return Ok(grid);
        }
        let bytes = text.as_bytes();
        let mut reader = csv::ReaderBuilder::new()
            .delimiter(separator)
            .has_headers(false)
            .flexible(true)
            .from_reader(bytes);
        let mut record = csv::StringRecord::new();
        let (mut line, mut counted) = (1, 0);
        while reader.read_record(&mut record).map_err(|error| InputError::at(line, error.to_string()))? {
            let from = record.position().map_or(counted, |position| position.byte() as usize);
            let start = from + bytes[from..].iter().take_while(|byte| b"\r\n".contains(byte)).count();
            let ends_line =
                |at: &usize| bytes[*at] == b'\n' || bytes[*at] == b'\r' && bytes.get(at + 1) != Some(&b'\n');
            line += (counted..start).filter(ends_line).count() as u32;
            counted = start;
            if record.iter().any(|cell| has_rows(cell, separator)) {
                let cause =
                    "a quote isn't closed, so the next rows are a part of this cell: close or delete it";
                return Err(InputError::at(line, cause));
            }
            grid.push(line, record.iter());
        }
        Ok(grid)
    }

    /// Rows become columns. Cells that a row lacks are empty.
    pub(super) fn transposed(&self, from: usize) -> Self {
        let mut grid = Self { separator: self.separator, ..Self::default() };
        let times = self.row(from);
        for column in 0..times.width() {
            grid.push(times.line, (from..self.len()).map(|place| self.row(place).get(column)));
        }
        grid
    }
}

/// Whether the later lines of a cell are rows of the table.
fn has_rows(cell: &str, separator: u8) -> bool {
    let separator = char::from(separator);
    cell.lines().skip(1).any(|line| line.contains(separator) && line.split(separator).any(time::is_time))
}

/// The separator with which most of the first lines have a time and a number.
fn separator(text: &str) -> u8 {
    let head = &text[..text.floor_char_boundary(SAMPLE_BYTES)];
    let head = &head[..head.match_indices('\n').nth(SAMPLE_LINES).map_or(head.len(), |(at, _)| at)];
    let rows = |separator: u8| {
        Grid::split(head, separator).map_or(0, |grid| grid.rows().filter_map(Row::data_column).count())
    };
    let scored = SEPARATORS.into_iter().rev().map(|separator| (rows(separator), separator));
    let (most, best) = scored.max_by_key(|(rows, _)| *rows).unwrap_or((0, b','));
    let lines = || head.lines().filter(|line| !line.trim().is_empty());
    let is_common = |separator: &u8| {
        lines().filter(|line| line.as_bytes().contains(separator)).count() * 2 > lines().count()
    };
    let common = SEPARATORS.into_iter().find(is_common);
    // Spaces also stand within the cells of other tables.
    let spaced = rows(b' ');
    match (most, common) {
        _ if spaced > 2 * most && common.is_none_or(|common| common == b',') && !head.contains("\",") => b' ',
        (0, Some(common)) => common,
        (0, None) if !head.contains(',') && lines().all(|line| line.trim().contains(' ')) => b' ',
        _ => best,
    }
}

/// The cells of a line that white space separates. Quotes and braces hold theirs together. A unit stays with its number,
/// and `PM` or a zone with its time.
fn words(line: &str) -> Vec<&str> {
    let mut words: Vec<&str> = Vec::new();
    let (mut start, mut last_start, mut is_quoted, mut in_braces) = (None, 0, false, false);
    for (at, c) in line.char_indices().chain([(line.len(), ' ')]) {
        match c {
            '"' => is_quoted = !is_quoted,
            '{' | '}' if !is_quoted => in_braces = c == '{',
            _ => {}
        }
        if !c.is_ascii_whitespace() || (is_quoted || in_braces) && at < line.len() {
            start.get_or_insert(at);
            continue;
        }
        let Some(from) = start.take() else { continue };
        let (word, joined) = (&line[from..at], &line[last_start..at]);
        let belongs = |last: &str| {
            let is_zone = word.starts_with(|c: char| c.is_alphabetic() || c == '+')
                && Parts::of(joined).is_some_and(|parts| parts.is_clock());
            is_zone || Unit::known(word).is_some() && number::is_number(last) && number::is_number(joined)
        };
        if let Some(last) = words.last_mut().filter(|last| belongs(last)) {
            *last = joined;
        } else {
            words.push(word);
            last_start = from;
        }
    }
    words
}

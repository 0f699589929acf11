//! Numbers as people write them: `1234.5`, `1,234.5`, `1.234,5`, `12,5`, `1 234,5`, `45 %`, `1.2 GiB`.

use super::{CellError, Locale, quoted, unit::Unit};
use crate::analyze::Decimal;
use std::{borrow::Cow, collections::BTreeMap};

/// What a cell without a value holds.
const MISSING: [&str; 16] = [
    "",
    "-",
    "--",
    "–",
    "—",
    "nan",
    "null",
    "(null)",
    "none",
    "nil",
    "na",
    "n/a",
    "\\n",
    "undefined",
    "no data",
    "(empty)",
];
/// A longer text after a number isn't a unit.
const MAX_UNIT_BYTES: usize = 16;
/// Cells that show their decimal sign may be strays if each has more ambiguous cells than this against it.
const AMBIGUOUS_PER_STRAY: usize = 20;

pub(super) fn is_missing(text: &str) -> bool {
    MISSING.iter().any(|missing| text.eq_ignore_ascii_case(missing)) || is_spreadsheet_error(text)
}

/// `#N/A`, `#DIV/0!`, `#WERT!`, `Err:502`.
fn is_spreadsheet_error(text: &str) -> bool {
    let is_name = |name: &str| name.starts_with(char::is_uppercase) && !name.contains(char::is_lowercase);
    text.strip_prefix('#').is_some_and(is_name) || text.starts_with("Err:")
}

pub(super) fn is_number(cell: &str) -> bool {
    let (digits, _) = split(cell);
    Decimal::Point.parse(&digits).or_else(|| Decimal::Comma.parse(&digits)).is_some() && !is_missing(cell)
}

pub(super) fn is_integer(cell: &str) -> bool {
    cell.parse::<i64>().is_ok()
}

/// The number and its unit. If the cell has no unit, all of it is the number.
fn split(cell: &str) -> (Cow<'_, str>, &str) {
    const CURRENCIES: [char; 4] = ['$', '€', '£', '¥'];
    let (digits, unit) = if let Some(digits) = cell.strip_prefix(CURRENCIES) {
        (digits.trim_start(), &cell[..cell.len() - digits.len()])
    } else {
        let (digits, rest) =
            cell.split_at(cell.rfind(|c: char| c.is_ascii_digit()).map_or(cell.len(), |at| at + 1));
        let unit = rest.trim_start();
        let is_word =
            unit.len() < rest.len() && unit.len() <= MAX_UNIT_BYTES && unit.starts_with(char::is_alphabetic);
        if is_word || Unit::known(unit).is_some() { (digits, unit) } else { (cell, "") }
    };
    (digits.strip_prefix('−').map_or(digits.into(), |digits| format!("-{digits}").into()), unit)
}

impl Decimal {
    /// What one number tells. `None` if it has no sign, or could be either: `1,234`.
    pub(super) fn of(text: &str) -> Option<Self> {
        let last = text.rfind([',', '.'])?;
        let (sign, own, other) = if text[last..].starts_with(',') {
            (',', Self::Comma, Self::Point)
        } else {
            ('.', Self::Point, Self::Comma)
        };
        let (whole, fraction) = (text[..last].trim_start_matches(['-', '+']), &text[last + 1..]);
        if whole.contains(sign) {
            return Some(other);
        }
        let is_group = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
        let may_be_thousands = (1..=3).contains(&whole.len())
            && !whole.starts_with('0')
            && fraction.len() == 3
            && is_group(whole)
            && is_group(fraction);
        (!may_be_thousands).then_some(own)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Point => "point",
            Self::Comma => "comma",
        }
    }

    const fn other(self) -> Self {
        match self {
            Self::Point => Self::Comma,
            Self::Comma => Self::Point,
        }
    }

    /// Reads a number. `None` if it isn't one.
    pub(super) fn parse(self, text: &str) -> Option<f64> {
        if let Ok(value) = text.parse::<f64>()
            && (self == Self::Point || !text.contains('.'))
        {
            return Some(value);
        }
        if !text.ends_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        let (thousands, decimal) = match self {
            Self::Point => (',', '.'),
            Self::Comma => ('.', ','),
        };
        let digits = |text: &str| text.bytes().next().is_some_and(|first| first.is_ascii_digit());
        let (whole, fraction) = text.split_once(decimal).unwrap_or((text, ""));
        let mut plain = String::with_capacity(text.len());
        for (place, group) in whole.split([thousands, ' ', '\'', '’', '\u{a0}', '\u{202f}']).enumerate() {
            // After a separator there are exactly three digits.
            if place > 0 && (group.len() != 3 || !group.bytes().all(|byte| byte.is_ascii_digit())) {
                return None;
            }
            plain.push_str(group);
        }
        if !fraction.is_empty() {
            if !digits(fraction) {
                return None;
            }
            plain.push('.');
            plain.push_str(fraction);
        }
        plain.parse().ok()
    }
}

/// The decimal sign that this cell shows for sure.
fn decimal_of(cell: &str) -> Option<Decimal> {
    Decimal::of(&split(cell).0).filter(|_| is_number(cell))
}

/// Whether the cell is a number with either decimal sign: `1,234`.
fn is_ambiguous(cell: &str) -> bool {
    cell.contains([',', '.']) && Decimal::of(&split(cell).0).is_none() && is_number(cell)
}

/// The decimal sign that most cells show. `None` if the cells that show one may be strays.
pub(super) fn usual_decimal(cells: &[&str]) -> Option<Decimal> {
    let count = |decimal| (cells.iter().filter(|cell| decimal_of(cell) == Some(decimal)).count(), decimal);
    let (shown, decimal) =
        [Decimal::Comma, Decimal::Point].map(count).into_iter().max_by_key(|(shown, _)| *shown)?;
    let ambiguous = cells.iter().filter(|cell| is_ambiguous(cell)).count();
    (shown > 0 && shown * AMBIGUOUS_PER_STRAY >= ambiguous).then_some(decimal)
}

/// What the rest of the table says about numbers such as `1,234`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Surroundings {
    pub locale: Locale,
    pub is_comma_separated: bool,
    /// The decimal sign of the other columns.
    pub decimal: Option<Decimal>,
}

/// The decimal sign for the cells that don't show theirs. `line` gives the line of a row.
pub(super) fn choose_decimal(
    cells: &[&str],
    line: impl Fn(usize) -> u32,
    around: Surroundings,
    notes: &mut Vec<String>,
) -> Result<Decimal, CellError> {
    let Some(row) = cells.iter().position(|cell| is_ambiguous(cell)) else { return Ok(Decimal::Point) };
    let (digits, shown) = (split(cells[row]).0, quoted(cells[row]));
    let example = |decimal| cells.iter().position(|cell| decimal_of(cell) == Some(decimal));
    let stray = match (example(Decimal::Point), example(Decimal::Comma)) {
        (Some(point), Some(comma)) => {
            let (point, comma) = (quoted(cells[point]), quoted(cells[comma]));
            let cause = format!(
                "{shown} is ambiguous, as the column has both {point} and {comma}: use one decimal sign in all rows"
            );
            return Err(CellError { row, cause });
        }
        (Some(row), None) => Some((row, Decimal::Point)),
        (None, Some(row)) => Some((row, Decimal::Comma)),
        (None, None) => None,
    };
    if let Some(decimal) = usual_decimal(cells) {
        return Ok(decimal);
    }
    let written = if digits.contains(',') { Decimal::Comma } else { Decimal::Point };
    let is_plain =
        written == Decimal::Point && !matches!(around.locale, Locale::Continental | Locale::Semicolons);
    // 987 beside 1,012.
    let hundreds =
        cells.iter().filter(|cell| split(cell).0.parse::<u16>().is_ok_and(|n| (100..1000).contains(&n)));
    let has_hundreds = hundreds.count() > usize::from(stray.is_some());
    let (likely, is_sure) = match around.decimal {
        Some(decimal) => (decimal, decimal == written),
        None if is_plain && (around.is_comma_separated || !has_hundreds) => (Decimal::Point, true),
        None if has_hundreds => (written.other(), false),
        None if around.locale == Locale::Continental => (Decimal::Comma, false),
        None if around.is_comma_separated => (Decimal::Point, false),
        None => (written, false),
    };
    let (decimal, reason) = match stray {
        None if is_sure => return Ok(likely),
        None => (likely, String::new()),
        Some((_, own)) if own == likely => return Ok(likely),
        Some((row, own)) => (
            // Only the other values of the column outweigh a cell that shows its sign.
            if has_hundreds && own == written { likely } else { own },
            format!(
                " Line {} has {}, but hardly any other row shows a decimal {}.",
                line(row),
                quoted(cells[row]),
                own.name()
            ),
        ),
    };
    let value = |decimal: Decimal| decimal.parse(&digits).unwrap_or_default();
    notes.push(format!(
        "The decimal sign is ambiguous: {shown} is read as {}. --decimal {} reads {}.{reason}",
        value(decimal),
        decimal.other().name(),
        value(decimal.other())
    ));
    Ok(decimal)
}

/// Reads the numbers as they are written, without regard to their units. Unless `is_forced`, a cell that shows its
/// decimal sign is read with that one.
pub(super) fn read_column(
    cells: &[&str],
    decimal: Decimal,
    is_forced: bool,
    notes: &mut Vec<String>,
) -> Result<Vec<Option<f64>>, CellError> {
    if let Some(error) = cells.iter().find(|cell| is_spreadsheet_error(cell)) {
        notes.push(format!("Cells with an error, such as {}, count as empty.", quoted(error)));
    }
    let read = |(row, cell): (usize, &&str)| {
        let (digits, _) = split(cell);
        let own = Decimal::of(&digits).unwrap_or(decimal);
        match own.parse(&digits) {
            _ if is_missing(cell) => Ok(None),
            Some(_) if is_forced && own != decimal => {
                let cause = format!("{} isn't a number with a decimal {}", quoted(cell), decimal.name());
                Err(CellError { row, cause })
            }
            Some(value) => Ok(Some(value).filter(|value| value.is_finite())),
            None => Err(CellError { row, cause: format!("{} isn't a number", quoted(cell)) }),
        }
    };
    cells.iter().enumerate().map(read).collect()
}

/// Converts the values in these rows to their most frequent unit. Returns that unit if they had several.
pub(super) fn unify_units<'t>(
    cells: &[&'t str],
    rows: &[usize],
    values: &mut [Option<f64>],
) -> Result<Option<&'t str>, CellError> {
    // Zero is the same in all units.
    let rows: Vec<usize> =
        rows.iter().copied().filter(|row| values[*row].is_some_and(|v| v != 0.0)).collect();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for row in &rows {
        *counts.entry(split(cells[*row]).1).or_default() += 1;
    }
    let Some((&usual, _)) = counts.iter().max_by_key(|(_, count)| **count).filter(|_| counts.len() > 1)
    else {
        return Ok(None);
    };
    let target = Unit::of(usual);
    for row in rows {
        let unit = Unit::of(split(cells[row]).1);
        let is_percent = [unit, target].iter().all(|unit| ["", "%"].contains(&unit.base));
        if unit.base != target.base && !is_percent {
            let others = if usual.is_empty() { "none".to_owned() } else { quoted(usual) };
            let cause = format!(
                "{} has another unit than most values, which have {others}: export the values unformatted",
                quoted(cells[row])
            );
            return Err(CellError { row, cause });
        }
        values[row] =
            values[row].map(|value| value * (unit.factor / target.factor)).filter(|v| v.is_finite());
    }
    Ok(Some(usual))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(cells: &[&str], is_comma_separated: bool) -> Result<Vec<f64>, usize> {
        let locale = if is_comma_separated { Locale::Unknown } else { Locale::Semicolons };
        let around = Surroundings { locale, is_comma_separated, decimal: None };
        let read = || {
            let decimal = choose_decimal(cells, |_| 0, around, &mut Vec::new())?;
            let mut values = read_column(cells, decimal, false, &mut Vec::new())?;
            unify_units(cells, &(0..cells.len()).collect::<Vec<_>>(), &mut values)?;
            Ok(values.into_iter().flatten().collect())
        };
        read().map_err(|error: CellError| error.row)
    }

    #[test]
    fn the_column_tells_the_decimal_sign() {
        for (cells, values) in [
            (&["1234.5", "-1e3", "+2", "−3"][..], &[1234.5, -1000.0, 2.0, -3.0][..]),
            (&["1,234", "1,234.5"], &[1234.0, 1234.5]),
            (&["1,234", "1,5", "1,5E+03"], &[1.234, 1.5, 1500.0]),
            (&["1.234", "1.234,5"], &[1234.0, 1234.5]),
            (&["1.250", "0.750"], &[1.25, 0.75]),
            (&["1,5", "0.750"], &[1.5, 0.75]),
            (&["1,234,567", "1,234"], &[1_234_567.0, 1234.0]),
            (&["1.234.567", "1.234"], &[1_234_567.0, 1234.0]),
            (&["987", "1,012"], &[987.0, 1012.0]),
            (&["0,125"], &[0.125]),
            (&["1 234,5", "45 %", "1'234"], &[1234.5, 45.0, 1234.0]),
        ] {
            assert_eq!(read(cells, true).as_deref(), Ok(values), "{cells:?}");
            assert_eq!(read(cells, false).as_deref(), Ok(values), "{cells:?}");
        }
        assert_eq!(read(&["1,234"], true), Ok(vec![1234.0]));
        assert_eq!(read(&["1,234"], false), Ok(vec![1.234]));
        assert_eq!(read(&["1,5", "1.5", "1.234"], false), Err(2));
    }

    #[test]
    fn units_are_converted_or_refused() {
        assert_eq!(read(&["512 MiB", "1.5 GiB", "2GiB", "0 B"], true), Ok(vec![0.5, 1.5, 2.0, 0.0]));
        assert_eq!(read(&["350 ms", "1.5 s", "900 ms"], true), Ok(vec![350.0, 1500.0, 900.0]));
        assert_eq!(read(&["950", "1.5 K", "900"], true), Ok(vec![950.0, 1500.0, 900.0]));
        assert_eq!(read(&["9 req/s", "1.5K req/s", "8 req/s"], true), Ok(vec![9.0, 1500.0, 8.0]));
        assert_eq!(read(&["1 s", "2 s", "3 MB"], true), Err(2));
        assert_eq!(read(&["1", "2 or so", "3"], true), Err(1));
    }

    #[test]
    fn text_is_no_number() {
        for text in
            ["", "abc", "1,2,3", "12,34.5", "1.2.3", "--1", "1,23,456", "5xx", "web-1", "1h 5m", "ca. 5"]
        {
            assert!(!is_number(text), "{text}");
        }
    }
}

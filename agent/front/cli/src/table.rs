//! Aligned columns without borders.

use super::text::{Tone, clean};

/// Between two columns.
const GAP: &str = "  ";

/// The text of a cell, and its tone.
#[derive(Clone, Debug)]
pub struct Cell {
    text: String,
    tone: Tone,
}

impl Cell {
    pub fn toned(text: impl Into<String>, tone: Tone) -> Self {
        let text: String = text.into();
        Self { text: clean(&text).into_owned(), tone }
    }

    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    #[must_use]
    pub const fn tone(&self) -> Tone {
        self.tone
    }
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::toned(text, Tone::Plain)
    }
}

/// Rows under headings; every row has as many cells as there are headings.
pub struct Table {
    headings: Vec<&'static str>,
    rows: Vec<Vec<Cell>>,
}

impl Table {
    pub fn new(headings: &[&'static str]) -> Self {
        Self { headings: headings.to_vec(), rows: Vec::new() }
    }

    pub fn row<const N: usize>(&mut self, cells: [Cell; N]) {
        assert_eq!(N, self.headings.len(), "a row has a cell for each heading");
        self.rows.push(cells.into());
    }

    #[must_use]
    pub fn headings(&self) -> &[&'static str] {
        &self.headings
    }

    #[must_use]
    pub fn rows(&self) -> &[Vec<Cell>] {
        &self.rows
    }

    /// Only the columns with these headings, in this order.
    #[must_use]
    pub fn columns(&self, headings: &[&'static str]) -> Self {
        let place = |heading: &&str| self.headings.iter().position(|own| own == heading);
        let places: Vec<usize> = headings.iter().filter_map(place).collect();
        let pick = |row: &Vec<Cell>| places.iter().map(|at| row[*at].clone()).collect();
        Self {
            headings: places.iter().map(|at| self.headings[*at]).collect(),
            rows: self.rows.iter().map(pick).collect(),
        }
    }

    /// Renders a line for each row, indented by `indent` spaces.
    #[must_use]
    pub fn render(&self, indent: usize, color: bool) -> String {
        let widths: Vec<usize> = (0..self.headings.len())
            .map(|i| {
                let cells = self.rows.iter().map(|row| row[i].text.chars().count());
                cells.max().unwrap_or(0).max(self.headings[i].chars().count())
            })
            .collect();
        let headings: Vec<Cell> = self.headings.iter().map(|h| Cell::toned(*h, Tone::Heading)).collect();
        let mut out = String::new();
        for row in std::iter::once(&headings).chain(&self.rows) {
            // Empty cells at the end of a row are left out, so that no line ends with spaces.
            let filled = row.iter().rposition(|cell| !cell.text.is_empty()).map_or(0, |i| i + 1);
            out.push_str(&" ".repeat(indent));
            for (i, cell) in row.iter().take(filled).enumerate() {
                out.push_str(&cell.tone.paint(&cell.text, color));
                if i + 1 < filled {
                    out.push_str(&" ".repeat(widths[i] - cell.text.chars().count()));
                    out.push_str(GAP);
                }
            }
            out.push('\n');
        }
        out
    }
}

/// `NAME  value` lines, for `show`.
#[must_use]
pub fn field_lines(lines: &[(&str, String)]) -> String {
    let width = lines.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
    lines.iter().map(|(name, value)| format!("{name:<width$}{GAP}{}\n", clean(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_with_their_headings() {
        let mut table = Table::new(&["NAME", "STATE", "NOTE"]);
        table.row(["a".into(), Cell::toned("dead", Tone::Bad), "x".into()]);
        table.row(["längster".into(), "alive".into(), "".into()]);
        assert_eq!(
            table.render(2, false),
            "  NAME      STATE  NOTE\n  a         dead   x\n  längster  alive\n"
        );
    }

    #[test]
    fn colour_codes_dont_change_the_alignment() {
        let mut table = Table::new(&["A", "B"]);
        table.row([Cell::toned("x", Tone::Bad), "y".into()]);
        assert_eq!(table.render(0, true), "\x1b[1mA\x1b[0m  \x1b[1mB\x1b[0m\n\x1b[1;31mx\x1b[0m  y\n");
    }

    #[test]
    fn control_characters_are_replaced() {
        let mut table = Table::new(&["A"]);
        table.row(["\x1b[2J\n".into()]);
        assert_eq!(table.render(0, false), "A\n\u{fffd}[2J\u{fffd}\n");
    }
}

//! Draws lines from top to bottom. What has no room is left out.

use super::words::{cut, width};
use crate::text::Tone;
use ratatui::{
    buffer::Buffer,
    layout::Rect,
    style::{Color, Modifier, Style},
};

pub struct Canvas<'b> {
    buffer: &'b mut Buffer,
    /// The part below the last line.
    area: Rect,
    color: bool,
    /// Added to headings.
    pub emphasis: Modifier,
}

impl<'b> Canvas<'b> {
    pub fn new(buffer: &'b mut Buffer, area: Rect, color: bool) -> Self {
        Self { buffer, area, color, emphasis: Modifier::empty() }
    }

    pub fn columns(&self) -> usize {
        self.area.width.into()
    }

    /// The number of lines that are left.
    pub fn lines(&self) -> usize {
        self.area.height.into()
    }

    /// Takes the next lines off.
    pub fn take(&mut self, lines: usize) -> Canvas<'_> {
        let height = u16::try_from(lines).unwrap_or(u16::MAX).min(self.area.height);
        let area = Rect { height, ..self.area };
        self.skip(height);
        Canvas::new(self.buffer, area, self.color)
    }

    fn skip(&mut self, lines: u16) {
        self.area.y += lines;
        self.area.height -= lines;
    }

    pub fn line(&mut self, parts: &[(&str, Tone)]) {
        if self.area.height == 0 {
            return;
        }
        let mut column = 0;
        for (text, tone) in parts {
            column += self.put(column, text, self.columns(), *tone);
        }
        self.skip(1);
    }

    /// A line with a text at its right end.
    pub fn sides(&mut self, left: &[(&str, Tone)], right: &str) {
        if self.area.height > 0 {
            self.put(self.columns().saturating_sub(width(right)), right, self.columns(), Tone::Plain);
        }
        self.line(left);
    }

    /// A line of a table. Cells without a width are left out.
    pub fn cells<'t>(&mut self, widths: &[usize], gap: usize, cells: impl Iterator<Item = (&'t str, Tone)>) {
        if self.area.height == 0 {
            return;
        }
        let mut column = 0;
        for ((text, tone), width) in cells.zip(widths) {
            self.put(column, text, *width, tone);
            column += width + gap;
        }
        self.skip(1);
    }

    /// Writes a text into the current line, and returns how many columns it takes.
    fn put(&mut self, column: usize, text: &str, columns: usize, tone: Tone) -> usize {
        let room = self.columns().saturating_sub(column).min(columns);
        if room == 0 {
            return 0;
        }
        let text = cut(text, room);
        let x = self.area.x + u16::try_from(column).expect("it is left of the end of the screen");
        self.buffer.set_stringn(x, self.area.y, &text, room, self.style(tone));
        width(&text)
    }

    fn style(&self, tone: Tone) -> Style {
        let (color, modifier) = match tone {
            Tone::Plain => return Style::new(),
            Tone::Good => (Some(Color::Green), Modifier::empty()),
            Tone::Warn => (Some(Color::Yellow), Modifier::empty()),
            Tone::Bad => (Some(Color::Red), Modifier::BOLD),
            Tone::Heading => (None, Modifier::BOLD | self.emphasis),
        };
        let style = Style::new().add_modifier(modifier);
        color.filter(|_| self.color).map_or(style, |color| style.fg(color))
    }
}

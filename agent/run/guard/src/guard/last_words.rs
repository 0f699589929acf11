//! Keeps the end of a process's output, from which messages quote the last lines.

use holdfast_common::{encoding, terminal};

/// How much output is kept. Longer lines are quoted from their middle.
const KEPT_BYTES: usize = 4 << 10;
/// Between two lines of a quotation.
const SEPARATOR: &str = " / ";

/// Replaces a secret.
const HIDDEN: &str = "***";

#[derive(Default)]
pub struct Tail {
    bytes: Vec<u8>,
    /// Texts that aren't quoted.
    hidden: Vec<String>,
}

impl Tail {
    /// From now on, `quote` leaves these texts out.
    pub fn hide(&mut self, texts: &[String]) {
        self.hidden = texts.to_vec();
    }

    pub fn push(&mut self, bytes: &[u8]) {
        let newest = &bytes[bytes.len().saturating_sub(KEPT_BYTES)..];
        let surplus = (self.bytes.len() + newest.len()).saturating_sub(KEPT_BYTES);
        self.bytes.drain(..surplus);
        self.bytes.extend_from_slice(newest);
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
    }

    /// The last lines that aren't empty, oldest first, without control characters. At most `max_lines` lines of at most
    /// `max_bytes` bytes each.
    pub fn lines(&self, max_lines: usize, max_bytes: usize) -> Vec<String> {
        let mut lines: Vec<String> = self.newest_lines().take(max_lines).collect();
        lines.iter_mut().for_each(|line| line.truncate(line.floor_char_boundary(max_bytes)));
        lines.reverse();
        lines
    }

    /// The lines that aren't empty, newest first, without white space at their ends.
    fn newest_lines(&self) -> impl Iterator<Item = String> {
        // Zero bytes are dropped first, so that a secret is also found in UTF-16 without a byte-order mark.
        let mut text = encoding::decode(&self.bytes).replace('\0', "");
        for hidden in &self.hidden {
            text = text.replace(hidden, HIDDEN);
        }
        let lines = terminal::lines(&text).into_iter().rev();
        lines.map(|line| line.replace('\t', " ").trim().to_owned()).filter(|line| !line.is_empty())
    }

    /// The last lines that aren't empty, in one line without control characters. At most `max_lines` lines and
    /// `max_bytes` bytes. A last line that is longer than that is cut at its end.
    pub fn quote(&self, max_lines: usize, max_bytes: usize) -> Option<String> {
        let mut quoted: Option<String> = None;
        for mut line in self.newest_lines().take(max_lines) {
            quoted = Some(match quoted {
                None => {
                    line.truncate(line.floor_char_boundary(max_bytes));
                    line
                }
                Some(later) if line.len() + SEPARATOR.len() + later.len() <= max_bytes => {
                    line + SEPARATOR + &later
                }
                Some(later) => return Some(later),
            });
        }
        quoted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tail(text: &str) -> Tail {
        let mut tail = Tail::default();
        tail.push(text.as_bytes());
        tail
    }

    #[test]
    fn quotes_the_last_lines_that_say_something() {
        let output = tail("first\nsecond\n\u{1b}[31mError:\u{1b}[0m\tno\u{7} room\r\n \n\n");
        assert_eq!(output.quote(1, 200).as_deref(), Some("Error: no room"));
        assert_eq!(output.quote(2, 200).as_deref(), Some("second / Error: no room"));
        assert_eq!(output.quote(9, 23).as_deref(), Some("second / Error: no room"));
        assert_eq!(output.quote(9, 22).as_deref(), Some("Error: no room"));
        assert_eq!(tail(" \n\n").quote(1, 200), None);
    }

    #[test]
    fn steps_of_a_progress_bar_dont_displace_the_error() {
        let bar = (0..=100).map(|step| format!("\rcleaning {step} %")).collect::<Vec<_>>().concat();
        assert_eq!(tail(&format!("no space left\n{bar}")).lines(5, 200), ["no space left", "cleaning 100 %"]);
    }

    #[test]
    fn leaves_secrets_out() {
        let mut output = tail("+ login --token=s3cret-key admin");
        output.hide(&["s3cret-key".into()]);
        assert_eq!(output.quote(1, 200).as_deref(), Some("+ login --token=*** admin"));
        output.push(&"\nwide s3cret-key".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>());
        assert_eq!(output.quote(1, 200).as_deref(), Some("wide ***"));
    }

    #[test]
    fn is_bounded_and_cuts_between_characters() {
        assert_eq!(tail("äöü").quote(1, 3).as_deref(), Some("ä"));
        let mut long = Tail::default();
        for _ in 0..3 {
            long.push(&[b'x'; KEPT_BYTES - 1]);
        }
        long.push(b"\nend");
        assert_eq!(long.bytes.len(), KEPT_BYTES);
        assert_eq!(long.quote(1, 200).as_deref(), Some("end"));
        long.push(&[b'y'; 2 * KEPT_BYTES]);
        assert_eq!(long.quote(1, 4).as_deref(), Some("yyyy"));
        long.clear();
        assert_eq!(long.quote(1, 4), None);
    }
}

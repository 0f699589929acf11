//! Decodes logs and tables: UTF-8, UTF-16 with a byte-order mark, GBK and Windows-1252.
//!
//! `encoding_rs` reads the marks and decodes. `chardetng` guesses the code page of lines that aren't UTF-8. Settings are
//! never read by a guess ([`text_file`](crate::text_file)).

use std::{borrow::Cow, mem};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, GBK, UTF_8, WINDOWS_1252};

/// How much text a code page is guessed from. The detector is slow.
const SAMPLE_BYTES: usize = 1024;
/// How much of a line is held back until its end, so that it is decoded as a whole.
const HELD_BYTES: usize = 16 * 1024;
/// The detector takes a top-level domain as a hint. A Western one keeps it from reading `5 µs` as Chinese.
const WESTERN_DOMAIN: &[u8] = b"de";

/// The encodings that Windows uses in the West and in China.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CodePage {
    /// Includes Latin-1.
    #[default]
    Windows1252,
    /// Includes GB2312 and GB18030.
    Gbk,
}

impl CodePage {
    /// The likely code page of the lines that aren't UTF-8, if there are any.
    #[must_use]
    pub fn guess(bytes: &[u8]) -> Option<Self> {
        let sample = sample(bytes);
        if sample.is_empty() {
            return None;
        }
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        detector.feed(&sample, false);
        // A few words are too little to tell the detector's many encodings apart, so only the kind is used.
        let guessed = detector.guess(Some(WESTERN_DOMAIN), Utf8Detection::Deny);
        Some(if guessed.is_single_byte() { Self::Windows1252 } else { Self::Gbk })
    }

    /// The name, as `iconv` takes it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Windows1252 => "Windows-1252",
            Self::Gbk => "GBK",
        }
    }

    /// The text without a byte-order mark. Only lines that aren't UTF-8 are read in this code page.
    #[must_use]
    pub fn decode(self, bytes: &[u8]) -> Cow<'_, str> {
        let bytes = &bytes[Encoding::for_bom(bytes).map_or(0, |(_, length)| length)..];
        if let Ok(text) = str::from_utf8(bytes) {
            return text.into();
        }
        let code_page = match self {
            Self::Windows1252 => WINDOWS_1252,
            Self::Gbk => GBK,
        };
        let encoding_of = |line| if is_utf_8(line) { UTF_8 } else { code_page };
        let lines = bytes.split_inclusive(is_line_end);
        Cow::Owned(lines.map(|line| encoding_of(line).decode_without_bom_handling(line).0).collect())
    }
}

/// Decodes a log in pieces of any size.
#[derive(Debug, Default)]
pub struct Decoder {
    /// Whether the place of a byte-order mark has passed.
    has_begun: bool,
    utf_16: Option<encoding_rs::Decoder>,
    /// The beginning of a line.
    pending: Vec<u8>,
    /// Recent lines that aren't UTF-8. They improve the guess for a short line.
    sample: Vec<u8>,
    code_page: Option<CodePage>,
}

impl Decoder {
    /// For the middle of a log that begins with `head`. In UTF-16, the first piece must be at an even offset.
    #[must_use]
    pub fn after(head: &[u8]) -> Self {
        Self { has_begun: true, utf_16: utf_16_decoder(head), ..Self::default() }
    }

    /// The code page that was last guessed for lines that aren't Unicode.
    #[must_use]
    pub const fn code_page(&self) -> Option<CodePage> {
        self.code_page
    }

    /// The text that these bytes complete.
    pub fn push<'b>(&mut self, bytes: &'b [u8]) -> Cow<'b, str> {
        self.decode_after_pending(bytes, false)
    }

    /// The remaining text, up to the end of these last bytes. A further piece begins a new log.
    pub fn finish<'b>(&mut self, bytes: &'b [u8]) -> Cow<'b, str> {
        let text = self.decode_after_pending(bytes, true);
        self.has_begun = false;
        text
    }

    fn decode_after_pending<'b>(&mut self, bytes: &'b [u8], is_last: bool) -> Cow<'b, str> {
        if self.pending.is_empty() {
            return self.decode(bytes, is_last);
        }
        let mut all = mem::take(&mut self.pending);
        all.extend_from_slice(bytes);
        self.decode(&all, is_last).into_owned().into()
    }

    fn decode<'b>(&mut self, bytes: &'b [u8], is_last: bool) -> Cow<'b, str> {
        if !self.has_begun {
            self.utf_16 = utf_16_decoder(bytes);
        }
        if let Some(decoder) = &mut self.utf_16 {
            self.has_begun = true;
            let most = decoder.max_utf8_buffer_length(bytes.len()).expect("a piece fits into memory");
            let mut text = String::with_capacity(most);
            let _all_read = decoder.decode_to_string(bytes, &mut text, is_last);
            return text.into();
        }
        let (lines, held) = bytes.split_at(bytes.len() - if is_last { 0 } else { held_length(bytes) });
        self.pending = held.to_vec();
        self.has_begun |= !lines.is_empty();
        let mut newest = sample(lines);
        if !newest.is_empty() {
            newest.extend(self.sample.iter().take(SAMPLE_BYTES - newest.len()));
            self.code_page = CodePage::guess(&newest).or(self.code_page);
            self.sample = newest;
        }
        self.code_page.unwrap_or_default().decode(lines)
    }
}

/// Decodes a whole log, or a part of one.
#[must_use]
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    Decoder::default().finish(bytes)
}

/// Whether a file begins with a byte-order mark of UTF-16.
#[must_use]
pub fn is_utf_16(head: &[u8]) -> bool {
    utf_16_decoder(head).is_some()
}

fn utf_16_decoder(head: &[u8]) -> Option<encoding_rs::Decoder> {
    let (encoding, _) = Encoding::for_bom(head)?;
    (encoding != UTF_8).then(|| encoding.new_decoder_with_bom_removal())
}

/// How many of the last bytes wait for the next piece: an unfinished line, or the last word of a very long one.
fn held_length(bytes: &[u8]) -> usize {
    let line = bytes.rsplit(is_line_end).next().unwrap_or_default();
    let word = line.rsplit(u8::is_ascii).next().unwrap_or_default();
    let held = [line, word].into_iter().find(|part| part.len() < HELD_BYTES && !part.is_ascii());
    held.map_or(0, <[u8]>::len)
}

/// The first bytes of the lines that aren't UTF-8.
fn sample(bytes: &[u8]) -> Vec<u8> {
    if str::from_utf8(bytes).is_ok() {
        return Vec::new();
    }
    let lines = bytes.split_inclusive(is_line_end).filter(|line| !is_utf_8(line));
    lines.flatten().copied().take(SAMPLE_BYTES).collect()
}

/// A line stays UTF-8 despite a stray byte or a cut character, if it has two valid characters beyond ASCII for each.
fn is_utf_8(line: &[u8]) -> bool {
    let (mut valid, mut damaged) = (0, 0);
    for chunk in line.utf8_chunks() {
        valid += chunk.valid().chars().filter(|character| !character.is_ascii()).count();
        damaged += usize::from(!chunk.invalid().is_empty());
    }
    valid >= 2 * damaged
}

const fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "03:04:05 磁盘上没有空间 \u{a0a} 😀\r\n03:04:06 größe\r\nno end: é";

    fn utf_16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|unit| text.encode_utf16().flat_map(unit).collect())
    }

    fn assert_reads(bytes: &[u8], text: &str, code_page: Option<CodePage>) {
        assert_eq!(decode(bytes), text);
        for size in 1..=bytes.len() {
            let mut decoder = Decoder::default();
            let read: String = bytes.chunks(size).map(|piece| decoder.push(piece)).collect();
            assert_eq!(read + &*decoder.finish(&[]), text, "{size} {bytes:?}");
            assert_eq!(decoder.code_page(), code_page);
        }
    }

    #[test]
    fn pieces_of_any_size_give_the_same_text() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in utf_16(&marked).into_iter().chain([marked.into(), TEXT.into()]) {
            assert_reads(&bytes, TEXT, None);
        }
        let chinese = "10:00 错误 磁盘空间不足\r\n连接MySQL失败：超时\nuser 张 left\na和b\n";
        assert_reads(&GBK.encode(chinese).0, chinese, Some(CodePage::Gbk));
        let western = "5 µs\nGröße: 5 €\ncafé – “fermé”\nINFORMAÇÃO: ação\n21 °C ±2\näöüß\n«été»\n";
        assert_reads(&WINDOWS_1252.encode(western).0, western, Some(CodePage::Windows1252));
    }

    #[test]
    fn utf_8_stays_what_it_is() {
        let mixed = [&*GBK.encode("连接失败\n").0, "连接失败 größe\ncafé\n".as_bytes()].concat();
        assert_reads(&mixed, "连接失败\n连接失败 größe\ncafé\n", Some(CodePage::Gbk));
        assert_reads(b"a \xff\ncaf\xc3\xa9\n", "a ÿ\ncafé\n", Some(CodePage::Windows1252));
        let line = "磁盘空间不足".as_bytes();
        assert_reads(&line[..line.len() - 1], "磁盘空间不\u{fffd}", None);
        assert_reads(&line[2..], "\u{fffd}盘空间不足", None);
        assert!(matches!(Decoder::default().push("größe\n".as_bytes()), Cow::Borrowed(_)));
    }

    #[test]
    fn a_very_long_line_may_be_cut_within_a_character() {
        let text = "x".repeat(HELD_BYTES) + "é";
        let (first, last) = text.as_bytes().split_at(HELD_BYTES + 1);
        let mut decoder = Decoder::default();
        assert_eq!(decoder.push(first).into_owned() + &*decoder.finish(last), text);
    }

    #[test]
    fn utf_16_is_read_from_the_middle() {
        for bytes in utf_16(&format!("\u{feff}{TEXT}")) {
            assert_eq!(Decoder::after(&bytes).finish(&bytes[20..]), &TEXT[9..]);
        }
    }

    #[test]
    fn a_new_log_may_follow_the_end() {
        let mut decoder = Decoder::default();
        assert_eq!(decoder.finish(b"\xff\xfea\0"), "a");
        assert_eq!(decoder.push(b"next\n"), "next\n");
    }
}

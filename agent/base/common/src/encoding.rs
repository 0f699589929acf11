//! The encodings of logs and tables: UTF-8, UTF-16 with or without a byte order mark, and the code pages of
//! [`code_page`].

use std::{borrow::Cow, mem};

use crate::code_page::{self, CodePage};

/// The bytes by which an encoding is recognised.
pub const SAMPLE_BYTES: usize = 512;
/// Fewer bytes without a line feed don't show their encoding.
const LEAST_BYTES: usize = 64;
/// A longer line isn't UTF-16 that looks like UTF-8 by chance. Both bytes of many Chinese characters are ASCII.
const CHANCE_BYTES: usize = 12;
/// So much of a line is held back until its end, as the code page is guessed from the whole line.
const HELD_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    #[default]
    Utf8,
    Utf16Le,
    Utf16Be,
}

impl Encoding {
    /// The encoding of bytes that begin with a character. Without a byte order mark, UTF-16 is recognised by its ASCII
    /// characters, such as those of times and line ends: each has a zero byte, always on the same side.
    #[must_use]
    pub fn detect(bytes: &[u8]) -> Self {
        if let Some(marked) = Self::of_mark(bytes) {
            return marked;
        }
        let sample = &bytes[..bytes.len().min(SAMPLE_BYTES)];
        if !sample.contains(&0) {
            return Self::Utf8;
        }
        let units: &[[u8; 2]] = sample.as_chunks().0;
        let is_ascii = |byte: u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
        let little = units.iter().filter(|[low, high]| *high == 0 && is_ascii(*low)).count();
        let big = units.iter().filter(|[high, low]| *high == 0 && is_ascii(*low)).count();
        let (encoding, ascii, others) =
            if little > big { (Self::Utf16Le, little, big) } else { (Self::Utf16Be, big, little) };
        let is_frequent = ascii == units.len()
            || ascii >= 3 && ascii * 2 >= units.len()
            || ascii >= 12 && ascii * 4 >= units.len();
        let is_not_utf8 = || str::from_utf8(sample).is_err_and(|error| error.error_len().is_some());
        let is_line_in_other_script = || units.contains(&encoding.line_feed()) && is_not_utf8();
        if ascii > 2 * others && (is_frequent || is_line_in_other_script()) { encoding } else { Self::Utf8 }
    }

    /// The encoding and the length of the first line, if it is complete. `self` is the encoding of the line before: a script
    /// may write UTF-8 around the UTF-16 of its program.
    #[must_use]
    pub fn first_line(self, bytes: &[u8]) -> Option<(Self, usize)> {
        let line_in = |encoding: Self, bytes| Some((encoding, encoding.ends_of(b'\n', bytes).next()?));
        if let Some(marked) = Self::of_mark(bytes) {
            return line_in(marked, bytes);
        }
        let narrow @ (_, end) = line_in(Self::Utf8, bytes)?;
        let sample = &bytes[..bytes.len().min(end + SAMPLE_BYTES)];
        if (self == Self::Utf8 && !sample.contains(&0)) || self.is_utf8_until(end, bytes) {
            return Some(narrow);
        }
        // The line feed of one byte order is no character in the other.
        let wide = [Self::Utf16Le, Self::Utf16Be].into_iter().filter_map(|wide| line_in(wide, sample));
        wide.min_by_key(|(_, end)| *end).or_else(|| match self {
            Self::Utf8 => line_in(Self::detect(sample), bytes),
            known => line_in(known, bytes),
        })
    }

    /// Whether the byte 10 before `end` is the line feed of UTF-8, and no half of a character of UTF-16.
    fn is_utf8_until(self, end: usize, bytes: &[u8]) -> bool {
        let (line, rest) = bytes.split_at(end);
        // Some programs write a zero after each line.
        let is_text = |byte: &u8| *byte >= b' ' || byte.is_ascii_whitespace() || [0, 0x1b].contains(byte);
        let is_telling = end > CHANCE_BYTES || (self == Self::Utf8 && line.is_ascii() && end > 3);
        let zeros = line.iter().rev().take(CHANCE_BYTES).filter(|byte| **byte == 0).count();
        (Self::of_mark(rest).is_some() && zeros == 0)
            || (is_telling
                && zeros <= usize::from(line.is_ascii())
                && line.iter().all(is_text)
                && str::from_utf8(line).is_ok())
    }

    const fn of_mark(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0xff, 0xfe, ..] => Some(Self::Utf16Le),
            [0xfe, 0xff, ..] => Some(Self::Utf16Be),
            [0xef, 0xbb, 0xbf, ..] => Some(Self::Utf8),
            _ => None,
        }
    }

    const fn line_feed(self) -> [u8; 2] {
        if matches!(self, Self::Utf16Be) { [0, b'\n'] } else { [b'\n', 0] }
    }

    /// The offsets after each occurrence of an ASCII character.
    pub fn ends_of(self, character: u8, bytes: &[u8]) -> impl Iterator<Item = usize> {
        let (width, unit) = match self {
            Self::Utf8 => (1, [character, 0]),
            Self::Utf16Le => (2, [character, 0]),
            Self::Utf16Be => (2, [0, character]),
        };
        let found = bytes.chunks(width).enumerate().filter(move |(_, found)| **found == unit[..width]);
        found.map(move |(index, _)| (index + 1) * width)
    }

    /// The text without its byte order mark. A line that should be UTF-8 and isn't is read in its likely code page.
    #[must_use]
    pub fn decode(self, bytes: &[u8]) -> Cow<'_, str> {
        self.decode_after(bytes, &mut None)
    }

    /// `taken` is the code page of earlier lines, and is updated.
    fn decode_after<'b>(self, bytes: &'b [u8], taken: &mut Option<CodePage>) -> Cow<'b, str> {
        let read = match self {
            Self::Utf8 => {
                return code_page::decode(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes), taken);
            }
            Self::Utf16Le => u16::from_le_bytes,
            Self::Utf16Be => u16::from_be_bytes,
        };
        let units = bytes.as_chunks().0.iter().map(|&pair| read(pair)).filter(|unit| *unit != 0xfeff);
        char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
    }

    /// The length without a last character that isn't complete, or a last line whose code page isn't known yet.
    fn complete_length(self, bytes: &[u8]) -> usize {
        if self == Self::Utf8 {
            let line = bytes.rsplit(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
            if line.len() < HELD_BYTES && !line.is_ascii() && !line.contains(&0) {
                return bytes.len() - line.len();
            }
            let mut last = bytes.len().saturating_sub(3)..bytes.len();
            let is_cut = |at: &usize| {
                str::from_utf8(&bytes[*at..]).is_err_and(|e| e.valid_up_to() == 0 && e.error_len().is_none())
            };
            return last.find(is_cut).unwrap_or(bytes.len());
        }
        let even = bytes.len() - bytes.len() % 2;
        let high = even.checked_sub(if self == Self::Utf16Le { 1 } else { 2 });
        if high.is_some_and(|high| (0xd8..0xdc).contains(&bytes[high])) { even - 2 } else { even }
    }
}

/// Decodes a whole file. Also returns the code page that was guessed, if the file isn't Unicode.
#[must_use]
pub fn decode_all(bytes: &[u8]) -> (String, Option<CodePage>) {
    let mut taken = None;
    let text = Encoding::detect(bytes).decode_after(bytes, &mut taken).into_owned();
    (text, taken)
}

/// Decodes the end of some output, which may begin within a character.
#[must_use]
pub fn decode_tail(bytes: &[u8]) -> Cow<'_, str> {
    let aligned = &bytes[bytes.len() % 2..];
    match Encoding::detect(aligned) {
        Encoding::Utf8 => Encoding::Utf8.decode(bytes),
        // A program may have written UTF-16 before, but the newest text counts.
        _ if !aligned[aligned.len().saturating_sub(LEAST_BYTES)..].contains(&0) => {
            Encoding::Utf8.decode(bytes)
        }
        utf16 => utf16.decode(aligned),
    }
}

/// Decodes a log in pieces of any size.
#[derive(Debug, Default)]
pub struct Decoder {
    encoding: Option<Encoding>,
    /// The beginning of a character, or of the log while its encoding isn't known.
    pending: Vec<u8>,
    code_page: Option<CodePage>,
}

impl Decoder {
    /// For the middle of a log with a known encoding.
    #[must_use]
    pub const fn of(encoding: Encoding) -> Self {
        Self { encoding: Some(encoding), pending: Vec::new(), code_page: None }
    }

    /// The code page that was guessed for lines that aren't Unicode.
    #[must_use]
    pub const fn code_page(&self) -> Option<CodePage> {
        self.code_page
    }

    /// The text that these bytes complete.
    pub fn push<'b>(&mut self, bytes: &'b [u8]) -> Cow<'b, str> {
        if self.pending.is_empty() {
            return self.decode(bytes, false);
        }
        let mut all = mem::take(&mut self.pending);
        all.extend_from_slice(bytes);
        self.decode(&all, false).into_owned().into()
    }

    /// The rest, at the end of the log.
    pub fn finish(&mut self) -> String {
        let rest = mem::take(&mut self.pending);
        self.decode(&rest, true).into_owned()
    }

    fn decode<'b>(&mut self, bytes: &'b [u8], is_last: bool) -> Cow<'b, str> {
        let has_line = bytes.len() >= LEAST_BYTES || bytes.contains(&b'\n');
        if self.encoding.is_none() && !has_line && !is_last {
            self.pending = bytes.to_vec();
            return "".into();
        }
        if self.encoding.unwrap_or_default() == Encoding::Utf8 && !bytes.contains(&0) {
            return self.decode_alike(bytes, is_last);
        }
        // The output of a workload may change its encoding, if several programs write it.
        let (mut text, mut rest) = (String::new(), bytes);
        while let Some((encoding, end)) = self.encoding.unwrap_or_default().first_line(rest) {
            text += &encoding.decode_after(&rest[..end], &mut self.code_page);
            (self.encoding, rest) = (Some(encoding), &rest[end..]);
        }
        (text + &self.decode_alike(rest, is_last)).into()
    }

    /// Decodes bytes that have one encoding.
    fn decode_alike<'b>(&mut self, bytes: &'b [u8], is_last: bool) -> Cow<'b, str> {
        let has_line = bytes.len() >= LEAST_BYTES || bytes.contains(&b'\n');
        let encoding = match self.encoding {
            None => Encoding::detect(bytes),
            Some(Encoding::Utf8) if has_line || Encoding::of_mark(bytes).is_some() => Encoding::detect(bytes),
            Some(_)
                if bytes.ends_with(b"\n")
                    && bytes.len() > 4
                    && !bytes.contains(&0)
                    && str::from_utf8(bytes).is_ok() =>
            {
                Encoding::Utf8
            }
            Some(known) => known,
        };
        self.encoding = Some(encoding);
        let (complete, rest) =
            bytes.split_at(if is_last { bytes.len() } else { encoding.complete_length(bytes) });
        self.pending = rest.to_vec();
        encoding.decode_after(complete, &mut self.code_page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str =
        "2026-01-02 03:04:05.67 spid9s 磁盘上没有空间 \u{a0a} 😀\r\n2026-01-02 03:04:06.00 größe\r\n";

    fn encodings(text: &str) -> [Vec<u8>; 3] {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    }

    #[test]
    fn pieces_of_any_size_give_the_same_text() {
        for bytes in encodings(TEXT).into_iter().chain(encodings(&format!("\u{feff}{TEXT}"))) {
            for size in 1..=bytes.len() {
                let mut decoder = Decoder::default();
                let text: String = bytes.chunks(size).map(|piece| decoder.push(piece)).collect();
                assert_eq!(text + &decoder.finish(), TEXT, "{size} {bytes:?}");
            }
        }
    }

    #[test]
    fn each_line_has_its_own_encoding() {
        let whole = |bytes: &[u8]| {
            let mut decoder = Decoder::default();
            decoder.push(bytes).into_owned() + &decoder.finish()
        };
        for line in [
            "Ошибка подключения\n",
            "正在重试\n",
            "正在重试\r\n",
            "上海 不 ok Ċ 😀\r\n",
            "ok\n",
            "a long line\r\n",
        ] {
            for (bytes, encoding) in
                encodings(line).into_iter().zip([Encoding::Utf8, Encoding::Utf16Le, Encoding::Utf16Be])
            {
                assert_eq!(Encoding::Utf8.first_line(&bytes), Some((encoding, bytes.len())), "{line}");
                for first in ["wrapper starts\n", "wrapper starts.\n"] {
                    let mixed = [first.as_bytes(), &bytes, &bytes, b"ERROR wrapper failed\n"].concat();
                    assert_eq!(
                        whole(&mixed),
                        format!("{first}{line}{line}ERROR wrapper failed\n"),
                        "{encoding:?}"
                    );
                }
            }
        }
        let with_zeros = "hello!\n\0hello\n\0a longer line than these\n\0";
        assert_eq!(whole(with_zeros.as_bytes()), with_zeros);
    }

    #[test]
    fn a_tail_may_begin_anywhere() {
        for bytes in encodings(TEXT) {
            for start in 0..20 {
                assert!(decode_tail(&bytes[start..]).ends_with(&TEXT[20..]), "{start} {bytes:?}");
            }
        }
    }

    #[test]
    fn zero_bytes_alone_are_no_utf_16() {
        for bytes in
            [&b"\0\0\0\0\0\0\0ready\n"[..], b"./one\0./other\0./third\0\n", b"gr\xf6\xdfe\n", b"\0\0", b""]
        {
            assert_eq!(Encoding::detect(bytes), Encoding::Utf8, "{bytes:?}");
        }
        let found = encodings("磁盘上没有空间，无法写入日志文件\r\n").map(|bytes| Encoding::detect(&bytes));
        assert_eq!(found, [Encoding::Utf8, Encoding::Utf16Le, Encoding::Utf16Be]);
    }
}

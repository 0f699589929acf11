//! Text that isn't Unicode: GBK and Windows-1252, which Windows uses in China and in the West.
//!
//! Bytes don't name their code page, so it is a guess. Logs and tables are read by it. Settings never are
//! ([`text_file`](crate::text_file)).

use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CodePage {
    /// Includes Latin-1.
    Windows1252,
    /// Includes GB2312 and GB18030.
    Gbk,
}

impl CodePage {
    /// The likely code page of bytes that aren't UTF-8.
    #[must_use]
    pub fn guess(bytes: &[u8]) -> Self {
        if is_chinese(bytes) && !is_damaged_utf8(bytes) { Self::Gbk } else { Self::Windows1252 }
    }

    /// The name, as `iconv` takes it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Windows1252 => "Windows-1252",
            Self::Gbk => "GBK",
        }
    }

    fn append(self, bytes: &[u8], text: &mut String) {
        match self {
            Self::Gbk => text.push_str(&encoding_rs::GBK.decode_without_bom_handling(bytes).0),
            // A line in UTF-8 may quote a few other bytes.
            Self::Windows1252 => {
                for chunk in bytes.utf8_chunks() {
                    text.push_str(chunk.valid());
                    text.push_str(&encoding_rs::WINDOWS_1252.decode_without_bom_handling(chunk.invalid()).0);
                }
            }
        }
    }
}

/// Decodes each line as UTF-8, or else in its likely code page. `taken` is the code page of earlier lines, and is updated.
pub(crate) fn decode<'b>(bytes: &'b [u8], taken: &mut Option<CodePage>) -> Cow<'b, str> {
    if let Ok(text) = str::from_utf8(bytes)
        && (*taken != Some(CodePage::Gbk) || text.is_ascii())
    {
        return text.into();
    }
    let mut text = String::with_capacity(bytes.len() + bytes.len() / 2);
    for line in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        let follows_gbk = *taken == Some(CodePage::Gbk);
        let page = match str::from_utf8(line) {
            // Some words in GBK are valid UTF-8 by chance, of characters with two bytes.
            Ok(_) if follows_gbk && line.iter().all(|&byte| byte < 0xe0) && is_chinese(line) => CodePage::Gbk,
            Ok(line) => {
                text.push_str(line);
                continue;
            }
            Err(_) if follows_gbk && is_gbk(line) && !is_damaged_utf8(line) => CodePage::Gbk,
            Err(_) => CodePage::guess(line),
        };
        page.append(line, &mut text);
        if !follows_gbk {
            *taken = Some(page);
        }
    }
    text.into()
}

/// Whether the bytes are valid GBK, and most of their characters are those of GB2312.
fn is_gbk(bytes: &[u8]) -> bool {
    let common = pairs(bytes).filter(|&at| is_gb2312(&bytes[at..])).count();
    common * 2 >= pairs(bytes).count()
        && encoding_rs::GBK.decode_without_bom_handling_and_without_replacement(bytes).is_some()
}

/// Whether the bytes are GBK, and no Western words: those have one or two accented letters between others.
fn is_chinese(bytes: &[u8]) -> bool {
    let is_letter = |at: Option<usize>| at.and_then(|at| bytes.get(at)).is_some_and(u8::is_ascii_alphabetic);
    let is_telling = |at: usize| {
        let is_in_word = is_letter(at.checked_sub(1)) || is_letter(Some(at + 2));
        let has_neighbour =
            |other: Option<usize>| other.and_then(|at| bytes.get(at..)).is_some_and(is_gb2312);
        // The frequent characters and the punctuation come first in the table.
        is_gb2312(&bytes[at..])
            && bytes[at] <= 0xd7
            && (!is_in_word || has_neighbour(Some(at + 2)) || has_neighbour(at.checked_sub(2)))
    };
    pairs(bytes).any(is_telling) && is_gbk(bytes)
}

fn is_gb2312(bytes: &[u8]) -> bool {
    matches!(bytes, [0xa1..=0xf7, 0xa1..=0xfe, ..])
}

/// The offsets of the characters with two bytes, if the bytes are GBK.
fn pairs(bytes: &[u8]) -> impl Iterator<Item = usize> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let at = next + bytes.get(next..)?.iter().position(|byte| !byte.is_ascii())?;
        next = at + 2;
        Some(at)
    })
}

/// Whether most of what isn't ASCII is UTF-8, as in a line that was cut within a character.
fn is_damaged_utf8(bytes: &[u8]) -> bool {
    let (mut valid, mut invalid) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        valid += chunk.valid().chars().map(char::len_utf8).filter(|&length| length > 2).sum::<usize>();
        invalid += chunk.invalid().len();
    }
    valid > 3 && valid > 2 * invalid
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::{Decoder, Encoding, decode_all, decode_tail};

    #[test]
    fn every_reader_gives_the_same_text() {
        let chinese = "10:00 错误 磁盘空间不足\r\n状态 ok\n连接MySQL失败：超时\nuser 张 left\na和b\n";
        let western = "Größe: 5 €\ncafé – “fermé”\nINFORMAÇÃO: ação\n21 °C ±2\näöüß\n«été»\n";
        for (text, encoding, page) in [
            (chinese, encoding_rs::GBK, CodePage::Gbk),
            (western, encoding_rs::WINDOWS_1252, CodePage::Windows1252),
        ] {
            let bytes = encoding.encode(text).0;
            assert_eq!(decode_all(&bytes), (text.to_owned(), Some(page)));
            assert_eq!(decode_tail(&bytes), text);
            assert_eq!(Encoding::Utf8.decode(&bytes), text);
            for size in 1..bytes.len() {
                let mut decoder = Decoder::default();
                let read: String = bytes.chunks(size).map(|piece| decoder.push(piece)).collect();
                assert_eq!(read + &decoder.finish(), text, "{size}");
            }
        }
    }

    #[test]
    fn utf_8_stays_what_it_is() {
        let mixed = [&*encoding_rs::GBK.encode("连接失败\n").0, "连接失败 größe\ncafé\n".as_bytes()].concat();
        assert_eq!(decode_all(&mixed).0, "连接失败\n连接失败 größe\ncafé\n");
        let cut = "磁盘空间不足".as_bytes();
        assert!(decode_all(&cut[..cut.len() - 2]).0.starts_with("磁盘空间不"));
        assert!(decode_tail(&cut[1..]).ends_with("盘空间不足"));
    }
}

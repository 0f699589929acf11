//! Decodes text files that users write: UTF-8 with or without a byte-order mark, and UTF-16 with its mark.
//!
//! Any other encoding is an error that names the line: a code page can only be guessed, and a wrong guess would change
//! a name or a password.

use std::{io, path::Path};

use encoding_rs::{DecoderResult, Encoding, UTF_8};

use crate::encoding::CodePage;

/// Why a file isn't readable as text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}; save the file as UTF-8")]
pub struct EncodingError {
    /// The first line that can't be decoded, counted from 1.
    pub line: usize,
    pub what: String,
}

/// Reads and decodes a file.
///
/// # Errors
/// The file can't be read, or [`decode`] refuses it. The message then names the line.
pub fn read(path: &Path) -> io::Result<String> {
    decode(std::fs::read(path)?)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("line {}: {error}", error.line)))
}

/// The text without its byte-order mark.
///
/// # Errors
/// The bytes are in another encoding, or damaged.
pub fn decode(bytes: Vec<u8>) -> Result<String, EncodingError> {
    let (encoding, mark_length) = Encoding::for_bom(&bytes).unwrap_or((UTF_8, 0));
    let bytes = &bytes[mark_length..];
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let most = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(most.expect("the file fits into memory"));
    let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, true);
    // ASCII characters in UTF-16 and UTF-32 have zero bytes, which are valid in UTF-8.
    if let Some(zero) = text.find('\0') {
        let what = match zero {
            0 | 1 => "the text looks like UTF-16 without a byte-order mark, or like UTF-32",
            _ => "a zero byte isn't text",
        };
        return Err(EncodingError { line: line_after(&text[..zero]), what: what.to_owned() });
    }
    if result == DecoderResult::InputEmpty {
        return Ok(text);
    }
    let what = if encoding == UTF_8 {
        let byte = bytes[text.len()];
        let is_gbk = CodePage::guess(bytes) == Some(CodePage::Gbk);
        let hint = if is_gbk { ": the file looks like GBK" } else { "" };
        format!("the byte 0x{byte:02x} isn't text in UTF-8{hint}")
    } else {
        "a character in UTF-16 is incomplete".to_owned()
    };
    Err(EncodingError { line: line_after(&text), what })
}

/// The line on which the character after `before` stands.
fn line_after(before: &str) -> usize {
    1 + before.matches('\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const UTF8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];
    const UTF16_LE_MARK: &[u8] = &[0xff, 0xfe];
    const UTF16_BE_MARK: &[u8] = &[0xfe, 0xff];
    const UTF32_LE_MARK: &[u8] = &[0xff, 0xfe, 0, 0];
    const TEXT: &str = "name = \"café\"\r\nzone = \"日本 🏪\"\n";

    fn utf16_file(mark: &[u8], bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        mark.iter().copied().chain(TEXT.encode_utf16().flat_map(bytes)).collect()
    }

    #[test]
    fn a_marked_encoding_gives_the_same_text() {
        assert_eq!(decode(TEXT.into()).as_deref(), Ok(TEXT));
        assert_eq!(decode([UTF8_MARK, TEXT.as_bytes()].concat()).as_deref(), Ok(TEXT));
        assert_eq!(decode(utf16_file(UTF16_LE_MARK, u16::to_le_bytes)).as_deref(), Ok(TEXT));
        assert_eq!(decode(utf16_file(UTF16_BE_MARK, u16::to_be_bytes)).as_deref(), Ok(TEXT));
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn another_encoding_is_an_error_that_names_the_line_and_the_fix() {
        let error = decode(b"a = 1\nname = \"caf\xe9\"\n".to_vec()).unwrap_err();
        assert_eq!(error.line, 2);
        assert_eq!(error.to_string(), "the byte 0xe9 isn't text in UTF-8; save the file as UTF-8");
        assert!(
            decode(b"zone = \"\xb1\xb1\xbe\xa9\"".to_vec()).unwrap_err().what.ends_with("looks like GBK")
        );
        let unmarked = utf16_file(&[], u16::to_le_bytes);
        assert!(decode(unmarked).unwrap_err().what.contains("UTF-16 without a byte-order mark"));
        assert_eq!(decode(b"a\nb\nc\0".to_vec()).unwrap_err().line, 3);
        assert!(decode([UTF32_LE_MARK, b"a\0\0\0"].concat()).unwrap_err().what.contains("UTF-32"));
        let mut cut = utf16_file(UTF16_LE_MARK, u16::to_le_bytes);
        cut.pop();
        assert!(decode(cut).unwrap_err().what.contains("UTF-16 is incomplete"));
        let lone = [UTF16_LE_MARK, &[b'\n', 0, 0x00, 0xd8, b'a', 0]].concat();
        assert_eq!(decode(lone).unwrap_err().line, 2);
    }
}

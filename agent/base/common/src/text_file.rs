//! Decodes text files that users write: UTF-8 with or without a byte-order mark, and UTF-16 with its mark.
//!
//! Any other encoding is an error that names the line: a code page can only be guessed, and a wrong guess would change
//! a name or a password.

use std::{io, path::Path};

use crate::code_page::CodePage;

/// Why a file isn't readable as text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}; save the file as UTF-8")]
pub struct EncodingError {
    /// The first line that can't be decoded, counted from 1.
    pub line: usize,
    pub what: String,
}

const UTF8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];
const UTF16_LE_MARK: &[u8] = &[0xff, 0xfe];
const UTF16_BE_MARK: &[u8] = &[0xfe, 0xff];
const UTF32_LE_MARK: &[u8] = &[0xff, 0xfe, 0, 0];
const UTF32_BE_MARK: &[u8] = &[0, 0, 0xfe, 0xff];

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
    if bytes.starts_with(UTF32_LE_MARK) || bytes.starts_with(UTF32_BE_MARK) {
        return Err(EncodingError { line: 1, what: "the text is in UTF-32".to_owned() });
    }
    if let Some(rest) = bytes.strip_prefix(UTF16_LE_MARK) {
        return utf16(rest, u16::from_le_bytes);
    }
    if let Some(rest) = bytes.strip_prefix(UTF16_BE_MARK) {
        return utf16(rest, u16::from_be_bytes);
    }
    // ASCII characters in UTF-16 have a zero byte each, and a text in UTF-8 has none.
    if let Some(zero) = bytes.iter().position(|byte| *byte == 0) {
        let what = match zero {
            0 | 1 => "the text looks like UTF-16 without a byte-order mark",
            _ => "a zero byte isn't text",
        };
        return Err(EncodingError { line: line_of(&bytes[..zero]), what: what.to_owned() });
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        let byte = error.as_bytes()[valid];
        let what = match CodePage::guess(error.as_bytes()) {
            CodePage::Gbk => format!("the byte 0x{byte:02x} isn't text in UTF-8: the file looks like GBK"),
            // This guess is only what is left.
            CodePage::Windows1252 => format!("the byte 0x{byte:02x} isn't text in UTF-8"),
        };
        EncodingError { line: line_of(&error.as_bytes()[..valid]), what }
    })?;
    Ok(match text.as_bytes().strip_prefix(UTF8_MARK) {
        Some(_) => text[UTF8_MARK.len()..].to_owned(),
        None => text,
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    for decoded in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        let character = decoded.map_err(|error| EncodingError {
            line: line_of(text.as_bytes()),
            what: format!("the unit 0x{:04x} isn't text in UTF-16", error.unpaired_surrogate()),
        })?;
        text.push(character);
    }
    if !odd.is_empty() {
        let what = "the text in UTF-16 ends in the middle of a character".to_owned();
        return Err(EncodingError { line: line_of(text.as_bytes()), what });
    }
    Ok(text)
}

/// The line on which the byte after `before` stands.
fn line_of(before: &[u8]) -> usize {
    1 + before.iter().filter(|byte| **byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert!(decode(cut).unwrap_err().what.contains("middle of a character"));
        let lone = [UTF16_LE_MARK, &[b'\n', 0, 0x00, 0xd8, b'a', 0]].concat();
        assert_eq!(decode(lone).unwrap_err().line, 2);
    }
}

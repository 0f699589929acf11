//! Recognises files that aren't text.

use holdfast_common::encoding;

/// Bytes at the start of a file that are examined.
const MAX_HEAD: usize = 8 * 1024;
/// Text has few kinds of control characters, though it may have many of one kind.
const MAX_CONTROL_KINDS: u32 = 12;

/// The first bytes of a format, and what to say about it.
const FORMATS: [(&[u8], &str); 9] = [
    (b"PK\x03\x04", "is a zip archive or an Office file such as .xlsx: unpack it, or save the sheet as CSV"),
    (b"\xd0\xcf\x11\xe0", "is an Office file such as .xls: save the sheet as CSV"),
    (b"7z\xbc\xaf", "is a 7z archive: unpack it"),
    (b"Rar!\x1a", "is a RAR archive: unpack it"),
    (b"ElfFile\0", "is an event log of Windows (.evtx): save it as CSV in the Event Viewer"),
    (b"LPKSHHRH", "is a journal of systemd: use `journalctl --file FILE | holdfast analyze logs -`"),
    (b"SQLite format 3\0", "is an SQLite database: export its table as CSV"),
    (b"%PDF-", "is a PDF document: export it as text, CSV or JSON"),
    (b"\x7fELF", "is a program or a core dump: name a text file"),
];

/// Why a file that begins with `head` can't be analysed, and what to do. The text follows the name of the file.
pub fn describe_binary(head: &[u8]) -> Option<&'static str> {
    if let Some((_, text)) = FORMATS.iter().find(|(magic, _)| head.starts_with(magic)) {
        return Some(text);
    }
    if head.get(257..262) == Some(b"ustar") && head.contains(&0) {
        return Some("is a tar archive: unpack it");
    }
    let head = &head[..head.len().min(MAX_HEAD)];
    if let Some(text) = describe_unmarked_utf_16(head) {
        return Some(text);
    }
    let text = encoding::decode(head);
    // A crash or a rotation leaves zeros in a log, and a terminal's output has the others.
    let is_control = |c: &char| *c < ' ' && !matches!(c, '\0' | '\u{7}'..='\r' | '\u{1b}');
    let (count, kinds) = text
        .chars()
        .filter(is_control)
        .fold((0, 0u32), |(count, kinds), c| (count + 1, kinds | 1 << u32::from(c)));
    (kinds.count_ones() > MAX_CONTROL_KINDS && count * 25 > text.chars().filter(|&c| c != '\0').count())
        .then_some("is a binary file: export it as text, CSV or JSON")
}

/// In UTF-16, each ASCII character has a zero byte, always on the same side.
fn describe_unmarked_utf_16(head: &[u8]) -> Option<&'static str> {
    let units: &[[u8; 2]] = head.as_chunks().0;
    let is_frequent =
        |is_ascii: fn(&&[u8; 2]) -> bool| units.iter().filter(is_ascii).count() * 3 > units.len();
    if encoding::is_utf_16(head) {
        None
    } else if is_frequent(|unit| matches!(unit, [b' '..=b'~', 0])) {
        Some("looks like UTF-16 without a byte-order mark: convert it with `iconv -f UTF-16LE -t UTF-8`")
    } else if is_frequent(|unit| matches!(unit, [0, b' '..=b'~'])) {
        Some("looks like UTF-16 without a byte-order mark: convert it with `iconv -f UTF-16BE -t UTF-8`")
    } else {
        None
    }
}

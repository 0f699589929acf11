//! Reads TOML files. Each error names the file, the line, the key, and what to write instead.
//!
//! The valid keys are defined by the module of each kind of file.

use crate::{
    mistakes::MISTAKES_MAX,
    syntax,
    wording::{nearest, shorten, shorten_word},
};
use holdfast_common::text_file;
use std::{collections::BTreeMap, fs::File, io::Read, path::Path};
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

/// The maximum size of a configuration file, as UTF-8.
const FILE_BYTES: usize = 1024 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    #[error("{file}: {cause}; give the path of a readable file")]
    Unreadable { file: String, cause: String },
    #[error(
        "{file}: the text is longer than {FILE_BYTES} bytes; check that it is the right file, or shorten it"
    )]
    TooLong { file: String },
    #[error("{file}:{line}: {}", shorten(.what))]
    At { file: String, line: usize, what: String },
}

impl FileError {
    /// `None` for an error about the whole file.
    #[must_use]
    pub const fn line(&self) -> Option<usize> {
        if let Self::At { line, .. } = self { Some(*line) } else { None }
    }
}

/// Reads a whole file as text, without its byte-order mark and with the line ends of Unix.
pub fn read(path: &Path) -> Result<String, FileError> {
    let file = path.display().to_string();
    match File::open(path) {
        Ok(opened) => read_from(file, opened),
        Err(error) => Err(FileError::Unreadable { file, cause: describe_io_error(&error) }),
    }
}

/// As [`read`], from an open source. `file` is its name in errors.
pub fn read_from(file: String, source: impl Read) -> Result<String, FileError> {
    /// In UTF-16 a text has up to twice the bytes that it has in UTF-8.
    const READ_BYTES: u64 = 2 * FILE_BYTES as u64 + 2;
    let mut bytes = Vec::new();
    // The size is checked after reading, because a pipe has none.
    let read = source.take(READ_BYTES + 1).read_to_end(&mut bytes);
    if let Err(error) = read {
        return Err(FileError::Unreadable { file, cause: describe_io_error(&error) });
    }
    if bytes.len() as u64 > READ_BYTES {
        return Err(FileError::TooLong { file });
    }
    match text_file::decode(bytes) {
        Ok(text) if text.len() > FILE_BYTES => Err(FileError::TooLong { file }),
        // Otherwise a script or a template between triple quotes would have carriage returns.
        Ok(text) => Ok(text.replace("\r\n", "\n")),
        Err(error) => Err(FileError::At { file, line: error.line, what: error.to_string() }),
    }
}

fn describe_io_error(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::NotFound => "there is no such file".into(),
        std::io::ErrorKind::IsADirectory => "it is a directory".into(),
        _ => error.to_string(),
    }
}

/// A parsed file, with the line numbers for errors.
pub struct Document<'t> {
    file: String,
    /// The offset of each line feed.
    line_ends: Vec<usize>,
    root: DeTable<'t>,
}

impl<'t> Document<'t> {
    pub fn parse(file: &str, text: &'t str) -> Result<Self, FileError> {
        let line_ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
        match DeTable::parse(text) {
            Ok(root) => Ok(Self { file: file.to_owned(), line_ends, root: root.into_inner() }),
            Err(e) => {
                let line = line_of(&line_ends, e.span().map_or(0, |s| s.start));
                let what = text.lines().nth(line - 1).and_then(|line| syntax::mistake(line, e.message()));
                let what = what
                    .unwrap_or_else(|| format!("{}; the file must be TOML", e.message().replace('\n', ", ")));
                Err(FileError::At { file: file.to_owned(), line, what })
            }
        }
    }

    #[must_use]
    pub fn root(&self) -> Section<'_> {
        Section {
            file: &self.file,
            line_ends: &self.line_ends,
            path: String::new(),
            start: 0,
            table: &self.root,
        }
    }
}

fn line_of(line_ends: &[usize], offset: usize) -> usize {
    1 + line_ends.partition_point(|end| *end < offset)
}

/// One table of a document.
pub struct Section<'d> {
    file: &'d str,
    line_ends: &'d [usize],
    /// `join`, `workload.web.exec`; empty for the root.
    path: String,
    start: usize,
    table: &'d DeTable<'d>,
}

type Found<T> = Result<Option<T>, FileError>;

/// A value that may be a text, or a table with further settings.
pub enum Item<'d> {
    Text(&'d str),
    Table(Section<'d>),
}

impl<'d> Section<'d> {
    /// Rejects every key that isn't in `known`. Keys in `unbuilt` are documented but not implemented yet, and have an
    /// error of their own.
    pub fn only(&self, known: &[&str], unbuilt: &[&str]) -> Result<(), FileError> {
        self.refused(known, unbuilt).into_iter().next().map_or(Ok(()), Err)
    }

    /// As `only`, with an error for each key, up to `MISTAKES_MAX`.
    #[must_use]
    pub fn refused(&self, known: &[&str], unbuilt: &[&str]) -> Vec<FileError> {
        let error = |(offset, key): (usize, &str)| {
            if !unbuilt.contains(&key) {
                return self.unknown_key(offset, key, known);
            }
            let what = format!("{} isn't supported by this version yet; take it out", self.full_key(key));
            self.error_at(offset, what)
        };
        self.keys()
            .into_iter()
            .filter(|(_, key)| !known.contains(key))
            .take(MISTAKES_MAX)
            .map(error)
            .collect()
    }

    /// An error for each key that isn't in `known`.
    #[must_use]
    pub fn unknown(&self, known: &[&str]) -> Vec<FileError> {
        self.refused(known, &[])
    }

    /// Whether `key` is missing, and an unknown key may be meant as it: one that resembles it, or no known key.
    #[must_use]
    pub fn may_be_misspelled(&self, key: &str, known: &[&str]) -> bool {
        let may_mean = |name: &str| nearest(name, known.iter().copied()).is_none_or(|near| near == key);
        let unknown = || self.names().into_iter().filter(|name| !known.contains(name)).take(MISTAKES_MAX);
        !self.has(key) && unknown().any(may_mean)
    }

    fn unknown_key(&self, offset: usize, key: &str, known: &[&str]) -> FileError {
        let name = self.full_key(key);
        let what = match nearest(key, known.iter().copied()) {
            Some(near) if self.has(near) && !self.is_table(near) && !self.is_list_of_tables(near) => {
                format!(
                    "unknown key {name}, and {} is there already; keep only that one",
                    self.full_key(near)
                )
            }
            Some(near) => format!("unknown key {name}; did you mean {}?", self.full_key(near)),
            None => format!("unknown key {name}; known here: {}", known.join(", ")),
        };
        self.error_at(offset, what)
    }

    /// All keys with their offsets, in the order of the file, so that the first mistake is reported first.
    fn keys(&self) -> Vec<(usize, &'d str)> {
        let mut keys: Vec<_> = self.table.keys().map(|k| (k.span().start, k.get_ref().as_ref())).collect();
        keys.sort_unstable();
        keys
    }

    pub fn text(&self, key: &str) -> Found<String> {
        self.typed(key, "a text in quotes", |v| v.as_str().map(str::to_owned))
    }

    /// A time as it is written, in quotes or as a TOML date-time.
    pub fn moment(&self, key: &str) -> Found<String> {
        self.typed(key, "a time like \"2026-01-31T12:00:00Z\"", |v| match v.as_datetime() {
            Some(time) => Some(time.to_string()),
            None => v.as_str().map(str::to_owned),
        })
    }

    pub fn number(&self, key: &str) -> Found<i64> {
        self.typed(key, "a whole number", |v| {
            let n = v.as_integer()?;
            i64::from_str_radix(n.as_str(), n.radix()).ok()
        })
    }

    /// A number that may have a decimal point.
    pub fn fraction(&self, key: &str) -> Found<f64> {
        self.typed(key, "a number, like 0.5", |v| match v.as_float() {
            Some(number) => number.as_str().parse().ok(),
            None => v.as_integer()?.as_str().parse().ok(),
        })
    }

    /// A whole number within `range`.
    pub fn number_in(&self, key: &str, range: std::ops::RangeInclusive<u32>) -> Found<u32> {
        let Some(number) = self.number(key)? else { return Ok(None) };
        match u32::try_from(number) {
            Ok(n) if range.contains(&n) => Ok(Some(n)),
            _ => {
                Err(self
                    .bad(key, format!("{number} is out of range; use {} to {}", range.start(), range.end())))
            }
        }
    }

    pub fn boolean(&self, key: &str) -> Found<bool> {
        self.typed(key, "true or false", DeValue::as_bool)
    }

    pub fn texts(&self, key: &str) -> Found<Vec<String>> {
        self.typed(key, "a list of texts, like [\"a\", \"b\"]", |v| {
            v.as_array()?.iter().map(|i| i.get_ref().as_str().map(str::to_owned)).collect()
        })
    }

    /// A table whose values are texts.
    pub fn pairs(&self, key: &str) -> Found<BTreeMap<String, String>> {
        self.typed(key, "a table of texts, like { KEY = \"value\" }", |v| {
            v.as_table()?
                .iter()
                .map(|(k, v)| Some((k.get_ref().to_string(), v.get_ref().as_str()?.to_owned())))
                .collect()
        })
    }

    pub fn section(&self, key: &str) -> Found<Section<'d>> {
        let Some((name, value)) = self.entry(key) else { return Ok(None) };
        match value.get_ref().as_table() {
            Some(table) => Ok(Some(self.subsection(self.full_key(key), name.span().start, table))),
            None => Err(self.wrong_type(key, value.get_ref(), &format!("a table, [{}]", self.full_key(key)))),
        }
    }

    /// `[[key]]`, in order.
    pub fn sections(&self, key: &str) -> Result<Vec<Section<'d>>, FileError> {
        let Some((_, value)) = self.entry(key) else { return Ok(Vec::new()) };
        let wanted = format!("a list of tables, [[{}]]", self.full_key(key));
        let Some(array) = value.get_ref().as_array() else {
            return Err(self.wrong_type(key, value.get_ref(), &wanted));
        };
        array
            .iter()
            .map(|item| match item.get_ref().as_table() {
                Some(table) => Ok(self.subsection(self.full_key(key), item.span().start, table)),
                None => Err(self.wrong_type(key, item.get_ref(), &wanted)),
            })
            .collect()
    }

    /// The value of `key` if it is a text or a table, and its items if it is a list of those. `wanted` describes that.
    pub fn items(&self, key: &str, wanted: &str) -> Result<Vec<Item<'d>>, FileError> {
        let Some((_, value)) = self.entry(key) else { return Ok(Vec::new()) };
        let item = |item: &'d Spanned<DeValue<'d>>| match (item.get_ref().as_str(), item.get_ref().as_table())
        {
            (Some(text), _) => Ok(Item::Text(text)),
            (_, Some(table)) => {
                Ok(Item::Table(self.subsection(self.full_key(key), item.span().start, table)))
            }
            _ => Err(self.wrong_type(key, item.get_ref(), wanted)),
        };
        match value.get_ref().as_array() {
            Some(list) => list.iter().map(item).collect(),
            None => Ok(vec![item(value)?]),
        }
    }

    /// All keys, in the order of the file: for tables whose keys are names that the user chose.
    #[must_use]
    pub fn names(&self) -> Vec<&'d str> {
        self.keys().into_iter().map(|(_, key)| key).collect()
    }

    #[must_use]
    pub fn has(&self, key: &str) -> bool {
        self.entry(key).is_some()
    }

    #[must_use]
    pub fn is_table(&self, key: &str) -> bool {
        self.entry(key).is_some_and(|(_, v)| v.get_ref().is_table())
    }

    pub(crate) fn is_list_of_tables(&self, key: &str) -> bool {
        self.sections(key).is_ok_and(|sections| !sections.is_empty())
    }

    #[must_use]
    pub fn is_text(&self, key: &str) -> bool {
        self.entry(key).is_some_and(|(_, v)| v.get_ref().is_str())
    }

    /// The line of `key`, or the section's first line if it has no such key.
    #[must_use]
    pub fn line(&self, key: &str) -> usize {
        line_of(self.line_ends, self.entry(key).map_or(self.start, |(k, _)| k.span().start))
    }

    /// An error about the value of `key`. `what` says what is wrong, and what to write instead.
    #[must_use]
    pub fn bad(&self, key: &str, what: impl std::fmt::Display) -> FileError {
        let value = self.entry(key).and_then(|(_, value)| value.get_ref().as_str());
        let what = match value.and_then(syntax::in_value) {
            Some(sign) => format!("{}: {what} ({sign})", self.full_key(key)),
            None => format!("{}: {what}", self.full_key(key)),
        };
        FileError::At { file: self.file.to_owned(), line: self.line(key), what }
    }

    /// An error about the section as a whole.
    #[must_use]
    pub fn wrong(&self, what: impl std::fmt::Display) -> FileError {
        let what = if self.path.is_empty() { what.to_string() } else { format!("[{}] {what}", self.path) };
        self.error_at(self.start, what)
    }

    fn typed<T>(&self, key: &str, wanted: &str, f: impl FnOnce(&DeValue<'d>) -> Option<T>) -> Found<T> {
        let Some((_, value)) = self.entry(key) else { return Ok(None) };
        f(value.get_ref()).map(Some).ok_or_else(|| self.wrong_type(key, value.get_ref(), wanted))
    }

    fn wrong_type(&self, key: &str, found: &DeValue<'_>, wanted: &str) -> FileError {
        let is_plain = wanted.contains("number") || wanted == "true or false";
        let quotes = if found.is_str() && is_plain { ", without quotes" } else { "" };
        self.bad(key, format!("found {}; write {wanted}{quotes}", found.type_str()))
    }

    fn entry(&self, key: &str) -> Option<(&'d Spanned<toml::de::DeString<'d>>, &'d Spanned<DeValue<'d>>)> {
        self.table.get_key_value(key)
    }

    fn subsection(&self, path: String, start: usize, table: &'d DeTable<'d>) -> Section<'d> {
        Section { file: self.file, line_ends: self.line_ends, path, start, table }
    }

    fn full_key(&self, key: &str) -> String {
        let key = shorten_word(key);
        if self.path.is_empty() { key.into_owned() } else { format!("{}.{key}", self.path) }
    }

    fn error_at(&self, offset: usize, what: String) -> FileError {
        FileError::At { file: self.file.to_owned(), line: line_of(self.line_ends, offset), what }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_text(text: &str, f: impl FnOnce(&Section<'_>) -> Result<(), FileError>) -> String {
        let document = Document::parse("a.toml", text).unwrap();
        f(&document.root()).unwrap_err().to_string()
    }

    #[test]
    fn errors_name_file_line_key_and_fix() {
        assert_eq!(
            error_text("a = 1\n\n[join]\nseds = []", |s| s.section("join")?.unwrap().only(&["seeds"], &[])),
            "a.toml:4: unknown key join.seds; did you mean join.seeds?"
        );
        assert_eq!(
            error_text("a = 1\nb = 2", |s| s.text("b").map(|_| ())),
            "a.toml:2: b: found integer; write a text in quotes"
        );
        assert_eq!(
            error_text("x = 1", |s| s.only(&["name", "zone"], &[])),
            "a.toml:1: unknown key x; known here: name, zone"
        );
        assert_eq!(
            error_text("vip = 1", |s| s.only(&["name"], &["vip"])),
            "a.toml:1: vip isn't supported by this version yet; take it out"
        );
    }

    #[test]
    fn the_first_mistake_of_the_file_is_reported_first() {
        let message = error_text("zz = 1\naa = 2", |s| s.only(&["name"], &[]));
        assert!(message.starts_with("a.toml:1: unknown key zz"), "{message}");
    }

    #[test]
    fn invalid_toml_is_reported_with_its_line() {
        let error = Document::parse("a.toml", "a = 1\nb = = 2\n").err().unwrap().to_string();
        assert!(error.starts_with("a.toml:2: "), "{error}");
        assert!(!error.contains('\n'), "{error}");
    }

    #[test]
    fn a_space_that_toml_refuses_is_named() {
        let error = |text: &str| Document::parse("a.toml", text).err().unwrap().to_string();
        assert_eq!(
            error("a = 1\nb =\u{a0}\"c\""),
            "a.toml:2: U+00A0 only looks like a space; write a plain one"
        );
        assert!(error("b = \"\u{a0}\" c").ends_with("the file must be TOML"));
    }

    #[test]
    fn a_missing_file_is_one_sentence() {
        assert_eq!(
            read(Path::new("/nowhere/at/all.toml")).unwrap_err().to_string(),
            "/nowhere/at/all.toml: there is no such file; give the path of a readable file"
        );
    }

    #[test]
    fn a_file_is_read_in_every_marked_encoding_and_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.toml");
        let text = "name = \"é\"\r\n";
        let utf16: Vec<u8> =
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes().to_vec(), format!("\u{feff}{text}").into_bytes(), utf16] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path).as_deref(), Ok("name = \"é\"\n"));
        }
        std::fs::write(&path, b"a = 1\nname = \"\xe9\"").unwrap();
        let message = read(&path).unwrap_err().to_string();
        assert!(
            message.ends_with("a.toml:2: the byte 0xe9 isn't text in UTF-8; save the file as UTF-8"),
            "{message}"
        );
        std::fs::write(&path, vec![b'#'; FILE_BYTES + 1]).unwrap();
        assert_eq!(read(&path), Err(FileError::TooLong { file: path.display().to_string() }));
        assert!(read(dir.path()).unwrap_err().to_string().contains("it is a directory"));
    }
}

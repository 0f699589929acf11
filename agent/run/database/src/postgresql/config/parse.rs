//! Reads and writes PostgreSQL's configuration files.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

/// As in PostgreSQL.
const DEPTH_MAX: usize = 10;
const FILES_MAX: usize = 1_000;
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The value of each setting, by its name in lower case.
pub type Values = BTreeMap<String, String>;

#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("{0} can't be read: {1}")]
    Unreadable(PathBuf, io::Error),
    #[error("{0} has a syntax error, or a value that isn't UTF-8, in line {1}")]
    Syntax(PathBuf, usize),
    #[error("{0} is included too deeply, or is one of more than {FILES_MAX} files")]
    TooMany(PathBuf),
    #[error("{0} has no rules")]
    NoRules(PathBuf),
    #[error("{0} has the line {1:?}, which must name one map, one system user and one user of the database")]
    UserMap(PathBuf, String),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    Empty,
    Setting { name: String, value: String },
    Invalid,
}

/// Follows the includes of files, and notes what it meets.
#[derive(Default)]
pub struct Reader {
    pub files: Vec<PathBuf>,
    pub directories: Vec<PathBuf>,
    pub faults: Vec<Fault>,
}

impl Reader {
    /// The settings of a file and of those that it includes. The last value of each is valid.
    pub fn settings(&mut self, file: &Path) -> Values {
        let mut values = Values::new();
        self.add_settings(file, 0, &mut values);
        values
    }

    fn add_settings(&mut self, file: &Path, depth: usize, values: &mut Values) {
        for (index, line) in self.text(file, depth).lines().enumerate() {
            match parse_line(line) {
                Line::Empty => {}
                Line::Invalid => self.faults.push(Fault::Syntax(file.to_owned(), index + 1)),
                Line::Setting { name, value } => match self.included(file, &name, &value) {
                    Some(files) => files.iter().for_each(|file| self.add_settings(file, depth + 1, values)),
                    None => drop(values.insert(name, value)),
                },
            }
        }
    }

    /// Empty after a fault. Comments may have any encoding.
    pub fn text(&mut self, file: &Path, depth: usize) -> String {
        if depth > DEPTH_MAX || self.files.len() >= FILES_MAX {
            self.faults.push(Fault::TooMany(file.to_owned()));
            return String::new();
        }
        self.files.push(file.to_owned());
        let mut bytes = Vec::new();
        match fs::File::open(file).and_then(|opened| opened.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        {
            Ok(length) if length as u64 <= FILE_BYTES_MAX => {
                return String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned();
            }
            Ok(_) => self.faults.push(Fault::Unreadable(file.to_owned(), io::ErrorKind::FileTooLarge.into())),
            Err(error) => self.faults.push(Fault::Unreadable(file.to_owned(), error)),
        }
        String::new()
    }

    /// The files that a directive in `file` names. `None`: the word is no directive.
    pub fn included(&mut self, file: &Path, word: &str, target: &str) -> Option<Vec<PathBuf>> {
        let target = file.with_file_name("").join(target);
        self.directories.extend((word == "include_dir").then(|| target.clone()));
        match word {
            "include_if_exists" if !target.exists() => Some(Vec::new()),
            "include" | "include_if_exists" => Some(vec![target]),
            "include_dir" => Some(files_in(&target).unwrap_or_else(|error| {
                self.faults.push(Fault::Unreadable(target, error));
                Vec::new()
            })),
            _ => None,
        }
    }
}

fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().into_encoded_bytes();
        if name.ends_with(b".conf") && !name.starts_with(b".") && !entry.path().is_dir() {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

pub fn parse_line(line: &str) -> Line {
    let is_blank = |rest: &str| rest.trim_start().chars().next().is_none_or(|first| first == '#');
    if is_blank(line) {
        return Line::Empty;
    }
    let (name, rest) = split_word(line.trim_start(), "_.");
    let rest = rest.trim_start();
    let rest = rest.strip_prefix('=').unwrap_or(rest).trim_start();
    let parsed = match (rest.strip_prefix('\''), split_word(rest, "_.-+:/")) {
        (Some(quoted), _) => unquote(quoted),
        (None, ("", _)) => None,
        (None, (word, rest)) => Some((word.to_owned(), rest)),
    };
    match parsed {
        Some((value, rest)) if !name.is_empty() && is_blank(rest) && !value.contains('\u{fffd}') => {
            Line::Setting { name: name.to_ascii_lowercase(), value }
        }
        _ => Line::Invalid,
    }
}

fn split_word<'t>(text: &'t str, punctuation: &str) -> (&'t str, &'t str) {
    text.split_at(text.find(|c: char| !c.is_alphanumeric() && !punctuation.contains(c)).unwrap_or(text.len()))
}

/// Reads up to the closing quote. Returns the value, and the rest of the line.
fn unquote(text: &str) -> Option<(String, &str)> {
    let mut value = Vec::new();
    let mut rest = text.as_bytes();
    loop {
        let (byte, length) = match rest {
            [] => return None,
            [b'\'', b'\'', ..] => (b'\'', 2),
            [b'\'', after @ ..] => {
                return Some((String::from_utf8(value).ok()?, &text[text.len() - after.len()..]));
            }
            [b'\\', b'0'..=b'7', ..] => {
                let digits = rest[1..].iter().take(3).take_while(|digit| (b'0'..=b'7').contains(digit));
                (digits.clone().fold(0, |sum, digit| sum << 3 | (digit - b'0')), 1 + digits.count())
            }
            [b'\\', b'b', ..] => (0x08, 2),
            [b'\\', b'f', ..] => (0x0c, 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', escaped, ..] => (*escaped, 2),
            [plain, ..] => (*plain, 1),
        };
        value.push(byte);
        rest = &rest[length..];
    }
}

pub fn line(name: &str, value: impl ToString) -> String {
    let escaped = value.to_string().replace('\\', "\\\\").replace('\'', "''").replace('\n', "\\n");
    format!("{name} = '{escaped}'\n")
}

pub fn lines(values: &Values) -> String {
    values.iter().map(|(name, value)| line(name, value)).collect()
}

/// PostgreSQL accepts each unambiguous beginning of its words.
pub fn is_on(value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    !value.is_empty()
        && (value == "on" || value == "1" || "true".starts_with(&value) || "yes".starts_with(&value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_as_people_write_them() {
        let setting = |name: &str, value: &str| Line::Setting { name: name.into(), value: value.into() };
        assert_eq!(parse_line("  # port = 1"), Line::Empty);
        assert_eq!(parse_line("Port=5433# x"), setting("port", "5433"));
        assert_eq!(parse_line("\tssl on\r"), setting("ssl", "on"));
        assert_eq!(parse_line(r"a.b 'it''s \'#\101\t' # c"), setting("a.b", "it's '#A\t"));
        assert_eq!(parse_line(&line("a", "it's \\\nü")), setting("a", "it's \\\nü"));
        for invalid in ["work_mem = 16 MB", "a = 'b", "a =", "= 1", "a = \"b\"", "a = 1;"] {
            assert_eq!(parse_line(invalid), Line::Invalid, "{invalid}");
        }
    }

    #[test]
    fn includes_are_read_in_their_places_and_faults_are_named() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("conf.d")).unwrap();
        let files: [(&str, &[u8]); 6] = [
            ("main", b"# Gr\xf6\xdfe\na = 1\ninclude_dir 'conf.d'\nc = 1\ninclude_if_exists 'none'\n"),
            ("conf.d/2.conf", b"b = 2\nc = 2\ninclude '../last'"),
            ("conf.d/1.conf", b"a = 3\nb = 3"),
            ("conf.d/3.conf.old", b"a = 4"),
            ("last", b"d = 5"),
            ("loop", b"include 'none'\ninclude 'loop'\ninclude 'loop'"),
        ];
        files.iter().for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
        let mut reader = Reader::default();
        assert_eq!(lines(&reader.settings(&dir.path().join("main"))), "a = '3'\nb = '2'\nc = '1'\nd = '5'\n");
        assert!(reader.faults.is_empty());
        reader.settings(&dir.path().join("loop"));
        assert!(matches!(reader.faults[..], [Fault::Unreadable(..), .., Fault::TooMany(_)]));
    }
}

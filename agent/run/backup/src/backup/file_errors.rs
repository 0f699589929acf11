//! Reads the errors of `restic backup`, and tells files that have vanished from those that can't be read.

use serde::Deserialize;
use serde_json::Value;
use std::io;

/// In an error about the previous snapshot, whose files restic compares.
const DAMAGED: &str = "the repository could be damaged";
const VANISHED_CODES: [i32; 3] = [libc::ENOENT, libc::ENOTDIR, libc::ESTALE];
/// How restic's messages about a vanished file end. They aren't translated.
const VANISHED_ENDINGS: [&str; 5] = [
    ": no such file or directory",
    ": not a directory",
    ": stale file handle",
    ": stale NFS file handle",
    " changed type, refusing to archive",
];
/// How errors about files begin without `--json`.
const TEXT_PREFIXES: [&str; 2] = ["error: ", "scan: "];

/// A file that is missing in a snapshot, and may still exist.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FileError {
    /// `None` if only the cause names the file.
    pub path: Option<String>,
    /// Before version 0.17, restic writes some causes as `{}` in JSON, even those of its repository.
    pub cause: Option<String>,
}

impl FileError {
    /// The cause, if the fault is in the repository.
    pub fn damage(&self) -> Option<&str> {
        self.cause.as_deref().filter(|cause| cause.contains(DAMAGED))
    }
}

#[derive(Deserialize)]
struct JsonError {
    error: Value,
    item: Option<String>,
}

/// The errors of one call of restic.
#[derive(Default)]
pub(super) struct FileErrors {
    any_vanished: bool,
    /// The first error with a cause, or else one without.
    unreadable: Option<FileError>,
}

impl FileErrors {
    pub fn read_json(&mut self, line: &[u8]) {
        let Ok(JsonError { error, item }) = serde_json::from_slice(line) else { return };
        let code = error["Err"].as_i64().and_then(|code| i32::try_from(code).ok());
        let message = error["message"].as_str();
        if code.is_some_and(|code| VANISHED_CODES.contains(&code)) || message.is_some_and(says_vanished) {
            self.any_vanished = true;
            return;
        }
        let cause = match (message, code) {
            (Some(message), _) => Some(message.to_owned()),
            (None, Some(code)) => Some(io::Error::from_raw_os_error(code).to_string()),
            (None, None) => None,
        };
        self.record(FileError { path: item, cause });
    }

    /// A message that a line break in a file's name divides counts as a failure, because its end is uncertain.
    pub fn read_text(&mut self, line: &[u8]) {
        let line = String::from_utf8_lossy(line);
        match TEXT_PREFIXES.iter().find_map(|prefix| line.trim_end().strip_prefix(prefix)) {
            Some(message) if says_vanished(message) => self.any_vanished = true,
            Some(message) => self.record(FileError { path: None, cause: Some(message.to_owned()) }),
            None => {}
        }
    }

    /// Returns why the snapshot can't be used. If restic has called it incomplete, only vanished files excuse that.
    pub fn into_failure(self, is_incomplete: bool) -> Option<FileError> {
        if is_incomplete && !self.any_vanished {
            return self.unreadable.or(Some(FileError { path: None, cause: None }));
        }
        self.unreadable
    }

    fn record(&mut self, error: FileError) {
        if self.unreadable.as_ref().is_none_or(|known| known.cause.is_none()) {
            self.unreadable = Some(error);
        }
    }
}

fn says_vanished(message: &str) -> bool {
    !message.contains(DAMAGED) && VANISHED_ENDINGS.iter().any(|ending| message.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    const VANISHED: &str = "error: NodeFromFileInfo: xattr.list data/a: no such file or directory";

    fn failure(read: fn(&mut FileErrors, &[u8]), lines: &[&str]) -> Option<FileError> {
        let mut errors = FileErrors::default();
        for line in lines {
            read(&mut errors, format!("{line}\n").as_bytes());
        }
        errors.into_failure(true)
    }

    #[test]
    fn vanished_files_are_no_failure() {
        let text = [
            VANISHED,
            "scan: lstat /srv/data/b/c: not a directory",
            "error: Readdirnames data/d failed: readdirent data/d: no such file or directory",
            "error: file data/e changed type, refusing to archive",
            "Warning: at least one source file could not be read",
        ];
        assert_eq!(failure(FileErrors::read_text, &text), None);
        let json = [
            r#"{"error":{"Op":"lstat","Path":"data/a","Err":2},"item":"data/a"}"#,
            r#"{"error":{"message":"lstat data/b/c: not a directory"},"item":"data/b/c"}"#,
            r#"{"error":{"message":"read data/d: stale file handle"},"item":"data/d"}"#,
        ];
        assert_eq!(failure(FileErrors::read_json, &json), None);
    }

    #[test]
    fn vanished_files_hide_no_other_error() {
        let retry = "Load(<data/1a>) returned error, retrying after 1s: open 1a: no such file or directory";
        for cause in [
            "read data/b: input/output error",
            "open data/b: no such file or directory: permission denied",
            "tree 1a could not be loaded; the repository could be damaged: open 1a: no such file or directory",
        ] {
            let text = format!("error: {cause}");
            let found = failure(FileErrors::read_text, &[VANISHED, &text, retry, VANISHED]).unwrap();
            assert_eq!(found.cause.as_deref(), Some(cause));

            let json = serde_json::json!({ "error": { "message": cause } }).to_string();
            let found =
                failure(FileErrors::read_json, &[r#"{"error":{}}"#, &json, r#"{"error":{}}"#]).unwrap();
            assert_eq!(found.cause.as_deref(), Some(cause));
        }
    }

    #[test]
    fn an_incomplete_snapshot_needs_an_explanation() {
        let unexplained = Some(FileError { path: None, cause: None });
        assert_eq!(failure(FileErrors::read_text, &["an unknown form of message"]), unexplained);
        assert_eq!(
            failure(FileErrors::read_json, &[r#"{"error":{"Err":2}}"#, r#"{"error":{}}"#]),
            unexplained
        );
        assert_eq!(FileErrors::default().into_failure(false), None);
    }
}

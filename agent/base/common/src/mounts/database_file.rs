//! Recognises the files of databases, and mounts that separate a database from its journal.

use rustix::fs::{Mode, OFlags};
use std::{
    fs::File,
    io::{self, Read as _},
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
};

const HEAD_BYTES: u64 = 512;
const EXTENSIONS: [&str; 8] = ["db", "db3", "sqlite", "sqlite3", "duckdb", "ibd", "aof", "wal"];
/// How the names of InnoDB's system tablespace and redo log begin.
const PREFIXES: [&str; 3] = ["ibdata", "ib_logfile", "#ib_redo"];
/// What SQLite and DuckDB append to the name of a database.
const JOURNAL_SUFFIXES: [&str; 3] = ["-wal", "-journal", ".wal"];
/// The first bytes of an SQLite database, a binlog, and both forms of an append-only file of Redis.
const SIGNATURES: [&[u8]; 4] = [SQLITE_SIGNATURE, b"\xfebin", b"REDIS00", b"*2\r\n$6\r\nSELECT"];
const SQLITE_SIGNATURE: &[u8] = b"SQLite format 3\0";
/// The byte of SQLite's header that tells WAL mode from a rollback journal.
const SQLITE_MODE_AT: usize = 18;
const SQLITE_WAL_MODE: u8 = 2;
/// A Bolt database has no journal.
const BOLT_SIGNATURE: [u8; 4] = 0xED0C_DAED_u32.to_ne_bytes();
const BOLT_SIGNATURE_AT: usize = 16;

/// The first bytes of a regular file. Never opens a device or a pipe, even if the path is replaced meanwhile.
pub fn head(path: &Path) -> io::Result<Vec<u8>> {
    let handle = File::from(rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?);
    if !handle.metadata()?.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let mut head = Vec::new();
    File::open(format!("/proc/self/fd/{}", handle.as_raw_fd()))?.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

/// The database that a journal belongs to. Any other path is returned as it is.
#[must_use]
pub fn without_journal_suffix(path: &Path) -> &Path {
    JOURNAL_SUFFIXES.iter().find_map(|suffix| path.to_str()?.strip_suffix(*suffix)).map_or(path, Path::new)
}

/// Where SQLite writes the journal of a file with these first bytes. `None` if the file is no SQLite database.
#[must_use]
pub fn sqlite_journal(path: &Path, head: &[u8]) -> Option<PathBuf> {
    let mut journal = path.as_os_str().to_owned();
    journal.push(if head.get(SQLITE_MODE_AT) == Some(&SQLITE_WAL_MODE) { "-wal" } else { "-journal" });
    head.starts_with(SQLITE_SIGNATURE).then(|| journal.into())
}

/// Whether a file with these first bytes is a database or its journal.
#[must_use]
pub fn is_database(path: &Path, head: &[u8]) -> bool {
    let extension = path.extension().unwrap_or_default();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
        || PREFIXES.iter().any(|prefix| name.starts_with(*prefix))
        || without_journal_suffix(path) != path
        || SIGNATURES.iter().any(|signature| head.starts_with(signature))
}

/// The databases whose journal would be in a container's own layer. `mounts` has the source and the target of each of the
/// container's writable mounts.
#[must_use]
pub fn mounted_alone<'m>(mounts: &[(&'m str, &'m str)]) -> Vec<&'m str> {
    let mut found = Vec::new();
    for &(source, target) in mounts {
        let (file, target) = (Path::new(source), Path::new(target));
        let directory = target.parent().unwrap_or(target);
        if !file.is_absolute()
            || mounts.iter().any(|(_, other)| directory.starts_with(other))
            || !file.is_file()
        {
            continue;
        }
        let head = head(file).unwrap_or_default();
        let is_bolt = head.get(BOLT_SIGNATURE_AT..).is_some_and(|rest| rest.starts_with(&BOLT_SIGNATURE));
        if !is_bolt && (is_database(file, &head) || is_database(target, &head)) {
            found.push(source);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_database_without_a_mount_for_its_journal_is_found() {
        let directory = tempfile::tempdir().unwrap();
        let bolt = [&[0; BOLT_SIGNATURE_AT][..], &BOLT_SIGNATURE[..]].concat();
        let files: [(&str, &[u8], usize); 4] = [
            ("new.db", b"", 1),
            ("store", b"SQLite format 3\0", 1),
            ("app.ini", b"a", 0),
            ("bolt.db", &bolt, 0),
        ];
        for (name, content, expected) in files {
            let path = directory.path().join(name);
            std::fs::write(&path, content).unwrap();
            let mount = (path.to_str().unwrap(), "/data/file");
            assert_eq!(mounted_alone(&[mount]).len(), expected, "{name}");
            assert!(mounted_alone(&[mount, ("volume", "/data")]).is_empty(), "{name}");
        }
        assert!(mounted_alone(&[(directory.path().to_str().unwrap(), "/graph.db")]).is_empty());
    }
}

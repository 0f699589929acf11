//! Tells data from files that nobody would miss, by their paths and their first bytes. No I/O.

use holdfast_common::mounts::database_file;
use std::{ffi::OsStr, path::Path};

/// Directories of the system and of package managers.
const SYSTEM: [&str; 20] = [
    "/run",
    "/var/run",
    "/var/lock",
    "/bin",
    "/sbin",
    "/lib",
    "/usr/bin",
    "/usr/sbin",
    "/usr/lib/sysimage",
    "/usr/local/bin",
    "/usr/share/doc",
    "/var/lib/apt",
    "/var/lib/dpkg",
    "/var/lib/rpm",
    "/var/lib/dnf",
    "/var/lib/yum",
    "/var/lib/ucf",
    "/var/lib/logrotate",
    "/var/lib/systemd",
    "/var/log/journal",
];
/// Package managers write here, but some services also keep their data here. So only open files count.
const LIBRARIES: [&str; 2] = ["/usr/lib", "/usr/local/lib"];
/// Containers mount these directories, or one above them, to monitor the host.
const OF_ENGINE: [&str; 2] = ["/var/lib/docker/containers", "/var/lib/docker/volumes"];
const PACKAGES: [&str; 2] = ["node_modules", "site-packages"];
/// The last word in the name of a directory, as in `client_temp`.
const TEMPORARY_DIRECTORIES: [&str; 5] = ["temp", "tmpdir", "cachedir", "caches", "locks"];
/// The last letters in the name of a directory, as in `mysqltmp` and `__pycache__`.
const TEMPORARY_ENDINGS: [&str; 2] = ["tmp", "cache"];
/// The last word in the name of a file.
const TEMPORARY_FILES: [&str; 11] =
    ["tmp", "temp", "cache", "pid", "lock", "lck", "shm", "swp", "ibtmp1", "heartbeat", "viminfo"];
/// Sessions of PHP, and files such as `cache.db`.
const TEMPORARY_PREFIXES: [&str; 3] = ["sess_", "cache.", "tmp."];
/// Servers compile templates at their first use.
const CODE: [&str; 6] = ["pyc", "class", "java", "jar", "php", "so"];
const LOG_WORDS: [&str; 11] = [
    "log",
    "logs",
    "logfile",
    "logfiles",
    "logrotate",
    "accesslog",
    "errorlog",
    "slowlog",
    "syslog",
    "stdout",
    "stderr",
];
const LOG_EXTENSIONS: [&str; 3] = ["out", "err", "trace"];
/// Logs that are neither text nor a journal.
const PACKED_LOGS: [&str; 9] = ["gz", "xz", "bz2", "zst", "zip", "wtmp", "btmp", "lastlog", "faillog"];
/// Text has at most one unusual control character in this many bytes.
const BYTES_PER_CONTROL: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// A database or its journal.
    Database,
    OtherData,
    Disposable,
}

fn words(name: &OsStr) -> impl DoubleEndedIterator<Item = &str> {
    let name = name.to_str().unwrap_or_default();
    name.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty())
}

fn is_one_of(word: &str, list: &[&str]) -> bool {
    list.iter().any(|known| word.eq_ignore_ascii_case(known))
}

fn ends_in(name: &OsStr, list: &[&str]) -> bool {
    words(name).next_back().is_some_and(|word| is_one_of(word, list))
}

fn is_temporary_directory(name: &OsStr) -> bool {
    let last_word = words(name).next_back().unwrap_or_default().to_ascii_lowercase();
    is_one_of(&last_word, &TEMPORARY_DIRECTORIES)
        || TEMPORARY_ENDINGS.iter().any(|ending| last_word.ends_with(*ending))
}

/// Whether the closed files of a directory are examined.
pub fn is_searched(directory: &Path) -> bool {
    !is_disposable_directory(directory) && !LIBRARIES.iter().any(|library| directory.starts_with(library))
}

/// The same for a directory of the host that a container mounts, by its path on the host.
pub fn is_searched_source(directory: &Path) -> bool {
    is_searched(directory)
        && !mentions_logs(directory)
        && !directory.starts_with("/etc")
        && !OF_ENGINE.iter().any(|engine| Path::new(engine).starts_with(directory))
}

fn is_disposable_directory(path: &Path) -> bool {
    SYSTEM.iter().any(|system| path.starts_with(system))
        || path.iter().any(|name| is_temporary_directory(name) || PACKAGES.iter().any(|known| name == *known))
}

/// Whether the path alone shows that a file isn't data.
pub fn is_disposable_file(path: &Path) -> bool {
    let name = database_file::without_journal_suffix(path).file_name().unwrap_or_default();
    let text = name.to_string_lossy();
    let is_shell_history = text.starts_with('.') && text.ends_with("_history");
    is_shell_history
        || ends_in(name, &TEMPORARY_FILES)
        || path.extension().is_some_and(|extension| ends_in(extension, &CODE))
        || TEMPORARY_PREFIXES.iter().any(|prefix| text.starts_with(*prefix))
        || path.parent().is_some_and(is_disposable_directory)
}

/// Judges a file that `is_disposable_file` doesn't recognise.
pub fn of(path: &Path, head: &[u8]) -> Content {
    if database_file::is_database(path, head) {
        Content::Database
    } else if head.is_empty() || path.starts_with("/etc") || is_log(path, head) {
        Content::Disposable
    } else {
        Content::OtherData
    }
}

/// A date or a number may follow the word.
fn mentions_logs(path: &Path) -> bool {
    words(path.as_os_str()).any(|word| is_one_of(word.trim_end_matches(char::is_numeric), &LOG_WORDS))
}

/// Many databases name their binary journals like logs.
fn is_log(path: &Path, head: &[u8]) -> bool {
    let has_name_of_log =
        mentions_logs(path) || path.extension().is_some_and(|extension| ends_in(extension, &LOG_EXTENSIONS));
    has_name_of_log && (is_text(head) || ends_in(path.as_os_str(), &PACKED_LOGS))
}

/// Accepts colours, and any encoding. A log that was truncated while it was open begins with zeros.
fn is_text(head: &[u8]) -> bool {
    let is_utf_16 = head.starts_with(b"\xff\xfe") || head.starts_with(b"\xfe\xff");
    let is_unusual = |byte: &&u8| byte.is_ascii_control() && !b"\t\n\r\x08\x0c\x1b".contains(*byte);
    let controls = head.iter().skip_while(|byte| **byte == 0).filter(is_unusual).count();
    is_utf_16 || controls * BYTES_PER_CONTROL <= head.len()
}

#[cfg(test)]
mod tests {
    use super::{Content::*, *};

    #[test]
    fn journals_are_data_and_logs_are_not() {
        let files: &[(&str, &[u8], Content)] = &[
            ("/data/app.db-wal", b"", Database),
            ("/data/store-journal", b"\0\0", Database),
            ("/etc/app/state.sqlite", b"", Database),
            ("/var/log/mysql/mysql-bin.000001", b"\xfebin\x01", Database),
            ("/var/log/redis/commands.log", b"*2\r\n$6\r\nSELECT\r\n", Database),
            ("/srv/index/000003.log", b"\x8a\x11\x20\0\x01\x01\0\0key", OtherData),
            ("/srv/blog/catalog.csv", b"1,book\n", OtherData),
            ("/srv/temp-sensors/templates/a", b"a", OtherData),
            ("/var/log/mysql/mysql-bin.index", b"mysql-bin.000001\n", Disposable),
            ("/opt/app/error_log.1", b"\x1b[31m\xb4\xed\xce\xf3\n", Disposable),
            ("/var/log/truncated", b"\0\0\0\0started\n", Disposable),
            ("/app/logs/app.1.gz", b"\x1f\x8b\x08\0", Disposable),
            ("/var/www/accesslog", b"GET /\n", Disposable),
            ("/app/log20270102.txt", b"started\n", Disposable),
            ("/var/lib/logrotate.status", b"logrotate state\n", Disposable),
            ("/var/lib/pagecache/0a1b", b"\x05\0\0\0", Disposable),
            ("/app/__pycache__/a", b"a", Disposable),
            ("/var/log/mysql/ib_logfile0", b"Phys\0\0\0\0", Database),
            ("/usr/lib/app/app.db", b"SQLite format 3\0", Database),
            ("/app/nohup.out", b"started\n", Disposable),
            ("/data/app.db-shm", b"\0\x01", Disposable),
            ("/var/cache/app/index.db", b"SQLite format 3\0", Disposable),
            ("/app/client_temp/1", b"a", Disposable),
            ("/app/server.pid", b"7", Disposable),
            ("/app/alive", b"", Disposable),
            ("/root/.ash_history", b"ls\n", Disposable),
            ("/etc/nginx/conf.d/default.conf", b"a", Disposable),
        ];
        for &(name, head, expected) in files {
            let path = Path::new(name);
            assert_eq!(
                if is_disposable_file(path) { Disposable } else { of(path, head) },
                expected,
                "{name}"
            );
        }
    }
}

//! Finds paths in files, and says which directory of an application a path belongs to.

use crate::service::{configuration_around, lists};
use cluster_core::ledger::VolumeSpec;
use std::{
    collections::{BTreeSet, VecDeque},
    fs::{self, Metadata},
    path::{Path, PathBuf},
};

/// How much of one directory is looked at, and how large a configuration file or a script can be.
const ENTRIES_MAX: usize = 2_000;
const TEXT_BYTES: u64 = 1 << 20;
/// What is below these is temporary, a log, or installed on each host.
const WITHOUT_DATA: &str = "/bin /boot /dev /etc /lib /lib64 /proc /run /sbin /snap /sys /tmp /usr /var/backups \
    /var/cache /var/lock /var/log /var/run /var/tmp /var/lib/containers /var/lib/docker /var/lib/ucf /var/spool/cron";
/// Each entry of these belongs to another application. The longer ones come first.
const PARENTS: &str = "/var/lib/private /var/lib /var/opt /var/spool /var/www /opt /srv /root";
/// These are never the directory of one application.
const TOO_GENERAL: &str = "/ /home /media /mnt /opt /srv /var/opt";
/// Directories of packages that have only temporary files.
pub const SCRATCH: &str = "/var/lib/nginx /var/lib/haproxy /var/lib/apache2 /var/lib/php";
/// The entries of /usr/share that belong to no application.
const SHARED_FILES: &str = "ca-certificates dict doc fonts locale man misc zoneinfo";
pub const CERTIFICATES: &str = "/etc/letsencrypt";
pub const PHP_SESSIONS: &str = "/var/lib/php/sessions";

fn is_below(list: &str, path: &Path) -> bool {
    list.split(' ').any(|top| path.starts_with(top))
}

fn entry_of(parent: &str, path: &Path, depth: usize) -> Option<PathBuf> {
    let names: Vec<_> = path.strip_prefix(parent).ok()?.iter().take(depth).collect();
    (names.len() == depth)
        .then(|| names.into_iter().fold(PathBuf::from(parent), |path, name| path.join(name)))
}

fn can_move(path: &Path) -> bool {
    path.to_str().is_some_and(|path| VolumeSpec::is_further_path(path) && !lists(TOO_GENERAL, path))
}

/// The directory with the data of the application that uses this directory, which has no symbolic links.
pub fn data_around(directory: &Path) -> Option<PathBuf> {
    if directory.starts_with(PHP_SESSIONS) {
        return Some(PHP_SESSIONS.into());
    }
    if is_below(WITHOUT_DATA, directory) || is_below(SCRATCH, directory) {
        return None;
    }
    let found = match PARENTS.split(' ').find_map(|parent| entry_of(parent, directory, 1)) {
        Some(entry) => entry,
        // A whole home directory has the keys and the history of its user on this host.
        None if directory.starts_with("/home") => entry_of("/home", directory, 2)?,
        None => directory.to_owned(),
    };
    Some(found).filter(|found| can_move(found))
}

/// The directory in /etc that can move with a service that uses this path.
pub fn configuration_directory(path: &Path) -> Option<PathBuf> {
    let found =
        if path.starts_with(CERTIFICATES) { CERTIFICATES.into() } else { configuration_around(path)? };
    Some(found).filter(|found| can_move(found) && found.is_dir())
}

/// The directory of an application that a package may have installed, such as /usr/share/wordpress.
pub fn installed_application(path: &Path) -> Option<PathBuf> {
    let entry = entry_of("/usr/share", path, 1).filter(|entry| entry.is_dir())?;
    (!lists(SHARED_FILES, entry.file_name()?.to_str()?)).then_some(entry)
}

/// Whether this is a file that someone has put on this host, and that another host doesn't get by itself.
pub fn is_local_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_of_package = name.contains("snakeoil") || name.starts_with("ca-") || name.contains("holdfast");
    is_below("/etc/ssl /etc/pki /etc/systemd/system /usr/local", path) && !is_of_package && path.is_file()
}

/// The directory and its entries, the shallow ones first. Follows no links.
pub fn walk(top: &Path) -> Vec<(PathBuf, Metadata)> {
    let (mut found, mut next) = (Vec::new(), VecDeque::from([top.to_owned()]));
    while let Some(path) = next.pop_front().filter(|_| found.len() < ENTRIES_MAX) {
        let Ok(about) = fs::symlink_metadata(&path) else { continue };
        if about.is_dir() {
            let entries = fs::read_dir(&path).into_iter().flatten().flatten().take(ENTRIES_MAX);
            next.extend(entries.map(|entry| entry.path()).collect::<BTreeSet<_>>());
        }
        found.push((path, about));
    }
    found
}

/// Empty unless it is a small text file.
pub fn text_of(file: &Path) -> String {
    let is_small = fs::metadata(file).is_ok_and(|about| about.is_file() && about.len() <= TEXT_BYTES);
    is_small.then(|| fs::read_to_string(file).ok()).flatten().unwrap_or_default()
}

/// Skips comments. No file's syntax is known, so a word may also be a part of a URL.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(str::trim_start);
    let lines = lines.filter(|line| ![";", "//", "/*", "* "].iter().any(|comment| line.starts_with(comment)));
    let is_separator = |letter: char| letter.is_whitespace() || "\"'`=:,;<>()[]|&".contains(letter);
    lines.filter_map(|line| line.split('#').next()).flat_map(move |line| line.split(is_separator))
}

/// The absolute paths in a text, each up to its first variable or wildcard.
pub fn paths_in(text: &str) -> BTreeSet<PathBuf> {
    let paths = words(text).filter(|word| word.starts_with('/') && !word.starts_with("//"));
    let fixed = |word| {
        Path::new(word).iter().take_while(|name| !name.to_string_lossy().contains(['*', '$', '%', '{']))
    };
    paths.map(|word| fixed(word).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_stands_for_the_directory_of_its_application() {
        for (path, expected) in [
            ("/var/lib/mysql/shop", Some("/var/lib/mysql")),
            ("/var/lib/private/app/db", Some("/var/lib/private/app")),
            ("/var/www/shop/public", Some("/var/www/shop")),
            ("/var/www", Some("/var/www")),
            ("/home/deploy/app/current", Some("/home/deploy/app")),
            ("/data/mysql", Some("/data/mysql")),
            ("/var/lib/php/sessions", Some("/var/lib/php/sessions")),
            ("/home/deploy", None),
            ("/", None),
            ("/srv", None),
            ("/var/lib", None),
            ("/var/lib/dpkg/info", None),
            ("/var/lib/nginx/body", None),
            ("/var/log/nginx", None),
            ("/usr/share/wordpress", None),
        ] {
            assert_eq!(data_around(Path::new(path)), expected.map(PathBuf::from), "{path}");
        }
    }

    #[test]
    fn comments_variables_and_urls_name_no_paths() {
        let text = "root /var/www/a; # /old\n;session = /older\npass unix:/run/php.sock;\n\
                    define('DIR', '/srv/b');\ninclude /etc/c/*.conf\nalias /srv/d/$host/e;\nurl http://f/g\n";
        let expected = ["/etc/c", "/run/php.sock", "/srv/b", "/srv/d", "/var/www/a"];
        assert_eq!(Vec::from_iter(paths_in(text)), expected.map(PathBuf::from));
    }
}

//! Symbolic links that point out of a data directory. A snapshot contains the link, but not the data behind it.

use crate::output;
use cluster_core::{ledger::DataLink, limits::DATA_LINKS_MAX};
use std::{
    collections::VecDeque,
    fs,
    path::{Component, Path, PathBuf},
    time::{Duration, Instant},
};

/// How long a data directory is searched after a restore.
const SEARCH_FOR: Duration = Duration::from_secs(5);
/// Each host has its own programs, configuration, logs and devices, so links to them hide no data.
const OF_THE_HOST: [&str; 13] = [
    "/bin",
    "/dev",
    "/etc",
    "/lib",
    "/proc",
    "/run",
    "/sbin",
    "/sys",
    "/usr/bin",
    "/usr/lib",
    "/usr/sbin",
    "/usr/share",
    "/var/log",
];

/// Says which data a restore hasn't brought along.
pub(crate) fn print_outside(root: &Path) {
    for DataLink { path, target } in links_out_of(root, SEARCH_FOR, |_| true) {
        output::print(&format!("{path} is a link to {target}, which is in no snapshot and wasn't restored"));
    }
}

/// The first links in `directory` that point to data outside of it. Upper levels are searched first, because the time
/// may not be enough for a large tree.
#[must_use]
pub fn links_out_of(
    directory: &Path,
    time_limit: Duration,
    is_data: impl Fn(&Path) -> bool,
) -> Vec<DataLink> {
    let Ok(root) = fs::canonicalize(directory) else { return Vec::new() };
    let deadline = Instant::now() + time_limit;
    let mut dirs = VecDeque::from([root.clone()]);
    let mut found = Vec::new();
    'search: while let Some(dir) = dirs.pop_front() {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            if found.len() == DATA_LINKS_MAX || Instant::now() > deadline {
                break 'search;
            }
            let Ok(kind) = entry.file_type() else { continue };
            if kind.is_dir() && !super::is_ours(&entry.file_name()) {
                dirs.push_back(entry.path());
            } else if kind.is_symlink() {
                found.extend(
                    link_out_of(&root, &entry.path()).filter(|link| is_data(Path::new(&link.target))),
                );
            }
        }
    }
    found.sort();
    found
}

fn link_out_of(root: &Path, link: &Path) -> Option<DataLink> {
    let target = fs::canonicalize(link).ok().or_else(|| missing_target(link))?;
    let is_harmless = target.starts_with(root) || OF_THE_HOST.iter().any(|dir| target.starts_with(dir));
    let text = |path: &Path| path.to_string_lossy().replace(char::is_control, "?");
    (!is_harmless).then(|| DataLink::new(&text(link), &text(&target)))
}

/// The absolute target of a dangling link. After a move, the data behind it is still on the former host.
fn missing_target(link: &Path) -> Option<PathBuf> {
    let mut target = link.parent()?.to_owned();
    for component in fs::read_link(link).ok()?.components() {
        match component {
            Component::ParentDir => _ = target.pop(),
            other => target.push(other),
        }
    }
    Some(target)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn only_links_to_data_outside_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().canonicalize().unwrap();
        fs::create_dir_all(top.join("data/main")).unwrap();
        fs::create_dir(top.join("wal")).unwrap();
        fs::write(top.join("shop.db"), "").unwrap();
        for (link, target) in [("current", "main"), ("lock", "host-17"), ("sh", "/bin/sh")] {
            symlink(target, top.join("data").join(link)).unwrap();
        }
        let expected = ["gone", "shop.db", "wal"].map(|name| {
            let link = top.join("data/main").join(name);
            symlink(format!("../../{name}"), &link).unwrap();
            DataLink::new(link.to_str().unwrap(), top.join(name).to_str().unwrap())
        });
        assert_eq!(links_out_of(&top.join("data"), SEARCH_FOR, |_| true), expected);
    }
}

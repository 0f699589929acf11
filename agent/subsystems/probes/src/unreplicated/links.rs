//! Follows the symbolic links that lead from a service's data directories to data that wouldn't move.

use super::content;
use cluster_core::ledger::DataLink;
use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Each scan searches the upper levels, and some search a large tree for longer.
const SHORT_SEARCH: Duration = Duration::from_millis(20);
const LONG_SEARCH: Duration = Duration::from_secs(1);
const LONG_SEARCH_EVERY: Duration = Duration::from_secs(600);

#[derive(Clone, Default)]
pub struct Links {
    pub found: BTreeSet<DataLink>,
    searched_long_at: Option<Instant>,
}

impl Links {
    /// Blocks on the disk.
    pub fn update(&mut self, directories: &[PathBuf], stays_on_host: impl Fn(&Path) -> bool) {
        let is_data = |target: &Path| {
            let is_program = |about: fs::Metadata| about.is_file() && about.permissions().mode() & 0o111 != 0;
            stays_on_host(target)
                && content::is_searched_source(target)
                && !content::is_disposable_file(target)
                && !fs::metadata(target).is_ok_and(is_program)
        };
        let is_outdated = |link: &DataLink| {
            let (path, target) = (Path::new(&link.path), Path::new(&link.target));
            !path.is_symlink() || !is_data(target) || path.canonicalize().is_ok_and(|now| now != target)
        };
        let is_long = self.searched_long_at.is_none_or(|at| at.elapsed() >= LONG_SEARCH_EVERY)
            || self.found.iter().any(is_outdated);
        if is_long {
            self.found.clear();
            self.searched_long_at = Some(Instant::now());
        }
        let limit = if is_long { LONG_SEARCH } else { SHORT_SEARCH } / directories.len().max(1) as u32;
        for directory in directories {
            self.found.extend(holdfast_backup::links_out_of(directory, limit, is_data));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_link_to_data_is_reported_until_it_is_gone_or_its_target_moves_too() {
        let dir = tempfile::tempdir().unwrap();
        let directories = [dir.path().to_owned()];
        let mut links = Links::default();
        let mut targets = |stays_on_host: bool| {
            links.update(&directories, |_| stays_on_host);
            Vec::from_iter(links.found.iter().map(|link| link.target.clone()))
        };
        for (name, target) in [("uploads", "/disk/uploads"), ("socket", "/tmp/app"), ("logs", "/disk/logs")] {
            symlink(target, dir.path().join(name)).unwrap();
        }
        assert_eq!(targets(true), ["/disk/uploads"]);
        fs::remove_file(dir.path().join("uploads")).unwrap();
        symlink("/disk/photos", dir.path().join("photos")).unwrap();
        assert_eq!(targets(true), ["/disk/photos"]);
        assert!(targets(false).is_empty());
    }
}

//! Compares a standby with the configuration that it would get with a volume.
//!
//! Packages change only the host on which they are installed, and its visible configuration. So the volume may need
//! files that a standby lacks, and may lack the configuration of packages that were installed while it was elsewhere.

use crate::{
    files::{Listing, Managed},
    mentions::is_essential,
    setup::named,
    survey::modules_in,
};
use cluster_core::{
    text::{Text, catalogue::standbys},
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// Workers have the modules of the process that has started them, which comes first.
const PROCESSES_MAX: usize = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MovingConfiguration {
    /// Without checksums, so that a change of content isn't published.
    listing: Listing,
    /// The files of the host that its links lead to, the certificates that it names, and the modules that the service has loaded.
    needs: BTreeSet<PathBuf>,
}

impl MovingConfiguration {
    /// For the running host.
    pub fn find(
        mut listing: Listing,
        mentions: &BTreeSet<&PathBuf>,
        processes: impl FnOnce() -> Vec<u32>,
        managed: &Managed,
    ) -> Self {
        if listing.files.is_empty() {
            return Self::default();
        }
        let mut needs: BTreeSet<PathBuf> =
            listing.files.keys().filter_map(|path| fs::canonicalize(path).ok()).collect();
        needs.extend(mentions.iter().copied().filter(|path| is_essential(path)).cloned());
        for pid in BTreeSet::from_iter(processes()).into_iter().take(PROCESSES_MAX) {
            needs.extend(modules_in(&fs::read_to_string(format!("/proc/{pid}/maps")).unwrap_or_default()));
        }
        needs.retain(|path| !managed.covers(path) && !listing.has_searched(path) && path.exists());
        listing.files.values_mut().for_each(|file| file.checksum = None);
        Self { listing, needs }
    }

    /// For a standby.
    pub fn missing_file(&self, managed: &Managed) -> Option<&PathBuf> {
        self.needs.iter().find(|path| managed.is_missing(path))
    }

    /// `own` lists a standby's own directories. Older files don't count, because people delete the defaults of packages.
    pub fn files_left_behind(&self, own: &Listing, since: WallTime) -> Option<Text> {
        let is_new = |path: &&String| {
            let changed_s = Path::new(path).symlink_metadata().map_or(0, |about| about.ctime());
            u64::try_from(changed_s).is_ok_and(|changed_s| changed_s > since.0 / 1_000)
        };
        let paths: Vec<&String> =
            own.files.keys().filter(|path| self.listing.lacks(path)).filter(is_new).collect();
        (!paths.is_empty()).then(|| standbys::NOT_IN_VOLUME.with(&[&named(&paths)]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{access::Access, files::Checksums};
    use std::os::unix::fs::symlink;

    #[test]
    fn a_standby_needs_the_targets_of_links_and_names_its_new_files() {
        let dir = tempfile::tempdir().unwrap();
        let [configuration, module] =
            ["etc", "module.conf"].map(|name| dir.path().canonicalize().unwrap().join(name));
        fs::create_dir(&configuration).unwrap();
        fs::write(&module, "").unwrap();
        symlink(&module, configuration.join("enabled.conf")).unwrap();
        let list = || {
            Checksums::default().list(
                &[configuration.clone()].into(),
                &Managed::default(),
                &Access::default(),
            )
        };
        let managed = Managed::from_iter([configuration.clone()]);
        let moving = MovingConfiguration::find(list(), &BTreeSet::new(), Vec::new, &managed);
        assert_eq!(moving.missing_file(&managed), None);
        assert_eq!(moving.files_left_behind(&list(), WallTime(0)), None);

        fs::remove_file(&module).unwrap();
        fs::write(configuration.join("new.conf"), "").unwrap();
        assert_eq!(moving.missing_file(&managed), Some(&module));
        assert!(moving.files_left_behind(&list(), WallTime(0)).unwrap().as_str().contains("new.conf"));
        assert_eq!(moving.files_left_behind(&list(), WallTime(u64::MAX)), None);
    }
}

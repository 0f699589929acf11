//! Where a volume keeps its further directories.
//!
//! Each is named after its path, as in `also-1/%2Fetc%2Fnginx`. A rename gives it that name or takes the name away, so an
//! interruption leaves a directory either complete or unknown. Entries with other names are unfinished or discarded copies.

use crate::{
    error::{Context as _, Error, if_exists},
    host,
};
use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

/// In the root of the file system. The number is the version of the format.
pub const DIRECTORY: &str = "also-1";
const UNFINISHED: &str = "new";
const DISCARDED: &str = "old";

pub struct Store(PathBuf);

impl Store {
    pub fn in_root(root: &Path) -> Self {
        Self(root.join(DIRECTORY))
    }

    /// The paths of the complete directories, as the workload names them.
    pub fn list(&self) -> Result<BTreeSet<String>, Error> {
        Ok(self.names()?.iter().filter_map(|name| path_of_name(name)).collect())
    }

    pub fn complete(&self, path: &str) -> PathBuf {
        self.0.join(name_of_path(path))
    }

    /// Where the files are copied to. Only root can enter it.
    pub fn unfinished(&self, path: &str) -> Result<PathBuf, Error> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0).to("extend the volume")?;
        Ok(self.0.join(format!("{UNFINISHED}{}", name_of_path(path))))
    }

    /// The files must be synced.
    pub fn finish(&self, path: &str) -> Result<(), Error> {
        host::rename_durably(&self.unfinished(path)?, &self.complete(path))
    }

    pub fn discard(&self, path: &str) -> Result<(), Error> {
        let discarded = self.0.join(format!("{DISCARDED}{}", name_of_path(path)));
        if_exists(fs::remove_dir_all(&discarded)).at("remove", &discarded)?;
        host::rename_durably(&self.complete(path), &discarded)
    }

    /// Frees the space of unfinished and discarded copies.
    pub fn clean_up(&self) -> Result<(), Error> {
        let names = self.names()?;
        let mut leftovers =
            names.iter().filter(|name| name.starts_with(UNFINISHED) || name.starts_with(DISCARDED));
        leftovers.try_for_each(|name| fs::remove_dir_all(self.0.join(name)).to("clean up the volume"))
    }

    fn names(&self) -> Result<Vec<String>, Error> {
        let entries = if_exists(fs::read_dir(&self.0)).to("list the volume")?.into_iter().flatten();
        entries.map(|entry| Ok(entry.to("list the volume")?.file_name().to_string_lossy().into())).collect()
    }
}

/// The path on the host of a file in a complete directory. `inside` begins at the root of the file system.
pub fn path_on_host(inside: &Path) -> Option<PathBuf> {
    let mut names = inside.strip_prefix(Path::new("/").join(DIRECTORY)).ok()?.iter();
    let mut path = PathBuf::from(path_of_name(names.next()?.to_str()?)?);
    path.extend(names);
    Some(path)
}

fn name_of_path(path: &str) -> String {
    path.replace('%', "%25").replace('/', "%2F")
}

fn path_of_name(name: &str) -> Option<String> {
    Some(name.replace("%2F", "/").replace("%25", "%")).filter(|path| path.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_stable() {
        let root = tempfile::tempdir().unwrap();
        for name in ["%2Fetc%2Fnginx", "%2Fsrv%2F100%252F", "new%2Fetc%2Fphp", "old%2Fetc%2Fmysql"] {
            fs::create_dir_all(root.path().join("also-1").join(name)).unwrap();
        }
        let store = Store::in_root(root.path());
        assert_eq!(Vec::from_iter(store.list().unwrap()), ["/etc/nginx", "/srv/100%2F"]);
        assert!(store.complete("/srv/100%2F").is_dir());
        store.clean_up().unwrap();
        assert_eq!(store.names().unwrap().len(), 2);
        assert_eq!(path_on_host(Path::new("/also-1/%2Fetc%2Fnginx/a")), Some("/etc/nginx/a".into()));
        assert_eq!(path_on_host(Path::new("/data/a")), None);
    }

    #[test]
    fn a_directory_is_listed_only_between_its_last_pass_and_its_removal() {
        let root = tempfile::tempdir().unwrap();
        let store = Store::in_root(root.path());
        for _again in 0..2 {
            fs::create_dir_all(store.unfinished("/etc/db").unwrap().join("conf.d")).unwrap();
            assert!(store.list().unwrap().is_empty());
            store.finish("/etc/db").unwrap();
            assert_eq!(Vec::from_iter(store.list().unwrap()), ["/etc/db"]);
            store.discard("/etc/db").unwrap();
            assert!(store.list().unwrap().is_empty());
        }
    }
}

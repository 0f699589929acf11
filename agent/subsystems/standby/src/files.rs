//! Lists the configuration files of a service with their checksums. A file is read again only after it has changed.

use crate::{
    access::{Access, EXECUTE, READ},
    mentions,
};
use holdfast_common::{mounts::resolve, stamp::Stamp};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, Metadata},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

/// The most files and directories that are examined for one service.
const ENTRIES_MAX: usize = 512;
const DEPTH_MAX: usize = 6;
/// Larger files are compared by their size.
const CONTENT_BYTES: u64 = 1 << 20;
/// File times are coarse, so a file that is younger may change again without a new time.
const SETTLED_AFTER: Duration = Duration::from_secs(2);
/// What editors and package managers leave behind.
const LEFTOVER_ENDS: [&str; 8] = ["~", ".swp", ".bak", ".old", ".orig", ".save", ".rpmnew", ".rpmsave"];
const LEFTOVER_PARTS: [&str; 3] = [".dpkg-", ".ucf-", "holdfast"];
/// What is there usually comes into being with a start.
const VOLATILE: [&str; 5] = ["/run", "/var/run", "/proc", "/dev/shm", "/dev/fd"];

/// The paths that Holdfast installs, mounts or restores. A standby doesn't have them yet, or has old ones.
#[derive(Debug, Default)]
pub struct Managed {
    paths: BTreeSet<PathBuf>,
    /// Those that are in `data.also`. The configuration there is the same on every host that runs the service.
    pub further: BTreeSet<PathBuf>,
}

impl FromIterator<PathBuf> for Managed {
    fn from_iter<I: IntoIterator<Item = PathBuf>>(paths: I) -> Self {
        Self { paths: paths.into_iter().collect(), further: BTreeSet::new() }
    }
}

impl Managed {
    /// Follows no links. Volatile paths are treated alike.
    pub fn contains(&self, path: &Path) -> bool {
        let is_volatile =
            VOLATILE.iter().any(|top| path.starts_with(top)) && !path.starts_with("/run/systemd/system");
        is_volatile || path.ancestors().any(|above| self.paths.contains(above))
    }

    /// Whether the path leads to something managed, also through links whose targets don't exist yet.
    pub fn covers(&self, path: &Path) -> bool {
        let mut path = path.to_owned();
        for _ in 0..DEPTH_MAX {
            if self.contains(&path) {
                return true;
            }
            let follow = |link: &Path| {
                let target = link.parent()?.join(fs::read_link(link).ok()?);
                Some(resolve(target.parent()?).join(target.file_name()?).join(path.strip_prefix(link).ok()?))
            };
            let Some(next) = path.ancestors().find_map(follow) else { break };
            path = next.components().collect();
        }
        false
    }

    /// Whether the path doesn't exist, and Holdfast won't create it.
    pub fn is_missing(&self, path: &Path) -> bool {
        !self.covers(path)
            && fs::metadata(path).is_err_and(|error| is_absence(&error))
            && !self.paths.iter().any(|inner| inner.starts_with(path))
    }

    /// The parts of these directories that are in `data.also`.
    pub fn further_parts(&self, roots: &BTreeSet<PathBuf>) -> BTreeSet<PathBuf> {
        let pairs = roots.iter().flat_map(|root| self.further.iter().map(move |further| (root, further)));
        let overlapping =
            pairs.filter(|(root, further)| root.starts_with(further) || further.starts_with(root));
        overlapping.map(|(root, further)| root.max(further).clone()).collect()
    }
}

fn is_absence(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// `None` if the agent can't read it, or it is a link to something managed.
    pub checksum: Option<String>,
    /// By the service's user.
    pub is_readable: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    pub files: BTreeMap<String, File>,
    /// The files and directories that were searched completely. Elsewhere, a file that isn't listed may exist.
    pub searched: Vec<String>,
}

impl Listing {
    pub fn lacks(&self, path: &str) -> bool {
        !self.files.contains_key(path) && self.has_searched(Path::new(path))
    }

    pub fn has_searched(&self, path: &Path) -> bool {
        self.searched.iter().any(|root| path.starts_with(root))
    }
}

/// The checksums of the last listing.
#[derive(Debug, Default)]
pub struct Checksums(BTreeMap<String, Content>);

#[derive(Debug)]
struct Content {
    /// `None` if the file must be read again.
    stamp: Option<Stamp>,
    checksum: String,
    mentions: Vec<PathBuf>,
}

impl Checksums {
    /// The paths that the listed files refer to.
    pub fn mentions(&self) -> BTreeSet<&PathBuf> {
        self.0.values().flat_map(|content| &content.mentions).collect()
    }

    pub fn list(&mut self, roots: &BTreeSet<PathBuf>, managed: &Managed, access: &Access) -> Listing {
        let earlier = std::mem::take(self);
        let mut search =
            Search { managed, access, earlier, checksums: self, listing: Listing::default(), entries: 0 };
        let is_outermost = |root: &&PathBuf| !root.ancestors().skip(1).any(|above| roots.contains(above));
        for root in roots.iter().filter(is_outermost).filter(|root| !managed.contains(root)) {
            let is_absent = fs::symlink_metadata(root).is_err_and(|error| is_absence(&error));
            if is_absent || (!managed.covers(root) && search.visit(root, 0, access.reaches(root)).is_ok()) {
                search.listing.searched.push(root.display().to_string());
            }
        }
        search.listing
    }
}

struct Search<'a> {
    managed: &'a Managed,
    access: &'a Access,
    earlier: Checksums,
    checksums: &'a mut Checksums,
    listing: Listing,
    entries: usize,
}

impl Search<'_> {
    /// Fails if files may have been left out. `is_reached`: the service's user may enter the directories above.
    fn visit(&mut self, path: &Path, depth: usize, is_reached: bool) -> io::Result<()> {
        if is_leftover(path) || self.managed.paths.contains(path) {
            return Ok(());
        }
        self.entries += 1;
        if self.entries > ENTRIES_MAX || depth > DEPTH_MAX {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        let name = path.display().to_string();
        let mut about = fs::symlink_metadata(path)?;
        if about.is_symlink() {
            if self.managed.covers(path) {
                self.listing.files.insert(name, File { checksum: None, is_readable: is_reached });
                return Ok(());
            }
            about = match fs::metadata(path) {
                Err(error) if is_absence(&error) => return Ok(()),
                // Such links often lead to logs, modules or state.
                Ok(target) if target.is_dir() && depth > 0 => return Ok(()),
                target => target?,
            };
        }
        if about.is_dir() {
            let is_reached = is_reached && self.access.permits(path, &about, EXECUTE);
            let entries = fs::read_dir(path)?.take(ENTRIES_MAX).map(|entry| entry.map(|entry| entry.path()));
            let mut result = Ok(());
            for entry in entries.collect::<io::Result<BTreeSet<PathBuf>>>()? {
                result = result.and(self.visit(&entry, depth + 1, is_reached));
            }
            return result;
        }
        if about.is_file() {
            let is_readable = is_reached && self.access.permits(path, &about, READ);
            let checksum = self.checksum(&name, &about);
            self.listing.files.insert(name, File { checksum, is_readable });
        }
        Ok(())
    }

    fn checksum(&mut self, path: &str, about: &Metadata) -> Option<String> {
        let stamp = Stamp::of(about);
        let (checksum, mentions) = match self.earlier.0.remove(path) {
            Some(known) if known.stamp == Some(stamp) => (known.checksum, known.mentions),
            _ if about.len() > CONTENT_BYTES => (about.len().to_string(), Vec::new()),
            _ => {
                let bytes = fs::read(path).ok()?;
                (holdfast_compose::checksum(&bytes), mentions::paths_in(&bytes))
            }
        };
        let age = about.modified().ok().and_then(|time| time.elapsed().ok());
        let stamp = age.is_none_or(|age| age >= SETTLED_AFTER).then_some(stamp);
        self.checksums.0.insert(path.to_owned(), Content { stamp, checksum: checksum.clone(), mentions });
        Some(checksum)
    }
}

fn is_leftover(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    LEFTOVER_ENDS.iter().any(|end| name.ends_with(end))
        || LEFTOVER_PARTS.iter().any(|part| name.contains(part))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    fn list(checksums: &mut Checksums, root: &Path, managed: &Managed) -> Listing {
        checksums.list(&[root.to_owned()].into(), managed, &Access::default())
    }

    #[test]
    fn an_edit_and_its_reversal_are_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let mut checksums = Checksums::default();
        let [first, edited, undone] = ["a", "b", "a"].map(|content| {
            fs::write(dir.path().join("site.conf"), content).unwrap();
            list(&mut checksums, dir.path(), &Managed::default())
        });
        assert_ne!(first, edited);
        assert_eq!(first, undone);
    }

    #[test]
    fn what_holdfast_provides_and_what_editors_leave_makes_no_difference() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let managed: Managed = ["available/shop", "data"].map(at).into_iter().collect();
        fs::create_dir(at("enabled")).unwrap();
        symlink("../available/shop", at("enabled/shop")).unwrap();
        symlink("data/release", at("current")).unwrap();
        let standby = list(&mut Checksums::default(), dir.path(), &managed);
        for name in ["available", "enabled/shop", "current/run"] {
            assert!(!managed.is_missing(&at(name)), "{name}");
        }
        assert!(managed.is_missing(&at("other")));

        for name in ["available/shop", "data/release/run", "a.conf~", "a.conf.dpkg-old", "50-holdfast.conf"] {
            fs::create_dir_all(at(name).parent().unwrap()).unwrap();
            fs::write(at(name), "text").unwrap();
        }
        assert_eq!(list(&mut Checksums::default(), dir.path(), &managed), standby);
    }

    #[test]
    fn a_file_beyond_the_limit_is_not_missing() {
        let dir = tempfile::tempdir().unwrap();
        let absent = dir.path().join("absent").display().to_string();
        let lacks = || list(&mut Checksums::default(), dir.path(), &Managed::default()).lacks(&absent);
        assert!(lacks());
        (0..ENTRIES_MAX).for_each(|number| fs::write(dir.path().join(number.to_string()), "").unwrap());
        assert!(!lacks());
    }
}

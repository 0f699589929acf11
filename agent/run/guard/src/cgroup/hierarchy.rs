//! Finds cgroups and their controllers, and changes them.

use cluster_core::text::{Text, ToText, catalogue::starts};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The file that names the controllers that a cgroup passes on to its children.
pub const PASSED_ON: &str = "cgroup.subtree_control";

/// Why a cgroup can't be set up.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum HierarchyError {
    Create { dir: PathBuf, error: io::Error },
    Write { path: PathBuf, value: String, error: io::Error },
    NoController(&'static str),
    NoFile(&'static str),
}

impl ToText for HierarchyError {
    fn to_text(&self) -> Text {
        match self {
            Self::Create { dir, error } => starts::CANNOT_CREATE.with(&[&dir.display(), &advice(error)]),
            Self::Write { path, value, error } => {
                starts::CANNOT_WRITE.with(&[value, &path.display(), &advice(error)])
            }
            Self::NoController(value) => starts::NO_CONTROLLER.with(&[value]),
            Self::NoFile(value) => starts::NO_CGROUP_FILE.with(&[value]),
        }
    }
}

pub fn pass_on(dir: &Path, controllers: &[&str], sign: char) -> Result<(), HierarchyError> {
    let on = words(&dir.join(PASSED_ON));
    let changes = controllers.iter().filter(|name| on.iter().any(|on| on == *name) != (sign == '+'));
    let changes: Vec<_> = changes.map(|name| format!("{sign}{name}")).collect();
    if changes.is_empty() { Ok(()) } else { write(&dir.join(PASSED_ON), &changes.join(" ")) }
}

pub fn create_dir(dir: &Path) -> Result<(), HierarchyError> {
    fs::create_dir(dir).map_err(|error| HierarchyError::Create { dir: dir.to_owned(), error })
}

pub fn write(path: &Path, value: &str) -> Result<(), HierarchyError> {
    // A missing file must not be created: outside of a cgroup file system, that would succeed.
    let file = fs::OpenOptions::new().write(true).open(path);
    let written = file.and_then(|mut file| io::Write::write_all(&mut file, value.as_bytes()));
    written.map_err(|error| HierarchyError::Write { path: path.to_owned(), value: value.to_owned(), error })
}

fn advice(error: &io::Error) -> Text {
    match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            starts::CGROUP_DENIED.with(&[&error])
        }
        // Only the root of the host's hierarchy may have processes and pass controllers on.
        io::ErrorKind::ResourceBusy => starts::CGROUP_BUSY.with(&[&error]),
        _ => error.to_text(),
    }
}

/// Empty if the file can't be read.
pub fn words(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.split_whitespace().map(str::to_owned).collect()
}

/// The root of the hierarchy of version 2, as far as it is visible here.
pub fn top(own: &Path) -> &Path {
    let is_cgroup = |dir: &&Path| dir.join("cgroup.controllers").exists();
    own.ancestors().take_while(is_cgroup).last().unwrap_or(own)
}

/// The directory of the caller's cgroup in the hierarchy of version 1 that has this controller.
pub fn caller_cgroup_v1(controller: &str) -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let cgroup = fs::read_to_string("/proc/self/cgroup").ok()?;
    locate_v1(&mounts, &cgroup, controller)
}

fn locate_v1(mountinfo: &str, cgroup: &str, controller: &str) -> Option<PathBuf> {
    directory_v1(mountinfo, group_v1(cgroup, controller)?, controller)
}

/// The group in /proc/PID/cgroup for this controller. `None` if no hierarchy of version 1 has the controller.
pub fn group_v1<'c>(cgroup: &'c str, controller: &str) -> Option<&'c str> {
    let names = |list: &str| list.split(',').any(|name| name == controller);
    cgroup.lines().find_map(|line| {
        let (_, rest) = line.split_once(':')?;
        rest.split_once(':').filter(|(list, _)| names(list)).map(|(_, path)| path)
    })
}

/// The directory of the group `path` in the hierarchy of version 1 that has this controller.
pub fn directory_v1(mountinfo: &str, path: &str, controller: &str) -> Option<PathBuf> {
    directories(mountinfo, path, |kind| has_v1(kind, controller)).next()
}

/// Whether a file system of /proc/PID/mountinfo is the hierarchy of version 1 that has this controller.
pub fn has_v1(kind: &str, controller: &str) -> bool {
    let names = |list: &str| list.split(',').any(|name| name == controller);
    kind.starts_with("cgroup ") && kind.rsplit(' ').next().is_some_and(names)
}

/// Where the group `path` of a hierarchy is mounted. `is_it` gets what /proc/PID/mountinfo says of a file system.
pub fn directories<'m>(
    mountinfo: &'m str,
    path: &'m str,
    is_it: impl Fn(&str) -> bool + 'm,
) -> impl Iterator<Item = PathBuf> + 'm {
    mountinfo.lines().filter_map(move |line| {
        let (mount, kind) = line.split_once(" - ")?;
        let mut fields = mount.split(' ').skip(3);
        let (root, at) = (fields.next()?, fields.next()?);
        if !is_it(kind) || at.contains('\\') {
            return None; // a mount point with octal escapes, such as blanks, isn't supported
        }
        let inside = Path::new(path).strip_prefix(root).ok()?;
        Some(Path::new(at).join(inside))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_hierarchy_of_a_controller() {
        let mounts = "33 32 0:30 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
                      37 32 0:34 /box /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                      42 32 0:39 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw\n";
        let cgroup = "5:memory:/box/a.service\n4:cpu,cpuacct:/b\n1:name=systemd:/memory\n0::/c\n";
        let find = |controller| locate_v1(mounts, cgroup, controller);
        assert_eq!(find("memory").unwrap(), Path::new("/sys/fs/cgroup/memory/a.service"));
        assert_eq!(find("cpu").unwrap(), Path::new("/sys/fs/cgroup/cpu,cpuacct/b"));
        assert_eq!(find("pids"), None);
        assert_eq!(locate_v1(mounts, "5:memory:/elsewhere\n", "memory"), None);
    }
}

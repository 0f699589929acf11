//! File systems that should be mounted, and those that are.

mod calls;
pub mod database_file;
pub mod volume;

pub use calls::{attach, bind, change, detach};

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

const FSTAB: &str = "/etc/fstab";
const MOUNTED: &str = "/proc/self/mountinfo";

/// The mount point above `path` that is in `/etc/fstab` and isn't mounted.
#[must_use]
pub fn missing(path: &Path) -> Option<PathBuf> {
    let fstab = read(FSTAB);
    let mounted = mounted();
    mount_points(&fstab, 1)
        .filter(|point| point.as_os_str() != "/" && path.starts_with(point))
        .find(|point| !mounted.contains(point))
}

/// A mount point inside the directory that is mounted, or is in `/etc/fstab`.
#[must_use]
pub fn inside(directory: &Path) -> Option<PathBuf> {
    let fstab = read(FSTAB);
    let mut points = mounted().into_iter().chain(mount_points(&fstab, 1));
    points.find(|point| point.starts_with(directory) && point != directory)
}

/// All mount points that this process sees.
#[must_use]
pub fn mounted() -> Vec<PathBuf> {
    mount_points(&read(MOUNTED), 4).collect()
}

#[derive(Clone, Debug)]
pub struct Mount {
    pub point: PathBuf,
    /// The type of its file system.
    pub kind: String,
    pub source: PathBuf,
}

/// All mounts that this process sees. Of those at one point, the last covers the others.
#[must_use]
pub fn table() -> Vec<Mount> {
    let mount = |line: &str| {
        let kind = line.split_once(" - ")?.1.split(' ').next()?.to_owned();
        Some(Mount { point: mount_points(line, 4).next()?, kind, source: source_in(line)? })
    };
    read(MOUNTED).lines().filter_map(mount).collect()
}

/// Whether a file system is mounted at this path, which has no symbolic links.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    match statx(CWD, path, AtFlags::empty(), StatxFlags::empty()) {
        Ok(about) if about.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) => {
            Ok(about.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
        }
        // Linux before 5.8 doesn't have the attribute.
        _ => Ok(mount_points(&String::from_utf8_lossy(&fs::read(MOUNTED)?), 4).any(|point| point == path)),
    }
}

/// The mount points in such a table. Each is the field of this number, with blanks as `\040`.
fn mount_points(table: &str, field: usize) -> impl Iterator<Item = PathBuf> {
    let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let fields = lines.filter_map(move |line| line.split_ascii_whitespace().nth(field));
    fields.filter(|field| field.starts_with('/')).map(unescape)
}

/// Decodes a path in a table of mounts.
#[must_use]
pub fn unescape(field: &str) -> PathBuf {
    field.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\").into()
}

/// The mount point that `path` is below.
#[must_use]
pub fn point_of(path: &Path) -> PathBuf {
    let above = mounted().into_iter().filter(|point| path.starts_with(point));
    above.max_by_key(|point| point.components().count()).unwrap_or_else(|| "/".into())
}

/// The path as seen from the root of its file system, of which a mount may show only a directory.
#[must_use]
pub fn within_file_system(path: &Path) -> Option<PathBuf> {
    within_file_system_of(&read(MOUNTED), path)
}

fn within_file_system_of(table: &str, path: &Path) -> Option<PathBuf> {
    let mounts =
        table.lines().filter_map(|line| mount_points(line, 3).next().zip(mount_points(line, 4).next()));
    let above = mounts.filter(|(_, point)| path.starts_with(point));
    let (root, point) = above.max_by_key(|(_, point)| point.components().count())?;
    Some(root.join(path.strip_prefix(point).ok()?))
}

/// Follows the symbolic links in the part of the path that exists.
#[must_use]
pub fn resolve(path: &Path) -> PathBuf {
    let resolved = |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
    // Joining an empty rest adds a slash at the end.
    path.ancestors().find_map(resolved).map_or_else(|| path.to_owned(), |found| found.components().collect())
}

/// The sources of the mounts at this path. The last one covers the others.
#[must_use]
pub fn sources_at(path: &Path) -> Vec<PathBuf> {
    let table = read(MOUNTED);
    let here = table.lines().filter(|line| mount_points(line, 4).any(|point| point == path));
    here.filter_map(source_in).collect()
}

/// The points at which `directory` of this source, or something in it, is mounted.
#[must_use]
pub fn points_of(source: &Path, directory: &Path) -> Vec<PathBuf> {
    let table = read(MOUNTED);
    let is_wanted = |line: &&str| {
        source_in(line).is_some_and(|found| found == source)
            && mount_points(line, 3).any(|inner| inner.starts_with(directory))
    };
    table.lines().filter(is_wanted).flat_map(|line| mount_points(line, 4)).collect()
}

fn source_in(line: &str) -> Option<PathBuf> {
    Some(line.split_once(" - ")?.1.split(' ').nth(1)?.into())
}

/// A comment in another encoding must not hide the table.
fn read(file: &str) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_is_recognized_without_statx() {
        let ask = || ["/proc", "/proc/1"].map(|path| is_mount_point(Path::new(path)).unwrap());
        assert_eq!(ask(), [true, false]);
        assert_eq!(holdfast_old_kernel::Refusal::of(libc::SYS_statx, libc::EPERM).run(ask), [true, false]);
    }

    #[test]
    fn a_path_below_a_bind_mount_begins_with_the_bound_directory() {
        let table = "1 0 254:0 / / rw - ext4 /dev/vda rw\n29 1 254:0 /disks/a /srv rw - ext4 /dev/vda rw\n";
        let found =
            ["/srv/own", "/opt/own"].map(|path| within_file_system_of(table, Path::new(path)).unwrap());
        assert_eq!(found, ["/disks/a/own", "/opt/own"].map(PathBuf::from));
    }

    #[test]
    fn mount_points_are_read_from_both_tables() {
        let fstab =
            "# /dev/x /no\nUUID=1 / ext4\nnas:/b /mnt/back\\040up nfs defaults 0 0\nUUID=2 none swap\n";
        let points: Vec<_> = mount_points(fstab, 1).collect();
        assert_eq!(points, [PathBuf::from("/"), "/mnt/back up".into()]);
        assert_eq!(mount_points("29 1 254:0 / /srv rw - ext4 /dev/vda rw\n", 4).next(), Some("/srv".into()));
    }
}

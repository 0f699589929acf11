//! File systems that should be mounted, and those that are.

use std::{
    fs,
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

/// All mount points that this process sees.
#[must_use]
pub fn mounted() -> Vec<PathBuf> {
    mount_points(&read(MOUNTED), 4).collect()
}

/// The mount points in such a table. Each is the field of this number, with blanks as `\040`.
fn mount_points(table: &str, field: usize) -> impl Iterator<Item = PathBuf> {
    let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let fields = lines.filter_map(move |line| line.split_ascii_whitespace().nth(field));
    fields.filter(|field| field.starts_with('/')).map(|field| {
        let text = field.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\");
        PathBuf::from(text)
    })
}

/// The mount point that `path` is below.
#[must_use]
pub fn point_of(path: &Path) -> PathBuf {
    let above = mounted().into_iter().filter(|point| path.starts_with(point));
    above.max_by_key(|point| point.components().count()).unwrap_or_else(|| "/".into())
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
    here.filter_map(|line| Some(line.split_once(" - ")?.1.split(' ').nth(1)?.into())).collect()
}

/// A comment in another encoding must not hide the table.
fn read(file: &str) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_read_from_both_tables() {
        let fstab =
            "# /dev/x /no\nUUID=1 / ext4\nnas:/b /mnt/back\\040up nfs defaults 0 0\nUUID=2 none swap\n";
        let points: Vec<_> = mount_points(fstab, 1).collect();
        assert_eq!(points, [PathBuf::from("/"), "/mnt/back up".into()]);
        assert_eq!(mount_points("29 1 254:0 / /srv rw - ext4 /dev/vda rw\n", 4).next(), Some("/srv".into()));
    }
}

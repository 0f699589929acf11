//! Finds where a path of a mount namespace is stored, without touching a file system that may hang.

use holdfast_common::mounts::unescape;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// File systems on a host's own disks. The others are temporary, or may be shared between hosts.
const LOCAL: [&str; 10] =
    ["ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs", "overlay", "fuse.fuse-overlayfs"];
/// The length of the name that an engine gives an anonymous volume.
const VOLUME_ID_BYTES: usize = 64;

/// A path within its file system. It is the same in each namespace, and through each bind mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    device: String,
    path: PathBuf,
}

impl Location {
    pub fn contains(&self, other: &Self) -> bool {
        self.device == other.device && other.path.starts_with(&self.path)
    }
}

pub struct Mount {
    pub point: PathBuf,
    source: Location,
    is_local: bool,
    is_writable: bool,
    /// The host's directory with the files that were written to an overlay.
    pub upper_directory: Option<PathBuf>,
}

impl Mount {
    fn parse(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut fields = mount.split(' ').skip(2);
        let source = Location { device: fields.next()?.to_owned(), path: unescape(fields.next()?) };
        let (kind, options) = file_system.split_once(' ')?;
        Some(Self {
            point: unescape(fields.next()?),
            is_writable: fields.next()?.starts_with("rw"),
            source,
            is_local: LOCAL.contains(&kind),
            upper_directory: options
                .split(',')
                .find_map(|option| option.strip_prefix("upperdir="))
                .map(unescape),
        })
    }

    /// Whether it shows its whole file system, and not one directory.
    pub fn is_whole(&self) -> bool {
        self.source.path == Path::new("/")
    }

    /// Whether it lets a container write files of the host, which outlast the container.
    pub fn is_writable_bind(&self) -> bool {
        self.is_local && self.is_writable && !self.is_private()
    }

    /// Whether it is a container's layer or anonymous volume, which nothing else writes.
    pub fn is_private(&self) -> bool {
        let volume = self.source.path.parent().and_then(Path::file_name).unwrap_or_default();
        self.point == Path::new("/")
            || (self.source.path.ends_with("_data") && volume.len() == VOLUME_ID_BYTES)
    }
}

pub struct MountTable(pub Vec<Mount>);

impl MountTable {
    pub fn of(pid: u32) -> io::Result<Self> {
        Ok(Self::parse(&String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/mountinfo"))?)))
    }

    pub fn parse(text: &str) -> Self {
        Self(text.lines().filter_map(Mount::parse).collect())
    }

    /// Of several mounts at one point, the last covers the others.
    pub fn mount_of(&self, path: &Path) -> Option<&Mount> {
        let above = self.0.iter().filter(|mount| path.starts_with(&mount.point));
        above.max_by_key(|mount| mount.point.as_os_str().len())
    }

    /// Where this namespace has the source of another namespace's mount.
    pub fn path_of(&self, other: &Mount) -> Option<PathBuf> {
        let showing = self.0.iter().filter(|mount| mount.source.contains(&other.source));
        let mount = showing.max_by_key(|mount| mount.source.path.as_os_str().len())?;
        Some(mount.point.join(other.source.path.strip_prefix(&mount.source.path).ok()?))
    }

    /// `None` unless the path is on a local disk.
    pub fn locate(&self, path: &Path) -> Option<Location> {
        let mount = self.mount_of(path).filter(|mount| mount.is_local)?;
        let path = mount.source.path.join(path.strip_prefix(&mount.point).ok()?);
        Some(Location { device: mount.source.device.clone(), path })
    }

    /// The locations of a directory and of the mounts in it.
    pub fn locate_tree(&self, directory: &Path) -> Vec<Location> {
        let inner = self.0.iter().filter(|mount| mount.point.starts_with(directory));
        inner.map(|mount| mount.source.clone()).chain(self.locate(directory)).collect()
    }

    pub fn is_mount_point(&self, path: &Path) -> bool {
        self.0.iter().any(|mount| mount.point == path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_container_is_traced_to_the_data_of_the_host() {
        let host = MountTable::parse(
            "1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 8:2 /x /srv/my\\040app/more rw - xfs /dev/b rw",
        );
        let container = MountTable::parse(
            "3 0 0:40 / / rw - overlay overlay rw,lowerdir=/l,upperdir=/u,workdir=/w\n\
             4 3 8:1 /srv/my\\040app/app.db /data/app.db rw shared:1 - ext4 /dev/a rw\n\
             5 3 8:1 /srv/other /other rw - ext4 /dev/a rw\n\
             6 3 8:2 /x/y /more rw - xfs /dev/b rw\n\
             7 3 0:41 / /shared rw - nfs4 nas:/ rw",
        );
        let data = host.locate_tree(Path::new("/srv/my app"));
        for (path, expected) in [
            ("/data/app.db", Some(true)),
            ("/more/a", Some(true)),
            ("/data/app.db-wal", Some(false)),
            ("/srv/my app/a", Some(false)),
            ("/other/a", Some(false)),
            ("/shared/a", None),
        ] {
            let is_data =
                container.locate(Path::new(path)).map(|file| data.iter().any(|data| data.contains(&file)));
            assert_eq!(is_data, expected, "{path}");
        }
        assert_eq!(container.0[0].upper_directory, Some(PathBuf::from("/u")));
    }
}

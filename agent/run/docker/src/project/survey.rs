//! Tells what kind of storage an absolute path or an external volume is, without touching a network file system.

use super::volumes;
use crate::error::{Error, has_status};
use bollard::{Docker, models::Volume};
use holdfast_common::mounts;
use holdfast_compose::{project::Foreign, translate::Nature};
use holdfast_mirror::if_exists;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Besides most of those that FUSE provides. `autofs` mounts one at the first access.
const NETWORK_TYPES: [&str; 16] = [
    "9p",
    "afs",
    "autofs",
    "beegfs",
    "ceph",
    "cifs",
    "davfs",
    "gfs2",
    "glusterfs",
    "gpfs",
    "lustre",
    "nfs",
    "nfs4",
    "ocfs2",
    "smb3",
    "virtiofs",
];
const LOCAL_FUSE_TYPES: [&str; 4] = ["fuse.encfs", "fuse.fuse-overlayfs", "fuse.gocryptfs", "fuse.mergerfs"];

fn is_network_type(kind: &str) -> bool {
    NETWORK_TYPES.contains(&kind)
        || kind == "fuse"
        || (kind.starts_with("fuse.") && !LOCAL_FUSE_TYPES.contains(&kind))
}

/// `name` is an absolute path, or the name of a volume.
pub(super) async fn nature_of(docker: &Docker, name: &str) -> Result<Nature, Error> {
    if name.starts_with('/') {
        return of_path(name.into()).await;
    }
    let volume = match docker.inspect_volume(name).await {
        Err(error) if has_status(&error, 404) => return Ok(Nature::Missing),
        found => found?,
    };
    let Some(directory) = volumes::directory_of(&volume) else {
        let is_on_network =
            volume.driver == "local" && volume.options.get("type").is_some_and(|kind| is_network_type(kind));
        return Ok(if is_on_network {
            network_volume(volume)
        } else {
            Nature::Foreign(Foreign::OtherVolume)
        });
    };
    // The engine's own directory is this host's, wherever it is stored.
    if volume.options.is_empty() {
        return Ok(Nature::Directory);
    }
    Ok(match of_path(directory).await? {
        Nature::Foreign(Foreign::NetworkPath) => network_volume(volume),
        other => other,
    })
}

fn network_volume(volume: Volume) -> Nature {
    Nature::Foreign(Foreign::NetworkVolume(volume.options.into_iter().collect()))
}

async fn of_path(path: PathBuf) -> Result<Nature, Error> {
    let examine = move || {
        let read = |file| fs::read(file).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let table = MountTable::parse(
            &read("/proc/self/mounts")?,
            &if_exists(read("/etc/fstab"))?.unwrap_or_default(),
        );
        if let Some(nature) = table.nature_of(&path).or_else(|| table.nature_of(&mounts::resolve(&path))) {
            return io::Result::Ok(nature);
        }
        Ok(match if_exists(fs::metadata(&path))? {
            None => Nature::Missing,
            Some(about) if about.is_dir() => Nature::Directory,
            Some(about) if about.is_file() => Nature::File,
            Some(_) => Nature::Foreign(Foreign::Special),
        })
    };
    Ok(tokio::task::spawn_blocking(examine).await.map_err(io::Error::other)??)
}

struct MountPoint {
    path: PathBuf,
    is_network: bool,
    is_mounted: bool,
}

/// What is mounted, and what should be. Of several entries for one path, the last is valid.
struct MountTable(Vec<MountPoint>);

impl MountTable {
    /// Both texts have the format of `/etc/fstab`.
    fn parse(mounted: &str, configured: &str) -> Self {
        let entry = |line: &str, is_mounted| {
            let mut fields = line.split_ascii_whitespace();
            fields.next().filter(|device| !device.starts_with('#'))?;
            let path = mounts::unescape(fields.next().filter(|path| path.starts_with('/'))?);
            Some(MountPoint { path, is_network: is_network_type(fields.next()?), is_mounted })
        };
        let configured = configured.lines().filter_map(|line| entry(line, false));
        let mut all: Vec<MountPoint> = configured.filter(|point| point.path != Path::new("/")).collect();
        for point in mounted.lines().filter_map(|line| entry(line, true)) {
            all.retain(|earlier| earlier.path != point.path);
            all.push(point);
        }
        Self(all)
    }

    /// `None` if the path is on a local file system that is mounted, and has no network mount in it.
    fn nature_of(&self, path: &Path) -> Option<Nature> {
        let above = self.0.iter().filter(|point| path.starts_with(&point.path));
        let shown = |point: &MountPoint| point.path.display().to_string();
        match above.max_by_key(|point| point.path.as_os_str().len()) {
            Some(point) if point.is_network => Some(Nature::Foreign(Foreign::NetworkPath)),
            Some(point) if !point.is_mounted => Some(Nature::NotMounted(shown(point))),
            _ => {
                let inner = self.0.iter().find(|point| point.is_network && point.path.starts_with(path));
                inner.map(|point| Nature::ContainsNetworkMount(shown(point)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_mount_is_no_empty_directory() {
        let mounted = "/dev/a / ext4 rw 0 0\nnas:/p /srv/my\\040app/photos nfs4 rw 0 0\n\
                       systemd-1 /disk autofs rw 0 0\n/dev/b /disk xfs rw 0 0\npool /pool fuse.mergerfs rw 0 0\n";
        let configured = "# nas:/old /srv nfs\n/dev/b /disk xfs\n/dev/c /spare ext4\n//nas/m /music cifs\nswap none swap\n";
        let table = MountTable::parse(mounted, configured);
        let network = || Some(Nature::Foreign(Foreign::NetworkPath));
        for (path, expected) in [
            ("/srv/my app/photos/2026", network()),
            ("/music", network()),
            ("/srv/my app", Some(Nature::ContainsNetworkMount("/srv/my app/photos".into()))),
            ("/spare/db", Some(Nature::NotMounted("/spare".into()))),
            ("/srv/my app/db", None),
            ("/disk/db", None),
            ("/pool/films", None),
        ] {
            assert_eq!(table.nature_of(Path::new(path)), expected, "{path}");
        }
    }
}

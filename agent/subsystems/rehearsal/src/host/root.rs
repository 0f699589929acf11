//! Assembles the root directory of a sandbox: each local file system of the host below an overlay, whose changes go to the
//! scratch file system.
//!
//! The host's own mounts are never a part of it, so no path in the sandbox leads to a writable file, a socket or a pipe of
//! the host. Until the sandbox has entered it, a symbolic link in it may lead to the host. So this module only writes to
//! mount points, and to directories that it has created.

use crate::{
    error::{Context as _, NotTried},
    plan::Plan,
    sandbox::{self, ENGINE_DIRECTORIES, OWN_DIRECTORY},
};
use cluster_core::ledger::Secret;
use holdfast_common::mounts::{self, Mount};
use holdfast_guard::sys::OWN_PROGRAM;
use rustix::fs::{StatVfs, StatVfsMountFlags, XattrFlags, getxattr, setxattr};
use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown},
    },
    path::{Path, PathBuf},
};

/// Any other kind may be on another host, or may act on a read.
const LOCAL_KINDS: [&str; 13] = [
    "ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs", "overlay", "squashfs", "erofs",
    "tmpfs", "ramfs",
];
/// The sandbox has its own.
const KERNEL_DIRECTORIES: [&str; 4] = ["/proc", "/sys", "/dev", "/run"];
/// Of a single file that is a mount point, as `/etc/hosts` is in a container.
const FILE_BYTES_MAX: u64 = 16 << 20;
const ACCESS_LISTS: [&str; 2] = ["system.posix_acl_access", "system.posix_acl_default"];
const ACCESS_LIST_BYTES: usize = 64 << 10;

pub struct Root {
    scratch: PathBuf,
    path: PathBuf,
    directories: Cell<usize>,
    overlays: Vec<Overlay>,
    left_out: Vec<PathBuf>,
}

struct Overlay {
    point: PathBuf,
    /// Has what the sandbox has written.
    upper: PathBuf,
    of_host: StatVfs,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Selection {
    /// Each after those above it.
    local: Vec<PathBuf>,
    left_out: Vec<PathBuf>,
}

impl Root {
    pub fn assemble(scratch: &Path, plan: &Plan) -> Result<Self, NotTried> {
        let Selection { local, left_out } = select(mounts::table());
        let mut root = Self {
            scratch: scratch.to_owned(),
            path: scratch.join("root"),
            directories: Cell::new(0),
            overlays: Vec::new(),
            left_out,
        };
        fs::create_dir(&root.path).to("create a directory")?;
        root.overlay(Path::new("/")).to("mount an overlay of /")?;
        let mut failed: Vec<PathBuf> = Vec::new();
        for point in local {
            if failed.iter().any(|above| point.starts_with(above)) || root.add(&point).is_err() {
                failed.push(point);
            }
        }
        root.left_out.append(&mut failed);
        root.provide_own_directory().to("copy this program")?;
        root.provide_run(plan).to("create /run")?;
        Ok(root)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The place of an absolute path of the sandbox, in this mount namespace.
    pub fn inside(&self, path: &Path) -> PathBuf {
        self.path.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// The mount points whose files the sandbox lacks.
    pub fn left_out(&self) -> impl Iterator<Item = &PathBuf> {
        self.left_out.iter()
    }

    pub fn read_only(&self) -> Vec<PathBuf> {
        let is_read_only = |overlay: &&Overlay| overlay.of_host.f_flag.contains(StatVfsMountFlags::RDONLY);
        self.overlays.iter().filter(is_read_only).map(|overlay| overlay.point.clone()).collect()
    }

    /// A file system of the host that has no room for what the sandbox has written to it.
    pub fn full_and_written(&self) -> Option<&Path> {
        let is_full = |host: &StatVfs| {
            let has_no_room =
                (host.f_blocks > 0 && host.f_bavail == 0) || (host.f_files > 0 && host.f_favail == 0);
            has_no_room && !host.f_flag.contains(StatVfsMountFlags::RDONLY)
        };
        let found =
            self.overlays.iter().find(|overlay| is_full(&overlay.of_host) && has_content(&overlay.upper));
        found.map(|overlay| overlay.point.as_path())
    }

    /// In the scratch file system, outside the sandbox.
    pub fn new_directory(&self) -> Result<PathBuf, NotTried> {
        self.create_directory().to("create a directory")
    }

    /// Gives the sandbox a directory of data, and returns its path there.
    pub fn stage(&self, source: &Path, number: usize) -> Result<PathBuf, NotTried> {
        let staged = Path::new(OWN_DIRECTORY).join(sandbox::PRIVATE).join(format!("data-{number}"));
        let point = self.inside(&staged);
        fs::create_dir(&point).and_then(|()| mounts::bind(source, &point)).to("mount the data")?;
        Ok(staged)
    }

    fn create_directory(&self) -> io::Result<PathBuf> {
        let path = self.scratch.join(self.directories.replace(self.directories.get() + 1).to_string());
        fs::create_dir(&path).map(|()| path)
    }

    fn add(&mut self, point: &Path) -> io::Result<()> {
        let (about, target) = (fs::symlink_metadata(point)?, self.inside(point));
        // Another mount may hide this one, and may have a link in its path.
        if target.canonicalize()? != target {
            return Err(io::ErrorKind::NotFound.into());
        }
        if about.is_dir() {
            self.overlay(point)
        } else if about.is_file() && about.len() <= FILE_BYTES_MAX {
            copy_file(point, &target)
        } else {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    fn overlay(&mut self, point: &Path) -> io::Result<()> {
        // The options of a mount can't have every path.
        let lower = File::open(point)?;
        let (upper, work) = (self.create_directory()?, self.create_directory()?);
        copy_access(point, &upper)?;
        let (lower_fd, of_host) = (lower.as_raw_fd(), rustix::fs::fstatvfs(&lower)?);
        let options = format!(
            "lowerdir=/proc/self/fd/{lower_fd},upperdir={},workdir={}",
            upper.display(),
            work.display()
        );
        let flags = sandbox::restrictions(&of_host);
        // Without redirects, a directory of the host can't be renamed.
        let mount = |options: &str| {
            mounts::attach(Path::new("holdfast"), &self.inside(point), "overlay", flags, options)
        };
        mount(&format!("{options},redirect_dir=on")).or_else(|_| mount(&options))?;
        self.overlays.push(Overlay { point: point.to_owned(), upper, of_host });
        Ok(())
    }

    /// It is no overlay, so that an engine can keep its layers there.
    fn provide_own_directory(&self) -> io::Result<()> {
        let own = self.inside(Path::new(OWN_DIRECTORY));
        fs::create_dir(&own)?;
        mounts::bind(&self.create_directory()?, &own)?;
        fs::set_permissions(&own, fs::Permissions::from_mode(0o755))?;
        fs::DirBuilder::new().mode(0o700).create(own.join(sandbox::PRIVATE))?;
        fs::copy(OWN_PROGRAM, self.inside(&sandbox::program())).map(drop)
    }

    /// It is empty, but for the files of secrets that the workloads name, and for what their containers mount.
    fn provide_run(&mut self, plan: &Plan) -> io::Result<()> {
        let run = self.inside(Path::new("/run"));
        if run.is_symlink() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        mounts::attach(Path::new("tmpfs"), &run, "tmpfs", libc::MS_NOSUID | libc::MS_NODEV, "mode=755")?;
        let files =
            plan.specs().flat_map(|spec| spec.exec.secrets.values()).filter_map(|secret| match secret {
                Secret::File(path) => Some(Path::new(path)),
                Secret::Env(_) | Secret::Cluster(_) => None,
            });
        let in_run = |file: &Path| Some(file.parent()?.canonicalize().ok()?.join(file.file_name()?));
        for file in files.filter_map(in_run).filter(|file| file.starts_with("/run") && file.is_file()) {
            let target = self.inside(&file);
            target.parent().map_or(Ok(()), fs::create_dir_all)?;
            copy_file(&file, &target)?;
        }
        let mounted = plan
            .mounted_paths()
            .into_iter()
            .filter(|path| path.starts_with("/run") || path.starts_with("/var/run"));
        let mounted: BTreeSet<PathBuf> = mounted.filter_map(|path| path.canonicalize().ok()).collect();
        for path in
            mounted.iter().filter(|path| path.parent().is_some_and(|parent| parent.starts_with("/run")))
        {
            let target = self.inside(path);
            // An outer directory may have provided it.
            if target.symlink_metadata().is_ok() {
                continue;
            }
            if path.is_dir() {
                fs::create_dir_all(&target).and_then(|()| self.overlay(path))?;
            } else if path.is_file() {
                target.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| copy_file(path, &target))?;
            }
        }
        Ok(())
    }
}

/// Whether a file that isn't empty is in the directory, or below it.
fn has_content(directory: &Path) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        entry.metadata().is_ok_and(|about| {
            if about.is_dir() { has_content(&entry.path()) } else { about.is_file() && about.len() > 0 }
        })
    })
}

fn copy_file(source: &Path, target: &Path) -> io::Result<()> {
    fs::write(target, fs::read(source)?)?;
    copy_access(source, target)
}

fn copy_access(from: &Path, to: &Path) -> io::Result<()> {
    let about = fs::metadata(from)?;
    chown(to, Some(about.uid()), Some(about.gid()))?;
    fs::set_permissions(to, about.permissions())?;
    let mut list = vec![0; ACCESS_LIST_BYTES];
    for name in ACCESS_LISTS {
        if let Ok(length) = getxattr(from, name, &mut list[..]) {
            setxattr(to, name, &list[..length], XattrFlags::empty())?;
        }
    }
    Ok(())
}

/// Divides the mounts below `/`. Those of the kernel and of container engines are in neither list.
fn select(table: Vec<Mount>) -> Selection {
    let topmost: BTreeMap<PathBuf, Mount> =
        table.into_iter().map(|mount| (mount.point.clone(), mount)).collect();
    let replaced: BTreeSet<&Path> =
        KERNEL_DIRECTORIES.iter().chain(&ENGINE_DIRECTORIES).map(Path::new).collect();
    let mut selection = Selection::default();
    for (point, mount) in topmost {
        let is_below_other = selection.left_out.iter().any(|above| point.starts_with(above));
        if point == Path::new("/")
            || is_below_other
            || point.ancestors().any(|above| replaced.contains(above))
        {
            continue;
        }
        if LOCAL_KINDS.contains(&mount.kind.as_str()) && !mounts::volume::is_device(&mount.source) {
            selection.local.push(point);
        } else {
            selection.left_out.push(point);
        }
    }
    selection
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_file_systems_are_taken_and_no_volumes() {
        let table = [
            ("/", "ext4", "/dev/sda1"),
            ("/var/log", "xfs", "/dev/sda3"),
            ("/var", "xfs", "/dev/sda2"),
            ("/mnt/shared", "nfs4", "nas:/shared"),
            ("/mnt/shared/cache", "tmpfs", "tmpfs"),
            ("/srv", "ext4", "/dev/sdb"),
            ("/srv", "fuse.sshfs", "other:/srv"),
            ("/var/lib/redis", "ext4", "/run/holdfast-volumes/redis-1/disk"),
            ("/var/lib/docker/overlay2/1/merged", "overlay", "overlay"),
            ("/run/user/0", "tmpfs", "tmpfs"),
            ("/running", "tmpfs", "tmpfs"),
        ];
        let mount = |(point, kind, source): (&str, &str, &str)| Mount {
            point: point.into(),
            kind: kind.to_owned(),
            source: source.into(),
        };
        let paths = |paths: [&str; 3]| paths.map(PathBuf::from).to_vec();
        let expected = Selection {
            local: paths(["/running", "/var", "/var/log"]),
            left_out: paths(["/mnt/shared", "/srv", "/var/lib/redis"]),
        };
        assert_eq!(select(table.map(mount).to_vec()), expected);
    }
}

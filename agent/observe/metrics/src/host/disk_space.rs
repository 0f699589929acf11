//! How full the file systems of this host are, and whether one became read-only.

use super::{Source, mounts};
use crate::{Readings, Roots, parts::Parts, text::percent};
use cluster_core::metrics::Metric;
use rustix::fs::StatVfs;
use std::{fs, path::PathBuf, time::Instant};

pub struct DiskSpace {
    roots: Roots,
    mountinfo: PathBuf,
    /// Measured as well, wherever they are.
    directories: Vec<PathBuf>,
    /// By mount point: whether the file system could be written to at some time.
    was_writable: Parts<bool>,
}

impl DiskSpace {
    pub fn new(roots: &Roots, directories: Vec<PathBuf>) -> Self {
        Self {
            mountinfo: roots.process("mountinfo"),
            roots: roots.clone(),
            directories,
            was_writable: Parts::default(),
        }
    }
}

impl Source for DiskSpace {
    fn read(&mut self, _: Instant, out: &mut Readings) {
        let mounts = mounts::local_mounts(&fs::read(&self.mountinfo).unwrap_or_default());
        let mut measured = Vec::new();
        for mount in mounts {
            let name = mount.at.to_string_lossy();
            let Some((name, was_writable)) = self.was_writable.get(&name, || false) else { continue };
            *was_writable |= !mount.read_only;
            if !*was_writable {
                continue;
            }
            out.add_of(Metric::DiskReadOnly, name, f64::from(u8::from(mount.read_only)));
            if let Ok(disk) = rustix::fs::statvfs(self.roots.file(&mount.at)) {
                out.add_of(Metric::Disk, name, space(&disk));
                out.add_of(Metric::DiskInodes, name, inodes(&disk));
                measured.push(identity(&disk));
            }
        }
        self.was_writable.forget_others();
        for directory in &self.directories {
            let Ok(disk) = rustix::fs::statvfs(directory) else { continue };
            if !measured.contains(&identity(&disk)) {
                let name = directory.to_string_lossy().into();
                out.add_of(Metric::Disk, &name, space(&disk));
                out.add_of(Metric::DiskInodes, &name, inodes(&disk));
            }
        }
    }
}

fn identity(disk: &StatVfs) -> (u64, u64, u64) {
    (disk.f_fsid, disk.f_blocks, disk.f_files)
}

/// The share in use of the space that users can fill, as `df` counts.
fn space(disk: &StatVfs) -> Option<f64> {
    let used = disk.f_blocks.checked_sub(disk.f_bfree)?;
    percent(used, used.saturating_add(disk.f_bavail))
}

/// `None` for file systems that make inodes as needed.
fn inodes(disk: &StatVfs) -> Option<f64> {
    percent(disk.f_files.checked_sub(disk.f_ffree)?, disk.f_files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn a_file_system_that_became_read_only_is_reported() {
        let mut fixture = Fixture::new();
        let text = |srv, iso| {
            format!("9 1 8:1 / /srv rw - ext4 /dev/a {srv}\n9 1 8:2 / /iso rw - ext4 /dev/b {iso}\n")
        };
        fixture.write("srv/file", "");
        fixture.write("proc/self/mountinfo", &text("rw", "ro"));
        let mut disks = DiskSpace::new(fixture.roots(), Vec::new());
        let first = fixture.read(&mut disks);
        assert_eq!(first.value(Metric::DiskReadOnly), Some(0.0));
        assert!(first.value(Metric::Disk).is_some());
        fixture.write("proc/self/mountinfo", &text("ro", "ro"));
        let second = fixture.read(&mut disks);
        let worst = second.worst(Metric::DiskReadOnly).unwrap();
        assert_eq!((worst.of.as_deref(), worst.value), (Some("/srv"), 1.0));
        assert!(second.iter().all(|reading| reading.of.as_deref() != Some("/iso")), "it never was writable");
    }

    #[test]
    fn a_directory_on_a_measured_file_system_is_not_measured_again() {
        let mut fixture = Fixture::new();
        fixture.write("data/file", "");
        let directories = vec![fixture.path().join("data"), "/nonexistent".into(), "/proc".into()];
        let mut disks = DiskSpace::new(fixture.roots(), directories);
        let alone = fixture.read(&mut disks);
        assert!(alone.worst(Metric::Disk).unwrap().of.as_deref().unwrap().ends_with("/data"));
        fixture.write("proc/self/mountinfo", "9 1 8:1 / /data rw - ext4 /dev/a rw\n");
        let mut disks = DiskSpace::new(fixture.roots(), vec![fixture.path().join("data")]);
        let spaces = fixture.read(&mut disks);
        assert_eq!(spaces.iter().filter(|reading| reading.metric == Metric::Disk).count(), 1);
    }
}

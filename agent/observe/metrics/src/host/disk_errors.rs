//! Errors that the kernel counts for disks, file systems and arrays, in `/sys`.

use super::Source;
use crate::{
    Readings, Roots,
    counter::Recent,
    kernel_file::{KernelFile, entries},
    parts::Parts,
};
use cluster_core::metrics::Metric;
use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

pub struct DiskErrors {
    block: PathBuf,
    ext4: PathBuf,
    btrfs: PathBuf,
    disks: Parts<Disk>,
    /// Those of ext4.
    file_systems: Parts<KernelFile>,
}

struct Disk {
    /// Operations that failed, and those that timed out. Only disks behind Linux's SCSI layer have them.
    failures: [KernelFile; 2],
    recent: Recent,
    /// How many disks an array lacks.
    missing: KernelFile,
}

impl DiskErrors {
    pub fn new(roots: &Roots) -> Self {
        Self {
            block: roots.sys.join("block"),
            ext4: roots.sys.join("fs/ext4"),
            btrfs: roots.sys.join("fs/btrfs"),
            disks: Parts::default(),
            file_systems: Parts::default(),
        }
    }
}

impl Source for DiskErrors {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        for name in entries(&self.block) {
            let Some((name, disk)) = self.disks.get(&name, || Disk::new(self.block.join(&name))) else {
                continue;
            };
            let failures = disk.failures.iter_mut().filter_map(|file| parse(file.read(now)?));
            if let Some(total) = failures.reduce(u64::saturating_add) {
                out.add_of(Metric::DiskErrors, name, disk.recent.read(now, total));
            }
            out.add_of(
                Metric::RaidMissingDisks,
                name,
                disk.missing.number(now).map(|missing| missing as f64),
            );
        }
        self.disks.forget_others();
        for name in entries(&self.ext4) {
            let new = || KernelFile::new(self.ext4.join(&name).join("errors_count"));
            let Some((name, errors)) = self.file_systems.get(&name, new) else { continue };
            out.add_of(Metric::FilesystemErrors, name, errors.number(now).map(|errors| errors as f64));
        }
        self.file_systems.forget_others();
        for name in entries(&self.btrfs) {
            out.add_of(Metric::FilesystemErrors, &(&*name).into(), btrfs_errors(&self.btrfs.join(&name)));
        }
    }
}

/// The errors of all devices of the file system. `None` before Linux 5.14.
fn btrfs_errors(directory: &Path) -> Option<f64> {
    let devices = directory.join("devinfo");
    let errors = entries(&devices).into_iter().filter_map(|device| {
        // A line has a kind of error and its number.
        let text = fs::read_to_string(devices.join(device).join("error_stats")).ok()?;
        let numbers = text.lines().filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
        Some(numbers.fold(0, u64::saturating_add))
    });
    errors.reduce(u64::saturating_add).map(|errors| errors as f64)
}

impl Disk {
    fn new(directory: PathBuf) -> Self {
        let file = |name| KernelFile::new(directory.join(name));
        Self {
            failures: [file("device/ioerr_cnt"), file("device/iotmo_cnt")],
            recent: Recent::default(),
            missing: file("md/degraded"),
        }
    }
}

/// The numbers are written as `0x1f`.
fn parse(text: &str) -> Option<u64> {
    u64::from_str_radix(text.trim_end().strip_prefix("0x")?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn only_what_is_counted_is_reported() {
        let mut fixture = Fixture::new();
        fixture.write("sys/block/sda/device/ioerr_cnt", "0xf\n");
        fixture.write("sys/block/sda/device/iotmo_cnt", "0x1\n");
        fixture.write("sys/block/md0/md/degraded", "1\n");
        fixture.write("sys/block/vda/size", "1\n");
        fixture.write("sys/fs/ext4/sda1/errors_count", "2\n");
        fixture.write("sys/fs/ext4/features/fast_commit", "supported\n");
        fixture.write("sys/fs/btrfs/features/raid56", "1\n");
        fixture.write("sys/fs/btrfs/0a1b/devinfo/1/error_stats", "write_errs 3\nread_errs 1\n");
        fixture.write("sys/fs/btrfs/0a1b/devinfo/2/error_stats", "write_errs 0\nread_errs 1\n");
        let mut errors = DiskErrors::new(fixture.roots());
        assert_eq!(fixture.read(&mut errors).value(Metric::DiskErrors), Some(0.0));
        fixture.write("sys/block/sda/device/ioerr_cnt", "0x12\n");
        let readings = fixture.read(&mut errors);
        let found: Vec<_> = readings.iter().map(|r| (r.metric, r.of.as_deref().unwrap(), r.value)).collect();
        let expected = [
            (Metric::RaidMissingDisks, "md0", 1.0),
            (Metric::DiskErrors, "sda", 3.0),
            (Metric::FilesystemErrors, "sda1", 2.0),
            (Metric::FilesystemErrors, "0a1b", 5.0),
        ];
        assert_eq!(found, expected);
    }
}

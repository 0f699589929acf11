//! How quickly the disks answer, from `/proc/diskstats`.

use super::Source;
use crate::{
    Readings, Roots,
    counter::{Counter, Increase},
    kernel_file::KernelFile,
    parts::Parts,
};
use cluster_core::metrics::Metric;
use std::time::Instant;

/// Devices in memory or on top of others, which are measured themselves.
const VIRTUAL: [&str; 7] = ["loop", "ram", "zram", "dm-", "md", "sr", "fd"];
const SECTOR: f64 = 512.0;

pub struct DiskIo {
    file: KernelFile,
    disks: Parts<Disk>,
}

#[derive(Debug, Default)]
struct Disk {
    operations: Counter,
    /// The time that they took, in milliseconds.
    duration: Counter,
    read: Counter,
    written: Counter,
    busy: Counter,
    queued: Counter,
    /// When the disk last finished an operation or had none to do.
    answered_at: Option<Instant>,
}

/// The columns of `/proc/diskstats` after the name.
struct Columns([u64; 17]);

impl DiskIo {
    pub fn new(roots: &Roots) -> Self {
        Self { file: KernelFile::new(roots.proc.join("diskstats")), disks: Parts::default() }
    }
}

impl Source for DiskIo {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        let Some(text) = self.file.read(now) else { return };
        // The partitions of a disk follow it.
        let mut whole = "";
        for line in text.lines() {
            let mut fields = line.split_ascii_whitespace().skip(2);
            let Some(name) = fields.next() else { continue };
            if is_partition(name, whole) {
                continue;
            }
            whole = name;
            if VIRTUAL.iter().any(|kind| name.starts_with(kind)) {
                continue;
            }
            let Some(columns) = Columns::parse(fields) else { continue };
            let Some((name, disk)) = self.disks.get(name, Disk::default) else { continue };
            let mut add = |metric, value: Option<f64>| out.add_of(metric, name, value);
            add(Metric::DiskLatency, disk.latency(now, &columns));
            add(Metric::DiskBusy, disk.busy.read(now, columns.0[9]).map(|ms| ms.percent_of_time(1e3)));
            add(Metric::DiskQueue, disk.queued.per_second(now, columns.0[10]).map(|ms| ms / 1e3));
            add(Metric::DiskRead, disk.read.per_second(now, columns.0[2]).map(|sectors| sectors * SECTOR));
            add(
                Metric::DiskWritten,
                disk.written.per_second(now, columns.0[6]).map(|sectors| sectors * SECTOR),
            );
        }
        self.disks.forget_others();
    }
}

impl Columns {
    fn parse<'a>(fields: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut columns = [0; 17];
        let mut count = 0;
        for (column, field) in columns.iter_mut().zip(fields) {
            *column = field.parse().ok()?;
            count += 1;
        }
        // Linux before 4.18 has 11 columns, and before 5.5 it has 15.
        (count >= 11).then_some(Self(columns))
    }

    fn in_flight(&self) -> u64 {
        self.0[8]
    }

    /// Reads, writes and flushes.
    fn operations(&self) -> u64 {
        self.sum([0, 4, 15])
    }

    fn duration(&self) -> u64 {
        self.sum([3, 7, 16])
    }

    fn sum(&self, columns: [usize; 3]) -> u64 {
        columns.iter().fold(0, |sum: u64, column| sum.wrapping_add(self.0[*column]))
    }
}

impl Disk {
    /// The milliseconds that an operation took on average. `None` if there was none.
    fn latency(&mut self, now: Instant, columns: &Columns) -> Option<f64> {
        let finished = self.operations.read(now, columns.operations()).map_or(0, |increase| increase.by);
        let duration = self.duration.read(now, columns.duration());
        if finished > 0 || columns.in_flight() == 0 {
            self.answered_at = Some(now);
            return duration.filter(|_| finished > 0).map(|Increase { by, .. }| by as f64 / finished as f64);
        }
        // A disk that hangs finishes nothing, so it has no average.
        let silent = now.saturating_duration_since(*self.answered_at.get_or_insert(now));
        (!silent.is_zero()).then_some(silent.as_secs_f64() * 1e3)
    }
}

/// Whether the device is a partition of this disk: its name is that of the disk and a number, with a "p" between two
/// digits.
fn is_partition(name: &str, disk: &str) -> bool {
    let Some(rest) = name.strip_prefix(disk).filter(|_| !disk.is_empty()) else { return false };
    let number =
        if disk.ends_with(|c: char| c.is_ascii_digit()) { rest.strip_prefix('p') } else { Some(rest) };
    number.is_some_and(|number| !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn partitions_are_part_of_their_disk() {
        for (name, disk) in [("sda1", "sda"), ("nvme0n1p2", "nvme0n1"), ("mmcblk0p1", "mmcblk0")] {
            assert!(is_partition(name, disk), "{name}");
        }
        for (name, disk) in [("sda", ""), ("sda", "sda"), ("sdaa", "sda"), ("nbd10", "nbd1"), ("sdb1", "sda")]
        {
            assert!(!is_partition(name, disk), "{name}");
        }
    }

    #[test]
    fn averages_are_since_the_last_reading() {
        let mut fixture = Fixture::new();
        let disk =
            |line| format!(" 7 0 loop0 9 9 9 9 9 9 9 9 0 9 9\n {line}\n 8 1 sda1 1 1 1 1 1 1 1 1 1 1 1\n");
        fixture.write("proc/diskstats", &disk("8 0 sda 100 0 800 50 100 0 8000 500 0 300 550 0 0 0 0 10 40"));
        let mut disks = DiskIo::new(fixture.roots());
        assert!(fixture.read(&mut disks).is_empty());
        fixture
            .write("proc/diskstats", &disk("8 0 sda 102 0 816 60 107 0 8016 590 1 800 2550 0 0 0 0 11 60"));
        let readings = fixture.read(&mut disks);
        let value = |metric| readings.value(metric);
        assert_eq!(value(Metric::DiskLatency), Some(12.0));
        assert_eq!(value(Metric::DiskBusy), Some(50.0));
        assert_eq!(value(Metric::DiskQueue), Some(2.0));
        assert_eq!((value(Metric::DiskRead), value(Metric::DiskWritten)), (Some(8192.0), Some(8192.0)));
        assert_eq!(readings.len(), 5, "{readings:?}");
        assert!(readings.iter().all(|reading| reading.of.as_deref() == Some("sda")));
    }

    #[test]
    fn a_disk_that_hangs_has_a_growing_latency() {
        let mut fixture = Fixture::new();
        let mut disks = DiskIo::new(fixture.roots());
        let mut latency = |line: &str| {
            fixture.write("proc/diskstats", line);
            fixture.read(&mut disks).value(Metric::DiskLatency)
        };
        assert_eq!(latency("8 0 sda 5 0 0 50 0 0 0 0 0 0 0"), None);
        assert_eq!(latency("8 0 sda 6 0 0 52 0 0 0 0 1 0 0"), Some(2.0));
        assert_eq!(latency("8 0 sda 6 0 0 52 0 0 0 0 1 0 0"), Some(1_000.0));
        assert_eq!(latency("8 0 sda 6 0 0 52 0 0 0 0 3 0 0"), Some(2_000.0));
        assert_eq!(latency("8 0 sda 9 0 0 9052 0 0 0 0 0 0 0"), Some(3_000.0));
        assert_eq!(latency("8 0 sda 9 0 0 9052 0 0 0 0 0 0 0"), None, "it had nothing to do");
    }
}

//! Measures how full the disks of this host are.
//!
//! Only file systems on devices of this host are measured, in a loop of their own (`tasks`): one on the network
//! may never answer.

use super::{HostMetrics, Sensor};
use cluster_core::alerting::{DISK_FILLING, DISK_HAS_ROOM};
use holdfast_metrics::local_mounts;
use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
    time::Duration,
};

/// Interval of measurements.
pub const DISKS_EVERY: Duration = Duration::from_secs(20);
/// The most file systems that are measured beside that of `data_dir`; the oldest mounts first.
const DISKS_MAX: usize = 256;

/// How full the fullest disk was at the latest measurement, in per mille; 0 before the first one.
#[derive(Clone, Debug, Default)]
pub struct Fullness(Arc<AtomicU16>);

impl Fullness {
    #[must_use]
    pub fn get(&self) -> u16 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Sensor for Fullness {
    fn measure(&mut self, metrics: &mut HostMetrics) {
        metrics.vitals.disk = self.get();
    }
}

/// Measures the disks repeatedly, and logs which one is filling up.
#[derive(Debug)]
pub struct Disks {
    data_dir: PathBuf,
    used: Fullness,
    /// The disk that the log has named.
    filling: Option<PathBuf>,
}

impl Disks {
    #[must_use]
    pub fn new(data_dir: PathBuf, used: Fullness) -> Self {
        Self { data_dir, used, filling: None }
    }

    /// Measures all disks. May block for as long as a disk takes to answer.
    pub fn measure(&mut self) {
        let Some(Fullest { used, at }) = fullest(&self.data_dir) else { return };
        self.used.0.store(used, Ordering::Relaxed);
        if used >= DISK_FILLING && self.filling.as_ref() != Some(&at) {
            tracing::warn!(at = %at.display(), used_percent = used / 10, "a disk of this host fills; make room");
            self.filling = Some(at);
        } else if used < DISK_HAS_ROOM {
            self.filling = None;
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Fullest {
    /// In per mille of the space that users can fill, as `df` counts.
    used: u16,
    at: PathBuf,
}

/// The fullest of this host's disks, including that of `data_dir`. `None` if none can be measured.
fn fullest(data_dir: &Path) -> Option<Fullest> {
    let mounts = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    let writable = local_mounts(&mounts).into_iter().filter(|mount| !mount.read_only).map(|mount| mount.at);
    let places = std::iter::once(data_dir.to_owned()).chain(writable.take(DISKS_MAX));
    places.filter_map(|at| Some(Fullest { used: used(&at)?, at })).max_by_key(|disk| disk.used)
}

fn used(at: &Path) -> Option<u16> {
    let disk = rustix::fs::statvfs(at).ok()?;
    let used = disk.f_blocks.checked_sub(disk.f_bfree)?;
    let all = used.saturating_add(disk.f_bavail);
    (all > 0).then(|| u16::try_from(u128::from(used) * 1_000 / u128::from(all)).unwrap_or(1_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fullest_is_at_least_as_full_as_the_one_of_data_dir() {
        let here = std::env::temp_dir();
        let (own, all) = (used(&here).expect("it is there"), fullest(&here).expect("one is there"));
        // Other processes may write meanwhile.
        assert!(own <= all.used + 20 && all.used <= 1_000, "{own} {all:?}");
        let mut disks = Disks::new(here, Fullness::default());
        disks.measure();
        assert!(disks.used.get() > 0);
        assert_eq!(used(Path::new("/nonexistent")), None);
        assert_eq!(used(Path::new("/proc")), None, "it has no blocks");
    }
}

//! Checks whether the disk of `data_dir` accepts writes.
//!
//! A node whose disk refuses writes looks healthy to others, but can do none of its work (Huang et al., "Gray failure",
//! HotOS 2017). So it reports the failure itself. `disks` measures how full the disks are, and
//! `cluster_core::recovery` decides what follows.

use super::{HostMetrics, Sensor};
use cluster_core::{
    membership::Sickness,
    text::{Text, catalogue::status},
};
use holdfast_common::reserve;
use holdfast_node::data_dir::{DISK_TRIAL, DISK_TRIAL_EVERY};
use std::{
    fs::File,
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// With less free space than this the Raft log can't grow.
const FREE_MIN: u64 = 16 * 1024 * 1024;
/// A disk that takes longer for a test write isn't fit for work either.
const SLOW: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct DiskCheck {
    data_dir: PathBuf,
    succeeded_at: Option<Instant>,
}

impl Sensor for DiskCheck {
    fn measure(&mut self, metrics: &mut HostMetrics) {
        metrics.sick = self.trouble();
    }
}

impl DiskCheck {
    /// Starts with the first test write done: an agent that starts has just written its identity there, and many agents
    /// may start at once.
    pub fn new(data_dir: PathBuf) -> Self {
        Self { data_dir, succeeded_at: Some(Instant::now()) }
    }

    /// Why the disk can't be used, if it can't. Blocks for as long as the disk does.
    pub fn trouble(&mut self) -> Option<Sickness> {
        let full = || full(&self.data_dir).map(|why| Sickness { why, stuck: false });
        full().or_else(|| self.write_failure().map(|why| Sickness { why, stuck: true }))
    }

    fn write_failure(&mut self) -> Option<Text> {
        // A failed test write is repeated at the next check.
        if self.succeeded_at.is_some_and(|at| at.elapsed() < DISK_TRIAL_EVERY) {
            return None;
        }
        let (mut tried, mut took) = self.trial();
        if tried.is_ok() && took >= SLOW {
            // One slow write may be due to a snapshot, or to a fault that is over.
            (tried, took) = self.trial();
        }
        self.succeeded_at = (tried.is_ok() && took < SLOW).then(Instant::now);
        if self.succeeded_at.is_some() {
            reserve::keep(&self.data_dir);
        }
        match tried {
            Err(error) => Some(status::DATA_DIR_UNWRITABLE.with(&[&error])),
            Ok(()) if took >= SLOW => Some(status::DATA_DIR_SLOW.with(&[&took.as_secs()])),
            Ok(()) => None,
        }
    }

    fn trial(&self) -> (io::Result<()>, Duration) {
        let began = Instant::now();
        let tried = write(&self.data_dir.join(DISK_TRIAL));
        (tried, began.elapsed())
    }
}

/// Overwrites the file in place, so that only its own block has to reach the disk.
fn write(trial: &Path) -> io::Result<()> {
    let mut file = File::options().create(true).truncate(false).write(true).mode(0o600).open(trial)?;
    file.write_all(b"holdfast tries this disk now and then\n")?;
    file.sync_data()
}

fn full(data_dir: &Path) -> Option<Text> {
    let disk = rustix::fs::statvfs(data_dir).ok()?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    (free < FREE_MIN).then(|| status::DATA_DIR_FULL.with(&[&(free >> 20)]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_refuses_writes_is_reported_until_it_accepts_one() {
        let directory = tempfile::tempdir().unwrap();
        let mut disk_check = DiskCheck { data_dir: directory.path().to_owned(), succeeded_at: None };
        std::fs::create_dir(directory.path().join(DISK_TRIAL)).unwrap();
        for _ in 0..2 {
            let sick = disk_check.trouble().expect("a directory can't be written to");
            assert!(sick.stuck && sick.why.contains("Is a directory"), "{sick:?}");
        }
        std::fs::remove_dir(directory.path().join(DISK_TRIAL)).unwrap();
        assert_eq!(disk_check.trouble(), None);
    }

    #[test]
    fn a_disk_that_cannot_be_measured_is_not_full() {
        assert_eq!(full(Path::new("/nonexistent")), None);
    }
}

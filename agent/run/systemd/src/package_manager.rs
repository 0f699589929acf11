//! Leaves a unit stopped while a package's scripts may work on its files.
//!
//! systemd doesn't say who has ordered a stop. So a stop is taken to be a package's if a package manager holds its lock.

use rustix::process::{Flock, FlockType, fcntl_getlk};
use std::{
    fs::File,
    time::{Duration, Instant},
};

/// The longest time that a unit is left stopped. A package manager may wait for an answer that nobody gives.
const STOPPED_FOR_MAX: Duration = Duration::from_mins(15);
/// A script may unpack and configure a package in two runs, with no lock in between.
const NEXT_RUN_WITHIN: Duration = Duration::from_secs(3);

/// apt holds the first lock also between its runs of dpkg.
const LOCKS: [&str; 4] = [
    "/var/lib/dpkg/lock-frontend",
    "/var/lib/dpkg/lock",
    "/var/lib/rpm/.rpm.lock",
    "/usr/lib/sysimage/rpm/.rpm.lock",
];

/// Whether dpkg or rpm is changing packages.
pub(crate) fn is_working() -> bool {
    LOCKS.into_iter().any(has_write_lock)
}

/// Only queries the lock. Taking it, however briefly, could make a package manager fail.
fn has_write_lock(path: &str) -> bool {
    let reader = Flock::from(FlockType::ReadLock);
    File::open(path).is_ok_and(|file| matches!(fcntl_getlk(&file, &reader), Ok(Some(_))))
}

/// A unit's stop by a package manager.
pub(crate) struct PackageStop {
    began_at: Instant,
    last_worked_at: Instant,
}

impl PackageStop {
    pub(crate) const fn new(now: Instant) -> Self {
        Self { began_at: now, last_worked_at: now }
    }

    /// Whether the unit's start is still left to the package.
    pub(crate) fn lasts(&mut self, now: Instant, is_working: bool) -> bool {
        if is_working {
            self.last_worked_at = now;
        }
        now - self.began_at < STOPPED_FOR_MAX && now - self.last_worked_at < NEXT_RUN_WITHIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_lasts_over_a_short_gap_between_two_runs() {
        let began = Instant::now();
        let mut stop = PackageStop::new(began);
        for (second, is_working, lasts) in
            [(60, true, true), (62, false, true), (63, true, true), (66, false, false)]
        {
            assert_eq!(stop.lasts(began + Duration::from_secs(second), is_working), lasts, "at {second} s");
        }
    }

    #[test]
    fn a_package_manager_that_hangs_does_not_keep_a_unit_stopped() {
        let began = Instant::now();
        assert!(!PackageStop::new(began).lasts(began + STOPPED_FOR_MAX, true));
    }

    #[test]
    fn a_file_that_is_left_over_is_no_lock() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(!has_write_lock(file.path().to_str().unwrap()));
    }
}

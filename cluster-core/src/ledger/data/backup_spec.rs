//! Where snapshots are written, and how long they are kept.

use crate::ledger::{Hook, Secret, is_default};
use serde::{Deserialize, Serialize};

/// The secret that is the password of a repository whose settings name none.
pub const BACKUP_PASSWORD: &str = "backup-password";
/// How many of a workload's newest snapshots are kept by default.
pub const KEEP_LAST: u32 = 12;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSpec {
    pub every_ms: u64,
    /// How many snapshots are kept.
    pub keep: u32,
    /// A directory that all nodes can reach, or `s3://BUCKET/PREFIX`.
    pub to: String,
    /// The password of the repository. `None`: the public one.
    pub password: Option<Secret>,
    /// Runs before each snapshot, to make the data consistent.
    pub before: Option<Hook>,
    /// Runs after each snapshot, also after one that failed.
    pub after: Option<Hook>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub keep_longer: KeepLonger,
    /// The operator has chosen to have no password. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_password: bool,
}

impl BackupSpec {
    /// Whether anyone can read the snapshots although nobody has chosen that. It was the default before 0.5.
    #[must_use]
    pub const fn lacks_password(&self) -> bool {
        self.password.is_none() && !self.no_password
    }

    /// Keeps each snapshot that `other` keeps, too.
    pub fn keep_as_long_as(&mut self, other: &Self) {
        let KeepLonger { hourly, daily, weekly, monthly, yearly } = other.keep_longer;
        let own = self.keep_longer;
        self.keep = self.keep.max(other.keep);
        self.keep_longer = KeepLonger {
            hourly: own.hourly.max(hourly),
            daily: own.daily.max(daily),
            weekly: own.weekly.max(weekly),
            monthly: own.monthly.max(monthly),
            yearly: own.yearly.max(yearly),
        };
    }
}

/// Snapshots that stay beside the last ones: the newest of each of the last hours, days and so on that have one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepLonger {
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    /// From feature level 6 on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub monthly: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub yearly: u32,
}

impl KeepLonger {
    /// For settings without `keep`.
    pub const USUAL: Self = Self { hourly: 0, daily: 7, weekly: 5, monthly: 6, yearly: 0 };
    /// The part of [`Self::USUAL`] that agents of 0.4 know.
    pub const USUAL_AT_LEVEL_5: Self = Self { monthly: 0, ..Self::USUAL };
}

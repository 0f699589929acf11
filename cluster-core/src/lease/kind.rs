//! The leases that an instance can run under. An epoch tells which one it belongs to, so a placement records the lease
//! that its guard watches.

use crate::ids::LeaseEpoch;
use core::time::Duration;

/// The length of the long lease. Voters assume it after a restart, so it is a constant and no setting.
pub const LONG_LEASE: Duration = Duration::from_millis(LONG_LEASE_MS);
pub const LONG_LEASE_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseKind {
    /// Lasts for `Timing::lease`, and is revoked as soon as its node is declared dead.
    Short,
    /// Lasts for `LONG_LEASE`, and is revoked only when its work is to start elsewhere.
    Long,
    /// The instance runs until it is stopped.
    None,
}

impl LeaseKind {
    #[must_use]
    pub const fn of(epoch: LeaseEpoch) -> Self {
        match epoch {
            LeaseEpoch::NONE => Self::None,
            epoch if epoch.is_long() => Self::Long,
            _ => Self::Short,
        }
    }
}

/// How long a lease of this epoch lasts, in a cluster whose short lease lasts for `short`.
#[must_use]
pub const fn length_of(epoch: LeaseEpoch, short: Duration) -> Duration {
    if epoch.is_long() { LONG_LEASE } else { short }
}

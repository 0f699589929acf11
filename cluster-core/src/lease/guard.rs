//! The guard's rules: whether a deadline in a deadline page applies to an instance, and when to kill the instance.
//!
//! Pages outlive agents: a page of an older epoch may lie beside the current one.
//! So a guard accepts only a deadline of its own epoch and boot, and never one further ahead than a lease. A damaged
//! page or a faulty writer can't grant more than the voters could.
//!
//! Mapping the page, arming timers and killing are elsewhere.

use crate::{
    ids::{BootId, LeaseEpoch},
    time::{Clocks, Instant},
};
use core::time::Duration;

/// How long before the deadline the kill begins: the time that the scheduler may need to carry it out.
pub const KILL_BEFORE: Duration = Duration::from_millis(100);

/// The content of a deadline page. All guards of a node share one page for each lease epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    pub epoch: LeaseEpoch,
    pub boot: BootId,
    pub deadline: Clocks,
}

/// The deadline that this page sets for an instance of the epoch and boot `own`. `None` if the page belongs to another
/// epoch or boot, or if the deadline has passed on either clock.
#[must_use]
pub fn accept(page: &Page, own: (LeaseEpoch, BootId), now: Clocks, lease: Duration) -> Option<Clocks> {
    if (page.epoch, page.boot) != own || page.deadline.is_over(now) {
        return None;
    }
    Some(page.deadline.min_each(now.after(lease)))
}

/// When the kill timer must fire, on CLOCK_BOOTTIME. CLOCK_MONOTONIC_RAW has no timers. If less time is left on it,
/// that time counts.
#[must_use]
pub fn kill_at(deadline: Clocks, now: Clocks) -> Instant {
    let left = deadline.boot.since(now.boot).min(deadline.raw.since(now.raw));
    now.boot + left.saturating_sub(KILL_BEFORE)
}

/// Whether enough time is left to start an instance under this deadline. With less, its guard would kill it or refuse
/// to start it at once, and the node would try again and again.
#[must_use]
pub fn has_room(deadline: Clocks, now: Clocks) -> bool {
    kill_at(deadline, now) >= now.boot + KILL_BEFORE
}

/// The limit of `isolation_grace`. With a longer grace, the time that is left of a healthy lease between two renewals
/// would look like its end.
#[must_use]
pub const fn longest_grace_ms(lease_ms: u64) -> u64 {
    lease_ms / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(2);
    const OWN: (LeaseEpoch, BootId) = (LeaseEpoch(7), BootId(1));

    fn at(boot: u64, raw: u64) -> Clocks {
        Clocks { boot: Instant::from_millis(boot), raw: Instant::from_millis(raw) }
    }

    fn page(epoch: u64, boot: u64, deadline: Clocks) -> Page {
        Page { epoch: LeaseEpoch(epoch), boot: BootId(boot), deadline }
    }

    #[test]
    fn only_a_page_of_the_same_epoch_and_boot_counts() {
        let now = at(1_000, 900);
        assert_eq!(accept(&page(7, 1, at(2_000, 1_900)), OWN, now, LEASE), Some(at(2_000, 1_900)));
        assert_eq!(accept(&page(8, 1, at(2_000, 1_900)), OWN, now, LEASE), None);
        assert_eq!(accept(&page(7, 2, at(2_000, 1_900)), OWN, now, LEASE), None);
    }

    #[test]
    fn a_deadline_is_over_when_either_clock_says_so() {
        assert_eq!(accept(&page(7, 1, at(2_000, 900)), OWN, at(1_000, 900), LEASE), None);
        assert_eq!(accept(&page(7, 1, at(1_000, 1_900)), OWN, at(1_000, 900), LEASE), None);
    }

    #[test]
    fn no_page_grants_more_than_a_lease() {
        let far = page(7, 1, at(90_000, 90_000));
        assert_eq!(accept(&far, OWN, at(1_000, 900), LEASE), Some(at(3_000, 2_900)));
    }

    #[test]
    fn the_kill_comes_before_the_nearer_deadline() {
        assert_eq!(kill_at(at(3_000, 2_900), at(1_000, 900)), Instant::from_millis(2_900));
        assert_eq!(kill_at(at(3_000, 1_900), at(1_000, 900)), Instant::from_millis(1_900));
        assert_eq!(kill_at(at(1_050, 950), at(1_000, 900)), Instant::from_millis(1_000));
    }

    #[test]
    fn nothing_starts_shortly_before_the_deadline() {
        assert!(has_room(at(1_200, 1_200), at(1_000, 1_000)));
        assert!(!has_room(at(1_200, 1_199), at(1_000, 1_000)));
    }
}

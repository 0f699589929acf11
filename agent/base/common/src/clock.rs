//! The only place that reads a clock for `cluster-core`. Also aligns the timers of this process to common ticks.

use cluster_core::{
    ids::BootId,
    time::{Clocks, Instant, WallTime},
};
use rustix::time::{ClockId, clock_gettime};
use std::{
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The interval of ticks while anything is under way. Timers that needn't be exact are aligned to ticks, because a
/// wake-up costs more than the work that is done then.
pub const TICK: Duration = Duration::from_millis(50);

fn read(id: ClockId) -> Instant {
    let t = clock_gettime(id);
    let seconds = u64::try_from(t.tv_sec).expect("monotonic clocks start at zero");
    let nanos = u64::try_from(t.tv_nsec).expect("the kernel keeps nanoseconds below a second");
    Instant::from_nanos(seconds * 1_000_000_000 + nanos)
}

/// Both clocks by which the holder of a lease judges its deadline.
#[must_use]
pub fn now() -> Clocks {
    Clocks { boot: read(ClockId::Boottime), raw: raw() }
}

/// `CLOCK_MONOTONIC_RAW`, the clock of the voters, the leader and all other state machines.
#[must_use]
pub fn raw() -> Instant {
    read(ClockId::MonotonicRaw)
}

/// A host's clock jumps if it differs by this much from a clock that only counts. Time services correct smaller
/// differences gradually.
pub const JUMP_MS: i64 = 1_000;

/// What is known of the host's clock.
#[derive(Debug)]
struct HostClock {
    /// By how much it is ahead of cluster time; 0 while the difference is small or unknown.
    ahead_ms: i64,
    /// Its difference to a clock that only counts, when `ahead_ms` was right. `None` in processes that don't follow it.
    offset_ms: Option<i64>,
}

static HOST: Mutex<HostClock> = Mutex::new(HostClock { ahead_ms: 0, offset_ms: None });

fn host() -> MutexGuard<'static, HostClock> {
    HOST.lock().unwrap_or_else(PoisonError::into_inner)
}

impl HostClock {
    /// By how much the clock is ahead if it has this offset now. Cluster time doesn't jump with it.
    const fn ahead_at(&self, offset_ms: i64) -> i64 {
        let Some(before) = self.offset_ms else { return self.ahead_ms };
        let jumped = offset_ms.saturating_sub(before);
        if jumped.abs() < JUMP_MS { self.ahead_ms } else { self.ahead_ms.saturating_add(jumped) }
    }
}

fn since_boot_ms() -> i64 {
    i64::try_from(read(ClockId::Boottime).as_millis()).unwrap_or(i64::MAX)
}

/// The difference between the host's clock and one that only counts, also while the host is suspended.
#[must_use]
pub fn host_offset_ms() -> i64 {
    let since_boot = since_boot_ms();
    host_wall_ms().saturating_sub(since_boot)
}

/// Cluster time, for display and for times that users set. `cluster::timekeeper` keeps it correct.
#[must_use]
pub fn wall() -> WallTime {
    let (since_boot, host_ms) = (since_boot_ms(), host_wall_ms());
    let ahead_ms = host().ahead_at(host_ms.saturating_sub(since_boot));
    WallTime(u64::try_from(host_ms.saturating_sub(ahead_ms)).unwrap_or_default())
}

/// The host's own time. Guards know no other, so their state files have it.
#[must_use]
pub fn host_wall() -> WallTime {
    WallTime(u64::try_from(host_wall_ms()).unwrap_or_default())
}

/// Cluster time for a time by the host's clock.
#[must_use]
pub fn from_host(at: WallTime) -> WallTime {
    WallTime(at.0.saturating_add_signed(host_ahead_ms().saturating_neg()))
}

/// The time of the host's own clock, in milliseconds since 1970.
#[must_use]
pub fn host_wall_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// By how much the host's clock is ahead of cluster time; 0 while the difference is small or unknown.
#[must_use]
pub fn host_ahead_ms() -> i64 {
    host().ahead_at(host_offset_ms())
}

pub fn set_host_ahead_ms(ahead_ms: i64) {
    let mut host = host();
    host.ahead_ms = ahead_ms;
    host.offset_ms = host.offset_ms.map(|_| host_offset_ms());
}

/// Keeps cluster time where it is when the host's clock jumps. Called at short intervals, so that small corrections
/// don't add up to a jump.
pub fn follow_host_clock() {
    let offset_ms = host_offset_ms();
    let mut host = host();
    *host = HostClock { ahead_ms: host.ahead_at(offset_ms), offset_ms: Some(offset_ms) };
}

/// How long until the first tick that is at least `wait` from now.
#[must_use]
pub fn until_tick(wait: Duration) -> Duration {
    static FIRST: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    until_tick_after(FIRST.elapsed(), wait)
}

fn until_tick_after(now: Duration, wait: Duration) -> Duration {
    let tick = TICK.as_nanos();
    let over = (now + wait).as_nanos() % tick;
    let missing = if over == 0 { 0 } else { tick - over };
    wait + Duration::from_nanos(u64::try_from(missing).expect("it is less than a tick"))
}

/// The kernel's boot id is missing or malformed.
#[derive(Debug, thiserror::Error)]
#[error("/proc/sys/kernel/random/boot_id: {0}; Holdfast needs /proc mounted to tell one boot from the next")]
pub struct NoBootId(String);

/// 64 bits of the kernel's random boot id.
pub fn boot_id() -> Result<BootId, NoBootId> {
    let text =
        std::fs::read_to_string("/proc/sys/kernel/random/boot_id").map_err(|e| NoBootId(e.to_string()))?;
    let digits: String = text.trim().chars().filter(|c| *c != '-').collect();
    let first = digits.get(..16).ok_or_else(|| NoBootId(format!("\"{}\" is too short", text.trim())))?;
    first.parse().map_err(|_| NoBootId(format!("\"{}\" is no id", text.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_tick_comes_after_the_wait_and_less_than_a_tick_later() {
        let ms = Duration::from_millis;
        for (now, wait, until) in
            [(0, 0, 0), (0, 1, 50), (10, 0, 40), (10, 40, 40), (10, 41, 90), (149, 100, 101)]
        {
            assert_eq!(until_tick_after(ms(now), ms(wait)), ms(until), "{wait} ms at {now} ms");
        }
        let until = until_tick(TICK);
        assert!(until >= TICK && until < 2 * TICK);
    }

    #[test]
    fn cluster_time_doesnt_jump_with_the_hosts_clock() {
        let right = HostClock { ahead_ms: 0, offset_ms: Some(5_000) };
        assert_eq!([5_900, 8_000, 0].map(|offset_ms| right.ahead_at(offset_ms)), [0, 3_000, -5_000]);
        let wrong = HostClock { ahead_ms: 7_000, offset_ms: Some(12_000) };
        assert_eq!(wrong.ahead_at(5_000), 0, "it is corrected");
        assert_eq!(HostClock { ahead_ms: 7_000, offset_ms: None }.ahead_at(5_000), 7_000);
    }

    #[test]
    fn clocks_go_forward_and_the_boot_id_stays() {
        let before = now();
        let after = now();
        assert!(before.boot <= after.boot && before.raw <= after.raw);
        assert_eq!(boot_id().expect("/proc is mounted").0, boot_id().expect("/proc is mounted").0);
    }
}

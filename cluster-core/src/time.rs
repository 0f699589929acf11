//! Types for time. The caller reads the clocks; this crate never does.

use crate::text::{Text, catalogue::records};
use core::{
    ops::{Add, Sub},
    time::Duration,
};
use serde::{Deserialize, Serialize};

/// Nanoseconds on one monotonic clock, since an origin that the caller owns. Instants of different clocks, hosts or
/// boots must never be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Instant(u64);

impl Instant {
    pub const ZERO: Self = Self(0);

    #[must_use]
    pub const fn from_nanos(ns: u64) -> Self {
        Self(ns)
    }

    #[must_use]
    pub const fn from_millis(ms: u64) -> Self {
        Self(ms * 1_000_000)
    }

    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Zero if `earlier` is later than `self`.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// The distance between two instants, whichever is earlier.
    #[must_use]
    pub const fn apart(self, other: Self) -> Duration {
        Duration::from_nanos(self.0.abs_diff(other.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, d: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    /// Saturates at the origin.
    fn sub(self, d: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Formats a duration for people, in at most two units: `870 ms`, `2.01 s`, `15 s`, `5 min`, `2 h 5 min`, `4 d 3 h`.
#[must_use]
pub fn span(ms: u64) -> String {
    span_in(
        ms,
        &Units {
            ms: "ms",
            seconds: "s",
            minutes: "min",
            minutes_before_seconds: "min",
            hours: "h",
            days: "d",
        },
    )
}

/// The names of the units of time in one language.
pub struct Units {
    pub ms: &'static str,
    pub seconds: &'static str,
    pub minutes: &'static str,
    pub minutes_before_seconds: &'static str,
    pub hours: &'static str,
    pub days: &'static str,
}

/// As [`span`], with other names for the units.
#[must_use]
pub fn span_in(ms: u64, units: &Units) -> String {
    let two = |big: u64, big_unit: &str, small: u64, small_unit: &str| match small {
        0 => format!("{big} {big_unit}"),
        _ => format!("{big} {big_unit} {small} {small_unit}"),
    };
    let (seconds, minutes, hours, days) = (ms / 1_000, ms / 60_000, ms / 3_600_000, ms / 86_400_000);
    match ms {
        0..1_000 => format!("{ms} {}", units.ms),
        1_000..10_000 if ms % 1_000 < 10 => format!("{seconds} {}", units.seconds),
        1_000..10_000 => format!("{seconds}.{:02} {}", ms % 1_000 / 10, units.seconds),
        10_000..60_000 => format!("{seconds} {}", units.seconds),
        60_000..600_000 if seconds % 60 > 0 => {
            two(minutes, units.minutes_before_seconds, seconds % 60, units.seconds)
        }
        60_000..3_600_000 => format!("{minutes} {}", units.minutes),
        3_600_000..86_400_000 => two(hours, units.hours, minutes % 60, units.minutes),
        _ => two(days, units.days, hours % 24, units.hours),
    }
}

/// A point in time for people, in UTC: `2026-12-23 20:39:47`.
#[must_use]
pub fn date_and_time(at: WallTime) -> String {
    let at = i64::try_from(at.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    at.unwrap_or(jiff::Timestamp::MAX).strftime("%Y-%m-%d %H:%M:%S").to_string()
}

/// As [`date_and_time`], with the date only once: `2026-12-23 20:39:47 to 20:40:33 UTC`.
#[must_use]
pub fn from_to(from: WallTime, to: WallTime) -> Text {
    let (from, to) = (date_and_time(from), date_and_time(to));
    let to = match (from.split_once(' '), to.split_once(' ')) {
        (Some((day, _)), Some((same, time))) if day == same => time.to_owned(),
        _ => to,
    };
    records::TIME_RANGE.with(&[&from, &to])
}

/// Like [`span`], for a [`Duration`].
#[must_use]
pub fn span_of(duration: Duration) -> String {
    span(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// One reading of the two clocks that a lease is measured by. A deadline has passed when either clock reaches it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clocks {
    /// `CLOCK_BOOTTIME`: goes on while the host is suspended.
    pub boot: Instant,
    /// `CLOCK_MONOTONIC_RAW`: not slewed by time synchronisation.
    pub raw: Instant,
}

impl Clocks {
    /// This reading, `d` later.
    #[must_use]
    pub fn after(self, d: Duration) -> Self {
        Self { boot: self.boot + d, raw: self.raw + d }
    }

    /// For a deadline: whether either clock has reached it.
    #[must_use]
    pub fn is_over(self, now: Self) -> bool {
        now.boot >= self.boot || now.raw >= self.raw
    }

    /// The earlier of two deadlines, clock by clock.
    #[must_use]
    pub fn min_each(self, other: Self) -> Self {
        Self { boot: self.boot.min(other.boot), raw: self.raw.min(other.raw) }
    }
}

/// Milliseconds since 1970 in UTC, by a host's wall clock. Leases never depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WallTime(pub u64);

impl WallTime {
    /// Zero if `earlier` is later than `self`.
    #[must_use]
    pub const fn since_ms(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_have_a_useful_precision() {
        for (ms, expected) in [
            (0, "0 ms"),
            (870, "870 ms"),
            (2_010, "2.01 s"),
            (12_900, "12 s"),
            (61_000, "1 min 1 s"),
            (754_000, "12 min"),
            (7_500_000, "2 h 5 min"),
            (86_400_000, "1 d"),
        ] {
            assert_eq!(span(ms), expected);
        }
    }
}

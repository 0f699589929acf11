//! Turns the kernel's sums, which only grow, into rates and recent events.

use cluster_core::metrics::RECENT_SECONDS;
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// How much a sum has grown between two readings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Increase {
    pub by: u64,
    pub within: Duration,
}

impl Increase {
    pub fn per_second(self) -> f64 {
        self.by as f64 / self.within.as_secs_f64()
    }

    /// The share of the time, if the sum counts time and `second` is its value for one second.
    pub fn percent_of_time(self, second: f64) -> f64 {
        (self.per_second() * 100.0 / second).min(100.0)
    }
}

/// A sum that is read repeatedly.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter(Option<(Instant, u64)>);

impl Counter {
    /// The growth since the last reading. `None` at the first one, and after the sum began anew.
    pub fn read(&mut self, now: Instant, total: u64) -> Option<Increase> {
        let (then, before) = self.0.replace((now, total))?;
        let within = now.saturating_duration_since(then);
        let by = total.checked_sub(before)?;
        (!within.is_zero()).then_some(Increase { by, within })
    }

    pub fn per_second(&mut self, now: Instant, total: u64) -> Option<f64> {
        self.read(now, total).map(Increase::per_second)
    }
}

/// Counts the events of the last `RECENT_SECONDS`.
#[derive(Debug, Default)]
pub struct Recent {
    total: Option<u64>,
    /// When events were noticed, and how many.
    events: VecDeque<(Instant, u64)>,
}

/// Events noticed in such a period are stored as one.
const TOGETHER: Duration = Duration::from_secs(RECENT_SECONDS / 60);

impl Recent {
    /// The events in the last `RECENT_SECONDS`, but not those before the first reading. `total` is their number since
    /// some time in the past.
    pub fn read(&mut self, now: Instant, total: u64) -> f64 {
        let before = self.total.replace(total).unwrap_or(total);
        // After a reset, all events are new.
        let new = total.checked_sub(before).unwrap_or(total);
        let period = Duration::from_secs(RECENT_SECONDS);
        while self.events.front().is_some_and(|(at, _)| now.saturating_duration_since(*at) >= period) {
            self.events.pop_front();
        }
        if new > 0 {
            match self.events.back_mut() {
                Some((at, count)) if now.saturating_duration_since(*at) < TOGETHER => {
                    *count = count.saturating_add(new);
                }
                _ => self.events.push_back((now, new)),
            }
        }
        self.events.iter().map(|(_, count)| *count).fold(0, u64::saturating_add) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_rate_needs_two_readings_of_the_same_sum() {
        let (mut counter, now) = (Counter::default(), Instant::now());
        assert_eq!(counter.per_second(now, 100), None);
        assert_eq!(counter.per_second(now + 2 * SECOND, 110), Some(5.0));
        assert_eq!(counter.per_second(now + 2 * SECOND, 120), None, "no time has passed");
        assert_eq!(counter.per_second(now + 3 * SECOND, 5), None, "it began anew");
        assert_eq!(counter.per_second(now + 4 * SECOND, 6), Some(1.0));
    }

    #[test]
    fn events_count_for_five_minutes() {
        let (mut recent, now) = (Recent::default(), Instant::now());
        let mut read = |second: u64, total| recent.read(now + Duration::from_secs(second), total);
        assert_eq!(read(0, 18), 0.0);
        assert_eq!(read(1, 20), 2.0);
        assert_eq!(read(2, 21), 3.0, "stored with those before");
        assert_eq!(read(100, 22), 4.0);
        assert_eq!(read(300, 22), 4.0);
        assert_eq!(read(301, 22), 1.0);
        assert_eq!(read(302, 2), 3.0, "the sum began anew");
        assert_eq!(read(1_000, 2), 0.0);
    }

    #[test]
    fn the_history_is_bounded() {
        let (mut recent, now) = (Recent::default(), Instant::now());
        for second in 0..2_000 {
            recent.read(now + Duration::from_secs(second), second);
        }
        assert!(recent.events.len() <= 60, "{}", recent.events.len());
    }
}

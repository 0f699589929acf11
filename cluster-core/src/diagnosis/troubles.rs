//! Finds trouble in what a node measures of its host: a value beyond its limit for long enough.
//!
//! The limits are those at which a host no longer works well, whatever is usual for it. What is only unusual is found by
//! comparison with the past, which isn't here. Users' own limits are rules of alerting.

use super::{Sign, SignKind};
use crate::{
    ledger::Cause,
    metrics::{Metric, Worse},
    text::{Text, catalogue::signs},
    time::{Instant, WallTime},
};
use core::{ops::Range, time::Duration};
use std::collections::BTreeMap;

/// One measured value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measured<'a> {
    pub metric: Metric,
    /// The device, mount point or interface; empty for the whole host.
    pub of: &'a str,
    pub value: f64,
}

struct Limit {
    metric: Metric,
    /// Trouble begins at this value, and ends beyond the second one.
    from: f64,
    to: f64,
    /// How long the value must be beyond the limit. `None`: the value counts the events of the last minutes, and each
    /// event is a trouble of its own that ends at once.
    after: Option<Duration>,
    cause: Cause,
    weight: u8,
    text: fn(of: &str, value: f64) -> Text,
}

/// Trouble ends after this time without it, so that a value around its limit is one trouble.
const ENDS_AFTER: Duration = Duration::from_secs(5);
/// The most troubles at a time; further ones aren't noticed.
const TROUBLES_MAX: usize = 64;
/// At this age, a change of a link that wasn't reversed is a lasting trouble: the link may still be down.
const LINK_CHANGE_SHOWN: Range<Duration> = Duration::from_secs(15)..Duration::from_mins(2);
/// Enough for an alert, but weak as the cause of a later failure.
const LINK_WEIGHT: u8 = 70;

const fn seconds(seconds: u64) -> Option<Duration> {
    Some(Duration::from_secs(seconds))
}

const LIMITS: [Limit; 19] = [
    Limit {
        metric: Metric::AgentDelay,
        from: 60.0,
        to: 30.0,
        after: seconds(2),
        cause: Cause::CpuStarved,
        weight: 85,
        text: |_, value| signs::CPU_WAIT.with(&[&format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::Memory,
        from: 97.0,
        to: 93.0,
        after: seconds(1),
        cause: Cause::OutOfMemory,
        weight: 82,
        text: |_, value| signs::MEMORY_FULL.with(&[&format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::MemoryPressureFull,
        from: 30.0,
        to: 10.0,
        after: seconds(2),
        cause: Cause::OutOfMemory,
        weight: 82,
        text: |_, value| signs::MEMORY_WAIT.with(&[&format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::OomKills,
        from: 1.0,
        to: 0.0,
        after: None,
        cause: Cause::OutOfMemory,
        // Most such processes have reached the limit of their own container.
        weight: 45,
        text: |_, _| signs::MEMORY_KILL.text(),
    },
    Limit {
        metric: Metric::Disk,
        from: 99.5,
        to: 98.0,
        after: seconds(0),
        cause: Cause::DiskFull,
        weight: 88,
        text: |of, _| signs::DISK_FULL.with(&[&of]),
    },
    Limit {
        metric: Metric::DiskInodes,
        from: 99.5,
        to: 98.0,
        after: seconds(0),
        cause: Cause::DiskFull,
        weight: 88,
        text: |of, _| signs::INODES_FULL.with(&[&of]),
    },
    Limit {
        metric: Metric::DiskReadOnly,
        from: 1.0,
        to: 0.0,
        after: seconds(0),
        cause: Cause::DiskFailing,
        weight: 90,
        text: |of, _| signs::READ_ONLY.with(&[&of]),
    },
    Limit {
        metric: Metric::DiskErrors,
        from: 1.0,
        to: 0.0,
        after: seconds(0),
        cause: Cause::DiskFailing,
        weight: 88,
        text: |of, value| signs::DISK_ERRORS.with(&[&of, &format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::DiskLatency,
        from: 500.0,
        to: 200.0,
        after: seconds(2),
        cause: Cause::DiskSlow,
        weight: 85,
        text: |of, value| signs::DISK_LATENCY.with(&[&of, &format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::CpuSteal,
        from: 40.0,
        to: 20.0,
        after: seconds(3),
        cause: Cause::CpuStarved,
        weight: 85,
        text: |_, value| signs::CPU_STEAL.with(&[&format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::TcpRetransmits,
        from: 10.0,
        to: 4.0,
        after: seconds(1),
        cause: Cause::NetworkLossy,
        weight: 82,
        text: |_, value| signs::RETRANSMITS.with(&[&format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::NetworkErrors,
        from: 50.0,
        to: 5.0,
        after: seconds(2),
        cause: Cause::NetworkLossy,
        weight: 85,
        text: |of, value| signs::NETWORK_ERRORS.with(&[&of, &format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::NetworkCarrierChanges,
        from: 1.0,
        to: 0.0,
        after: None,
        cause: Cause::Partitioned,
        weight: 80,
        text: |of, _| signs::LINK_CHANGED.with(&[&of]),
    },
    Limit {
        metric: Metric::NetworkCarrierChanges,
        from: 6.0,
        to: 6.0,
        after: seconds(0),
        cause: Cause::Partitioned,
        weight: LINK_WEIGHT,
        text: |of, _| signs::LINK_FLAPS.with(&[&of]),
    },
    Limit {
        metric: Metric::Conntrack,
        from: 99.0,
        to: 95.0,
        after: seconds(1),
        cause: Cause::NetworkLossy,
        weight: 85,
        text: |_, _| signs::CONNTRACK_FULL.text(),
    },
    Limit {
        metric: Metric::OpenFiles,
        from: 98.0,
        to: 95.0,
        after: seconds(1),
        cause: Cause::Unknown,
        weight: 0,
        text: |_, value| signs::OPEN_FILES.with(&[&format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::Tasks,
        from: 98.0,
        to: 95.0,
        after: seconds(1),
        cause: Cause::Unknown,
        weight: 0,
        text: |_, value| signs::THREADS.with(&[&format!("{value:.0}")]),
    },
    Limit {
        metric: Metric::EccUncorrected,
        from: 1.0,
        to: 0.0,
        after: seconds(0),
        cause: Cause::HardwareFailing,
        weight: 88,
        text: |_, _| signs::MEMORY_ERROR.text(),
    },
    Limit {
        metric: Metric::Temperature,
        from: 98.0,
        to: 93.0,
        after: seconds(3),
        cause: Cause::HardwareFailing,
        weight: 82,
        text: |of, value| signs::TEMPERATURE.with(&[&of, &format!("{value:.0}")]),
    },
];

#[derive(Debug)]
struct State {
    /// Since when the value is beyond its limit.
    over: Instant,
    begun: WallTime,
    /// When it was last beyond its limit.
    latest: Instant,
    sign: Option<Sign>,
}

/// The troubles of one host, by limit and device.
#[derive(Debug, Default)]
pub struct Troubles {
    states: BTreeMap<(usize, String), State>,
    /// The last values that count events.
    counts: BTreeMap<(usize, String), f64>,
}

impl Troubles {
    /// Judges the values of one measurement. What isn't measured this time stays as it is. Returns the signs that have
    /// begun or ended.
    pub fn step<'a>(
        &mut self,
        now: Instant,
        wall: WallTime,
        values: impl IntoIterator<Item = Measured<'a>>,
    ) -> Vec<Sign> {
        let mut changes = Vec::new();
        for Measured { metric, of, value } in values {
            for (i, limit) in LIMITS.iter().enumerate().filter(|(_, limit)| limit.metric == metric) {
                self.judge(now, wall, (i, limit), of, value, &mut changes);
            }
        }
        changes
    }

    fn judge(
        &mut self,
        now: Instant,
        wall: WallTime,
        (i, limit): (usize, &Limit),
        of: &str,
        value: f64,
        changes: &mut Vec<Sign>,
    ) {
        let key = (i, of.to_owned());
        let sign = |at: WallTime, until: Option<WallTime>| Sign {
            kind: SignKind::Trouble,
            at,
            until,
            cause: limit.cause,
            weight: limit.weight,
            subject: of.to_owned(),
            text: (limit.text)(of, value),
        };
        let Some(after) = limit.after else {
            if self.counts.len() < TROUBLES_MAX || self.counts.contains_key(&key) {
                let before = self.counts.insert(key.clone(), value).unwrap_or_default();
                changes.extend((value > before).then(|| sign(wall, Some(wall))));
                if limit.metric == Metric::NetworkCarrierChanges {
                    let has_toggled = (value - before) % 2.0 >= 1.0;
                    let lasting = |at| Sign { weight: LINK_WEIGHT, ..sign(at, None) };
                    changes.extend(self.follow_link(now, wall, key, has_toggled, lasting));
                }
            }
            return;
        };
        let is_at = |bound: f64| match limit.metric.worse() {
            Worse::Higher => value >= bound,
            Worse::Lower => value <= bound,
        };
        let over = is_at(limit.from);
        let is_known = self.states.contains_key(&key);
        if !is_known && (!over || self.states.len() >= TROUBLES_MAX) {
            return;
        }
        let new = || State { over: now, begun: wall, latest: now, sign: None };
        let state = self.states.entry(key.clone()).or_insert_with(new);
        if over || (state.sign.is_some() && limit.from != limit.to && value != limit.to && is_at(limit.to)) {
            state.latest = now;
            if state.sign.is_none() && now.since(state.over) >= after {
                let sign = sign(state.begun, None);
                state.sign = Some(sign.clone());
                changes.push(sign);
            }
        } else if state.sign.is_none() || now.since(state.latest) >= ENDS_AFTER {
            let ended = self.states.remove(&key).and_then(|state| state.sign);
            changes.extend(ended.map(|sign| Sign { until: Some(wall), ..sign }));
        }
    }

    /// Distinguishes a link that blinked from one that stays in its new state. Returns the sign that begins or ends.
    fn follow_link(
        &mut self,
        now: Instant,
        wall: WallTime,
        key: (usize, String),
        has_toggled: bool,
        lasting: impl Fn(WallTime) -> Sign,
    ) -> Option<Sign> {
        let Some(state) = self.states.get_mut(&key) else {
            if has_toggled && self.states.len() < TROUBLES_MAX {
                self.states.insert(key, State { over: now, begun: wall, latest: now, sign: None });
            }
            return None;
        };
        let age = now.since(state.over);
        if has_toggled || age >= LINK_CHANGE_SHOWN.end {
            return self.states.remove(&key)?.sign.map(|sign| Sign { until: Some(wall), ..sign });
        }
        let begins = state.sign.is_none() && age >= LINK_CHANGE_SHOWN.start;
        begins.then(|| state.sign.insert(lasting(state.begun)).clone())
    }

    /// The troubles that last.
    pub fn lasting(&self) -> impl Iterator<Item = &Sign> {
        self.states.values().filter_map(|state| state.sign.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a value a second, and returns what begins and ends: second, cause, whether it ended.
    fn play(metric: Metric, values: &[f64]) -> Vec<(u64, Cause, bool)> {
        let mut troubles = Troubles::default();
        let mut told = Vec::new();
        for (second, value) in (0..).zip(values) {
            let ms = second * 1_000;
            let value = [Measured { metric, of: "sda", value: *value }];
            for sign in troubles.step(Instant::from_millis(ms), WallTime(ms), value) {
                told.push((second, sign.cause, sign.until.is_some()));
            }
        }
        told
    }

    #[test]
    fn trouble_begins_after_its_time_and_ends_once_it_is_over_for_a_while() {
        let mut values = vec![10.0, 900.0, 900.0, 900.0, 900.0, 300.0, 300.0];
        values.extend([20.0; 8]);
        let slow = Cause::DiskSlow;
        assert_eq!(play(Metric::DiskLatency, &values), [(3, slow, false), (11, slow, true)]);
    }

    #[test]
    fn a_short_peak_is_no_trouble() {
        assert_eq!(play(Metric::DiskLatency, &[10.0, 900.0, 10.0, 900.0, 900.0, 10.0, 10.0]), []);
        assert_eq!(play(Metric::TcpRetransmits, &[50.0, 0.0, 0.0, 30.0, 0.0]), []);
    }

    #[test]
    fn each_event_is_told_once_and_is_over_at_once() {
        let cut = Cause::Partitioned;
        let events = [0.0, 1.0, 1.0, 1.0, 3.0, 3.0, 2.0, 0.0, 0.0, 1.0];
        assert_eq!(
            play(Metric::NetworkCarrierChanges, &events),
            [(1, cut, true), (4, cut, true), (9, cut, true)]
        );
    }

    #[test]
    fn a_link_that_flaps_or_stays_down_is_a_lasting_trouble() {
        for (changes, expected) in [(2.0, None), (4.0, None), (1.0, Some(16)), (6.0, Some(2))] {
            let mut values = vec![0.0, 1.0];
            values.extend([changes; 30]);
            let lasting = play(Metric::NetworkCarrierChanges, &values).into_iter().find(|(.., ended)| !ended);
            assert_eq!(lasting.map(|(second, ..)| second), expected, "{changes}");
        }
    }

    #[test]
    fn a_full_disk_is_noticed_at_once_and_names_its_mount() {
        let mut troubles = Troubles::default();
        let full = |value| [Measured { metric: Metric::Disk, of: "/srv", value }];
        let found = troubles.step(Instant::ZERO, WallTime(5), full(100.0));
        assert_eq!((found[0].cause, found[0].text.as_str()), (Cause::DiskFull, "/srv has no space left"));
        assert_eq!(troubles.lasting().count(), 1);
        assert_eq!(troubles.step(Instant::from_millis(9_000), WallTime(9), full(97.0)).len(), 1);
        assert_eq!(troubles.lasting().count(), 0);
    }
}

//! Compares a replica with the others.

use crate::median::median;
use std::collections::BTreeMap;

/// With fewer replicas, there is no telling which one is odd.
pub const MIN_PEERS: usize = 3;
/// How much larger the standard deviation of normal values is than their median distance from the median.
const SIGMA_PER_MAD: f64 = 1.4826;
/// In this time, a lasting difference becomes usual for 63 %.
const ACCEPT_MS: f64 = 86_400_000.0;
/// Larger differences are all the same, so that sums stay finite.
const MAX_VALUE: f64 = 1e300;
/// A replica without values for so long is forgotten.
const FORGET_MS: i64 = 86_400_000;

/// When a replica is an outlier.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PeerSettings {
    /// How many standard deviations from the median are too far.
    pub max_distance: f64,
    /// Differences below this share of the median are never too large.
    pub min_share: f64,
    /// Differences below this are never too large, in the unit of the metric.
    pub min_difference: f64,
    /// How much longer a replica has to be too far from the others than near them.
    pub min_duration_ms: i64,
}

impl Default for PeerSettings {
    fn default() -> PeerSettings {
        PeerSettings { max_distance: 5.0, min_share: 0.25, min_difference: 0.0, min_duration_ms: 300_000 }
    }
}

/// A replica that differs from the others.
#[derive(Clone, Debug, PartialEq)]
pub struct Outlier<Id> {
    pub id: Id,
    pub value: f64,
    /// The median of all replicas, moved by what is usual for this one.
    pub expected: f64,
    /// Since when it differs.
    pub since_ms: i64,
}

/// Compares one metric of several replicas over time.
///
/// A replica that always differs, for instance the leader of a database, is reported at first, and accepted after
/// about a day.
#[derive(Clone, Debug)]
pub struct Peers<Id> {
    settings: PeerSettings,
    members: BTreeMap<Id, Member>,
}

#[derive(Clone, Debug)]
struct Member {
    /// Its usual difference from the median.
    usual: f64,
    /// Grows while it is too far from the others, and shrinks while it is near them.
    odd_ms: i64,
    since_ms: Option<i64>,
    is_outlier: bool,
    seen_ms: i64,
}

impl<Id: Ord + Clone> Peers<Id> {
    #[must_use]
    pub fn new(settings: PeerSettings) -> Peers<Id> {
        Peers { settings, members: BTreeMap::new() }
    }

    /// Compares the current values of all replicas. Returns those that have differed for long enough.
    ///
    /// Values that aren't finite are ignored. With fewer than three others, nothing is an outlier.
    pub fn observe(&mut self, at_ms: i64, values: &[(Id, f64)]) -> Vec<Outlier<Id>> {
        self.members.retain(|_, member| at_ms.saturating_sub(member.seen_ms) < FORGET_MS);
        let known: Vec<&(Id, f64)> = values.iter().filter(|(_, value)| value.is_finite()).collect();
        if known.len() < MIN_PEERS {
            return Vec::new();
        }
        let middle = median(&mut known.iter().map(|(_, value)| *value).collect::<Vec<_>>());
        let spread = median(&mut known.iter().map(|(_, value)| (value - middle).abs()).collect::<Vec<_>>());
        let limit = (self.settings.max_distance * SIGMA_PER_MAD * spread)
            .max(self.settings.min_share * middle.abs())
            .max(self.settings.min_difference);
        let mut outliers = Vec::new();
        for (id, value) in known {
            let member = self.members.entry(id.clone()).or_insert(Member {
                usual: 0.0,
                odd_ms: 0,
                since_ms: None,
                is_outlier: false,
                seen_ms: at_ms,
            });
            let difference = (value - middle).clamp(-MAX_VALUE, MAX_VALUE);
            let is_far = (difference - member.usual).abs() > limit && difference.abs() > limit;
            member.update(at_ms, difference, is_far, self.settings.min_duration_ms);
            if let Some(since_ms) = member.since_ms.filter(|_| member.is_outlier) {
                outliers.push(Outlier {
                    id: id.clone(),
                    value: *value,
                    expected: middle + member.usual,
                    since_ms,
                });
            }
        }
        outliers
    }
}

impl Member {
    fn update(&mut self, at_ms: i64, difference: f64, is_far: bool, min_duration_ms: i64) {
        // A gap says nothing about the time in between, so that no two values alone make an outlier.
        let elapsed = at_ms.saturating_sub(self.seen_ms).clamp(0, min_duration_ms / 3);
        self.seen_ms = self.seen_ms.max(at_ms);
        self.usual += (difference - self.usual) * (elapsed as f64 / ACCEPT_MS).min(1.0);
        self.odd_ms = (self.odd_ms + if is_far { elapsed } else { -elapsed }).clamp(0, min_duration_ms);
        if is_far {
            self.since_ms.get_or_insert(at_ms);
        }
        if self.odd_ms == min_duration_ms && is_far {
            self.is_outlier = true;
        } else if self.odd_ms == 0 && !is_far {
            (self.is_outlier, self.since_ms) = (false, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;

    /// The outliers after each minute, by their place.
    fn run(minutes: i64, values: impl Fn(i64) -> Vec<f64>) -> Vec<Vec<usize>> {
        let mut peers = Peers::new(PeerSettings::default());
        let observe = |minute| {
            let values: Vec<(usize, f64)> = values(minute).into_iter().enumerate().collect();
            peers.observe(minute * MINUTE, &values).into_iter().map(|outlier| outlier.id).collect()
        };
        (0..minutes).map(observe).collect()
    }

    #[test]
    fn a_lasting_difference_is_an_outlier_until_it_ends() {
        let found = run(60, |minute| vec![20.0, 21.0, if (10..30).contains(&minute) { 95.0 } else { 19.0 }]);
        let odd: Vec<usize> = (0..60).filter(|minute| found[*minute] == [2]).collect();
        assert_eq!((odd[0], odd.len()), (14, 20));
        assert!(found.iter().all(|outliers| outliers.is_empty() || outliers == &[2]));
    }

    #[test]
    fn single_odd_values_are_no_outliers() {
        let found = run(600, |minute| vec![20.0, 21.0, if minute % 3 == 0 { 95.0 } else { 19.0 }]);
        assert!(found.iter().all(Vec::is_empty));
    }

    #[test]
    fn similar_replicas_and_halves_are_no_outliers() {
        assert!(run(100, |_| vec![100.0, 100.0, 110.0, 100.0]).iter().all(Vec::is_empty));
        assert!(run(100, |_| vec![10.0, 10.0, 90.0, 90.0]).iter().all(Vec::is_empty));
        assert!(run(100, |_| vec![0.0, 0.0, 0.0]).iter().all(Vec::is_empty));
    }

    #[test]
    fn two_replicas_cannot_be_judged() {
        assert!(run(100, |_| vec![10.0, 90.0]).iter().all(Vec::is_empty));
        assert!(run(100, |_| vec![10.0, 90.0, f64::NAN]).iter().all(Vec::is_empty));
    }

    #[test]
    fn a_lasting_difference_is_accepted_after_days_but_a_new_one_is_not() {
        let day = 24 * 60;
        let found =
            run(8 * day, |minute| vec![20.0, 21.0, if minute < 7 * day { 60.0 } else { 200.0 }, 20.0]);
        assert_eq!(found[60], [2]);
        assert!(found[3 * day as usize..7 * day as usize].iter().all(Vec::is_empty));
        assert_eq!(found[7 * day as usize + 10], [2]);
    }
}

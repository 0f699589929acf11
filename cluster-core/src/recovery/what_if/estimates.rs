//! How long the steps of a recovery take: as observed in this cluster, or else what is usual.

use crate::{
    ledger::{Ledger, Method, Subject, Workload},
    timing::Timing,
};
use std::collections::BTreeMap;

/// Losses that the detection time is derived from, newest first.
const LOSSES: usize = 9;
/// A slower detection wasn't that of a lost host: an agent was down until `agent_timeout`.
const DETECTED_WITHIN_MS: u64 = 15_000;
/// The time of a start without any observation.
const USUAL_START_MS: u64 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    pub ms: u64,
    /// Measured in this cluster, and not just what is usual.
    pub observed: bool,
}

pub fn detection(ledger: &Ledger, timing: &Timing) -> Estimate {
    let lost =
        ledger.failures.values().rev().filter(|failure| {
            matches!(failure.subject, Subject::Node(_)) && failure.method == Method::Heartbeat
        });
    let times = lost.map(|failure| failure.declared_at.since_ms(failure.last_seen_at));
    let times: Vec<u64> = times.filter(|ms| *ms <= DETECTED_WITHIN_MS).take(LOSSES).collect();
    median(times).unwrap_or_else(|| {
        let silence = (timing.suspect_floor + timing.suspect_ceiling) / 2;
        let usual = silence + timing.opinion + timing.cut_coalesce;
        Estimate { ms: u64::try_from(usual.as_millis()).unwrap_or(u64::MAX), observed: false }
    })
}

fn median(mut times: Vec<u64>) -> Option<Estimate> {
    times.sort_unstable();
    times.get(times.len() / 2).map(|ms| Estimate { ms: *ms, observed: true })
}

/// How long instances take from their placement until they serve.
pub struct Starts {
    by_workload: BTreeMap<String, Estimate>,
    usual: Estimate,
}

impl Starts {
    /// From the last rehearsal, which includes a recovery from a crash. Otherwise from the instances that serve now and weren't
    /// restarted since.
    pub fn of(ledger: &Ledger) -> Self {
        let observed = |workload: &Workload| {
            if let Some(ms) = workload.rehearsals.as_ref().and_then(|known| known.start_ms) {
                return Some(Estimate { ms, observed: true });
            }
            let placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
            let times = placed.filter(|placement| placement.restarts == 0).filter_map(|placement| {
                Some(placement.serves_since(workload.spec_of(placement))?.since_ms(placement.placed_at))
            });
            median(times.collect())
        };
        let by_workload: BTreeMap<String, Estimate> =
            ledger.workloads.iter().filter_map(|(name, w)| Some((name.clone(), observed(w)?))).collect();
        let usual = median(by_workload.values().map(|estimate| estimate.ms).collect());
        let usual = Estimate { ms: usual.map_or(USUAL_START_MS, |usual| usual.ms), observed: false };
        Self { by_workload, usual }
    }

    pub fn get(&self, workload: &str) -> Estimate {
        self.by_workload.get(workload).copied().unwrap_or(self.usual)
    }
}

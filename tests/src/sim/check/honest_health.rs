//! Promise 11: the cluster doesn't look healthy for a minute while the clients of a service get no answer.
//!
//! The simulator has no API, so `looks_healthy` has only some of the reasons of `holdfast status`. That makes it stricter.

use super::Violation;
use cluster_core::{
    database::Database,
    ledger::Ledger,
    serving,
    time::{Instant, WallTime},
};
use core::time::Duration;
use std::collections::BTreeMap;

pub const NOTICED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct HonestHealth {
    /// Since when each service has given no answer while the cluster looked healthy.
    unnoticed: BTreeMap<String, Instant>,
}

impl HonestHealth {
    /// `unnoticed`: the services that give no answer now, although the cluster looks healthy.
    ///
    /// # Errors
    /// That has lasted too long for one of them.
    pub fn observe(&mut self, now: Instant, unnoticed: Vec<String>) -> Result<(), Violation> {
        self.unnoticed.retain(|name, _| unnoticed.contains(name));
        for name in unnoticed {
            let since = *self.unnoticed.entry(name.clone()).or_insert(now);
            if now.since(since) >= NOTICED_WITHIN {
                let what = format!("{name} has given no answer for {NOTICED_WITHIN:?}");
                return Err(Violation { promise: "healthy means serving", what });
            }
        }
        Ok(())
    }
}

#[must_use]
pub fn looks_healthy(ledger: &Ledger, now: WallTime) -> bool {
    ledger.open_failures().next().is_none()
        && ledger.listed_workloads().all(|(name, _)| serving::outage(ledger, name, now).is_none())
        && Database::all(ledger).all(|database| database.troubles().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_minute_breaks_the_promise() {
        let mut checker = HonestHealth::default();
        for (seconds, is_unnoticed) in [(0, true), (50, false), (60, true), (119, true), (120, true)] {
            let names = Vec::from_iter(is_unnoticed.then(|| "db".to_owned()));
            assert_eq!(
                checker.observe(Instant::from_millis(seconds * 1_000), names).is_err(),
                seconds == 120
            );
        }
    }
}

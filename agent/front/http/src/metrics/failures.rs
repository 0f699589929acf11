//! Metrics of failures, and of the alerts and notifications about them.

use super::{Labels, gauges, label, seconds};
use cluster_core::{
    ids::FailureId,
    ledger::{FailureState, Ledger, NotificationState, Severity, Subject},
    time::WallTime,
};
use holdfast_common::clock;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::Registry,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
};

/// In seconds. A lost host is replaced within about 3 s, and a person needs minutes or hours.
const BUCKETS: [f64; 14] =
    [0.5, 1.0, 1.5, 2.0, 3.0, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3_600.0, 14_400.0, 86_400.0];
const KINDS: [&str; 2] = ["node", "workload"];

const fn kind(subject: &Subject) -> &'static str {
    match subject {
        Subject::Node(_) => KINDS[0],
        Subject::Workload(..) => KINDS[1],
    }
}

/// The times to recover of all failures that recovered since this agent started. The ledger forgets old failures, and a
/// histogram may only grow.
pub struct Recoveries {
    since: WallTime,
    times: Family<Labels, Histogram, fn() -> Histogram>,
    /// The failures in `times` that the ledger still has.
    counted: Mutex<BTreeSet<FailureId>>,
}

impl Default for Recoveries {
    fn default() -> Self {
        let times = Family::new_with_constructor((|| Histogram::new(BUCKETS)) as fn() -> Histogram);
        // Both kinds have a series from the start, as Prometheus doesn't see the first increase of a new one.
        KINDS.iter().for_each(|kind| drop(times.get_or_create(&label("subject", kind))));
        Self { since: clock::wall(), times, counted: Mutex::default() }
    }
}

impl Recoveries {
    /// Adds the failures that recovered since the last call.
    fn update(&self, ledger: &Ledger) {
        let mut counted = self.counted.lock().unwrap_or_else(PoisonError::into_inner);
        counted.retain(|id| ledger.failures.contains_key(id));
        for (id, failure) in &ledger.failures {
            let Some(at) = failure.recovered_at.filter(|at| *at >= self.since) else { continue };
            if counted.insert(*id) {
                let times = self.times.get_or_create(&label("subject", kind(&failure.subject)));
                times.observe(seconds(failure.last_seen_at, at));
            }
        }
    }
}

pub fn register(registry: &mut Registry, ledger: &Ledger, recoveries: &Recoveries) {
    let states = [
        (FailureState::Open, "open"),
        (FailureState::Recovering, "recovering"),
        (FailureState::Unrecoverable, "unrecoverable"),
    ];
    let count = |state| ledger.unended_failures().filter(|(_, failure)| failure.state == state).count();
    let values = states.map(|(state, word)| (label("state", word), count(state) as u64));
    gauges(registry, "failures_active", "Failures that haven't ended, by state", values.into());

    let totals = Family::<Labels, Counter>::default();
    for name in KINDS {
        let listed = ledger.failures.values().filter(|failure| kind(&failure.subject) == name).count() as u64;
        let folded = ledger.folded.iter().filter(|(subject, _)| kind(subject) == name);
        let all = folded.fold(listed, |sum, (_, totals)| sum.saturating_add(totals.failures));
        totals.get_or_create(&label("subject", name)).inc_by(all);
    }
    registry.register("failures", "Failures since the cluster was founded", totals);

    recoveries.update(ledger);
    let help = "Time from when a node or instance was last seen healthy until it was replaced or healthy again, of \
                failures that ended since this agent started";
    registry.register("recovery_seconds", help, recoveries.times.clone());
    alerts(registry, ledger);
}

fn alerts(registry: &mut Registry, ledger: &Ledger) {
    let severities =
        [(Severity::Info, "info"), (Severity::Warning, "warning"), (Severity::Critical, "critical")];
    let firing = |severity| {
        let alerts = ledger.alerts.values();
        alerts.filter(|alert| alert.ends_at.is_none() && alert.severity == severity).count() as u64
    };
    let values = severities.map(|(severity, word)| (label("severity", word), firing(severity)));
    gauges(registry, "alerts", "Alerts that are firing, by severity", values.into());

    let states = [
        (NotificationState::Pending, "pending"),
        (NotificationState::Sent, "sent"),
        (NotificationState::Failed, "failed"),
        (NotificationState::Suppressed, "suppressed"),
    ];
    let mut counts: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for channel in ledger.alerting.channels.keys() {
        counts.extend(states.map(|(_, word)| ((channel.as_str(), word), 0)));
    }
    for notification in ledger.alerts.values().flat_map(|alert| &alert.notifications) {
        let word = states.iter().find(|(state, _)| *state == notification.state).map_or("", |(_, word)| word);
        // Channels that were removed have no series.
        if let Some(count) = counts.get_mut(&(notification.channel.as_str(), word)) {
            *count += 1;
        }
    }
    let labels = |(channel, state): (&str, &str)| -> Labels {
        vec![("channel", channel.to_owned()), ("state", state.to_owned())]
    };
    let values = counts.into_iter().map(|(key, count)| (labels(key), count)).collect();
    let help = "Notifications of current and recent alerts, by channel and result";
    gauges(registry, "notifications", help, values);
}

//! The built-in rule about a lost majority. While there is none, no alert can be written, so people are told once there
//! is a leader again. By then all may run again.

use super::{Evaluation, is_built_in};
use crate::{
    alerting::text,
    database::Database,
    ids::NodeId,
    ledger::{EventType, Failure, Ledger, Method, Subject},
    time::WallTime,
};
use core::time::Duration;
use std::collections::BTreeSet;

/// A majority that was away for less causes no alert: all agents may have been restarted.
pub const OUTAGE_FROM: Duration = Duration::from_secs(10);
/// How long the alert waits for all nodes to report what they stopped.
const REPORTED_WITHIN: Duration = Duration::from_secs(5);
/// How long the alert fires.
pub const OUTAGE_SHOWN: Duration = Duration::from_mins(5);
/// Once the majority is back, each missing voter rejoins or is declared dead within this time.
const ACCOUNTED_WITHIN_MS: u64 = 15_000;

/// A workload that didn't serve for lack of a majority.
struct Stop<'a> {
    workload: &'a str,
    /// By this time the outage was under way, so a later alert has reported it.
    during: WallTime,
    /// `None` after a reboot: nobody recorded when the host went down.
    lasted_ms: Option<u64>,
}

impl<'a> Stop<'a> {
    /// `None` if the stop was too short for an alert.
    fn between(workload: &'a str, from: WallTime, until: WallTime) -> Option<Self> {
        let lasted_ms = until.since_ms(from);
        let least_ms = OUTAGE_FROM.as_secs() * 1_000;
        let during = WallTime(from.0.saturating_add(least_ms));
        (lasted_ms >= least_ms).then_some(Self { workload, during, lasted_ms: Some(lasted_ms) })
    }
}

impl Evaluation<'_> {
    /// One alert for each outage, even while the alert about the previous outage fires.
    pub(super) fn outage(&mut self) {
        let ledger = self.view.ledger;
        let mut previous = None;
        for (id, alert) in
            ledger.alerts.iter().filter(|(_, alert)| alert.name == "QuorumLost" && is_built_in(alert))
        {
            let key = &alert.dedup_key;
            if alert.ends_at.is_none()
                && self.held_since(format!("{key}/shown"), alert.starts_at) < OUTAGE_SHOWN
            {
                self.holding.insert(key.clone());
            }
            previous = Some((id, alert));
        }
        let mut stops = timed_stops(ledger);
        for back_at in self.voters.iter().flat_map(|voters| returns_of_majority(ledger, voters)) {
            stops.extend(stops_around(ledger, back_at));
        }
        stops.retain(|stop| previous.is_none_or(|(_, alert)| alert.starts_at < stop.during));
        let key = previous.map_or_else(|| "QuorumLost".to_owned(), |(id, _)| format!("QuorumLost/{id}"));
        if stops.is_empty() || !self.holds_for(&key, REPORTED_WITHIN, None) {
            return;
        }
        let names = stops.iter().map(|stop| service_name(ledger, stop.workload)).collect();
        let mut draft = text::outage(names, stops.iter().filter_map(|stop| stop.lasted_ms).max());
        // Alertmanager would merge two alerts with the same labels.
        draft.labels.extend(previous.map(|(id, _)| ("previous_alert".to_owned(), id.to_string())));
        self.drafts.push((key, draft));
    }
}

fn service_name(ledger: &Ledger, workload: &str) -> String {
    let volume = Database::named(ledger, workload).and_then(|database| database.volume());
    volume.map_or(workload, |volume| volume.service_name).to_owned()
}

fn is_recent(ledger: &Ledger, at: WallTime) -> bool {
    Duration::from_millis(ledger.clock.since_ms(at)) < OUTAGE_SHOWN
}

fn recent_failures(ledger: &Ledger) -> impl Iterator<Item = &Failure> {
    ledger.failures.values().rev().take_while(|failure| is_recent(ledger, failure.declared_at))
}

/// The stops on hosts that kept running, and so could report the times.
fn timed_stops(ledger: &Ledger) -> Vec<Stop<'_>> {
    // Nobody could take the lease from a node, or move its work, before there was a leader.
    let lease_expired = |failure: &&Failure| {
        matches!(failure.subject, Subject::Workload(..))
            && failure.method == Method::Lease
            && failure.caused_by.is_none()
    };
    let killed = recent_failures(ledger)
        .filter(lease_expired)
        .filter_map(|failure| Stop::between(&failure.name, failure.detected_at, failure.declared_at));
    // With a leader, a paused instance would have moved.
    let events = ledger.events.iter().rev().take_while(|event| is_recent(ledger, event.time));
    let paused = events.filter(|event| event.kind == EventType::NodeBack).filter_map(|event| {
        let ms: u64 = event.fields.get("paused_ms")?.parse().ok()?;
        Stop::between(&event.subject, WallTime(event.time.0.saturating_sub(ms)), event.time)
    });
    let without_primary = Database::all(ledger).filter_map(|database| {
        let (from, until) = *database.roles.outages.spans.last()?;
        let until = until.filter(|until| is_recent(ledger, *until) && had_no_leader(ledger, from, *until))?;
        Stop::between(&database.workload.spec.name, from, until)
    });
    killed.chain(paused).chain(without_primary).collect()
}

/// When the node rejoined after a reboot, if it still had its lease then: no leader had noticed its absence.
fn unnoticed_reboot(ledger: &Ledger, id: NodeId) -> Option<WallTime> {
    let node = ledger.nodes.get(&id)?;
    let restart = node.agent.process.restart.as_ref()?;
    let at = restart.joined_at;
    if !restart.with_host || !is_recent(ledger, at) {
        return None;
    }
    let mut events = ledger.events.iter().rev().take_while(|event| event.time >= at);
    events
        .any(|event| {
            event.time == at && event.kind == EventType::LeaseRevoked && event.subject == node.profile.name
        })
        .then_some(at)
}

/// The times at which a rebooted voter rejoined, and the voters that had stayed were no majority.
fn returns_of_majority(ledger: &Ledger, voters: &BTreeSet<NodeId>) -> Vec<WallTime> {
    let had_no_majority = |at: &WallTime| {
        let stayed = voters.iter().filter(|id| !was_away(ledger, **id, *at)).count();
        voters.len() > 1 && stayed <= voters.len() / 2
    };
    voters.iter().filter_map(|id| unnoticed_reboot(ledger, *id)).filter(had_no_majority).collect()
}

fn was_away(ledger: &Ledger, node: NodeId, at: WallTime) -> bool {
    let rejoined = unnoticed_reboot(ledger, node).is_some_and(|joined| overlaps(joined, Some(joined), at));
    rejoined
        || ledger
            .failures
            .values()
            .any(|failure| failure.subject == Subject::Node(node) && was_open(failure, at))
}

fn was_open(failure: &Failure, at: WallTime) -> bool {
    overlaps(failure.last_seen_at, failure.recovered_at.or(failure.closed_at), at)
}

/// Whether a span includes `at`, or was recorded just after it.
fn overlaps(from: WallTime, until: Option<WallTime>, at: WallTime) -> bool {
    from.since_ms(at) <= ACCOUNTED_WITHIN_MS && until.is_none_or(|until| until >= at)
}

/// The singletons, databases and volumes that were down when rebooted voters restored the majority.
fn stops_around(ledger: &Ledger, back_at: WallTime) -> impl Iterator<Item = Stop<'_>> {
    let singletons = recent_failures(ledger).filter_map(move |failure| {
        let Subject::Workload(name, _) = &failure.subject else { return None };
        (ledger.workloads.get(name)?.spec.runs_once() && was_open(failure, back_at)).then_some(name.as_str())
    });
    let databases = Database::all(ledger)
        .filter(move |database| {
            database.roles.outages.spans.iter().any(|(from, until)| overlaps(*from, *until, back_at))
        })
        .map(|database| database.workload.spec.name.as_str());
    singletons.chain(databases).map(move |workload| Stop { workload, during: back_at, lasted_ms: None })
}

/// Whether nothing was recorded for long after a primary's loss, until a leader was elected.
fn had_no_leader(ledger: &Ledger, from: WallTime, until: WallTime) -> bool {
    let meanwhile = || {
        ledger.events.iter().rev().take_while(|event| event.time >= from).filter(|event| event.time <= until)
    };
    meanwhile().all(|event| Duration::from_millis(event.time.since_ms(from)) >= OUTAGE_FROM)
        && meanwhile().any(|event| event.kind == EventType::LeaderElected)
}

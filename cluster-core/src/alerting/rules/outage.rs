//! The built-in rule about a lost majority. While there is none, no alert can be written, so people are told once there
//! is a leader again. By then all may run again.

use super::{Evaluation, is_built_in};
use crate::{
    alerting::text,
    database::Database,
    ids::NodeId,
    ledger::{EventType, Failure, LEADERLESS_FROM, LeaderlessSpan, Ledger, Method, Subject},
    time::WallTime,
};
use core::time::Duration;

/// How long the alert waits for all nodes to report what they stopped.
const REPORTED_WITHIN: Duration = Duration::from_secs(5);
/// How long the alert fires.
pub const OUTAGE_SHOWN: Duration = Duration::from_mins(5);

/// A workload that didn't serve for lack of a majority.
struct Stop<'a> {
    workload: &'a str,
    /// By this time the outage was under way, so a later alert has reported it.
    during: WallTime,
    lasted_ms: u64,
}

impl<'a> Stop<'a> {
    /// `None` if the stop was too short for an alert.
    fn between(workload: &'a str, from: WallTime, until: WallTime) -> Option<Self> {
        let lasted_ms = until.since_ms(from);
        let least_ms = LEADERLESS_FROM.as_secs() * 1_000;
        let during = WallTime(from.0.saturating_add(least_ms));
        (lasted_ms >= least_ms).then_some(Self { workload, during, lasted_ms })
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
        // A single voter that was off hasn't lost a majority.
        if self.voters.iter().any(|voters| voters.len() > 1) {
            let spans = ledger.leaderless.iter().filter(|span| is_recent(ledger, span.until));
            stops.extend(spans.flat_map(|span| stops_during(ledger, *span)));
        }
        stops.retain(|stop| previous.is_none_or(|(_, alert)| alert.starts_at < stop.during));
        let key = previous.map_or_else(|| "QuorumLost".to_owned(), |(id, _)| format!("QuorumLost/{id}"));
        let Some(longest_ms) = stops.iter().map(|stop| stop.lasted_ms).max() else { return };
        if !self.holds_for(&key, REPORTED_WITHIN, None) {
            return;
        }
        let names = stops.iter().map(|stop| service_name(ledger, stop.workload)).collect();
        let mut draft = text::outage(names, longest_ms);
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
            && !host_of(ledger, failure).is_some_and(|host| was_dead(ledger, host, failure.detected_at))
    };
    let killed = recent_failures(ledger)
        .filter(lease_expired)
        .filter_map(|failure| Stop::between(&failure.name, failure.detected_at, failure.declared_at));
    // With a leader, a paused instance would have moved.
    let events = ledger.events.iter().rev().take_while(|event| is_recent(ledger, event.time));
    let paused = events.filter(|event| event.kind == EventType::NodeBack).filter_map(|event| {
        let ms: u64 = event.fields.get("paused_ms")?.parse().ok()?;
        let began = WallTime(event.time.0.saturating_sub(ms));
        let mut hosts =
            ledger.nodes.iter().filter(|(_, node)| event.fields.get("node") == Some(&node.profile.name));
        let is_of_dead_host = hosts.any(|(id, _)| was_dead(ledger, *id, began));
        Stop::between(&event.subject, began, event.time).filter(|_| !is_of_dead_host)
    });
    killed.chain(paused).collect()
}

fn host_of(ledger: &Ledger, failure: &Failure) -> Option<NodeId> {
    let Subject::Workload(name, index) = &failure.subject else { return None };
    Some(ledger.slot(name, *index)?.placement.as_ref()?.node)
}

/// Whether a leader had declared this host dead when a stop began there, and so had a majority. The server of a copy stays
/// placed on a dead host, and reports its stop when that host returns.
fn was_dead(ledger: &Ledger, host: NodeId, began: WallTime) -> bool {
    ledger.failures.values().filter(|failure| failure.subject == Subject::Node(host)).any(|failure| {
        Duration::from_millis(failure.declared_at.since_ms(began)) < LEADERLESS_FROM
            && failure.recovered_at.or(failure.closed_at).is_none_or(|ended| ended >= began)
    })
}

/// The singletons, databases and volumes that failed with the majority. Their hosts may have been off, too.
fn stops_during(ledger: &Ledger, span: LeaderlessSpan) -> impl Iterator<Item = Stop<'_>> {
    let singletons = recent_failures(ledger).filter_map(|failure| {
        let Subject::Workload(name, _) = &failure.subject else { return None };
        let is_affected = ledger.workloads.get(name)?.spec.runs_once() && !failure.method.is_of_instance();
        let ended = failure.recovered_at.or(failure.closed_at);
        is_affected.then(|| (name.as_str(), ledger.failure_began(failure), ended))
    });
    let databases = Database::all(ledger).flat_map(move |database| {
        let name = database.workload.spec.name.as_str();
        database
            .roles
            .outages
            .spans
            .iter()
            .map(move |(from, until)| (name, ledger.outage_began(*from), *until))
    });
    singletons
        .chain(databases)
        .filter(move |(_, began, ended)| span.covers(*began) && ended.is_none_or(|at| at >= span.until))
        .filter_map(move |(name, began, _)| Stop::between(name, began.max(span.from), span.until))
}

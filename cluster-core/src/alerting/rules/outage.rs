//! The built-in rule about a lost majority. While there is none, no alert can be written, so people are told once there
//! is a leader again. By then all may run again.

use super::Evaluation;
use crate::{
    alerting::text,
    database::Database,
    ledger::{EventType, Failure, Ledger, Method, Subject},
    time::WallTime,
};
use core::time::Duration;

/// A majority that was away for less causes no alert: all agents may have been restarted.
pub const OUTAGE_FROM: Duration = Duration::from_secs(10);
/// How long the alert waits for all nodes to report what they stopped.
const REPORTED_WITHIN: Duration = Duration::from_secs(5);
/// How long the alert fires.
pub const OUTAGE_SHOWN: Duration = Duration::from_mins(5);

impl Evaluation<'_> {
    pub(super) fn outage(&mut self) {
        // Nobody could take the lease from a node, or move its work, before there was a leader.
        let is_late = |failure: &&Failure| {
            matches!(failure.subject, Subject::Workload(..))
                && failure.method == Method::Lease
                && failure.caused_by.is_none()
                && Duration::from_millis(failure.declared_at.since_ms(failure.detected_at)) >= OUTAGE_FROM
        };
        let is_new = |at: WallTime| Duration::from_millis(self.age_ms(at)) < OUTAGE_SHOWN;
        let ledger = self.view.ledger;
        let failures = ledger.failures.values().rev().take_while(|failure| is_new(failure.declared_at));
        let ended = failures.filter(is_late).map(|f| (f.name.as_str(), f.detected_at, f.declared_at));
        // With a leader, a paused instance would have moved.
        let events = ledger.events.iter().rev().take_while(|event| is_new(event.time));
        let paused = events.filter(|event| event.kind == EventType::NodeBack).filter_map(|event| {
            let ms: u64 = event.fields.get("paused_ms")?.parse().ok()?;
            let began = WallTime(event.time.0.saturating_sub(ms));
            (Duration::from_millis(ms) >= OUTAGE_FROM).then_some((event.subject.as_str(), began, event.time))
        });
        let without_primary =
            Database::all(ledger).filter(|database| database.volume().is_none()).filter_map(|database| {
                let (from, until) = *database.roles.outages.spans.last()?;
                let until = until.filter(|until| is_new(*until) && had_no_leader(ledger, from, *until))?;
                Some((database.workload.spec.name.as_str(), from, until))
            });
        let found: Vec<(&str, WallTime, WallTime)> = ended.chain(paused).chain(without_primary).collect();
        let Some(latest) = found.iter().map(|(_, _, until)| *until).max() else { return };
        // The ledger's clock stands still while nothing is written.
        if self.held_since(format!("QuorumLost/{}", latest.0), latest) >= OUTAGE_SHOWN {
            return;
        }
        let key = "QuorumLost".to_owned();
        if self.holds_for(&key, REPORTED_WITHIN, None) || self.firing.contains_key(key.as_str()) {
            self.drafts.push((key, text::outage(&found)));
        }
    }
}

/// Whether nothing was recorded for long after a primary's loss, until a leader was elected.
fn had_no_leader(ledger: &Ledger, from: WallTime, until: WallTime) -> bool {
    let meanwhile = || {
        ledger.events.iter().rev().take_while(|event| event.time >= from).filter(|event| event.time <= until)
    };
    meanwhile().all(|event| Duration::from_millis(event.time.since_ms(from)) >= OUTAGE_FROM)
        && meanwhile().any(|event| event.kind == EventType::LeaderElected)
}

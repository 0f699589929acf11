//! Incidents: for providers that know each incident by its key and page people once for it. An alert joins an open
//! incident only if that incident paged for an alert at least as severe. Otherwise it opens its own incident, which
//! pages again.
//!
//! Not here: channels that people read, where an incident is only a thread.

use super::groups::Member;
use crate::{
    ledger::{Alert, Ledger, Phase, Severity},
    time::WallTime,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// An incident that is open on the channel.
struct Open<'a, 'c> {
    channel: &'c str,
    /// The alert that names the incident, if the ledger still has it.
    lead: Option<&'a Alert>,
    severity: Severity,
    began_at: WallTime,
    alerts: Vec<&'a Alert>,
}

/// Splits a group into its incidents. The key `None` has all alerts that open a new incident.
pub fn split<'a>(
    ledger: &'a Ledger,
    channel: &str,
    interval: Duration,
    members: Vec<Member<'a>>,
) -> BTreeMap<Option<u64>, Vec<Member<'a>>> {
    let mut open: BTreeMap<u64, Open<'a, '_>> = BTreeMap::new();
    let alive = members.iter().filter(|member| member.delivery_state.is_alive());
    for id in alive.filter_map(|member| member.incident(channel)) {
        open.entry(id).or_insert_with(|| Open {
            channel,
            lead: ledger.alerts.get(&id),
            severity: Severity::Info,
            began_at: ledger.alerts.get(&id).map_or(WallTime(u64::MAX), |lead| lead.starts_at),
            alerts: Vec::new(),
        });
    }
    if !open.is_empty() {
        for (id, alert) in &ledger.alerts {
            let Some(told) = alert.told(channel, Phase::Firing) else { continue };
            let incident = if told.incident == 0 { *id } else { told.incident };
            if let Some(open) = open.get_mut(&incident) {
                open.severity = open.severity.max(alert.severity);
                open.began_at = open.began_at.min(alert.starts_at);
                open.alerts.push(alert);
            }
        }
    }
    let mut incidents: BTreeMap<Option<u64>, Vec<Member<'a>>> = BTreeMap::new();
    for member in members {
        let incident = member.incident(channel).or_else(|| {
            let joins = |(_, open): &(&u64, &Open<'_, '_>)| open.takes(ledger, member.alert, interval);
            open.iter().rfind(joins).map(|(id, _)| *id)
        });
        incidents.entry(incident).or_default().push(member);
    }
    incidents
}

impl Open<'_, '_> {
    fn takes(&self, ledger: &Ledger, alert: &Alert, interval: Duration) -> bool {
        // The alert would open an incident with the same key as this one, so the provider couldn't tell them apart.
        let same_name = |lead: &Alert| lead.dedup_key == alert.dedup_key && !alert.has_own_incident_key;
        // The same alert continues.
        let continues = |told: &&Alert| {
            told.dedup_key == alert.dedup_key
                && alert.severity <= told.severity
                && !told.end_is_settled(self.channel)
        };
        if self.lead.is_some_and(same_name) || self.alerts.iter().any(continues) {
            return true;
        }
        let apart_ms = alert.starts_at.since_ms(self.began_at).max(self.began_at.since_ms(alert.starts_at));
        alert.severity <= self.severity
            && (u128::from(apart_ms) <= interval.as_millis() || self.caused(ledger, alert))
    }

    /// Whether this incident reported the failure that the alert is about, or the failure that caused it.
    fn caused(&self, ledger: &Ledger, alert: &Alert) -> bool {
        let Some(id) = alert.failure else { return false };
        let cause = ledger.failures.get(&id).and_then(|failure| failure.caused_by);
        let told = |failure| self.alerts.iter().any(|told| told.failure == Some(failure));
        told(id) || cause.is_some_and(told)
    }
}

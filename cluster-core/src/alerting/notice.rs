//! Notice: what a channel reports about one alert. It is built from the ledger alone, so that a repetition has the same
//! content.
//!
//! Not here: JSON, signatures, languages (the agent's `notify`).

use super::rules::is_built_in;
use crate::{
    ids::{ClusterId, FailureId},
    ledger::{Alert, Ledger, Phase, Severity},
    text::{Text, catalogue::alerts},
    time::{WallTime, date_and_time},
};
use std::collections::BTreeMap;

/// Version of the body's layout.
pub const NOTICE_VERSION: u32 = 1;
/// From this age on, a summary is sent with its time.
const DATED_AFTER_MS: u64 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The same for the firing and the resolved notice.
    pub id: String,
    pub version: u32,
    pub status: Phase,
    pub alert: String,
    pub severity: Severity,
    pub dedup_key: String,
    pub cluster: String,
    pub cluster_id: ClusterId,
    /// The sending node's name.
    pub leader: String,
    pub term: u64,
    pub labels: BTreeMap<String, String>,
    pub summary: String,
    pub description: String,
    /// What `summary` and `description` are translated from. `None`: they are the same in every language.
    pub texts: Option<NoticeTexts>,
    pub failure_id: Option<FailureId>,
    pub starts_at: WallTime,
    /// `None` while firing.
    pub ends_at: Option<WallTime>,
    pub runbook: Option<String>,
    /// The link to acknowledge the alert's failure. The agent adds it, since it can sign it.
    pub ack_url: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoticeTexts {
    pub summary: Text,
    pub description: Text,
}

impl Notice {
    /// `None` if the ledger doesn't have the alert, or if `phase` is `Resolved` and the alert hasn't ended.
    #[must_use]
    pub fn of(ledger: &Ledger, alert: u64, phase: Phase, leader: &str, term: u64) -> Option<Self> {
        Self::about(ledger, alert.to_string(), ledger.alerts.get(&alert)?, phase, leader, term)
    }

    pub(super) fn about(
        ledger: &Ledger,
        id: String,
        found: &crate::ledger::Alert,
        phase: Phase,
        leader: &str,
        term: u64,
    ) -> Option<Self> {
        let cluster = ledger.cluster.as_ref()?;
        let (ends_at, summary) = match phase {
            Phase::Firing => (None, &found.summary),
            Phase::Resolved => (Some(found.ends_at?), &found.resolution),
        };
        Some(Self {
            id,
            version: NOTICE_VERSION,
            status: phase,
            alert: found.name.clone(),
            severity: found.severity,
            dedup_key: found.dedup_key.clone(),
            cluster: cluster.name.clone(),
            cluster_id: cluster.id,
            leader: leader.to_owned(),
            term,
            labels: found.labels.clone(),
            summary: summary.to_string(),
            description: found.description.to_string(),
            texts: Some(NoticeTexts { summary: summary.clone(), description: found.description.clone() }),
            failure_id: found.failure,
            starts_at: found.shown_start(),
            ends_at,
            runbook: found.posted_runbook.clone().or_else(|| runbook(ledger, &found.name)),
            ack_url: None,
        })
    }

    /// Uses the id and the start under which `channel` was told that the alert fires. They are those of an earlier
    /// alert with the same key if that one fired again before the channel was told of its end.
    #[must_use]
    pub fn as_first_told(mut self, ledger: &Ledger, alert: u64, channel: &str) -> Self {
        let same_key = |(_, earlier): &(&u64, &Alert)| earlier.dedup_key == self.dedup_key;
        let earlier = ledger.alerts.range(..alert).rev().filter(same_key);
        let first = earlier.take_while(|(_, earlier)| earlier.is_continued(channel)).last();
        if let Some((id, first)) = first {
            (self.id, self.starts_at) = (id.to_string(), first.shown_start());
        }
        self
    }

    /// A built-in alert's summary describes the moment at which it was written. In a reminder, an escalation or a
    /// delayed message, this puts that time first.
    #[must_use]
    pub fn dated_if_old(mut self, ledger: &Ledger, alert: u64) -> Self {
        let Some(alert) = ledger.alerts.get(&alert).filter(|alert| is_built_in(alert)) else { return self };
        let written_at = self.ends_at.unwrap_or(alert.starts_at);
        if ledger.clock.since_ms(written_at) >= DATED_AFTER_MS
            && let Some(texts) = &mut self.texts
        {
            texts.summary = alerts::AS_OF.with(&[&date_and_time(written_at), &texts.summary]);
            self.summary = texts.summary.to_string();
        }
        self
    }

    /// Whether it reports a lost node, and that a service is down for that reason.
    #[must_use]
    pub fn is_loss_with_outage(&self) -> bool {
        self.texts.as_ref().is_some_and(|texts| {
            texts.summary.has(alerts::NODE_DEAD) || texts.summary.has(alerts::LEASE_LOST)
        })
    }

    /// Whether it reports a dead node that has left no service down.
    #[must_use]
    pub fn is_death_without_outage(&self) -> bool {
        self.texts.as_ref().is_some_and(|texts| {
            texts.summary.has(alerts::NODE_DEAD_SERVICES_UP) || texts.summary.has(alerts::NODE_DEAD_UNUSED)
        })
    }

    /// The id of a message about this alert alone. It differs between firing and resolved, and is the same for every
    /// leader.
    #[must_use]
    pub fn message_id(&self) -> String {
        let phase = match self.status {
            Phase::Firing => "firing",
            Phase::Resolved => "resolved",
        };
        format!("{}-{}-{phase}", self.cluster_id, self.id)
    }
}

/// The id of a message for its provider. It is the same for each attempt by any leader.
#[must_use]
pub fn message_id(ledger: &Ledger, message: u64) -> String {
    let cluster = ledger.cluster.as_ref().map(|cluster| cluster.id).unwrap_or_default();
    format!("{cluster}-{message}")
}

/// The runbook of the user's rule with this name, or the one with the alert's name under the configured base URL.
fn runbook(ledger: &Ledger, alert: &str) -> Option<String> {
    let config = &ledger.alerting;
    let own = config.rules.iter().find(|rule| rule.name == alert).and_then(|rule| rule.runbook.clone());
    let base = config.runbooks.as_ref();
    own.or_else(|| base.map(|base| format!("{}/{alert}", base.trim_end_matches('/'))))
}

//! The built-in rules: which alerts should fire now. An alert that fires according to the ledger ends once its
//! condition no longer holds.
//!
//! A failure has one alert at a time. While the failure of a node is open, its alert covers the failures of the node's
//! workloads. Of the alerts about one instance, only the first one fires, and one more if a crash loop is given up.
//!
//! Not here: the conditions (`rules/`), the texts (`text`), users' rules (`user_rules`), routes, sending (`outbox`).

mod addresses;
mod channels;
mod checks;
mod data;
mod databases;
mod jobs;
mod living_nodes;
mod lost_nodes;
mod outage;
mod overdue;
mod quorum;
mod rehearsals;
mod risks;
mod services;
mod stops;
mod troubles;
mod unplaceable;
mod workloads;

use super::{common_alerts, dead_nodes, delivery::channels::Channels, text};
use crate::{
    diagnosis::VERDICT_WITHIN,
    ids::{FailureId, NodeId},
    ledger::{Alert, Body, Failure, Severity},
    recovery::{
        RecoveryView,
        circuit_breaker::{self, CircuitBreaker},
    },
    text::{Text, catalogue::general},
    time::{Instant, WallTime},
};
use core::time::Duration;
use risks::Risks;
pub use risks::WORKLOAD_AT_RISK;
use std::collections::{BTreeMap, BTreeSet};
use unplaceable::Unplaceable;

/// An alert waits this long for its cause: until the first verdict is written.
pub const CAUSE_TEXT_WAIT: Duration = VERDICT_WITHIN.saturating_add(Duration::from_millis(200));
/// An instance that doesn't run again within this time gets an alert of its own.
pub const WORKLOAD_DOWN_AFTER: Duration = Duration::from_secs(30);
/// A crash loop ends once the instance has run this many times as long as between its failures.
pub const CRASH_LOOP_RUNS: u32 = 2;
/// If a node takes longer than this to start an instance, the instance gets its own alert even if another alert covers
/// the failure.
pub const START_LATE_AFTER: Duration = Duration::from_secs(10);
/// A slot without a suitable node causes an alert after this long.
pub const UNPLACEABLE_AFTER: Duration = Duration::from_secs(10);
/// As `UNPLACEABLE_AFTER`, while nodes still look for the slot's unit. That takes seconds on a busy host.
pub const UNEXAMINED_AFTER: Duration = Duration::from_secs(60);

/// How long a host with the newest data of an instance must be away until a person is asked whether to go on without it.
pub const DECISION_AFTER: Duration = Duration::from_secs(5);

/// Data gets an alert after the time in which this many snapshots were due.
pub const BACKUPS_MISSED: u32 = 2;
/// A quarantined node fails again and again, and its `Quarantined` alert covers that. Any other problem of the node gets
/// its own alert only once it lasts this long. The first death and the first lost lease during a quarantine don't wait.
pub const QUARANTINED_FOR: Duration = Duration::from_mins(1);

/// The name of the alert about an instance that takes long to stop.
pub const SLOW_STOP: &str = "SlowStop";

/// The alerts that the stop of the whole cluster doesn't explain.
pub(super) const RAISED_WHILE_STOPPED: [&str; 5] =
    [SLOW_STOP, "DiskFilling", "CertificateExpiring", "ChannelFailing", "RecipientRefused"];

/// The alerts of these rules. Other alerts in the ledger aren't changed.
pub const BUILT_IN: [&str; 43] = [
    "NodeDead",
    "LeaseLost",
    "AgentDown",
    "QuorumAtRisk",
    "QuorumLost",
    "WorkloadDown",
    "CrashLoop",
    "CheckFailing",
    "ServiceFailing",
    SLOW_STOP,
    "JobFailed",
    "JobOverdue",
    "Unplaceable",
    WORKLOAD_AT_RISK,
    "UpdateRolledBack",
    "AddressTrouble",
    "BackupOverdue",
    "LedgerBackupOverdue",
    "DataLeft",
    "DataWaits",
    "DatabaseDown",
    "NoStandby",
    "StandbyBehind",
    "DatabaseLogKept",
    "DatabaseTrouble",
    "ArchiveFailing",
    "RestoreTestFailed",
    "VolumeDown",
    "VolumeUnprotected",
    "VolumeDegraded",
    "VolumeFilling",
    "RehearsalFailed",
    "BrakeEngaged",
    "NodeSick",
    "NodeSuspect",
    "FenceFailed",
    "Quarantined",
    "ChannelFailing",
    "RecipientRefused",
    "DiskFilling",
    "CertificateExpiring",
    "NodeTrouble",
    "Unusual",
];

/// The state of the built-in rules.
#[derive(Debug, Default)]
pub struct Rules {
    /// By key: since when this leader sees the condition hold.
    since: BTreeMap<String, Instant>,
    voters: Vec<BTreeSet<NodeId>>,
    channels: Channels,
    unplaceable: Unplaceable,
    risks: Risks,
    /// Some condition holds that becomes an alert if it lasts.
    waits: bool,
}

/// The contents of an alert whose condition holds.
pub(super) struct Draft {
    pub name: &'static str,
    pub severity: Severity,
    pub failure: Option<FailureId>,
    pub labels: BTreeMap<String, String>,
    pub summary: Text,
    /// Its lines.
    pub description: Vec<Text>,
}

/// One evaluation of all rules.
struct Evaluation<'a> {
    now: Instant,
    view: &'a RecoveryView<'a>,
    since: &'a mut BTreeMap<String, Instant>,
    voters: &'a [BTreeSet<NodeId>],
    unplaceable: &'a Unplaceable,
    /// The alerts that fire according to the ledger, by key.
    firing: &'a BTreeMap<&'a str, &'a Alert>,
    circuit_breaker: CircuitBreaker,
    /// The keys of the conditions that hold, whether or not their alerts fire yet.
    holding: BTreeSet<String>,
    drafts: Vec<(String, Draft)>,
    /// The nodes whose loss this evaluation reports.
    reported_nodes: Vec<NodeId>,
    waits: bool,
}

impl Rules {
    pub fn set_voters(&mut self, configurations: Vec<BTreeSet<NodeId>>) {
        self.voters = configurations;
    }

    pub fn waits(&self) -> bool {
        self.waits
    }

    /// The necessary changes: the key of each alert, and the entry that raises or ends it.
    ///
    /// `firing`: the alerts that fire according to the ledger, by key.
    pub fn step(
        &mut self,
        now: Instant,
        view: &RecoveryView<'_>,
        firing: &BTreeMap<&str, &Alert>,
    ) -> Vec<(String, Body)> {
        let ledger = view.ledger;
        self.unplaceable.update(view);
        self.risks.update(now, view, &self.voters, firing);
        let mut evaluation = Evaluation {
            now,
            view,
            since: &mut self.since,
            voters: &self.voters,
            unplaceable: &self.unplaceable,
            firing,
            circuit_breaker: circuit_breaker::state(ledger),
            holding: BTreeSet::new(),
            drafts: Vec::new(),
            reported_nodes: Vec::new(),
            waits: false,
        };
        evaluation.nodes();
        evaluation.agents();
        evaluation.quorum();
        evaluation.outage();
        evaluation.unplaceable();
        evaluation.instances();
        evaluation.overdue_instances();
        evaluation.failing_checks();
        evaluation.failing_services();
        evaluation.slow_stops();
        evaluation.updates();
        evaluation.failed_timers();
        evaluation.overdue_runs();
        evaluation.addresses();
        evaluation.databases();
        evaluation.rehearsals();
        evaluation.risks(&self.risks);
        evaluation.backups();
        evaluation.ledger_backup();
        evaluation.data();
        evaluation.circuit_breaker();
        evaluation.unfit();
        evaluation.fences();
        evaluation.troubles();
        evaluation.upkeep();
        evaluation.channels(self.channels.failing(ledger));
        let Evaluation { mut holding, drafts, waits, .. } = evaluation;
        holding.extend(dead_nodes::earlier_alerts(ledger).into_iter().map(str::to_owned));
        let new = drafts.into_iter().filter(|(key, _)| !firing.contains_key(key.as_str())).collect();
        let new = common_alerts::merge(new, firing, &mut holding);
        let mut changes = Vec::new();
        for (key, alert) in firing {
            if is_built_in(alert) && !holding.contains(*key) {
                let summary = text::ends::ended(ledger, alert);
                let key = (*key).to_owned();
                changes.push((key.clone(), Body::AlertEnded { dedup_key: key, summary }));
            }
        }
        changes.extend(new.into_iter().map(|(key, draft)| (key.clone(), raised(key, draft))));
        self.since.retain(|key, _| holding.contains(key));
        self.waits = waits;
        changes
    }
}

/// Whether one of these rules raised the alert. A posted alert may have the same name.
pub(super) fn is_built_in(alert: &Alert) -> bool {
    alert.valid_until.is_none() && BUILT_IN.contains(&alert.name.as_str())
}

fn raised(dedup_key: String, draft: Draft) -> Body {
    Body::AlertRaised {
        name: draft.name.to_owned(),
        severity: draft.severity,
        dedup_key,
        failure: draft.failure,
        labels: draft.labels,
        summary: draft.summary,
        description: general::LINES.join(&draft.description),
    }
}

impl Evaluation<'_> {
    /// Records that the condition `key` holds. Returns whether it has held for `wait`. `age_ms` is its age by the
    /// ledger's times when this leader first sees it. From then on the leader's own clock counts, since the ledger's
    /// clock stands still while nothing is written.
    fn holds_for(&mut self, key: &str, wait: Duration, age_ms: Option<u64>) -> bool {
        self.holding.insert(key.to_owned());
        let age = Duration::from_millis(age_ms.unwrap_or_default());
        let since = *self.since.entry(key.to_owned()).or_insert(self.now - age);
        let held = self.now.since(since) >= wait || age >= wait;
        self.waits |= !held;
        held
    }

    /// How long the condition `key` has held, if it began at `since` by the ledger's times. For long waits: unlike
    /// `holds_for`, it doesn't ask for frequent ticks.
    fn held_since(&mut self, key: String, since: WallTime) -> Duration {
        let age = Duration::from_millis(self.age_ms(since));
        let begun = *self.since.entry(key.clone()).or_insert(self.now - age);
        self.holding.insert(key);
        self.now.since(begun)
    }

    /// Whether the alert `key` needn't wait for the cause of its failure any longer.
    fn has_cause(&mut self, key: &str, failure: &Failure) -> bool {
        let age = Some(self.age_ms(failure.declared_at));
        failure.diagnosis.is_some() || self.holds_for(&format!("{key}/cause"), CAUSE_TEXT_WAIT, age)
    }

    /// The time since `since` by the ledger's clock. That clock only advances when something is written, so this is a
    /// lower bound.
    fn age_ms(&self, since: WallTime) -> u64 {
        self.view.ledger.clock.since_ms(since)
    }
}

//! The built-in rules: which alerts should fire now. An alert that fires according to the ledger ends once its
//! condition no longer holds.
//!
//! A failure has one alert at a time. While the failure of a node is open, its alert covers the failures of the node's
//! workloads. Of the alerts about one instance, only the first one fires, and one more if a crash loop is given up.
//!
//! Not here: the texts (`text` and `text_*`), users' rules (`user_rules`), routes, sending (`outbox`).

mod addresses;
mod checks;
mod data;
mod databases;
mod jobs;
mod outage;
mod stops;
mod troubles;
mod unplaceable;
mod workloads;

use super::{common_alerts, dead_nodes, delivery::channels::Channels, serving, text, upkeep};
use crate::{
    diagnosis::VERDICT_WITHIN,
    ids::{FailureId, NodeId},
    ledger::{
        AgentState, Alert, Body, Failure, Feature, Ledger, Mark, Method, Node, NodeState, Scheduling,
        Severity, Subject,
    },
    recovery::{
        Heard, RecoveryView,
        circuit_breaker::{self, CircuitBreaker},
    },
    text::{Text, catalogue::general},
    time::{Instant, WallTime},
    timing::{LAN, Timing},
};
use core::{cell::LazyCell, time::Duration};
use std::collections::{BTreeMap, BTreeSet};
use unplaceable::Unplaceable;

/// A node's alert waits this long for the node's workloads to run elsewhere, so that its text can name their new nodes.
/// It also waits for the workloads of other nodes that died meanwhile, so that an outage is reported in one message.
pub const NODE_TEXT_WAIT: Duration = Duration::from_secs(3);
/// As `NODE_TEXT_WAIT`, while a standby is promoted or a service starts on its new node. The result decides whether an
/// operator is needed.
pub const FAILOVER_TEXT_WAIT: Duration = Duration::from_secs(10);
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
/// Voters that are away for less cause no alert: an agent may be restarting for an upgrade, or a host may be slow for a
/// moment.
pub const QUORUM_AT_RISK_AFTER: Duration = Duration::from_secs(5);
/// The same if all voters that are away are dead, and each has an alert. Those name the risk, and other nodes get the
/// votes by then if there are any.
pub const QUORUM_NOT_RESTORED_AFTER: Duration = Duration::from_mins(1);
/// A sickness that ends sooner causes no alert.
pub const NODE_SICK_AFTER: Duration = Duration::from_secs(5);
/// A node that is gone is declared dead long before this. A node that is silent for this long and isn't declared dead
/// is still heard by some nodes.
pub const NODE_SUSPECT_AFTER: Duration = Duration::from_secs(30);
/// How long instances wait for a host to be off before that causes an alert. A device takes some seconds.
pub const FENCE_LATE_AFTER: Duration = Duration::from_secs(30);

/// How long a host with the newest data of an instance must be away until a person is asked whether to go on without it.
pub const DECISION_AFTER: Duration = Duration::from_secs(5);

/// A drained node that dies, and on which nothing ran, causes an alert after this long.
pub const DRAINED_FOR: Duration = Duration::from_mins(15);

/// Data gets an alert after the time in which this many snapshots were due.
pub const BACKUPS_MISSED: u32 = 2;
/// A quarantined node fails again and again, and its `Quarantined` alert covers that. Any other problem of the node gets
/// its own alert only once it lasts this long. The first death and the first lost lease during a quarantine don't wait.
pub const QUARANTINED_FOR: Duration = Duration::from_mins(1);

/// The name of the alert about an instance that takes long to stop.
pub const SLOW_STOP: &str = "SlowStop";

/// The alerts of these rules. Other alerts in the ledger aren't changed.
pub const BUILT_IN: [&str; 38] = [
    "NodeDead",
    "LeaseLost",
    "AgentDown",
    "QuorumAtRisk",
    "QuorumLost",
    "WorkloadDown",
    "CrashLoop",
    "CheckFailing",
    SLOW_STOP,
    "JobFailed",
    "JobOverdue",
    "Unplaceable",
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
    "VolumeDown",
    "VolumeUnprotected",
    "VolumeDegraded",
    "VolumeFilling",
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
        evaluation.failing_checks();
        evaluation.slow_stops();
        evaluation.updates();
        evaluation.overdue_runs();
        evaluation.addresses();
        evaluation.databases();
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

/// Whether an operator has drained the node, or its host when it was told to restart. A sick node that the cluster has
/// drained isn't meant.
fn is_drained(node: &Node) -> bool {
    node.scheduling.is_drained() && node.held_back.is_none()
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
        failure.diagnosis.is_some()
            || !self.view.ledger.has(Feature::Diagnoses)
            || self.holds_for(&format!("{key}/cause"), CAUSE_TEXT_WAIT, age)
    }

    /// The time since `since` by the ledger's clock. That clock only advances when something is written, so this is a
    /// lower bound.
    fn age_ms(&self, since: WallTime) -> u64 {
        self.view.ledger.clock.since_ms(since)
    }

    /// Whether the node is quarantined. Its `Quarantined` alert covers short failures.
    fn is_quarantined(&self, node: NodeId) -> bool {
        let node = self.view.ledger.nodes.get(&node);
        node.is_some_and(|node| node.scheduling == Scheduling::Quarantined)
    }

    /// Whether the failure `id` repeats one that `rule` has already reported during the node's quarantine, and nothing
    /// ran on the node.
    fn is_repeated_loss(&self, rule: &str, node: NodeId, id: FailureId) -> bool {
        let ledger = self.view.ledger;
        let listed = ledger.nodes.get(&node).filter(|node| node.scheduling == Scheduling::Quarantined);
        let Some(held_back) = listed.and_then(|node| node.held_back.as_ref()) else { return false };
        let earlier = format!("{rule}/{node}/");
        let is_earlier = |alert: &Alert| {
            alert.dedup_key.starts_with(&earlier) && alert.ends_at.is_some_and(|end| end >= held_back.since)
        };
        ledger.alerts.values().any(is_earlier) && text::consequences(ledger, id).next().is_none()
    }

    fn nodes(&mut self) {
        let ledger = self.view.ledger;
        let mut settled = !ledger.nodes.values().any(|node| node.death.is_some() && node.failure.is_none());
        let is_failing_over = LazyCell::new(|| serving::is_failing_over(ledger));
        let (mut due, mut fresh) = (Vec::new(), Vec::new());
        for (id, failure) in &ledger.failures {
            let Subject::Node(node) = failure.subject else { continue };
            if !failure.is_open() {
                // A failure that ended before its alert fired gets none.
                continue;
            }
            // A node that dies after it lost its lease keeps that failure. Its alert is `NodeDead` from then on.
            let dead = format!("NodeDead/{node}/{id}");
            let only_lease = failure.method == Method::Lease
                && ledger.nodes.get(&node).is_none_or(|node| node.state != NodeState::Dead)
                && !self.firing.contains_key(dead.as_str());
            let (name, key) =
                if only_lease { ("LeaseLost", format!("LeaseLost/{node}/{id}")) } else { ("NodeDead", dead) };
            let age = Some(self.age_ms(failure.declared_at));
            if self.is_repeated_loss(name, node, *id) {
                if self.holds_for(&key, QUARANTINED_FOR, age) && !self.firing.contains_key(key.as_str()) {
                    due.push((key, name, node, id, failure));
                }
                continue;
            }
            // It was drained so that it can go away, but it should come back.
            let is_drained = ledger.nodes.get(&node).is_some_and(is_drained) && !only_lease;
            if is_drained
                && text::consequences(ledger, *id).next().is_none()
                && !self.firing.contains_key(key.as_str())
                && self.held_since(format!("{key}/drained"), failure.declared_at) < DRAINED_FOR
            {
                continue;
            }
            if self.firing.contains_key(key.as_str()) {
                self.holding.insert(key);
                continue;
            }
            let wait = if *is_failing_over { FAILOVER_TEXT_WAIT } else { NODE_TEXT_WAIT };
            let late = self.holds_for(&key, wait, age);
            let has_cause = self.has_cause(&key, failure);
            settled = settled
                && (late || (has_cause && !*is_failing_over && consequences_settled(ledger, node, *id)));
            if late { &mut due } else { &mut fresh }.push((key, name, node, id, failure));
        }
        // While the circuit breaker is engaged nothing is moved, so there is nothing to wait for, and its own alert
        // fires at once.
        if settled || self.circuit_breaker.engaged {
            due.append(&mut fresh);
        }
        let risk = self.quorum_at_risk().filter(|_| !due.is_empty());
        for (key, name, node, id, failure) in due {
            let mut draft = text::node(ledger, name, node, *id, failure);
            if let Some((voters, away)) = risk.as_ref().filter(|(_, away)| away.contains(&node)) {
                draft.description.push(general::FULL_STOP.with(&[&text::risk(*voters, away)]));
            }
            self.drafts.push((key, draft));
            self.reported_nodes.push(node);
        }
    }

    fn agent_down_after(&self) -> Duration {
        let cluster = self.view.ledger.cluster.as_ref();
        let timing = cluster.and_then(|cluster| Timing::named(&cluster.settings.profile));
        timing.unwrap_or(LAN).agent_down_after
    }

    /// Agents that are gone or stalled while their hosts are alive. A dead node has its own alert.
    fn agents(&mut self) {
        let ledger = self.view.ledger;
        let after = self.agent_down_after();
        for node in ledger.agents_down().into_keys() {
            let key = format!("AgentDown/{node}");
            let age = ledger.nodes[&node].agent.since.map(|since| self.age_ms(since));
            let after = if self.is_quarantined(node) { after.max(QUARANTINED_FOR) } else { after };
            if self.holds_for(&key, after, age) {
                let signs = self.view.live.signs.get(&node).map_or(&[][..], Vec::as_slice);
                self.drafts.push((key, text::nodes::agent(ledger, node, signs)));
            }
        }
    }

    fn lives(&self, node: NodeId) -> bool {
        self.view.ledger.nodes.get(&node).is_some_and(|node| node.state == NodeState::Alive)
    }

    /// A voter whose agent is down can't vote, although its host answers.
    fn has_agent(&self, node: NodeId) -> bool {
        self.view.ledger.nodes.get(&node).is_some_and(|node| node.agent.state == AgentState::Up)
    }

    /// The number of voters, and those that are away, if without one more there would be no majority. A cluster with a
    /// single voter is always in that state, by design, and gets no alert.
    fn quorum_at_risk(&self) -> Option<(usize, Vec<NodeId>)> {
        let heard = |id: &NodeId| {
            matches!(self.view.live.heard.get(id), Some(Heard::Alive | Heard::Sick))
                && self.lives(*id)
                && self.has_agent(*id)
        };
        let at_risk = |voters: &BTreeSet<NodeId>| {
            let online = voters.iter().filter(|id| heard(id)).count();
            voters.len() > 1 && online < voters.len() && online <= voters.len() / 2 + 1
        };
        let voters: BTreeSet<NodeId> = self.voters.iter().flatten().copied().collect();
        let away = voters.iter().filter(|id| !heard(id)).copied().collect();
        self.voters.iter().any(at_risk).then_some((voters.len(), away))
    }

    /// Whether the node's `NodeDead` fires, or only waits for its text.
    fn is_reported_dead(&self, node: NodeId) -> bool {
        let key = format!("NodeDead/{node}/");
        let failure = self.view.ledger.nodes.get(&node).and_then(|node| node.failure);
        let is_due = failure.is_some_and(|id| self.holding.contains(&format!("{key}{id}")));
        is_due || self.firing.keys().any(|firing| firing.starts_with(&key))
    }

    fn quorum(&mut self) {
        let Some((voters, away)) = self.quorum_at_risk() else { return };
        let key = "QuorumAtRisk".to_owned();
        let after = if away.iter().any(|id| self.lives(*id) && !self.has_agent(*id)) {
            // An agent that is restarted is soon back.
            self.agent_down_after()
        } else if away.iter().all(|id| self.is_reported_dead(*id)) {
            QUORUM_NOT_RESTORED_AFTER
        } else {
            QUORUM_AT_RISK_AFTER
        };
        if self.holds_for(&key, after, None) {
            self.drafts.push((key, text::quorum(self.view.ledger, voters, &away)));
        }
    }

    /// Living nodes that are sick or suspected although their agents are up, and quarantined nodes.
    fn unfit(&mut self) {
        let ledger = self.view.ledger;
        for (id, node) in &ledger.nodes {
            if node.state == NodeState::Alive && node.agent.state == AgentState::Up {
                let wait =
                    |wait: Duration| if self.is_quarantined(*id) { wait.max(QUARANTINED_FOR) } else { wait };
                let (sick_after, suspect_after) = (wait(NODE_SICK_AFTER), wait(NODE_SUSPECT_AFTER));
                let heard = self.view.live.heard.get(id);
                match heard {
                    Some(Heard::Sick) => {
                        let key = format!("NodeSick/{id}");
                        if self.holds_for(&key, sick_after, None) {
                            let why = self.view.live.sick.get(id).map(|sick| &sick.why);
                            self.drafts.push((key, text::nodes::sick(ledger, *id, why)));
                        }
                    }
                    Some(Heard::Suspect) | None => {
                        let key = format!("NodeSuspect/{id}");
                        if self.holds_for(&key, suspect_after, None) {
                            self.drafts.push((key, text::nodes::suspect(ledger, *id)));
                        }
                    }
                    Some(Heard::Alive) => {}
                }
            }
            // The alert stays while the node dies and returns.
            if node.scheduling == Scheduling::Quarantined && node.state != NodeState::Left {
                let key = format!("Quarantined/{id}");
                self.holding.insert(key.clone());
                self.drafts.push((key, text::nodes::quarantined(ledger, *id)));
            }
        }
    }

    /// Nodes whose hosts can't be switched off, or aren't although instances wait for that.
    fn fences(&mut self) {
        let ledger = self.view.ledger;
        for (id, node) in ledger.nodes.iter().filter(|(_, node)| node.state != NodeState::Left) {
            // A living node has only been tested. Its death needs an alert of its own.
            let tested = if node.state == NodeState::Alive { "/device" } else { "" };
            let key = format!("FenceFailed/{id}{tested}");
            let since = node.death.as_ref().map(|death| self.age_ms(death.declared_at));
            let failed = node.fence_failure.is_some();
            let after = if failed { Duration::ZERO } else { FENCE_LATE_AFTER };
            if (failed || ledger.must_be_fenced(*id)) && self.holds_for(&key, after, since) {
                self.drafts.push((key, text::nodes::fence_failed(ledger, *id)));
            }
        }
    }

    fn upkeep(&mut self) {
        let known_keys = self.since.keys().map(String::as_str).chain(self.firing.keys().copied());
        let found = upkeep::findings(self.view, known_keys, |key| self.firing.contains_key(key));
        for (key, finding) in found {
            let late = self.holds_for(&key, finding.wait(), None);
            if late && !self.firing.contains_key(key.as_str()) {
                self.drafts.extend(finding.draft(self.view.ledger).map(|draft| (key, draft)));
            }
        }
    }

    fn channels(&mut self, failing: &BTreeMap<String, Text>) {
        for (channel, why) in failing {
            let key = format!("ChannelFailing/{channel}");
            self.holding.insert(key.clone());
            self.drafts.push((key, text::channel(self.view.ledger, channel, why)));
        }
        let ledger = self.view.ledger;
        for (channel, pace) in ledger.paces.iter().filter(|(_, pace)| !pace.refused.is_empty()) {
            let key = format!("RecipientRefused/{channel}");
            self.holding.insert(key.clone());
            // `ChannelFailing` covers a channel that delivers nothing at all.
            if !failing.contains_key(channel) {
                self.drafts.push((key, text::recipients(ledger, channel, &pace.refused)));
            }
        }
    }

    fn circuit_breaker(&mut self) {
        if self.circuit_breaker.engaged {
            let key = "BrakeEngaged".to_owned();
            self.holding.insert(key.clone());
            self.drafts.push((key, text::circuit_breaker(&self.circuit_breaker)));
        }
    }
}

/// Whether every slot that the node's loss affected has a failure record, and every such instance runs again.
fn consequences_settled(ledger: &Ledger, node: NodeId, id: FailureId) -> bool {
    let unrecorded = ledger
        .workloads
        .marked(Mark::Unsettled)
        .flat_map(|(_, workload)| workload.slots.values())
        .any(|slot| slot.failure.is_none() && slot.lost.as_ref().is_some_and(|lost| lost.node == node));
    let is_down =
        |id: &FailureId, failure: &Failure| failure.is_open() && ledger.runs_again_since(*id).is_none();
    !unrecorded && !text::consequences(ledger, id).any(|(id, failure)| is_down(id, failure))
}

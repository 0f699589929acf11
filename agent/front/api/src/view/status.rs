//! Summarizes the cluster's health, with a reason for each problem that says what to do about it.
//!
//! - Critical: there is no leader, or a workload has no running instance or hasn't served within its deadline.
//! - Degraded: a node is dead, suspect, sick or quarantined, an agent or a voter is down, an instance is missing, a
//!   failure is open, a stop takes long, no instance of a workload has served for half a minute, the owner of
//!   an address can't use it, a user's critical rule fires, notifications can't be delivered, or the cluster can't
//!   survive a loss until new hosts vote. Also a workload that is at risk, and a state that may be old.
//! - Healthy: everything else, including what an operator has planned, such as drained nodes, and stopped or starting
//!   workloads.

use super::{ApiView, EffectiveState, answer_size::shrink_to_fit};
use cluster_core::{
    alerting::rules::SLOW_STOP,
    ids::NodeId,
    lease::is_enough,
    ledger::{Subject, Workload},
    protection::Protections,
    serving::{self, Outage},
    text::{
        Text, ToText,
        catalogue::{checks, general, status},
    },
};
use holdfast_language::facts;
use holdfast_node::snapshot::{LiveNode, LiveState};
use holdfast_proto::v1;
use std::sync::Arc;

/// Maximum number of reasons. If there are more, the last one says how many.
const REASONS: usize = 32;
/// Maximum number of items that a reason names. Further ones are only counted.
const NAMED: usize = 5;

/// For this long after an operator's command, an instance counts as starting and not as down.
const STARTS_WITHIN_MS: u64 = 30_000;
/// An instance counts as missing once its stop takes this long, unless the workload's file allows more.
const STOPS_WITHIN_MS: u64 = 300_000;

/// The reasons, and the worst health of all of them.
pub(super) struct Verdict {
    health: v1::Health,
    /// Critical problems, other problems, then notes: some systems show only the first sentence.
    pub reasons: Vec<Text>,
    critical: usize,
    degraded: usize,
}

impl Verdict {
    pub fn add(&mut self, health: v1::Health, reason: Text) {
        self.health = self.health.max(health);
        if health == v1::Health::Critical {
            self.reasons.insert(self.critical, reason);
            self.critical += 1;
        } else if health == v1::Health::Degraded {
            self.reasons.insert(self.critical + self.degraded, reason);
            self.degraded += 1;
        } else {
            self.reasons.push(reason);
        }
    }

    pub fn is_healthy(&self) -> bool {
        self.health == v1::Health::Healthy
    }

    fn finish(mut self) -> Self {
        if self.reasons.len() > REASONS {
            let more = self.reasons.len() - (REASONS - 1);
            self.reasons.truncate(REASONS - 1);
            self.reasons.push(status::MORE_REASONS.with(&[&more]));
        }
        self
    }
}

impl ApiView<'_> {
    /// `consistent`: whether the state was read through the leader.
    #[must_use]
    pub fn status(&self, consistent: bool) -> v1::GetStatusResponse {
        let mut status = self.status_with(self.workloads(), consistent);
        shrink_to_fit(&mut status);
        status
    }

    /// As [`ApiView::status`], for programs on this agent: complete, but without the specifications of workloads.
    #[must_use]
    pub fn summary(&self, consistent: bool) -> v1::GetStatusResponse {
        self.status_with(self.workload_states(), consistent)
    }

    fn status_with(&self, mut workloads: Vec<v1::Workload>, consistent: bool) -> v1::GetStatusResponse {
        let nodes = self.nodes();
        let protections = self.add_protection(&mut workloads);
        let verdict = self.verdict(&nodes, &workloads, &protections, consistent);
        let cluster = self.ledger.cluster.as_ref();
        let cluster_id = cluster.map(|c| c.id).or(self.live.cluster);
        v1::GetStatusResponse {
            cluster: cluster.map_or(&self.me.cluster_name, |c| &c.name).clone(),
            cluster_id: cluster_id.map(|id| id.to_string()),
            health: verdict.health.into(),
            problem_count: count(verdict.reasons.len().min(verdict.critical + verdict.degraded)),
            reasons: facts::sentences(&verdict.reasons),
            reasons_facts: facts::of_each(&verdict.reasons),
            leader: self.live.leader.map(|id| self.name(id)),
            term: self.live.term,
            view_epoch: self.ledger.view_epoch.0,
            voters: count(self.live.voters.len()),
            voters_online: count(self.voters_online().len()),
            observed_by: self.me.name.clone(),
            consistent,
            nodes,
            workloads,
            open_failures: count(self.ledger.unended_failures().count()),
            alerts_firing: count(self.alerts_firing()),
            notifications_failed: count(self.notifications_failed().len()),
            stop: self.cluster_stop(),
            maintenance_until: self
                .ledger
                .maintenance
                .cluster
                .as_ref()
                .map(|period| super::timestamp(period.until)),
        }
    }

    fn verdict(
        &self,
        nodes: &[v1::Node],
        workloads: &[v1::Workload],
        protections: &Protections,
        consistent: bool,
    ) -> Verdict {
        let mut verdict =
            Verdict { health: v1::Health::Healthy, reasons: Vec::new(), critical: 0, degraded: 0 };
        if let Some(refusal) =
            self.live.refusal.as_ref().filter(|_| self.live.leader.is_none() || !consistent)
        {
            verdict.add(v1::Health::Critical, refusal.clone());
            return verdict;
        }
        // Without a leader they are its cause, and come first.
        let mismatch = if self.live.leader.is_some() { v1::Health::Degraded } else { v1::Health::Critical };
        self.live.mismatches.iter().for_each(|sentence| verdict.add(mismatch, sentence.clone()));
        self.check_leader(&mut verdict);
        self.check_cluster_stop(&mut verdict);
        self.check_voters(&mut verdict);
        self.check_maintenance(&mut verdict);
        self.check_workloads(workloads, &mut verdict);
        self.check_running_instances(&mut verdict);
        self.check_addresses(&mut verdict);
        self.database_reasons().into_iter().for_each(|(health, text)| verdict.add(health, text));
        self.check_stops(workloads, &mut verdict);
        self.check_slow_stops(&mut verdict);
        self.check_backups(workloads, &mut verdict);
        self.check_left_data(&mut verdict);
        self.check_ledger(&mut verdict);
        self.check_settings(&mut verdict);
        self.check_nodes(nodes, &mut verdict);
        self.check_away(&mut verdict);
        self.check_unconfirmed(&mut verdict);
        self.check_fences(&mut verdict);
        self.check_names(&mut verdict);
        self.check_clocks(&mut verdict);
        self.check_versions(&mut verdict);
        self.check_leases(&mut verdict);
        self.check_scheduling(&mut verdict);
        self.check_jobs(&mut verdict);
        self.check_failures(&mut verdict);
        self.check_rules(&mut verdict);
        self.check_alerting(&mut verdict);
        self.check_channel_secrets(&mut verdict);
        if !consistent {
            // An old ledger lacks the failures that have happened since.
            verdict.add(v1::Health::Degraded, status::STALE_ANSWER.with(&[&self.me.name]));
        }
        for unreached in &self.live.unreached {
            verdict.add(v1::Health::Degraded, unreached.why.clone());
        }
        for note in &self.live.notes {
            let is_problem = note.has(status::SECRET_UNREADABLE);
            verdict.add(if is_problem { v1::Health::Degraded } else { v1::Health::Healthy }, note.clone());
        }
        verdict.reasons.extend(self.outdated_notes());
        self.check_protection(protections, &mut verdict);
        self.check_equipment(protections, &mut verdict);
        verdict.reasons.extend(self.address_notes());
        verdict.finish()
    }

    fn check_leader(&self, verdict: &mut Verdict) {
        if self.live.leader.is_some() {
            return;
        }
        let me = &self.me.name;
        if self.live.is_starting {
            let text = status::AGENT_STARTING.with(&[&me]);
            return verdict.add(v1::Health::Degraded, text);
        }
        if self.live.voters.is_empty() && !self.live.mismatches.is_empty() {
            return;
        }
        if self.live.voters.is_empty() {
            let name = &self.me.cluster_name;
            let text = if self.live.cluster.is_some() {
                status::NO_VOTER_REACHED.with(&[&me, &name])
            } else {
                status::NOT_JOINED.with(&[&me])
            };
            return verdict.add(v1::Health::Critical, text);
        }
        let (all, needed) = (self.live.voters.len(), self.live.voters.len() / 2 + 1);
        let online = self.voters_online();
        let missing: Vec<String> =
            self.live.voters.keys().filter(|id| !online.contains(id)).map(|id| self.name(*id)).collect();
        let rejected = self.live.unreached.iter().find(|unreached| unreached.by_tls);
        let cause = if online.len() >= needed {
            status::ELECTION_RUNNING.text()
        } else if let Some(rejected) = rejected {
            rejected.why.clone()
        } else {
            status::RESTART_VOTERS.with(&[&listed(&missing), &me])
        };
        let text = status::NO_LEADER.with(&[&me, &online.len(), &all, &needed, &cause]);
        verdict.add(v1::Health::Critical, text);
        if !is_enough(&self.live.voter_groups, |voter| online.contains(&voter)) {
            let text = status::LEASES_NOT_RENEWED.text();
            verdict.reasons.push(text);
        }
        let answers = |m: &Arc<LiveNode>| m.node != self.me.node && m.state == LiveState::Alive;
        if all > 1 && rejected.is_none() && !self.live.members.values().any(answers) {
            let text = status::NEW_ADDRESSES.with(&[&me]);
            verdict.reasons.push(text);
        }
    }

    /// Gives at most one reason for each workload.
    fn check_workloads(&self, workloads: &[v1::Workload], verdict: &mut Verdict) {
        for workload in workloads {
            if self.ledger.maintenance.covers(&workload.name) {
                // An outage may be the operator's work, so it is only a note.
                verdict.reasons.extend(self.why_not_serving(&workload.name).map(|(_, text)| text));
                continue;
            }
            // Of two equally bad reasons the last one is chosen, which names all instances.
            let reasons = [self.why_not_serving(&workload.name), self.why_incomplete(workload)];
            if let Some((health, text)) = reasons.into_iter().flatten().max_by_key(|(health, _)| *health) {
                verdict.add(health, text);
            }
        }
    }

    fn why_not_serving(&self, name: &str) -> Option<(v1::Health, Text)> {
        let Outage { index, stage, since, is_overdue, is_total } =
            serving::outage(self.ledger, name, self.now)?;
        let why = serving::explain(self.ledger, self.ledger.workloads.get(name)?, index, stage);
        let lasted = Text::duration(self.now.since_ms(since) / 1_000 * 1_000);
        let text = if is_total {
            checks::NOT_SERVING.with(&[&name, &lasted, &why])
        } else {
            checks::INSTANCE_NOT_SERVING.with(&[&name, &lasted, &why, &index])
        };
        Some((if is_total && is_overdue { v1::Health::Critical } else { v1::Health::Degraded }, text))
    }

    fn why_incomplete(&self, workload: &v1::Workload) -> Option<(v1::Health, Text)> {
        // Otherwise the verdict would change with each restart.
        let running = workload.steadily_running();
        let (name, desired) = (&workload.name, workload.desired);
        if running >= desired {
            return None;
        }
        let known = self.ledger.workloads.get(name);
        let should_run = |i: &&v1::Instance| known.is_some_and(|known| self.should_run(known, i.index));
        let runs = |i: &&v1::Instance| i.condition() == v1::Condition::Running;
        let missing = || workload.instances.iter().filter(should_run).filter(|i| !runs(i));
        let named = listed(&missing().map(missing_instance).collect::<Vec<_>>());
        if workload.starting {
            let is_slow = |i: &v1::Instance| {
                known.is_some_and(|known| self.since_order_ms(known, i.index) >= STARTS_WITHIN_MS)
            };
            let is_down_for_long = running == 0 && missing().any(is_slow);
            let health = if is_down_for_long { v1::Health::Degraded } else { v1::Health::Healthy };
            return Some((health, status::WORKLOAD_STARTING.with(&[name, &named])));
        }
        Some(match running {
            0 => (v1::Health::Critical, status::WORKLOAD_DOWN.with(&[name, &named])),
            _ => {
                (v1::Health::Degraded, status::WORKLOAD_INCOMPLETE.with(&[name, &running, &desired, &named]))
            }
        })
    }

    /// Reports writes that are missing since an instance went on with an older snapshot.
    fn check_left_data(&self, verdict: &mut Verdict) {
        for (health, text) in self.left_data() {
            match health {
                v1::Health::Healthy => verdict.reasons.push(text),
                health => verdict.add(health, text),
            }
        }
    }

    /// Reports data without a new snapshot. Without one, its instance may not start on another node either. Also notes a
    /// restore that waits for a start.
    fn check_backups(&self, workloads: &[v1::Workload], verdict: &mut Verdict) {
        for workload in workloads {
            if workload.stopped && workload.instances.iter().any(|instance| instance.awaits_restore) {
                verdict.reasons.push(status::RESTORE_WAITS.with(&[&workload.name]));
            }
            for (instance, why) in
                workload.instances.iter().filter_map(|i| Some((i, i.backup_error.as_ref()?)))
            {
                let (name, index) = (&workload.name, instance.index);
                let why = facts::text(why, instance.backup_error_fact.as_ref());
                let text = status::BACKUP_FAILED.with(&[&name, &why, &index]);
                verdict.add(v1::Health::Degraded, text);
            }
        }
    }

    /// Reports a restore of the ledger that isn't finished, and backups of it that fail.
    fn check_ledger(&self, verdict: &mut Verdict) {
        if let Some(restore) = &self.ledger.restore {
            let text = status::LEDGER_PARTLY_RESTORED.with(&[&restore.origin.cluster]);
            verdict.add(v1::Health::Degraded, text);
        }
        let failed = self.ledger.backup.as_ref().and_then(|backup| backup.status.error.as_ref());
        if let Some(why) = failed {
            let text = status::LEDGER_BACKUP_FAILED.with(&[&why]);
            verdict.add(v1::Health::Degraded, text);
        }
    }

    /// Reports stopped workloads that may still be running on nodes that can't receive commands.
    fn check_stops(&self, workloads: &[v1::Workload], verdict: &mut Verdict) {
        for workload in workloads.iter().filter(|w| w.stopped) {
            let placed = self.ledger.workloads.get(&workload.name).into_iter().flat_map(|w| w.slots.values());
            let on: Vec<Text> = placed
                .filter_map(|slot| slot.placement.as_ref())
                .filter_map(|p| Some(general::REMARK.with(&[&self.name(p.node), &self.unreachable(p.node)?])))
                .collect();
            if !on.is_empty() {
                let text = status::STOP_UNCONFIRMED.with(&[&workload.name, &listed(&on)]);
                verdict.add(v1::Health::Degraded, text);
            }
        }
    }

    /// Whether an instance is starting after an operator's command (apply, start, restart or drain): it hasn't failed,
    /// and the command is less than `STARTS_WITHIN_MS` ago. What the workload needs around its
    /// start is added, and what an old instance needs to stop.
    pub(super) fn is_starting(&self, workload: &str, index: u32) -> bool {
        let Some(found) = self.ledger.workloads.get(workload) else { return false };
        let slot = found.slots.get(&index);
        let failed = slot.is_some_and(|slot| slot.failure.is_some() || slot.lost.is_some());
        let cut_off = slot.and_then(|s| s.placement.as_ref()).is_some_and(|p| {
            self.state(p.node) == EffectiveState::Dead || self.unreachable(p.node).is_some()
        });
        let waited_ms = self.since_order_ms(found, index);
        let stops = slot.and_then(|s| s.placement.as_ref()).filter(|p| p.evicted.is_some());
        let stop_ms = stops.map_or(0, |placement| found.stops_within_ms(placement));
        let is_placed = slot.is_some_and(|slot| slot.placement.is_some());
        let prepare_ms = if is_placed { found.spec.prepares_within_ms() } else { 0 };
        let within_ms = STARTS_WITHIN_MS + prepare_ms + stop_ms;
        let has_node = is_placed || self.may_be_placed();
        let stop_hangs = stops.is_some() && waited_ms >= STOPS_WITHIN_MS.max(found.spec.stops_within_ms());
        !failed && !cut_off && !stop_hangs && has_node && waited_ms < within_ms
    }

    /// The time since the command that last made this instance start.
    fn since_order_ms(&self, workload: &Workload, index: u32) -> u64 {
        let ordered_at = workload.slots.get(&index).map(|slot| slot.ordered_at).unwrap_or_default();
        self.now.since_ms(ordered_at.max(workload.created_at))
    }

    /// Only the leader knows how long a stop has taken, so this follows its alerts.
    fn check_slow_stops(&self, verdict: &mut Verdict) {
        let firing = self.ledger.alerts.values().filter(|alert| alert.ends_at.is_none());
        for alert in firing.filter(|alert| alert.name == SLOW_STOP && alert.valid_until.is_none()) {
            verdict.add(v1::Health::Degraded, status::SLOW_STOP.with(&[&alert.summary]));
        }
    }

    fn check_failures(&self, verdict: &mut Verdict) {
        let open: Vec<Text> = self
            .ledger
            .open_failures()
            .map(|(id, failure)| match failure.subject {
                Subject::Node(_) => status::FAILURE_OF_NODE.with(&[&id, &failure.name]),
                Subject::Workload(_, index) => {
                    status::FAILURE_OF_INSTANCE.with(&[&id, &failure.name, &index])
                }
            })
            .collect();
        if !open.is_empty() {
            let text = status::OPEN_FAILURES.with(&[&listed(&open)]);
            verdict.add(v1::Health::Degraded, text);
        }
    }

    /// Voters whose agents are up, as far as this agent knows, including itself. A host can't vote without its agent.
    pub fn voters_online(&self) -> Vec<NodeId> {
        self.live.voters.keys().copied().filter(|id| self.is_online(*id)).collect()
    }

    /// Whether this node's agent is up, as far as this agent knows.
    #[must_use]
    pub fn is_online(&self, id: NodeId) -> bool {
        let heard = id == self.me.node || self.live.members.contains_key(&id);
        let state = self.state(id);
        heard && state == EffectiveState::Alive && self.agent(id, state) == v1::AgentState::Up
    }
}

pub(super) fn runs(instance: &v1::Instance) -> bool {
    instance.state() == v1::InstanceState::Running
}

fn missing_instance(instance: &v1::Instance) -> Text {
    let state = match instance.condition() {
        v1::Condition::KeepsFailing => "failing",
        condition => condition.word_and_tone().0,
    };
    let detail = instance.detail.is_some().then(|| facts::detail(instance));
    let place = match (&instance.node, &detail) {
        (Some(node), Some(detail)) => general::ON_NODE_WITH_CAUSE.with(&[node, detail]),
        (Some(node), None) => general::ON_NODE.with(&[node]),
        (None, Some(detail)) => general::WITH_CAUSE.with(&[detail]),
        (None, None) => Text::default(),
    };
    status::MISSING_INSTANCE.with(&[&instance.index, &Text::word(state), &place])
}

pub(super) fn listed(things: &[impl ToText]) -> Text {
    match things.len() {
        0 => "nothing".into(),
        n if n <= NAMED => Text::names(things),
        n => status::AND_OTHERS.with(&[&Text::names(&things[..NAMED]), &(n - NAMED)]),
    }
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

//! Workloads and their instances.

use super::{
    ApiView, EffectiveState,
    away::lease_kind,
    checks, timestamp,
    versions::{self, next_run},
};
use cluster_core::text::redaction::{HIDDEN, url_without_credentials};
use cluster_core::{
    ids::NodeId,
    ledger::{
        self, Action, InstanceState, NodeState, Placement, Readiness, Role, Scheduling, Slot, Workload,
    },
    recovery::{
        placement::{is_candidate, lack},
        places::is_excluded,
        relations::describe_wait,
        slot_needs::{Need, need},
        waits_for_data::{why_it_cant_leave, why_it_waits, why_it_waits_for_an_end},
    },
    text::{
        Text, ToText,
        catalogue::{general, instances, maintenance, placement, records},
    },
};
use holdfast_config::{convert::ToWire as _, workload::message::to_wire};
use holdfast_language::facts;
use holdfast_proto::v1::{self, file_spec::Source};

/// Maximum number of nodes that are named if none can run an instance.
const NODES_NAMED: usize = 5;
/// An instance that was restarted this often since it failed isn't expected to work after the next restart.
const RESTARTS_AGAIN: usize = 2;
/// An instance no longer keeps failing once it has served for this long, and twice as long as any of its failed tries took.
const STEADY_AFTER_MS: u64 = 20_000;
/// A try may have lasted long only because it waited.
const STEADY_AT_THE_LATEST_MS: u64 = 60_000;

impl ApiView<'_> {
    /// All workloads, by name, without their protection. A deleted one is included until its last instance has ended.
    #[must_use]
    pub fn workloads(&self) -> Vec<v1::Workload> {
        self.ledger.listed_workloads().map(|(name, w)| self.workload_in_list(name, w)).collect()
    }

    /// As [`ApiView::workloads`], without specifications, checks, versions and names. In large clusters this is much quicker.
    #[must_use]
    pub fn workload_states(&self) -> Vec<v1::Workload> {
        self.ledger.listed_workloads().map(|(name, w)| self.workload_state(name, w)).collect()
    }

    #[must_use]
    pub fn workload(&self, name: &str, workload: &Workload) -> v1::Workload {
        self.workload_converter()(name, workload)
    }

    /// Without its protection, which [`ApiView::add_protection`] adds to a whole list.
    #[must_use]
    pub fn workload_in_list(&self, name: &str, workload: &Workload) -> v1::Workload {
        let (dns_name, dns_answers) = self.dns(workload);
        v1::Workload {
            dns_name,
            dns_answers,
            checks: checks::results(self.ledger, workload),
            spec: Some(spec(&workload.spec)),
            outdated: self.outdated(workload),
            rehearsals: self.rehearsals(workload),
            versions: versions::of(workload),
            next_run_at: next_run(workload).map(timestamp),
            ..self.workload_state(name, workload)
        }
    }

    /// As [`ApiView::workload_in_list`], without its specification, checks, versions and name in DNS.
    #[must_use]
    pub fn workload_state(&self, name: &str, workload: &Workload) -> v1::Workload {
        let desired = self.desired(workload);
        // Includes instances that were never placed, and those that are still to be stopped.
        let wanted = workload.indexes().filter(|index| workload.wants(*index));
        let mut indexes: Vec<u32> = wanted.chain(workload.slots.keys().copied()).collect();
        indexes.retain(|index| !self.is_excluded(workload, *index));
        indexes.sort_unstable();
        indexes.dedup();
        let instances: Vec<v1::Instance> = indexes
            .into_iter()
            .map(|index| self.instance(workload, index, workload.slots.get(&index)))
            .map(|instance| v1::Instance { condition: instance.assess().into(), ..instance })
            .collect();
        let count = |holds: &dyn Fn(&v1::Instance) -> bool| {
            let count = instances.iter().filter(|instance| holds(instance)).count();
            u32::try_from(count).expect("a workload's replicas are counted in 32 bits")
        };
        let runs =
            |i: &v1::Instance| matches!(i.state(), v1::InstanceState::Running | v1::InstanceState::Unhealthy);
        let serves = |i: &v1::Instance| {
            let placement = workload.slots.get(&i.index).and_then(|slot| slot.placement.as_ref());
            super::status::runs(i)
                && !i.keeps_failing
                && placement
                    .is_some_and(|placement| placement.serves_since(workload.spec_of(placement)).is_some())
        };
        let (running, healthy) = (count(&runs), count(&serves));
        let mut missing =
            instances.iter().filter(|i| self.should_run(workload, i.index) && !super::status::runs(i));
        let starting = running < desired && missing.all(|i| self.is_starting(name, i.index));
        let mut shown = v1::Workload {
            starting,
            name: name.to_owned(),
            kind: workload.spec.kind.to_wire(),
            desired,
            running,
            healthy,
            instances,
            version: workload.version,
            stopped: workload.stopped,
            cluster_stopped: self.ledger.cluster_stop.is_some(),
            deleted: workload.deleted,
            away: self.away_instances(name),
            addresses: self.addresses(workload),
            database: self.database(workload),
            volume: self.volume(name),
            group: self.ledger.groups.members_with(name).to_vec(),
            maintenance_until: self.ledger.maintenance.until(name).map(timestamp),
            ..v1::Workload::default()
        };
        shown.set_condition(shown.assess());
        shown
    }

    /// How many instances should run now.
    fn desired(&self, workload: &Workload) -> u32 {
        let mut count = workload.indexes().filter(|index| self.should_run(workload, *index)).count();
        if count == 0 {
            // Of a daemon that has lost all of its nodes something is missing.
            count = workload.indexes().filter(|index| self.is_lost(workload, *index)).count();
        }
        u32::try_from(count).expect("a workload's instances are counted in 32 bits")
    }

    /// Whether the instance should run now. A run that is over, or not due, isn't missing, nor is the instance of a node
    /// that is away.
    pub(super) fn should_run(&self, workload: &Workload, index: u32) -> bool {
        let slot = workload.slots.get(&index);
        let node = slot.and_then(|slot| slot.pinned).and_then(|id| self.ledger.nodes.get(&id));
        workload.wants(index)
            && slot.is_none_or(|slot| !slot.idle)
            && node.is_none_or(|node| {
                is_candidate(node) || (workload.spec.storage.has_servers() && !node.scheduling.is_drained())
            })
            && !self.is_excluded(workload, index)
    }

    /// Whether the instance is wanted on a node that is dead.
    fn is_lost(&self, workload: &Workload, index: u32) -> bool {
        let pinned = workload.slots.get(&index).and_then(|slot| slot.pinned);
        let node = pinned.and_then(|id| self.ledger.nodes.get(&id));
        workload.wants(index)
            && !self.is_excluded(workload, index)
            && node
                .is_some_and(|node| node.state == NodeState::Dead && node.scheduling == Scheduling::Eligible)
    }

    /// Whether this is the place of a daemon on a node that `placement.require` excludes.
    fn is_excluded(&self, workload: &Workload, index: u32) -> bool {
        workload.slots.get(&index).is_some_and(|slot| is_excluded(self.ledger, workload, slot))
    }

    fn instance(&self, workload: &Workload, index: u32, slot: Option<&Slot>) -> v1::Instance {
        if let Some((slot, placement)) = slot.and_then(|s| Some((s, s.placement.as_ref()?))) {
            let shown = super::jobs::with_run(self.placed(workload, index, slot, placement), slot);
            return self.with_data(shown, workload, Some(slot));
        }
        let (state, detail) = self.unplaced(workload, index, slot);
        let completed_at = slot.and_then(|slot| slot.completed_at).map(timestamp);
        let keeps_failing = slot.is_some_and(|slot| self.keeps_failing(slot));
        let state = state.into();
        let shown = v1::Instance {
            index,
            state,
            detail_fact: detail.as_ref().and_then(facts::of),
            detail: detail.map(String::from),
            completed_at,
            keeps_failing,
            ..v1::Instance::default()
        };
        self.with_data(slot.into_iter().fold(shown, super::jobs::with_run), workload, slot)
    }

    /// Why the instance last failed, until its failure is over.
    pub(super) fn last_reason(&self, slot: &Slot) -> Option<&Text> {
        let failure = slot.failure.and_then(|id| self.ledger.failures.get(&id))?;
        // The failure of a job lasts through its next run.
        let is_of_earlier_run =
            slot.run.last_end.is_none() && failure.steps.iter().any(|step| step.action == Action::Page);
        let is_told = failure.method.is_of_instance() && !(is_of_earlier_run && slot.run.began_at.is_some());
        failure.last_reason().filter(|_| is_told || slot.run.has_failed)
    }

    /// Why an instance that is to move still runs here.
    fn why_it_stays(&self, workload: &Workload, index: u32, slot: &Slot) -> Option<Text> {
        // An order may be left from a move that isn't wanted any more.
        let need = need(self.ledger, workload, index);
        if let Some(why) = what_it_awaits(self.ledger, workload, &need) {
            return Some(why);
        }
        let is_to_move = matches!(need, Need::Evict { .. });
        if let Some(why) = why_it_cant_leave(self.ledger, workload, index).filter(|_| is_to_move) {
            return Some(why);
        }
        let Some(order) = slot.preparation.as_ref().filter(|_| is_to_move) else {
            let lack = lack(self.ledger, &workload.spec).filter(|_| is_to_move)?;
            return Some(instances::NOT_REPLACEABLE_YET.with(&[&lack]));
        };
        let next = self.name(order.node);
        Some(match &order.state {
            Readiness::Failed(why) => instances::CANNOT_MOVE.with(&[&next, &why]),
            Readiness::Waits | Readiness::Ready => instances::TARGET_PREPARING.with(&[&next]),
        })
    }

    fn placed(&self, workload: &Workload, index: u32, slot: &Slot, placement: &Placement) -> v1::Instance {
        let unhealthy =
            checks::why_unhealthy(placement).or_else(|| self.why_overdue(workload, index, placement));
        let reported = placement
            .evicted
            .clone()
            .or_else(|| (!placement.detail.is_empty()).then(|| placement.detail.clone()));
        let before = || self.last_reason(slot).map(|reason| instances::RESTARTED_AFTER.with(&[&reason]));
        // It would be away by now if its host didn't renew the long lease.
        let is_declared =
            self.ledger.nodes.get(&placement.node).is_some_and(|node| node.state == NodeState::Dead);
        let renews = is_declared.then(|| instances::HOST_RENEWS.text());
        let lost = self.state(placement.node) == EffectiveState::Dead && !is_declared;
        let state = match (lost, &placement.evicted) {
            (true, _) => v1::InstanceState::Lost,
            (false, Some(_)) if placement.state == InstanceState::Running => v1::InstanceState::Stopping,
            (false, None) if unhealthy.is_some() => v1::InstanceState::Unhealthy,
            _ => instance_state(placement.state),
        };
        let started = placement.state == InstanceState::Running || placement.pid != 0;
        let waits = matches!(state, v1::InstanceState::Pending | v1::InstanceState::Stopping);
        let unconfirmed = self
            .unreachable(placement.node)
            .filter(|_| waits)
            .map(|why| instances::ORDER_UNCONFIRMED.with(&[&self.name(placement.node), &why]));
        let detail = renews
            .or(unconfirmed)
            .or(unhealthy)
            .or(reported)
            .or_else(|| checks::why_not_ready(placement))
            .or_else(|| placement.reload_error().cloned())
            .or_else(|| self.why_it_stays(workload, index, slot))
            .or_else(before)
            .map(|detail| self.with_end_of_maintenance(&workload.spec.name, detail));
        v1::Instance {
            id: (placement.instance.0 != 0).then(|| placement.instance.to_string()),
            index,
            node: Some(self.name(placement.node)),
            state: state.into(),
            generation: Some(placement.generation.0),
            pid: (started && placement.pid != 0).then_some(placement.pid),
            started_at: placement.started_at.map(timestamp),
            restarts: placement.restarts,
            lease: lease_kind(placement.epoch).into(),
            stop_timeout_ms: placement.stop_timeout_ms,
            detail_fact: detail.as_ref().and_then(facts::of),
            detail: detail.map(String::from),
            confined: started && !placement.unconfined,
            version: Some(workload.version_of(placement)),
            ports: workload
                .ports_of(placement)
                .iter()
                .map(|(n, port)| (n.clone(), u32::from(*port)))
                .collect(),
            completed_at: slot.completed_at.map(timestamp),
            keeps_failing: self.keeps_failing(slot),
            awaits_restart: workload.awaits_restart(placement),
            awaits_reload: placement.reload.is_some() && placement.reload_error().is_none(),
            reload_error: placement.reload_error().map(ToString::to_string),
            services: if lost { Vec::new() } else { super::services::of(workload, placement) },
            ..v1::Instance::default()
        }
    }

    /// Adds how to end the maintenance, if that keeps a stopped instance down.
    fn with_end_of_maintenance(&self, name: &str, detail: Text) -> Text {
        let is_held = detail.has(maintenance::HALTED) || detail.has(maintenance::UNIT_STOPPED);
        if is_held && self.ledger.maintenance.covers(name) {
            return instances::HOW_MAINTENANCE_ENDS
                .with(&[&detail, &self.ledger.maintenance.end_command(name)]);
        }
        detail
    }

    /// Why a running instance has missed its deadline, unless it has been started again since.
    fn why_overdue(&self, workload: &Workload, index: u32, placement: &Placement) -> Option<Text> {
        let id = self.ledger.interruption(&workload.spec.name, index)?.failure?;
        let failure = self.ledger.failures.get(&id)?;
        let is_same_run =
            placement.state == InstanceState::Running && placement.started_at? <= failure.declared_at;
        failure.last_reason().filter(|_| is_same_run).cloned()
    }

    /// Whether the instance was restarted again and again in its open failure, and doesn't run steadily now.
    fn keeps_failing(&self, slot: &Slot) -> bool {
        let failure = slot.failure.and_then(|id| self.ledger.failures.get(&id));
        let restarts = |failure: &ledger::Failure| {
            failure.steps.iter().filter(|step| step.action == Action::Restart).count()
        };
        // An instance that was away has run all the time. The restarts were those of its replacement.
        let started_at = slot.placement.as_ref().and_then(|placement| placement.started_at);
        let is_own = |failure: &&ledger::Failure| started_at.is_none_or(|at| at >= failure.last_seen_at);
        let serves_since = slot.failure.and_then(|id| self.ledger.runs_again_since(id));
        let is_steady = |failure: &ledger::Failure| {
            let tries = failure.steps.iter().filter(|step| step.to.is_some());
            let longest = tries.filter_map(|step| Some(step.finished_at?.since_ms(step.started_at))).max();
            let needed_ms = (2 * longest.unwrap_or(0)).clamp(STEADY_AFTER_MS, STEADY_AT_THE_LATEST_MS);
            serves_since.is_some_and(|since| self.now.since_ms(since) >= needed_ms)
        };
        failure
            .filter(|failure| is_own(failure) && !is_steady(failure))
            .is_some_and(|failure| !failure.has_ended() && restarts(failure) >= RESTARTS_AGAIN)
    }

    /// The state of an instance that runs nowhere, and what it waits for.
    fn unplaced(
        &self,
        workload: &Workload,
        index: u32,
        slot: Option<&Slot>,
    ) -> (v1::InstanceState, Option<Text>) {
        if workload.stopped || workload.deleted {
            let killed = slot.filter(|slot| slot.was_killed).map(|_| records::KILLED_AT_STOP.text());
            return (v1::InstanceState::Stopped, killed);
        }
        let Some(slot) = slot else {
            return (v1::InstanceState::Pending, Some(self.why_unplaced()));
        };
        if slot.idle {
            return match slot.last {
                InstanceState::Completed => (v1::InstanceState::Completed, None),
                _ if slot.run.has_failed => {
                    (v1::InstanceState::Failed, Some(self.why_run_failed(workload, slot)))
                }
                _ => (v1::InstanceState::Pending, Some(instances::WAITS_FOR_RUN.text())),
            };
        }
        let pinned = slot.pinned.and_then(|id| self.ledger.nodes.get(&id)).filter(|node| !is_candidate(node));
        if let Some(node) = pinned {
            return (v1::InstanceState::Stopped, Some(instances::WAITS_FOR_NODE.with(&[&node.profile.name])));
        }
        if slot.last != InstanceState::Pending && self.ledger.maintenance.covers(&workload.spec.name) {
            return (
                instance_state(slot.last),
                Some(self.ledger.maintenance.describe_wait(&workload.spec.name)),
            );
        }
        let waits = slot.waits_for.and_then(|epoch| {
            let revocation = self.ledger.revocations.get(&epoch)?;
            revocation.safe_at.is_none().then(|| {
                if !revocation.unconfirmed.is_empty() {
                    let names = Text::names(&self.unconfirmed());
                    return instances::WAITS_FOR_CONFIRMATION.with(&[&names]);
                }
                if revocation.needs_fence {
                    let name = self.name(revocation.node);
                    return instances::WAITS_FOR_FENCE.with(&[&name]);
                }
                let whose = match revocation.node {
                    NodeId(0) => instances::NODES_BEFORE_RECOVERY.text(),
                    node => self.name(node).to_text(),
                };
                instances::WAITS_FOR_LEASE.with(&[&whose])
            })
        });
        let waits = waits.or_else(|| why_it_waits(self.ledger, workload, slot));
        let waits = waits.or_else(|| why_it_waits_for_an_end(self.ledger, &workload.spec.name, index));
        match (waits, slot.last) {
            (Some(detail), InstanceState::Pending | InstanceState::Lost) => {
                (v1::InstanceState::Lost, Some(detail))
            }
            (waits, last) => {
                let waits = waits
                    .or_else(|| what_it_awaits(self.ledger, workload, &need(self.ledger, workload, index)));
                let text = waits.unwrap_or_else(|| self.next_try(workload, slot));
                (instance_state(last), Some(text))
            }
        }
    }

    /// Whether the ledger has a node that can get new instances.
    pub(super) fn may_be_placed(&self) -> bool {
        self.ledger.nodes.values().any(is_candidate)
    }

    fn why_unplaced(&self) -> Text {
        if self.may_be_placed() {
            return instances::WAITS_FOR_PLACEMENT.text();
        }
        let why = |node: &ledger::Node| match (node.state, node.profile.role, node.scheduling) {
            (NodeState::Dead, ..) => Some(instances::NODE_DEAD),
            (NodeState::Left, ..) => None,
            (_, Role::Witness, _) => Some(instances::NODE_IS_WITNESS),
            (_, _, Scheduling::Quarantined) => Some(instances::NODE_QUARANTINED),
            (_, _, Scheduling::Draining | Scheduling::Drained) => Some(instances::NODE_DRAINED),
            (_, _, Scheduling::Eligible) => None,
        };
        let nodes = self.ledger.nodes.values();
        let mut whys: Vec<Text> =
            nodes.filter_map(|node| Some(why(node)?.with(&[&node.profile.name]))).collect();
        let more = whys.len().saturating_sub(NODES_NAMED);
        whys.truncate(NODES_NAMED);
        let named = general::CLAUSES.join(&whys);
        let whys = if more > 0 { general::AND_MORE.with(&[&named, &more]) } else { named };
        placement::NO_SUITABLE_NODE.with(&[&whys])
    }

    /// What an instance waits for if it doesn't wait for a lease, and why it last failed.
    fn next_try(&self, workload: &Workload, slot: &Slot) -> Text {
        let next = match slot.failure.and_then(|id| self.retry_at(id)) {
            Some(at) if at > self.now => {
                instances::RETRY_IN.with(&[&at.since_ms(self.now).div_ceil(1_000), &workload.spec.name])
            }
            _ => self.why_unplaced(),
        };
        match self.last_reason(slot) {
            Some(reason) => general::ADVISED.with(&[&reason, &next]),
            None => next,
        }
    }
}

fn what_it_awaits(ledger: &ledger::Ledger, workload: &Workload, need: &Need) -> Option<Text> {
    match need {
        Need::AwaitJob { .. } => Some(instances::DRAIN_WAITS.text()),
        Need::AwaitWorkload(other) => Some(describe_wait(ledger, other)),
        Need::AwaitMaintenance => Some(ledger.maintenance.describe_wait(&workload.spec.name)),
        _ => None,
    }
}

fn hide_content(file: &mut v1::FileSpec) {
    match &mut file.source {
        Some(Source::Content(content)) => *content = Vec::new(),
        Some(Source::Url(url)) => *url = url_without_credentials(url),
        Some(Source::Secret(_)) | None => return,
    }
    file.hidden = true;
}

/// A specification as it was applied, except that the values of its environment and the contents of its files are hidden.
#[must_use]
pub fn spec(spec: &ledger::WorkloadSpec) -> v1::WorkloadSpec {
    let mut shown = to_wire(spec);
    shown.files.values_mut().for_each(hide_content);
    if let Some(exec) = &mut shown.exec {
        exec.env.values_mut().for_each(|value| HIDDEN.clone_into(value));
    }
    shown
}

fn instance_state(state: InstanceState) -> v1::InstanceState {
    match state {
        InstanceState::Pending => v1::InstanceState::Pending,
        InstanceState::Starting => v1::InstanceState::Starting,
        InstanceState::Running => v1::InstanceState::Running,
        InstanceState::Stopping => v1::InstanceState::Stopping,
        InstanceState::Stopped => v1::InstanceState::Stopped,
        InstanceState::Failed => v1::InstanceState::Failed,
        InstanceState::Lost => v1::InstanceState::Lost,
        InstanceState::Completed => v1::InstanceState::Completed,
    }
}

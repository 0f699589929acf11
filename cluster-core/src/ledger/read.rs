//! Queries that several modules need. Nothing here changes the ledger.

use super::{
    Concern, Failure, FailureState, Feature, InstanceState, Kind, Placement, READY_CHECK, Slot, Subject,
    Update, Workload, WorkloadSpec,
    state::{AgentState, HeldInstance, Ledger, Node, NodeState, PastRecovery},
    voters::disaster_recovery::NO_INDEX,
};
use crate::{
    ids::{ClusterId, FailureId, LeaseEpoch, NodeId},
    text::Text,
    time::WallTime,
};
use std::collections::{BTreeMap, BTreeSet};

impl Ledger {
    #[must_use]
    pub fn node_by_name(&self, name: &str) -> Option<(NodeId, &Node)> {
        self.nodes.iter().find(|(_, node)| node.profile.name == name).map(|(id, node)| (*id, node))
    }

    /// The node's name, or its id when it is no longer listed.
    #[must_use]
    pub fn node_name(&self, id: NodeId) -> String {
        self.nodes.get(&id).map_or_else(|| id.to_string(), |node| node.profile.name.clone())
    }

    /// How many instances of the workload should run; 0 for one that isn't known, or is stopped or deleted.
    #[must_use]
    pub fn desired(&self, workload: &str) -> u32 {
        self.workloads.get(workload).map_or(0, Workload::desired)
    }

    #[must_use]
    pub fn slot(&self, workload: &str, index: u32) -> Option<&Slot> {
        self.workloads.get(workload)?.slots.get(&index)
    }

    /// Whether the workload is a job whose attempts the ledger counts.
    #[must_use]
    pub const fn counts_attempts(&self, workload: &Workload) -> bool {
        self.has(Feature::JobAttempts) && !workload.spec.is_service()
    }

    /// The workload at this target, as programs name it: by its name, or by a port that only it has. `except`: the
    /// workload that names it.
    #[must_use]
    pub fn workload_at(&self, target: &str, except: &str) -> Option<&str> {
        let (host, port) = target.rsplit_once(':').unwrap_or((target, ""));
        let others = || self.workloads.iter().filter(|(name, _)| *name != except);
        let label = host.split('.').next().unwrap_or(host);
        if let Some((name, _)) = others().find(|(name, _)| *name == label) {
            return Some(name);
        }
        let port: u16 = port.parse().ok().filter(|port| *port != 0)?;
        let has = |workload: &Workload| {
            let mut placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
            workload.spec.ports.values().any(|own| *own == port)
                || placed.any(|placement| placement.ports.values().any(|own| *own == port))
        };
        let mut found = others().filter(|(_, workload)| has(workload));
        let (name, _) = found.next()?;
        found.next().is_none().then_some(name.as_str())
    }

    /// Whether an operator has acknowledged the failure. False if it isn't kept any more.
    #[must_use]
    pub fn is_acknowledged(&self, failure: FailureId) -> bool {
        self.failures.get(&failure).is_some_and(|failure| failure.acknowledged_at.is_some())
    }

    /// Failures that are open or recovering, oldest first.
    pub fn open_failures(&self) -> impl Iterator<Item = (FailureId, &Failure)> {
        self.failures.iter().filter(|(_, f)| f.is_open()).map(|(id, f)| (*id, f))
    }

    /// Failures that haven't ended, oldest first: the open ones, and those that were given up.
    pub fn unended_failures(&self) -> impl Iterator<Item = (FailureId, &Failure)> {
        self.failures.iter().filter(|(_, f)| !f.has_ended()).map(|(id, f)| (*id, f))
    }

    /// Whether nothing runs under this epoch any more: it was revoked, and its last acknowledgement has run out. Also
    /// true for zero, and for an epoch that was revoked so long ago that it isn't kept any more.
    #[must_use]
    pub fn is_safe(&self, epoch: LeaseEpoch) -> bool {
        if epoch == LeaseEpoch(0) {
            return true;
        }
        match self.revocations.get(&epoch) {
            Some(revocation) => revocation.safe_at.is_some(),
            None => !self.nodes.values().any(|node| node.epoch == epoch || node.long_epoch == epoch),
        }
    }

    /// Whether the node is alive and holds this epoch.
    #[must_use]
    pub fn is_current(&self, node: NodeId, epoch: LeaseEpoch) -> bool {
        let holds = |n: &Node| n.state == NodeState::Alive && n.epoch == epoch;
        epoch != LeaseEpoch(0) && self.nodes.get(&node).is_some_and(holds)
    }

    /// The living nodes whose agent is stalled or gone, as their observers found.
    #[must_use]
    pub fn agents_down(&self) -> BTreeMap<NodeId, AgentState> {
        let down = |n: &Node| n.state == NodeState::Alive && n.agent.state != AgentState::Up;
        self.nodes.iter().filter(|(_, n)| down(n)).map(|(id, n)| (*id, n.agent.state)).collect()
    }

    /// Every placement of the cluster: workload, instance index, placement.
    pub fn placements(&self) -> impl Iterator<Item = (&str, u32, &Placement)> {
        self.workloads.iter().flat_map(|(name, workload)| {
            let slots = workload.slots.iter();
            slots.filter_map(|(index, slot)| Some((name.as_str(), *index, slot.placement.as_ref()?)))
        })
    }

    pub fn placements_on(&self, node: NodeId) -> impl Iterator<Item = (&str, u32, &Placement)> {
        self.workloads.placements_on(node)
    }

    /// The timers whose last run has failed, each with its host and the reason.
    pub fn failed_timers(&self) -> impl Iterator<Item = (&str, &Node, &Text)> {
        self.nodes.iter().flat_map(move |(id, node)| {
            let is_placed = move |name: &str| self.placements_on(*id).any(|(placed, ..)| placed == name);
            let failed = node.concerned(Concern::FailedRun).filter(move |(name, _)| is_placed(name));
            failed.map(move |(name, why)| (name, node, why))
        })
    }

    /// The newest revoked epoch that isn't safe yet and under which an instance may still run that must not run beside
    /// this one.
    #[must_use]
    pub fn blocking_epoch(&self, workload: &str, index: u32) -> Option<LeaseEpoch> {
        let spec = &self.workloads.get(workload)?.spec;
        let singleton = spec.runs_once();
        let has_data = self.has(Feature::ExclusiveInstances)
            && spec.kind == Kind::Replicas
            && spec.storage.has_snapshots();
        // The workload may have been deleted since, and applied again as one that may run twice.
        let may_run_twice = !singleton && !has_data && spec.recovery.keep_on_isolation;
        let excludes = |held: &HeldInstance| match may_run_twice {
            true => held.is_exclusive && held.index == index,
            false => singleton || held.index == index || (has_data && held.index == NO_INDEX),
        };
        let unsafe_ones = self.revocations.iter().rev().filter(|(_, r)| r.safe_at.is_none());
        let mut blocking = unsafe_ones.filter(|(_, revocation)| {
            revocation.held.iter().any(|held| held.workload == workload && excludes(held))
        });
        blocking.next().map(|(epoch, _)| *epoch)
    }

    /// The nodes that `raft recover` left behind and that aren't confirmed to be off. No singleton that existed then
    /// starts before all of them are.
    #[must_use]
    pub fn unconfirmed_nodes(&self) -> BTreeSet<NodeId> {
        self.revocations.values().flat_map(|revocation| revocation.unconfirmed.iter().copied()).collect()
    }

    /// The use of `raft recover` that replaced this cluster id.
    #[must_use]
    pub fn recovery_from(&self, replaced: ClusterId) -> Option<&PastRecovery> {
        self.past_recoveries.iter().find(|recovery| recovery.replaced == replaced)
    }

    /// Whether a node with this replaced cluster id was lost in a recovery since. Also true for a node that isn't listed:
    /// it may have joined the lost nodes.
    #[must_use]
    pub fn is_left_behind(&self, node: NodeId, replaced: ClusterId) -> bool {
        let since = self.past_recoveries.iter().skip_while(|recovery| recovery.replaced != replaced);
        !self.nodes.contains_key(&node) || since.into_iter().any(|recovery| recovery.lost.contains(&node))
    }

    /// Since when the instance of a failure that hasn't ended serves again, if it does.
    #[must_use]
    pub fn runs_again_since(&self, id: FailureId) -> Option<WallTime> {
        let failure = self.failures.get(&id).filter(|failure| !failure.has_ended())?;
        let Subject::Workload(name, index) = &failure.subject else { return None };
        let workload = self.workloads.get(name)?;
        let slot = workload.slots.get(index).filter(|slot| slot.failure == Some(id))?;
        let placement = slot.placement.as_ref()?;
        let since = workload.reached_since(placement.serves_since(workload.spec_of(placement))?)?;
        // One that ran on while it was away serves since its return.
        Some(
            failure
                .started_at
                .filter(|_| self.has(Feature::LongLease))
                .map_or(since, |returned| since.max(returned)),
        )
    }

    /// The subject's failure that hasn't ended.
    #[must_use]
    pub fn failure_of(&self, subject: &Subject) -> Option<FailureId> {
        match subject {
            Subject::Node(node) => self.nodes.get(node)?.failure,
            Subject::Workload(name, index) => self.slot(name, *index)?.failure,
        }
    }
}

impl Workload {
    pub fn placed(&self) -> impl Iterator<Item = &Placement> {
        self.slots.values().filter_map(|slot| slot.placement.as_ref())
    }

    /// How many instances should run. Those of a daemon count whether or not their nodes are alive.
    #[must_use]
    pub fn desired(&self) -> u32 {
        match self.spec.kind {
            _ if self.stopped || self.deleted => 0,
            Kind::Daemon => u32::try_from(self.indexes().count()).unwrap_or(u32::MAX),
            _ => self.spec.replicas,
        }
    }

    /// The indexes of the instances that the specification asks for, even if the workload is stopped.
    pub fn indexes(&self) -> impl Iterator<Item = u32> {
        let daemon = self.spec.kind == Kind::Daemon;
        let counted =
            (0..if daemon { 0 } else { self.index_end() }).filter(|index| !self.gaps.contains(index));
        let pinned = self.slots.iter().filter(move |(_, slot)| daemon && slot.pinned.is_some());
        counted.chain(pinned.map(|(index, _)| *index))
    }

    /// Whether the specification asks for an instance with this index.
    #[must_use]
    pub fn has_index(&self, index: u32) -> bool {
        match self.spec.kind {
            Kind::Daemon => self.slots.get(&index).is_some_and(|slot| slot.pinned.is_some()),
            _ => index < self.index_end() && !self.gaps.contains(&index),
        }
    }

    /// One more than the highest index of a replica.
    fn index_end(&self) -> u32 {
        self.spec.replicas.saturating_add(u32::try_from(self.gaps.len()).unwrap_or(u32::MAX))
    }

    /// Whether an instance with this index should run.
    #[must_use]
    pub fn wants(&self, index: u32) -> bool {
        !self.stopped && !self.deleted && self.has_index(index)
    }

    /// Whether the present update runs other code on the workload's data. That code may convert the data, which the earlier
    /// code could then damage. So the update is rolled back automatically only if the data is known to be unchanged.
    #[must_use]
    pub fn may_migrate_data(&self) -> bool {
        let has_directory = self.spec.data_directory().is_some();
        let can_roll_back = self.update.is_some() && self.good_version != 0 && self.spec.update.rollback;
        (has_directory || self.observed_database().is_some())
            && can_roll_back
            && self.spec_at(self.good_version).changes_code(&self.spec)
    }

    /// The checks that the present change has added for an instance that runs on. The change is taken back if one of them
    /// doesn't pass.
    #[must_use]
    pub fn tried_checks(&self, placement: &Placement) -> BTreeSet<String> {
        let update = self.update.filter(|_| self.good_version != 0 && self.spec.update.rollback);
        let runs_on = |update: &Update| placement.placed_at < update.since && !self.is_outdated(placement);
        let Some(update) = update.filter(runs_on) else {
            return BTreeSet::new();
        };
        let good = self.spec_at(self.good_version);
        let checks = self.spec.checks.iter().filter(|check| !good.checks.contains(check));
        checks.filter(|_| update.version == self.version).map(|check| check.probe.to_string()).collect()
    }

    /// The specification that applied at this version.
    #[must_use]
    pub fn spec_at(&self, version: u64) -> &WorkloadSpec {
        let found = self.versions.iter().rev().find(|known| known.version <= version);
        found.or(self.versions.first()).and_then(|known| known.spec.as_deref()).unwrap_or(&self.spec)
    }

    /// The number of the specification by which the placed instance runs.
    #[must_use]
    pub fn version_of(&self, placement: &Placement) -> u64 {
        let newest = if self.is_outdated(placement) { placement.newest_version() } else { u64::MAX };
        let found = self.versions.iter().rev().find(|known| known.version <= newest);
        found.or(self.versions.first()).map_or(self.version, |known| known.version)
    }

    /// Whether the placed instance runs by an earlier specification, and must be replaced or take on the present one.
    #[must_use]
    pub fn is_outdated(&self, placement: &Placement) -> bool {
        let spec = self.spec_at(placement.newest_version());
        // From feature level 3 on, the instances of a daemon get new checks one after the other, too.
        let gets_checks =
            || placement.kept_through != 0 && spec.kind == Kind::Daemon && spec.checks != self.spec.checks;
        !core::ptr::eq(spec, &self.spec) && (self.needs_new_instance_since(spec) || gets_checks())
    }

    /// How long the placed instance may take to end after the order, with the steps around its end.
    #[must_use]
    pub fn stops_within_ms(&self, placement: &Placement) -> u64 {
        let (spec, reported) = (self.spec_of(placement), placement.stop_timeout_ms.unwrap_or_default());
        spec.stops_within_ms().saturating_add(reported.saturating_sub(spec.recovery.stop_timeout_ms))
    }

    /// The specification by which the placed instance runs.
    #[must_use]
    pub fn spec_of(&self, placement: &Placement) -> &WorkloadSpec {
        if self.is_outdated(placement) { self.spec_at(placement.newest_version()) } else { &self.spec }
    }
}

impl Placement {
    fn newest_version(&self) -> u64 {
        self.version.max(self.kept_through)
    }

    /// Since when the instance serves: it runs, wasn't asked to end, and passes all its health checks.
    #[must_use]
    pub fn serves_since(&self, spec: &WorkloadSpec) -> Option<WallTime> {
        let runs = self.state == InstanceState::Running && self.evicted.is_none();
        let mut since = self.started_at.filter(|_| runs)?;
        for check in &spec.checks {
            let result = self.checks.get(&check.probe.to_string()).filter(|result| result.passing)?;
            since = since.max(result.since);
        }
        match self.checks.get(READY_CHECK) {
            Some(ready) => ready.passing.then(|| since.max(ready.since)),
            None => Some(since),
        }
    }
}

impl Failure {
    /// Recovered, or closed without a recovery.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        matches!(self.state, FailureState::Recovered | FailureState::Closed)
    }

    /// The newest evidence: for an instance, why it failed last.
    #[must_use]
    pub fn last_reason(&self) -> Option<&Text> {
        self.evidence.last()
    }

    /// Open or recovering: something is still being tried.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.state, FailureState::Open | FailureState::Recovering)
    }
}

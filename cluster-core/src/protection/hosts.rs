//! Whether one host could take over one workload.

use super::{Standing, Survey};
use crate::{
    database::{Database, volume::Volume},
    group::{Group, copies_of},
    ids::NodeId,
    ledger::{Concern, Confirming, Ledger, Node, NodeState, Role, Workload},
    recovery::{
        Heard,
        obstacles::{missing_image, obstacle},
        placement::{Reason, describe, why_unavailable},
        relations::partner,
        reservations::start_problem,
    },
    rehearsal,
    text::{
        Text,
        catalogue::{general, placement, protection, rehearsals},
    },
};

/// How far a chain of `placement.with` is followed.
const PARTNERS_MAX: usize = 16;

/// What would make a host suitable. The least effort comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Remedy {
    /// It is getting ready by itself.
    Time,
    EndOfDrain,
    /// It is dead or unwell, which is reported.
    Return,
    /// A person must provide something.
    Repair,
    /// It isn't meant to take over.
    Nothing,
}

/// Why a host couldn't take over. `Survey::describe` formats it on demand.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exclusion<'w> {
    /// The workload that was asked about, or one with which that must run.
    workload: &'w Workload,
    cause: Cause,
}

#[derive(Clone, Copy, Debug)]
enum Cause {
    Placement(Reason),
    /// Placement excludes no host for what all hosts lack, or for a prediction. But the start would fail.
    Obstacle,
    FailedRehearsal,
    /// Unlike a download, the image may be lost with the running host.
    ImageNotCopied,
    NoCopy,
    /// The rest of its group has a copy there.
    NoCopyForGroup,
    Reserve,
    CopyBehind,
    CopyImpaired,
    ReplicaFailed,
}

impl<'w> Exclusion<'w> {
    pub const fn by_drain(workload: &'w Workload) -> Self {
        Self { workload, cause: Cause::Placement(Reason::Draining) }
    }

    pub const fn by_failure(workload: &'w Workload) -> Self {
        Self { workload, cause: Cause::ReplicaFailed }
    }

    pub fn remedy(&self) -> Remedy {
        use Reason as R;
        match self.cause {
            Cause::NoCopy | Cause::Reserve => Remedy::Nothing,
            Cause::ReplicaFailed => Remedy::Return,
            Cause::Obstacle
            | Cause::FailedRehearsal
            | Cause::ImageNotCopied
            | Cause::NoCopyForGroup
            | Cause::CopyBehind
            | Cause::CopyImpaired => Remedy::Repair,
            Cause::Placement(reason) => match reason {
                R::Unexamined | R::OtherUnexamined | R::Preparing | R::Busy => Remedy::Time,
                R::Draining | R::Maintenance => Remedy::EndOfDrain,
                R::Gone | R::Quarantined | R::Sick | R::WithoutLease | R::WithoutAgent | R::NotHeard => {
                    Remedy::Return
                }
                R::Unable
                | R::Missing
                | R::Apart
                | R::PathTaken
                | R::UnitTaken
                | R::PortTaken(_)
                | R::Cpu
                | R::Memory
                | R::RunsElsewhere
                | R::RunsOnSeveral => Remedy::Repair,
                R::Witness | R::Require | R::OtherNode | R::WithoutData | R::With => Remedy::Nothing,
            },
        }
    }
}

impl Survey<'_> {
    /// Says nothing of the cluster's majority, or of maintenance: see [`Survey::protection`].
    #[must_use]
    pub fn standing(&self, workload: &Workload, id: NodeId) -> Standing {
        if self.hosts_of(workload).any(|host| host == id) {
            return Standing::Runs;
        }
        match self.exclusion(workload, id) {
            Some(exclusion) => Standing::Excluded(self.describe(workload, id, exclusion)),
            None if self.confirming(workload) == Some(id) => Standing::Confirms,
            None => Standing::Successor,
        }
    }

    /// Of a database, only the host of the primary.
    pub(super) fn hosts_of<'w>(&'w self, workload: &'w Workload) -> impl Iterator<Item = NodeId> + 'w {
        let primary = Database::of(self.ledger, workload)
            .map(|database| database.primary().map(|primary| primary.node));
        let placed = workload.placed().map(|placement| placement.node);
        placed.filter(move |node| primary.is_none_or(|primary| primary == Some(*node)))
    }

    /// The servers that replicate the workload's data.
    pub(super) fn copies<'w>(&'w self, workload: &'w Workload) -> Option<Database<'w>> {
        copies_of(self.ledger, workload)
    }

    pub(super) fn confirming(&self, workload: &Workload) -> Option<NodeId> {
        match self.copies(workload)?.roles.confirming {
            Confirming::Standby(node) => Some(node),
            Confirming::Nobody | Confirming::Next(_) => None,
        }
    }

    /// Whether a volume has given its files back to one host, or is about to.
    pub(super) fn stays_with_directory(&self, workload: &Workload) -> bool {
        workload.directory.is_some()
            || (workload.spec.data_directory().is_none()
                && Volume::of_service(self.ledger, &workload.spec.name).is_some())
    }

    /// The workload, and those with which it must run. The last one decides where all of them run.
    pub(super) fn with_partners<'w>(
        &'w self,
        workload: &'w Workload,
    ) -> impl Iterator<Item = &'w Workload> + 'w {
        let ledger: &'w Ledger = self.ledger;
        core::iter::successors(Some(workload), move |follower| partner(ledger, follower)).take(PARTNERS_MAX)
    }

    /// The hosts that may be meant to take over, beginning with the likeliest one.
    pub(super) fn candidates<'w>(&'w self, workload: &'w Workload) -> Box<dyn Iterator<Item = NodeId> + 'w> {
        let anchor = self.with_partners(workload).last().unwrap_or(workload);
        let Some(copies) = self.copies(anchor) else {
            let require = &anchor.spec.placement.require;
            return Box::new((0..).map_while(move |position| self.allowed_host(require, position)));
        };
        let confirming = self.confirming(anchor);
        Box::new(confirming.into_iter().chain(copies.nodes().filter(move |node| Some(*node) != confirming)))
    }

    pub(super) fn exclusion<'w>(&'w self, workload: &'w Workload, id: NodeId) -> Option<Exclusion<'w>> {
        let exclusion = |workload| Some(Exclusion { workload, cause: self.cause(workload, id)? });
        // A workload is no obstacle to its followers on the host where it runs.
        let absent = self
            .with_partners(workload)
            .enumerate()
            .take_while(|(depth, one)| *depth == 0 || self.hosts_of(one).all(|host| host != id));
        absent.filter_map(|(_, one)| exclusion(one)).min_by_key(|found| core::cmp::Reverse(found.remedy()))
    }

    /// For a search among all hosts, which counts towards the survey's limit.
    pub(super) fn counted_exclusion<'w>(
        &'w self,
        workload: &'w Workload,
        id: NodeId,
    ) -> Option<Exclusion<'w>> {
        self.exclusion(workload, id).inspect(|_| self.count_rejection())
    }

    pub(super) fn describe(&self, asked: &Workload, id: NodeId, exclusion: Exclusion<'_>) -> Text {
        let Exclusion { workload, cause } = exclusion;
        let Some(node) = self.ledger.nodes.get(&id) else { return placement::GONE.text() };
        let text = match cause {
            Cause::Placement(reason) => describe(self.ledger, workload, &self.loads, id, node, reason),
            Cause::Obstacle => reported_problem(workload, node).cloned().unwrap_or_default(),
            Cause::FailedRehearsal => rehearsals::FAILED_HERE
                .with(&[&rehearsal::failure(workload, id).cloned().unwrap_or_default()]),
            Cause::NoCopy | Cause::NoCopyForGroup => protection::NO_COPY.text(),
            Cause::ImageNotCopied => {
                describe(self.ledger, workload, &self.loads, id, node, Reason::Preparing)
            }
            Cause::Reserve => protection::RESERVE.text(),
            Cause::CopyBehind => protection::COPY_BEHIND.text(),
            Cause::CopyImpaired => protection::COPY_IMPAIRED.text(),
            Cause::ReplicaFailed => protection::REPLICA_FAILED.text(),
        };
        if workload.spec.name == asked.spec.name {
            text
        } else {
            general::OF_WORKLOAD.with(&[&workload.spec.name, &text])
        }
    }

    /// What a host lacks comes before its state, because its return wouldn't help.
    fn cause(&self, workload: &Workload, id: NodeId) -> Option<Cause> {
        let Some(node) = self.ledger.nodes.get(&id) else { return Some(Cause::Placement(Reason::Gone)) };
        if node.profile.role != Role::Member {
            return Some(Cause::Placement(Reason::Witness));
        }
        if !self.loads.fulfils(&workload.spec.placement.require, id, node) {
            return Some(Cause::Placement(Reason::Require));
        }
        let copies = self.copies(workload);
        if self.stays_with_directory(workload) {
            return Some(Cause::NoCopy);
        }
        if copies.is_some_and(|copies| !copies.workload.has_copy_on(id)) {
            let pattern = Group::of(self.ledger, &workload.spec.name).and_then(|group| group.pattern());
            let is_needed = pattern.is_some_and(|pattern| pattern.workload.has_copy_on(id));
            return Some(if is_needed { Cause::NoCopyForGroup } else { Cause::NoCopy });
        }
        if copies.is_some_and(|copies| copies.is_reserve(id)) {
            return Some(Cause::Reserve);
        }
        let state = self.problem_of_state(id, node, copies.is_some()).map(Cause::Placement);
        let cause = match self.what_it_lacks(workload, id, node) {
            Some(Cause::Placement(Reason::Preparing)) if missing_image(workload, node).is_some() => {
                state.or(Some(Cause::ImageNotCopied))
            }
            passing @ Some(Cause::Placement(Reason::Unexamined | Reason::Preparing)) => state.or(passing),
            // The lost replicas of a dead host keep their ports.
            Some(Cause::Placement(Reason::PortTaken(_))) if node.state != NodeState::Alive => state,
            lack => lack.or(state),
        };
        cause.or_else(|| problem_of_copy(&copies?, id))
    }

    fn what_it_lacks(&self, workload: &Workload, id: NodeId, node: &Node) -> Option<Cause> {
        // The standby of a database runs already.
        if workload.spec.storage.has_servers() {
            return denied_address(workload, node).map(|_| Cause::Obstacle);
        }
        let index = workload.indexes().next().unwrap_or_default();
        let unfit = self.loads.why_unfit_alone(self.ledger, workload, id, node);
        let unfit =
            unfit.or_else(|| self.loads.is_path_taken(workload, index, id).then_some(Reason::PathTaken));
        unfit
            .map(Cause::Placement)
            .or_else(|| reported_problem(workload, node).map(|_| Cause::Obstacle))
            .or_else(|| rehearsal::failure(workload, id).map(|_| Cause::FailedRehearsal))
    }

    fn problem_of_state(&self, id: NodeId, node: &Node, has_copy: bool) -> Option<Reason> {
        if node.state != NodeState::Alive {
            return Some(Reason::Gone);
        }
        let heard = (!self.silent.contains(&id)).then_some(Heard::Alive);
        // A drain stops the server of a copy.
        let keeps_copy = has_copy && !node.scheduling.is_drained();
        match why_unavailable(node, heard, node.epoch.is_short(), keeps_copy)? {
            Reason::Draining if node.held_back.is_some() => Some(Reason::Sick),
            reason => Some(reason),
        }
    }
}

fn reported_problem<'n>(workload: &Workload, node: &'n Node) -> Option<&'n Text> {
    obstacle(workload, node)
        .map(|found| &found.text)
        .or_else(|| start_problem(node, &workload.spec.name))
        .or_else(|| denied_address(workload, node))
}

fn denied_address<'n>(workload: &Workload, node: &'n Node) -> Option<&'n Text> {
    node.observed(&workload.spec.name, Concern::AddressDenied)
}

fn problem_of_copy(copies: &Database<'_>, id: NodeId) -> Option<Cause> {
    let is_primary = copies.primary().is_some_and(|primary| primary.node == id);
    if !is_primary && !copies.is_fit(id) {
        return Some(Cause::CopyBehind);
    }
    copies.is_impaired(id).then_some(Cause::CopyImpaired)
}

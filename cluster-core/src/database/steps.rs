//! What the leader writes next about a database, and when a planned change may end one of its servers.

use super::{Database, succession::Held, volume::Volume};
use crate::{
    ids::NodeId,
    ledger::{AgentState, Confirming, Lose, Loss, MOVE_AFTER, NodeState, Primary, RoleChange, Slot, Switch},
    recovery::{
        Heard, LiveView,
        placement::{is_candidate, needs},
        places::{fulfils, is_excluded},
    },
    time::WallTime,
};
use core::time::Duration;

/// How long commits wait for a standby before the primary goes on alone.
pub const ALONE_AFTER: Duration = Duration::from_secs(5);
/// The same if the network separates the two hosts. Commits have then waited for the connection's time-out already.
const ALONE_AFTER_PARTITION: Duration = Duration::from_secs(2);
/// After a major upgrade, commits wait for the first standby until writes have paused for this long in all.
const UPGRADE_PAUSES_FOR: Duration = Duration::from_secs(25);
/// How long a promotion waits for the position of a server that would be better.
const REPORTS_WITHIN: Duration = Duration::from_secs(1);
/// How long a promotion that may lose commits waits for the last primary, while its host is there.
const RESTARTS_WITHIN: Duration = Duration::from_secs(30);
/// How long the first promotion waits for servers that find no node.
const PLACED_WITHIN: Duration = Duration::from_secs(5);
/// How long a switch waits for the checkpoint of the primary.
const PREPARED_WITHIN: Duration = Duration::from_secs(15);
/// A switch is given up if its standby hasn't caught up by then.
const SWITCH_WITHIN: Duration = Duration::from_secs(30);
/// How long a stalled primary is kept. Meanwhile a standby on the same storage reports its own stall.
const STALLED_FOR: Duration = Duration::from_secs(8);
/// After a stop of all servers, how long the promotion waits for the last primary. Only it has the unlogged tables.
/// The same applies to a volume that is mounted again.
const RESUMES_WITHIN: Duration = Duration::from_secs(5);

/// A change that is written once it has been the next one for `after`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub change: RoleChange,
    pub after: Duration,
    /// When this wait began, if the ledger knows it.
    pub since: Option<WallTime>,
}

pub(super) const fn now(change: RoleChange) -> Step {
    after(Duration::ZERO, change)
}

const fn after(after: Duration, change: RoleChange) -> Step {
    Step { change, after, since: None }
}

impl Database<'_> {
    /// The changes that are due now or later. They don't depend on each other.
    #[must_use]
    pub fn steps(&self, live: &LiveView) -> Vec<Step> {
        if self.workload.desired() == 0 {
            return Vec::new();
        }
        if self.ledger.cluster_stop.is_some() {
            // The last writes of the services may need another confirming standby. All else waits for the start.
            let reached = self
                .leading()
                .filter(|(primary, _)| !primary.steps_down && self.is_reached(live, primary.node));
            return Vec::from_iter(reached.and_then(|_| self.confirmation(live)));
        }
        let mut steps: Vec<Step> =
            self.workload.slots.iter().filter_map(|(index, slot)| self.release(*index, slot)).collect();
        if let Some(upgrade) = self.roles.upgrade.as_ref().filter(|_| self.upgrade_advance().is_some()) {
            return vec![now(RoleChange::UpgradeAdvanced { stage: upgrade.stage })];
        }
        match self.leading() {
            None => steps.extend(self.promotion()),
            // A change of the record would only forbid a promotion, unless the primary carries it out.
            Some((primary, _)) if primary.steps_down || !self.is_reached(live, primary.node) => {}
            Some((primary, _)) if self.is_stalled(primary.node) => {
                let change = RoleChange::PrimaryStalled { generation: primary.generation };
                steps.extend(self.replacement_of_stalled_primary().map(|_| after(STALLED_FOR, change)));
            }
            Some((primary, _)) => {
                steps.extend(self.confirmation(live).into_iter().chain(self.switch(primary)))
            }
        }
        steps.extend(self.volume().iter().flat_map(Volume::steps));
        if self.is_held_by_its_group() {
            steps.retain(|step| !matches!(step.change, RoleChange::SwitchOrdered { .. }));
        }
        if self.is_in_maintenance() {
            // Commits would hang without the choice of another confirming standby.
            steps.retain(|step| {
                matches!(
                    step.change,
                    RoleChange::ConfirmerChosen { .. }
                        | RoleChange::Promoted { .. }
                        | RoleChange::SourceFound { .. }
                        | RoleChange::SwitchGivenUp
                )
            });
        }
        steps
    }

    #[must_use]
    pub fn is_in_maintenance(&self) -> bool {
        self.ledger.maintenance.covers(self.name())
    }

    /// In maintenance, only the last primary continues, unless a switch had begun or a person has decided.
    fn may_be_promoted(&self, node: NodeId, loss: Loss) -> bool {
        !self.is_in_maintenance()
            || loss == Loss::Accepted
            || self.roles.primary.as_ref().is_none_or(|old| old.node == node || old.steps_down)
    }

    /// Whether the primary's host is lost, and maintenance forbids the promotion of a standby.
    #[must_use]
    pub fn is_down_for_maintenance(&self) -> bool {
        let is_lost = |old: &Primary| !old.steps_down && !self.ledger.is_back(old.node);
        self.is_in_maintenance()
            && self.primary().is_none()
            && self.roles.primary.as_ref().is_some_and(is_lost)
    }

    fn is_reached(&self, live: &LiveView, node: NodeId) -> bool {
        let is_heard = match live.heard.get(&node) {
            Some(Heard::Alive | Heard::Sick) => true,
            // Observers beyond a partial partition keep suspecting it, although others reach it.
            Some(Heard::Suspect) => live.broken_links.of(node).next().is_some(),
            None => false,
        };
        is_heard
            && !live.silent.contains(&node)
            && self.ledger.nodes.get(&node).is_some_and(|node| node.agent.state == AgentState::Up)
    }

    fn promotion(&self) -> Option<Step> {
        let mut successors = self.successors();
        successors.retain(|(held, loss)| self.may_be_promoted(held.server.node, *loss));
        let resuming = self.resuming_primary();
        let wanted = self.roles.switch.map(|switch| switch.to).or(resuming);
        let is_wanted =
            |(held, loss): &&(Held<'_>, Loss)| Some(held.server.node) == wanted && *loss == Loss::Nothing;
        // Reservations about a host decide only between copies that have the same data.
        let data = |(held, loss): &(Held<'_>, Loss)| (*loss, held.progress(), held.may_have_more);
        let first = successors.first()?;
        let is_alternative = |other: &&(Held<'_>, Loss)| {
            let node = other.0.server.node;
            data(other) == data(first) && self.ledger.is_back(node) && !self.is_impaired(node)
        };
        let equals = [first].into_iter().chain(successors.iter().filter(is_alternative));
        let best = equals.min_by_key(|(held, _)| self.reservations(held.server.node));
        let (held, loss) = successors.iter().find(is_wanted).or(best).filter(|_| self.has_no_writer())?;
        let (node, instance) = (held.server.node, held.server.placement.instance);
        if !self.ledger.is_back(node) {
            return None;
        }
        let all = self.held();
        let is_awaited =
            |node: NodeId| self.ledger.is_back(node) && all.iter().all(|held| held.server.node != node);
        let old = self.roles.primary.as_ref().map(|old| old.node);
        let pause = match loss {
            _ if self.roles.volume.source().is_some() => Duration::ZERO,
            _ if old.is_none() && self.spec.from.is_some() && self.nodes().any(is_awaited) => REPORTS_WITHIN,
            _ if old.is_none() && self.spec.from.is_some() && held.data.is_some() => Duration::ZERO,
            _ if old.is_none() && self.servers().count() < self.workload.indexes().count() => PLACED_WITHIN,
            Loss::Seconds if old.is_some_and(is_awaited) => RESTARTS_WITHIN,
            Loss::Seconds if self.nodes().any(is_awaited) => REPORTS_WITHIN,
            _ if resuming.is_some_and(is_awaited) => RESUMES_WITHIN,
            _ if wanted == old && wanted.is_some_and(is_awaited) => RESUMES_WITHIN,
            _ if wanted.is_some_and(is_awaited) => REPORTS_WITHIN,
            _ => Duration::ZERO,
        };
        Some(after(pause, RoleChange::Promoted { after: self.generation(), node, instance }))
    }

    /// The last primary, if it has stopped in order, and all servers were placed again since.
    fn resuming_primary(&self) -> Option<NodeId> {
        // The primary of a volume reports no last position. Its servers are stopped only with the cluster.
        let volume_stop = self.workload.pauses.last().filter(|_| self.workload.spec.is_volume());
        let has_stopped = |old: &Primary| {
            old.stopped_at.is_some() || volume_stop.is_some_and(|pause| pause.from >= old.since)
        };
        let old = self.roles.primary.as_ref().filter(|old| has_stopped(old) && !old.steps_down)?;
        self.servers().all(|server| server.placement.generation > old.generation).then_some(old.node)
    }

    fn confirmation(&self, live: &LiveView) -> Option<Step> {
        let (present, round) = (self.roles.confirming.node(), self.roles.round);
        let node = self.best_standby().filter(|_| self.spec.lose == Lose::Nothing);
        let change = RoleChange::ConfirmerChosen { round, node };
        if self.confirming_copy_is_replaced() {
            // The new copy may follow only after this change, and must prove that it has every commit.
            return Some(now(change));
        }
        if let Some(since) = self.roles.commits_held_since().filter(|_| node.is_none()) {
            return (!self.spec.strict).then_some(Step {
                change,
                after: UPGRADE_PAUSES_FOR,
                since: Some(since),
            });
        }
        if node == present || present.is_some_and(|present| self.misses_primary(present)) {
            return None;
        }
        if node.is_some() || self.spec.lose == Lose::Seconds {
            return Some(now(change));
        }
        let is_planned = present.is_some_and(|present| {
            let ends = self.server(present).is_some_and(|server| server.placement.evicted.is_some());
            ends || self.roles.rebuilds.contains_key(&present) || self.nodes().all(|node| node != present)
        });
        let is_separated = self
            .primary()
            .zip(present)
            .is_some_and(|(primary, standby)| live.broken_links.separate(self.ledger, primary.node, standby));
        match (is_planned, self.spec.strict) {
            (true, _) => Some(now(change)),
            // Commits wait in any case, so the lost standby still has all of them.
            (false, true) => None,
            (false, false) if is_separated => Some(after(ALONE_AFTER_PARTITION, change)),
            (false, false) => Some(after(ALONE_AFTER, change)),
        }
    }

    fn switch(&self, primary: &Primary) -> Option<Step> {
        let Some(Switch { to, since }) = self.roles.switch else {
            let to =
                self.best_next_primary().filter(|to| self.is_to_end(primary.node) && !self.is_to_end(*to))?;
            // A server that is to restart for a new setting does so after all standbys.
            let is_last = self.nodes().all(|node| node == primary.node || !self.is_to_end(node));
            let host = self.ledger.nodes.get(&primary.node);
            let must_leave = host.is_some_and(|node| node.scheduling.is_drained());
            // A follower could start nowhere but on the host of its group, so it leaves together with the group.
            let follows_group = self.volume().is_some_and(|volume| volume.followed_group().is_some());
            if must_leave && follows_group && host.is_some_and(|node| !node.stops) {
                return None;
            }
            return (is_last || must_leave).then_some(now(RoleChange::SwitchOrdered { to: Some(to) }));
        };
        let is_ready = self.spec.lose == Lose::Seconds || self.roles.confirming == Confirming::Standby(to);
        // A host that shuts down stops its primary in any case.
        let cannot_wait = self.ledger.nodes.get(&primary.node).is_some_and(|node| node.stops);
        let has_replayed = cannot_wait || !self.has_backlog(to);
        Some(match is_ready && has_replayed && self.is_fit(to) {
            true => {
                let is_prepared = primary.leading.as_ref().is_some_and(|leading| leading.is_prepared);
                after(
                    if is_prepared { Duration::ZERO } else { PREPARED_WITHIN },
                    RoleChange::SwitchBegun { generation: primary.generation },
                )
            }
            false => Step { change: RoleChange::SwitchGivenUp, after: SWITCH_WITHIN, since: Some(since) },
        })
    }

    /// Whether a planned change may end the server on this node now. If not, a step prepares that.
    #[must_use]
    pub fn may_end(&self, node: NodeId) -> bool {
        let host = self.ledger.nodes.get(&node);
        let has_other = || self.nodes().any(|other| other != node && self.is_fit(other));
        if self.volume().is_some_and(|volume| volume.awaits_replacement_of(node)) {
            return false;
        }
        if !self.needs(node) {
            let is_switching = self.roles.switch.is_some_and(|switch| switch.to == node);
            return !(is_switching || (self.roles.confirming.node() == Some(node) && has_other()));
        }
        if host.is_some_and(|host| host.stops) {
            return self.is_in_maintenance() || !has_other();
        }
        // The only server has to restart in its place.
        self.workload.indexes().count() == 1 && host.is_some_and(|host| !host.scheduling.is_drained())
    }

    /// Gives up the copy on a node that is gone, or that has been away for long while another node could have one.
    fn release(&self, index: u32, slot: &Slot) -> Option<Step> {
        let pinned = slot.pinned.filter(|_| slot.placement.is_none() && self.workload.wants(index))?;
        let change = RoleChange::SlotReleased { index };
        let node = self.ledger.nodes.get(&pinned).filter(|node| node.state != NodeState::Left);
        let Some(node) = node.filter(|_| !is_excluded(self.ledger, self.workload, slot)) else {
            return (!self.needs(pinned)).then_some(now(change));
        };
        let (spec, needed) = (&self.workload.spec, needs(&self.workload.spec));
        let mut spare = self
            .ledger
            .nodes
            .iter()
            .filter(|(id, node)| is_candidate(node) && self.nodes().all(|has| has != **id));
        let has_spare = spare.any(|(id, node)| {
            fulfils(&spec.placement.require, node)
                && self.is_reserve(pinned) == self.is_reserve(*id)
                && self.volume().is_none_or(|volume| !volume.is_unfit_for_service(*id))
                && needed.iter().all(|need| !node.profile.lacks.contains_key(need))
        });
        let since = Some(node.changed_at.max(slot.ordered_at));
        let is_due = has_spare && !is_candidate(node) && self.leading().is_some();
        is_due.then_some(Step { change, after: MOVE_AFTER, since })
    }
}

//! The rules of leases, as `cluster_core::lease` has them, in terms of the model. `agreement.rs` compares both.

use super::{
    LeaseModel,
    log::{Config, Kind, Log, Nodes, is_enough, is_majority},
    mistakes::Mistake,
    state::{Node, Round, State},
};
use cluster_core::lease::is_most;

impl LeaseModel {
    pub(super) fn has(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    /// Whether a voter with this log acknowledges a renewal that names `config`.
    pub(super) fn acknowledges(&self, voter: usize, log: Log, config: Config) -> bool {
        let newest = log.config();
        let is_named = newest == config || self.has(Mistake::OlderConfigAcked) && config < newest;
        let waits = self.has(Mistake::NewVotersWait) && self.plan.groups(newest)[0] >> voter & 1 == 0;
        is_named && !waits && log.find(Kind::Revoke).is_none()
    }

    /// Whether acknowledgements of these voters extend the holder's lease.
    pub(super) fn extend_lease(&self, config: Config, acked: Nodes) -> bool {
        let [old, new] = self.plan.groups(config);
        let groups = [old, if self.has(Mistake::HolderOneMajority) { old } else { new }];
        groups.iter().all(|group| self.is_enough_of(*group, acked))
    }

    /// Whether these voters of one group are enough for a lease.
    pub(super) fn is_enough_of(&self, group: Nodes, acked: Nodes) -> bool {
        let count = (group & acked).count_ones();
        let is_one_short =
            self.has(Mistake::OneVoterTooFew) && count > 0 && 2 * (count + 1) >= group.count_ones();
        is_one_short || is_enough([group; 2], acked)
    }

    /// Whether a voter that appends this entry behind `log` assumes that it acknowledges every epoch now.
    pub(super) fn assumes_acknowledgement(&self, voter: usize, log: Log, appended: Kind) -> bool {
        let Kind::Final(change) = appended else { return false };
        let stays = self.plan.voters(change) >> voter & 1 == 1;
        let newest = log.config();
        let changes = self.plan.groups(newest) != [self.plan.voters(change + 1); 2];
        changes && !self.has(Mistake::OwnRecord) && !(stays && self.has(Mistake::OwnRecordOfStaying))
    }

    /// Whether a leader may append the final configuration after the joint one at `index`.
    pub(super) fn may_finish(&self, index: u8, commit: u8) -> bool {
        index <= commit || self.has(Mistake::FinalBeforeCommit)
    }

    /// Whether the leader can have a promise that this voter gave under `config`, and that ends before a lease that
    /// rests on the round.
    pub(super) fn is_promised(&self, leader: &Node, voter: &Node, config: Config) -> bool {
        let Some((index, revoke)) = leader.log.find(Kind::Revoke) else { return false };
        let is_synced = voter.disk.get(index) == Some(revoke) || self.has(Mistake::PromiseBeforeSync);
        let newest = voter.log.config();
        let keeps_older = self.has(Mistake::RemovedVotersPromise) || self.has(Mistake::OlderPromisesCount);
        let is_named = newest == config || keeps_older && newest < config;
        let is_known = voter.log.get(index) == Some(revoke) && is_synced;
        index <= leader.commit && is_known && is_named && !voter.covers
    }

    /// Whether promises of these voters under this configuration prove that the epoch is safe.
    pub(super) fn prove_safe(&self, config: Config, promised: Nodes) -> bool {
        let [old, new] = self.plan.groups(config);
        if self.has(Mistake::RemovedVotersPromise) {
            let ever_voted = (0..=config.stage().div_ceil(2)).fold(0, |all, n| all | self.plan.voters(n));
            let count = (promised & ever_voted).count_ones() as usize;
            return [old, new].iter().all(|group| is_most(count, group.count_ones() as usize));
        }
        is_majority([if self.has(Mistake::LeaderOneMajority) { new } else { old }, new], promised)
    }

    /// Whether no step from here can lead to a lease under an epoch that a leader reports as safe.
    ///
    /// It isn't known with mistakes: they change what can follow.
    pub(super) fn can_not_fail(&self, state: &State) -> bool {
        if self.mistake.is_some() {
            return false;
        }
        // Committed entries stay on the disks that have them.
        let newest = state.committed.config();
        let has = |n: &Node, index: u8| n.disk.first(index) == state.committed.first(index);
        let revoked = state.committed.find(Kind::Revoke).map(|(index, _)| index);
        let refuses = |n: &Node| revoked.is_some_and(|index| has(n, index));
        let may_name = |n: &Node, stage: u8| stage >= newest.stage() || !has(n, newest.index);
        let acking = |stage: u8| state.nodes_with(|n| n.acked || may_name(n, stage) && !refuses(n));
        let may_extend = match state.round {
            Round::Acknowledged => true,
            Round::Open(config) => is_enough(self.plan.groups(config), acking(config.stage())),
            Round::None => {
                self.plan.stages().any(|stage| is_enough(self.plan.groups_at(stage), acking(stage)))
            }
        };
        let promised = |n: &Node, stage: u8| n.promised.iter().any(|stages| stages >> stage & 1 == 1);
        let promising =
            |stage: u8| state.nodes_with(|n| promised(n, stage) || may_name(n, stage) && !n.covers);
        let may_prove = |stage: u8| is_majority(self.plan.groups_at(stage), promising(stage));
        !may_extend || !state.is_safe && !self.plan.stages().any(may_prove)
    }
}

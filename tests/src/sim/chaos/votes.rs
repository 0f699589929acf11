//! Faults while the voters change.
//!
//! A change is most dangerous for the lease of a node that hears only voters that leave. They may be a majority of the
//! old voters, while a majority of the new ones is on the other side of the partition.

use super::Later;
use crate::sim::{
    agent::{Input, name},
    genesis,
    net::between,
    world::{Event, World},
};
use cluster_core::{ids::NodeId, lease::VoterConfig};
use core::time::Duration;
use std::collections::BTreeSet;

impl World {
    /// The newest configuration of voters in any log.
    pub(super) fn newest_voters(&self) -> VoterConfig {
        let agents = self.hosts.values().filter_map(|h| h.agent.as_ref());
        agents.map(|a| a.raft.voters()).max_by_key(|config| config.at).cloned().unwrap_or_default()
    }

    pub(super) fn voters(&self) -> BTreeSet<NodeId> {
        self.newest_voters().groups.into_iter().flatten().collect()
    }

    /// Gives the votes to other nodes, and cuts a lease holder off with voters that leave: before the change, so that the
    /// holder doesn't learn of it from the leader, between its two steps, or soon after it.
    pub(super) fn move_votes(&mut self) {
        let leader = self.hosts.values().find(|h| h.agent.as_ref().is_some_and(|a| a.raft.leads()));
        let Some((leader, life)) = leader.map(|h| (h.id, h.life)) else { return };
        let [old] = self.newest_voters().groups.try_into().unwrap_or_default();
        let count = if self.rng.percent(60) { old.len() } else { [1, 1, 2, 4][self.rng.below(4)] };
        let mut new = BTreeSet::from([leader]);
        while new.len() < count {
            new.insert(self.pick_node());
        }
        let holder = self.pick_holder();
        let leaving = old.difference(&new).copied().filter(|voter| *voter != holder);
        let staying = old.intersection(&new).copied().filter(|voter| *voter != holder && *voter != leader);
        let mut with: Vec<NodeId> = leaving.chain(staying).collect();
        with.truncate(old.len() / 2 + usize::from(!old.contains(&holder)));
        self.trace(|| {
            format!("the votes move from {old:?} to {new:?}, {} is cut off with {with:?}", name(holder))
        });
        with.push(holder);
        let ms = Duration::from_millis;
        let before = self.rng.percent(30);
        if holder != leader {
            let (side, wait) = if before {
                (vec![holder], 0)
            } else {
                // The first step takes some milliseconds, and the second one follows at the leader's next tick.
                let longest = if self.rng.percent(50) { 40 } else { 800 };
                (with.clone(), self.rng.between(0, longest))
            };
            let (links, last) = (between(&side, &self.others(&with)), self.rng.ms(3_000, 7_000));
            self.after(ms(wait), Event::Later(Later::Cut { links, last }));
        }
        let wait = if before { 50 } else { 0 };
        self.after(ms(wait), Event::Local { host: leader, life, input: Input::MoveVotes(new) });
    }

    /// An operator wants another number of voters.
    pub(super) fn change_count(&mut self) {
        let count = [1, 3, 5][self.rng.below(3)];
        self.order(genesis::set_voters(count));
    }
}

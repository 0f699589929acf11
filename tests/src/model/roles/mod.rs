//! An exhaustive model of a database's roles. It runs the real ledger and the real decisions of `cluster_core::database`
//! with the servers of `crate::database`, and visits every order of their steps around a sequence of faults.
//!
//! The properties: a server that accepts writes has every confirmed commit, and no second server accepts writes.
//!
//! *Time.* There is no clock: each wait of the leader may be over at once, or never. A server sees the state of its
//! connections at once, and reports it at any later time.
//!
//! *Partitions and lagging ledgers.* Every step may be put off for any time, which is all that a partition does to orders,
//! reports and WAL. Its other effects are faults: a node is declared dead, a connection times out, or a message arrives
//! after it has become outdated.
//!
//! *Leases.* A revoked lease becomes safe only after the guard has killed the primary. The parent module proves that.
//!
//! Not modelled: Raft, placement, and whether the database recovers. The simulator has these.

mod entry;
mod faults;
mod ledgers;
mod scenario;
mod shared;
mod state;
mod steps;

pub use scenario::{Checked, LARGE, SMALL, Scenario};

use super::search::Model;
use crate::database::{Reporting, one_primary};
use cluster_core::ids::NodeId;
use ledgers::Ledgers;
use state::State;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use steps::Step;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// Servers report no id of their copy.
    NoCopyIds,
    /// No guard kills a primary whose lease expires.
    UnguardedPrimary,
    /// A disk returns with a snapshot of the same copy, and so with its id. This shows a limit of the rules: they notice
    /// only snapshots from before `Leading::reached`.
    RecentSnapshot,
}

pub const MISTAKES: [(&str, Mistake); 3] = [
    ("no-copy-ids", Mistake::NoCopyIds),
    ("unguarded-primary", Mistake::UnguardedPrimary),
    ("recent-snapshot", Mistake::RecentSnapshot),
];

struct RoleModel {
    scenario: Scenario,
    mistake: Option<Mistake>,
    reporting: Reporting,
    ledgers: Ledgers,
}

impl RoleModel {
    fn new(scenario: Scenario, mistake: Option<Mistake>) -> Self {
        let reporting = match mistake {
            Some(Mistake::NoCopyIds) => Reporting::WithoutCopies,
            Some(Mistake::RecentSnapshot) => Reporting::WithCopies,
            // A real primary reports its position only every few seconds, so the rules must hold without it.
            _ => Reporting::WithoutReached,
        };
        Self { scenario, mistake, reporting, ledgers: Ledgers::default() }
    }
}

impl Model for RoleModel {
    type State = State;
    type Step = Step;

    /// A new database runs until nothing changes: n1 is the primary, and n2 confirms.
    fn first_states(&self) -> Vec<State> {
        let mut state = State::new(self.ledgers.first(self.scenario), self.scenario.servers);
        let mut next = Vec::new();
        loop {
            self.add_ordinary_steps(&state, &mut next);
            let before = self.fingerprint(&state);
            match next.drain(..).find(|(_, after)| self.fingerprint(after) != before) {
                Some((_, after)) => state = after,
                None => break,
            }
        }
        assert_eq!(state.ledger.database().roles.confirming.node(), Some(NodeId(2)));
        state.writes_left = self.scenario.writes;
        if self.mistake == Some(Mistake::RecentSnapshot) {
            for node in state.nodes() {
                let disks = &mut state.host_mut(node).disks;
                disks.hidden = disks.visible.clone();
            }
        }
        vec![state]
    }

    fn add_steps(&self, state: &State, next: &mut Vec<(Step, State)>) {
        self.add_ordinary_steps(state, next);
        self.add_next_fault(state, next);
        for (_, after) in next {
            after.record_commits();
        }
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let mut hasher = DefaultHasher::new();
        state.hash(&mut hasher);
        hasher.finish()
    }

    /// Only a promotion can break a promise. None follows once the faults are over, and the ledger's primary really leads.
    fn is_settled(&self, state: &State) -> bool {
        let database = state.ledger.database();
        let Some(recorded) = database.primary() else { return false };
        let running = state.host(recorded.node).server.primary();
        let leads = running.is_some_and(|primary| primary.generation == recorded.generation);
        let is_calm = state.faults_done == self.scenario.faults.len()
            && state.delayed.is_none()
            && state.ledger.expiring.is_empty();
        leads && is_calm && database.roles.switch.is_none() && !recorded.steps_down
    }

    fn find_fault(&self, state: &State) -> Option<String> {
        let writers: Vec<NodeId> =
            state.nodes().filter(|node| state.host(*node).server.primary().is_some()).collect();
        let writer = *writers.first()?;
        let data = state.host(writer).disks.visible.as_ref().expect("a primary has data");
        let checked = one_primary(&writers).and_then(|()| state.commits.check(writer, &data.wal));
        checked.err().map(|violation| violation.to_string())
    }
}

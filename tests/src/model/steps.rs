//! The steps of the model: Raft, crashes and renewals.

use super::{
    LeaseModel,
    log::{Config, Entry, Kind, Log, Nodes, is_majority},
    mistakes::Mistake,
    state::{NODES, Node, Round, State, TERMS},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A leader appends an entry to its log.
    Append {
        leader: usize,
        entry: Entry,
    },
    /// A node receives the next entry from the leader of a term.
    Receive {
        node: usize,
        entry: Entry,
        term: u8,
    },
    Sync {
        node: usize,
    },
    Crash {
        node: usize,
    },
    Elect {
        node: usize,
        voters: Nodes,
    },
    /// A voter acknowledges the round. The first one begins it.
    Acknowledge {
        voter: usize,
        config: Config,
    },
    /// The holder learns of another configuration.
    Switch {
        config: Config,
    },
}

impl LeaseModel {
    pub(super) fn steps_of(&self, state: &State, next: &mut Vec<(Step, State)>) {
        for node in (0..NODES).filter(|n| self.plan.nodes() >> n & 1 == 1) {
            self.append(state, node, next);
            self.receive(state, node, next);
            self.crash(state, node, next);
            self.elect(state, node, next);
            self.acknowledge(state, node, next);
        }
        self.switch(state, next);
    }

    /// Completes a state: what can happen at once, and only makes the revoked epoch safe earlier, does.
    pub(super) fn settle(&self, state: &mut State) {
        for node in &mut state.nodes {
            if node.crashes == 0 {
                node.disk = node.log;
            }
        }
        for leader in 0..NODES {
            if state.nodes[leader].leads {
                self.commit(state, leader);
                self.collect_promises(state, leader);
            }
        }
        self.forget(state);
    }

    /// Removes what can't matter any more, so that more states are equal.
    fn forget(&self, state: &mut State) {
        if let Round::Open(config) = state.round
            && self.extend_lease(config, state.nodes_with(|n| n.acked))
        {
            state.round = Round::Acknowledged;
            state.nodes.iter_mut().for_each(|n| n.acked = false);
        }
        for (slot, term) in (1..).take(TERMS).enumerate() {
            if !state.nodes.iter().any(|n| n.leads && n.term == term) {
                for node in &mut state.nodes {
                    node.promised[slot] = 0;
                    node.followed = if node.followed == term { 0 } else { node.followed };
                }
            }
            if state.nodes.iter().all(|n| n.term > term) {
                state.sent[slot] = Log::default();
            }
        }
        for node in &mut state.nodes {
            node.led = if node.led < node.term { 0 } else { node.led };
            if state.is_safe {
                (node.covers, node.promised) = (false, [0; TERMS]);
            }
        }
    }

    fn add(&self, next: &mut Vec<(Step, State)>, step: Step, mut state: State) {
        self.settle(&mut state);
        next.push((step, state));
    }

    fn commit(&self, state: &mut State, leader: usize) {
        let Node { log, term, commit, .. } = state.nodes[leader];
        let groups = self.plan.groups(log.config());
        for index in commit + 1..=log.len() {
            let entry = log.get(index).expect("it is in the log");
            let synced = state.nodes_with(|n| n.followed == term && n.disk.get(index) == Some(entry));
            if entry.term() == term && is_majority(groups, synced) {
                let known = log.first(index).without_tail();
                state.nodes[leader].commit = known.len();
                if known.len() > state.committed.len() {
                    state.committed = known;
                }
            }
        }
    }

    fn append(&self, state: &State, leader: usize, next: &mut Vec<(Step, State)>) {
        let Node { log, term, commit, leads, .. } = state.nodes[leader];
        if !leads {
            return;
        }
        let newest = log.config();
        let next_change = newest.stage() / 2;
        let change = if newest.stage() % 2 == 1 {
            self.may_finish(newest.index, commit).then_some(Kind::Final(next_change))
        } else if newest.index > commit || next_change == self.plan.changes() {
            None
        } else if self.plan.voters(next_change) == self.plan.voters(next_change + 1) {
            Some(Kind::Final(next_change))
        } else {
            Some(Kind::Joint(next_change))
        };
        let revoke = log.find(Kind::Revoke).is_none().then_some(Kind::Revoke);
        for kind in change.into_iter().chain(revoke) {
            let entry = Entry::new(term, kind);
            let mut after = *state;
            self.extend(&mut after, leader, log, entry);
            self.add(next, Step::Append { leader, entry }, after);
        }
    }

    /// Records the promises that the leader can have by now. An early promise is never worse than a later one, so none
    /// waits. The leader may notice its newest configuration late, so it may collect under any one in its log.
    fn collect_promises(&self, state: &mut State, leader: usize) {
        let leader = state.nodes[leader];
        let slot = usize::from(leader.term) - 1;
        for config in leader.log.configs() {
            for voter in &mut state.nodes {
                voter.promised[slot] |= u8::from(self.is_promised(&leader, voter, config)) << config.stage();
            }
            let promised = state.nodes_with(|n| n.promised[slot] >> config.stage() & 1 == 1);
            state.is_safe |= self.prove_safe(config, promised);
        }
    }

    /// Appends an entry behind `log`, and replaces everything after it.
    fn extend(&self, state: &mut State, node: usize, log: Log, entry: Entry) {
        let assumes = state.round != Round::None && self.assumes_acknowledgement(node, log, entry.kind());
        let n = &mut state.nodes[node];
        n.covers |= assumes;
        n.log = log;
        n.log.push(entry);
        if n.leads {
            state.sent[usize::from(n.term) - 1] = n.log;
        }
    }

    fn receive(&self, state: &State, node: usize, next: &mut Vec<(Step, State)>) {
        let Node { log, term, led, .. } = state.nodes[node];
        for (sender, sent) in (1..).zip(&state.sent).filter(|(sender, _)| *sender >= term && *sender != led) {
            let common = log.common(*sent);
            let Some(entry) = (common < 8).then(|| sent.get(common + 1)).flatten() else { continue };
            let mut after = *state;
            let n = &mut after.nodes[node];
            if sender > term {
                stop_leading(n);
            }
            (n.term, n.followed) = (sender, sender);
            self.extend(&mut after, node, log.first(common), entry);
            self.add(next, Step::Receive { node, entry, term: sender }, after);
        }
    }

    fn crash(&self, state: &State, node: usize, next: &mut Vec<(Step, State)>) {
        let Node { log, disk, crashes, .. } = state.nodes[node];
        if crashes == 0 {
            return;
        }
        if disk != log {
            let mut after = *state;
            after.nodes[node].disk = log;
            self.add(next, Step::Sync { node }, after);
        }
        let mut after = *state;
        let n = &mut after.nodes[node];
        stop_leading(n);
        (n.log, n.crashes) = (disk, crashes - 1);
        n.covers = state.round != Round::None && !self.has(Mistake::RestartForgets);
        self.add(next, Step::Crash { node }, after);
    }

    /// Elects a leader with each smallest set of voters. More voters would only refuse entries of older leaders.
    fn elect(&self, state: &State, node: usize, next: &mut Vec<(Step, State)>) {
        let Node { log, .. } = state.nodes[node];
        let groups = self.plan.groups(log.config());
        if state.elections == 0 || (groups[0] | groups[1]) >> node & 1 == 0 {
            return;
        }
        let term = state.nodes.iter().map(|n| n.term).max().expect("there are nodes") + 1;
        let grants = state.nodes_with(|n| n.log.last() <= log.last()) & (groups[0] | groups[1]);
        for voters in 1..1 << NODES {
            let is_smallest =
                (0..NODES).all(|n| voters >> n & 1 == 0 || !is_majority(groups, voters & !(1 << n)));
            if voters & !grants != 0
                || voters >> node & 1 == 0
                || !is_majority(groups, voters)
                || !is_smallest
            {
                continue;
            }
            let mut after = *state;
            after.elections -= 1;
            for n in (0..NODES).filter(|n| voters >> n & 1 == 1) {
                stop_leading(&mut after.nodes[n]);
                after.nodes[n].term = term;
            }
            let n = &mut after.nodes[node];
            (n.leads, n.led, n.followed) = (true, term, term);
            // Followers learn what is committed. An elected leader has all of that.
            n.commit = state.committed.len();
            self.extend(&mut after, node, log, Entry::new(term, Kind::Elected));
            self.add(next, Step::Elect { node, voters }, after);
        }
    }

    /// A voter acknowledges the round. The round begins with its first acknowledgement: an earlier date would only
    /// shorten the lease.
    fn acknowledge(&self, state: &State, voter: usize, next: &mut Vec<(Step, State)>) {
        let Node { log, acked, .. } = state.nodes[voter];
        let mut configs: Vec<Config> = match state.round {
            Round::Open(config) => vec![config],
            Round::Acknowledged => return,
            Round::None => state.nodes.iter().map(|n| n.log.config()).chain([Config::default()]).collect(),
        };
        configs.sort_unstable();
        configs.dedup();
        for config in configs {
            let so_far = state.nodes_with(|n| n.acked);
            let needs = |group: &Nodes| group >> voter & 1 == 1 && !self.is_enough_of(*group, so_far);
            if acked || !self.plan.groups(config).iter().any(needs) || !self.acknowledges(voter, log, config)
            {
                continue;
            }
            let mut after = *state;
            after.round = Round::Open(config);
            (after.nodes[voter].acked, after.nodes[voter].covers) = (true, true);
            self.add(next, Step::Acknowledge { voter, config }, after);
        }
    }

    fn switch(&self, state: &State, next: &mut Vec<(Step, State)>) {
        let Round::Open(named) = state.round else { return };
        if !self.has(Mistake::OlderAcksCount) {
            return; // Acknowledgements begin anew then, as in another round.
        }
        for config in state.nodes.iter().map(|n| n.log.config()).filter(|config| *config != named) {
            let after = State { round: Round::Open(config), ..*state };
            self.add(next, Step::Switch { config }, after);
        }
    }
}

fn stop_leading(node: &mut Node) {
    if node.leads {
        (node.leads, node.commit) = (false, 0);
    }
}

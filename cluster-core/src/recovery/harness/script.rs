//! The steps that scripts consist of, and questions about what happened.

use super::*;
use crate::lease::Account;

impl Play {
    /// An alert from outside fires.
    pub fn raise(&mut self, name: &str, key: &str, labels: &[(&str, &str)]) {
        self.commit(Body::AlertRaised {
            name: name.to_owned(),
            severity: crate::ledger::Severity::Warning,
            dedup_key: key.to_owned(),
            failure: None,
            labels: labels.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
            summary: key.into(),
            description: "".into(),
        });
    }

    pub fn end(&mut self, key: &str) {
        self.commit(Body::AlertEnded { dedup_key: key.to_owned(), summary: format!("{key} is over").into() });
    }

    /// What `channel` received, without its name.
    pub fn told_to(&self, channel: &str) -> Vec<&str> {
        self.told.iter().filter_map(|told| told.strip_prefix(channel)?.strip_prefix(' ')).collect()
    }

    /// The node falls silent. It isn't declared dead yet.
    pub fn silence(&mut self, name: &str) {
        let id = self.id(name);
        self.off.insert(id);
        self.last_ack.insert(id, self.now);
        self.live.heard.insert(id, Heard::Suspect);
    }

    pub fn declare(&mut self, names: &[&str]) {
        let seen = WallTime(WALL + self.now - 1_100);
        let death = |name: &&str| {
            let node = self.id(name);
            let epoch = self.ledger.nodes[&node].epoch;
            Death {
                node,
                epoch,
                incarnation: Incarnation(1),
                last_seen_at: seen,
                suspected_at: seen,
                observers: vec![NodeId(1)],
                evidence: Vec::new(),
            }
        };
        let deaths = names.iter().map(death).collect();
        self.commit(Body::NodesDead { deaths });
    }

    /// The nodes lose power, and are declared dead 1,100 ms later.
    pub fn lose(&mut self, names: &[&str]) {
        for name in names {
            self.silence(name);
        }
        self.run(1_100);
        self.declare(names);
    }

    /// Enough observers found the node's agent in this state.
    pub fn agent_is(&mut self, name: &str, state: AgentState) {
        self.agent_is_since(0, name, state);
    }

    /// The same, for an agent that was last heard `ago_ms` ago.
    pub fn agent_is_since(&mut self, ago_ms: u64, name: &str, state: AgentState) {
        let node = self.id(name);
        let incarnation = self.ledger.nodes[&node].incarnation;
        let (since, observers, evidence) =
            (WallTime(WALL + self.now - ago_ms), vec![], vec!["n1: so it is".into()]);
        self.commit(Body::AgentState { node, incarnation, state, since, observers, evidence });
    }

    pub fn return_of(&mut self, name: &str) {
        let id = self.id(name);
        let zone = self.ledger.nodes[&id].profile.zone.clone();
        self.node_up(id.0, &zone, None);
        self.record(format!("{name} is back"));
    }

    /// The node was only cut off: its host ran all the time.
    pub fn return_after_cut(&mut self, name: &str) {
        let id = self.id(name);
        let node = self.ledger.nodes[&id].clone();
        self.off.remove(&id);
        self.live.heard.insert(id, Heard::Alive);
        self.commit(Body::NodeUp {
            node: id,
            profile: node.profile,
            boot: node.boot,
            session: node.session,
            incarnation: node.incarnation,
            replaces: None,
            returning: None,
        });
    }

    /// The node is declared dead. It was last seen `ago_ms` ago.
    pub fn declare_last_seen(&mut self, ago_ms: u64, name: &str) {
        let node = self.id(name);
        let seen = WallTime(WALL + self.now - ago_ms);
        let death = Death {
            node,
            epoch: self.ledger.nodes[&node].epoch,
            incarnation: Incarnation(1),
            last_seen_at: seen,
            suspected_at: seen,
            observers: vec![NodeId(1)],
            evidence: Vec::new(),
        };
        self.commit(Body::NodesDead { deaths: vec![death] });
    }

    pub fn lose_lease(&mut self, name: &str) {
        let node = self.id(name);
        self.last_ack.insert(node, self.now);
        let epoch = self.ledger.nodes[&node].epoch;
        let last_seen_at = WallTime(WALL + self.now);
        self.commit(Body::LeaseLost { node, epoch, last_seen_at, evidence: Vec::new() });
    }

    /// Lets time pass while all voters report. `renews`: the node whose long lease they acknowledge meanwhile.
    pub fn run_with_accounts(&mut self, ms: u64, renews: Option<&str>) {
        let renews = renews.map(|name| self.id(name));
        for _ in 0..ms / 500 {
            self.last_ack.extend(renews.map(|node| (node, self.now)));
            let mut ages = Vec::new();
            for (id, node) in &self.ledger.nodes {
                let last =
                    self.last_ack.get(id).filter(|_| self.off.contains(id)).copied().unwrap_or(self.now);
                ages.extend(
                    [node.epoch, node.long_epoch]
                        .map(|epoch| (epoch, Duration::from_millis(self.now - last))),
                );
            }
            for voter in self.voters.difference(&self.off).copied().collect::<Vec<_>>() {
                let account = Account { upto: self.ledger.applied.index, ages: ages.clone() };
                self.step(Event::Account { at: Instant::from_millis(self.now), voter, account });
            }
            self.run(500);
        }
    }

    /// Another node becomes leader in the next term. What the old leader had under way is lost.
    pub fn new_leader(&mut self) {
        self.queue.retain(|(_, happens)| matches!(happens, Happens::Report(..)));
        self.term += 1;
        self.commit(Body::LeaderElected { node: NodeId(2) });
        self.leadership = self.start_term(NodeId(2));
        self.record("new leader".to_owned());
    }

    /// The leadership of a node that was just elected. It hasn't done anything yet.
    fn start_term(&mut self, node: NodeId) -> Leadership {
        let elected = Leadership::new(node, LAN, Instant::from_millis(self.now));
        let before = core::mem::replace(&mut self.leadership, elected);
        self.give_voters();
        self.step(Event::Elected { term: self.term });
        core::mem::replace(&mut self.leadership, before)
    }

    /// Two leaders with the same view act at the same moment.
    pub fn step_twice(&mut self) {
        let mut other = self.start_term(NodeId(2));
        self.step(Event::Changed);
        core::mem::swap(&mut self.leadership, &mut other);
        self.step(Event::Changed);
        core::mem::swap(&mut self.leadership, &mut other);
    }

    pub fn voters_become(&mut self, voters: &[u64]) {
        self.voters = voters.iter().copied().map(NodeId).collect();
        self.give_voters();
    }

    /// The run of a job ends with success.
    pub fn complete(&mut self, name: &str) {
        self.report(name, 0, crate::ledger::Report::Completed);
    }

    /// The node of a placed instance reports this.
    pub fn report(&mut self, name: &str, index: u32, report: crate::ledger::Report) {
        let placement =
            self.ledger.slot(name, index).and_then(|slot| slot.placement.clone()).expect("it runs");
        self.commit(Body::InstanceReported {
            node: placement.node,
            workload: name.to_owned(),
            index,
            generation: placement.generation,
            instance: placement.instance,
            report,
        });
    }

    pub fn node_of(&self, workload: &str, index: u32) -> Option<NodeId> {
        self.ledger.slot(workload, index)?.placement.as_ref().map(|placement| placement.node)
    }

    pub fn where_is(&self, workload: &str, index: u32) -> String {
        self.node_of(workload, index).map_or("nowhere".to_owned(), |id| self.name(id))
    }

    pub fn failure(&self, subject: &str) -> (FailureId, &Failure) {
        let found = self.ledger.failures.iter().rev().find(|(_, f)| self.subject(&f.subject) == subject);
        let (id, failure) = found.expect("the failure is in the ledger");
        (*id, failure)
    }

    /// When a line that begins with `what` was first recorded.
    pub fn time_of(&self, what: &str) -> u64 {
        let line = self.trace.iter().find(|line| line.split_once(' ').is_some_and(|l| l.1.starts_with(what)));
        let line = line.unwrap_or_else(|| panic!("no \"{what}\" in\n{}", self.trace.join("\n")));
        line.split(' ').next().and_then(|ms| ms.parse().ok()).expect("a line begins with its time")
    }

    pub fn time_of_last(&self, what: &str) -> u64 {
        let line = self.trace.iter().rfind(|line| line.contains(what)).expect("a line contains it");
        line.split(' ').next().and_then(|ms| ms.parse().ok()).expect("a line begins with its time")
    }

    pub fn count(&self, what: &str) -> usize {
        self.trace.iter().filter(|line| line.contains(what)).count()
    }

    /// Asserts what was recorded from `from` on, in this order.
    #[track_caller]
    pub fn expect(&self, from: u64, script: &str) {
        let said: Vec<&str> = self
            .trace
            .iter()
            .filter(|line| {
                line.split(' ').next().and_then(|ms| ms.parse().ok()).is_some_and(|ms: u64| ms >= from)
            })
            .filter_map(|line| line.split_once(' ').map(|l| l.1))
            .collect();
        let expected: Vec<&str> = script.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        assert_eq!(said, expected, "\n{}", self.trace.join("\n"));
    }
}

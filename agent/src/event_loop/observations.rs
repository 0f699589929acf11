//! What the leader knows of the nodes' own observations, and what the comparison of replicas adds to them.

use super::odd_replicas::OddReplicas;
use cluster_core::{
    alerting::rule_check::Absences, diagnosis::Sign, ids::NodeId, ledger::Ledger, recovery::LiveView,
    time::Instant,
};
use holdfast_common::clock;
use holdfast_peer::recording::Observation;
use std::{collections::BTreeMap, time::Duration};

/// What a node doesn't repeat within this time is forgotten.
const KEPT_FOR: Duration = Duration::from_secs(45);

/// Each change also updates `LiveView::signs` and `LiveView::facts`, on which the leader's decisions rest.
#[derive(Default)]
pub struct Observations {
    /// The signs that each node reports of itself, and when it last did.
    reported: BTreeMap<NodeId, (Instant, Vec<Sign>)>,
    /// The metrics that rules need and the instances on each node lack.
    pub absences: BTreeMap<NodeId, Absences>,
    odd_replicas: OddReplicas,
    /// The signs found by comparing the replicas of workloads.
    odd: BTreeMap<NodeId, Vec<Sign>>,
}

impl Observations {
    /// Takes what a node finds out about itself.
    pub fn receive(&mut self, now: Instant, node: NodeId, observation: Observation, live: &mut LiveView) {
        let Observation { signs, facts, absences } = observation;
        self.absences.insert(node, absences);
        self.reported.insert(node, (now, signs));
        // Only nodes with something to tell are listed.
        match facts.is_empty() {
            true => drop(live.facts.remove(&node)),
            false => drop(live.facts.insert(node, facts)),
        }
        self.join_signs(live);
    }

    pub fn forget_old(&mut self, now: Instant, live: &mut LiveView) {
        let known = self.reported.len();
        self.reported.retain(|_, (at, _)| now.since(*at) < KEPT_FOR);
        if self.reported.len() < known {
            self.absences.retain(|node, _| self.reported.contains_key(node));
            live.facts.retain(|node, _| self.reported.contains_key(node));
            self.join_signs(live);
        }
    }

    pub fn compare_replicas(&mut self, ledger: &Ledger, live: &mut LiveView) {
        let found = self.odd_replicas.compare(clock::wall(), ledger, &live.facts);
        if let Some(found) = found.filter(|found| *found != self.odd) {
            self.odd = found;
            self.join_signs(live);
        }
    }

    fn join_signs(&self, live: &mut LiveView) {
        live.signs.clear();
        let reported = self.reported.iter().map(|(node, (_, signs))| (node, signs));
        for (node, signs) in reported.chain(&self.odd).filter(|(_, signs)| !signs.is_empty()) {
            live.signs.entry(*node).or_default().extend(signs.iter().cloned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{diagnosis::SignKind, ledger::Cause, recovery::Facts, time::WallTime};

    fn sign(text: &str) -> Sign {
        Sign {
            kind: SignKind::Trouble,
            at: WallTime(1),
            until: None,
            cause: Cause::Unknown,
            weight: 0,
            subject: String::new(),
            text: text.into(),
        }
    }

    #[test]
    fn what_a_node_reported_is_forgotten_but_not_what_the_leader_found() {
        let (node, odd) = (NodeId(2), BTreeMap::from([(NodeId(2), vec![sign("odd")])]));
        let mut observations = Observations { odd, ..Observations::default() };
        let mut live = LiveView::default();
        let texts = |live: &LiveView| -> Vec<String> {
            live.signs.values().flatten().map(|sign| sign.text.to_string()).collect()
        };
        let facts = Facts::from([((String::new(), "load".to_owned()), 1.0)]);
        let observation = Observation { signs: vec![sign("full")], facts, ..Observation::default() };
        observations.receive(Instant::from_millis(1_000), node, observation, &mut live);
        observations.forget_old(Instant::from_millis(45_999), &mut live);
        assert_eq!((texts(&live), live.facts.len()), (vec!["full".to_owned(), "odd".to_owned()], 1));
        observations.forget_old(Instant::from_millis(46_000), &mut live);
        assert_eq!((texts(&live), live.facts.len()), (vec!["odd".to_owned()], 0));
    }
}

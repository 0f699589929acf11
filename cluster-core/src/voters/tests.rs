//! Tests of the planner on clusters that change step by step, as the leader would carry it out.

use super::*;
use crate::{
    ids::{BootId, Incarnation, RequestId, SessionId},
    lease::VoterConfig,
    ledger::{Body, Command, Death, FEATURE_LEVEL, NodeProfile, Reply, Settings},
    recovery::{Heard, LiveView},
};

struct Play {
    ledger: Ledger,
    live: LiveView,
    planner: VoterPlanner,
    raft: RaftState,
    now_ms: u64,
    /// Every step, as text.
    steps: Vec<String>,
}

fn id(name: &str) -> NodeId {
    NodeId(name[1..].parse().expect("a name such as n1"))
}

impl Play {
    /// A cluster with these nodes, each "NAME ZONE" or "NAME ZONE witness". The first `voters` of them vote, and the
    /// first one leads.
    fn new(nodes: &[&str], voters: usize) -> Self {
        let groups =
            vec![nodes.iter().take(voters).map(|node| id(node.split(' ').next().unwrap())).collect()];
        let at = |index| LogId { term: 1, index };
        let raft = RaftState {
            me: id("n1"),
            config: VoterConfig { at: at(1), groups },
            learners: BTreeSet::new(),
            replicated: BTreeMap::new(),
            last: at(1_000),
        };
        let now_ms = 1_000_000;
        let planner = VoterPlanner::new(Instant::from_millis(now_ms));
        let (ledger, live) = (Ledger::new(), LiveView::default());
        let mut play = Self { ledger, live, planner, raft, now_ms, steps: Vec::new() };
        let settings = Settings { voters: 1, ..Settings::default() };
        play.commit(Body::Founded { cluster: crate::ids::ClusterId(7), name: "shop".into(), settings });
        nodes.iter().for_each(|node| play.join(node));
        play
    }

    fn commit(&mut self, body: Body) {
        let at = LogId { term: 1, index: self.ledger.applied.index + 1 };
        let level = self.ledger.next_level();
        let (actor, proposed_at) = ("node:n1".to_owned(), WallTime(self.now_ms));
        let command =
            Command { level, actor, request: RequestId(0), proposed_at, caller: None, content: 0, body };
        let reply = self.ledger.apply(at, &command).unwrap();
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    fn join(&mut self, node: &str) {
        let words: Vec<&str> = node.split(' ').collect();
        let role = if words.len() > 2 { Role::Witness } else { Role::Member };
        let profile = NodeProfile {
            name: words[0].to_owned(),
            address: format!("{}:7400", words[0]),
            zone: words[1].to_owned(),
            role,
            feature_level: FEATURE_LEVEL,
            ..NodeProfile::default()
        };
        let (node, session) = (id(words[0]), SessionId(self.now_ms));
        let (boot, incarnation) = (BootId(1), Incarnation(1));
        self.commit(Body::NodeUp {
            node,
            profile,
            boot,
            session,
            incarnation,
            replaces: None,
            returning: None,
        });
        self.live.heard.insert(node, Heard::Alive);
        self.raft.replicated.insert(node, self.raft.last);
    }

    fn kill(&mut self, name: &str) {
        let node = id(name);
        let death = Death {
            node,
            epoch: self.ledger.nodes[&node].epoch,
            incarnation: Incarnation(1),
            last_seen_at: WallTime(self.now_ms),
            suspected_at: WallTime(self.now_ms),
            observers: Vec::new(),
            evidence: Vec::new(),
        };
        let epoch = death.epoch;
        self.commit(Body::NodesDead { deaths: vec![death] });
        if self.ledger.revocations.contains_key(&epoch) {
            self.commit(Body::EpochSafe { epoch, promises: Vec::new() });
        }
        self.live.heard.remove(&node);
    }

    /// Lets time pass, and carries out each step at once.
    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 2 {
            self.now_ms += 500;
            let (now, wall) = (Instant::from_millis(self.now_ms), WallTime(self.now_ms));
            let view = RecoveryView { ledger: &self.ledger, live: &self.live };
            let Some(step) = self.planner.next_step(now, wall, &view, &self.raft) else { continue };
            self.raft.config.at.index += 1;
            let names = |nodes: &BTreeSet<NodeId>| {
                nodes.iter().map(|node| format!("n{}", node.0)).collect::<Vec<_>>().join(" ")
            };
            self.steps.push(match &step {
                Step::Finish => "finish".to_owned(),
                Step::AddLearner(node) => format!("teach n{}", node.0),
                Step::RemoveLearners(nodes) => format!("forget {}", names(nodes)),
                Step::SetVoters { voters, .. } => names(voters),
                Step::TransferLeader(node) => format!("n{} leads", node.0),
            });
            match step {
                Step::Finish => _ = self.raft.config.groups.remove(0),
                Step::AddLearner(node) => _ = self.raft.learners.insert(node),
                Step::RemoveLearners(nodes) => self.raft.learners.retain(|node| !nodes.contains(node)),
                Step::SetVoters { voters, .. } => {
                    self.raft.learners.extend(self.raft.config.groups[0].difference(&voters));
                    self.raft.learners.retain(|node| !voters.contains(node));
                    self.raft.config.groups = vec![voters];
                }
                Step::TransferLeader(node) => {
                    self.raft.me = node;
                    self.planner = VoterPlanner::new(now);
                }
            }
        }
    }

    #[track_caller]
    fn expect(&mut self, seconds: u64, steps: &[&str]) {
        self.run(seconds);
        assert_eq!(core::mem::take(&mut self.steps), steps);
    }
}

#[test]
fn a_cluster_grows_from_one_voter_to_two_three_and_five() {
    let mut play = Play::new(&["n1 a"], 1);
    play.expect(60, &[]);
    play.join("n2 a");
    play.expect(9, &[]);
    play.expect(6, &["teach n2", "n1 n2"]);
    play.join("n3 a");
    play.expect(3, &["teach n3"]);
    play.expect(1, &["n1 n2 n3"]);
    play.join("n4 a");
    play.join("n5 a");
    play.join("n6 a");
    play.expect(9, &[]);
    play.expect(30, &["teach n4", "teach n5", "n1 n2 n3 n4 n5"]);
    play.commit(Body::VotersSet { voters: crate::ledger::VoterSettings { count: 3, timeout_ms: 60_000 } });
    play.expect(30, &["n1 n2 n3 n4", "n1 n2 n3"]);
}

#[test]
fn a_dead_voter_is_replaced_sooner_if_the_others_can_lose_no_more() {
    let mut play = Play::new(&["n1 a", "n2 b", "n3 c", "n4 b", "n5 b witness"], 3);
    play.commit(Body::VotersSet { voters: crate::ledger::VoterSettings { count: 3, timeout_ms: 300_000 } });
    play.run(9);
    play.kill("n3");
    play.expect(29, &[]);
    play.expect(8, &["teach n5", "n1 n2 n5"]);
    // The dead one doesn't get the log for ever.
    play.expect(270, &["forget n3"]);

    let nodes = ["n1 a", "n2 a", "n3 a", "n4 a", "n5 a", "n6 a"];
    let mut play = Play::new(&nodes, 5);
    play.run(9);
    play.kill("n3");
    play.expect(299, &[]);
    play.expect(10, &["teach n6", "n1 n2 n4 n5 n6", "forget n3"]);
}

#[test]
fn a_founder_that_registers_late_keeps_its_vote() {
    let mut play = Play::new(&["n1 a", "n2 a"], 2);
    play.raft.config.groups[0].insert(id("n3"));
    play.expect(30, &[]);
    play.join("n3 a");
    play.expect(900, &[]);
}

#[test]
fn a_founder_that_never_registers_loses_its_vote() {
    let mut play = Play::new(&["n1 a", "n2 a"], 2);
    play.raft.config.groups[0].insert(id("n3"));
    play.expect(59, &[]);
    play.expect(5, &["n1 n2", "forget n3"]);
}

#[test]
fn a_death_never_makes_the_voters_fewer_but_a_removal_does() {
    let mut play = Play::new(&["n1 a", "n2 a", "n3 a"], 3);
    play.run(9);
    play.kill("n3");
    play.expect(900, &[]);
    let (node, epoch) = (id("n3"), crate::ids::LeaseEpoch(0));
    play.commit(Body::NodeRemoved { node, epoch });
    play.expect(5, &["n1 n2", "forget n3"]);
    play.join("n4 a");
    play.expect(4, &["teach n4", "n1 n2 n4"]);
}

#[test]
fn four_voters_become_three_unless_a_fifth_is_near() {
    let remove_n5 = || Body::NodeRemoved { node: id("n5"), epoch: crate::ids::LeaseEpoch(0) };
    for nodes in [["n1 a", "n2 a", "n3 a", "n4 a", "n5 a"], ["n1 a", "n2 b", "n3 c", "n4 d", "n5 e"]] {
        let mut play = Play::new(&nodes, 5);
        play.run(20);
        play.kill("n5");
        play.commit(remove_n5());
        play.expect(5, &["n1 n2 n3 n4", "n1 n2 n3", "forget n5"]);
        play.kill("n2");
        play.expect(35, &["n1 n3 n4"]);

        let mut play = Play::new(&nodes, 5);
        play.run(20);
        play.kill("n5");
        play.join("n6 f");
        play.commit(remove_n5());
        play.expect(20, &["n1 n2 n3 n4", "forget n5", "teach n6", "n1 n2 n3 n4 n6"]);
    }
}

#[test]
fn a_silent_voter_is_the_first_to_lose_its_vote_when_there_are_too_many() {
    for silent in ["n2", "n3"] {
        let mut play = Play::new(&["n1 a", "n2 a", "n3 a"], 3);
        play.kill(silent);
        play.commit(Body::VotersSet { voters: VoterSettings { count: 1, timeout_ms: 300_000 } });
        let left = if silent == "n2" { "n1 n3" } else { "n1 n2" };
        play.expect(5, &[left, "n1"]);
    }
}

#[test]
fn a_drained_leader_hands_over_before_it_loses_its_vote() {
    let mut play = Play::new(&["n1 a", "n2 a", "n3 a", "n4 a"], 3);
    play.run(9);
    play.commit(Body::NodeDraining { node: id("n1") });
    play.expect(10, &["teach n4", "n2 leads", "n2 n3 n4"]);
    play.commit(Body::NodeDraining { node: id("n2") });
    play.expect(100, &[]);
}

#[test]
fn a_drained_single_voter_is_replaced() {
    let mut play = Play::new(&["n1 a", "n2 a"], 1);
    play.run(9);
    play.commit(Body::NodeDraining { node: id("n1") });
    play.expect(10, &["teach n2", "n1 n2", "n2 leads", "n2"]);
    play.commit(Body::NodeUndrained { node: id("n1") });
    play.expect(100, &["n1 n2"]);
}

#[test]
fn votes_move_to_zones_without_voters_once_all_is_calm() {
    let mut play = Play::new(&["n1 a", "n2 a", "n3 a", "n4 b"], 3);
    play.commit(Body::VotersSet { voters: crate::ledger::VoterSettings { count: 3, timeout_ms: 300_000 } });
    play.expect(299, &[]);
    play.expect(1_000, &["teach n4", "n1 n2 n4"]);
}

#[test]
fn a_zone_loses_its_majority_at_once_even_if_that_leaves_fewer_voters() {
    let hosts = ["n1 a", "n2 a", "n3 a", "n4 b", "n5 c"];
    Play::new(&hosts, 3).expect(15, &["teach n4", "teach n5", "n1 n4 n5"]);
    let mut play = Play::new(&hosts, 5);
    play.expect(1, &["n1 n4 n5"]);
    play.expect(1_000, &[]);
    play.join("n6 b");
    play.expect(15, &["teach n6", "n1 n2 n4 n5 n6"]);
}

#[test]
fn a_zone_that_returns_gets_its_vote_back_at_once() {
    let mut play = Play::new(&["n1 a", "n2 b", "n3 c witness", "n4 a"], 3);
    play.kill("n3");
    play.expect(40, &["teach n4", "n1 n2 n4"]);
    play.join("n3 c witness");
    play.expect(15, &["n1 n2 n3"]);
}

#[test]
fn a_witness_gets_no_vote_that_would_give_its_zone_the_majority() {
    Play::new(&["n1 a", "n2 b", "n3 c", "n4 a witness"], 3).expect(1_000, &[]);
}

#[test]
fn a_change_that_another_leader_began_is_finished_first() {
    let mut play = Play::new(&["n1 a", "n2 a", "n3 a", "n4 a"], 3);
    play.raft.config.groups.push([id("n1"), id("n2"), id("n4")].into());
    play.expect(1, &["finish"]);
    assert_eq!(play.raft.config.groups, [[id("n1"), id("n2"), id("n4")].into()]);
}

#[test]
fn a_node_that_does_not_catch_up_is_passed_over() {
    let mut play = Play::new(&["n1 a", "n2 a", "n3 a", "n4 a", "n5 a"], 3);
    play.commit(Body::VotersSet { voters: crate::ledger::VoterSettings { count: 3, timeout_ms: 300_000 } });
    play.run(9);
    play.kill("n2");
    play.raft.replicated.remove(&id("n4"));
    play.expect(100, &["teach n4", "teach n5", "n1 n3 n5"]);
}

#[test]
fn a_former_voter_that_returns_ends_the_majority_of_a_zone_at_once() {
    let mut play = Play::new(&["n1 a", "n2 b", "n3 c", "n4 a"], 3);
    play.run(20);
    play.kill("n3");
    play.raft.replicated.remove(&id("n3"));
    play.expect(200, &["teach n4", "n1 n2 n4"]);
    play.join("n3 c");
    play.expect(15, &["n1 n2 n3"]);
}

#[test]
fn nothing_changes_while_the_end_of_a_lease_is_not_proven() {
    let mut play = Play::new(&["n1 a", "n2 a", "n3 a"], 1);
    let node = id("n3");
    let epoch = play.ledger.nodes[&node].epoch;
    play.commit(Body::LeaseLost { node, epoch, last_seen_at: WallTime(0), evidence: Vec::new() });
    play.expect(60, &[]);
    play.commit(Body::EpochSafe { epoch, promises: Vec::new() });
    play.run(5);
    assert_eq!(play.steps.len(), 3, "{:?}", play.steps);
}

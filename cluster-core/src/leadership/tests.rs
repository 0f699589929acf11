//! The leader of a cluster with five nodes, n1 to n5, of which three vote. The other parts have tests of their own.

use super::*;
use crate::{
    ids::{ClusterId, Incarnation, RequestId},
    ledger::{Command, FEATURE_LEVEL, Kind, LeaderlessSpan, WorkloadSpec},
    membership::{self, DialOutcome, Finding, Trouble},
    recovery::{
        LiveView,
        harness::{Play, WALL},
    },
    timing::LAN,
};
use std::collections::BTreeMap;

const TERM: u64 = 1;

struct Scene {
    now: u64,
    /// Cluster time, relative to `now`.
    ahead_ms: u64,
    ledger: Ledger,
    live: LiveView,
    leadership: Leadership,
    effects: Vec<Effect>,
}

impl Scene {
    /// n1 votes, and doesn't lead yet.
    fn with(ledger: Ledger, live: LiveView) -> Self {
        let now = 10_000;
        let leadership = Leadership::new(NodeId(1), LAN, Instant::from_millis(now));
        let mut scene = Self { now, ahead_ms: 0, ledger, live, leadership, effects: Vec::new() };
        let view = membership::View::from(&scene.ledger);
        scene.step(Event::View(Arc::new(CommittedView::of(view))));
        let groups = vec![[1, 2, 3].map(NodeId).into()];
        scene.step(Event::Voters(VoterConfig { at: LogId::default(), groups }));
        scene
    }

    fn leading() -> Self {
        let play = Play::new(&[""; 5]);
        let mut scene = Self::with(play.ledger, play.live);
        scene.step(Event::Elected { term: TERM });
        scene
    }

    fn step(&mut self, event: Event) {
        let view = RecoveryView { ledger: &self.ledger, live: &self.live };
        let wall = WallTime(WALL + self.now + self.ahead_ms);
        let inputs = Inputs { view, wall, is_in_drill: &|node| node == NodeId(4) };
        self.leadership.step(Instant::from_millis(self.now), &inputs, event, &mut self.effects);
    }

    /// These observers report n5 gone, and repeat it with each heartbeat, for `ms`.
    fn run_with_reports(&mut self, ms: u64, observers: &[u64]) {
        for passed in (0..ms).step_by(50) {
            if passed % 400 == 0 {
                observers.iter().for_each(|observer| self.step(report(*observer, 5, passed)));
            }
            self.now += 50;
            self.step(Event::Tick);
        }
    }

    fn proposed(&self) -> Vec<&Body> {
        let proposed = self.effects.iter().filter_map(|effect| match effect {
            Effect::Propose { body, .. } => Some(body),
            _ => None,
        });
        proposed.collect()
    }

    /// How often the leader announced itself.
    fn announced(&self) -> usize {
        let elected = Body::LeaderElected { node: NodeId(1) };
        self.proposed().into_iter().filter(|body| **body == elected).count()
    }

    fn requests(&self) -> Vec<u64> {
        let requests = self.effects.iter().filter_map(|effect| match effect {
            Effect::Confirm { term, request } if *term == TERM => Some(*request),
            _ => None,
        });
        requests.collect()
    }

    fn apply(&mut self, term: u64, body: Body) {
        let at = LogId { term, index: self.ledger.applied.index + 1 };
        let proposed_at = WallTime(WALL + self.now + self.ahead_ms);
        let (actor, request) = ("node:n1".to_owned(), RequestId(0));
        let command =
            Command { level: FEATURE_LEVEL, actor, request, proposed_at, caller: None, content: 0, body };
        self.ledger.apply(at, &command).unwrap();
        self.step(Event::Changed);
    }
}

fn report(observer: u64, subject: u64, since: u64) -> Event {
    let finding = Finding {
        node: NodeId(subject),
        incarnation: Incarnation(1),
        trouble: Trouble::HostGone,
        silence: Duration::from_millis(1_000 + since),
        suspected: Duration::from_millis(350 + since),
        ended: None,
        helpers_asked: 3,
        helpers_answered: 3,
        dial: Some(DialOutcome::Silent),
    };
    Event::Report(Report {
        observer: NodeId(observer),
        view: crate::ids::ViewEpoch(u64::MAX),
        health: 0,
        findings: vec![finding],
        asking: Vec::new(),
    })
}

fn deaths(proposed: &[&Body]) -> usize {
    proposed.iter().filter(|body| matches!(body, Body::NodesDead { .. })).count()
}

#[test]
fn nodes_are_declared_dead_only_once_a_quorum_has_confirmed_the_leader() {
    let mut scene = Scene::leading();
    while scene.requests().is_empty() && scene.now < 12_000 {
        scene.run_with_reports(50, &[1, 2, 3, 4]);
    }
    assert_eq!(deaths(&scene.proposed()), 0, "{:?}", scene.effects);
    let request = *scene.requests().last().expect("the leader asks for its confirmation");
    for (term, request) in [(TERM + 1, request), (TERM, request + 1)] {
        scene.step(Event::Confirmed { term, request });
        assert_eq!(deaths(&scene.proposed()), 0, "confirmed in another term, or something else");
    }
    scene.step(Event::Confirmed { term: TERM, request });
    assert_eq!(deaths(&scene.proposed()), 1);
    scene.step(Event::Confirmed { term: TERM, request });
    assert_eq!(deaths(&scene.proposed()), 1, "each answer counts once");
}

#[test]
fn a_leader_that_nobody_confirms_asks_again_and_a_late_answer_is_ignored() {
    let mut scene = Scene::leading();
    scene.run_with_reports(5_000, &[1, 2, 3, 4]);
    let requests = scene.requests();
    assert!((2..10).contains(&requests.len()), "{requests:?}");
    scene.now += 500;
    requests.into_iter().for_each(|request| scene.step(Event::Confirmed { term: TERM, request }));
    assert_eq!(deaths(&scene.proposed()), 0, "{:?}", scene.proposed());
}

impl Scene {
    /// A singleton runs on a node that gossip still hears.
    fn leading_with_singleton() -> Self {
        let mut play = Play::new(&[""; 5]);
        play.apply(vec![WorkloadSpec::new("counter", Kind::Singleton, &["/bin/count"])]);
        play.run(1_000);
        let mut scene = Self::with(play.ledger, play.live);
        scene.step(Event::Elected { term: TERM });
        scene
    }

    /// All voters report that they acknowledge no lease, until the leader asks for a confirmation. Returns its request.
    #[track_caller]
    fn deny_leases_until_asked(&mut self) -> u64 {
        self.effects.clear();
        let deadline = self.now + 10_000;
        while self.requests().is_empty() && self.now < deadline {
            self.now += 50;
            for voter in [1, 2, 3].map(NodeId) {
                let account = Account { upto: self.ledger.applied.index, ages: Vec::new() };
                self.step(Event::Account { at: Instant::from_millis(self.now), voter, account });
            }
            self.step(Event::Tick);
        }
        *self.requests().last().expect("the leader asks for its confirmation")
    }

    fn lost_leases(&self) -> usize {
        self.proposed().into_iter().filter(|body| matches!(body, Body::LeaseLost { .. })).count()
    }
}

#[test]
fn a_lost_lease_is_revoked_although_the_first_confirmation_was_late() {
    let mut scene = Scene::leading_with_singleton();
    let request = scene.deny_leases_until_asked();
    scene.now += 450;
    scene.step(Event::Confirmed { term: TERM, request });
    assert_eq!(scene.lost_leases(), 0);

    let request = scene.deny_leases_until_asked();
    scene.step(Event::Confirmed { term: TERM, request });
    assert_eq!(scene.lost_leases(), 1);
}

#[test]
fn a_lost_lease_is_proposed_once_a_second_while_the_ledger_lacks_the_entry() {
    let mut scene = Scene::leading_with_singleton();
    scene.deny_leases_until_asked();
    for _ in 0..3 {
        let last_asked_at = scene.now;
        let request = scene.deny_leases_until_asked();
        assert_eq!(scene.now - last_asked_at, 1_000);
        scene.step(Event::Confirmed { term: TERM, request });
        assert_eq!(scene.lost_leases(), 1);
    }
}

#[test]
fn a_voter_that_does_not_lead_decides_nothing() {
    let play = Play::new(&[""; 5]);
    let mut scene = Scene::with(play.ledger, play.live);
    scene.run_with_reports(2_000, &[1, 2, 3, 4]);
    assert_eq!(scene.effects, []);
    // What it has heard counts once it leads.
    scene.step(Event::Elected { term: TERM });
    scene.run_with_reports(600, &[1, 2, 3, 4]);
    assert!(!scene.requests().is_empty());
    scene.step(Event::Deposed);
    scene.effects.clear();
    scene.run_with_reports(5_000, &[1, 2, 3, 4]);
    assert_eq!(scene.effects, []);
}

#[test]
fn the_first_leader_founds_the_cluster_and_each_one_is_announced() {
    let mut scene = Scene::with(Ledger::default(), LiveView::default());
    scene.step(Event::Elected { term: 1 });
    assert!(scene.effects.contains(&Effect::Found) && scene.proposed().is_empty());
    scene.effects.clear();
    let settings = Settings { profile: "lan".to_owned(), lease_ms: 2_000, voters: 3, ..Settings::default() };
    scene.apply(1, Body::Founded { cluster: ClusterId(7), name: "shop".to_owned(), settings });
    assert_eq!(scene.announced(), 1);
    // The proposal was lost.
    scene.now += 1_000;
    scene.step(Event::Tick);
    assert_eq!(scene.announced(), 2);
    scene.apply(1, Body::LeaderElected { node: NodeId(1) });
    scene.now += 5_000;
    scene.step(Event::Tick);
    assert_eq!(scene.announced(), 2);
    scene.step(Event::Elected { term: 2 });
    assert_eq!(scene.announced(), 3);
}

#[test]
fn the_ledgers_clock_is_set_back_with_cluster_time() {
    let mut scene = Scene::leading();
    scene.ahead_ms = 3_600_000;
    scene.apply(TERM, Body::ExportsAdvanced { next: BTreeMap::new() });
    scene.effects.clear();
    scene.ahead_ms = 0;
    scene.now += 500;
    scene.step(Event::Tick);
    assert_eq!(scene.proposed(), [&Body::ExportsAdvanced { next: BTreeMap::new() }]);
    let note = |effect: &Effect| matches!(effect, Effect::Note(Note::ClockSetBack { ahead_ms }) if *ahead_ms > 3_000_000);
    assert!(scene.effects.iter().any(note), "{:?}", scene.effects);
}

impl Scene {
    /// A minute after the founding, with n2 as the last leader.
    fn following() -> Self {
        let play = Play::new(&[""; 5]);
        let mut scene = Self::with(play.ledger, play.live);
        scene.now += 60_000;
        scene.step(Event::LedBy(NodeId(2)));
        scene
    }

    fn lead_after(&mut self, ms: u64) {
        self.now += ms;
        self.step(Event::LedBy(NodeId(1)));
        self.step(Event::Elected { term: TERM });
        self.step(Event::LedBy(NodeId(1)));
    }

    /// The lengths of the times without a leader that were proposed.
    fn leaderless_ms(&self) -> Vec<u64> {
        let lasted = |body: &Body| match body {
            Body::MajorityRestored { span } => Some(span.until.since_ms(span.from)),
            _ => None,
        };
        self.proposed().into_iter().filter_map(lasted).collect()
    }
}

#[test]
fn a_time_without_a_leader_is_proposed_until_the_ledger_has_it() {
    let mut scene = Scene::following();
    scene.lead_after(30_000);
    scene.lead_after(500);
    assert_eq!(scene.leaderless_ms(), [30_000]);
    scene.lead_after(500);
    assert_eq!(scene.leaderless_ms(), [30_000, 30_000]);
    let until = WallTime(WALL + scene.now - 1_000);
    scene.ledger.leaderless.push_back(LeaderlessSpan { from: WallTime(until.0 - 30_000), until });
    scene.lead_after(2_000);
    assert_eq!(scene.leaderless_ms().len(), 2);
}

#[test]
fn a_leader_that_outlasts_its_followers_records_their_absence() {
    let mut scene = Scene::following();
    scene.lead_after(2_000);
    assert_eq!(scene.leaderless_ms(), [0; 0], "an election is no outage");
    scene.lead_after(20_000);
    assert_eq!(scene.leaderless_ms(), [20_000]);
}

#[test]
fn a_restarted_voter_counts_its_absence_unless_another_voter_led() {
    for (meets_leader, expected) in [(false, &[41_000][..]), (true, &[])] {
        let mut scene = Scene::following();
        scene.leadership = scene.leadership.after_absence(Duration::from_secs(40));
        if meets_leader {
            scene.step(Event::LedBy(NodeId(2)));
        }
        scene.lead_after(1_000);
        assert_eq!(scene.leaderless_ms(), expected);
    }
}

#[test]
fn the_wait_for_the_founders_is_no_time_without_a_leader() {
    let mut scene = Scene::following();
    scene.ledger.cluster.as_mut().unwrap().founded_at = WallTime(WALL + scene.now + 29_000);
    scene.lead_after(30_000);
    assert_eq!(scene.leaderless_ms(), [0; 0]);
}

#[test]
fn a_level_comes_into_force_once_the_last_node_is_upgraded() {
    let mut scene = Scene::leading();
    let raises = |scene: &mut Scene| {
        scene.run_with_reports(500, &[]);
        scene.proposed().into_iter().filter(|body| **body == Body::LevelRaised).count()
    };
    scene.apply(TERM, Body::LeaderElected { node: NodeId(1) });
    let set_level_of_n2 = |scene: &mut Scene, level| {
        scene.ledger.nodes.get_mut(&NodeId(2)).unwrap().profile.feature_level = level;
    };
    scene.ledger.level = FEATURE_LEVEL - 1;
    set_level_of_n2(&mut scene, FEATURE_LEVEL - 1);
    assert_eq!(raises(&mut scene), 0);
    set_level_of_n2(&mut scene, FEATURE_LEVEL);
    assert_eq!(raises(&mut scene), 1);
    scene.apply(TERM, Body::LevelRaised);
    scene.run_with_reports(2_000, &[]);
    assert_eq!((raises(&mut scene), scene.ledger.level), (1, FEATURE_LEVEL));
}

//! Who is promoted, and who isn't. Most cases have happened to people with other systems.

mod alerts;
mod archives;
mod copies;
mod reservations;
mod sites;
mod stalls;
mod upgrades;

use super::{duty::Duty, steps::ALONE_AFTER, troubles::Kind, *};
use crate::{
    availability::{By, availability},
    ids::{CopyId, InstanceId},
    ledger::{
        BackupSpec, Body, DATABASE_PORT, DataMark, Exit, Lose, Report, RoleChange, Standby, Storage,
        WorkloadSpec,
        tests::{Script, id, node_up, replicas},
    },
    recovery::{Heard, LiveView},
    text::Text,
    time::WallTime,
};
use core::time::Duration;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const SYSTEM: u64 = 77;

fn spec(change: impl FnOnce(&mut DatabaseSpec)) -> WorkloadSpec {
    let mut database = DatabaseSpec { version: 15, path: "/srv/db".to_owned(), ..DatabaseSpec::default() };
    change(&mut database);
    let mut spec = WorkloadSpec { storage: Storage::of_postgresql(database), ..replicas("db", 3) };
    spec.exec.command.clear();
    spec.ports.insert(DATABASE_PORT.to_owned(), 5432);
    spec
}

/// A ledger with a database on `NODES`. The test plays the servers.
struct Story(Script);

impl Story {
    fn placed(spec: WorkloadSpec) -> Self {
        let mut story = Self(Script::with(&["n1", "n2", "n3", "n4"]));
        story.0.apply(spec);
        NODES.into_iter().for_each(|node| story.start(node));
        story
    }

    /// n1 is the primary, and n2 confirms unless nobody is to.
    fn whole(change: impl FnOnce(&mut DatabaseSpec)) -> Self {
        let mut story = Self::placed(spec(change));
        NODES.into_iter().for_each(|node| story.holds(node, None, 0));
        story.decide();
        story.serves(&["n2", "n3"]);
        story
    }

    fn database(&self) -> Database<'_> {
        Database::named(&self.0.ledger, "db").unwrap()
    }

    fn index(node: &str) -> u32 {
        u32::try_from(id(node).0 - 1).unwrap()
    }

    fn start(&mut self, node: &str) {
        if self.0.slot("db", Self::index(node)).placement.is_none() {
            self.0.place("db", Self::index(node), node);
        }
        self.0.report_running("db", Self::index(node));
    }

    fn report(&mut self, node: &str, report: ServerReport) {
        self.0.ok(self.0.instance_report("db", Self::index(node), Report::Server(Box::new(report))));
    }

    fn says(&mut self, node: &str, generation: Option<Generation>, state: ServerState) {
        let data = generation.map(|generation| DataMark { system: SYSTEM, generation });
        let copy = data.map(|_| CopyId(id(node).0));
        self.report(node, ServerReport { state, data, copy, ..ServerReport::default() });
    }

    /// The server repeats its last report, with a change.
    fn amends(&mut self, node: &str, change: impl FnOnce(&mut ServerReport)) {
        let mut report = self.database().server(id(node)).unwrap().report().unwrap().clone();
        change(&mut report);
        self.report(node, report);
    }

    fn primary_amends(&mut self, change: impl FnOnce(&mut Leading)) {
        self.amends(&self.primary().unwrap(), |report| {
            let ServerState::Leads { leading, .. } = &mut report.state else { panic!("it doesn't lead") };
            change(leading);
        });
    }

    fn holds(&mut self, node: &str, generation: Option<Generation>, position: u64) {
        self.says(node, generation, ServerState::Holds { after: self.database().generation(), position });
    }

    /// The primary reports that these standbys follow, and that this round is in force.
    fn leads(&mut self, standbys: &[&str], round: u64) {
        let generation = self.database().generation();
        let streams = Standby { streams: true, ..Standby::default() };
        let leading = Leading {
            round,
            is_prepared: true,
            standbys: standbys.iter().map(|node| (id(node), streams)).collect(),
            ..Leading::default()
        };
        self.says(&self.primary().unwrap(), Some(generation), ServerState::Leads { generation, leading });
        for node in standbys {
            self.says(node, Some(generation), ServerState::Follows { generation, streams: true });
        }
    }

    fn serves(&mut self, standbys: &[&str]) {
        self.leads(standbys, 0);
        self.decide();
        self.leads(standbys, self.database().roles.round);
    }

    fn steps(&self) -> Vec<steps::Step> {
        let heard = self.0.ledger.nodes.keys().filter(|node| self.0.ledger.is_back(**node));
        self.database().steps(&LiveView {
            heard: heard.map(|node| (*node, Heard::Alive)).collect(),
            ..LiveView::default()
        })
    }

    fn decide_within(&mut self, time: Duration) {
        for step in self.steps().into_iter().filter(|step| step.after <= time) {
            self.0.ok(change(step.change));
        }
    }

    fn decide(&mut self) {
        self.decide_within(Duration::ZERO);
    }

    fn loses(&mut self, node: &str) {
        let epoch = self.0.declare_dead(node);
        if self.0.ledger.revocations.contains_key(&epoch) {
            self.0.mark_safe(epoch);
        }
    }

    fn returns(&mut self, node: &str) {
        self.0.ok(node_up(node, 1, None));
        self.start(node);
    }

    fn crashes(&mut self, node: &str) {
        let restarts = self.0.placement("db", Self::index(node)).restarts + 1;
        let ended = Report::Restarting {
            exit: Exit::Code(1),
            restart_in_ms: 0,
            restarts,
            detail: Text::default(),
            lease_ended: false,
            ended_at: None,
        };
        self.0.ok(self.0.instance_report("db", Self::index(node), ended));
    }

    fn primary(&self) -> Option<String> {
        self.database().primary().map(|primary| self.0.ledger.node_name(primary.node))
    }

    fn instance(&self, node: &str) -> InstanceId {
        self.0.placement("db", Self::index(node)).instance
    }

    fn duty(&self, node: &str) -> Duty {
        self.database().duty(id(node), self.instance(node))
    }

    /// Why the ledger refuses to promote this server, whatever a leader thinks.
    fn refuses(&mut self, node: &str) -> String {
        let after = self.database().generation();
        self.0.refused(change(RoleChange::Promoted { after, node: id(node), instance: self.instance(node) }))
    }

    fn trouble(&self, kind: Kind) -> String {
        let found = self.database().troubles().into_iter().find(|trouble| trouble.kind == kind);
        found.map(|trouble| trouble.text.to_string()).unwrap_or_default()
    }
}

fn change(change: RoleChange) -> Body {
    Body::RoleChanged { name: "db".to_owned(), change }
}

#[test]
fn the_confirming_standby_is_promoted_once_the_old_lease_is_over() {
    let mut story = Story::whole(|_| ());
    let old = Some(story.database().generation());
    let epoch = story.0.declare_dead("n1");
    story.holds("n2", old, 100);
    story.decide_within(Duration::MAX);
    assert_eq!((story.primary(), story.refuses("n2").as_str()), (None, "NOT_SAFE"));
    story.0.mark_safe(epoch);
    story.decide();
    assert_eq!(story.primary().as_deref(), Some("n2"));
    assert_eq!(story.database().roles.confirming, Confirming::Nobody, "only it may continue");
    assert_eq!(
        story.database().roles.forks.last().map(|fork| (Some(fork.generation), fork.position)),
        Some((old, 100))
    );
}

#[test]
fn a_standby_that_does_not_confirm_needs_a_person() {
    let mut story = Story::whole(|_| ());
    let old = Some(story.database().generation());
    story.loses("n1");
    story.loses("n2");
    story.holds("n3", old, 900);
    story.decide_within(Duration::MAX);
    assert_eq!((story.primary(), story.refuses("n3").as_str()), (None, "DATA_ELSEWHERE"));
    assert!(story.trouble(Kind::Down).contains("on n1, n2. To continue without the last commits"));
    story.0.ok(change(RoleChange::LossAccepted { to: None }));
    story.decide();
    assert_eq!(story.primary().as_deref(), Some("n3"));
}

#[test]
fn an_old_primary_returns_as_a_standby_and_its_reports_change_nothing() {
    let mut story = Story::whole(|_| ());
    let old = story.database().generation();
    story.loses("n1");
    story.holds("n2", Some(old), 100);
    story.decide();
    story.serves(&["n3"]);
    story.returns("n1");
    let before = story.database().roles.clone();
    story.says("n1", Some(old), ServerState::Leads { generation: old, leading: Leading::default() });
    assert_eq!(*story.database().roles, before);
    assert!(matches!(story.duty("n1"), Duty::Follow(source) if source.generation > old));
}

#[test]
fn hosts_that_return_in_the_wrong_order_wait_for_the_last_primary() {
    let mut story = Story::whole(|_| ());
    let old = Some(story.database().generation());
    story.loses("n3");
    story.loses("n1");
    story.holds("n2", old, 100);
    story.decide();
    story.serves(&[]);
    let new = Some(story.database().generation());
    story.loses("n2");
    for node in ["n3", "n1"] {
        story.returns(node);
        story.holds(node, old, 999);
        assert_eq!(story.refuses(node), "DATA_ELSEWHERE");
    }
    story.returns("n2");
    story.holds("n2", new, 120);
    story.decide();
    assert_eq!(story.primary().as_deref(), Some("n2"));
}

#[test]
fn a_standby_counts_only_once_it_has_caught_up() {
    let mut story = Story::whole(|_| ());
    let (old, round) = (Some(story.database().generation()), story.database().roles.round);
    story.loses("n2");
    story.decide();
    story.leads(&["n3"], round);
    assert_eq!(story.database().roles.confirming, Confirming::Next(id("n3")));
    story.loses("n1");
    story.returns("n2");
    for node in ["n2", "n3"] {
        story.holds(node, old, 100);
        assert_eq!(story.refuses(node), "DATA_ELSEWHERE");
    }
}

#[test]
fn without_a_standby_the_primary_goes_on_alone_unless_it_is_strict() {
    for (strict, confirming, said) in
        [(false, Confirming::Nobody, "only on n1"), (true, Confirming::Standby(id("n2")), "they wait on n1")]
    {
        let mut story = Story::whole(|spec| spec.strict = strict);
        story.loses("n2");
        story.loses("n3");
        story.decide_within(ALONE_AFTER - Duration::from_millis(1));
        assert!(matches!(story.duty("n1"), Duty::Lead(lead) if lead.confirmer == Some(id("n2"))));
        story.decide_within(ALONE_AFTER);
        assert_eq!(story.database().roles.confirming, confirming);
        assert!(story.trouble(Kind::NoStandby).ends_with(said));
    }
}

#[test]
fn a_standby_that_notices_a_crash_or_a_hang_first_stays_the_successor() {
    let mut story = Story::whole(|_| ());
    let generation = story.database().generation();
    story.says("n2", Some(generation), ServerState::Follows { generation, streams: false });
    story.decide_within(Duration::MAX);
    assert!(story.trouble(Kind::Behind).contains("n2 doesn't follow"));
    story.crashes("n1");
    story.holds("n2", Some(generation), 100);
    story.decide();
    assert_eq!(story.primary().as_deref(), Some("n2"));
}

#[test]
fn a_leader_that_hears_nobody_changes_nothing() {
    let mut story = Story::whole(|_| ());
    story.leads(&[], story.database().roles.round);
    assert_eq!(story.database().steps(&LiveView::default()), []);
}

#[test]
fn with_seconds_to_lose_the_furthest_standby_is_promoted() {
    let mut story = Story::whole(|spec| spec.lose = Lose::Seconds);
    let old = Some(story.database().generation());
    assert_eq!(story.database().roles.confirming, Confirming::Nobody);
    story.loses("n1");
    story.holds("n2", old, 100);
    story.decide();
    story.holds("n3", old, 200);
    story.decide();
    assert_eq!(story.primary().as_deref(), Some("n3"));
}

#[test]
fn a_switch_needs_only_its_own_standby_and_never_hangs() {
    let mut story = Story::whole(|_| ());
    let generation = story.database().generation();
    story.loses("n2");
    assert_eq!(story.0.refused(change(RoleChange::SwitchOrdered { to: Some(id("n2")) })), "NOT_WANTED");
    story.0.ok(change(RoleChange::SwitchOrdered { to: Some(id("n3")) }));
    assert!(story.steps().iter().any(|step| step.change == RoleChange::SwitchGivenUp));
    story.serves(&["n3"]);
    story.decide();
    assert_eq!(story.duty("n1"), Duty::StepDown { generation });
    story.says("n1", Some(generation), ServerState::SteppedDown { generation, stopped_at: Some(90) });
    story.holds("n3", Some(generation), 100);
    story.decide();
    assert_eq!(story.primary().as_deref(), Some("n3"));
    assert_eq!(story.database().roles.outages.spans, [], "it was planned");
}

#[test]
fn the_database_is_down_from_the_loss_of_its_primary_until_the_next_accepts_writes() {
    let mut story = Story::whole(|_| ());
    let old = Some(story.database().generation());
    story.0.now_ms = 50_000;
    story.loses("n3");
    story.loses("n1");
    story.holds("n2", old, 100);
    story.decide();
    story.0.now_ms += 1_100;
    story.serves(&[]);
    let found = &availability(&story.0.ledger, By::Workload, None, WallTime(100_000))[0];
    assert_eq!((found.failures, found.down_ms), (1, 2_000));
    let said = story.database().after_loss_of(id("n1"), WallTime(49_100)).unwrap();
    assert_eq!(said.to_string(), "the database db has its primary on n2 now");
}

#[test]
fn data_that_is_there_is_never_replaced_by_an_empty_database() {
    let mut story = Story::placed(spec(|_| ()));
    for (node, data) in [("n1", None), ("n2", Some(Generation(0))), ("n3", None)] {
        story.holds(node, data, 0);
    }
    assert_eq!(story.steps(), []);
    assert!(story.trouble(Kind::Down).contains("n2 has a database in /srv/db already"));
    story.0.apply(spec(|spec| spec.from = Some("n2".to_owned())));
    story.decide();
    assert!(matches!(story.duty("n2"), Duty::Lead(lead) if !lead.may_create));
}

#[test]
fn a_restored_ledger_does_not_begin_an_empty_database() {
    let roles = Story::whole(|_| ()).database().roles.clone().without_nodes();
    let mut story = Story::placed(spec(|_| ()));
    story.0.ledger.workloads.get_mut("db").unwrap().roles = Some(Box::new(roles));
    NODES.into_iter().for_each(|node| story.holds(node, None, 0));
    assert_eq!(story.steps(), []);
    assert!(story.trouble(Kind::Down).contains("no server has its data"));
}

#[test]
fn a_restore_ends_the_primary_only_after_its_download() {
    let backup = BackupSpec {
        every_ms: 60_000,
        keep: 1,
        to: "/mnt".to_owned(),
        password: None,
        before: None,
        after: None,
        keep_longer: Default::default(),
        no_password: true,
    };
    let mut story = Story::whole(|spec| spec.backup = Some(backup));
    story.0.ok(Body::RestoreOrdered { name: "db".to_owned(), index: 0, snapshot: None });
    story.loses("n3");
    assert!(
        matches!(story.database().roles.restore.as_ref().unwrap().download, Some(Err(_))),
        "it isn't done later"
    );
    story.returns("n3");
    story.serves(&["n2", "n3"]);
    let generation = story.database().generation();
    for (downloaded, ends) in [(Err("no room".to_owned()), false), (Ok(()), true)] {
        story.0.ok(Body::RestoreOrdered { name: "db".to_owned(), index: 0, snapshot: None });
        let order = story.database().roles.restore.as_ref().unwrap().order;
        let known = story.database().server(id("n3")).unwrap().report().unwrap().clone();
        story.report("n3", ServerReport { download: Some((order, downloaded)), ..known });
        assert_eq!(story.duty("n1") == Duty::StepDown { generation }, ends);
    }
    story.says("n1", Some(generation), ServerState::SteppedDown { generation, stopped_at: Some(90) });
    ["n2", "n3"].into_iter().for_each(|node| story.holds(node, Some(generation), 100));
    story.decide();
    assert!(matches!(story.duty("n3"), Duty::Lead(lead) if lead.restores.is_some()));
    story.serves(&[]);
    assert_eq!((&story.database().roles.restore, &story.database().roles.forks), (&None, &vec![]));
}

#[test]
fn a_prediction_knows_which_losses_the_database_survives() {
    use crate::recovery::what_if::{self, Blocked, Fault, Situation, Step};
    let ledger = Story::whole(|_| ()).0.ledger;
    let predict = |nodes: &[&str], fault| {
        let live = LiveView {
            heard: ledger.nodes.keys().map(|node| (*node, Heard::Alive)).collect(),
            ..LiveView::default()
        };
        let voters = ["n3", "n4"].map(id).into();
        let situation = Situation {
            ledger: what_if::copy(&ledger),
            live,
            voters,
            timing: crate::timing::LAN,
            now: ledger.clock,
        };
        let steps: Vec<Step> = nodes.iter().map(|node| Step { after_ms: 0, node: id(node), fault }).collect();
        what_if::forecast(situation, what_if::detection(&ledger, &crate::timing::LAN), &steps)
    };
    for fault in [Fault::Lost, Fault::Drained] {
        let [takeover] = predict(&["n1"], fault).takeovers.try_into().unwrap();
        assert_eq!((takeover.from, takeover.to), (id("n1"), id("n2")));
        assert_eq!(takeover.away_ms >= 2_000, fault == Fault::Lost, "{takeover:?}");
        assert_eq!(predict(&["n2"], fault).takeovers, []);
    }
    let blocked = |nodes: &[&str], fault| {
        predict(nodes, fault).interruptions.into_iter().filter_map(|one| one.blocked).collect::<Vec<_>>()
    };
    assert_eq!(blocked(&["n1"], Fault::Lost), [Blocked::OneServer]);
    assert_eq!(blocked(&["n1"], Fault::Drained), [Blocked::OneServer]);
    assert_eq!(blocked(&["n1", "n2"], Fault::Lost), [Blocked::NoPrimary, Blocked::NoPrimary]);
}

#[test]
fn a_database_does_not_begin_before_each_host_has_said_what_it_has() {
    let mut story = Story::placed(spec(|_| ()));
    story.0.ok(story.0.instance_report(
        "db",
        1,
        Report::GaveUp { exit: Exit::Code(1), detail: Text::default() },
    ));
    ["n1", "n3"].into_iter().for_each(|node| story.holds(node, None, 0));
    assert_eq!(story.steps(), []);
}

#[test]
fn a_database_that_has_begun_takes_no_other_one_over() {
    let mut story = Story::whole(|_| ());
    let specs = vec![spec(|spec| spec.from = Some("n2".to_owned()))];
    assert_eq!(story.0.refused(Body::WorkloadsApplied { specs, if_version: None }), "INVALID");
}

#[test]
fn passwords_that_differ_are_told_before_they_count() {
    let mut story = Story::whole(|_| ());
    for (node, passwords) in [("n1", 1), ("n2", 1), ("n3", 2)] {
        let known = story.database().server(id(node)).unwrap().report().unwrap().clone();
        story.report(node, ServerReport { passwords: Some(passwords), ..known });
    }
    assert!(story.trouble(Kind::Fails).contains("differ between n3 and its primary on n1"));
}

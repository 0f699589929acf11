//! Hosts that return with other data than they had.

use super::*;
use crate::database::copies::Admission;

const OTHER_COPY: Option<CopyId> = Some(CopyId(99));

fn admission(story: &Story, node: &str) -> Admission {
    let Duty::Follow(source) = story.duty(node) else { panic!("{node} isn't to follow") };
    source.admission
}

#[test]
fn another_copy_on_the_right_host_is_not_promoted() {
    for (lose, node) in [(Lose::Nothing, "n1"), (Lose::Nothing, "n2"), (Lose::Seconds, "n3")] {
        let mut story = Story::whole(|spec| spec.lose = lose);
        let old = Some(story.database().generation());
        story.loses("n1");
        story.returns("n1");
        story.holds(node, old, 100);
        story.amends(node, |report| report.copy = OTHER_COPY);
        assert_eq!(story.refuses(node), "DATA_ELSEWHERE");
        story.holds(node, old, 100);
        story.decide_within(Duration::MAX);
        assert_eq!(story.primary().as_deref(), Some(node), "the right disk is back");
    }
}

#[test]
fn an_earlier_state_of_the_right_copy_is_not_promoted() {
    let mut story = Story::whole(|_| ());
    let old = Some(story.database().generation());
    story.primary_amends(|leading| leading.reached = 100);
    story.loses("n1");
    story.holds("n2", old, 99);
    assert_eq!(story.refuses("n2"), "DATA_ELSEWHERE");
    assert!(story.trouble(Kind::Fails).contains("on n2 is missing, or older than it was"));
    story.holds("n2", old, 100);
    story.decide();
    assert_eq!(story.primary().as_deref(), Some("n2"));
}

#[test]
fn a_new_copy_follows_only_after_the_record_of_the_old_one_has_ended() {
    let mut story = Story::whole(|spec| spec.strict = true);
    story.loses("n3");
    assert!(!admission(&story, "n2").admits(OTHER_COPY));
    story.amends("n2", |report| {
        report.state = ServerState::Starting;
        report.copy = OTHER_COPY;
    });
    assert_eq!(admission(&story, "n2"), Admission::NotYet);
    story.decide();
    assert_eq!(story.database().roles.confirming, Confirming::Nobody);
    assert!(admission(&story, "n2").admits(OTHER_COPY));
}

#[test]
fn a_ledger_of_level_3_stores_nothing_that_release_0_2_would_drop() {
    let mut ledger = Ledger::new();
    ledger.level = 3;
    let leads = |leading| ServerState::Leads { generation: Generation(1), leading };
    let standby = Standby { receive_lag_ms: Some(0), has_backlog: true, ..Standby::default() };
    let mut leading = Leading { reached: 5, standbys: [(id("n2"), standby)].into(), ..Leading::default() };
    leading.archive.timeline = 2;
    let report = ServerReport {
        state: leads(leading),
        copy: OTHER_COPY,
        may_have_more: true,
        is_stalled: true,
        ..ServerReport::default()
    };
    let plain = Leading { standbys: [(id("n2"), Standby::default())].into(), ..Leading::default() };
    assert_eq!(report.as_stored_in(&ledger), ServerReport { state: leads(plain), ..ServerReport::default() });
}

#[test]
fn a_late_choice_of_a_standby_that_has_restarted_is_rejected() {
    let mut story = Story::whole(|_| ());
    let round = story.database().roles.round;
    story.crashes("n3");
    assert_eq!(story.0.refused(change(RoleChange::ConfirmerChosen { round, node: Some(id("n3")) })), "STALE");
}

#[test]
fn a_standby_starts_again_on_a_quarantined_node_but_not_on_a_drained_one() {
    let mut story = Story::whole(|spec| spec.strict = true);
    for (node, drain) in [("n2", false), ("n3", true)] {
        story.0.ok(Body::NodeHeldBack { node: id(node), drain, evidence: vec!["it is unreliable".into()] });
    }
    story.0.ok(Body::WorkloadStopped { name: "db".to_owned() });
    (0..3).for_each(|index| story.0.report_ended("db", index));
    story.0.ok(Body::WorkloadStarted { name: "db".to_owned() });
    story.start("n1");
    story.holds("n1", Some(story.database().generation()), 100);
    story.decide_within(Duration::MAX);
    story.serves(&[]);
    assert!(!story.database().needs(id("n2")));
    story.0.place("db", 1, "n2");
    assert_eq!(story.0.refused(story.0.placed("db", 2, "n3")), "NODE_NOT_ELIGIBLE");
}

#[test]
fn a_database_that_is_deleted_twice_returns_to_its_last_primary() {
    let mut story = Story::whole(|_| ());
    let deleted = || Body::WorkloadDeleted { name: "db".to_owned() };
    story.0.ok(deleted());
    (0..3).for_each(|index| story.0.report_ended("db", index));
    story.0.apply(spec(|spec| spec.version = 16));
    story.0.ok(deleted());
    story.0.apply(WorkloadSpec { replicas: 1, ..spec(|_| ()) });
    assert_eq!(story.database().nodes().collect::<Vec<_>>(), [id("n1")]);
}

#[test]
fn a_database_is_protected_only_while_a_standby_confirms() {
    use crate::protection::{State, Survey};
    let assess =
        |story: &Story| Survey::new(&story.0.ledger, [].into()).protection(story.database().workload);
    let mut story = Story::whole(|_| ());
    assert_eq!(
        (assess(&story).state, assess(&story).successors),
        (State::Protected, vec![id("n2"), id("n3")])
    );
    story.loses("n2");
    assert_eq!(assess(&story).state, State::AtRisk, "n3 may lack commits");

    let mut strict = Story::whole(|spec| spec.strict = true);
    strict.loses("n3");
    assert_eq!(assess(&strict).state, State::AtRisk, "nobody would confirm for n2");
    assert_eq!(assess(&Story::whole(|spec| spec.lose = Lose::Seconds)).state, State::None);
}

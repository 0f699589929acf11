//! Invariant 1: a confirmation that a host is off makes only the epochs safe that ended before.

use crate::ledger::tests::*;

fn confirmed(script: &Script, node: &str) -> Body {
    let epoch = script.node(node).death.as_ref().map_or(LeaseEpoch(0), |death| death.epoch);
    Body::NodeConfirmedOff { node: id(node), epoch, by: "ann".to_owned(), evidence: vec![] }
}

#[test]
fn a_singleton_starts_elsewhere_once_its_host_is_confirmed_off() {
    let mut script = Script::with(&["n1", "n2"]);
    script.run_singleton("db", "n1");
    let epoch = script.declare_dead("n1");
    let failure = script.open_failure(instance("db", 0));
    assert_eq!(script.refused(script.placed("db", 0, "n2")), "NOT_SAFE");
    script.now_ms += 50;
    script.ok(confirmed(&script, "n1"));
    assert_eq!(script.failure(failure).safe_at, Some(WallTime(1_050)));
    assert_eq!(script.node("n1").off.as_ref().unwrap().by, "ann");
    script.place("db", 0, "n2");

    let late = Body::EpochSafe { epoch, promises: vec![] };
    assert_eq!(script.refused(late), "DUPLICATE", "the voters' promises come too late to matter");
    let events = script.ledger.events.len();
    script.ok(confirmed(&script, "n1"));
    assert_eq!(script.ledger.events.len(), events, "a repeated confirmation changes nothing");
}

#[test]
fn only_a_dead_node_can_be_confirmed_off() {
    let mut script = Script::with(&["n1", "n2", "n3"]);
    script.run_singleton("db", "n1");
    assert_eq!(script.refused(confirmed(&script, "n1")), "NOT_DEAD");
    let epoch = script.epoch("n1");
    script.ok(Body::LeaseLost { node: id("n1"), epoch, last_seen_at: WallTime(900), evidence: vec![] });
    assert_eq!(script.refused(confirmed(&script, "n1")), "NOT_DEAD", "it lost its lease, and is heard");
    assert_eq!(script.refused(script.placed("db", 0, "n2")), "NOT_SAFE");
    script.ok(Body::NodeLeft { node: id("n3"), epoch: script.epoch("n3") });
    assert_eq!(script.refused(confirmed(&script, "n3")), "NOT_DEAD");
    let unknown = Body::NodeConfirmedOff { node: NodeId(9), epoch, by: "ann".to_owned(), evidence: vec![] };
    assert_eq!(script.refused(unknown), "NOT_FOUND");
}

#[test]
fn a_confirmation_covers_every_epoch_of_the_dead_node_and_none_of_another() {
    let mut script = Script::with(&["n1", "n2", "n3"]);
    script.run_singleton("db", "n1");
    script.run_singleton("web", "n2");
    let first = script.epoch("n1");
    script.ok(Body::LeaseLost {
        node: id("n1"),
        epoch: first,
        last_seen_at: WallTime(900),
        evidence: vec![],
    });
    script.ok(node_up("n1", 1, None));
    let second = script.declare_dead("n1");
    let other = script.declare_dead("n2");
    script.ok(confirmed(&script, "n1"));
    assert!(script.ledger.is_safe(first) && script.ledger.is_safe(second) && !script.ledger.is_safe(other));
    assert_eq!(script.refused(script.placed("web", 0, "n3")), "NOT_SAFE");
}

#[test]
fn a_confirmation_says_nothing_about_a_node_that_came_back() {
    let mut script = Script::with(&["n1", "n2"]);
    script.declare_dead("n1");
    let old = confirmed(&script, "n1");
    script.ok(node_up("n1", 2, None));
    script.run_singleton("db", "n1");
    assert_eq!(script.refused(old.clone()), "NOT_DEAD");
    script.declare_dead("n1");
    assert_eq!(script.refused(old), "STALE", "it is about the first death");
    assert_eq!(script.refused(script.placed("db", 0, "n2")), "NOT_SAFE");
    script.ok(confirmed(&script, "n1"));
    script.place("db", 0, "n2");
}

#[test]
fn a_node_that_returns_isnt_off_and_tells_whether_it_ever_was() {
    let mut script = Script::with(&["n1"]);
    let wrong = |script: &Script| {
        let events = script.ledger.events.iter().filter(|event| event.summary.contains("was never off"));
        events.count()
    };
    for (boot, expected) in [(2, 0), (2, 1)] {
        script.declare_dead("n1");
        script.ok(confirmed(&script, "n1"));
        script.ok(node_up("n1", boot, None));
        assert_eq!((script.node("n1").off.as_ref(), wrong(&script)), (None, expected), "boot {boot}");
    }
}

/// `n1` must be off before `db`, which ran there, starts elsewhere.
fn required() -> (Script, LeaseEpoch, Body) {
    let mut script = Script::with(&["n2"]);
    script.ok(requires_fence(node_up("n1", 1, None)));
    script.run_singleton("db", "n1");
    let ended = script.instance_report("db", 0, Report::Ended { exit: None });
    let epoch = script.declare_dead("n1");
    assert!(script.ledger.must_be_fenced(id("n1")));
    assert_eq!(script.refused(Body::EpochSafe { epoch, promises: vec![] }), "NOT_FENCED");
    (script, epoch, ended)
}

fn requires_fence(mut up: Body) -> Body {
    let Body::NodeUp { profile, .. } = &mut up else { unreachable!() };
    profile.fence_required = true;
    up
}

#[test]
fn where_a_lease_isnt_enough_only_the_end_of_the_host_is() {
    let (mut script, _, _) = required();
    assert_eq!(script.refused(script.placed("db", 0, "n2")), "NOT_SAFE");
    let removed = Body::NodeRemoved { node: id("n1"), epoch: script.epoch("n1") };
    assert_eq!(script.refused(removed), "NOT_CONFIRMED", "removing it proves nothing");
    script.now_ms += 10 * crate::limits::NODE_GONE_LISTED_MS;
    script.open_failure(Subject::Node(id("n1")));
    assert_eq!(script.ledger.forgettable(WallTime(script.now_ms)).count(), 0);
    script.ok(confirmed(&script, "n1"));
    script.place("db", 0, "n2");
    let steps = &script.last_failure().steps;
    assert_eq!((steps[0].action, steps[0].outcome.as_str()), (Action::Fence, "off"));
}

#[test]
fn a_host_that_started_anew_needs_no_fence() {
    let (mut script, epoch, _) = required();
    script.ok(requires_fence(node_up("n1", 2, None)));
    assert_eq!(script.refused(script.placed("db", 0, "n2")), "NOT_SAFE", "the voters haven't promised");
    script.mark_safe(epoch);
    script.place("db", 0, "n2");
}

#[test]
fn a_host_that_was_paused_tells_what_has_ended() {
    let (mut script, epoch, ended) = required();
    script.ok(requires_fence(node_up("n1", 1, None)));
    assert_eq!(script.refused(Body::EpochSafe { epoch, promises: vec![] }), "NOT_FENCED");
    script.ok(ended);
    script.place("db", 0, "n2");
}

#[test]
fn a_drill_doesnt_pause_the_machine() {
    let mut script = Script::with(&["n2"]);
    script.ok(requires_fence(node_up("n1", 1, None)));
    script.run_singleton("db", "n1");
    let mut death = script.death("n1");
    death.evidence = crate::ledger::DeathEvidence::of_drill(Vec::new()).into();
    let epoch = death.epoch;
    script.ok(Body::NodesDead { deaths: vec![death] });
    script.mark_safe(epoch);
    script.place("db", 0, "n2");
}

#[test]
fn a_device_that_called_a_living_host_off_isnt_believed_until_it_works() {
    let mut script = Script::with(&["n1"]);
    let failed = |script: &Script, is_wrong| Body::NodeFenceFailed {
        node: id("n1"),
        epoch: script.epoch("n1"),
        by: "fence_x".to_owned(),
        error: "it says off".into(),
        is_wrong,
    };
    script.ok(failed(&script, true));
    script.ok(failed(&script, false));
    assert!(script.node("n1").fence_failure.as_ref().unwrap().is_wrong, "another failure doesn't clear it");
    script.ok(Body::NodeFenceWorks { node: id("n1") });
    assert_eq!(script.node("n1").fence_failure, None);
    script.declare_dead("n1");
    assert_eq!(script.refused(Body::NodeFenceWorks { node: id("n1") }), "STALE");
}

#[test]
fn a_lost_lease_isnt_enough_either() {
    let mut script = Script::with(&["n2"]);
    script.ok(requires_fence(node_up("n1", 1, None)));
    script.run_singleton("db", "n1");
    let epoch = script.epoch("n1");
    script.ok(Body::LeaseLost { node: id("n1"), epoch, last_seen_at: WallTime(900), evidence: vec![] });
    assert_eq!(script.refused(Body::EpochSafe { epoch, promises: vec![] }), "NOT_FENCED");
}

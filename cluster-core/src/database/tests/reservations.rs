//! Standbys whose hosts have an older package.

use super::*;
use crate::{
    ledger::Concern,
    protection::{State, Survey},
    recovery::reservations::report,
};

fn observes(story: &mut Story, node: &str, concern: Concern) {
    let body = report(id(node), story.database().name(), concern);
    story.0.ok(body);
}

#[test]
fn a_standby_with_an_older_package_confirms_last() {
    let mut story = Story::whole(|_| ());
    observes(&mut story, "n2", Concern::Downgrade);
    assert_eq!(story.database().best_standby(), Some(id("n3")));
    assert_eq!(story.database().best_next_primary(), Some(id("n3")));
    observes(&mut story, "n3", Concern::Downgrade);
    assert_eq!(story.database().best_standby(), Some(id("n2")));
}

#[test]
fn a_database_is_not_protected_just_before_another_standby_confirms() {
    let state =
        |story: &Story| Survey::new(&story.0.ledger, [].into()).protection(story.database().workload).state;
    for concern in [Concern::StartProblem, Concern::Downgrade] {
        for (standby, expected) in [("n2", State::AtRisk), ("n3", State::Protected)] {
            let mut story = Story::whole(|_| ());
            observes(&mut story, standby, concern);
            assert_eq!(state(&story), expected, "{concern:?} on {standby}");
        }
    }
}

#[test]
fn the_only_standby_in_another_zone_confirms_despite_an_older_package() {
    let mut story = Story::whole(|_| ());
    story.0.ledger.nodes.get_mut(&id("n2")).unwrap().profile.zone = "far".to_owned();
    observes(&mut story, "n2", Concern::Downgrade);
    assert_eq!(story.database().best_standby(), Some(id("n2")));
    assert_eq!(story.database().best_next_primary(), Some(id("n3")));
}

#[test]
fn a_newer_package_is_worth_no_commit() {
    for (position, promoted) in [(200, "n3"), (199, "n2")] {
        let mut story = Story::whole(|spec| spec.lose = Lose::Seconds);
        let old = Some(story.database().generation());
        observes(&mut story, "n2", Concern::Downgrade);
        story.loses("n1");
        story.holds("n2", old, 200);
        story.holds("n3", old, position);
        story.decide();
        assert_eq!(story.primary().as_deref(), Some(promoted));
    }
}

//! Copies that lack the newest writes.

use super::*;
use crate::{
    alerting::rules::Rules,
    recovery::{LiveView, RecoveryView},
    time::Instant,
};

/// The copy has been catching up since this time, with an undo log.
fn fall_behind(story: &mut Story, node: NodeId, since: WallTime) {
    let host = story.host(node);
    host.undoes_to = host.image.take();
    host.behind_since = Some(since);
    host.stuck = Some(Stuck::CatchingUp);
    story.settle();
}

#[test]
fn a_copy_that_was_catching_up_continues_only_after_an_accepted_loss() {
    let mut story = Story::replicated();
    let generation = story.volume().copies.generation();
    fall_behind(&mut story, N1, WallTime(1));
    assert!(story.volume().is_usable(N1) && !story.problems().contains("can't be used"));
    continue_on_n1_after_accepted_loss(&mut story);
    let fork = story.volume().copies.roles.forks.last().copied().unwrap();
    assert_eq!((fork.generation, fork.loss), (generation, crate::ledger::Loss::Accepted));
}

#[test]
fn a_copy_without_an_undo_log_is_said_to_be_unusable() {
    let mut story = Story::replicated();
    fall_behind(&mut story, N1, WallTime(1));
    story.host(N1).undoes_to = None;
    story.settle();
    assert!(story.problems().contains("can't be used until it has finished"), "{}", story.problems());
}

#[test]
fn a_rollback_is_preferred_only_to_a_copy_that_is_clearly_older() {
    for (whole_since_s, best) in [(590, N3), (500, N1)] {
        let mut story = Story::replicated();
        story.host(N3).stuck = Some(Stuck::CatchingUp);
        story.host(N3).behind_since = Some(WallTime(whole_since_s * 1_000));
        fall_behind(&mut story, N1, WallTime(600_000));
        let round = story.volume().copies.roles.round;
        story.order(role_changed(RoleChange::ConfirmerChosen { round, node: None }));
        story.play.lose(&["n2"]);
        story.settle();
        assert_eq!(story.volume().best_copy(), Some(best));
    }
}

#[test]
fn only_copies_that_no_flush_waits_for_keep_an_undo_log() {
    let story = Story::replicated();
    assert_eq!([N1, N3].map(|node| story.volume().orders(node).keeps_undo_log), [true, false]);
}

#[test]
fn a_reserve_that_stays_behind_has_an_alert() {
    let mut story = Story::replicated();
    let mut with_reserve = spec(|_| ());
    with_reserve.placement.reserve = "name == 'n1'".to_owned();
    story.order(applied(with_reserve));
    let now = story.play.ledger.clock;
    fall_behind(&mut story, N1, now);
    let (mut rules, live) = (Rules::default(), LiveView::default());
    let view = RecoveryView { ledger: &story.play.ledger, live: &live };
    let fires = [60, 70, 76].map(|minutes| {
        let changes = rules.step(Instant::from_millis(minutes * 60_000), &view, &BTreeMap::new());
        changes
            .iter()
            .any(|(_, body)| matches!(body, Body::AlertRaised { name, .. } if name == "StandbyBehind"))
    });
    assert_eq!(fires, [false, false, true]);
}

//! Tests what follows from a damaged copy.

use super::*;
use crate::ledger::Findings;

/// The primary on n2 reports the result of a comparison.
fn compare(story: &mut Story, damaged: Option<NodeId>, undecided_blocks: u64) {
    story.order(role_changed(RoleChange::VerificationOrdered));
    let damaged_blocks = [N1, N2, N3].map(|node| (node, u64::from(Some(node) == damaged))).into();
    story.host(N2).verification = Some(Verification {
        order: story.volume().copies.roles.verification,
        percent: 100,
        differing_blocks: [(N1, 1), (N3, 1)].into(),
        findings: Some(Findings { damaged_blocks, undecided_blocks, files: vec!["invoice".to_owned()] }),
    });
    story.settle();
}

#[test]
fn a_damaged_primary_hands_over_and_counts_as_damaged_until_it_is_rebuilt() {
    let mut story = Story::replicated();
    compare(&mut story, Some(N2), 0);
    story.assert_serves_on(N3);
    assert_eq!(story.volume().copies.roles.confirming, Confirming::Standby(N1));
    assert!(story.problems().contains("on n2 is damaged (affected: invoice)"), "{}", story.problems());
    assert!(story.volume().orders(N2).keeps_image);
    story.host(N2).rebuilds += 1;
    story.settle();
    assert_eq!(story.problems(), "");
}

#[test]
fn a_damaged_copy_stops_confirming() {
    let mut story = Story::replicated();
    compare(&mut story, Some(N3), 0);
    story.assert_serves_on(N2);
    assert_eq!(story.volume().copies.roles.confirming, Confirming::Standby(N1));
}

#[test]
fn nothing_changes_without_a_majority() {
    let mut story = Story::replicated();
    compare(&mut story, None, 1);
    story.assert_serves_on(N2);
    assert!(story.problems().contains("no majority"), "{}", story.problems());
}

#[test]
fn no_copy_is_rebuilt_from_a_primary_that_the_kernel_has_found_corrupt() {
    let mut story = Story::replicated();
    story.host(N2).is_corrupt = true;
    story.step_servers();
    let refusal = story.refusal(role_changed(RoleChange::RebuildOrdered { node: N1 }));
    assert_eq!(refusal, volumes::REBUILD_FROM_DAMAGED.with(&[&SERVICE, &"n2"]));
    story.settle();
    story.assert_serves_on(N3);
}

#[test]
fn the_operator_chooses_between_damage_and_loss() {
    for (to, expected) in [(Some(N3), N3), (None, N1)] {
        let mut story = Story::replicated();
        story.host(N1).stuck = Some(Stuck::CatchingUp);
        compare(&mut story, Some(N3), 0);
        story.play.lose(&["n2"]);
        story.settle();
        assert_eq!(story.service_node(), None);
        assert!(story.problems().contains("To continue with the damage"), "{}", story.problems());
        story.host(N3).stuck = to.is_none().then_some(Stuck::CatchingUp);
        story.host(N1).stuck = to.is_some().then_some(Stuck::CatchingUp);
        story.order(role_changed(RoleChange::LossAccepted { to }));
        story.assert_serves_on(expected);
    }
}

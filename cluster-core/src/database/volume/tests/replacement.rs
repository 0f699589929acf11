//! Tests that a copy leaves its host only after its replacement is up to date.

use super::*;

fn two_copies(require: &str) -> Body {
    let mut spec = spec(|volume| {
        volume.copies = 2;
        volume.strict = true;
    });
    require.clone_into(&mut spec.placement.require);
    applied(spec)
}

/// The primary is on n2, and n3 confirms.
fn story() -> Story {
    let mut story = Story::new();
    story.host(N2).directory = FILES;
    story.host(N1).stuck = Some(Stuck::CatchingUp);
    story.order(two_copies("name != 'n1'"));
    story.order(two_copies(""));
    story.assert_serves_on(N2);
    story
}

fn hosts(story: &Story) -> Vec<NodeId> {
    let mut hosts: Vec<NodeId> = story.volume().copies.servers().map(|server| server.node).collect();
    hosts.sort_unstable();
    hosts
}

#[test]
fn a_drained_copy_confirms_until_its_replacement_is_complete() {
    let mut story = story();
    story.order(Body::NodeDraining { node: N3 });
    assert_eq!(hosts(&story), [N1, N2, N3]);
    assert_eq!(story.volume().copies.roles.confirming, Confirming::Standby(N3));
    story.finish_work(N1);
    assert_eq!(hosts(&story), [N1, N2]);
    assert_eq!(story.volume().copies.roles.confirming, Confirming::Standby(N1));
    assert_eq!(story.play.ledger.nodes[&N3].scheduling, Scheduling::Drained);
}

#[test]
fn an_undrain_retires_the_unfinished_copy() {
    let mut story = story();
    story.order(Body::NodeDraining { node: N3 });
    story.order(Body::NodeUndrained { node: N3 });
    assert_eq!(hosts(&story), [N2, N3]);
}

#[test]
fn a_new_placement_moves_the_primary_and_its_copy() {
    let mut story = story();
    story.order(two_copies("name != 'n2'"));
    assert_eq!(hosts(&story), [N1, N2, N3]);
    story.finish_work(N1);
    assert_eq!(hosts(&story), [N1, N3]);
    story.assert_serves_on(N3);
    assert_eq!(story.problems(), "");
}

#[test]
fn only_a_primary_without_a_confirming_copy_has_every_write_alone() {
    let mut story = Story::replicated();
    assert!(!story.volume().copies.has_every_commit_only_on(N2));
    story.host(N1).stuck = Some(Stuck::CatchingUp);
    story.play.lose(&["n3"]);
    (0..3).for_each(|_| story.settle());
    assert!(story.volume().copies.has_every_commit_only_on(N2));
}

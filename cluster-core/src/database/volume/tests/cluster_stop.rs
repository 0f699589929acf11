//! A volume during a planned power cut.

use super::*;

/// The service has exited, and the primary is told to unmount.
fn unmounting() -> Story {
    let mut story = Story::replicated();
    story.play.commit(Body::ClusterStopOrdered);
    assert!(!story.volume().copies.primary().unwrap().steps_down);
    story.play.run(3_000);
    assert_eq!(story.service_node(), None);
    assert!(story.volume().copies.primary().unwrap().steps_down);
    assert!(!story.volume().copies.workload.stopped, "the last writes need a standby");
    story
}

fn stopped() -> Story {
    let mut story = unmounting();
    story.settle();
    assert!(story.play.ledger.is_cluster_stopped());
    story
}

#[test]
fn the_same_primary_continues() {
    let mut story = stopped();
    story.order(Body::ClusterStarted);
    story.assert_serves_on(N2);
    assert!(story.volume().copies.roles.outages.spans.is_empty());
}

#[test]
fn the_confirming_standby_continues_if_the_primary_does_not_return() {
    let mut story = stopped();
    story.play.lose(&["n2"]);
    story.settle();
    story.order(Body::ClusterStarted);
    story.assert_serves_on(N3);
}

#[test]
fn a_start_during_the_unmount_mounts_the_volume_again() {
    let mut story = unmounting();
    story.order(Body::ClusterStarted);
    story.assert_serves_on(story.service_node().expect("the service is placed"));
}

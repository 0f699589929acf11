//! Whether a service has run on its volume. Only a volume that hasn't served may get a snapshot without an order.

use super::*;

fn with_backups() -> WorkloadSpec {
    let snapshots = crate::recovery::tests::data::with_data().storage.snapshots().cloned().map(Box::new);
    let storage = Storage::Volume { volume: Box::new(VolumeSpec::new(PATH, 3)), snapshots };
    WorkloadSpec { storage, ..singleton(SERVICE) }
}

#[test]
fn a_volume_whose_service_never_started_has_not_served() {
    let mut story = Story::new();
    story.host(N2).directory = FILES;
    story.play.broken.insert(SERVICE.to_owned());
    story.order(applied(with_backups()));
    story.settle();
    assert!(story.volume().is_adopted() && !story.volume().has_served());
}

#[test]
fn a_stop_leaves_a_volume_served() {
    let mut story = Story::new();
    story.host(N2).directory = FILES;
    story.order(applied(with_backups()));
    story.settle();
    story.order(Body::WorkloadStopped { name: SERVICE.to_owned() });
    story.settle();
    assert!(story.service_node().is_none() && story.volume().has_served());
}

#[test]
fn a_volume_of_level_5_is_marked_by_the_first_entry_of_level_6() {
    let mut story = Story::of(Play::of_level(5, &[""; 3]));
    story.host(N2).directory = FILES;
    story.order(applied(with_backups()));
    story.settle();
    assert!(story.volume().has_served() && !story.volume().copies.roles.volume.has_served);
    story.play.level = 6;
    story.order(Body::LevelRaised);
    story.order(Body::WorkloadStopped { name: SERVICE.to_owned() });
    assert!(story.volume().has_served());
}

//! Tests how a volume grows for a restore or an import.

use super::*;

fn asking(needs_remount: bool) -> Story {
    let mut story = Story::replicated();
    story.host(N2).usage = Some(VolumeUsage { size_bytes: GIB, used_percent: 0 });
    story.host(N2).space_request = Some(SpaceRequest { free_bytes: 2 * GIB, needs_remount });
    story
}

#[test]
fn a_request_lets_the_volume_grow_beside_its_service_and_can_be_withdrawn() {
    let mut story = asking(false);
    let service = story.service_generation();
    story.settle();
    assert_eq!(story.volume().usable_bytes(), 3 * GIB);
    assert_eq!(story.service_generation(), service);
    story.host(N2).space_request = None;
    story.settle();
    assert_eq!(story.volume().orders(N1).allocate_bytes, GIB);
}

#[test]
fn the_same_host_mounts_it_again_once_all_copies_have_the_capacity() {
    let mut story = asking(true);
    let before = story.service_generation();
    story.host(N1).stuck = Some(Stuck::Growing);
    story.settle();
    assert_eq!(story.service_generation(), before);
    story.finish_work(N1);
    story.assert_serves_on(N2);
    let after = story.service_generation();
    assert!(after > before);
    story.settle();
    assert_eq!(story.service_generation(), after, "a remount that hasn't helped isn't repeated");
    story.host(N2).space_request = None;
    story.settle();
    assert_eq!(story.volume().usable_bytes(), 3 * GIB, "the process that asked was stopped for the remount");
}

#[test]
fn a_volume_with_a_size_ignores_requests() {
    let mut story = asking(true);
    story.order(applied(spec(|volume| volume.size_bytes = Some(GIB))));
    let orders = story.volume().orders(N2);
    assert_eq!((orders.allocate_bytes, orders.grows_on_request), (GIB, false));
    assert_eq!(story.volume().copies.roles.volume.remount, None);
}

#[test]
fn a_host_that_lacks_the_space_is_known_beforehand() {
    let mut story = asking(false);
    for (node, limit) in [(N1, 9), (N2, 9), (N3, 4)] {
        story.host(node).capacity_limit_bytes = limit * GIB;
    }
    story.settle();
    assert_eq!(story.volume().host_without_room_for(2 * GIB), None);
    assert_eq!(story.volume().host_without_room_for(3 * GIB), Some(N3));
}

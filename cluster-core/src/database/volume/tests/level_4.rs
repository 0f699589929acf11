//! Tests the first start of a volume while the servers decide about it, before feature level 5.

use super::*;

#[test]
fn a_new_volume_waits_until_each_host_has_reported_its_directory() {
    let mut story = Story::of_level_4();
    story.host(N3).directory = FILES;
    story.host(N3).stuck = Some(Stuck::Starting);
    story.order(with_copies());
    story.assert_waits_with(FirstData::Unreported);
    story.finish_work(N3);
    story.assert_serves_on(N3);
}

#[test]
fn a_volume_begins_empty_if_no_host_has_files() {
    let mut story = Story::of_level_4();
    story.order(with_copies());
    story.assert_serves_on(story.service_node().unwrap());
}

#[test]
fn the_newest_of_similar_directories_is_adopted() {
    let mut story = Story::of_level_4();
    for (node, modified_s) in [(N1, 100), (N2, 300), (N3, 200)] {
        story.host(node).directory = DirectorySummary { modified_s, ..FILES };
    }
    story.order(with_copies());
    story.assert_serves_on(N2);
}

#[test]
fn the_operator_chooses_between_different_directories() {
    let mut story = Story::of_level_4();
    story.host(N1).directory = DirectorySummary { bytes: GIB, ..FILES };
    story.host(N3).directory = FILES;
    story.order(with_copies());
    story.assert_waits_with(FirstData::Ambiguous(
        story.volume().copies.nodes().filter(|node| *node != N2).collect(),
    ));
    story.order(with_copies_from("n3"));
    story.assert_serves_on(N3);
}

#[test]
fn the_directory_of_a_running_unit_is_adopted() {
    const UNIT: &str = "mariadb.service";
    for (found, running, origin) in [
        (FILES, vec![N3], FirstData::Directory(N3)),
        (FILES, vec![N2, N3], FirstData::Ambiguous(vec![N2, N3])),
        (DirectorySummary::default(), vec![N2, N3], FirstData::Directory(N2)),
    ] {
        let mut story = Story::of_level_4();
        story.host(N1).directory = found;
        for node in [N1, N2, N3] {
            let profile = &mut story.play.ledger.nodes.get_mut(&node).unwrap().profile;
            profile.units.insert(UNIT.to_owned(), running.contains(&node));
        }
        let mut unit = WorkloadSpec { driver: Driver::of_unit(UNIT.to_owned()), ..spec(|_| ()) };
        unit.exec.command.clear();
        story.order(applied(unit));
        assert_eq!(story.volume().origin(), Some(origin), "{:#?}", story.play.trace);
        assert!(!story.volume().orders(N3).service_is_stopped);
    }
}

#[test]
fn a_restored_ledger_needs_every_image() {
    let lost = Story::of_level_4().with_volume();
    let roles = lost.volume().copies.roles.clone().without_nodes();
    let mut story = Story { hosts: lost.hosts, ..Story::of_level_4() };
    story.play.commit(with_copies());
    story.play.ledger.workloads.get_mut(SERVERS).unwrap().roles = Some(Box::new(roles));
    let image = story.host(N1).image.take();
    story.settle();
    story.assert_waits_with(FirstData::UnknownImages);

    story.host(N1).image = image;
    story.step_servers();
    assert_eq!(story.volume().origin(), Some(FirstData::Image(N2)));
    story.settle();
    story.assert_serves_on(N2);
}

#[test]
fn a_deleted_service_resumes_with_the_image_of_its_last_primary() {
    let mut story = Story::of_level_4().with_volume();
    let system = story.system();
    story.order(moved(Some(N3)));
    story.order(deleted());
    assert!(!story.has_servers());

    story.host(N1).directory = FILES;
    story.host(N3).stuck = Some(Stuck::Starting);
    story.order(with_copies());
    story.assert_waits_with(FirstData::Unreported);
    story.finish_work(N3);
    story.assert_serves_on(N3);
    assert_eq!(story.system(), system);
}

#[test]
fn adding_copies_after_a_give_back_adopts_the_directory_again() {
    let mut story = Story::of_level_4().with_volume();
    let outdated = story.system();
    story.order(without_copies());
    story.order(with_copies());
    story.assert_serves_on(N2);
    assert_ne!(story.system(), outdated);
}

#[test]
fn images_are_not_resumed_after_a_give_back_and_a_deletion() {
    let mut story = Story::of_level_4().with_volume();
    let outdated = story.system();
    // The record of the first deletion must not apply to the second one.
    for body in [deleted(), with_copies(), without_copies(), deleted(), with_copies()] {
        story.order(body);
    }
    story.assert_waits_with(FirstData::UnknownImages);
    story.order(with_copies_from("n1"));
    story.assert_waits_with(FirstData::UnknownImages);
    story.order(with_copies_from("n2"));
    story.assert_serves_on(N2);
    assert_ne!(story.system(), outdated);
}

//! Tests how further directories are added to a running service, and removed from it.

use super::*;

fn with_also(directories: &[&str]) -> Body {
    applied(spec(|volume| volume.also = directories.iter().map(|path| (*path).to_owned()).collect()))
}

#[test]
fn the_service_stops_only_for_the_last_pass_and_starts_only_with_its_directories() {
    let mut story = Story::replicated();
    for wanted in [&["/etc/db"][..], &[]] {
        let before = story.service_generation();
        story.host(N2).stuck = Some(Stuck::FirstPass);
        story.order(with_also(wanted));
        assert_eq!(story.service_generation(), before);
        let service = &story.play.ledger.workloads[SERVICE];
        assert!(service.placed().all(|placed| service.is_outdated(placed)), "it isn't restarted in place");

        story.host(N2).stuck = Some(Stuck::LastPass);
        story.settle();
        assert_eq!(story.service_node(), None);
        assert!(story.problems().contains("data.also"), "{}", story.problems());

        story.finish_work(N2);
        story.assert_serves_on(N2);
        assert_eq!(story.volume().mounted_directories(), wanted);
    }
}

#[test]
fn another_order_of_the_same_directories_restarts_nothing() {
    let mut story = Story::replicated();
    story.order(with_also(&["/etc/db", "/etc/letsencrypt"]));
    let before = story.service_generation();
    story.order(with_also(&["/etc/letsencrypt", "/etc/db"]));
    assert_eq!(story.service_generation(), before);
}

#[test]
fn a_withdrawn_directory_costs_no_restart() {
    let mut story = Story::replicated();
    let before = story.service_generation();
    story.host(N2).stuck = Some(Stuck::FirstPass);
    story.order(with_also(&["/etc/db"]));
    story.order(with_also(&[]));
    story.finish_work(N2);
    assert_eq!(story.service_generation(), before);
}

#[test]
fn only_the_host_of_the_service_provides_a_new_directory() {
    let mut story = Story::replicated();
    story.host(N2).stuck = Some(Stuck::LastPass);
    story.order(with_also(&["/etc/db"]));
    let provides = |node| story.volume().orders(node).has_newest_directories;
    assert_eq!([N1, N2, N3].map(provides), [false, true, false]);
}

#[test]
fn a_server_of_an_earlier_release_gets_no_directories() {
    let mut story = Story::replicated();
    story.host(N1).is_of_earlier_release = true;
    story.settle();
    assert!(story.refusal(with_also(&["/etc/db"])).has(volumes::SERVER_TOO_OLD));
    story.order(applied(spec(|volume| volume.strict = true)));
}

#[test]
fn directories_of_the_system_and_overlapping_ones_are_refused() {
    let mut story = Story::new();
    for also in [
        &["/etc"][..],
        &["/etc/systemd/system"],
        &["/var/lib/holdfast/volumes"],
        &["/run/db"],
        &["etc/db"],
        &["/etc/db/../ssh"],
        &["/srv"],
        &["/srv/db/logs"],
        &["/etc/db", "/etc/db"],
        &["/etc/db/conf.d", "/etc/db"],
    ] {
        assert!(story.refusal(with_also(also)).has(volumes::INVALID_SETTING), "{also:?}");
    }
    story.order(with_also(&["/srv/db2", "/etc/db", "/etc/db.d"]));
}

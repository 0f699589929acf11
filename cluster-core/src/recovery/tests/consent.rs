//! What a person's consent to a loss covers, and when it ends.

use super::{
    super::harness::Play,
    data::with_data,
    data_moves::get_ready,
    newest_data::{MINUTE, database, report, slot},
};
use crate::ledger::{Body, Exit, LossScope, Reply, Report};

fn accept(play: &mut Play) {
    play.commit(Body::LossAccepted(LossScope::Workload("db".to_owned(), None)));
}

#[test]
fn consent_isnt_kept_for_a_later_move() {
    let (mut play, host) = database(with_data());
    let node = play.id(&host);
    play.store_fails = true;
    play.run(MINUTE);
    // `workload start --accept-loss` of what runs.
    accept(&mut play);
    play.commit(Body::WorkloadStarted { name: "db".to_owned() });
    assert_eq!(slot(&play).loss_accepted, None);
    // A drain with this flag that is taken back.
    play.commit(Body::LossAccepted(LossScope::Node(node)));
    play.commit(Body::NodeDraining { node });
    assert!(slot(&play).loss_accepted.is_some());
    play.commit(Body::NodeUndrained { node });

    play.commit(Body::NodeDraining { node });
    play.run(1_000);
    get_ready(&mut play);
    play.run(MINUTE);
    assert_eq!((play.where_is("db", 0), play.count("evicted")), (host, 0));
}

#[test]
fn only_an_instance_that_cant_start_may_begin_without_its_newest_snapshot() {
    let any_data = |play: &Play| slot(play).loss_accepted.unwrap().any_data;
    let (mut play, _) = database(with_data());
    accept(&mut play);
    assert!(!any_data(&play), "it runs");
    play.commit(Body::WorkloadStopped { name: "db".to_owned() });
    play.run(1_000);
    accept(&mut play);
    assert!(!any_data(&play), "it is stopped");

    let (mut play, host) = database(with_data());
    play.lose(&[&host]);
    play.run(10_000);
    accept(&mut play);
    assert!(!any_data(&play), "it waits for its host");

    let (mut play, _) = database(with_data());
    report(&mut play, Report::GaveUp { exit: Exit::Code(1), detail: "its snapshot isn't there".into() });
    accept(&mut play);
    assert!(any_data(&play));
}

#[test]
fn snapshots_are_forgotten_only_while_a_node_has_the_data() {
    let (mut play, _) = database(with_data());
    let gone = || Body::SnapshotsGone { workload: "db".to_owned(), index: 0 };
    let has_snapshot = |play: &Play| slot(play).backup.as_ref().unwrap().newest.is_some();
    assert_eq!((play.commit(gone()), has_snapshot(&play)), (Reply::Done, false));
    play.commit(Body::WorkloadStopped { name: "db".to_owned() });
    play.run(1_000);
    assert!(matches!(play.commit(gone()), Reply::Rejected(_)) && has_snapshot(&play));
}

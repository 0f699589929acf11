//! Scripts in which instances outlive the short lease of their node.

use super::{
    super::{
        harness::{Play, WALL, replicas, singleton},
        *,
    },
    data::with_data,
    newest_data::{MINUTE, database, moves_after, slot},
};
use crate::{
    lease::LeaseKind,
    ledger::{AgentState, Kind, MoveAfter, Placement, Reply, Report, WorkloadSpec},
};

fn placement(play: &Play, name: &str, index: u32) -> Placement {
    play.ledger.slot(name, index).unwrap().placement.clone().unwrap()
}

fn running(specs: Vec<WorkloadSpec>) -> Play {
    let mut play = Play::new(&[""; 3]);
    play.apply(specs);
    play.run(6_000);
    play
}

fn confirm_off(play: &mut Play, name: &str) {
    let node = play.id(name);
    let epoch = play.ledger.nodes[&node].death.as_ref().unwrap().epoch;
    play.commit(Body::NodeConfirmedOff { node, epoch, by: "ops".to_owned(), evidence: Vec::new() });
}

#[test]
fn each_kind_gets_its_lease() {
    let of_kind = |kind| WorkloadSpec::new("w", kind, &["/bin/serve"]);
    let with = |mut spec: WorkloadSpec, change: fn(&mut WorkloadSpec)| {
        change(&mut spec);
        spec
    };
    for (spec, lease) in [
        (of_kind(Kind::Singleton), LeaseKind::Short),
        (of_kind(Kind::Replicas), LeaseKind::None),
        (of_kind(Kind::Daemon), LeaseKind::None),
        (of_kind(Kind::Once), LeaseKind::Long),
        (of_kind(Kind::Cron), LeaseKind::Long),
        (with_data(), LeaseKind::Long),
        (moves_after(0), LeaseKind::Short),
        (with(of_kind(Kind::Replicas), |spec| spec.storage = with_data().storage), LeaseKind::Long),
        (with(of_kind(Kind::Daemon), |spec| spec.storage = with_data().storage), LeaseKind::None),
        (with(of_kind(Kind::Replicas), |spec| spec.recovery.keep_on_isolation = false), LeaseKind::Short),
        (with(with_data(), |spec| spec.recovery.move_after = MoveAfter::ConfirmedOff), LeaseKind::None),
    ] {
        assert_eq!(spec.lease(), lease, "{spec:?}");
    }
}

#[test]
fn a_wait_that_is_shorter_than_the_long_lease_is_refused() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![moves_after(59_000)]);
    assert!(play.refused[0].contains("neither 0 nor at least 1 min"), "{:?}", play.refused);
}

#[test]
fn a_database_goes_on_after_a_cut_and_is_down_only_until_then() {
    let (mut play, host) = database(with_data());
    let before = placement(&play, "db", 0);
    play.lose(&[&host]);
    play.run(20_000);
    play.return_after_cut(&host);
    let returned_at = WallTime(WALL + play.now);
    play.run(6_000);
    assert_eq!(placement(&play, "db", 0), before);
    assert_eq!(slot(&play).data.as_ref().unwrap().until, None);
    assert_eq!(play.failure("db/0").1.recovered_at, Some(returned_at));
    assert!(play.ledger.away.is_empty() && play.count("long lease revoked") == 0);
}

#[test]
fn an_accepted_loss_still_waits_for_the_long_lease() {
    let (mut play, host) = database(with_data());
    play.never_idle = true;
    let lost_at = play.now;
    play.lose(&[&host]);
    play.commit(Body::LossAccepted(LossScope::Workload("db".to_owned(), None)));
    play.run(2 * MINUTE);
    let waited = play.time_of_last("placed db/0") - lost_at;
    assert!((MINUTE..MINUTE + 2_000).contains(&waited), "{waited}");
}

#[test]
fn a_changed_file_doesnt_shorten_the_lease_of_what_runs() {
    let (mut play, host) = database(with_data());
    let lost_at = play.now;
    play.apply(vec![moves_after(0)]);
    play.lose(&[&host]);
    play.run(2 * MINUTE);
    assert!(play.time_of_last("placed db/0") >= lost_at + MINUTE);
    assert!(placement(&play, "db", 0).epoch.is_short());
}

#[test]
#[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
fn a_host_whose_keeper_renews_keeps_its_database_until_it_falls_silent() {
    let (mut play, host) = database(moves_after(MINUTE));
    let before = placement(&play, "db", 0);
    play.silence(&host);
    play.agent_is(&host, AgentState::Gone);
    play.run_with_accounts(1_000, Some(&host));
    play.declare_last_seen(1_000, &host);
    play.run_with_accounts(10 * MINUTE, Some(&host));
    assert_eq!(placement(&play, "db", 0), before);
    let silent_at = WallTime(WALL + play.now - 500);
    play.run_with_accounts(5 * MINUTE, None);
    // It wrote for ten minutes without a snapshot, which is more than it may lose.
    assert_eq!(play.where_is("db", 0), "nowhere");
    assert_eq!(slot(&play).data.as_ref().unwrap().until, Some(silent_at));
    play.run_with_accounts(3_000, Some(&host));
    assert_eq!(placement(&play, "db", 0), before);
}

#[test]
fn a_job_that_completes_while_its_host_is_away_isnt_repeated() {
    let mut play = running(vec![WorkloadSpec::new("job", Kind::Once, &["/bin/work"])]);
    let (host, Placement { node, generation, instance, .. }) =
        (play.where_is("job", 0), placement(&play, "job", 0));
    play.lose(&[&host]);
    play.run(30_000);
    let (workload, report) = ("job".to_owned(), Report::Completed);
    play.commit(Body::InstanceReported { node, workload, index: 0, generation, instance, report });
    play.run(2 * MINUTE);
    assert_eq!(play.count("placed job"), 1);
    assert!(play.ledger.slot("job", 0).unwrap().completed_at.is_some());
}

#[test]
fn a_replica_that_ran_on_stays_and_its_replacement_ends_later() {
    let mut play = running(vec![replicas("web", 2)]);
    let (host, before) = (play.where_is("web", 0), placement(&play, "web", 0));
    play.lose(&[&host]);
    play.run(1_000);
    let replacement = placement(&play, "web", 0);
    assert_ne!(replacement.node, before.node);
    play.return_after_cut(&host);
    play.run(4_000);
    assert_eq!(placement(&play, "web", 0), before);
    let surplus = &play.ledger.away["web"][0].placement;
    assert_eq!((surplus.generation, &surplus.evicted), (replacement.generation, &None));
    play.run(2_000);
    assert!(play.ledger.away.is_empty());
}

#[test]
fn a_replica_of_an_older_version_makes_way() {
    let mut play = running(vec![replicas("web", 2)]);
    let host = play.where_is("web", 0);
    play.lose(&[&host]);
    let mut newer = replicas("web", 2);
    newer.exec.command.push("--new".to_owned());
    play.apply(vec![newer]);
    play.run(20_000);
    let replacement = placement(&play, "web", 0);
    play.return_after_cut(&host);
    play.run(6_000);
    assert_eq!(placement(&play, "web", 0), replacement);
    assert!(play.ledger.away.is_empty());
}

#[test]
fn a_host_that_has_booted_gets_its_replica_back_only_for_a_better_spread() {
    for (count, returns) in [(2, false), (3, true)] {
        let mut play = running(vec![replicas("web", count)]);
        let host = play.where_is("web", 0);
        play.lose(&[&host]);
        play.run(10_000);
        play.return_of(&host);
        play.run(10_000);
        assert_eq!(play.where_is("web", 0) == host, returns, "{count} replicas");
        assert!(play.ledger.away.is_empty());
    }
}

#[test]
fn a_replica_that_was_stopped_meanwhile_doesnt_come_back() {
    let mut play = running(vec![replicas("web", 2)]);
    let (host, before) = (play.where_is("web", 0), placement(&play, "web", 0));
    play.lose(&[&host]);
    play.commit(Body::WorkloadStopped { name: "web".to_owned() });
    play.run(1_000);
    play.commit(Body::WorkloadStarted { name: "web".to_owned() });
    play.return_after_cut(&host);
    play.run(1_000);
    assert!(placement(&play, "web", 0).generation > before.generation);
    assert!(play.ledger.away.is_empty());
}

#[test]
fn a_singleton_waits_for_a_deleted_replica_with_its_name_or_its_port() {
    for name in ["web", "other"] {
        let with_port = |mut spec: WorkloadSpec| {
            spec.ports.insert("http".to_owned(), 80);
            spec
        };
        let mut play = running(vec![with_port(replicas("web", 2))]);
        let host = play.where_is("web", 0);
        play.lose(&[&host]);
        play.commit(Body::WorkloadDeleted { name: "web".to_owned() });
        play.run(1_000);
        play.apply(vec![with_port(singleton(name))]);
        play.run(10 * MINUTE);
        assert_eq!(play.where_is(name, 0), "nowhere");
        confirm_off(&mut play, &host);
        play.run(1_000);
        assert_ne!(play.where_is(name, 0), "nowhere");
    }
}

#[test]
fn a_node_that_may_run_a_singleton_without_a_lease_isnt_removed() {
    let mut spec = singleton("one");
    spec.recovery.move_after = MoveAfter::ConfirmedOff;
    let mut play = running(vec![spec]);
    let host = play.where_is("one", 0);
    play.lose(&[&host]);
    let removed = play.commit(Body::NodeRemoved { node: play.id(&host), epoch: LeaseEpoch::NONE });
    assert!(
        matches!(removed, Reply::Rejected(why) if why.reason == crate::ledger::RejectionReason::NotConfirmed)
    );
}

#[test]
fn two_hosts_use_the_long_lease() {
    let mut play = Play::new(&[""; 2]);
    play.apply(vec![singleton("one")]);
    play.run(300);
    assert!(placement(&play, "one", 0).epoch.is_long());
}

#[test]
fn a_replica_of_a_living_node_without_its_lease_is_replaced() {
    let mut play = running(vec![replicas("web", 1)]);
    let before = placement(&play, "web", 0);
    let (node, epoch) = (before.node, play.ledger.nodes[&before.node].epoch);
    play.commit(Body::LeaseLost { node, epoch, last_seen_at: play.ledger.clock, evidence: Vec::new() });
    play.run(500);
    assert_ne!(placement(&play, "web", 0).node, node);
    assert_eq!(play.ledger.away_on(node).count(), 1);
}

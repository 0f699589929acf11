//! Scripts of maintenance mode.

use super::super::harness::{Play, singleton};
use crate::{
    fencing,
    ledger::{Body, Exit, Reply, Report},
};

fn in_maintenance(workload: Option<&str>) -> Play {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["chat"]);
    play.apply(vec![singleton("db")]);
    play.run(10_000);
    play.commit(Body::MaintenanceBegun { workload: workload.map(str::to_owned), for_ms: 300_000 });
    play
}

#[test]
fn a_lost_host_is_reported_and_its_workload_moves_only_after_the_expiry() {
    for scope in [Some("db"), None] {
        let mut play = in_maintenance(scope);
        play.lose(&[&play.where_is("db", 0)]);
        assert!(fencing::wanted(&play.ledger).is_empty());
        play.run(200_000);
        assert_eq!(play.node_of("db", 0), None);
        let told = play.told_to("chat");
        assert!(
            matches!(told[..], [host, voters] if host.contains("is dead") && voters.contains("voters")),
            "{told:?}"
        );
        play.run(120_000);
        assert!(!play.ledger.maintenance.covers("db") && play.node_of("db", 0).is_some());
    }
}

#[test]
fn an_instance_returns_with_its_host() {
    let mut play = in_maintenance(Some("db"));
    let host = play.where_is("db", 0);
    play.lose(&[&host]);
    play.run(20_000);
    play.return_of(&host);
    play.run(5_000);
    assert_eq!(play.where_is("db", 0), host);
}

#[test]
fn a_change_and_a_drain_wait_and_an_exit_is_no_failure() {
    let mut play = in_maintenance(Some("db"));
    let (node, version) = (play.node_of("db", 0).unwrap(), play.ledger.workloads["db"].version);
    play.report("db", 0, Report::Halted { exit: Exit::Code(0), detail: "stopped".into(), version });
    let mut changed = singleton("db");
    changed.exec.command.push("--new".into());
    play.apply(vec![changed.clone()]);
    play.commit(Body::NodeDraining { node });
    play.run(200_000);
    let placement = play.ledger.workloads["db"].placed().next().unwrap();
    assert_eq!((placement.node, placement.version), (node, version));
    assert!(play.ledger.failures.is_empty());

    play.commit(Body::MaintenanceEnded { workload: Some("db".into()), expired: None });
    play.run(10_000);
    assert_ne!(play.node_of("db", 0).unwrap(), node);
    assert_eq!(play.ledger.workloads["db"].spec, changed);
}

#[test]
fn a_late_expiry_does_not_end_a_prolonged_maintenance() {
    let mut play = in_maintenance(None);
    let expired = play.ledger.maintenance.until("db");
    play.commit(Body::MaintenanceBegun { workload: None, for_ms: 600_000 });
    play.commit(Body::MaintenanceEnded { workload: None, expired });
    assert!(matches!(play.commit(Body::WorkloadRestarted { name: "db".into() }), Reply::Rejected(_)));
}

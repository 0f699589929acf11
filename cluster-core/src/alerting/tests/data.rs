//! Scenarios: the newest data of an instance is on a host that is lost.

use super::super::*;
use crate::{
    ledger::{LossScope, WorkloadSpec},
    recovery::{
        harness::{Play, replicas},
        tests::{
            data::with_data,
            data_moves::shut_down,
            newest_data::{MINUTE, back_up, moves_after},
        },
    },
};

/// Three nodes, and a database with a snapshot. Returns the name of its host.
fn database(spec: WorkloadSpec) -> (Play, String) {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["hook"]);
    play.apply(vec![spec, replicas("web", 1)]);
    play.run(300);
    back_up(&mut play, "first");
    play.run(1_000);
    let host = play.where_is("db", 0);
    (play, host)
}

#[test]
fn an_instance_that_waits_for_its_lost_host_has_no_alert_of_its_own() {
    let (mut play, host) = database(with_data());
    play.lose(&[&host]);
    play.run(4 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
    assert_eq!(play.count(&format!("alert NodeDead: {host} is dead: db is down for up to 5 min")), 1);
    let alert = play.ledger.alerts.values().next().expect("an alert");
    assert!(alert.summary.contains(" UTC without its last "), "{}", alert.summary);
    assert!(alert.description.starts_with("To start db now: `holdfast workload start db --accept-loss`"));
    play.return_after_cut(&host);
    play.run(MINUTE);
    assert_eq!(play.where_is("db", 0), host);
    for other in ["WorkloadDown", "CrashLoop", "Unplaceable", "DataWaits", "DataLeft"] {
        assert_eq!(play.count(&format!("alert {other}")), 0, "{:#?}", play.trace);
    }
}

#[test]
fn what_an_instance_went_on_without_is_reported_until_it_is_discarded() {
    let (mut play, host) = database(moves_after(MINUTE));
    play.lose(&[&host]);
    play.run(MINUTE + 10_000);
    let left = play.ledger.slot("db", 0).expect("a slot").left.first().cloned().expect("data is left");
    let summary = format!("alert DataLeft: db went on with older data: {}", left.describe());
    assert_eq!(play.count(&summary), 1, "{:#?}", play.trace);
    let alert = play.ledger.alerts.values().find(|alert| alert.name == "DataLeft").expect("an alert");
    for command in [
        format!("holdfast backup restore db --snapshot {}", left.id()),
        format!("holdfast backup discard db {}", left.id()),
    ] {
        assert!(alert.description.contains(&command), "{}", alert.description);
    }
    assert_eq!((alert.severity, alert.labels["node"].as_str()), (crate::ledger::Severity::Critical, &*host));
    play.run(10 * MINUTE);
    assert_eq!((play.count("alert DataLeft"), play.count("ended: db")), (1, 0), "{:#?}", play.trace);
    let generation = left.generation;
    play.commit(Body::DataDiscarded { workload: "db".to_owned(), index: 0, generation });
    play.run(1_000);
    assert_eq!(play.count("ended: db has this data again, or it was discarded"), 1, "{:#?}", play.trace);
}

#[test]
fn an_instance_that_needs_a_decision_has_an_alert_that_names_the_command() {
    let (mut play, host) = database(moves_after(0));
    play.run(3 * MINUTE);
    play.lose(&[&host]);
    play.run(10 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
    let summary = format!("alert DataWaits: db doesn't run: it waits for {host}, which has its newest data");
    assert_eq!(play.count(&summary), 1, "{:#?}", play.trace);
    let alert = play.ledger.alerts.values().find(|alert| alert.name == "DataWaits").expect("an alert");
    assert!(alert.summary.contains("`holdfast workload start db --accept-loss`"), "{}", alert.summary);
    for other in ["WorkloadDown", "CrashLoop", "Unplaceable"] {
        assert_eq!(play.count(&format!("alert {other}")), 0, "{:#?}", play.trace);
    }
    play.commit(Body::LossAccepted(LossScope::Workload("db".to_owned(), None)));
    play.run(5_000);
    assert_eq!(play.count("ended: db doesn't wait for a decision"), 1, "{:#?}", play.trace);
    assert_eq!(play.count("alert DataLeft"), 1, "{:#?}", play.trace);
}

/// Then no alert about the node covers its workloads any more.
#[test]
fn a_removed_host_leaves_the_alert_about_its_data() {
    let (mut play, host) = database(moves_after(0));
    play.run(3 * MINUTE);
    play.lose(&[&host]);
    play.run(5_000);
    let node = play.id(&host);
    let epoch = play.ledger.nodes[&node].epoch;
    play.commit(Body::NodeRemoved { node, epoch });
    play.run(10 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
    assert_eq!(
        (play.count("alert DataWaits"), play.count("alert WorkloadDown")),
        (1, 0),
        "{:#?}",
        play.trace
    );
}

/// A host that shuts down is drained, so no alert is raised about it.
#[test]
fn an_instance_that_waits_for_a_host_that_has_shut_down_is_reported() {
    let (mut play, host) = database(with_data());
    play.store_fails = true;
    shut_down(&mut play, &host);
    play.lose(&[&host]);
    play.run(MINUTE);
    let summary = format!("alert DataWaits: db doesn't run: it waits for {host}, which has its newest data");
    assert_eq!((play.count(&summary), play.count("alert CrashLoop")), (1, 0), "{:#?}", play.trace);
}

//! Scenarios: what the alert about a lost node says of its services.

use super::*;

#[test]
fn services_that_are_down_are_named_first() {
    let mut play = cluster();
    play.apply(vec![replicas("api", 5)]);
    play.run(300);
    let host = play.where_is("counter", 0);
    play.deaf = (1..=5).map(NodeId).collect();
    play.lose(&[&host]);
    play.run(9_000);
    assert_eq!(play.count("alert"), 0, "the start may still succeed: {:?}", play.trace);
    play.run(2_000);
    let told = &play.told[0];
    assert!(told.contains("is dead: counter is down until it has started on "), "{told}");
    assert!(told.ends_with("; api has 4 of 5 instances up"), "{told}");
    play.return_of(&host);
    play.run(500);
    assert_eq!(play.count("; not up yet: counter"), 1, "{:?}", play.trace);
}

#[test]
fn the_cause_is_in_the_description() {
    let (mut play, host) = after_loss();
    play.run(100);
    let mut diagnosis = Box::new(ledger::Diagnosis::unknown());
    diagnosis.cause = ledger::Cause::HostLost;
    diagnosis.summary = "vanished".into();
    let failure = play.ledger.nodes[&play.id(&host)].failure.expect("it is dead");
    play.commit(Body::FailureDiagnosed { failure, diagnosis });
    play.run(5_000);
    let alert = play.ledger.alerts.values().next().expect("an alert");
    assert!(!alert.summary.contains("vanished"), "{alert:?}");
    assert!(alert.description.starts_with(&format!("Probable cause: {host} vanished")), "{alert:?}");
}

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
    assert!(told.ends_with("; api is serving with 4 of 5 instances"), "{told}");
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

#[test]
fn the_alert_about_a_sick_node_names_its_services() {
    let mut play = cluster();
    play.live.heard.insert(play.id(&play.where_is("counter", 0)), Heard::Sick);
    play.run(6_000);
    assert!(play.told[0].ends_with("; its services were up at its last report (counter)"), "{:?}", play.told);
}

#[test]
fn an_old_summary_is_sent_with_its_time() {
    let (mut play, _) = after_loss();
    play.run(5_000);
    let id = *play.ledger.alerts.keys().next().expect("an alert");
    let notice = Notice::of(&play.ledger, id, Phase::Firing, "n1", 1).expect("it fires");
    assert_eq!(notice.clone().dated_if_old(&play.ledger, id), notice);
    play.ledger.clock.0 += 60_000;
    let expected = format!("as of {} UTC: {}", crate::time::date_and_time(notice.starts_at), notice.summary);
    let reminder = notice.dated_if_old(&play.ledger, id);
    assert_eq!(reminder.summary, expected);
    assert!(reminder.is_death_without_outage());
}

#[test]
fn an_unplaceable_workload_that_stops_serving_has_a_follow_up() {
    let mut play = Play::new(&["", "", ""]);
    play.apply(vec![replicas("web", 2)]);
    play.run(300);
    let hosts = [0, 1].map(|index| play.where_is("web", index));
    play.live.heard.values_mut().for_each(|heard| *heard = Heard::Sick);
    for (host, state) in hosts.iter().zip(["is serving with 1 of 2 instances", "is down"]) {
        play.lose(&[host]);
        play.run(90_000);
        let alert = play.ledger.alerts.values().rfind(|alert| alert.name == "Unplaceable");
        assert!(alert.is_some_and(|alert| alert.summary.ends_with(state)), "{:?}", play.trace);
    }
}

#[test]
fn an_outage_during_maintenance_names_the_commands_that_end_it() {
    for (scopes, command) in [
        (&[None][..], "`holdfast maintenance off`"),
        (&[Some("counter")], "`holdfast maintenance off counter`"),
        (&[None, Some("counter")], "`holdfast maintenance off && holdfast maintenance off counter`"),
    ] {
        let mut play = cluster();
        for scope in scopes {
            play.commit(Body::MaintenanceBegun { workload: scope.map(str::to_owned), for_ms: 600_000 });
        }
        let host = play.where_is("counter", 0);
        play.lose(&[&host]);
        play.run(60_000);
        assert!(play.told.len() == 1 && play.told[0].contains(command), "{:?}", play.told);
    }
}

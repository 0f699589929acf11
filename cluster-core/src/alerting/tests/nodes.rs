//! Scenarios: living nodes that are sick, suspected or quarantined, or that have full disks or expiring certificates.

use super::super::*;
use crate::{
    membership::{Sickness, Vitals},
    recovery::{
        Heard,
        harness::{Play, singleton},
    },
};

fn cluster() -> Play {
    let mut play = Play::new(&["a", "a", "b", "b", "b", "b"]);
    play.channels(&["hook"]);
    play.run(200);
    play
}

#[test]
fn a_node_that_is_sick_for_five_seconds_causes_an_alert() {
    let mut play = cluster();
    let sick = |play: &mut Play| {
        play.live.heard.insert(NodeId(2), Heard::Sick);
        let sick = Sickness { why: "its disk is full".into(), stuck: false };
        play.live.sick.insert(NodeId(2), sick);
    };
    sick(&mut play);
    play.run(4_900);
    play.live.heard.insert(NodeId(2), Heard::Alive);
    play.run(1_000);
    sick(&mut play);
    play.run(4_900);
    assert!(play.told.is_empty(), "{:?}", play.told);
    play.run(300);
    assert_eq!(
        play.told,
        ["hook firing n2 reports that it is unfit for work: its disk is full; no service runs there"]
    );
    let alert = play.ledger.alerts.values().next().expect("an alert");
    assert_eq!((alert.labels["node"].as_str(), alert.labels["zone"].as_str()), ("n2", "a"));
    play.live.heard.insert(NodeId(2), Heard::Alive);
    play.run(500);
    assert_eq!(play.count("ended: n2 no longer reports that it is unfit for work"), 1);
}

#[test]
fn a_node_that_is_suspected_for_half_a_minute_causes_an_alert() {
    let mut play = cluster();
    play.live.heard.insert(NodeId(6), Heard::Suspect);
    play.run(29_900);
    assert!(play.told.is_empty(), "{:?}", play.told);
    play.run(300);
    assert_eq!(
        play.told,
        [
            "hook firing n6 is suspected: the leader doesn't hear it, but it isn't declared dead; no service runs there"
        ]
    );
    // A node that gossip removed isn't heard either.
    play.live.heard.remove(&NodeId(6));
    play.run(2_000);
    assert_eq!(play.count("ended"), 0);
    play.live.heard.insert(NodeId(6), Heard::Alive);
    play.run(500);
    assert_eq!(play.count("ended: the leader hears n6 again"), 1);
}

#[test]
fn a_suspect_that_is_declared_dead_causes_a_node_dead_alert() {
    let mut play = cluster();
    play.live.heard.insert(NodeId(6), Heard::Suspect);
    play.run(31_000);
    play.lose(&["n6"]);
    play.run(5_000);
    assert_eq!((play.count("alert NodeDead"), play.count("alert NodeSuspect")), (1, 1));
    assert_eq!(play.count("ended: n6"), 0, "a death resolves nothing");
}

#[test]
fn a_node_whose_agent_is_down_causes_no_suspect_alert() {
    let mut play = cluster();
    play.live.heard.insert(NodeId(6), Heard::Suspect);
    play.agent_is("n6", crate::ledger::AgentState::Stalled);
    play.run(50_000);
    assert_eq!((play.count("alert AgentDown"), play.count("alert NodeSuspect")), (1, 0));
}

#[test]
fn a_quarantined_node_has_one_alert_until_it_is_released() {
    let mut play = cluster();
    for _ in 0..3 {
        play.lose(&["n6"]);
        play.run(4_000);
        play.return_of("n6");
        play.run(4_000);
    }
    assert_eq!(play.count("alert Quarantined: n6 is given no work: it was lost 3 times within 10 min"), 1);
    play.lose(&["n6"]);
    play.run(4_000);
    play.return_of("n6");
    play.run(4_000);
    assert_eq!((play.count("alert Quarantined"), play.count("no longer quarantined")), (1, 0));
    play.tick = 500;
    play.run(11 * 60_000);
    assert_eq!(play.count("ended: n6 is no longer quarantined"), 1);
}

/// The time from when `name` is declared dead until its alert fires.
fn alerted_after(play: &mut Play, name: &str) -> u64 {
    play.lose(&[name]);
    let (declared, before) = (play.now, play.count("alert NodeDead"));
    while play.count("alert NodeDead") == before {
        play.run(100);
        assert!(play.now < declared + 100_000, "{:?}", play.trace);
    }
    play.now - declared
}

#[test]
fn a_death_that_leads_to_the_quarantine_has_its_own_alert_at_once() {
    let mut play = cluster();
    for _ in 0..3 {
        let after = alerted_after(&mut play, "n6");
        assert!(after <= 3_200, "after {after} ms");
        play.return_of("n6");
        play.run(4_000);
    }
    // From now on people know that it is unstable.
    for _ in 0..5 {
        play.lose(&["n6"]);
        play.run(40_000);
        play.return_of("n6");
        play.run(40_000);
    }
    assert_eq!(play.count("alert NodeDead"), 3, "{:?}", play.trace);
    let after = alerted_after(&mut play, "n6");
    assert!((60_000..60_200).contains(&after), "after {after} ms");
    assert_eq!(play.count("alert Quarantined"), 1);
}

#[test]
fn the_first_death_of_a_quarantined_node_has_its_alert_at_once() {
    let mut play = cluster();
    for _ in 0..3 {
        play.lose_lease("n6");
        play.run(4_000);
        play.return_of("n6");
        play.run(4_000);
    }
    assert_eq!((play.count("alert Quarantined"), play.count("alert LeaseLost")), (1, 3), "{:?}", play.trace);
    let after = alerted_after(&mut play, "n6");
    assert!(after <= 3_200, "after {after} ms");
}

fn vitals(play: &mut Play, node: u64, disk: u16, certificate_ends: Option<u64>) {
    play.live.vitals.insert(NodeId(node), Vitals { disk, certificate_ends, ..Vitals::default() });
}

#[test]
fn a_disk_that_is_full_for_five_minutes_causes_an_alert() {
    let mut play = cluster();
    play.tick = 500;
    vitals(&mut play, 3, 930, None);
    play.run(200_000);
    vitals(&mut play, 3, 899, None);
    play.run(1_000);
    vitals(&mut play, 3, 905, None);
    play.run(299_000);
    assert!(play.told.is_empty(), "{:?}", play.told);
    play.run(3_000);
    assert_eq!(play.told, ["hook firing a disk of n3 is 90 % full; no service runs there"]);
    vitals(&mut play, 3, 870, None);
    play.run(2_000);
    play.live.vitals.remove(&NodeId(3));
    play.run(2_000);
    assert_eq!(play.count("ended"), 0, "neither a little room nor unknown vitals end it");
    vitals(&mut play, 3, 869, None);
    play.run(2_000);
    assert_eq!(play.count("ended: the disks of n3 have room again"), 1);
    vitals(&mut play, 3, 880, None);
    play.run(400_000);
    assert_eq!(play.count("alert DiskFilling"), 1, "a usage below the limit raises no alert");
}

#[test]
fn a_new_leader_keeps_the_alert_of_a_disk_until_it_has_vitals() {
    let mut play = cluster();
    play.tick = 500;
    vitals(&mut play, 3, 950, None);
    play.run(302_000);
    assert_eq!(play.count("alert DiskFilling"), 1);
    play.live.vitals.clear();
    play.new_leader();
    play.run(10_000);
    assert_eq!(play.count("ended"), 0);
    vitals(&mut play, 3, 950, None);
    play.run(400_000);
    assert_eq!((play.count("alert DiskFilling"), play.count("ended")), (1, 0));
    play.lose(&["n3"]);
    play.run(4_000);
    assert_eq!(play.count("ended: n3"), 0, "a death resolves nothing");
}

#[test]
fn a_certificate_near_its_end_causes_an_alert() {
    let mut play = cluster();
    vitals(&mut play, 2, 0, Some(1_800_000_000));
    play.run(2_000);
    let text = "alert CertificateExpiring: the certificate of n2 expires on 2027-01-15 08:00 UTC";
    assert_eq!(play.count(text), 1);
    vitals(&mut play, 2, 0, None);
    play.run(2_000);
    assert_eq!(play.count("ended: n2 has a new certificate"), 1);
}

#[test]
fn an_instance_gets_time_to_start_when_its_only_node_is_back() {
    let mut play = Play::new(&["a", "b", "b"]);
    play.channels(&["hook"]);
    let mut bound = singleton("bound");
    bound.placement.require = "zone == 'a'".to_owned();
    play.apply(vec![bound]);
    play.run(500);
    play.lose(&["n1"]);
    play.run(120_000);
    play.broken.insert("bound".to_owned());
    play.return_of("n1");
    play.run(10);
    play.new_leader();
    play.run(5_000);
    assert_eq!(play.count("alert WorkloadDown"), 0, "{:?}", play.told);
    play.broken.clear();
    play.run(60_000);
    assert_ne!(play.where_is("bound", 0), "nowhere");
    assert_eq!(play.count("alert WorkloadDown"), 0, "{:?}", play.told);
}

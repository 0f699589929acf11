//! Scenarios: agents that are down while their hosts are alive, and voters that are away.

use super::super::*;
use crate::{
    diagnosis::{Sign, SignKind},
    ledger::{AgentState, Cause},
    recovery::{
        Heard,
        harness::{Play, singleton},
    },
    time::WallTime,
};

/// A cluster of five voters that runs `counter`, and the name of the host that runs it. The channel `hook` gets all
/// alerts.
fn cluster() -> (Play, String) {
    let mut play = Play::new(&[""; 5]);
    play.channels(&["hook"]);
    play.apply(vec![singleton("counter")]);
    play.run(200);
    let host = play.where_is("counter", 0);
    (play, host)
}

#[test]
fn an_agent_that_is_down_for_ten_seconds_causes_an_alert() {
    let (mut play, host) = cluster();
    play.agent_is(&host, AgentState::Stalled);
    play.run(9_900);
    assert!(play.told.is_empty());
    play.run(300);
    let summary =
        format!("{host}'s agent doesn't respond, its host answers: its instances keep running (counter)");
    assert_eq!(play.told, [format!("hook firing {summary}")]);
    let alert = play.ledger.alerts.values().next().expect("an alert");
    assert_eq!(alert.severity, crate::ledger::Severity::Warning);
    assert!(alert.description.contains("1 min in all") && alert.description.contains("n1: so it is"));
    play.agent_is(&host, AgentState::Up);
    play.run(1_000);
    assert_eq!(play.count(&format!("ended: {host}'s agent is up again")), 1);
    assert_eq!((play.told.len(), play.where_is("counter", 0)), (2, host));
}

#[test]
fn the_ten_seconds_count_from_when_the_agent_was_last_heard() {
    let (mut play, host) = cluster();
    play.run(10_000);
    // The ledger records a stalled agent only after a while, and nothing else is written meanwhile.
    play.agent_is_since(4_000, &host, AgentState::Stalled);
    play.run(5_900);
    assert!(play.told.is_empty(), "{:?}", play.told);
    play.run(300);
    assert_eq!(play.told.len(), 1, "{:?}", play.told);
}

#[test]
fn short_outages_of_an_agent_cause_no_alert() {
    let (mut play, host) = cluster();
    for _ in 0..5 {
        play.agent_is(&host, AgentState::Gone);
        play.run(6_000);
        play.agent_is(&host, AgentState::Up);
        play.run(6_000);
    }
    assert!(play.told.is_empty(), "{:?}", play.told);
}

#[test]
fn a_dead_node_has_no_agent_alert() {
    let (mut play, host) = cluster();
    play.agent_is(&host, AgentState::Gone);
    play.run(5_000);
    play.lose(&[&host]);
    play.run(20_000);
    assert_eq!((play.count("alert NodeDead"), play.count("alert AgentDown")), (1, 0));

    let (mut play, host) = cluster();
    play.agent_is(&host, AgentState::Gone);
    play.run(11_000);
    play.lose(&[&host]);
    play.run(5_000);
    assert_eq!(play.count("ended"), 0, "a death resolves nothing");
}

/// Their hosts answer, but they can't vote.
#[test]
fn a_quorum_is_at_risk_while_agents_of_voters_are_down() {
    let (mut play, _) = cluster();
    for name in ["n4", "n5"] {
        play.agent_is(name, AgentState::Gone);
    }
    play.run(9_800);
    assert_eq!(play.count("alert QuorumAtRisk"), 0, "they may be restarting");
    play.run(400);
    assert_eq!(play.count("alert QuorumAtRisk"), 1, "{:?}", play.trace);
    play.agent_is("n4", AgentState::Up);
    play.run(1_000);
    assert_eq!(play.count("ended: enough voters are online again"), 1, "{:?}", play.trace);
}

#[test]
fn a_quorum_at_risk_causes_an_alert() {
    let (mut play, _) = cluster();
    play.live.heard.insert(NodeId(4), Heard::Suspect);
    play.run(20_000);
    assert!(play.told.is_empty(), "four of five may lose one more");
    play.live.heard.insert(NodeId(5), Heard::Suspect);
    play.run(4_800);
    assert!(play.told.is_empty(), "it may be over soon");
    play.run(300);
    let risk = "hook firing 3 of 5 voters are online: if one more is lost, all singletons stop; no service is reported down";
    assert_eq!(play.told, [risk]);
    let alert = play.ledger.alerts.values().next().expect("an alert");
    assert!(alert.description.starts_with("Away: n4, n5."), "{}", alert.description);
    play.live.heard.insert(NodeId(5), Heard::Alive);
    play.run(500);
    assert_eq!(play.count("ended: enough voters are online again"), 1);
}

#[test]
fn the_alert_about_a_lost_voter_names_the_risk() {
    let mut play = Play::new(&["", "", ""]);
    play.voters_become(&[1, 2, 3]);
    play.channels(&["hook"]);
    play.lose(&["n3"]);
    play.run(50_000);
    assert_eq!(play.count("alert "), 1, "{:?}", play.trace);
    let alert = play.ledger.alerts.values().next().expect("an alert");
    let risk = "2 of 3 voters are online: if one more is lost, all singletons stop.";
    assert!(alert.name == "NodeDead" && alert.description.ends_with(risk), "{}", alert.description);
    play.run(15_000);
    assert_eq!(play.count("alert QuorumAtRisk"), 1, "no other node got the vote: {:?}", play.trace);
}

#[test]
fn a_single_voter_causes_no_alert() {
    let mut play = Play::new(&["", "", ""]);
    play.voters_become(&[1]);
    play.channels(&["hook"]);
    play.run(20_000);
    assert!(play.told.is_empty());
}

fn sign(cause: Cause, weight: u8, until: Option<WallTime>) -> Sign {
    let (subject, text) = (String::new(), "so it is".to_owned());
    Sign { kind: SignKind::Trouble, at: WallTime(1), until, cause, weight, subject, text: text.into() }
}

#[test]
fn an_alert_about_an_agent_names_the_cause() {
    let starved = || vec![sign(Cause::CpuStarved, 85, None)];
    let cases = [
        (AgentState::Gone, starved(), "agent_crashed"),
        (AgentState::Stalled, starved(), "cpu_starved"),
        (AgentState::Stalled, Vec::new(), "unknown"),
    ];
    for (state, signs, cause) in cases {
        let (mut play, host) = cluster();
        play.live.signs.insert(play.id(&host), signs);
        play.agent_is(&host, state);
        play.run(10_300);
        let alert = play.ledger.alerts.values().find(|alert| alert.name == "AgentDown").expect("an alert");
        assert_eq!(alert.labels["cause"], cause);
    }
}

#[test]
fn an_event_that_points_to_trouble_causes_an_alert() {
    // What ended after a while, and a container that reached its own limit, are no trouble of the node now.
    let at = WallTime(1);
    let cases = [(85, Some(at), 1), (85, None, 1), (85, Some(WallTime(9_000)), 0), (40, Some(at), 0)];
    for (weight, until, alerts) in cases {
        let (mut play, host) = cluster();
        play.live.signs.insert(play.id(&host), vec![sign(Cause::OutOfMemory, weight, until)]);
        play.run(2_000);
        assert_eq!(play.count("alert NodeTrouble"), alerts, "{weight} {until:?}");
    }
}

#[test]
fn packets_lost_in_a_cut_are_no_trouble_of_their_own() {
    let (mut play, host) = cluster();
    play.lose(&[&host]);
    play.run(5_000);
    play.return_after_cut(&host);
    play.live.signs.insert(play.id(&host), vec![sign(Cause::NetworkLossy, 85, None)]);
    play.run(25_000);
    assert_eq!(play.count("alert NodeTrouble"), 0);
    play.run(10_000);
    assert_eq!(play.count("alert NodeTrouble"), 1, "packets are still lost");
}

#[test]
fn the_alert_about_a_stopped_agent_announces_no_move() {
    let (mut play, host) = cluster();
    let node = play.id(&host);
    play.commit(crate::ledger::Body::AgentStops { node, session: play.ledger.nodes[&node].session });
    play.agent_is(&host, AgentState::Gone);
    play.run(11_000);
    let summary =
        format!("{host}'s agent was stopped, its host answers: its instances keep running (counter)");
    assert_eq!(play.told, [format!("hook firing {summary}")]);
    let alert = play.ledger.alerts.values().next().expect("an alert");
    assert!(alert.description.contains("moved only if its host is lost"), "{}", alert.description);
    assert_eq!(alert.labels["cause"], "planned");
}

#[test]
fn a_burst_causes_no_alert() {
    for cause in [Cause::NetworkLossy, Cause::CpuStarved] {
        let (mut play, host) = cluster();
        play.live.signs.insert(play.id(&host), vec![sign(cause, 85, None)]);
        play.run(25_000);
        assert_eq!(play.count("alert"), 0);
        play.run(6_000);
        assert_eq!(play.count(&format!("alert NodeTrouble: {host} still runs counter, but ")), 1);
    }
}

#[test]
fn the_link_of_a_node_that_was_reported_dead_has_no_alert_of_its_own() {
    let (mut play, host) = cluster();
    play.lose(&[&host]);
    play.run(5_000);
    play.return_after_cut(&host);
    // The second change is a new incident.
    for alerts in [0, 1] {
        let at = WallTime(crate::recovery::harness::WALL + play.now);
        let text = crate::text::catalogue::signs::LINK_CHANGED.with(&[&"eth0"]);
        play.live.signs.insert(play.id(&host), vec![Sign { at, text, ..sign(Cause::Partitioned, 70, None) }]);
        play.run(40_000);
        assert_eq!(play.count("alert NodeTrouble"), alerts, "{:?}", play.trace);
    }
}

#[test]
fn removing_the_missing_voters_is_no_all_clear() {
    let (mut play, _) = cluster();
    play.live.heard.extend([4, 5].map(|id| (NodeId(id), Heard::Suspect)));
    play.run(6_000);
    play.ledger.nodes.retain(|id, _| id.0 <= 2);
    let alert = play.ledger.alerts.values().next().expect("an alert");
    assert!(crate::alerting::text::ends::ended(&play.ledger, alert).ends_with("add a host"));
}

#[test]
fn removing_a_dead_voter_causes_no_alert_unless_its_vote_stays_missing() {
    let mut play = Play::new(&["", "", "", ""]);
    play.voters_become(&[1, 2, 3]);
    play.lose(&["n3"]);
    play.run(20_000);
    let node = NodeId(3);
    play.commit(Body::NodeRemoved { node, epoch: play.ledger.nodes[&node].epoch });
    for alerts in [0, 1] {
        play.run(3_000);
        assert_eq!(play.count("alert QuorumAtRisk"), alerts, "{:?}", play.trace);
    }
}

#[test]
fn a_blink_has_no_alert_and_a_flapping_link_has_one_across_a_lost_lease() {
    let (mut play, host) = cluster();
    let report = |play: &mut Play, until| {
        play.live.signs.insert(play.id(&host), vec![sign(Cause::Partitioned, 80, until)]);
        play.run(40_000);
        play.count("alert NodeTrouble")
    };
    assert_eq!(report(&mut play, Some(WallTime(1))), 0);
    assert_eq!(report(&mut play, None), 1);
    play.lose_lease(&host);
    play.run(15_000);
    play.return_of(&host);
    play.live.signs.clear();
    play.new_leader();
    play.run(2_000);
    assert_eq!(report(&mut play, None), 1, "{:?}", play.trace);
}

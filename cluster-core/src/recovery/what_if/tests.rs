//! Predictions beside what the real decisions then do in the harness.

use super::*;
use crate::{
    ledger::{AgentState, Body},
    recovery::harness::{Play, WALL, replicas, singleton},
    timing::LAN,
};
use std::collections::BTreeMap;

fn situation(play: &Play) -> Situation {
    Situation {
        ledger: copy(&play.ledger),
        live: play.live.clone(),
        voters: (1..=play.ledger.nodes.len().min(5) as u64).map(NodeId).collect(),
        timing: LAN,
        now: WallTime(WALL + play.now),
    }
}

pub(super) fn play_steps(play: &Play, steps: &[(u64, &str, Fault)]) -> Forecast {
    let steps: Vec<Step> = steps
        .iter()
        .map(|(after_ms, name, fault)| Step { after_ms: *after_ms, node: play.id(name), fault: *fault })
        .collect();
    forecast(situation(play), detection(&play.ledger, &LAN), &steps)
}

fn shop(zones: &[&str]) -> Play {
    let mut play = Play::new(zones);
    play.apply(vec![singleton("counter"), singleton("cart"), replicas("web", 3), singleton("mail")]);
    play.run(500);
    play
}

pub(super) fn places(play: &Play) -> BTreeMap<(String, u32), String> {
    let placed = play.ledger.placements();
    placed.map(|(name, index, p)| ((name.to_owned(), index), play.name(p.node))).collect()
}

/// The placements that a forecast predicts, from the present ones.
pub(super) fn predicted(play: &Play, forecast: &Forecast) -> BTreeMap<(String, u32), String> {
    let mut places = places(play);
    for one in &forecast.interruptions {
        let key = (one.workload.clone(), one.index);
        match one.placed {
            Some((node, _)) => _ = places.insert(key, play.name(node)),
            None => _ = places.remove(&key),
        }
    }
    places
}

#[test]
fn the_predicted_placements_are_those_that_follow() {
    for zones in [&["", "", ""][..], &["a", "a", "b", "b", "c"], &["a", "b", "c", "a", "b", "c", "a"]] {
        for lost in 1..=zones.len() {
            let mut play = shop(zones);
            let name = format!("n{lost}");
            let forecast = play_steps(&play, &[(0, &name, Fault::Lost)]);
            let predicted = predicted(&play, &forecast);
            assert!(forecast.complete && forecast.keeps_majority());
            play.lose(&[&name]);
            play.run(8_000);
            assert_eq!(predicted, places(&play), "{name} of {zones:?} is lost");
        }
    }
}

#[test]
fn a_prediction_changes_nothing_and_its_times_have_the_parts_of_a_recovery() {
    let play = shop(&[""; 5]);
    let (before, host) = (play.ledger.clone(), play.where_is("counter", 0));
    let forecast = play_steps(&play, &[(0, &host, Fault::Lost)]);
    assert_eq!(play.ledger, before);
    let moved = forecast.interruptions.iter().find(|one| one.workload == "counter").unwrap();
    assert!(!forecast.detection.observed && forecast.detection.ms == 1_215);
    assert_eq!(moved.declared_at, Some(1_215));
    let (_, placed_at) = moved.placed.unwrap();
    assert!((2_000..2_100).contains(&placed_at), "after the lease: {moved:?}");
    // The harness starts an instance 40 ms after its placement.
    let start = forecast.starts.iter().find(|(name, _)| name == "counter").unwrap().1;
    assert_eq!(start, Estimate { ms: 40, observed: true });
    assert_eq!(moved.away_ms(), Some(placed_at + 40));
}

#[test]
fn losing_the_majority_of_voters_moves_nothing() {
    let play = shop(&[""; 3]);
    let forecast = play_steps(&play, &[(0, "n1", Fault::Lost), (0, "n2", Fault::Lost)]);
    assert!(!forecast.keeps_majority());
    assert_eq!((forecast.voters, forecast.voters_left), (3, 1));
    assert!(forecast.outages().count() > 0);
    assert!(forecast.interruptions.iter().all(|one| one.blocked == Some(Blocked::NoMajority)));
}

#[test]
fn without_a_majority_the_singletons_of_all_nodes_stop_until_it_is_back() {
    let play = shop(&[""; 3]);
    let running = play.ledger.placements().count();
    let lost = [(0, "n1", Fault::Lost), (0, "n2", Fault::Lost)];
    let forecast = play_steps(&play, &lost);
    assert_eq!(forecast.outages().count(), running - 1, "the replica on n3 serves on");
    let back = play_steps(&play, &[lost[0], lost[1], (20_000, "n2", Fault::Back)]);
    let on_n3 = |one: &&Interruption| one.from == play.id("n3");
    assert!(back.interruptions.iter().any(|one| on_n3(&one)));
    for one in back.interruptions.iter().filter(on_n3) {
        assert!((17_000..20_000).contains(&one.away_ms().unwrap()), "from the end of the lease: {one:?}");
    }
}

#[test]
fn a_host_that_returns_without_a_majority_runs_nothing() {
    let play = shop(&[""; 5]);
    let lost = ["n1", "n2", "n3"].map(|name| (0, name, Fault::Lost));
    let mut four = lost.to_vec();
    four.extend([(0, "n4", Fault::Lost), (20_000, "n2", Fault::Back)]);
    let forecast = play_steps(&play, &four);
    assert!(forecast.interruptions.iter().all(|one| one.serves_at.is_none()), "{:?}", forecast.interruptions);
}

#[test]
fn a_host_without_its_agent_has_no_vote() {
    let mut play = shop(&[""; 3]);
    play.agent_is("n3", AgentState::Gone);
    play.run(500);
    let forecast = play_steps(&play, &[(0, "n2", Fault::Lost)]);
    assert_eq!((forecast.voters_left, forecast.keeps_majority()), (1, false));
}

#[test]
fn the_circuit_breaker_holds_back_the_moves_of_a_large_loss() {
    let mut play = Play::new(&[""; 9]);
    play.apply(vec![replicas("web", 9)]);
    play.run(500);
    let lost: Vec<(u64, &str, Fault)> = ["n6", "n7", "n8", "n9"].map(|n| (0, n, Fault::Lost)).to_vec();
    let forecast = play_steps(&play, &lost);
    assert!(forecast.keeps_majority() && forecast.circuit_breaker.is_some());
    assert_eq!(forecast.outages().count(), 4);
    assert!(forecast.outages().all(|one| one.blocked == Some(Blocked::CircuitBreaker)));
}

#[test]
fn what_fits_on_no_other_node_is_named_with_the_reasons() {
    let mut play = Play::new(&["a", "b", "b"]);
    let mut bound = singleton("bound");
    bound.placement.require = "zone == 'a'".to_owned();
    play.apply(vec![bound]);
    play.run(500);
    let forecast = play_steps(&play, &[(0, "n1", Fault::Lost)]);
    let blocked = forecast.outages().next().and_then(|one| one.blocked.clone()).unwrap();
    let Blocked::NoNode { why, nodes } = blocked else { panic!("{blocked:?}") };
    assert!(why.contains("placement.require"), "{why}");
    assert_eq!(nodes.iter().map(|(id, _)| id.0).collect::<Vec<_>>(), [2, 3]);
    // It returns with its node.
    let forecast = play_steps(&play, &[(0, "n1", Fault::Lost), (30_000, "n1", Fault::Back)]);
    assert_eq!(forecast.outages().count(), 0);
    assert!((31_000..32_000).contains(&forecast.interruptions[0].away_ms().unwrap()));
}

#[test]
fn a_drained_node_s_work_moves_as_it_does_after_the_real_order() {
    let mut play = shop(&[""; 5]);
    let host = play.where_is("counter", 0);
    let forecast = play_steps(&play, &[(0, &host, Fault::Drained)]);
    let predicted = predicted(&play, &forecast);
    assert!(forecast.interruptions.iter().all(|one| one.planned && one.declared_at.is_none()));
    play.commit(Body::NodeDraining { node: play.id(&host) });
    play.run(5_000);
    assert_eq!(predicted, places(&play));
}

#[test]
fn a_node_that_is_back_before_it_is_declared_dead_keeps_its_work() {
    let play = shop(&[""; 5]);
    let host = play.where_is("counter", 0);
    let forecast = play_steps(&play, &[(0, &host, Fault::Lost), (500, &host, Fault::Back)]);
    assert!(forecast.interruptions.iter().all(|one| one.away_ms() == Some(500)));
    assert_eq!(predicted(&play, &forecast), places(&play));
}

#[test]
fn a_host_that_must_be_off_first_takes_longer() {
    let mut play = shop(&["", "", ""]);
    let node =
        play.ledger.placements().find(|(name, ..)| *name == "counter").map(|(_, _, p)| p.node).unwrap();
    let name = play.name(node);
    let away = |play: &Play| {
        let forecast = play_steps(play, &[(0, &name, Fault::Lost)]);
        forecast
            .interruptions
            .iter()
            .find(|one| one.workload == "counter")
            .and_then(|one| one.serves_at)
            .unwrap()
    };
    let before = away(&play);
    play.ledger.nodes.get_mut(&node).unwrap().profile.fence_required = true;
    assert!(before < 5_000 && away(&play) >= 5_000, "{before} ms, then {} ms", away(&play));
}

//! Scripts of retries, restarts and plans.

use super::super::{
    harness::{Play, replicas, singleton},
    *,
};
use crate::ledger::FailureState;

/// When `what` was placed, in milliseconds.
fn placed_at(play: &Play, what: &str) -> Vec<u64> {
    let lines = play.trace.iter().filter(|line| line.contains(&format!("placed {what}")));
    lines.filter_map(|line| line.split(' ').next()?.parse().ok()).collect()
}

#[test]
#[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
fn an_abandoned_slot_is_retried_after_growing_pauses_with_one_alert() {
    for nodes in [1, 3] {
        let mut play = Play::new(&[""; 3][..nodes]);
        play.tick = 100;
        play.never_idle = true;
        play.broken.insert("counter".to_owned());
        play.apply(vec![singleton("counter")]);
        play.run(3_600_000);
        let tries = placed_at(&play, "counter/0");
        let pauses: Vec<u64> = tries.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(pauses.is_sorted_by(|a, b| *a <= *b + 1_000), "{pauses:?}");
        assert!((15..40).contains(&tries.len()), "{pauses:?}");
        let most = u64::try_from(slot_needs::RETRY_MAX.as_millis()).unwrap();
        assert!(pauses.last().is_some_and(|last| (most..most + 2_000).contains(last)), "{pauses:?}");
        assert_eq!(play.count("alert CrashLoop"), 1);
        assert_eq!(play.ledger.failures.len(), 1);

        play.broken.clear();
        play.run(1_000_000);
        assert_ne!(play.where_is("counter", 0), "nowhere");
        assert_eq!(play.failure("counter/0").1.state, FailureState::Recovered);
        assert_eq!(play.count("ended: counter serves again"), 1, "{:?}", play.trace);
        assert!(play.refused.is_empty(), "{:?}", play.refused);
    }
}

#[test]
fn an_instance_that_fails_is_tried_on_each_node_before_it_returns_to_one() {
    for runs_for in [50, 30_000] {
        let mut play = Play::new(&["a", "a", "b", "b"]);
        play.dies_after.insert("counter".to_owned(), runs_for);
        play.apply(vec![singleton("counter")]);
        play.run(300_000);
        let places: Vec<&str> = play
            .trace
            .iter()
            .filter_map(|line| line.split_once(" placed counter/0 on "))
            .map(|(_, node)| node)
            .collect();
        assert!(places.len() >= 7, "{places:?}");
        assert_eq!(places[..4].iter().collect::<BTreeSet<_>>().len(), 4, "{places:?}");
        assert!(places.iter().zip(&places[4..]).all(|(first, again)| first == again), "{places:?}");
    }
}

#[test]
fn a_short_outage_of_a_dependency_costs_seconds() {
    let mut play = Play::new(&[""]);
    play.broken.insert("counter".to_owned());
    play.apply(vec![singleton("counter")]);
    play.run(10_000);
    play.broken.clear();
    play.run(6_000);
    assert_eq!(play.where_is("counter", 0), "n1");
}

#[test]
#[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
fn a_correction_during_a_try_does_not_wait_for_the_pause_of_earlier_tries() {
    let corrections: [fn(&mut Play); 2] = [
        |play| {
            let mut corrected = singleton("counter");
            corrected.exec.command.push("corrected".to_owned());
            play.apply(vec![corrected]);
        },
        |play| drop(play.commit(Body::WorkloadStarted { name: "counter".to_owned() })),
    ];
    for correct in corrections {
        // The try fails after 40 ms, and the leader gives it up some 40 ms later.
        for into_the_try_ms in (0..100).step_by(10) {
            let mut play = Play::new(&[""]);
            play.broken.insert("counter".to_owned());
            play.apply(vec![singleton("counter")]);
            play.run(30_000);
            while placed_at(&play, "counter/0").len() < 7 {
                play.run(10);
            }
            play.run(into_the_try_ms);
            play.broken.clear();
            correct(&mut play);

            play.run(6_000);
            assert_eq!(play.where_is("counter", 0), "n1", "{into_the_try_ms} ms: {:?}", play.trace);
            play.run(11_000);
            assert_eq!(play.failure("counter/0").1.state, FailureState::Recovered, "{into_the_try_ms} ms");
        }
    }
}

#[test]
fn a_new_leader_continues_the_pause() {
    let mut play = Play::new(&[""]);
    play.broken.insert("counter".to_owned());
    play.apply(vec![singleton("counter")]);
    play.run(4_000);
    play.new_leader();
    play.run(3_000);
    assert_eq!(placed_at(&play, "counter/0").len(), 2);
}

#[test]
fn without_migrate_a_slot_is_retried_on_its_node() {
    let mut play = Play::new(&[""; 3]);
    play.broken.insert("counter".to_owned());
    let mut stays = singleton("counter");
    stays.recovery.migrate = false;
    play.apply(vec![stays]);
    play.run(50);
    let host = play.where_is("counter", 0);
    play.run(60_000);
    let elsewhere = play.trace.iter().filter(|l| l.contains("placed") && !l.ends_with(&host)).count();
    assert!(elsewhere == 0 && placed_at(&play, "counter/0").len() > 3, "{:?}", play.trace);
}

#[test]
fn the_plan_matches_the_placements() {
    for (nodes, apart) in [(1, ""), (3, ""), (5, "z")] {
        let zones: Vec<String> = (0..nodes)
            .map(|n| if apart.is_empty() { String::new() } else { format!("z{}", n % 2) })
            .collect();
        let zones: Vec<&str> = zones.iter().map(String::as_str).collect();
        let mut play = Play::new(&zones);
        play.apply(vec![replicas("old", 2)]);
        play.run(500);
        let mut urgent = singleton("z-urgent");
        urgent.priority = 99;
        let mut specs = vec![urgent, replicas("web", 7), replicas("api", 13), replicas("old", 4)];
        specs.extend((0..30).map(|n| singleton(&format!("job-{n}"))));
        play.apply(specs);
        let planned = plan(&RecoveryView { ledger: &play.ledger, live: &play.live });
        assert_eq!(planned.len(), 1 + 7 + 13 + 2 + 30);
        play.run(5_000);
        for ((workload, index), node) in planned {
            assert_eq!(Ok(play.id(&play.where_is(&workload, index))), node, "{workload}/{index} of {nodes}");
        }
    }
}

#[test]
fn placements_do_not_wait_for_a_node_whose_starts_hang() {
    let mut play = Play::new(&["", ""]);
    play.apply((0..12).map(|n| singleton(&format!("job-{n}"))).collect());
    // n2 was given its first instances and starts none of them.
    play.run(40);
    play.silence("n2");
    play.live.heard.insert(NodeId(2), Heard::Alive);
    play.run(10_000);
    let waiting = (0..12).filter(|n| play.where_is(&format!("job-{n}"), 0) == "nowhere").count();
    assert_eq!(waiting, 0, "{:?}", play.trace);
}

#[test]
fn a_restart_moves_one_instance_at_a_time_and_spreads_them() {
    let mut play = Play::new(&[""; 3]);
    for n in [1, 2] {
        play.commit(Body::NodeDraining { node: NodeId(n) });
    }
    play.apply(vec![replicas("web", 3)]);
    play.run(500);
    for n in [1, 2] {
        play.commit(Body::NodeUndrained { node: NodeId(n) });
    }
    play.run(2_000);
    assert!((0..3).all(|index| play.where_is("web", index) == "n3"), "nothing moves by itself");
    play.commit(Body::WorkloadRestarted { name: "web".to_owned() });
    play.run(60);
    assert_eq!(play.count("evicted"), 1, "the next waits until this one serves again");
    play.run(15_000);
    let nodes: BTreeSet<String> = (0..3).map(|index| play.where_is("web", index)).collect();
    assert_eq!((nodes.len(), play.count("evicted")), (3, 3), "{:?}", play.trace);
    assert!(play.ledger.failures.is_empty());
}

//! Uncertain reports: noise, lossy nodes, one-way partitions, outdated reports and this node's own stalls kill no node.

use super::*;

#[test]
fn a_poll_decides_what_stays_between_the_watermarks() {
    // A node that loses 80 % of its packets: six of ten observers don't hear it, the others do. It stays.
    check(
        11,
        "0 lead
         1000 n1-n6: n11 host-gone
         1050 => suspected n11 by n1 n2 n3 n4 n5 n6
         1350 => ask n7 n8 n9 n10 about n11
         1360 n7 n8 n9: n11 heard
         1370 n10: n11 unheard
         2000 n1-n6: n11 well
         9000 until",
    );
    // The same, but four fifths of the observers with an opinion don't hear it. It is declared dead, without urgency.
    let bench = check(
        11,
        "0 lead
         1000 n1-n6: n11 host-gone
         1050 => suspected n11 by n1 n2 n3 n4 n5 n6
         1350 => ask n7 n8 n9 n10 about n11
         1360 n7 n8: n11 unheard
         1370 n9: n11 heard
         2350 => ask n7 n8 n9 n10 about n11
         2360 n7 n8: n11 unheard
         2370 n9: n11 heard
         3350 => ask n7 n8 n9 n10 about n11
         4350 => ask n7 n8 n9 n10 about n11
         5350 => ask n7 n8 n9 n10 about n11
         6350 => ask n7 n8 n9 n10 about n11
         7350 => ask n7 n8 n9 n10 about n11
         7700 => dead n11
         7800 dead n11
         9000 until",
    );
    let polled = |line: &Text| line.starts_with("of 4 other observers that the leader asked, ");
    assert!(bench.deaths[0][0].evidence.iter().any(polled));
}

#[test]
fn silent_observers_abstain_but_a_majority_is_required() {
    check(
        11,
        "0 lead
         1000 n1-n5: n11 host-gone
         1050 => suspected n11 by n1 n2 n3 n4 n5
         1350 => ask n6 n7 n8 n9 n10 about n11
         2000 n1-n5: n11 well
         9000 until",
    );
    check(
        11,
        "0 lead
         1000 n1-n6: n11 host-gone
         1050 => suspected n11 by n1 n2 n3 n4 n5 n6
         1350 => ask n7 n8 n9 n10 about n11
         1700 => dead n11
         1800 dead n11",
    );
}

#[test]
fn a_contested_node_is_polled_again_and_delays_no_decision() {
    check(
        11,
        "0 answering
         0 lead
         1000 n1-n5: n11 host-gone
         1050 => suspected n11 by n1 n2 n3 n4 n5
         1350 => ask n6 n7 n8 n9 n10 about n11
         2000 n1-n9: n10 host-gone
         2050 => suspected n10 by n1 n2 n3 n4 n5 n6 n7 n8 n9
         2100 => dead n10
         2350 => ask n6 n7 n8 n9 about n11
         3000 until",
    );
}

#[test]
fn observers_that_know_the_host_to_live_count_against_its_death() {
    // Five can't reach it at all, and five reach it by other ways: the network is partitioned, and no node is dead.
    check(
        11,
        "0 lead
         1000 n1-n5: n11 host-gone
         1000 n6-n10: n11 link-bad
         1050 => suspected n11 by n1 n2 n3 n4 n5
         9000 until",
    );
}

#[test]
fn a_node_that_hears_no_other_kills_none() {
    // A one-way partition: n11 hears none of the others, and they all hear it.
    check(
        11,
        "0 lead
         1000 n11: n1-n10 host-gone
         9000 until",
    );
    // Nor do two, three or five of eleven: the others answer the poll.
    for deaf in ["n10 n11", "n9-n11", "n7-n11"] {
        let mut bench = Bench::of(11);
        play(&mut bench, &format!("0 answering\n0 lead\n1000 {deaf}: n1-n6 host-gone"));
        bench.until(60_000);
        assert_eq!(dead(&bench), BTreeSet::new(), "{deaf}");
    }
}

#[test]
fn flipping_one_way_partitions_kill_only_the_unheard_node() {
    // Nine nodes don't hear n11 for a while, then n11 hears none of them, and so on.
    let mut bench = Bench::of(11);
    bench.step(Event::Leading(true));
    for round in 0..20u64 {
        let others: Vec<NodeId> = (2..=10).map(NodeId).collect();
        for &other in &others {
            bench.find(other, NodeId(11), (round % 2 == 0).then_some(Trouble::HostGone));
        }
        for &other in &others {
            bench.find(NodeId(11), other, (round % 2 == 1).then_some(Trouble::HostGone));
        }
        bench.until((round + 1) * 20_000);
    }
    assert_eq!(dead(&bench), [11].into());
}

#[test]
fn a_flapping_link_kills_no_node() {
    let mut bench = Bench::of(5);
    bench.step(Event::Leading(true));
    for round in 0..100 {
        for observer in [2, 3] {
            let trouble = (round % 2 == 0).then_some(Trouble::HostGone);
            bench.find(NodeId(observer), NodeId(5), trouble);
        }
        bench.until((round + 1) * 250);
    }
    assert!(bench.deaths.is_empty(), "{:?}", bench.said);
}

#[test]
fn a_report_that_is_not_repeated_expires() {
    // n2 reports n3 once and falls silent. n1 reports it 1.25 s later, when the report of n2 has expired.
    check(
        3,
        "0 lead
         1000 n2: n3 host-gone
         1000 mute n2
         2250 n1: n3 host-gone
         9000 until",
    );
    check(
        3,
        "0 lead
         1000 n2: n3 host-gone
         1000 mute n2
         2100 n1: n3 host-gone
         2150 => suspected n3 by n1 n2
         2200 => dead n3
         2250 dead n3",
    );
}

#[test]
fn sleep_makes_no_report_older_and_kills_no_node() {
    // The leader is stopped for 3 s just after the reports came. They still count, but only after it has processed what
    // arrived meanwhile.
    check(
        3,
        "0 lead
         1000 n1 n2: n3 host-gone
         1000 sleep 3000
         4050 n1 n2: n3 well
         9000 until",
    );
    check(
        3,
        "0 lead
         1000 n2: n3 host-gone
         1000 mute n2
         1000 sleep 3000
         4100 n1: n3 host-gone
         4700 => suspected n3 by n1 n2
         4750 => dead n3
         5000 dead n3",
    );
}

#[test]
fn reports_about_an_old_incarnation_or_from_an_old_view_are_ignored() {
    let stale = |incarnation: u64, view: u64| {
        let mut bench = Bench::of(3);
        play(&mut bench, "0 lead\n100 dead n3\n200 back n3");
        for observer in [1, 2] {
            let finding = Found {
                node: NodeId(3),
                incarnation: Incarnation(incarnation),
                trouble: Trouble::HostGone,
                silence: ms(1_000),
                suspected: ms(350),
                ended: None,
                helpers_asked: 0,
                helpers_answered: 0,
                dial: None,
            };
            let (observer, view, findings) = (NodeId(observer), ViewEpoch(view), vec![finding]);
            bench.step(Event::Report(Report { observer, view, health: 0, findings, asking: vec![] }));
        }
        bench.until(400);
        dead(&bench)
    };
    assert_eq!(stale(1, 3), [].into(), "its previous incarnation");
    assert_eq!(stale(2, 2), [].into(), "a view that doesn't show its return");
    assert_eq!(stale(2, 3), [3].into());
    assert_eq!(stale(5, 3), [3].into(), "it has refuted a suspicion since it returned");
}

#[test]
fn only_its_own_observers_count() {
    let mut bench = Bench::of(300);
    bench.step(Event::Leading(true));
    let watchers = bench.watchers(77);
    let strangers: Vec<NodeId> =
        (1..=300).map(NodeId).filter(|n| n.0 != 77 && !watchers.contains(n)).collect();
    for observer in strangers {
        bench.find(observer, NodeId(77), Some(Trouble::HostGone));
    }
    bench.until(5_000);
    assert!(bench.said.is_empty());
}

#[test]
fn a_late_copy_of_an_older_report_does_not_replace_the_newer_one() {
    let mut bench = Bench::of(3);
    play(
        &mut bench,
        "0 lead
         100 dead n3
         200 back n3
         1000 n1 n2: n3 host-gone",
    );
    let (findings, asking) = (Vec::new(), Vec::new());
    let old = Report { observer: NodeId(2), view: ViewEpoch(1), health: 0, findings, asking };
    bench.step(Event::Report(old));
    bench.until(1_200);
    assert_eq!(dead(&bench), [3].into());
}

/// 1 % of 1,000 nodes loses 80 % of its packets, so the reports by and about these nodes change at random. Only these
/// nodes may be declared dead.
#[test]
#[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
fn lossy_nodes_cause_no_death_of_others() {
    let mut bench = Bench::of(1_000);
    play(&mut bench, "0 answering\n0 lead");
    let lossy: BTreeSet<u64> = (1..=10).map(|n| n * 93).collect();
    let mut random = 42u64;
    let mut is_bad = || {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % 10 < 6
    };
    for round in 1..=100 {
        for &subject in &lossy {
            for watcher in bench.watchers(subject) {
                let (there, back) = (is_bad(), is_bad());
                bench.find(watcher, NodeId(subject), there.then_some(Trouble::HostGone));
                bench.find(NodeId(subject), watcher, back.then_some(Trouble::HostGone));
            }
        }
        bench.until(round * 400);
        assert!(dead(&bench).is_subset(&lossy), "dead: {:?}, lossy: {lossy:?}", dead(&bench));
        let gone: Vec<NodeId> = dead(&bench).into_iter().map(NodeId).collect();
        bench.change(&gone, false);
    }
}

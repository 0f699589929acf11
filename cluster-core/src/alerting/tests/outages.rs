//! Scenarios: repeated losses of the majority, and losses by reboots.

use super::*;

#[test]
fn each_outage_has_its_own_message() {
    let mut play = cluster();
    for outages in 1..=3 {
        play.run(40_000);
        let ledger::Placement { node, generation, instance, .. } =
            *play.ledger.placements().next().expect("it runs").2;
        let (workload, report) = ("counter".to_owned(), Report::Paused { ms: 30_000 });
        play.commit(Body::InstanceReported { node, workload, index: 0, generation, instance, report });
        play.run(10_000);
        assert_eq!(play.told.len(), outages, "{:?}", play.told);
    }
    play.new_leader();
    play.run(310_000);
    assert_eq!((play.count("alert QuorumLost"), play.count("ended: a majority")), (3, 3));
}

#[test]
fn a_singleton_that_was_lost_with_a_rebooted_majority_is_reported() {
    let mut play = cluster();
    play.now += 30_000;
    play.new_leader();
    play.commit(ledger::tests::majority_restored(play.ledger.clock, 25));
    for node in (1..=5).map(NodeId) {
        play.commit(ledger::tests::rebooted(&play.ledger, node));
    }
    play.run(30_000);
    assert_eq!(play.count("alert QuorumLost: counter stopped for 25 s, because"), 1, "{:?}", play.trace);
}

//! Scenarios: an instance doesn't exit when it is told to stop.

use crate::ledger::STOP_TIMEOUT_MS;
use crate::{
    ledger::Body,
    recovery::harness::{Play, replicas},
};

#[test]
fn a_stop_that_hangs_is_reported_until_the_instance_exits() {
    let stop = Body::WorkloadStopped { name: "web".to_owned() };
    let restart = Body::WorkloadRestarted { name: "web".to_owned() };
    for (order, stop_timeout_ms, reported_after_ms) in [
        (&stop, 20_000, 60_000),
        (&stop, STOP_TIMEOUT_MS, 90_000),
        (&stop, 200_000, 200_000),
        (&restart, 200_000, 60_000),
    ] {
        let mut play = Play::new(&[""; 3]);
        let mut spec = replicas("web", 1);
        spec.recovery.stop_timeout_ms = stop_timeout_ms;
        play.apply(vec![spec]);
        play.run(1_000);
        play.hangs_at_stop.insert("web".to_owned());
        play.commit(order.clone());
        play.run(reported_after_ms - 5_000);
        assert_eq!(play.count("alert SlowStop"), 0, "{:#?}", play.trace);
        play.run(20_000);
        assert_eq!(play.count("alert SlowStop: web has been stopping"), 1, "{:#?}", play.trace);
        play.new_leader();
        play.run(5_000);
        assert_eq!(play.count("ended: web"), 0, "{:#?}", play.trace);
        play.hangs_at_stop.clear();
        play.run(5_000);
        assert_eq!(play.count("ended: web is no longer stopping"), 1, "{:#?}", play.trace);
    }
}

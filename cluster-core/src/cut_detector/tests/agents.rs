//! Agents that are gone or stalled on living hosts: announced once, taken back, and dead only after `agent_timeout`.

use super::*;

#[test]
fn agent_trouble_is_announced_once_and_taken_back() {
    let bench = check(
        5,
        "0 lead
         3000 n1 n2: n5 agent-gone
         3100 n3: n5 agent-gone
         3150 => agent of n5 gone by n1 n2 n3
         3200 ledger 60000 n5=gone
         9000 n4: n5 agent-gone
         9010 n1-n3: n5 well
         9500 n4: n5 well
         9550 => agent of n5 up
         9600 ledger 60000
         20000 until",
    );
    assert!(bench.deaths.is_empty());
}

#[test]
fn most_observers_decide_between_gone_and_stalled() {
    check(
        5,
        "0 lead
         3000 n1 n2: n5 agent-stalled
         3000 n3: n5 agent-gone
         5050 => agent of n5 stalled by n1 n2 n3
         5100 ledger 60000 n5=stalled
         7000 n1 n2: n5 agent-gone
         7050 => agent of n5 gone by n1 n2 n3
         7100 ledger 60000 n5=gone
         9000 until",
    );
}

#[test]
fn a_flapping_agent_is_announced_once() {
    // Stalled for less than two seconds, it isn't announced. Well for less than two seconds, that isn't taken back.
    check(
        5,
        "0 lead
         3000 n1-n3: n5 agent-stalled
         4500 n1-n3: n5 well
         4600 n1-n3: n5 agent-stalled
         6650 => agent of n5 stalled by n1 n2 n3
         6700 ledger 60000 n5=stalled
         8000 n1-n3: n5 well
         9500 n1-n3: n5 agent-stalled
         12000 n1-n3: n5 well
         14050 => agent of n5 up
         14100 ledger 60000
         20000 until",
    );
}

#[test]
fn agent_timeout_continues_when_its_observers_change() {
    check(
        5,
        "0 lead
         2900 ledger 5000
         3000 n1-n3: n5 agent-stalled
         5050 => agent of n5 stalled by n1 n2 n3
         5100 ledger 5000 n5=stalled
         6000 n1-n3: n5 agent-stalled
         7050 => dead n5
         7100 dead n5
         9000 until",
    );
}

#[test]
fn after_agent_timeout_the_node_is_dead_and_the_evidence_says_why() {
    let bench = check(
        5,
        "0 lead
         2900 ledger 5000
         3000 n1-n3: n5 agent-stalled
         5050 => agent of n5 stalled by n1 n2 n3
         5100 ledger 5000 n5=stalled
         7050 => dead n5
         7100 dead n5
         9000 until",
    );
    assert_eq!(
        bench.deaths[0][0].evidence,
        [
            "n1 n2 n3: its host answers, but its agent doesn't; last heard 5.05 s ago",
            "that is longer than agent_timeout, 5 s",
        ]
    );
}

#[test]
fn the_death_of_its_host_is_found_without_delay() {
    check(
        5,
        "0 lead
         3000 n1-n3: n5 agent-stalled
         5050 => agent of n5 stalled by n1 n2 n3
         5100 ledger 60000 n5=stalled
         9000 n1-n3: n5 host-gone
         9050 => suspected n5 by n1 n2 n3
         9100 => dead n5
         9150 dead n5
         12000 until",
    );
}

#[test]
fn a_new_leader_takes_back_an_outdated_agent_state() {
    // n5's agent came back while no node led. This process never received a report about it.
    check(
        5,
        "0 ledger 60000 n5=gone
         1000 lead
         2600 => agent of n5 up
         2650 ledger 60000
         9000 until",
    );
    // It is still down. An observer repeats that, and nothing is taken back.
    check(
        5,
        "0 ledger 60000 n5=gone
         1000 lead
         1300 n1: n5 agent-gone
         9000 until",
    );
}

#[test]
fn a_leader_takes_back_that_its_own_agent_is_stalled_and_never_says_so() {
    check(
        5,
        "0 ledger 60000 n1=stalled
         1000 lead
         2600 => agent of n1 up
         2650 ledger 60000
         3000 n2-n4: n1 agent-stalled
         9000 until",
    );
}

#[test]
fn a_returned_node_has_a_new_agent() {
    check(
        5,
        "0 lead
         3000 n1-n3: n5 agent-gone
         3050 => agent of n5 gone by n1 n2 n3
         3100 ledger 60000 n5=gone
         4000 mute n1 n2 n3
         4000 back n5
         4000 ledger 60000
         9000 until",
    );
}

#[test]
fn a_stopped_agent_has_no_timeout_but_its_host_can_die() {
    check(
        5,
        "0 lead
         3000 n1-n3: n5 agent-gone
         3050 => agent of n5 gone by n1 n2 n3
         3100 ledger 5000 n5=stopped
         30000 n1-n3: n5 host-gone
         30050 => suspected n5 by n1 n2 n3
         30100 => dead n5
         30150 dead n5
         32000 until",
    );
}

#[test]
fn the_agent_after_a_stopped_one_has_the_whole_timeout() {
    check(
        5,
        "0 lead
         3000 n1-n3: n5 agent-gone
         3050 => agent of n5 gone by n1 n2 n3
         3100 ledger 5000 n5=stopped
         30010 ledger 5000 n5=gone
         35100 => dead n5
         35150 dead n5
         37000 until",
    );
}

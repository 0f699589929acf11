//! Voters that can confirm a decision: never the nodes that it declares dead.

use super::*;

#[test]
fn the_last_two_voters_of_three_never_declare_each_other_dead() {
    // Whatever n1 finds, its decision could only be committed with the vote of n3 itself.
    check(
        3,
        "0 lead
         1000 dead n2
         2000 n1: n3 host-gone
         2050 => suspected n3 by n1
         9000 until",
    );
}

#[test]
fn a_single_voter_needs_no_other() {
    check(
        3,
        "0 voters n1
         0 lead
         1000 dead n2
         2000 n1: n3 host-gone
         2050 => suspected n3 by n1
         2100 => dead n3
         2200 dead n3
         9000 until",
    );
}

#[test]
fn two_bad_voters_of_three_kill_no_healthy_one() {
    // n1 loses most packets and n2 receives nothing; each accuses the others. Without n2 and n3 no majority is left.
    check(
        3,
        "0 lead
         1000 n1: n2 n3 host-gone
         1000 n2: n1 n3 host-gone
         1000 n3: n1 n2 host-gone
         1050 => suspected n1 by n2 n3
         1050 => suspected n2 by n1 n3
         1050 => suspected n3 by n1 n2
         9000 until",
    );
}

#[test]
fn a_leader_that_hears_no_other_voter_declares_nothing() {
    // n1 and n4 were disconnected from the others until just now, and n1 leads. Both still report what they found then.
    // n2 and n3 are alive.
    check(
        4,
        "0 lead
         1000 n1 n4: n2 host-gone
         1000 n1: n3 host-gone
         1050 => suspected n2 by n1 n4
         9000 until",
    );
    check(
        4,
        "0 lead
         1000 n1 n4: n2 host-gone
         1050 => suspected n2 by n1 n4
         1100 => dead n2
         1200 dead n2
         9000 until",
    );
}

#[test]
fn a_voter_is_kept_and_a_node_without_a_vote_is_declared() {
    check(
        5,
        "0 lead
         1000 dead n2
         2000 n1 n3 n5: n4 host-gone
         2000 n4 n5: n3 host-gone
         2050 => suspected n3 by n4 n5
         2050 => suspected n4 by n1 n3 n5
         2100 => dead n4
         2150 dead n4
         9000 until",
    );
}

#[test]
fn a_declared_voter_confirms_no_further_decision() {
    check(
        5,
        "0 lead
         1000 n1 n3 n4 n5: n2 host-gone
         1050 => suspected n2 by n1 n3 n4 n5
         1100 => dead n2
         1500 n1 n4 n5: n3 host-gone
         1550 => suspected n3 by n1 n4 n5
         1800 dead n2
         3000 until",
    );
}

#[test]
fn without_a_living_majority_no_node_is_declared_dead() {
    // n2 and n3 vote although they are dead in the view: they are just coming back.
    check(
        4,
        "0 lead
         1000 dead n2 n3
         2000 n1: n4 host-gone
         2050 => suspected n4 by n1
         4000 back n2
         4500 n2: n4 host-gone
         4550 => suspected n4 by n1 n2
         4600 => dead n4
         4650 dead n4
         9000 until",
    );
}

#[test]
fn a_joint_configuration_needs_both_majorities() {
    let script = |voters: &str, then: &str| {
        format!(
            "0 voters {voters}\n0 lead\n1000 n1-n4: n5 host-gone\n1050 => suspected n5 by n1 n2 n3 n4\n{then}"
        )
    };
    check(5, &script("n1 n2 n3 | n4 n5", "9000 until"));
    check(5, &script("n1 n2 n3 | n3 n4 n5", "1100 => dead n5\n1200 dead n5\n9000 until"));
}

#[test]
fn after_an_outage_of_the_network_a_late_node_has_time_to_return() {
    let outage = "0 lead
                  1000 n1: n2 n3 host-gone
                  5000 n1: n2 well
                  5000 n2: n3 host-gone
                  5050 => suspected n3 by n1 n2";
    check(3, &format!("{outage}\n9000 n1 n2: n3 well\n20000 until"));
    check(3, &format!("{outage}\n11100 => dead n3\n11200 dead n3\n20000 until"));
}

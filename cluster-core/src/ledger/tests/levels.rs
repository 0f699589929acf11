//! Builds of two feature levels in one cluster.

use super::*;

fn join(script: &mut Script, node: &str, feature_level: u16) -> Reply {
    let Body::NodeUp { node, profile, boot, session, incarnation, replaces, returning } =
        node_up(node, 1, None)
    else {
        unreachable!("node_up returns a NodeUp")
    };
    let profile = NodeProfile { feature_level, ..profile };
    script.propose(Body::NodeUp { node, profile, boot, session, incarnation, replaces, returning })
}

fn founded(voters: u32) -> Script {
    let mut script = Script::new();
    script.level = 1;
    let settings = Settings { voters, ..Settings::default() };
    script.ok(Body::Founded { cluster: crate::ids::ClusterId(1), name: "shop".to_owned(), settings });
    script
}

#[test]
fn a_level_is_written_once_every_living_node_can_apply_it() {
    let mut script = founded(3);
    join(&mut script, "n1", 6);
    assert_eq!(script.ledger.next_level(), 5, "the other founders may run an older build");
    join(&mut script, "n2", 6);
    join(&mut script, "n3", 5);
    assert_eq!(script.ledger.next_level(), 5);
    let refused = script.ledger.check_writable(&Body::LevelRaised).unwrap_err();
    assert!(refused.message.contains("older version of holdfast: n3;"), "{}", refused.message);
    join(&mut script, "n3", 6);
    assert_eq!(script.ledger.next_level(), 6);
    assert_eq!((script.ledger.format, script.ledger.level), (1, 0), "no entry of that level was applied yet");
}

#[test]
fn a_ledger_of_a_stopped_older_cluster_continues_at_the_oldest_level() {
    let mut script = founded(1);
    join(&mut script, "n1", 1);
    assert_eq!(script.ledger.next_level(), crate::ledger::OLDEST_LEVEL);
}

#[test]
fn a_level_in_force_stays_and_keeps_older_builds_out() {
    let mut script = founded(1);
    join(&mut script, "n1", 6);
    script.level = 6;
    script.ok(Body::LevelRaised);
    assert_eq!(
        (script.ledger.format, script.ledger.level),
        (6, 6),
        "a build of level 5 must not read this ledger"
    );
    script.level = 5;
    let Reply::Rejected(refused) = join(&mut script, "n2", 5) else { panic!("an older build joined") };
    assert_eq!(refused.reason, crate::ledger::RejectionReason::Outdated);
    assert!(refused.message.contains("n2 runs an older version"), "{}", refused.message);
    assert_eq!(script.ledger.next_level(), 6, "an entry of level 5 doesn't lower it");
}

#[test]
fn a_clock_is_set_back_only_if_it_was_far_ahead() {
    let mut script = Script::with(&["n1"]);
    script.now_ms = 200_000_000;
    script.ok(Body::LeaderElected { node: id("n1") });
    script.now_ms -= 30_000;
    script.ok(Body::LeaderElected { node: id("n1") });
    assert_eq!(script.ledger.clock, WallTime(200_000_000));
    script.now_ms = 5_000;
    script.ok(Body::LeaderElected { node: id("n1") });
    assert_eq!(script.ledger.clock, WallTime(5_000));
}

#[test]
fn attempts_by_a_clock_that_was_ahead_dont_use_up_a_rate_limit() {
    let mut script = Script::with(&["n1"]);
    script.now_ms = 200_000_000;
    script.ok(Body::LeaderElected { node: id("n1") });
    let attempts = [WallTime(4_000), WallTime(199_990_000)].into();
    script.ledger.paces.insert("sms".to_owned(), ChannelState { attempts, ..ChannelState::default() });
    script.now_ms = 100_000_000;
    script.ok(Body::LeaderElected { node: id("n1") });
    assert_eq!(script.ledger.paces["sms"].attempts, [WallTime(4_000), WallTime(99_990_000)]);
}

/// Every replica would end with a panic at this entry, again and again.
#[test]
fn an_instance_starts_that_was_placed_by_a_clock_that_was_ahead() {
    let mut script = Script::with(&["n1"]);
    script.now_ms = 200_000_000;
    script.apply(singleton("db"));
    script.place("db", 0, "n1");
    script.now_ms = 100_000_000;
    script.ok(Body::LeaderElected { node: id("n1") });
    script.report_running("db", 0);
    assert_eq!(script.placement("db", 0).started_at, Some(script.ledger.clock));
}

//! Agents that are down on living hosts, and nodes that the leader holds back.

use crate::ledger::tests::*;

fn agent(node: &str, incarnation: u64, state: AgentState, since_ms: u64) -> Body {
    Body::AgentState {
        node: id(node),
        incarnation: Incarnation(incarnation),
        state,
        since: WallTime(since_ms),
        observers: vec![id("n2")],
        evidence: vec!["n2: its host answers, but its agent's process is gone".into()],
    }
}

fn held_back(node: &str, drain: bool) -> Body {
    Body::NodeHeldBack { node: id(node), drain, evidence: vec!["it was lost 3 times within 10 min".into()] }
}

#[test]
fn an_agent_stays_down_until_it_is_reported_up() {
    let mut script = Script::with(&["n1", "n2"]);
    let view = script.ledger.view_epoch;
    script.run_singleton("db", "n1");
    script.ok(agent("n1", 1, AgentState::Gone, 400));
    assert_eq!(script.node("n1").agent.since, Some(WallTime(400)));
    assert_eq!(script.last_event(), EventType::NodeSuspected);
    assert_eq!(script.refused(agent("n1", 1, AgentState::Gone, 500)), "DUPLICATE");
    script.ok(agent("n1", 1, AgentState::Stalled, 900));
    assert_eq!(script.node("n1").agent.since, Some(WallTime(400)), "it is the same outage");
    assert_eq!(script.ledger.agents_down(), [(id("n1"), AgentState::Stalled)].into());
    script.ok(agent("n1", 1, AgentState::Up, 900));
    assert_eq!(script.node("n1").agent, AgentStatus::default());
    assert_eq!(script.last_event(), EventType::NodeBack);
    assert_eq!(script.placement("db", 0).node, id("n1"), "the instance wasn't moved");
    assert_eq!(script.ledger.view_epoch, view, "no member came or went");
}

/// Only the agent was silent. Its host answered, and the guards let the instances run.
#[test]
fn instances_run_until_their_node_is_declared_dead_because_of_its_agent() {
    for (died_at, last_seen_at, ran_until) in [(65_000, 4_100, 65_000), (30_000, 28_900, 28_900)] {
        let mut script = Script::with(&["n1", "n2"]);
        script.run_singleton("db", "n1");
        script.now_ms = 8_000;
        script.ok(agent("n1", 1, AgentState::Stalled, 4_000));
        script.now_ms = died_at;
        let seen = WallTime(last_seen_at);
        let death = Death { last_seen_at: seen, suspected_at: seen, ..script.death("n1") };
        script.ok(Body::NodesDead { deaths: vec![death] });
        let node = script.open_failure(Subject::Node(id("n1")));
        let db = script.open_failure(instance("db", 0));
        assert_eq!(script.failure(node).last_seen_at, seen);
        let failure = script.failure(db);
        assert_eq!((failure.last_seen_at, failure.detected_at), (WallTime(ran_until), WallTime(ran_until)));
    }
}

#[test]
fn a_new_incarnation_has_an_agent_that_is_up_and_ignores_old_reports() {
    let mut script = Script::with(&["n1", "n2"]);
    script.ok(agent("n1", 1, AgentState::Gone, 400));
    let Body::NodeUp { node, profile, boot, session, replaces, returning, .. } = node_up("n1", 1, None)
    else {
        panic!()
    };
    script.ok(Body::NodeUp {
        node,
        profile,
        boot,
        session,
        incarnation: Incarnation(2),
        replaces,
        returning,
    });
    assert_eq!(script.node("n1").agent.state, AgentState::Up);
    assert_eq!(script.last_event(), EventType::NodeBack);
    assert_eq!(script.refused(agent("n1", 1, AgentState::Gone, 400)), "STALE");
    script.declare_dead("n1");
    assert_eq!(script.refused(agent("n1", 2, AgentState::Gone, 400)), "NOT_ALIVE");
    assert_eq!(script.refused(agent("n9", 1, AgentState::Gone, 400)), "NOT_FOUND");
}

#[test]
fn a_quarantined_node_gets_no_placements_and_keeps_its_instances() {
    let mut script = Script::with(&["n1", "n2"]);
    script.run_singleton("db", "n1");
    script.ok(held_back("n1", false));
    assert_eq!(script.node("n1").scheduling, Scheduling::Quarantined);
    assert_eq!(script.refused(held_back("n1", false)), "NODE_NOT_ELIGIBLE");
    script.apply(singleton("web"));
    assert_eq!(script.refused(script.placed("web", 0, "n1")), "NODE_NOT_ELIGIBLE");
    assert!(script.placement("db", 0).evicted.is_none());
    script.ok(Body::NodeReleased { node: id("n1"), evidence: vec![] });
    script.place("web", 0, "n1");
    assert_eq!(script.refused(Body::NodeReleased { node: id("n1"), evidence: vec![] }), "NOT_HELD_BACK");
}

#[test]
fn an_operators_drain_replaces_a_quarantine() {
    let mut script = Script::with(&["n1", "n2"]);
    script.declare_dead("n1");
    script.ok(node_up("n1", 1, None));
    script.ok(held_back("n1", false));
    script.ok(Body::NodeDraining { node: id("n1") });
    assert_eq!(script.node("n1").scheduling, Scheduling::Drained);
    assert_eq!(script.refused(Body::NodeReleased { node: id("n1"), evidence: vec![] }), "NOT_HELD_BACK");
    assert_eq!(script.node("n1").deaths.len(), 1);
    script.ok(Body::NodeUndrained { node: id("n1") });
    assert_eq!(script.node("n1").deaths.len(), 0, "undraining clears the earlier losses");
}

#[test]
fn the_leader_may_release_a_sick_node_that_it_drained() {
    let mut script = Script::with(&["n1", "n2"]);
    script.ok(held_back("n1", true));
    assert_eq!(script.node("n1").scheduling, Scheduling::Drained, "nothing was placed there");
    script.ok(Body::NodeReleased { node: id("n1"), evidence: vec![] });
    assert_eq!(script.node("n1").scheduling, Scheduling::Eligible);
}

#[test]
fn a_lost_lease_counts_like_a_death_and_both_of_one_loss_count_once() {
    let mut script = Script::with(&["n1", "n2"]);
    for losses in 1..=3 {
        script.now_ms += 60_000;
        let (node, epoch) = (id("n1"), script.node("n1").epoch);
        script.ok(Body::LeaseLost { node, epoch, last_seen_at: WallTime(0), evidence: Vec::new() });
        assert_eq!(script.node("n1").deaths.len(), losses);
        if losses == 2 {
            script.declare_dead("n1");
            assert_eq!(script.node("n1").deaths.len(), losses, "the same loss");
        }
        script.ok(node_up("n1", 1, None));
    }
}

#[test]
fn only_the_latest_deaths_are_kept() {
    let mut script = Script::with(&["n1", "n2"]);
    for _ in 0..crate::limits::DEATHS_MAX + 3 {
        script.now_ms += 1_000;
        script.declare_dead("n1");
        script.ok(node_up("n1", 1, None));
    }
    assert_eq!(script.node("n1").deaths.len(), crate::limits::DEATHS_MAX);
    assert_eq!(script.node("n1").deaths.last(), Some(&WallTime(script.now_ms)));
}

#[test]
fn an_agent_counts_as_stopped_until_the_next_one_has_joined() {
    let mut script = Script::with(&["n1", "n2"]);
    let stops = Body::AgentStops { node: id("n1"), session: SessionId(1) };
    script.ok(stops.clone());
    // Neither its observers nor its own last change of its profile take that back.
    script.ok(agent("n1", 1, AgentState::Stalled, 400));
    script.ok(agent("n1", 1, AgentState::Up, 400));
    script.ok(node_up("n1", 1, None));
    script.ok(agent("n1", 1, AgentState::Gone, 500));
    assert_eq!(script.ledger.agents_stopped(), [id("n1")].into());

    let mut next = node_up("n1", 1, None);
    if let Body::NodeUp { session, .. } = &mut next {
        *session = SessionId(2);
    }
    script.ok(next);
    assert_eq!(script.refused(stops), "STALE", "the entry of the earlier agent comes too late");
    assert_eq!(script.ledger.agents_stopped(), [].into());
}

//! Scripts of `after`, `placement.with` and `placement.apart`.

use super::super::harness::{Play, replicas, singleton};
use crate::{
    ledger::{Body, Kind, Reply, WorkloadSpec},
    text::catalogue::relations,
};

fn after(name: &str, other: &str) -> WorkloadSpec {
    WorkloadSpec { after: vec![other.to_owned()], ..singleton(name) }
}

fn with(name: &str, other: &str) -> WorkloadSpec {
    let mut spec = singleton(name);
    spec.placement.with = Some(other.to_owned());
    spec
}

fn apart(mut spec: WorkloadSpec, other: &str) -> WorkloadSpec {
    spec.placement.apart = vec![other.to_owned()];
    spec
}

#[test]
fn after_delays_first_and_ordered_starts_but_no_recovery() {
    let mut play = Play::new(&[""; 3]);
    let job = WorkloadSpec::new("schema", Kind::Once, &["true"]);
    play.apply(vec![after("app", "db"), after("db", "schema"), job]);
    play.run(200_000);
    assert_eq!(play.count("placed"), 1, "{:?}", play.trace);
    assert!(play.ledger.alerts.is_empty());
    play.complete("schema");
    play.run(10_000);
    assert!(play.time_of("placed db") < play.time_of("placed app"));

    play.commit(Body::WorkloadStopped { name: "db".into() });
    play.run(1_000);
    play.lose(&[&play.where_is("app", 0)]);
    play.run(10_000);
    assert_eq!(play.count("placed app"), 2);

    play.commit(Body::WorkloadStopped { name: "app".into() });
    play.run(1_000);
    play.commit(Body::WorkloadStarted { name: "app".into() });
    play.run(10_000);
    assert_eq!(play.node_of("app", 0), None);
}

#[test]
fn an_update_waits_for_the_job_that_comes_before_it() {
    let mut play = Play::new(&[""; 3]);
    for (round, program) in ["one", "two"].into_iter().enumerate() {
        let mut app = after("app", "schema");
        app.exec.command = vec![program.to_owned()];
        play.apply(vec![app, WorkloadSpec::new("schema", Kind::Once, &[program])]);
        play.run(200_000);
        assert_eq!(play.count("placed app"), round);
        play.complete("schema");
        play.run(10_000);
        assert_eq!(play.count("placed app"), round + 1);
        assert_eq!(play.ledger.workloads["app"].rolled_back, None);
    }
}

#[test]
fn a_follower_goes_with_its_partner_through_moves_drains_and_losses() {
    let mut play = Play::new(&[""; 5]);
    play.apply(vec![with("backup", "db"), singleton("db")]);
    play.run(10_000);
    let steps: [fn(&mut Play); 3] = [
        |play| drop(play.commit(Body::WorkloadMoved { name: "db".into(), index: None, to: None })),
        |play| drop(play.commit(Body::NodeDraining { node: play.node_of("db", 0).unwrap() })),
        |play| play.lose(&[&play.where_is("db", 0)]),
    ];
    for step in steps {
        let before = play.node_of("db", 0).unwrap();
        step(&mut play);
        play.run(10_000);
        assert_ne!(play.node_of("db", 0).unwrap(), before);
        assert_eq!(play.node_of("backup", 0), play.node_of("db", 0));
    }
}

#[test]
fn a_partner_prefers_a_host_that_its_follower_can_use() {
    for host in ["n1", "n2", "n3"] {
        let mut play = Play::new(&[""; 3]);
        let mut follower = with("backup", "db");
        follower.placement.require = format!("name == '{host}'");
        play.apply(vec![follower, singleton("db")]);
        play.run(2_000);
        assert_eq!(play.where_is("backup", 0), host);
    }
}

#[test]
fn apart_counts_placements_of_the_same_round_in_both_directions() {
    for (declares, other) in [("a", "b"), ("b", "a")] {
        let mut play = Play::new(&[""]);
        play.apply(vec![apart(singleton(declares), other), singleton(other)]);
        play.run(5_000);
        assert_eq!(play.count("placed"), 1, "{:?}", play.trace);
    }
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![apart(replicas("web", 4), "web")]);
    play.run(5_000);
    assert_eq!(play.count("placed"), 3, "{:?}", play.trace);
}

#[test]
fn a_new_rule_stops_nothing_that_has_no_other_host() {
    let mut play = Play::new(&[""]);
    play.apply(vec![singleton("a"), singleton("b")]);
    play.run(10_000);
    play.apply(vec![apart(singleton("a"), "b")]);
    play.run(10_000);
    assert!(play.node_of("a", 0).is_some() && play.count("placed") == 2, "{:?}", play.trace);
}

#[test]
fn cycles_unknown_names_and_contradictions_are_refused() {
    let mut play = Play::new(&[""]);
    play.apply(vec![after("a", "b"), with("b", "c"), singleton("c")]);
    let mut refusal = |spec| match play.commit(Body::WorkloadsApplied { specs: vec![spec], if_version: None })
    {
        Reply::Rejected(why) => why.message,
        reply => panic!("{reply:?}"),
    };
    assert!(refusal(after("c", "a")).ends_with("c, a, b"));
    assert!(refusal(after("c", "c")).has(relations::CYCLE));
    assert!(refusal(after("c", "d")).has(relations::UNKNOWN));
    assert!(refusal(apart(singleton("c"), "b")).has(relations::WITH_AND_APART));
}

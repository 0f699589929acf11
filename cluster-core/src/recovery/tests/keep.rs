//! Scripts of changes that must keep what runs well, and of services that end by plan.

use super::super::harness::{Play, WALL, replicas, singleton};
use crate::{
    ids::Generation,
    ledger::{Body, CheckSpec, Exit, InstanceState, Kind, Probe, READY_CHECK, Report, WorkloadSpec},
    text::Text,
    time::WallTime,
};

/// The port whose check never passes.
const WRONG: u16 = 1;

fn web(kind: Kind, command: &str, port: u16) -> WorkloadSpec {
    let mut spec = WorkloadSpec { kind, ..replicas("web", if kind == Kind::Replicas { 4 } else { 1 }) };
    spec.exec.command = vec![command.to_owned()];
    spec.checks = vec![CheckSpec::new(Probe::Tcp(format!("127.0.0.1:{port}")))];
    spec.update.healthy_within_ms = 10_000;
    spec
}

fn checked(check: String, passing: bool) -> Report {
    Report::Checked { check, passing, output: Text::default(), starting: !passing, passed_ms_ago: None }
}

/// Runs with nodes that check their instances each half second. Returns the least number that served.
fn run_checked(play: &mut Play, ms: u64) -> usize {
    let mut least = usize::MAX;
    for step in 0..ms / 10 {
        play.run(10);
        let workload = &play.ledger.workloads["web"];
        let placed =
            || workload.slots.iter().filter_map(|(index, slot)| Some((*index, slot.placement.as_ref()?)));
        least = least.min(placed().filter(|(_, p)| p.serves_since(workload.spec_of(p)).is_some()).count());
        let mut passed = Vec::new();
        for (index, placement) in placed().filter(|(index, _)| step % 50 == u64::from(*index) * 10) {
            let checks = workload.spec_of(placement).checks.iter().map(|check| check.probe.to_string());
            passed.extend(
                checks.filter(|check| !check.ends_with(&format!(":{WRONG}"))).map(|check| (index, check)),
            );
        }
        passed.into_iter().for_each(|(index, check)| play.report("web", index, checked(check, true)));
    }
    least
}

fn generations(play: &Play) -> Vec<(u32, Generation)> {
    let slots = play.ledger.workloads["web"].slots.iter();
    slots.filter_map(|(index, slot)| Some((*index, slot.placement.as_ref()?.generation))).collect()
}

fn serving(spec: WorkloadSpec) -> Play {
    let mut play = Play::new(&[""; 4]);
    play.apply(vec![spec]);
    run_checked(&mut play, 8_000);
    assert_eq!(play.ledger.workloads["web"].update, None);
    play
}

#[test]
#[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
fn max_unavailable_holds_when_the_check_changes() {
    for kind in [Kind::Replicas, Kind::Daemon] {
        for (command, port, most) in
            [("v2", 81, 1), ("v2", WRONG, 1), ("v2", 81, 2), ("v1", 81, 1), ("v1", WRONG, 1)]
        {
            let mut play = serving(web(kind, "v1", 80));
            let before = generations(&play);
            let mut new = web(kind, command, port);
            new.update.max_unavailable = most;
            play.apply(vec![new]);
            let case = format!("{kind:?} {command} {port} {most}");
            assert_eq!(run_checked(&mut play, 20_000), 4 - most as usize, "{case}: {:?}", play.trace);
            let workload = &play.ledger.workloads["web"];
            assert_eq!((workload.update, workload.rolled_back.is_some()), (None, port == WRONG), "{case}");
            assert_eq!(
                generations(&play) == before,
                command == "v1",
                "{case}: only another command restarts it"
            );
            if port != WRONG {
                play.commit(Body::WorkloadRolledBack { name: "web".to_owned(), to: None, failed: None });
                assert_eq!(run_checked(&mut play, 15_000), 3, "{case}: back again");
            }
            assert_eq!(run_checked(&mut play, 100), 4, "{case}");
        }
    }
}

#[test]
fn a_new_check_stops_no_instance_that_runs_on() {
    let mut play = serving(web(Kind::Daemon, "v1", 80));
    play.apply(vec![web(Kind::Daemon, "v1", WRONG)]);
    run_checked(&mut play, 2_000);
    let workload = &play.ledger.workloads["web"];
    let placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    assert_eq!(
        placed.map(|placement| workload.tried_checks(placement).len()).collect::<Vec<_>>(),
        [1, 0, 0, 0]
    );
}

#[test]
fn a_placement_rule_moves_only_what_doesnt_fulfil_it() {
    for kind in [Kind::Singleton, Kind::Replicas, Kind::Daemon] {
        let mut play = serving(web(kind, "v1", 80));
        let (before, host) = (generations(&play), play.where_is("web", 0));
        let mut spec = web(kind, "v1", 80);
        spec.placement.require = format!("name == '{host}'");
        play.apply(vec![spec]);
        run_checked(&mut play, 12_000);
        assert_eq!(generations(&play)[0], before[0], "{kind:?}");
        assert_eq!(play.count("evicted"), before.len() - 1, "{kind:?}: {:?}", play.trace);
        assert_eq!(play.ledger.workloads["web"].update, None, "{kind:?}");
    }
}

#[test]
fn scaling_down_removes_the_least_healthy_and_scaling_up_fills_the_gap() {
    let with = |replicas| WorkloadSpec { replicas, ..web(Kind::Replicas, "v1", 80) };
    let indexes = |play: &Play| play.ledger.workloads["web"].slots.keys().copied().collect::<Vec<_>>();
    let mut play = serving(with(4));
    let mut before = generations(&play);
    let (exit, detail) = (Exit::Code(1), String::new());
    let crashed = Report::Restarting {
        exit,
        restart_in_ms: 9_000,
        restarts: 1,
        detail: detail.into(),
        lease_ended: false,
        ended_at: None,
    };
    play.report("web", 1, crashed);
    play.apply(vec![with(3)]);
    run_checked(&mut play, 2_000);
    before.remove(1);
    assert_eq!(generations(&play), before);
    assert_eq!(play.ledger.unended_failures().count(), 0);
    for (replicas, expected) in [(2, &[0, 2][..]), (5, &[0, 1, 2, 3, 4]), (1, &[0])] {
        play.apply(vec![with(replicas)]);
        run_checked(&mut play, 2_000);
        assert_eq!(indexes(&play), expected);
    }
}

#[test]
fn an_instance_serves_only_once_its_engine_calls_it_ready() {
    let mut play = serving(singleton("web"));
    play.report("web", 0, Report::Starting);
    play.report("web", 0, checked(READY_CHECK.to_owned(), false));
    start(&mut play, 0);
    assert_eq!(run_checked(&mut play, 100), 0);
    play.report("web", 0, checked(READY_CHECK.to_owned(), true));
    assert_eq!(run_checked(&mut play, 100), 1);
}

fn start(play: &mut Play, index: u32) {
    play.report(
        "web",
        index,
        Report::Running { pid: 9, started_at: WallTime(WALL + play.now), unconfined: false },
    );
}

/// The instances of this command end with exit code 0 every two seconds, and start again.
fn run_short(play: &mut Play, commands: &[&str], ms: u64) {
    for _ in 0..ms / 2_000 {
        play.run(2_000);
        for (index, _) in generations(play) {
            let workload = &play.ledger.workloads["web"];
            let placement = workload.slots[&index].placement.as_ref().unwrap();
            let command = workload.spec_of(placement).exec.command[0].as_str();
            if placement.state == InstanceState::Running && commands.contains(&command) {
                play.report("web", index, Report::Finished);
                start(play, index);
            }
        }
    }
}

fn worker(command: &str) -> WorkloadSpec {
    WorkloadSpec { checks: Vec::new(), ..web(Kind::Replicas, command, 80) }
}

#[test]
fn workers_that_end_by_plan_cause_nothing_and_can_be_changed() {
    let mut play = Play::new(&[""; 4]);
    for command in ["v1", "v2"] {
        play.apply(vec![worker(command)]);
        run_short(&mut play, &["v1", "v2"], 30_000);
        let workload = &play.ledger.workloads["web"];
        assert_eq!((workload.update, &workload.rolled_back), (None, &None), "{:?}", play.trace);
    }
    assert_eq!((play.count("evicted"), play.count("alert"), play.ledger.failures.len()), (4, 0, 0));
    assert!(play.ledger.events.len() < 50, "{}", play.ledger.events.len());
}

#[test]
fn a_change_whose_instances_end_at_once_with_exit_code_0_is_taken_back() {
    for for_good in [false, true] {
        let mut play = serving(worker("v1"));
        let mut new = worker("v2");
        new.recovery.restart_on_failure_only = for_good;
        play.apply(vec![new]);
        if for_good {
            play.run(1_000);
            play.complete("web");
        }
        run_short(&mut play, &["v2"], 20_000);
        assert!(play.ledger.workloads["web"].rolled_back.is_some(), "{:?}", play.trace);
        assert_eq!((play.count("evicted web/1"), run_checked(&mut play, 100)), (0, 4), "{:?}", play.trace);
    }
}

#[test]
fn a_service_that_has_completed_stays_ended_without_an_alert() {
    let mut spec = worker("v1");
    spec.recovery.restart_on_failure_only = true;
    let mut play = serving(spec);
    play.complete("web");
    play.run(60_000);
    assert_eq!((play.count("placed web/0"), play.count("alert")), (1, 0));
    play.commit(Body::WorkloadStarted { name: "web".to_owned() });
    play.run(1_000);
    assert_eq!(play.count("placed web/0"), 2);
}

#[test]
fn a_node_replaces_an_assigned_port_but_takes_none_that_is_given() {
    let mut play = Play::new(&[""]);
    let ports = |pairs: [(&str, u16); 3]| pairs.map(|(name, port)| (name.to_owned(), port)).into();
    play.apply(vec![WorkloadSpec {
        ports: ports([("a", 0), ("b", 0), ("fixed", 25_000)]),
        ..singleton("web")
    }]);
    play.run(1_000);
    let assigned =
        |play: &Play| play.ledger.slot("web", 0).unwrap().placement.as_ref().unwrap().ports.clone();
    let b = assigned(&play)["b"];
    play.report("web", 0, Report::Starting);
    play.report(
        "web",
        0,
        Report::PortsChosen { ports: ports([("a", 26_000), ("b", 25_000), ("fixed", 26_001)]) },
    );
    assert_eq!(assigned(&play), ports([("a", 26_000), ("b", b), ("fixed", 25_000)]));
}

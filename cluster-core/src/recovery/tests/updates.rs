//! Scripts of changes, moves and workloads that run to an end.

use super::super::{
    harness::{Play, WALL, replicas, singleton},
    *,
};
use crate::{
    ledger::{
        AgentState, Concern, CronSchedule, Examination, Exit, HostObservation, InstanceState, Kind, Report,
        WorkloadSpec,
    },
    text::{Text, ToText},
};

fn runs(command: &str, spec: WorkloadSpec) -> WorkloadSpec {
    let mut spec = spec;
    spec.exec.command = vec![command.to_owned()];
    spec
}

fn commands(play: &Play, name: &str) -> Vec<String> {
    let workload = &play.ledger.workloads[name];
    let placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    placed.map(|placement| workload.spec_of(placement).exec.command[0].clone()).collect()
}

/// The most instances that didn't run at the same time during `ms`.
fn most_away(play: &mut Play, name: &str, ms: u64) -> usize {
    let mut most = 0;
    for _ in 0..ms / 10 {
        play.run(10);
        let slots = play.ledger.workloads[name].slots.values();
        let runs = |slot: &&crate::ledger::Slot| {
            slot.placement.as_ref().is_some_and(|p| p.state == InstanceState::Running && p.evicted.is_none())
        };
        most = most.max(slots.filter(|slot| !runs(slot)).count());
    }
    most
}

#[test]
fn a_change_replaces_the_instances_as_many_at_a_time_as_allowed() {
    for at_a_time in [1, 2] {
        let mut play = Play::new(&[""; 3]);
        let mut spec = replicas("web", 4);
        spec.update.max_unavailable = at_a_time;
        play.apply(vec![spec.clone()]);
        play.run(10_000);
        assert_eq!(play.ledger.workloads["web"].update, None, "the first version is finished");
        play.apply(vec![runs("new", spec)]);
        assert_eq!(most_away(&mut play, "web", 25_000), at_a_time as usize);
        assert_eq!(commands(&play, "web"), ["new"; 4]);
        play.run(10_000);
        assert_eq!(play.ledger.workloads["web"].update, None);
        assert!(play.ledger.failures.is_empty());
    }
}

#[test]
fn a_change_that_fails_is_taken_back_and_only_one_instance_suffers() {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["pager"]);
    play.apply(vec![runs("good", replicas("web", 4))]);
    play.run(10_000);
    let before = play.ledger.workloads["web"].version;
    play.apply(vec![runs("broken", replicas("web", 4))]);
    assert_eq!(most_away(&mut play, "web", 20_000), 1);
    assert_eq!(commands(&play, "web"), ["good"; 4]);
    let workload = &play.ledger.workloads["web"];
    assert_eq!((workload.update, workload.versions.len()), (None, 3));
    assert!(workload.versions[2].note.contains(&format!("back to version {before}")), "{workload:?}");
    assert_eq!(play.count("alert UpdateRolledBack"), 1);
    play.apply(vec![runs("better", replicas("web", 4))]);
    play.run(20_000);
    assert_eq!(commands(&play, "web"), ["better"; 4]);
    assert_eq!(play.count("ended: web was changed again"), 1);
}

fn crash(play: &mut Play, restarts: u32) {
    let (exit, detail, ended_at) = (Exit::Code(1), Text::default(), None);
    let report =
        Report::Restarting { exit, restart_in_ms: 500, restarts, detail, lease_ended: false, ended_at };
    play.report("web", 0, report);
}

/// A version that has worked crashes. It crashes once more before the change has replaced it.
fn change_during_a_crash_loop(command: &str) -> Play {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![runs("old", replicas("web", 1))]);
    play.run(10_000);
    crash(&mut play, 1);
    play.run(500);
    play.report("web", 0, Report::Starting);
    play.apply(vec![runs(command, replicas("web", 1))]);
    crash(&mut play, 2);
    play.run(1_000);
    play
}

#[test]
fn the_time_to_become_healthy_begins_when_the_former_process_has_exited() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![runs("old", replicas("web", 1))]);
    play.run(10_000);
    play.apply(vec![runs("new", replicas("web", 1))]);
    play.run(1_000);
    let within = play.ledger.workloads["web"].spec.update.healthy_within_ms;
    for (report, ms) in [(Report::StopsForUpdate, 2 * within), (Report::Starting, within - 1_000)] {
        play.report("web", 0, report);
        play.run(ms);
        assert!(play.ledger.workloads["web"].rolled_back.is_none());
    }
    play.run(5_000);
    assert!(play.ledger.workloads["web"].rolled_back.is_some());
}

#[test]
fn a_fix_isnt_blamed_for_the_crashes_of_the_earlier_version() {
    let mut play = change_during_a_crash_loop("fixed");
    play.run(20_000);
    assert_eq!(commands(&play, "web"), ["fixed"]);
    let workload = &play.ledger.workloads["web"];
    assert_eq!((workload.update, &workload.rolled_back), (None, &None));
}

#[test]
fn a_fix_that_crashes_too_is_rolled_back() {
    let mut play = change_during_a_crash_loop("no better");
    crash(&mut play, 1);
    play.run(100);
    assert_eq!(commands(&play, "web"), ["no better"]);
    crash(&mut play, 2);
    play.run(1_000);
    assert_eq!(commands(&play, "web"), ["old"]);

    let mut play = change_during_a_crash_loop("broken");
    play.run(130_000);
    assert_eq!(commands(&play, "web"), ["old"]);
}

#[test]
fn without_a_good_version_a_change_isnt_taken_back() {
    let mut play = Play::new(&["", ""]);
    play.apply(vec![runs("broken", replicas("web", 1))]);
    play.run(3_000);
    play.apply(vec![runs("broken", replicas("web", 2))]);
    play.run(30_000);
    assert_eq!(play.ledger.workloads["web"].rolled_back, None);
}

#[test]
fn an_order_moves_an_instance_where_the_operator_wants_it() {
    let mut play = Play::new(&[""; 4]);
    play.apply(vec![singleton("db")]);
    play.run(300);
    let from = play.node_of("db", 0).unwrap();
    let to = play.ledger.nodes.keys().copied().find(|id| *id != from).unwrap();
    // It failed there once. The operator knows better.
    play.ledger.workloads.get_mut("db").unwrap().slots.get_mut(&0).unwrap().avoid = Some(to);
    play.commit(Body::WorkloadMoved { name: "db".to_owned(), index: None, to: Some(to) });
    play.run(300);
    assert_eq!(play.node_of("db", 0), Some(to));
    play.commit(Body::WorkloadMoved { name: "db".to_owned(), index: Some(0), to: None });
    play.run(300);
    assert_ne!(play.node_of("db", 0), Some(to));
    assert!(play.ledger.failures.is_empty() && play.refused.is_empty(), "{:?}", play.refused);
}

#[test]
fn three_replicas_on_one_port_use_three_hosts_and_come_back() {
    let mut play = Play::new(&[""; 3]);
    let mut spec = replicas("web", 3);
    spec.ports.insert("http".to_owned(), 8_080);
    play.apply(vec![spec]);
    play.run(300);
    let nodes = |play: &Play| (0..3).filter_map(|i| play.node_of("web", i)).collect::<BTreeSet<_>>();
    assert_eq!(nodes(&play).len(), 3);
    play.lose(&["n2"]);
    play.run(20_000);
    assert_eq!(nodes(&play).len(), 2, "no other host has the port free");
    let found = unplaceable(&RecoveryView { ledger: &play.ledger, live: &play.live });
    assert_eq!(found[0].why.to_text(), "no node can run it: 1 dead or left, 2 whose port 8080 is taken");
    play.return_of("n2");
    play.run(500);
    assert_eq!(nodes(&play).len(), 3, "{:?}", play.trace);
}

#[test]
fn resources_requirements_and_missing_engines_exclude_nodes() {
    let mut play = Play::new(&["a", "b", "c"]);
    let profile = |play: &mut Play, n: u64| {
        let node = play.ledger.nodes.get_mut(&NodeId(n)).unwrap();
        (node.profile.cpu_millis, node.profile.memory_bytes) = (2_000, 4 << 30);
        node.profile.labels.insert("disk".to_owned(), if n == 2 { "ssd" } else { "hdd" }.to_owned());
    };
    (1..=3).for_each(|n| profile(&mut play, n));
    let mut db = WorkloadSpec { priority: 60, ..singleton("db") };
    db.placement.require = "labels.disk == 'ssd'".to_owned();
    db.resources.cpu_millis = 1_500;
    let mut cache = singleton("cache");
    cache.resources.cpu_millis = 1_000;
    cache.placement.require = "zone in ['b']".to_owned();
    play.apply(vec![db, cache]);
    play.run(300);
    assert_eq!((play.where_is("db", 0), play.where_is("cache", 0)), ("n2".to_owned(), "nowhere".to_owned()));
    let view = RecoveryView { ledger: &play.ledger, live: &play.live };
    let reasons: Vec<String> =
        placement::explain(&view, "cache", 0).into_iter().map(|(_, why)| why.into()).collect();
    assert!(reasons[0].contains("placement.require"), "{reasons:?}");
    assert_eq!(reasons[1], "it has 0.500 CPUs free, and the workload asks for 1.000");
}

#[test]
fn a_daemon_runs_once_on_each_node_and_a_lost_one_is_no_failure_of_its_own() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![WorkloadSpec { kind: Kind::Daemon, ..replicas("logs", 1) }]);
    play.run(300);
    let nodes = |play: &Play| play.ledger.placements().map(|(_, _, p)| p.node).collect::<BTreeSet<_>>();
    assert_eq!(nodes(&play).len(), 3);
    play.lose(&["n3"]);
    play.run(60_000);
    assert_eq!(nodes(&play).len(), 2);
    assert_eq!(play.ledger.failures.len(), 1, "only the node's");
    assert_eq!(play.count("alert Unplaceable"), 0);
    play.return_of("n3");
    play.run(300);
    assert_eq!(nodes(&play).len(), 3);
    play.commit(Body::NodeDraining { node: NodeId(1) });
    play.run(300);
    assert_eq!(nodes(&play), BTreeSet::from([NodeId(2), NodeId(3)]));
    play.commit(Body::NodeUndrained { node: NodeId(1) });
    play.run(300);
    assert_eq!((nodes(&play).len(), play.ledger.failures.len()), (3, 1));
}

#[test]
fn a_daemon_whose_nodes_agent_is_gone_causes_no_alert_of_its_own() {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["hook"]);
    play.apply(vec![WorkloadSpec { kind: Kind::Daemon, ..replicas("logs", 1) }]);
    play.run(300);
    play.agent_is("n3", AgentState::Gone);
    let (node, epoch) = (play.id("n3"), play.ledger.nodes[&play.id("n3")].epoch);
    play.commit(Body::LeaseLost { node, epoch, last_seen_at: play.ledger.clock, evidence: Vec::new() });
    play.run(40_000);
    assert_eq!(play.node_of("logs", 2), None);
    assert_eq!((play.count("alert AgentDown"), play.count("alert Unplaceable")), (1, 0), "{:?}", play.told);
}

#[test]
fn a_job_runs_until_it_has_succeeded_once() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![WorkloadSpec { kind: Kind::Once, ..singleton("import") }]);
    play.run(300);
    let first = play.where_is("import", 0);
    play.lose(&[first.as_str()]);
    play.run(55_000);
    assert_eq!(play.where_is("import", 0), "nowhere", "it may still run on its host");
    play.run(10_000);
    assert_ne!(play.where_is("import", 0), "nowhere", "it runs again");
    play.complete("import");
    play.run(10_000);
    assert_eq!(play.node_of("import", 0), None);
    assert_eq!(play.ledger.slot("import", 0).unwrap().last, InstanceState::Completed);
    play.commit(Body::WorkloadStarted { name: "import".to_owned() });
    play.run(300);
    assert_ne!(play.where_is("import", 0), "nowhere", "an operator runs it again");
}

#[test]
fn a_cron_workload_runs_at_its_times_and_never_twice_at_once() {
    for (run_missed, after_outage) in [(false, 1), (true, 2)] {
        let mut play = Play::new(&[""]);
        play.tick = 1_000;
        let (cron, timezone) = ("*/10 * * * *".to_owned(), "UTC".to_owned());
        let schedule = Some(CronSchedule { cron, timezone, run_missed });
        play.apply(vec![WorkloadSpec { kind: Kind::Cron, schedule, ..singleton("report") }]);
        play.run(300);
        assert_eq!(play.node_of("report", 0), None, "its time hasn't come");
        let placed = |play: &Play| play.count("placed report");
        play.run(600_000);
        assert_eq!(placed(&play), 1);
        play.run(600_000);
        assert_eq!(placed(&play), 1, "the run before isn't over");
        play.complete("report");
        play.run(10_000);
        assert_eq!(placed(&play), after_outage, "{:?}", play.trace);
    }
}

/// It runs for a second each time, so that it looks well for a moment.
#[test]
fn a_change_whose_instances_soon_end_harms_one_of_them() {
    for rollback in [true, false] {
        let mut play = Play::new(&[""; 4]);
        let mut spec = replicas("web", 4);
        spec.update.rollback = rollback;
        play.apply(vec![runs("good", spec.clone())]);
        play.run(10_000);
        play.apply(vec![runs("dies", spec)]);
        assert_eq!(most_away(&mut play, "web", 40_000), 1, "{:?}", play.trace);
        let good = commands(&play, "web").iter().filter(|command| *command == "good").count();
        assert!(good >= if rollback { 4 } else { 3 }, "{good}");
    }
}

#[test]
fn new_code_is_rolled_back_only_if_it_has_not_changed_the_data() {
    let mut play = Play::new(&[""]);
    play.apply(vec![runs("good", super::data::with_data())]);
    play.run(10_000);
    play.apply(vec![runs("dies", super::data::with_data())]);
    let failing = play.ledger.workloads["db"].version;
    // The hosts of the harness run a new command only after a new placement.
    let generation = play.ledger.workloads["db"].placed().next().unwrap().generation;
    play.commit(Body::InstanceRestartOrdered { name: "db".to_owned(), generation });
    for (unchanged_by, command) in [(None, "dies"), (Some(failing - 1), "dies"), (Some(failing), "good")] {
        let mut found = Examination::default();
        if let Some(version) = unchanged_by {
            let said = HostObservation { concern: Concern::UnchangedData, text: version.to_string().into() };
            found.observations.insert("db".to_owned(), vec![said]);
        }
        play.commit(Body::HostExamined { node: NodeId(1), found });
        play.run(200_000);
        assert_eq!(play.ledger.workloads["db"].spec.exec.command, [command], "{unchanged_by:?}");
        assert!(!play.ledger.failures.is_empty());
    }
}

#[test]
fn a_new_setting_of_a_service_with_data_is_rolled_back() {
    let mut play = Play::new(&[""]);
    let good = runs("good", super::data::with_data());
    play.apply(vec![good.clone()]);
    play.run(10_000);
    let mut changed = good.clone();
    changed.exec.user = Some("stranger".to_owned());
    play.broken.insert("db".to_owned());
    play.apply(vec![changed]);
    let generation = play.ledger.workloads["db"].placed().next().unwrap().generation;
    play.commit(Body::InstanceRestartOrdered { name: "db".to_owned(), generation });
    play.run(200_000);
    assert_eq!(play.ledger.workloads["db"].spec.exec, good.exec);
}

#[test]
fn a_restart_of_one_instance_leaves_the_others_running() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![replicas("web", 3)]);
    play.run(10_000);
    let generations =
        |play: &Play| Vec::from_iter(play.ledger.workloads["web"].placed().map(|p| p.generation));
    let before = generations(&play);
    play.commit(Body::InstanceRestartOrdered { name: "web".to_owned(), generation: before[1] });
    play.run(20_000);
    let kept: Vec<bool> = generations(&play).iter().map(|generation| before.contains(generation)).collect();
    assert_eq!(kept, [true, false, true]);
}

#[test]
fn a_restart_stops_at_the_first_instance_that_doesnt_come_back() {
    let mut play = Play::new(&[""; 4]);
    play.apply(vec![replicas("web", 3)]);
    play.run(10_000);
    play.broken.insert("web".to_owned());
    play.commit(Body::WorkloadRestarted { name: "web".to_owned() });
    assert_eq!(most_away(&mut play, "web", 60_000), 1);
}

#[test]
fn a_change_that_no_node_can_run_stops_nothing_and_is_taken_back() {
    let mut play = Play::new(&["", ""]);
    (1..=2).for_each(|n| play.ledger.nodes.get_mut(&NodeId(n)).unwrap().profile.memory_bytes = 1 << 30);
    play.apply(vec![singleton("db")]);
    play.run(10_000);
    let process = |play: &Play| {
        play.ledger.slot("db", 0)?.placement.as_ref().map(|p| (p.generation, p.version, p.state))
    };
    let before = process(&play);
    let mut large = singleton("db");
    large.resources.memory_bytes = 1 << 40;
    play.apply(vec![large]);
    play.run(130_000);
    let workload = &play.ledger.workloads["db"];
    assert_eq!(process(&play), before);
    let reason = &workload.rolled_back.as_ref().expect("it was taken back").reason;
    assert!(reason.contains("2 without enough free memory"), "{reason}");
}

#[test]
fn nodes_that_are_away_dont_make_a_change_fail() {
    let mut play = Play::new(&[""; 3]);
    let daemon = WorkloadSpec { kind: Kind::Daemon, ..replicas("logs", 1) };
    play.apply(vec![runs("old", daemon.clone())]);
    play.run(10_000);
    play.commit(Body::NodeDraining { node: NodeId(3) });
    play.run(300);
    play.apply(vec![runs("new", daemon)]);
    play.run(150_000);
    assert_eq!(commands(&play, "logs"), ["new", "new"]);
    assert_eq!(
        (&play.ledger.workloads["logs"].rolled_back, &play.ledger.workloads["logs"].update),
        (&None, &None)
    );
}

#[test]
fn an_operator_goes_back_past_a_version_that_failed() {
    let mut play = Play::new(&[""; 3]);
    for command in ["first", "second", "broken"] {
        play.apply(vec![runs(command, replicas("web", 2))]);
        play.run(40_000);
    }
    assert_eq!(commands(&play, "web"), ["second"; 2]);
    play.commit(Body::WorkloadRolledBack { name: "web".to_owned(), to: None, failed: None });
    assert_eq!(play.ledger.workloads["web"].spec.exec.command, ["first"]);
}

#[test]
fn a_run_that_finds_no_node_in_time_is_missed() {
    for run_missed in [false, true] {
        let mut play = Play::new(&[""]);
        play.tick = 1_000;
        let (cron, timezone) = ("*/10 * * * *".to_owned(), "UTC".to_owned());
        let schedule = Some(CronSchedule { cron, timezone, run_missed });
        play.apply(vec![WorkloadSpec { kind: Kind::Cron, schedule, ..singleton("report") }]);
        play.commit(Body::NodeDraining { node: NodeId(1) });
        // Until two minutes after its time.
        let into = (WALL + play.now) % 600_000;
        play.run(600_000 - into + 120_000);
        play.commit(Body::NodeUndrained { node: NodeId(1) });
        play.run(10_000);
        assert_eq!(play.count("placed report"), usize::from(run_missed), "{:?}", play.trace);
    }
}

#[test]
fn instances_that_wait_for_a_drained_node_cause_no_alert() {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["pager"]);
    let mut spec = replicas("web", 3);
    spec.ports.insert("http".to_owned(), 8_080);
    play.apply(vec![spec]);
    play.run(10_000);
    play.commit(Body::NodeDraining { node: NodeId(1) });
    play.run(60_000);
    assert_eq!(play.count("alert "), 0, "{:?}", play.trace);
}

#[test]
fn a_drain_ends_an_instance_although_no_node_can_run_its_new_version() {
    let mut play = Play::new(&["a", "b"]);
    play.apply(vec![singleton("db")]);
    play.run(300);
    let mut spec = singleton("db");
    (spec.update.rollback, spec.placement.require) = (false, "zone == 'nowhere'".to_owned());
    play.apply(vec![spec]);
    play.run(10_000);
    let node = play.node_of("db", 0).expect("it runs on");
    play.commit(Body::NodeDraining { node });
    play.run(10_000);
    assert_eq!(play.node_of("db", 0), None);
}

#[test]
fn a_deleted_singleton_returns_to_its_database_also_under_another_name() {
    for name in ["db", "shop"] {
        let mut play = Play::new(&[""; 3]);
        play.apply(vec![singleton("db")]);
        play.run(10_000);
        let node = play.node_of("db", 0).unwrap();
        let said = HostObservation { concern: Concern::OnlyDatabase, text: "/srv/app.db".into() };
        let found =
            Examination { observations: [("db".to_owned(), vec![said])].into(), ..Examination::default() };
        play.commit(Body::HostExamined { node, found });
        play.commit(Body::WorkloadDeleted { name: "db".to_owned() });
        play.run(10_000);
        play.apply(vec![WorkloadSpec { name: name.to_owned(), ..singleton("db") }]);
        let home = play.ledger.workloads[name].observed_database().expect("it is kept there");
        assert_eq!((home.node, home.path.as_str()), (Some(node), "/srv/app.db"));
    }
}

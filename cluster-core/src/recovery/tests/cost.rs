//! What an entry and the leader's evaluation after it cost, counted in workloads that are read. It must depend on what
//! has changed and not on how many workloads there are.

use crate::{
    alerting::{self, Alerting},
    diagnosis::{self, Diagnoser},
    ids::NodeId,
    ledger::{
        Body, CronSchedule, Kind, WorkloadSpec, reads_of_workloads,
        tests::{Script, id, replicas},
    },
    recovery::{self, Heard, LiveView, Recovery, RecoveryView},
    time::Instant,
};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

struct Leader {
    script: Script,
    live: LiveView,
    recovery: Recovery,
    diagnoser: Diagnoser,
    alerting: Alerting,
    now_ms: u64,
}

impl Leader {
    /// A leader of three nodes with this many cron workloads, and as many singletons that serve.
    fn with(workloads: usize) -> Self {
        let mut script = Script::with(&NODES);
        let crons = (0..workloads).map(|at| cron(at, "/bin/true")).collect();
        script.ok(Body::WorkloadsApplied { specs: crons, if_version: None });
        for at in 0..workloads {
            let name = format!("service-{at}");
            script.run_singleton(&name, NODES[at % 3]);
            let version = script.ledger.workloads[&name].version;
            script.ok(Body::UpdateFinished { name, version });
        }
        let live = LiveView {
            heard: NODES.iter().map(|node| (id(node), Heard::Alive)).collect(),
            ..LiveView::default()
        };
        let alerting = Alerting::new(NodeId(1), 1, Instant::from_millis(0));
        let (recovery, diagnoser) = (Recovery::new(), Diagnoser::new());
        let mut leader = Self { script, live, recovery, diagnoser, alerting, now_ms: 0 };
        // The first evaluation reads everything.
        leader.evaluate();
        leader
    }

    fn evaluate(&mut self) {
        self.now_ms += 50;
        let (now, view) = (
            Instant::from_millis(self.now_ms),
            RecoveryView { ledger: &self.script.ledger, live: &self.live },
        );
        self.recovery.step(now, &view, recovery::Input::Tick, &mut Vec::new());
        self.diagnoser.step(now, &view, diagnosis::Input::Tick, &mut Vec::new());
        self.alerting.step(now, &view, alerting::Input::Tick, &mut Vec::new());
    }

    /// How many workloads an entry that changes `count` of them reads, together with the evaluation after it.
    fn cost_of_change(&mut self, count: usize, command: &str) -> usize {
        let before = reads_of_workloads();
        let specs = (0..count).map(|at| cron(at, command)).collect();
        self.script.ok(Body::WorkloadsApplied { specs, if_version: None });
        self.evaluate();
        reads_of_workloads() - before
    }
}

fn cron(at: usize, command: &str) -> WorkloadSpec {
    let schedule =
        CronSchedule { cron: "0 0 1 1 *".to_owned(), timezone: "UTC".to_owned(), run_missed: false };
    let spec = WorkloadSpec::new(&format!("job-{at}"), Kind::Cron, &[command]);
    WorkloadSpec { schedule: Some(schedule), ..spec }
}

#[test]
fn a_change_costs_what_it_changes() {
    let (mut small, mut large) = (Leader::with(100), Leader::with(1_000));
    for count in [1, 10, 100] {
        let cost = large.cost_of_change(count, "/bin/false");
        assert_eq!(small.cost_of_change(count, "/bin/false"), cost, "it grows with the cluster");
        assert!(cost <= 20 * count + 20, "{cost} workloads were read for a change of {count}");
    }
}

#[test]
fn instances_that_no_node_can_run_are_examined_once() {
    let mut leader = Leader::with(10);
    let mut spec = replicas("large", 1_000);
    spec.placement.require = "zone == 'none'".to_owned();
    leader.script.apply(spec);
    leader.evaluate();
    let before = reads_of_workloads();
    for _ in 0..10 {
        leader.evaluate();
    }
    let read = reads_of_workloads() - before;
    assert!(read <= 200, "{read} workloads were read although nothing has changed");
}

#[test]
fn a_quarantined_node_does_not_make_a_change_cost_more() {
    let costs = [100, 1_000].map(|workloads| {
        let mut leader = Leader::with(workloads);
        leader.script.ok(Body::NodeHeldBack { node: id("n3"), drain: false, evidence: Vec::new() });
        leader.evaluate();
        leader.cost_of_change(10, "/bin/false")
    });
    assert_eq!(costs[0], costs[1], "it grows with the cluster");
}

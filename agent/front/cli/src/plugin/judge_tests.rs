//! Tests what warns and what is critical.

use super::*;
use holdfast_proto::v1::{Diagnosis, Instance, Subject};

const VIEW: RenderContext = RenderContext { now_ms: 0, color: false };

fn status(health: Health, dead: usize) -> GetStatusResponse {
    let state = |at| if at < dead { NodeState::Dead } else { NodeState::Alive };
    let nodes = (0..5).map(|at| Node { state: state(at).into(), ..Node::default() });
    GetStatusResponse {
        cluster: "shop".into(),
        health: health.into(),
        leader: Some("n5".into()),
        reasons: if health == Health::Healthy {
            vec![]
        } else {
            vec!["Node n1 is dead.".into(), "More.".into()]
        },
        nodes: nodes.collect(),
        voters: 3,
        voters_online: 3,
        ..GetStatusResponse::default()
    }
}

fn first_line(report: &Report) -> String {
    report.render().lines().next().unwrap().to_owned()
}

#[test]
fn the_cluster_has_the_state_of_its_health() {
    let healthy = cluster(&status(Health::Healthy, 0), None);
    assert_eq!(
        first_line(&healthy),
        "HOLDFAST OK: cluster shop is healthy, 5 nodes | nodes_alive=5;;;0;5 nodes_dead=0;;;0;5 \
         voters_online=3;;;0;3 failures=0;;;0 alerts=0;;;0"
    );
    let degraded = cluster(&status(Health::Degraded, 1), None);
    assert!(
        first_line(&degraded).starts_with("HOLDFAST WARNING: cluster shop is degraded: Node n1 is dead. |")
    );
    assert_eq!(cluster(&status(Health::Critical, 1), None).state, State::Critical);
    let headless = GetStatusResponse { leader: None, ..status(Health::Healthy, 0) };
    assert_eq!(cluster(&headless, None).state, State::Critical);
    let limit: Option<Range> = Some("1".parse().unwrap());
    assert_eq!(cluster(&status(Health::Degraded, 1), limit.clone()).state, State::Warning);
    let lost = cluster(&status(Health::Degraded, 2), limit);
    assert!(first_line(&lost).starts_with("HOLDFAST CRITICAL: cluster shop is degraded, 2 nodes lost |"));
}

#[test]
fn only_a_dead_node_is_critical() {
    let state = |change: &dyn Fn(&mut Node)| {
        let mut found = Node {
            name: "n1".into(),
            state: NodeState::Alive.into(),
            agent: AgentState::Up.into(),
            scheduling: Scheduling::Eligible.into(),
            ..Node::default()
        };
        change(&mut found);
        node(&found, VIEW).state
    };
    assert_eq!(state(&|_| {}), State::Ok);
    assert_eq!(state(&|n| n.state = NodeState::Dead.into()), State::Critical);
    assert_eq!(state(&|n| n.state = NodeState::Suspect.into()), State::Warning);
    assert_eq!(state(&|n| n.state = NodeState::Left.into()), State::Unknown);
    assert_eq!(state(&|n| n.agent = AgentState::Gone.into()), State::Warning);
    assert_eq!(state(&|n| n.unreachable = Some("its disk is full".into())), State::Warning);
    assert_eq!(state(&|n| n.scheduling = Scheduling::Quarantined.into()), State::Warning);
    assert_eq!(state(&|n| n.scheduling = Scheduling::Drained.into()), State::Ok);
}

#[test]
fn a_workload_is_judged_by_its_instances_or_by_ranges() {
    let of = |desired, running, healthy| Workload {
        name: "web".into(),
        desired,
        running,
        healthy,
        instances: vec![Instance { node: Some("n1".into()), ..Instance::default() }],
        ..Workload::default()
    };
    let degraded = status(Health::Degraded, 1);
    let state = |w: &Workload, limits: &Limits| workload(w, &degraded, limits).state;
    let none = Limits::default();
    assert_eq!(state(&of(3, 3, 3), &none), State::Ok);
    assert_eq!(state(&of(3, 2, 2), &none), State::Warning);
    assert_eq!(state(&of(3, 3, 2), &none), State::Warning);
    assert_eq!(state(&of(3, 0, 0), &none), State::Critical);
    let hung = Instance { state: InstanceState::Unhealthy.into(), ..Instance::default() };
    assert_eq!(state(&Workload { instances: vec![hung], ..of(1, 1, 0) }, &none), State::Critical);
    let restarted =
        Instance { state: InstanceState::Running.into(), keeps_failing: true, ..Instance::default() };
    assert_eq!(state(&Workload { instances: vec![restarted], ..of(1, 1, 0) }, &none), State::Critical);
    assert_eq!(workload(&of(3, 0, 0), &status(Health::Healthy, 0), &none).state, State::Ok, "it is starting");
    assert_eq!(
        state(&Workload { starting: true, ..of(3, 0, 0) }, &none),
        State::Ok,
        "another one has failed"
    );
    assert_eq!(state(&Workload { stopped: true, ..of(0, 0, 0) }, &none), State::Ok);
    let limits = Limits { warning: Some("3:".parse().unwrap()), critical: Some("2:".parse().unwrap()) };
    assert_eq!(
        [3, 2, 1].map(|healthy| state(&of(3, healthy, healthy), &limits)),
        [State::Ok, State::Warning, State::Critical]
    );
    let headless = GetStatusResponse { leader: None, ..status(Health::Critical, 0) };
    assert_eq!(workload(&of(3, 3, 3), &headless, &none).state, State::Critical);
    assert_eq!(
        first_line(&workload(&of(3, 2, 2), &degraded, &limits)),
        "HOLDFAST WARNING: workload web: 2 of 3 instances running, 2 healthy | running=2;;;0;3 healthy=2;3:;2:;0;3"
    );
}

#[test]
fn one_open_failure_is_a_warning_unless_ranges_are_given() {
    let one = Failure {
        id: 7,
        subject: Some(Subject { kind: "node".into(), name: "n1".into() }),
        diagnosis: Some(Diagnosis { summary: "n1 lost its power".into(), ..Diagnosis::default() }),
        ..Failure::default()
    };
    let judge = |count, limits| failures(&vec![one.clone(); count], limits, VIEW);
    assert_eq!(judge(0, Limits::default()).state, State::Ok);
    let found = judge(1, Limits::default());
    assert_eq!(found.state, State::Warning);
    let line = first_line(&found);
    assert!(
        line.starts_with("HOLDFAST WARNING: 1 open failure, the newest: failure 7 of node n1")
            && line.ends_with(": n1 lost its power | failures=1;0;;0"),
        "{line}"
    );
    let limits = Limits { warning: None, critical: Some("1".parse().unwrap()) };
    assert_eq!((judge(1, limits.clone()).state, judge(2, limits).state), (State::Warning, State::Critical));
    let none = Limits { warning: Some("~:".parse().unwrap()), critical: None };
    assert_eq!(judge(9, none).state, State::Ok);
}

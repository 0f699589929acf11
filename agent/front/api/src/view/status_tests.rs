//! Tests the status of healthy and degraded clusters, and of those without a leader.

use crate::testing::Viewed as _;
use cluster_core::{
    ids::NodeId,
    ledger::{
        AgentState, AlertingConfig, Away, BackupSpec, Body, Channel, Exit, KeepLonger, LedgerRestore, Phase,
        Report, Route, SavedContent, SavedOrigin, SecretRef, SendOutcome, Setting, Severity, Subject,
        VoterSettings, Why,
    },
    text::catalogue::status::{NODE_UNREACHABLE, SECRET_UNREADABLE},
    time::WallTime,
};
use holdfast_node::{
    snapshot::{LiveNode, LiveState},
    testing::{TestCluster, heard, node_up, singleton},
};
use holdfast_peer::read_index::Unreached;
use holdfast_proto::v1::{self, Health, InstanceState, NodeState};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

fn with_route(stage: &mut TestCluster) {
    with_channels(stage, &["log"]);
}

fn with_channels(stage: &mut TestCluster, names: &[&str]) {
    let channels = names.iter().map(|name| ((*name).to_owned(), Channel::new("console", 5_000))).collect();
    let routes = vec![Route::to(names.iter().map(|name| (*name).to_owned()).collect())];
    stage.play(Body::AlertingApplied {
        config: Box::new(AlertingConfig { channels, routes, ..AlertingConfig::default() }),
        link_key: None,
    });
}

/// Also checks that every reason has a code.
fn has_reason(status: &v1::GetStatusResponse, words: &str) -> bool {
    assert_eq!(status.reasons_facts.len(), status.reasons.len());
    assert!(status.reasons_facts.iter().all(|fact| !fact.code.is_empty()), "{:?}", status.reasons);
    status.reasons.iter().any(|reason| reason.contains(words))
}

#[test]
fn healthy_cluster_has_no_reasons() {
    let mut stage = TestCluster::healthy();
    with_route(&mut stage);
    let status = stage.view().status(true);
    assert_eq!((status.health(), &status.reasons), (Health::Healthy, &Vec::new()));
    assert_eq!((status.leader.as_deref(), status.voters, status.voters_online), (Some("n1"), 3, 3));
    let counter = &status.workloads[0];
    assert_eq!((counter.desired, counter.running, counter.healthy), (1, 1, 1));
    let instance = &counter.instances[0];
    assert_eq!((instance.node.as_deref(), instance.pid), (Some("n2"), Some(4711)));
    assert_eq!(instance.state(), InstanceState::Running);
    assert_eq!(status.nodes[1].workloads, ["counter"]);
}

#[test]
fn missing_alert_route_is_reported_and_healthy() {
    let status = TestCluster::healthy().view().status(true);
    assert_eq!(status.health(), Health::Healthy);
    assert!(has_reason(&status, "holdfast alert apply"), "{:?}", status.reasons);
}

#[test]
fn environment_values_are_hidden() {
    let stage = TestCluster::healthy();
    let shown = format!("{:?}", stage.view().workloads());
    assert!(shown.contains("TOKEN") && !shown.contains("hunter2"), "{shown}");
}

#[test]
fn suspect_node_is_degraded() {
    let mut stage = TestCluster::healthy();
    Arc::make_mut(Arc::make_mut(&mut stage.live.members).get_mut(&NodeId(3)).expect("listed")).state =
        LiveState::Suspect;
    let status = stage.view().status(true);
    assert_eq!((status.health(), status.voters_online), (Health::Degraded, 2));
    assert_eq!(status.nodes[2].state(), NodeState::Suspect);
    assert!(has_reason(&status, "n3 is suspect"), "{:?}", status.reasons);
    assert_eq!(status.nodes[2].condition(), v1::Condition::Suspect);
    assert_eq!(status.workloads[0].condition(), v1::Condition::Running);
    assert_eq!(status.workloads[0].instances[0].condition(), v1::Condition::Running);
}

#[test]
fn stalled_agent_is_degraded_while_its_workloads_run() {
    let mut stage = TestCluster::healthy();
    with_route(&mut stage);
    let body = |state| Body::AgentState {
        node: NodeId(2),
        incarnation: cluster_core::ids::Incarnation(1),
        state,
        since: cluster_core::time::WallTime(0),
        observers: vec![NodeId(1)],
        evidence: vec![],
    };
    stage.play(body(AgentState::Stalled));
    // Gossip suspects the node as well, as its heartbeats are missing.
    Arc::make_mut(Arc::make_mut(&mut stage.live.members).get_mut(&NodeId(2)).expect("listed")).state =
        LiveState::Suspect;
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Degraded);
    assert_eq!(status.nodes[1].agent(), v1::AgentState::Stalled);
    assert!(
        has_reason(&status, "The agent of n2 doesn't respond, but its host answers"),
        "{:?}",
        status.reasons
    );
    assert!(!has_reason(&status, "is suspect"), "{:?}", status.reasons);
    assert_eq!(status.workloads[0].running, 1);
    // Without a leader, what this agent has observed itself is newer.
    stage.live.leader = None;
    Arc::make_mut(Arc::make_mut(&mut stage.live.members).get_mut(&NodeId(2)).expect("listed")).agent =
        AgentState::Gone;
    assert_eq!(stage.view().status(false).nodes[1].agent(), v1::AgentState::Gone);
}

#[test]
fn unconfirmed_stop_is_reported() {
    let mut stage = TestCluster::healthy();
    let members = Arc::make_mut(&mut stage.live.members);
    Arc::make_mut(members.get_mut(&NodeId(2)).expect("listed")).sick = Some("it hears nothing".into());
    stage.play(Body::WorkloadStopped { name: "counter".into() });
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Degraded);
    assert!(
        has_reason(&status, "Workload counter was stopped but may still be running"),
        "{:?}",
        status.reasons
    );
    assert_eq!(status.nodes[1].unreachable.as_deref(), Some("it hears nothing"));
    let instance = &status.workloads[0].instances[0];
    assert_eq!(instance.state(), InstanceState::Stopping);
    let detail = "n2 hasn't confirmed this and can't receive commands: it hears nothing";
    assert_eq!(instance.detail.as_deref(), Some(detail));
}

#[test]
fn sick_node_is_degraded() {
    let mut stage = TestCluster::healthy();
    let members = Arc::make_mut(&mut stage.live.members);
    Arc::make_mut(members.get_mut(&NodeId(3)).expect("listed")).sick = Some("its disk hangs".into());
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Degraded);
    let why = "Node n3 reports that it can't do its work, and gets no new instances: its disk hangs.";
    assert!(has_reason(&status, why), "{:?}", status.reasons);
}

#[test]
fn quarantined_node_is_degraded() {
    let mut stage = TestCluster::healthy();
    let evidence = vec!["it was lost 3 times within 10 min".into()];
    stage.play(Body::NodeHeldBack { node: NodeId(3), drain: false, evidence });
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Degraded);
    assert_eq!(status.nodes[2].scheduling(), v1::Scheduling::Quarantined);
    assert!(has_reason(&status, "n3 gets no new instances: it was lost 3 times"), "{:?}", status.reasons);
}

#[test]
fn a_needed_node_that_is_lost_often_is_noted() {
    let mut stage = TestCluster::healthy();
    for incarnation in 2..=4 {
        stage.die(3);
        stage.play(holdfast_node::testing::node_up(3, incarnation));
    }
    let note = "Node n3 isn't quarantined although it was lost 3 times within 10 min, because no other node can run counter";
    assert!(!has_reason(&stage.view().status(true), note));
    for node in [NodeId(1), NodeId(2)] {
        stage.play(Body::NodeDraining { node });
    }
    assert!(has_reason(&stage.view().status(true), note));
}

#[test]
fn dead_node_is_critical_while_its_singleton_waits_for_the_lease() {
    let mut stage = TestCluster::healthy();
    stage.die(2);
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Critical);
    assert!(
        has_reason(&status, "Node n2 is dead")
            && has_reason(&status, "No instance of workload counter is running")
    );
    assert_eq!(status.nodes[1].state(), NodeState::Dead);
    assert_eq!(status.nodes[1].safe_to_start_in_ms, 2_000, "a whole lease until the voters have promised");
    let instance = &status.workloads[0].instances[0];
    assert_eq!((instance.state(), instance.node.clone()), (InstanceState::Lost, None));

    let epoch = *stage.ledger.revocations.keys().next().expect("it was revoked");
    stage.live.safe_in.insert(epoch, Duration::from_millis(640));
    assert_eq!(stage.view().status(true).nodes[1].safe_to_start_in_ms, 640);
}

#[test]
fn dead_node_without_workloads_is_degraded() {
    let mut stage = TestCluster::healthy();
    stage.die(3);
    stage.play(Body::FailureOpened { subject: Subject::Node(NodeId(3)), caused_by: None });
    let status = stage.view().status(true);
    assert_eq!((status.health(), status.open_failures), (Health::Degraded, 1));
    let (id, failure) = stage.ledger.failures.first_key_value().expect("it was opened");
    let shown = stage.view().failure(*id, failure);
    assert_eq!(shown.subject, Some(v1::Subject { kind: "node".into(), name: "n3".into() }));
    assert_eq!(shown.time_to_detect_ms, Some(failure.declared_at.0 - failure.last_seen_at.0));
    assert_eq!((shown.time_to_recover_ms, shown.recovered_at), (None, None));
}

#[test]
fn cluster_without_a_leader_is_critical() {
    let mut stage = TestCluster::healthy();
    stage.live.leader = None;
    for id in [2, 3] {
        Arc::make_mut(Arc::make_mut(&mut stage.live.members).get_mut(&NodeId(id)).expect("listed")).state =
            LiveState::Dead;
    }
    let status = stage.view().status(false);
    assert_eq!((status.health(), status.leader.clone(), status.consistent), (Health::Critical, None, false));
    assert!(has_reason(&status, "hears 1 of 3 voters and 2 are needed"), "{:?}", status.reasons);
    assert!(has_reason(&status, "n2, n3") && has_reason(&status, "was not read through the leader"));
    // The ledger doesn't have them as dead.
    assert_eq!(status.nodes[1].state(), NodeState::Suspect);
}

#[test]
fn a_state_that_the_leader_has_not_confirmed_is_not_healthy() {
    let stage = TestCluster::healthy();
    assert_eq!(stage.view().status(true).health(), Health::Healthy);
    let status = stage.view().status(false);
    assert_eq!(status.health(), Health::Degraded);
    assert!(status.reasons[0].ends_with("it may be old."), "{:?}", status.reasons);
}

#[test]
fn planned_changes_are_healthy() {
    let mut stage = TestCluster::healthy();
    stage.play(Body::WorkloadStopped { name: "counter".into() });
    stage.play(Body::NodeDraining { node: NodeId(3) });
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Healthy, "{:?}", status.reasons);
    assert_eq!((status.workloads[0].desired, status.workloads[0].stopped), (0, true));
}

#[test]
fn remaining_lease_is_shown_if_known() {
    let mut stage = TestCluster::healthy();
    let epoch = stage.ledger.nodes[&NodeId(2)].epoch;
    stage.live.lease_remaining.insert(epoch, Duration::from_millis(1_650));
    assert_eq!(stage.view().node(NodeId(2)).lease_remaining_ms, Some(1_650));
    assert_eq!(stage.view().node(NodeId(3)).lease_remaining_ms, None);
}

/// An alert fires, and its message to `channel` is refused.
fn refused(stage: &mut TestCluster, alert: u64, channel: &str, retry: bool, reason: &str) {
    let told = vec![(alert, Phase::Firing)];
    let (channel, reason) = (channel.to_owned(), reason.to_owned());
    stage.play(Body::MessageQueued { channel, told, incident: alert, why: Why::First });
    let message = stage.ledger.applied.index;
    stage.play(Body::MessageIntended { message, attempt: 1, term: 1, send_within_ms: 5_000 });
    let outcome = SendOutcome::Failed { reason: reason.into(), retry, after_ms: None, heard: false };
    stage.play(Body::MessageDone { message, attempt: 1, by: NodeId(1), outcome });
}

#[test]
fn failing_channels_are_reported_with_their_latest_error() {
    let mut stage = TestCluster::healthy();
    with_channels(&mut stage, &["chat", "hook", "log"]);
    for key in ["a", "b"] {
        stage.play(Body::AlertRaised {
            name: "Disk".to_owned(),
            severity: Severity::Warning,
            dedup_key: key.to_owned(),
            failure: None,
            labels: BTreeMap::new(),
            summary: "full".into(),
            description: "".into(),
        });
        let alert = stage.ledger.applied.index;
        refused(&mut stage, alert, "hook", true, &format!("busy with {key}"));
        refused(&mut stage, alert, "chat", key == "a", "no such room");
    }
    let status = stage.view().status(true);
    assert_eq!((status.health(), status.notifications_failed), (Health::Degraded, 4));
    let expected = [
        "Channel chat doesn't deliver (1 notification is being retried and 1 notification was given up): no such room; \
         see `holdfast alert list`, and try `holdfast alert test chat`.",
        "Channel hook doesn't deliver (2 notifications are being retried): busy with b; see `holdfast alert list`, and \
         try `holdfast alert test hook`.",
    ];
    assert_eq!(status.reasons, expected);
}

#[test]
fn half_restored_ledger_and_its_failing_backup_are_reported() {
    let mut stage = TestCluster::healthy();
    let origin = SavedOrigin { cluster: "old".to_owned(), ..SavedOrigin::default() };
    let restore = LedgerRestore { id: 1, origin, parts: 1, content: SavedContent::default() };
    stage.ledger.restore = Some(Box::new(restore));
    let to = "/mnt/backup".to_owned();
    let spec = BackupSpec {
        every_ms: 60_000,
        keep: 3,
        to,
        password: None,
        before: None,
        after: None,
        keep_longer: KeepLonger::default(),
        no_password: true,
    };
    stage.play(Body::LedgerBackupSet { backup: Some(spec) });
    stage.play(Body::LedgerBackupFailed { reason: "the disk is full".into() });
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Degraded);
    assert!(has_reason(&status, "cluster old is only partly restored"), "{:?}", status.reasons);
    assert!(has_reason(&status, "can't be backed up: the disk is full"), "{:?}", status.reasons);
}

#[test]
fn host_with_a_used_name_is_found_only_by_id() {
    let mut stage = TestCluster::healthy();
    for id in [0, 99] {
        let newcomer = LiveNode { name: "n3".to_owned(), ..heard(id) };
        Arc::make_mut(&mut stage.live.members).insert(NodeId(id), Arc::new(newcomer));
        for dead in [false, true] {
            if dead {
                stage.die(3);
            }
            assert_eq!(stage.view().find_node("n3"), Some(NodeId(3)), "{id}");
        }
        let status = stage.view().status(true);
        assert_eq!(status.nodes.iter().filter(|n| n.name == "n3").count(), 1);
        assert!(has_reason(&status, "can't join, as its name n3 belongs to node"), "{:?}", status.reasons);
        assert_eq!(stage.view().find_node(&NodeId(id).to_string()), Some(NodeId(id)));
        Arc::make_mut(&mut stage.live.members).remove(&NodeId(id));
    }
}

#[test]
fn joining_node_is_found_by_name_once_it_is_in_the_ledger() {
    let mut stage = TestCluster::healthy();
    Arc::make_mut(&mut stage.live.members).insert(NodeId(4), Arc::new(heard(4)));
    assert_eq!((stage.view().find_node("n4"), stage.view().nodes().len()), (None, 4));
    let silent = LiveNode { state: LiveState::Suspect, ..heard(4) };
    Arc::make_mut(&mut stage.live.members).insert(NodeId(4), Arc::new(silent));
    assert_eq!(stage.view().nodes().len(), 3, "it is suspect and hasn't joined");
    stage.play(node_up(4, 1));
    assert_eq!(stage.view().find_node("n4"), Some(NodeId(4)));
}

#[test]
fn removed_voter_is_degraded() {
    let mut stage = TestCluster::healthy();
    with_route(&mut stage);
    let epoch = stage.ledger.nodes[&NodeId(3)].epoch;
    stage.play(Body::NodeRemoved { node: NodeId(3), epoch });
    let left = LiveNode { state: LiveState::Left, ..heard(3) };
    Arc::make_mut(&mut stage.live.members).insert(NodeId(3), Arc::new(left));
    let status = stage.view().status(true);
    assert_eq!((status.health(), status.voters, status.voters_online), (Health::Degraded, 3, 2));
    assert!(has_reason(&status, "Only 2 of 3 voters"), "{:?}", status.reasons);
}

#[test]
fn member_without_voters_belongs_to_a_cluster() {
    let mut stage = TestCluster::founded();
    (stage.live.leader, stage.live.voters) = (None, BTreeMap::new());
    assert!(has_reason(&stage.view().status(false), "n1 hasn't founded or joined a cluster yet"));
    stage.live.cluster = Some(cluster_core::ids::ClusterId(7));
    let status = stage.view().status(false);
    assert!(
        has_reason(&status, "n1 belongs to cluster shop and reaches none of its voters"),
        "{:?}",
        status.reasons
    );
}

#[test]
fn an_agent_that_has_just_started_gives_no_advice_about_its_cluster() {
    let mut stage = TestCluster::founded();
    (stage.live.leader, stage.live.is_starting) = (None, true);
    for voters in [stage.live.voters.clone(), BTreeMap::new()] {
        stage.live.voters = voters;
        let status = stage.view().status(false);
        assert_eq!(status.health(), Health::Degraded);
        assert!(has_reason(&status, "the agent of n1 has just started"), "{:?}", status.reasons);
        assert!(!has_reason(&status, "There is no leader"), "{:?}", status.reasons);
    }
}

#[test]
fn a_rejected_certificate_is_named_as_the_cause_and_not_lost_disks() {
    let mut stage = TestCluster::founded();
    stage.live.leader = None;
    for id in [2, 3] {
        let silent = LiveNode { state: LiveState::Suspect, ..heard(id) };
        Arc::make_mut(&mut stage.live.members).insert(NodeId(id), Arc::new(silent));
    }
    let lost = stage.view().status(false);
    assert!(has_reason(&lost, "raft recover") && has_reason(&lost, "--join HOST"), "{:?}", lost.reasons);
    let why = NODE_UNREACHABLE.with(&[&"n1", &"n2", &"10.0.0.2:7400", &"TLS: it has expired"]);
    stage.live.unreached = vec![Unreached { node: NodeId(2), why, by_tls: true }];
    let status = stage.view().status(false);
    assert!(status.reasons[0].ends_with("it has expired."), "{:?}", status.reasons);
    assert!(!has_reason(&status, "raft recover") && !has_reason(&status, "--join HOST"));
}

#[test]
fn started_workload_is_healthy_for_a_while() {
    let mut stage = TestCluster::healthy();
    with_route(&mut stage);
    let apply = |name| Body::WorkloadsApplied { specs: vec![singleton(name)], if_version: None };
    stage.play(apply("web"));
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Healthy, "{:?}", status.reasons);
    assert!(has_reason(&status, "Workload web is starting: index 0 is pending"), "{:?}", status.reasons);
    stage.now = WallTime(stage.now.0 + 30_000);
    assert_eq!(stage.view().status(true).health(), Health::Critical);

    stage.place("web", 3);
    for order in [
        Body::WorkloadRestarted { name: "web".into() },
        Body::WorkloadStopped { name: "web".into() },
        Body::WorkloadStarted { name: "web".into() },
        Body::WorkloadDeleted { name: "web".into() },
        apply("web"),
    ] {
        stage.play(order.clone());
        let status = stage.view().status(true);
        assert_eq!(status.health(), Health::Healthy, "{order:?}: {:?}", status.reasons);
    }
}

#[test]
fn a_stop_without_a_time_limit_is_not_healthy_for_long() {
    let mut stage = TestCluster::healthy();
    let slot = stage.ledger.workloads.get_mut("counter").and_then(|w| w.slots.get_mut(&0)).expect("a slot");
    slot.ordered_at = stage.now;
    let placement = slot.placement.as_mut().expect("it runs");
    placement.stop_timeout_ms = Some(86_400_000);
    placement.evicted = Some("its node is drained".into());
    for (later_ms, health) in [(0, Health::Healthy), (30_000, Health::Degraded), (270_000, Health::Critical)]
    {
        stage.now = WallTime(stage.now.0 + later_ms);
        let status = stage.view().status(true);
        assert_eq!(status.health(), health, "{:?}", status.reasons);
        assert!(has_reason(&status, "index 0 is stopping on n2"), "{:?}", status.reasons);
    }
}

#[test]
fn a_running_instance_that_is_not_ready_is_not_healthy_for_long() {
    let mut stage = TestCluster::healthy();
    let placed = stage.ledger.slot("counter", 0).and_then(|slot| slot.placement.clone()).expect("it runs");
    stage.play(Body::InstanceReported {
        node: placed.node,
        workload: "counter".into(),
        index: 0,
        generation: placed.generation,
        instance: placed.instance,
        report: Report::Checked {
            check: cluster_core::ledger::READY_CHECK.to_owned(),
            passing: false,
            output: "activating".into(),
            starting: true,
            passed_ms_ago: None,
        },
    });
    for (later_ms, health) in [(0, Health::Healthy), (30_000, Health::Degraded), (90_000, Health::Critical)] {
        stage.now = WallTime(stage.now.0 + later_ms);
        let status = stage.view().status(true);
        assert_eq!(status.health(), health, "{:?}", status.reasons);
        assert_eq!(has_reason(&status, "it isn't ready on n2"), health != Health::Healthy);
    }
}

#[test]
fn a_repaired_service_counts_as_running_before_its_failure_is_closed() {
    let mut stage = TestCluster::healthy();
    let placed = stage.ledger.slot("counter", 0).and_then(|slot| slot.placement.clone()).expect("it runs");
    let (node, generation, instance) = (placed.node, placed.generation, placed.instance);
    let report = |stage: &mut TestCluster, report| {
        stage.play(Body::InstanceReported {
            node,
            workload: "counter".into(),
            index: 0,
            generation,
            instance,
            report,
        })
    };
    for restarts in 1..4 {
        let (exit, detail, ended_at) = (Exit::Code(1), String::new(), stage.now.into());
        report(
            &mut stage,
            Report::Restarting {
                exit,
                restart_in_ms: 0,
                restarts,
                detail: detail.into(),
                lease_ended: false,
                ended_at,
            },
        );
        let started_at = stage.now;
        report(&mut stage, Report::Running { pid: restarts, started_at, unconfined: false });
    }
    assert_eq!(stage.view().status(true).health(), Health::Critical);
    stage.now = WallTime(stage.now.0 + 21_000);
    let status = stage.view().status(true);
    assert!(status.health() != Health::Critical && status.workloads[0].healthy == 1, "{:?}", status.reasons);
}

#[test]
fn failed_instance_shows_its_error_and_next_retry() {
    let mut stage = TestCluster::healthy();
    let placement = stage.ledger.slot("counter", 0).and_then(|slot| slot.placement.clone()).expect("it runs");
    stage.play(Body::InstanceReported {
        node: placement.node,
        workload: "counter".into(),
        index: 0,
        generation: placement.generation,
        instance: placement.instance,
        report: Report::GaveUp { exit: Exit::Code(1), detail: "no database".into() },
    });
    let failure = *stage.ledger.failures.keys().next().expect("it failed");
    stage.play(Body::FailureUnrecoverable { failure, reason: "there is no other node to try".into() });
    let status = stage.view().status(true);
    assert_eq!(status.health(), Health::Critical);
    let why = "index 0 is failed (exited with code 1 on n2, restarts used up: no database; will be retried in 5 s, or \
               now with `holdfast workload start counter`)";
    assert!(has_reason(&status, why), "{:?}", status.reasons);
    assert!(stage.view().failure(failure, &stage.ledger.failures[&failure]).retry_at.is_some());

    stage.play(Body::WorkloadStopped { name: "counter".into() });
    let closed = stage.view().failure(failure, &stage.ledger.failures[&failure]);
    assert_eq!((closed.state(), closed.time_to_recover_ms), (v1::FailureState::Closed, None));
    assert!(closed.closed_at.is_some() && closed.recovered_at.is_none() && closed.retry_at.is_none());
}

#[test]
fn a_critical_rule_degrades_the_cluster_and_comes_before_notes() {
    for (key, severity, health) in [
        ("rule/Orders/n1", Severity::Critical, Health::Degraded),
        ("rule/Orders/n1", Severity::Warning, Health::Healthy),
        ("other", Severity::Critical, Health::Healthy),
    ] {
        let mut stage = TestCluster::healthy();
        stage.play(Body::MaintenanceBegun { workload: None, for_ms: 600_000 });
        stage.play(Body::AlertRaised {
            name: "Orders".into(),
            severity,
            dedup_key: key.into(),
            failure: None,
            labels: BTreeMap::new(),
            summary: "no orders".into(),
            description: "".into(),
        });
        let status = stage.view().status(true);
        assert_eq!(status.health(), health);
        assert_eq!(status.reasons[0].contains("Orders is firing: no orders"), health == Health::Degraded);
        stage.play(Body::AlertEnded { dedup_key: key.into(), summary: "".into() });
        assert_eq!(stage.view().status(true).health(), Health::Healthy);
    }
}

#[test]
fn a_channel_without_its_secret_degrades_the_cluster() {
    let mut stage = TestCluster::healthy();
    with_route(&mut stage);
    let channel = stage.ledger.alerting.channels.get_mut("log").unwrap();
    channel.settings.insert("url".into(), Setting::Secret(SecretRef::Cluster("hook".into())));
    let status = stage.view().status(true);
    assert!(status.health() == Health::Degraded && has_reason(&status, "holdfast secret set hook"));

    let mut stage = TestCluster::healthy();
    stage.live.notes.push(SECRET_UNREADABLE.with(&[&"n1", &"channel.log", &"no such file"]));
    assert_eq!(stage.view().status(true).health(), Health::Degraded);
}

#[test]
fn the_server_of_a_volume_is_not_reported_as_still_running() {
    let mut stage = TestCluster::healthy();
    let placement = stage.ledger.workloads["counter"].placed().next().unwrap().clone();
    stage.ledger.nodes.get_mut(&placement.node).unwrap().state = cluster_core::ledger::NodeState::Dead;
    let away = Away { index: 0, placement, since: WallTime(0), is_exclusive: false, unit: None, path: None };
    stage.ledger.away = ["orders.data", "web"].map(|name| (name.to_owned(), vec![away.clone()])).into();
    let status = stage.view().status(true);
    assert!(has_reason(&status, "web may still run") && !has_reason(&status, "orders.data"));
}

#[test]
fn three_hosts_are_degraded_until_all_vote() {
    let (all, pair) = ([1, 2, 3].map(NodeId), [1, 2].map(NodeId));
    let mut stage = TestCluster::healthy();
    let expect = |stage: &TestCluster, health, words| {
        let status = stage.view().status(true);
        assert!(status.health() == health && has_reason(&status, words), "{words}: {:?}", status.reasons);
    };
    stage.live.voter_groups = vec![pair.into(), all.into()];
    expect(&stage, Health::Degraded, "only 2 of the 3 voters");
    stage.live.voter_groups = vec![pair.into()];
    stage.live.voters.remove(&NodeId(3));
    expect(&stage, Health::Degraded, "only 2 of the 3 voters");
    stage.live.voters.remove(&NodeId(2));
    expect(&stage, Health::Degraded, "only 1 of the 3 voters");
    stage.play(Body::NodeDraining { node: NodeId(3) });
    expect(&stage, Health::Healthy, "neither drained");
    stage.play(Body::VotersSet { voters: VoterSettings { count: 1, timeout_ms: 60_000 } });
    expect(&stage, Health::Healthy, "holdfast raft voters 3");
}

#[test]
fn a_workload_without_a_successor_degrades_the_cluster_with_one_reason() {
    use cluster_core::ledger::{Examination, Obstacle};
    let mut stage = TestCluster::healthy();
    with_route(&mut stage);
    for (node, health, successors) in [(1, Health::Healthy, 1), (3, Health::Degraded, 0)] {
        let obstacle = Obstacle { version: 0, text: "no java".into(), lacks_secret: false };
        let found =
            Examination { obstacles: [("counter".to_owned(), obstacle)].into(), ..Examination::default() };
        stage.play(Body::HostExamined { node: NodeId(node), found });
        let status = stage.view().status(true);
        assert_eq!((status.health(), status.reasons.len()), (health, 1), "{:?}", status.reasons);
        assert!(has_reason(&status, "no java"));
        assert_eq!(status.workloads[0].protection.as_ref().unwrap().successors.len(), successors);
    }
}

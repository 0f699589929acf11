//! Tests the services over real connections: forwarding, answers without a leader, errors, events and health.

use crate::testing::Agents as _;
use cluster_core::{
    ids::{ClusterId, NodeId},
    ledger::{Body, Kind, WorkloadSpec},
};
use futures::StreamExt as _;
use holdfast_node::{
    snapshot::ClusterSnapshot,
    testing::{LeaderFault, SharedLedger, TestCluster},
};
use holdfast_proto::{
    STALE_METADATA,
    v1::{
        self, alert_service_client::AlertServiceClient, cluster_service_client::ClusterServiceClient,
        workload_service_client::WorkloadServiceClient,
    },
};
use holdfast_transport::client::endpoint;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tonic::{Code, Status, transport::Channel};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_types::StatusExt as _;

async fn channel(address: &str) -> Channel {
    endpoint(address, None).unwrap().connect().await.unwrap()
}

/// The state of n2, which follows n1 and reaches it at `leader`.
fn follower(stage: &TestCluster, leader: &str) -> ClusterSnapshot {
    let mut live = ClusterSnapshot { is_leader: false, ..stage.live.clone() };
    Arc::make_mut(Arc::make_mut(&mut live.members).get_mut(&NodeId(1)).unwrap()).address = leader.to_owned();
    live
}

fn reason(status: &Status) -> String {
    status.get_details_error_info().map(|info| info.reason).unwrap_or_default()
}

fn spec(name: &str) -> v1::WorkloadSpec {
    v1::WorkloadSpec {
        name: name.into(),
        kind: v1::WorkloadKind::Singleton.into(),
        exec: Some(v1::ExecSpec { command: vec!["/bin/true".into()], ..Default::default() }),
        ..Default::default()
    }
}

#[tokio::test]
async fn follower_forwards_changes_to_the_leader() {
    let stage = TestCluster::healthy();
    let replica = SharedLedger::of(&stage);
    let leader = replica.agent(1, stage.live.clone());
    let at = leader.serve().await;
    let asked = replica.agent(2, follower(&stage, &at));
    let channel = channel(&asked.serve().await).await;

    let mut workloads = WorkloadServiceClient::new(channel.clone());
    let mut apply =
        v1::ApplyWorkloadsRequest { specs: vec![spec("web")], dry_run: true, ..Default::default() };
    let planned = workloads.apply_workloads(apply.clone()).await.unwrap().into_inner().changes.remove(0);
    assert_eq!((planned.action(), planned.nodes.len()), (v1::PlanAction::Create, 1));
    assert!(!replica.ledger.copy().workloads.contains_key("web"), "a plan changes nothing");

    apply.dry_run = false;
    let done = workloads.apply_workloads(apply.clone()).await.unwrap().into_inner().changes.remove(0);
    assert_eq!(done.action(), v1::PlanAction::Create);
    let again = workloads.apply_workloads(apply).await.unwrap().into_inner().changes.remove(0);
    assert_eq!((again.action(), again.version), (v1::PlanAction::Unchanged, done.version));

    let missing = v1::DeleteWorkloadRequest { name: "nope".into() };
    let error = workloads.delete_workload(missing).await.unwrap_err();
    assert_eq!((error.code(), reason(&error).as_str()), (Code::NotFound, "WORKLOAD_NOT_FOUND"));

    let test = v1::TestChannelRequest { channel: "nope".into() };
    let error = AlertServiceClient::new(channel).test_channel(test).await.unwrap_err();
    assert_eq!((error.code(), reason(&error).as_str()), (Code::NotFound, "CHANNEL_NOT_FOUND"));
}

/// Connects to n2, which follows n1. n1 doesn't lead any more, and n2 soon learns that n3 does.
async fn agent_before_a_new_leader() -> Channel {
    let stage = TestCluster::healthy();
    let replica = SharedLedger::of(&stage);
    let before = ClusterSnapshot { is_leader: false, leader: None, ..stage.live.clone() };
    let before = replica.agent(1, before).serve().await;
    let next = ClusterSnapshot { leader: Some(NodeId(3)), ..stage.live.clone() };
    let next = replica.agent(3, next).serve().await;
    let asked = replica.agent(2, follower(&stage, &before));
    let channel = channel(&asked.serve().await).await;
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let mut live = ClusterSnapshot::clone(&asked.live.borrow());
        live.leader = Some(NodeId(3));
        Arc::make_mut(Arc::make_mut(&mut live.members).get_mut(&NodeId(3)).unwrap()).address = next;
        asked.live.send_replace(Arc::new(live));
        std::future::pending::<()>().await;
    });
    channel
}

#[tokio::test]
async fn a_request_waits_for_the_next_leader() {
    let channel = agent_before_a_new_leader().await;
    let apply = v1::ApplyWorkloadsRequest { specs: vec![spec("web")], ..Default::default() };
    WorkloadServiceClient::new(channel).apply_workloads(apply).await.unwrap();
}

#[tokio::test]
async fn a_transfer_is_reported_as_a_change_though_the_new_leader_answers() {
    let mut raft = v1::raft_service_client::RaftServiceClient::new(agent_before_a_new_leader().await);
    for action in [v1::PlanAction::Update, v1::PlanAction::Unchanged] {
        let answer = raft.transfer_leader(v1::TransferLeaderRequest { node: "n3".into() }).await.unwrap();
        assert_eq!((answer.get_ref().leader.as_str(), answer.get_ref().action()), ("n3", action));
    }
}

/// The leader is lost after it has written the change, and before it answers. The next one gets the same request.
#[tokio::test]
async fn a_change_is_carried_out_once_though_the_leader_changes() {
    let mut stage = TestCluster::healthy();
    for argument in ["good", "bad"] {
        let spec = WorkloadSpec::new("job", Kind::Singleton, &["/bin/true", argument]);
        stage.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
    }
    let replica = SharedLedger::of(&stage);
    let before = replica.faulty_agent(1, stage.live.clone(), LeaderFault::Silent).serve().await;
    let next = ClusterSnapshot { leader: Some(NodeId(3)), ..stage.live.clone() };
    let next = replica.agent(3, next).serve().await;
    let asked = replica.agent(2, follower(&stage, &before));
    let channel = channel(&asked.serve().await).await;
    let mut workloads = WorkloadServiceClient::new(channel.clone());
    // n1 is the leader again for each of these requests.
    let lost = asked.live.borrow().clone();
    let lead_changes = || {
        asked.live.send_replace(lost.clone());
        let (live, next, mut applied) = (asked.live.clone(), next.clone(), asked.backend.applied.clone());
        applied.mark_unchanged();
        tokio::spawn(async move {
            applied.changed().await.unwrap();
            let mut changed = ClusterSnapshot::clone(&live.borrow());
            changed.leader = Some(NodeId(3));
            let members = Arc::make_mut(&mut changed.members);
            Arc::make_mut(members.get_mut(&NodeId(3)).unwrap()).address = next;
            live.send_replace(Arc::new(changed));
        });
    };
    let command = || {
        let ledger = replica.ledger.copy();
        ledger.workloads["job"].spec.exec.command.last().unwrap().clone()
    };

    lead_changes();
    let back = v1::RollbackWorkloadRequest { name: "job".into(), version: None };
    workloads.rollback_workload(back).await.unwrap();
    assert_eq!(command(), "good", "it went back once");

    lead_changes();
    let version = replica.ledger.copy().workloads["job"].version;
    let apply = v1::ApplyWorkloadsRequest {
        specs: vec![spec("job")],
        if_version: Some(version),
        ..Default::default()
    };
    let applied = workloads.apply_workloads(apply).await.unwrap().into_inner().changes.remove(0);
    assert_eq!(applied.action(), v1::PlanAction::Update, "it isn't refused because of itself");

    lead_changes();
    let matcher = v1::Matcher { label: "alert".into(), op: v1::MatchOp::Equal.into(), value: "X".into() };
    let silence = v1::AddSilenceRequest { matchers: vec![matcher], for_ms: 60_000, ..Default::default() };
    AlertServiceClient::new(channel.clone()).add_silence(silence).await.unwrap();
    assert_eq!(replica.ledger.copy().silences.len(), 1);

    lead_changes();
    workloads.delete_workload(v1::DeleteWorkloadRequest { name: "job".into() }).await.unwrap();

    lead_changes();
    let mut cluster = ClusterServiceClient::new(channel);
    cluster.remove_node(v1::RemoveNodeRequest { node: "n1".into(), ..Default::default() }).await.unwrap();
}

#[tokio::test]
async fn an_answer_contains_the_change_though_another_agent_has_written_it() {
    let stage = TestCluster::healthy();
    let (leaders, own) = (SharedLedger::of(&stage), SharedLedger::of(&stage));
    let former = own.faulty_agent(1, stage.live.clone(), LeaderFault::Behind(leaders.ledger.clone()));
    let channel = channel(&former.serve().await).await;
    let mut workloads = WorkloadServiceClient::new(channel.clone());
    let stop = v1::StopWorkloadRequest { name: "counter".into(), accept_loss: false };
    let stopped = workloads.stop_workload(stop).await.unwrap().into_inner().workload.unwrap();
    assert!(stopped.stopped);
    let matcher = v1::Matcher { label: "alert".into(), op: v1::MatchOp::Equal.into(), value: "X".into() };
    let silence = v1::AddSilenceRequest { matchers: vec![matcher], for_ms: 60_000, ..Default::default() };
    let added = AlertServiceClient::new(channel).add_silence(silence).await.unwrap().into_inner();
    assert_eq!(added.silence.unwrap().matchers.len(), 1);
}

#[tokio::test]
async fn without_a_leader_status_and_nodes_are_answered_locally() {
    let stage = TestCluster::healthy();
    let cut_off = ClusterSnapshot { leader: None, is_leader: false, ..stage.live.clone() };
    for live in [follower(&stage, "127.0.0.1:1"), cut_off] {
        let asked = SharedLedger::of(&stage).agent(2, live);
        let channel = channel(&asked.serve().await).await;
        let begun = Instant::now();
        let mut cluster = ClusterServiceClient::new(channel.clone());
        let status = cluster.get_status(v1::GetStatusRequest {}).await.unwrap().into_inner();
        // Half of the time that any other request may take.
        assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
        assert!(!status.consistent && status.nodes.len() == 3);
        let nodes = cluster.list_nodes(v1::ListNodesRequest { page_size: 2, ..Default::default() }).await;
        let nodes = nodes.unwrap().into_inner();
        assert!(nodes.nodes.len() == 2 && !nodes.next_page_token.is_empty());
        assert!(nodes.nodes.iter().all(|node| node.stale));
        let node = cluster.get_node(v1::GetNodeRequest { node: "n3".into() }).await.unwrap();
        assert_eq!(node.metadata().get(STALE_METADATA).unwrap(), "n2");
        assert!(node.into_inner().node.unwrap().stale);
        let events = cluster.watch_events(v1::WatchEventsRequest::default()).await.unwrap();
        assert_eq!(events.metadata().get(STALE_METADATA).unwrap(), "n2");

        // It has passed on an answer of the leader that was newer than its own ledger.
        asked.backend.answers.note_shown(u64::MAX);
        let error = cluster.get_node(v1::GetNodeRequest { node: "n3".into() }).await.unwrap_err();
        assert_eq!(reason(&error), "BEHIND");
        let status = cluster.get_status(v1::GetStatusRequest {}).await.unwrap().into_inner();
        assert!(!status.consistent && status.nodes.is_empty() && status.workloads.is_empty());

        let request = v1::ListWorkloadsRequest::default();
        let mut request = tonic::Request::new(request);
        request.set_timeout(Duration::from_millis(700));
        let error = WorkloadServiceClient::new(channel).list_workloads(request).await.unwrap_err();
        assert!(
            matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn number_of_hops_is_limited() {
    let stage = TestCluster::healthy();
    let replica = SharedLedger::of(&stage);
    // Each takes the other for the leader.
    let (one, two) =
        (replica.agent(3, ClusterSnapshot::default()), replica.agent(2, ClusterSnapshot::default()));
    let (at_one, at_two) = (one.serve().await, two.serve().await);
    one.live.send_replace(Arc::new(follower(&stage, &at_two)));
    two.live.send_replace(Arc::new(follower(&stage, &at_one)));
    let mut workloads = WorkloadServiceClient::new(channel(&at_one).await);
    let delete = v1::DeleteWorkloadRequest { name: "counter".into() };
    let error = workloads.delete_workload(delete).await.unwrap_err();
    assert_eq!((error.code(), reason(&error).as_str()), (Code::Unavailable, "LEADER_UNREACHABLE"));
    assert!(error.metadata().contains_key(crate::errors::LEADER_METADATA), "{error:?}");
    assert!(error.message().contains("forwarded too often"), "{}", error.message());
}

#[tokio::test]
async fn agent_of_another_cluster_refuses_a_forwarded_request() {
    let stage = TestCluster::healthy();
    let (theirs, ours) = (SharedLedger::of(&TestCluster::healthy()), SharedLedger::of(&stage));
    let stranger = theirs.agent(1, ClusterSnapshot { cluster: Some(ClusterId(8)), ..stage.live.clone() });
    let live = follower(&stage, &stranger.serve().await);
    let asked = ours.agent(2, ClusterSnapshot { cluster: Some(ClusterId(7)), ..live });
    let mut cluster = ClusterServiceClient::new(channel(&asked.serve().await).await);
    let error = cluster
        .drain_node(v1::DrainNodeRequest { node: "n3".into(), ..Default::default() })
        .await
        .unwrap_err();
    assert_eq!((error.code(), reason(&error).as_str()), (Code::Unavailable, "LEADER_UNREACHABLE"));
    assert!(error.message().contains("another cluster"), "{}", error.message());
    let untouched = theirs.ledger.copy().nodes[&NodeId(3)].scheduling;
    assert_eq!(untouched, cluster_core::ledger::Scheduling::Eligible);
}

#[tokio::test]
async fn events_are_in_order_and_can_be_followed() {
    let stage = TestCluster::healthy();
    let replica = SharedLedger::of(&stage);
    let agent = replica.agent(1, stage.live.clone());
    let channel = channel(&agent.serve().await).await;
    let mut cluster = ClusterServiceClient::new(channel.clone());
    let kept = cluster.watch_events(v1::WatchEventsRequest::default()).await.unwrap().into_inner();
    let kept: Vec<v1::Event> = kept.map(|event| event.unwrap().event.unwrap()).collect().await;
    assert!(kept.len() > 4 && kept.is_sorted_by_key(|event| event.index), "{kept:?}");

    let after_index = kept.last().unwrap().index;
    let follow = v1::WatchEventsRequest { after_index, follow: true, since: None, audit: false };
    let mut new = cluster.watch_events(follow).await.unwrap().into_inner();
    let apply = v1::ApplyWorkloadsRequest { specs: vec![spec("web")], ..Default::default() };
    WorkloadServiceClient::new(channel).apply_workloads(apply).await.unwrap();
    let event = tokio::time::timeout(Duration::from_secs(5), new.message()).await.unwrap();
    let event = event.unwrap().unwrap().event.unwrap();
    assert_eq!((event.r#type(), event.subject.as_str()), (v1::EventType::WorkloadApplied, "web"));
    assert!(event.index > after_index);
}

#[tokio::test]
async fn agent_is_healthy_while_it_knows_a_leader() {
    let stage = TestCluster::healthy();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let mut health = HealthClient::new(channel(&agent.serve().await).await);
    let ask = |service: &str| HealthCheckRequest { service: service.into() };
    let service = "holdfast.v1.ClusterService";
    assert_eq!(health.check(ask("")).await.unwrap().into_inner().status, 1, "serving");
    assert_eq!(health.check(ask("other")).await.unwrap_err().code(), Code::NotFound);
    let mut watch = health.watch(ask(service)).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().status, 1);
    agent.live.send_replace(Arc::new(ClusterSnapshot { leader: None, ..stage.live.clone() }));
    let next = tokio::time::timeout(Duration::from_secs(5), watch.message()).await.unwrap();
    assert_eq!(next.unwrap().unwrap().status, 2, "not serving");
    assert_eq!(health.check(ask(service)).await.unwrap().into_inner().status, 2);
}

#[tokio::test]
async fn reflection_lists_the_services() {
    use tonic_reflection::pb::v1::{
        ServerReflectionRequest as Question, server_reflection_client::ServerReflectionClient,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    };
    let stage = TestCluster::healthy();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let mut client = ServerReflectionClient::new(channel(&agent.serve().await).await);
    let asks = MessageRequest::ListServices(String::new());
    let question = Question { host: String::new(), message_request: Some(asks) };
    let answers = client.server_reflection_info(futures::stream::iter([question])).await.unwrap();
    let answer = answers.into_inner().next().await.unwrap().unwrap().message_response;
    let Some(MessageResponse::ListServicesResponse(listed)) = answer else { panic!("{answer:?}") };
    assert!(listed.service.iter().any(|s| s.name == "holdfast.v1.ClusterService"), "{listed:?}");
}

#[tokio::test]
async fn long_commands_and_alerts_are_split_into_pages() {
    let mut stage = TestCluster::healthy();
    for n in 0..500 {
        stage.play(Body::AlertPosted {
            name: "DiskFull".into(),
            severity: cluster_core::ledger::Severity::Warning,
            dedup_key: format!("{}{n}", cluster_core::ledger::POSTED_PREFIX),
            labels: [("text".to_owned(), "l".repeat(4_000))].into(),
            summary: "s".repeat(1_000),
            description: "d".repeat(8_000),
            valid_until: cluster_core::time::WallTime(u64::MAX >> 12),
            began_at: None,
            runbook: None,
        });
    }
    let leader = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let channel = channel(&leader.serve().await).await;

    let mut workloads = WorkloadServiceClient::new(channel.clone());
    for ten in 0..20 {
        let long = |n: u32| {
            let exec =
                v1::ExecSpec { command: vec!["/bin/true".into(), "x".repeat(60_000)], ..Default::default() };
            v1::WorkloadSpec { exec: Some(exec), ..spec(&format!("w{ten}-{n}")) }
        };
        let specs = (0..10).map(long).collect();
        workloads.apply_workloads(v1::ApplyWorkloadsRequest { specs, ..Default::default() }).await.unwrap();
    }
    let (mut names, mut page_token) = (std::collections::BTreeSet::new(), String::new());
    loop {
        let request = v1::ListWorkloadsRequest { page_token, ..Default::default() };
        let page = workloads.list_workloads(request).await.unwrap().into_inner();
        names.extend(page.workloads.into_iter().map(|workload| workload.name));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    assert_eq!(names.iter().filter(|name| name.starts_with('w')).count(), 200);

    let status = ClusterServiceClient::new(channel.clone()).get_status(v1::GetStatusRequest {}).await;
    let status = status.unwrap().into_inner();
    assert!(status.consistent && status.workloads.len() >= 200);

    let mut alerts = AlertServiceClient::new(channel);
    let page = alerts.list_alerts(v1::ListAlertsRequest::default()).await.unwrap().into_inner();
    assert!(page.alerts.len() > 100 && !page.next_page_token.is_empty());
    let matcher =
        v1::Matcher { label: "alert".into(), op: v1::MatchOp::Equal.into(), value: "DiskFull".into() };
    let silence = v1::AddSilenceRequest { matchers: vec![matcher], for_ms: 60_000, ..Default::default() };
    let added = alerts.add_silence(silence).await.unwrap().into_inner();
    assert_eq!(added.alerts_matched, 500);
    assert!((100..500).contains(&added.alerts.len()));
}

//! Tests over real connections that streams end with their right, and that the audit trail has all changes.

use crate::{request::change, testing::Agents as _};
use cluster_core::{
    ledger::{AccessRight, AccessRole, AlertingConfig, Body, Channel, Token as KnownToken},
    time::WallTime,
};
use futures::{StreamExt as _, stream};
use holdfast_access::methods::{self, Needs};
use holdfast_certificates::token::Token;
use holdfast_node::testing::{SharedLedger, TestCluster};
use holdfast_proto::v1::{
    self, alert_service_client::AlertServiceClient, cluster_service_client::ClusterServiceClient,
    ledger_service_client::LedgerServiceClient, raft_service_client::RaftServiceClient,
    workload_service_client::WorkloadServiceClient,
};
use holdfast_transport::client::endpoint;
use std::time::Duration;
use tonic::{Request, Status, Streaming};

struct Scene {
    agents: SharedLedger,
    channel: tonic::transport::Channel,
    token: Token,
}

impl Scene {
    /// A leader that knows the admin's token `ci`.
    async fn new() -> Self {
        let (mut stage, token) = (TestCluster::healthy(), Token::generate("shop", None));
        let channels = [("chat".to_owned(), Channel::new("slack", 1_000))].into();
        let config = Box::new(AlertingConfig { channels, ..AlertingConfig::default() });
        stage.play(Body::AlertingApplied { config, link_key: None });
        let known = KnownToken {
            name: "ci".to_owned(),
            right: AccessRight::Role(AccessRole::Admin),
            hash: token.hash(),
            created_by: String::new(),
            created_at: WallTime(0),
            expires_at: WallTime(u64::MAX),
            uses: 0,
            used_by: [].into(),
        };
        stage.ledger.access.tokens.insert(token.id.clone(), known);
        let agents = SharedLedger::of(&stage);
        let agent = agents.agent(1, stage.live.clone());
        let channel = endpoint(&agent.serve().await, None).unwrap().connect().await.unwrap();
        Self { agents, channel, token }
    }

    fn request<Q>(&self, message: Q) -> Request<Q> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.token.to_text().parse().unwrap());
        request
    }
}

async fn end_of<T>(mut stream: Streaming<T>) -> Status {
    loop {
        match stream.message().await {
            Ok(message) => assert!(message.is_some(), "it has ended without a reason"),
            Err(status) => return status,
        }
    }
}

#[tokio::test]
async fn streams_in_both_directions_end_with_their_token() {
    let scene = Scene::new().await;
    for slot in scene.agents.ledger.write().workloads.get_mut("counter").unwrap().slots.values_mut() {
        slot.placement.iter_mut().for_each(|placement| placement.node = cluster_core::ids::NodeId(1));
    }
    let events = scene.request(v1::WatchEventsRequest { follow: true, ..Default::default() });
    let events =
        ClusterServiceClient::new(scene.channel.clone()).watch_events(events).await.unwrap().into_inner();
    let logs =
        scene.request(v1::StreamLogsRequest { name: "counter".into(), follow: true, ..Default::default() });
    let logs =
        WorkloadServiceClient::new(scene.channel.clone()).stream_logs(logs).await.unwrap().into_inner();
    let pieces = scene.request(stream::iter([v1::RestoreLedgerRequest::default()]).chain(stream::pending()));
    let mut ledger = LedgerServiceClient::new(scene.channel.clone());
    let upload = async { ledger.restore_ledger(pieces).await.unwrap_err() };
    let mut ends = std::pin::pin!(async { tokio::join!(end_of(events), end_of(logs), upload) });
    assert!(tokio::time::timeout(Duration::from_millis(1_500), &mut ends).await.is_err());
    scene.agents.ledger.write().access.tokens.clear();
    let ends = tokio::time::timeout(Duration::from_secs(10), ends).await.unwrap();
    for status in <[Status; 3]>::from(ends) {
        assert!(status.message().contains("doesn't exist any more"), "{status}");
    }
}

#[test]
fn every_method_beyond_a_viewer_is_audited_or_only_reads() {
    // They write their entries themselves, or call `Api::record`.
    let recorded = [
        "ChangeBackupPassword",
        "EndDrill",
        "ExecCommand",
        "ExportSecretKeys",
        "GetSecret",
        "ImportSecretKeys",
        "ReadStoredLedger",
        "RecoverCluster",
        "RestoreLedger",
        "SaveLedger",
        "StartDrill",
        "TakeSnapshot",
        "TestChannel",
        "TransferLeader",
    ];
    let reading = [
        "EstimateStop",
        "ExamineNode",
        "ExamineProject",
        "ExamineRules",
        "ExamineWorkloads",
        "ListStoredLedgers",
        "PlanAlerting",
        "PreviewChannel",
        "PreviewRecovery",
    ];
    for (path, _) in
        methods::all().filter(|(_, needs)| matches!(needs, Needs::Role(role) if *role > AccessRole::Viewer))
    {
        let (method, _) = methods::find(&path).unwrap();
        let is_change = change::NAMES.contains(&format!("{method}Request").as_str());
        assert!(
            is_change || recorded.contains(&method) || reading.contains(&method),
            "{method} needs a record"
        );
    }
}

#[tokio::test]
async fn actions_without_an_entry_are_in_the_audit_trail() {
    let scene = Scene::new().await;
    let channel = || scene.channel.clone();
    RaftServiceClient::new(channel()).take_snapshot(scene.request(Default::default())).await.unwrap();
    let test = scene.request(v1::TestChannelRequest { channel: "chat".into() });
    AlertServiceClient::new(channel()).test_channel(test).await.unwrap();
    LedgerServiceClient::new(channel()).save_ledger(scene.request(Default::default())).await.unwrap();
    let ledger = scene.agents.ledger.copy();
    let records = ledger.access.audit.iter().map(|r| [r.actor.as_str(), &r.caller.method, &r.subject]);
    let expected =
        [["ci", "TakeSnapshot", "n1"], ["ci", "TestChannel", "chat"], ["ci", "SaveLedger", "ledger"]];
    assert_eq!(records.collect::<Vec<_>>(), expected);
    assert!(ledger.access.audit.iter().all(|record| record.caller.token.as_ref() == Some(&scene.token.id)));
}

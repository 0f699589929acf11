//! Tests what answers say about the effect of a request.

use crate::testing::Agents as _;
use holdfast_node::testing::{SharedLedger, TestCluster};
use holdfast_proto::v1::{
    self,
    PlanAction::{Create, Delete, Unchanged, Update},
    alert_service_client::AlertServiceClient,
    cluster_service_client::ClusterServiceClient,
    ledger_service_client::LedgerServiceClient,
    workload_service_client::WorkloadServiceClient,
};
use holdfast_transport::client::endpoint;
use tonic::transport::Channel;

async fn leader() -> Channel {
    let stage = TestCluster::healthy();
    let address = SharedLedger::of(&stage).agent(1, stage.live.clone()).serve().await;
    endpoint(&address, None).unwrap().connect().await.unwrap()
}

#[tokio::test]
async fn a_second_stop_start_or_drain_changes_nothing() {
    let channel = leader().await;
    let (mut workloads, mut nodes) =
        (WorkloadServiceClient::new(channel.clone()), ClusterServiceClient::new(channel));
    let specs =
        holdfast_config::workload::parse("w.toml", "[workload.w]\nexec.command = [\"/bin/true\"]").unwrap();
    let apply = v1::ApplyWorkloadsRequest { specs, ..Default::default() };
    workloads.apply_workloads(apply.clone()).await.unwrap();
    for action in [Update, Unchanged] {
        let request = v1::StopWorkloadRequest { name: "w".into(), accept_loss: false };
        assert_eq!(workloads.stop_workload(request).await.unwrap().get_ref().action(), action);
    }
    let change = workloads.apply_workloads(apply).await.unwrap().into_inner().changes.remove(0);
    assert!(change.stopped && change.notes[0].contains("holdfast workload start w"), "{change:?}");
    for action in [Update, Unchanged] {
        let request = v1::StartWorkloadRequest { name: "w".into(), accept_loss: false };
        assert_eq!(workloads.start_workload(request).await.unwrap().get_ref().action(), action);
    }
    for action in [Update, Unchanged] {
        let request = v1::DrainNodeRequest { node: "n2".into(), ..Default::default() };
        assert_eq!(nodes.drain_node(request).await.unwrap().get_ref().action(), action);
    }
    for action in [Update, Unchanged] {
        let request = v1::UndrainNodeRequest { node: "n2".into() };
        assert_eq!(nodes.undrain_node(request).await.unwrap().get_ref().action(), action);
    }
}

#[tokio::test]
async fn the_schedule_of_backups_is_compared() {
    let mut ledger = LedgerServiceClient::new(leader().await);
    for (keep, action) in
        [(None, Unchanged), (Some(2), Create), (Some(2), Unchanged), (Some(3), Update), (None, Delete)]
    {
        let backup = keep.map(|keep| v1::BackupSpec {
            every_ms: 3_600_000,
            keep,
            to: "/srv".into(),
            no_password: true,
            ..Default::default()
        });
        let request = v1::SetLedgerBackupRequest { backup, ..Default::default() };
        assert_eq!(ledger.set_ledger_backup(request).await.unwrap().get_ref().action(), action);
    }
}

#[tokio::test]
async fn a_plan_of_alerting_names_the_parts_and_changes_nothing() {
    let mut alerts = AlertServiceClient::new(leader().await);
    let file = |channel: &str| {
        let text = format!(
            "[channel.{channel}]\ntype = \"webhook\"\nurl = \"http://127.0.0.1:1/\"\n[[route]]\nchannels = [\"{channel}\"]"
        );
        holdfast_config::alerting::parse("alerts.toml", &text).unwrap()
    };
    assert_eq!(alerts.apply_alerting(file("a")).await.unwrap().get_ref().action(), Create);
    let request = v1::PlanAlertingRequest { configuration: Some(file("b")) };
    let plan = alerts.plan_alerting(request).await.unwrap().into_inner().result.unwrap();
    let parts: Vec<_> = plan.changes.iter().map(|change| (change.part.as_str(), change.action())).collect();
    assert_eq!(parts, [("channel a", Delete), ("channel b", Create), ("route", Update)]);
    let again = alerts.apply_alerting(file("a")).await.unwrap().into_inner();
    assert_eq!((again.action(), again.changes.len()), (Unchanged, 0));
}

#[tokio::test]
async fn only_the_drain_of_the_last_successor_warns() {
    let mut nodes = ClusterServiceClient::new(leader().await);
    for (node, warns) in [("n1", false), ("n3", true), ("n3", false)] {
        let answer =
            nodes.drain_node(v1::DrainNodeRequest { node: node.into(), ..Default::default() }).await.unwrap();
        let warning =
            answer.metadata().get_bin(holdfast_proto::WARNING_METADATA).map(|text| text.to_bytes().unwrap());
        assert_eq!(
            warning.is_some_and(|text| text.starts_with(b"counter wouldn't fail over")),
            warns,
            "{node}"
        );
    }
}

//! Tests streams of output over real connections. n1 is asked, and n2 and n3 store the output.

use crate::testing::Agents as _;
use cluster_core::{
    ids::{InstanceId, NodeId},
    ledger::{Body, Kind, Report, WorkloadSpec},
};
use holdfast_guard::{
    logs::{Writer, slot_dir},
    spec::LogLimits,
};
use holdfast_node::{
    snapshot::ClusterSnapshot,
    testing::{SharedLedger, TestCluster},
};
use holdfast_proto::v1::{self, LogEnd, LogSelection, workload_service_client::WorkloadServiceClient};
use holdfast_transport::client::endpoint;
use std::{sync::Arc, time::Duration};
use tonic::{Code, Status, Streaming, transport::Channel};

type Messages = Streaming<v1::StreamLogsResponse>;

struct Scene {
    stage: TestCluster,
    shared: SharedLedger,
    dir: tempfile::TempDir,
    client: WorkloadServiceClient<Channel>,
    limits: LogLimits,
}

impl Scene {
    /// The workload `w` is applied, and not placed yet.
    async fn of(kind: Kind) -> Self {
        let mut spec = WorkloadSpec::new("w", kind, &["/bin/true"]);
        spec.recovery.restart_attempts = 3;
        let mut stage = TestCluster::founded();
        stage.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
        let (shared, dir) = (SharedLedger::of(&stage), tempfile::tempdir().unwrap());
        let (mut live, mut address) = (stage.live.clone(), String::new());
        for id in [3, 2, 1] {
            let mut agent = shared.agent(id, ClusterSnapshot { is_leader: id == 1, ..live.clone() });
            Arc::get_mut(&mut agent.backend).unwrap().guards = dir.path().join(id.to_string());
            address = agent.serve().await;
            let member = Arc::make_mut(&mut live.members).get_mut(&NodeId(id)).unwrap();
            Arc::make_mut(member).address.clone_from(&address);
        }
        let client = WorkloadServiceClient::new(endpoint(&address, None).unwrap().connect().await.unwrap());
        Self { stage, shared, dir, client, limits: LogLimits::default() }
    }

    fn change(&mut self, change: impl FnOnce(&mut TestCluster)) {
        change(&mut self.stage);
        *self.shared.ledger.write() = self.stage.ledger.clone();
    }

    fn place(&mut self, node: u64) {
        self.change(|stage| stage.place("w", node));
    }

    fn report(&mut self, report: Report) {
        let placement = self.stage.ledger.workloads["w"].slots[&0].placement.as_ref().unwrap();
        let (node, generation, instance) = (placement.node, placement.generation, InstanceId(9));
        let body =
            Body::InstanceReported { node, workload: "w".into(), index: 0, generation, instance, report };
        self.change(|stage| drop(stage.play(body)));
    }

    /// Frees the slot, as the end of an instance that moves does.
    fn unplace(&mut self) {
        self.change(|stage| {
            let slot = stage.ledger.workloads.get_mut("w").unwrap().slots.get_mut(&0).unwrap();
            slot.home = slot.placement.take().map(|placement| placement.node);
        });
    }

    fn write(&self, node: u64, text: &str) {
        let dir = slot_dir(&self.dir.path().join(node.to_string()), "w", 0);
        Writer::open(&dir, self.limits).unwrap().write(text.as_bytes()).unwrap();
    }

    async fn ask(&mut self, request: v1::StreamLogsRequest) -> Result<Messages, Status> {
        Ok(self.client.stream_logs(request).await?.into_inner())
    }

    async fn open(&mut self, selection: LogSelection, follow: bool) -> Messages {
        self.ask(v1::StreamLogsRequest { follow, selection: Some(selection), ..plain() }).await.unwrap()
    }
}

fn plain() -> v1::StreamLogsRequest {
    v1::StreamLogsRequest { name: "w".into(), ..Default::default() }
}

fn all() -> LogSelection {
    LogSelection { all: true, ..LogSelection::default() }
}

async fn next(messages: &mut Messages) -> Option<v1::StreamLogsResponse> {
    tokio::time::timeout(Duration::from_secs(20), messages.message()).await.unwrap().unwrap()
}

async fn next_text(messages: &mut Messages) -> String {
    loop {
        let chunk = next(messages).await.unwrap().chunk;
        if !chunk.is_empty() {
            return String::from_utf8(chunk).unwrap();
        }
    }
}

/// The rest of the output, and its messages.
async fn rest(mut messages: Messages) -> (String, Vec<v1::StreamLogsResponse>) {
    let mut found = Vec::new();
    while let Some(message) = next(&mut messages).await {
        found.push(message);
    }
    (String::from_utf8(found.iter().flat_map(|message| message.chunk.clone()).collect()).unwrap(), found)
}

#[tokio::test]
async fn output_comes_from_the_node_that_runs_the_instance() {
    let mut scene = Scene::of(Kind::Singleton).await;
    scene.place(2);
    assert!(rest(scene.ask(plain()).await.unwrap()).await.1.is_empty(), "no message without a chunk");
    let text = format!("the error\n{}", "some noise\n".repeat(300_000));
    scene.write(2, &text);

    let (found, messages) = rest(scene.open(all(), false).await).await;
    assert!(found == text && messages.len() > 10);
    assert_eq!((messages[0].node.as_str(), messages[0].start.as_ref().unwrap().omitted_bytes), ("n2", 0));

    let (found, messages) = rest(scene.open(LogSelection::default(), false).await).await;
    assert!(found.starts_with("some noise\n") && found.len() == (64 << 10) / 11 * 11);
    assert_eq!(messages[0].start.as_ref().unwrap().omitted_bytes, (text.len() - found.len()) as u64);

    for (tail_bytes, length) in [(0, 64 << 10), (2 << 20, 2 << 20)] {
        let found = rest(scene.ask(v1::StreamLogsRequest { tail_bytes, ..plain() }).await.unwrap()).await.0;
        assert!(found == text[text.len() - length..], "a request without a selection gets exact bytes");
    }
    let wrong = scene.ask(v1::StreamLogsRequest { index: 5, ..plain() }).await;
    assert_eq!(wrong.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn a_follower_gets_each_line_once_until_the_job_has_completed() {
    let mut scene = Scene::of(Kind::Once).await;
    let mut messages = scene.open(LogSelection::default(), true).await;
    let long = "noise\n".repeat(20_000);
    for (node, text) in [(2, long.as_str()), (3, "second\n"), (2, "third\n")] {
        scene.write(node, text);
        scene.place(node);
        let mut found = String::new();
        while found.len() < text.len() {
            found += &next_text(&mut messages).await;
        }
        assert!(found == text);
        scene.unplace();
    }
    scene.write(3, "last\n");
    scene.place(3);
    scene.report(Report::Completed);
    let (found, messages) = rest(messages).await;
    assert_eq!((found.as_str(), messages.last().unwrap().end()), ("last\n", LogEnd::Completed));

    assert_eq!(rest(scene.open(all(), true).await).await.0, "second\nlast\n");
    let earlier = LogSelection { node: "n2".into(), lines: Some(1), ..LogSelection::default() };
    let (found, messages) = rest(scene.open(earlier, false).await).await;
    assert_eq!(found, "third\n");
    assert_eq!(messages[0].start.as_ref().unwrap().other_nodes, ["n3"]);
}

#[tokio::test]
async fn a_follower_gets_the_last_output_of_a_deleted_workload() {
    let mut scene = Scene::of(Kind::Singleton).await;
    scene.place(2);
    scene.write(2, "one\n");
    let mut messages = scene.open(all(), true).await;
    assert_eq!(next_text(&mut messages).await, "one\n");
    scene.write(2, "two\n");
    scene.change(|stage| drop(stage.ledger.workloads.remove("w")));
    let (found, messages) = rest(messages).await;
    assert_eq!((found.as_str(), messages.last().unwrap().end()), ("two\n", LogEnd::Removed));

    let selection = Some(LogSelection { node: "n2".into(), offset: Some(0), ..LogSelection::default() });
    let outside = v1::StreamLogsRequest { name: "../logs/w".into(), selection, ..plain() };
    assert_eq!(scene.ask(outside).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn output_that_is_dropped_unread_is_counted() {
    let mut scene = Scene::of(Kind::Singleton).await;
    scene.limits = LogLimits { segment_bytes: 8, segments: 2 };
    scene.place(2);
    scene.write(2, "one\ntwo\nthree\nfour\nfive\nsix\n");
    let behind = LogSelection { node: "n2".into(), offset: Some(4), ..LogSelection::default() };
    let (found, messages) = rest(scene.open(behind, false).await).await;
    assert_eq!((found.as_str(), messages[0].skipped_bytes), ("five\nsix\n", 15));
    let (found, messages) = rest(scene.open(all(), false).await).await;
    assert_eq!((found.as_str(), messages[0].start.as_ref().unwrap().dropped), ("five\nsix\n", true));
}

#[tokio::test]
async fn the_usual_instance_is_the_lowest_that_exists() {
    let mut scene = Scene::of(Kind::Daemon).await;
    scene.change(|stage| drop(stage.ledger.workloads.get_mut("w").unwrap().slots.remove(&0)));
    let lowest = LogSelection { lowest_index: true, ..LogSelection::default() };
    let start = rest(scene.open(lowest, false).await).await.1.remove(0).start.unwrap();
    assert_eq!((start.index, start.instances), (1, 2));
}

mod answers;
mod sockets;

use crate::{message::Transport, serve::Server};
use cluster_core::{
    ids::NodeId,
    ledger::{Body, Kind, WorkloadSpec},
};
use hickory_proto::{
    op::{Edns, Message, Query},
    rr::{Name, Record, RecordType},
};
use holdfast_node::testing::{LeaderFault, SharedLedger, TestCluster, node_up};
use std::{net::Ipv4Addr, sync::Arc};

const UDP: Transport = Transport::Udp { from: std::net::IpAddr::V4(Ipv4Addr::LOCALHOST) };

fn replicas(name: &str, count: u32) -> WorkloadSpec {
    let mut spec = WorkloadSpec::new(name, Kind::Replicas, &["/bin/sleep", "1000"]);
    spec.replicas = count;
    spec.ports.insert("http".into(), 0);
    spec
}

/// Node `nN` has the address 10.0.0.N. Each runs one replica of `web`, and n1 two. `idle` doesn't run.
fn shop(nodes: u8) -> TestCluster {
    let mut stage = TestCluster::founded();
    for node in 4..=nodes {
        stage.play(node_up(node.into(), 1));
    }
    let specs = vec![replicas("web", u32::from(nodes) + 1), replicas("idle", 1)];
    stage.play(Body::WorkloadsApplied { specs, if_version: None });
    stage.place_at("web", 0, 1);
    for node in 1..=nodes {
        stage.place_at("web", node.into(), node.into());
        stage.ledger.nodes.get_mut(&NodeId(node.into())).unwrap().profile.address =
            format!("10.0.0.{node}:7400");
    }
    stage
}

fn server(stage: &TestCluster) -> Arc<Server> {
    let (mut local, _) = SharedLedger::of(stage).node(1, stage.live.clone(), LeaderFault::None);
    local.identity.cluster_name.clone_from(&stage.me.cluster_name);
    Server::new(local)
}

fn question(name: &str, kind: RecordType, payload: Option<u16>) -> Vec<u8> {
    let mut message = Message::query();
    message.add_query(Query::query(Name::from_labels(name.split('.').map(str::as_bytes)).unwrap(), kind));
    message.edns = payload.map(|payload| Edns::new().set_max_payload(payload).clone());
    message.to_vec().unwrap()
}

fn ask(server: &Server, name: &str, kind: RecordType) -> Message {
    Message::from_vec(&server.reply(&question(name, kind, None), UDP).unwrap().bytes).unwrap()
}

fn data(records: &[Record]) -> Vec<String> {
    let mut all: Vec<String> = records.iter().map(|record| record.data.to_string()).collect();
    all.sort();
    all
}

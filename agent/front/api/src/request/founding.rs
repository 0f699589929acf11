//! Delays changes to a new cluster until its founders have registered in the ledger.
//!
//! A cluster has a leader shortly before its nodes are registered. Until they are, the cluster seems smaller than it
//! is. A workload that is applied then gets the wrong kind of lease, and keeps it until it is restarted.

use super::{call::Call, leader::Api};
use crate::view::ApiView;
use holdfast_node::snapshot::LiveState;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long after the founding a change waits for nodes. A founder that is missing for longer may be lost, and the
/// cluster must be usable without it.
const FOUNDERS_EXPECTED_FOR: Duration = Duration::from_secs(15);
const CHECK_EVERY: Duration = Duration::from_millis(20);

impl Api {
    /// Waits until the founders have registered, for at most half of the time that the call has left.
    pub(super) async fn wait_for_founders(&self, call: &Call) {
        let registered = async {
            while self.with_view(expects_founders) {
                sleep(CHECK_EVERY).await;
            }
        };
        // The change is also valid without them.
        let _timed_out = timeout((call.remaining() / 2).min(FOUNDERS_EXPECTED_FOR), registered).await;
    }
}

fn expects_founders(view: &ApiView<'_>) -> bool {
    let Some(cluster) = &view.ledger.cluster else { return true };
    if Duration::from_millis(view.now.since_ms(cluster.founded_at)) >= FOUNDERS_EXPECTED_FOR {
        return false;
    }
    let registered = &view.ledger.nodes;
    let first_voters = usize::try_from(cluster.settings.voters).unwrap_or(usize::MAX);
    let mut alive = view.live.members.values().filter(|member| member.state == LiveState::Alive);
    registered.len() < first_voters || alive.any(|member| !registered.contains_key(&member.node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Agents as _, Viewed as _};
    use cluster_core::{
        ids::{NodeId, RequestId},
        time::WallTime,
    };
    use holdfast_common::clock;
    use holdfast_node::testing::{SharedLedger, TestCluster, heard, node_up, play};
    use holdfast_proto::v1::{self, workload_service_client::WorkloadServiceClient};
    use holdfast_transport::client::endpoint;
    use std::sync::Arc;
    use tonic::Request;

    /// A cluster that was founded just now. Its node n4 is alive, but not registered yet.
    fn with_unregistered_node() -> TestCluster {
        let mut cluster = TestCluster::founded();
        cluster.now = clock::wall();
        cluster.ledger.cluster.as_mut().unwrap().founded_at = cluster.now;
        Arc::make_mut(&mut cluster.live.members).insert(NodeId(4), Arc::new(heard(4)));
        cluster
    }

    async fn apply_workload(address: String, limit: Duration) {
        let spec = v1::WorkloadSpec {
            name: "web".into(),
            kind: v1::WorkloadKind::Singleton.into(),
            exec: Some(v1::ExecSpec { command: vec!["/bin/true".into()], ..Default::default() }),
            ..Default::default()
        };
        let mut request = Request::new(v1::ApplyWorkloadsRequest { specs: vec![spec], ..Default::default() });
        request.set_timeout(limit);
        let channel = endpoint(&address, None).unwrap().connect().await.unwrap();
        WorkloadServiceClient::new(channel).apply_workloads(request).await.unwrap();
    }

    #[test]
    fn founders_are_expected_until_they_register_or_their_time_is_over() {
        let mut cluster = with_unregistered_node();
        assert!(expects_founders(&cluster.view()));
        cluster.play(node_up(4, 1));
        assert!(!expects_founders(&cluster.view()));

        cluster.ledger.cluster.as_mut().unwrap().settings.voters = 5;
        assert!(expects_founders(&cluster.view()), "the fifth voter is missing");
        cluster.now = WallTime(cluster.now.0 + u64::try_from(FOUNDERS_EXPECTED_FOR.as_millis()).unwrap());
        assert!(!expects_founders(&cluster.view()));
    }

    #[tokio::test]
    async fn a_workload_is_applied_only_after_the_founders_have_registered() {
        let cluster = with_unregistered_node();
        let shared = SharedLedger::of(&cluster);
        let leader = shared.agent(1, cluster.live.clone());
        let applying = tokio::spawn(apply_workload(leader.serve().await, Duration::from_secs(30)));
        sleep(Duration::from_millis(500)).await;
        assert!(!shared.ledger.copy().workloads.contains_key("web"));

        play(&mut shared.ledger.write(), clock::wall(), "node:n4", RequestId(0), node_up(4, 1));
        applying.await.unwrap();
        assert!(shared.ledger.copy().workloads.contains_key("web"));
    }

    #[tokio::test]
    async fn a_founder_that_never_registers_does_not_make_a_change_fail() {
        let cluster = with_unregistered_node();
        let leader = SharedLedger::of(&cluster).agent(1, cluster.live.clone());
        apply_workload(leader.serve().await, Duration::from_secs(4)).await;
    }
}

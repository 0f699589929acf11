//! Answers other agents: their calls, their gossip streams, and their orders in a drill.

pub mod duplicates;
mod fault;
pub mod gossip_handler;
pub mod handler;
mod images;

use crate::{base::Base, cluster::ClusterLink};
use gossip_handler::GossipHandler;
use handler::Handler;
use holdfast_access::enrolment::Enrolment;
use holdfast_api::backend::Backend;
use holdfast_common::{TlsFiles, limits::QUESTIONS_IN_FLIGHT};
use holdfast_guard::keeper::secret::KeeperSecret;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// `tls` has the files of this node's certificate, for the process that freezes it in a drill.
pub fn handler(
    base: &Base,
    backend: &Backend,
    cluster: &ClusterLink,
    enrolment: Arc<Enrolment>,
    secret: KeeperSecret,
    tls: Option<TlsFiles>,
    dev: bool,
) -> Arc<Handler> {
    let local = &base.local;
    let faults = fault::Faults::new(fault::Parts {
        identity: local.identity.clone(),
        exe: local.exe.clone(),
        guards: base.supervisor.dir().to_owned(),
        tls,
        dev,
        peers: local.peers.clone(),
        proposer: base.proposer.clone(),
        replica: base.replica.clone(),
        live: local.live.clone(),
        drills: backend.drills.clone(),
    });
    let gossip_handler = Arc::new(GossipHandler {
        identity: local.identity.clone(),
        membership: local.membership.clone(),
        live: local.live.clone(),
        inputs: base.inputs.clone(),
    });
    Arc::new(Handler {
        setups: base.setups.clone(),
        images: images::Images::new(),
        connections: cluster.connections.clone(),
        vault: base.vault.clone(),
        identity: local.identity.clone(),
        incarnation: base.incarnation,
        membership: local.membership.clone(),
        founding: cluster.founding.clone(),
        consensus: base.consensus.clone(),
        proposer: base.proposer.clone(),
        replica: base.replica.clone(),
        live: local.live.clone(),
        inputs: base.inputs.clone(),
        secret,
        gossip_handler,
        pulse: Arc::default(),
        recorder: backend.archive.recorder.clone(),
        questions: Semaphore::new(QUESTIONS_IN_FLIGHT),
        drills: backend.drills.clone(),
        faults,
        recovery: cluster.recovery.clone(),
        timing: local.timing,
        enrolment,
    })
}

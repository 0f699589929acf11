//! What the parts of this crate are started with: the node, and the handles that subsystems don't get.

use crate::input::Input;
use cluster_core::ids::{BootId, Incarnation};
use holdfast_consensus::Consensus;
use holdfast_node::{LocalNode, propose::Proposer, replica::Replica};
use holdfast_peer::setups::Setups;
use holdfast_secrets::Vault;
use holdfast_workload::supervisor::Supervisor;
use std::sync::Arc;
use tokio::{runtime::Handle, sync::mpsc, task::JoinSet};

pub struct Base {
    pub local: LocalNode,
    pub boot: BootId,
    pub incarnation: Incarnation,
    pub replica: Arc<Replica>,
    pub consensus: Consensus,
    pub proposer: Arc<Proposer>,
    pub supervisor: Arc<Supervisor>,
    pub vault: Arc<Vault>,
    pub setups: Setups,
    /// The thread for work that must not delay heartbeats.
    pub requests: Handle,
    /// The inputs of the event loop.
    pub inputs: mpsc::Sender<Input>,
}

impl Base {
    /// Passes everything from a subsystem's channel to the event loop.
    pub fn relay<T: Send + 'static>(
        &self,
        tasks: &mut JoinSet<()>,
        mut received: mpsc::Receiver<T>,
        to_input: impl Fn(T) -> Input + Send + 'static,
    ) {
        let inputs = self.inputs.clone();
        tasks.spawn(async move {
            while let Some(item) = received.recv().await {
                let _stopping = inputs.send(to_input(item)).await;
            }
        });
    }
}

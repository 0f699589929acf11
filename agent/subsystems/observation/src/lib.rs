//! Observes this host and what runs on it, once a second, and finds signs of trouble.
//!
//! A thread of its own measures (`sampler`), so that the agent's runtime neither waits nor wakes for it. What it finds
//! goes to the black box (`recording`), and to the leader if people or rules should know (`teller`).
//!
//! Which values are trouble, and what follows, is decided in `cluster_core::diagnosis`.

mod clock_jumps;
mod devices;
mod file_thread;
mod files;
pub mod host_metrics;
pub mod investigator;
mod kernel;
mod memory_kills;
mod notes;
mod predictions;
mod sampler;
mod stream;
mod teller;
mod unusual;
mod workloads;

pub use memory_kills::KillCounter;
pub use workloads::{COMPARED, Followed};

use holdfast_config::AgentConfig;
use holdfast_logs::Rules;
use holdfast_node::LocalNode;
use holdfast_peer::recording::Observation;
use holdfast_probes::ProbeContext;
use holdfast_recording::Recorder;
use holdfast_workload::{exported::Exported, health_checks::Latencies};
use investigator::{Investigator, Suspect};
use notes::SignQueue;
pub use sampler::Sampler;
use std::{path::PathBuf, sync::Arc};
use teller::Teller;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

/// What observation needs beside the node.
pub struct ObserverParts {
    /// The directory with the output of the workloads.
    pub guards: PathBuf,
    pub recorder: Arc<Recorder>,
    pub rules: Arc<Rules>,
    pub probes: Arc<ProbeContext>,
}

/// How the instances of this node feed observation, and learn from it.
pub struct InstanceLinks {
    pub observed: watch::Receiver<Arc<Observation>>,
    pub followed: watch::Sender<Vec<Followed>>,
    /// Instances whose health check fails are examined.
    pub suspects: mpsc::Sender<Suspect>,
    pub exported: Exported,
    pub latencies: Latencies,
}

pub struct Observer {
    /// Measures until it is dropped.
    pub sampler: Sampler,
    pub sampled: watch::Receiver<host_metrics::Worst>,
    pub instances: InstanceLinks,
    /// What this node tells itself while it leads.
    pub own: mpsc::Receiver<Box<Observation>>,
}

/// Starts the thread that measures, and the tasks that examine instances and tell the leader.
///
/// # Errors
/// No thread can be started.
pub fn start(
    tasks: &mut JoinSet<()>,
    local: &LocalNode,
    config: &AgentConfig,
    parts: ObserverParts,
) -> std::io::Result<Observer> {
    let (exported, latencies, notes) = (Exported::default(), Latencies::default(), SignQueue::default());
    let (told, observed) = watch::channel(Arc::default());
    let (follows, followed) = watch::channel(Vec::new());
    let (samples, sampled) = watch::channel(host_metrics::Worst::new());
    let sampler = Sampler::start(sampler::Parts {
        data_dir: local.identity.data_dir.clone(),
        guards: parts.guards,
        recorder: parts.recorder,
        ledger: local.ledger.clone(),
        rules: parts.rules,
        followed,
        told,
        sampled: samples,
        exported: exported.clone(),
        latencies: latencies.clone(),
        files: config.logs.files.clone(),
        notes: notes.clone(),
    })?;
    let (suspected, suspects) = mpsc::channel(investigator::QUEUED);
    tasks.spawn(Investigator { probes: parts.probes, suspects, notes }.run());
    let (to_itself, own) = mpsc::channel(1);
    tasks.spawn(Teller { local: local.clone(), observed: observed.clone(), own: to_itself }.run());
    let instances = InstanceLinks { observed, followed: follows, suspects: suspected, exported, latencies };
    Ok(Observer { sampler, sampled, instances, own })
}

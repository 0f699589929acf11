//! Starts openraft and opens this node's log when the node first takes part in consensus. A node with a log starts at
//! once. Any other node starts when it has pledged to found a cluster, or when a voter first contacts it. Most agents
//! never vote. They have no log, and save openraft's timers and memory.
//!
//! `Consensus` is the interface to it.

use super::{
    LogObserver, Machine,
    compaction::compact_by_size,
    error::ConsensusError,
    heartbeats,
    leader_contact::LeaderContact,
    log_store::LogStore,
    network::Network,
    receive::{Receiver, stopped},
    settings::Store,
    state_machine::StateMachine,
    status::{self, Role, Status},
    store::open_store,
    types::Types,
};
use crate::{alarm::Alarm, storage::log::LogFile};
use futures::future::BoxFuture;
use holdfast_common::StorageError;
use openraft::{Raft, async_runtime::watch::WatchReceiver};
use std::{
    sync::{Arc, Mutex},
    time::Instant,
};
use tokio::{
    runtime::Handle,
    sync::{OnceCell, watch},
};
use tokio_util::task::TaskTracker;

/// Called once the log is open and before it is used. It durably records elsewhere that this node must have a log.
pub type LogOpenedHook = Box<dyn FnOnce() -> BoxFuture<'static, Result<(), StorageError>> + Send>;

/// Everything that openraft is started with. It is used once.
pub(crate) struct Parts {
    pub(crate) config: Arc<openraft::Config>,
    pub(crate) network: Network,
    pub(crate) store: Store,
    pub(crate) machine: Box<dyn Machine>,
    pub(crate) observer: Arc<dyn LogObserver>,
    pub(crate) begun: LogOpenedHook,
}

pub(crate) struct Running {
    pub(crate) raft: Raft<Types, StateMachine>,
    pub(crate) receiver: Receiver,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) log: LogStore,
    pub(crate) started_at: Instant,
    file: Option<LogFile>,
}

pub(crate) struct Core {
    running: OnceCell<Running>,
    /// `None` once openraft was started, or must not be started any more.
    parts: Mutex<Option<Parts>>,
    status: watch::Sender<Arc<Status>>,
    tasks: TaskTracker,
    /// The runtime of openraft. The call that starts it may come from another one.
    runtime: Handle,
}

impl Core {
    /// openraft will run on the calling runtime.
    pub(crate) fn new(parts: Parts, tasks: TaskTracker) -> Arc<Self> {
        Arc::new(Self {
            running: OnceCell::new(),
            parts: Mutex::new(Some(parts)),
            status: watch::Sender::default(),
            tasks,
            runtime: Handle::current(),
        })
    }

    pub(crate) fn status(&self) -> watch::Receiver<Arc<Status>> {
        self.status.subscribe()
    }

    /// The running core, or `None` if it wasn't started.
    pub(crate) fn get(&self) -> Option<&Running> {
        self.running.get()
    }

    /// Returns the running core. Starts it if necessary.
    pub(crate) async fn running(self: &Arc<Self>) -> Result<&Running, ConsensusError> {
        if self.running.get().is_none() {
            let core = self.clone();
            // A task, so that the start is completed even if the caller stops waiting.
            let start = async move {
                let started = core.running.get_or_try_init(|| core.start()).await;
                started.map(|_| ())
            };
            self.tasks.spawn_on(start, &self.runtime).await.map_err(|panicked| {
                report_stopped(&self.status, panicked.to_string());
                stopped(&panicked)
            })??;
        }
        self.running.get().ok_or_else(|| ConsensusError::Stopped("its core didn't start".into()))
    }

    async fn start(&self) -> Result<Running, ConsensusError> {
        let parts = self.parts.lock().expect("no holder of this lock panics").take();
        let parts = parts.ok_or_else(|| ConsensusError::Stopped("its core has ended".into()))?;
        let started = self.start_with(parts).await;
        if let Err(error) = &started {
            report_stopped(&self.status, error.to_string());
        }
        started
    }

    async fn start_with(&self, parts: Parts) -> Result<Running, ConsensusError> {
        let Parts { config, network, store, machine, observer, begun } = parts;
        let (timings, leader_contact) = (network.timings, network.leader_contact.clone());
        let opened = tokio::task::spawn_blocking(move || open_store(&store, machine, observer)).await;
        let (log, file, machine) = opened.map_err(|error| stopped(&error))??;
        // This must happen before any peer gets an answer that depends on this log.
        begun().await?;
        let alarm = Alarm::new().map_err(|error| stopped(&error))?;
        let raft = Raft::new(network.me, config, network, log.clone(), machine).await;
        let raft = raft.map_err(|error| stopped(&error))?;
        let mut metrics = raft.metrics();
        let (log_reader, sender) = (log.clone(), self.status.clone());
        sender.send_replace(Arc::new(status::status(&metrics.borrow_watched(), &log_reader)));
        // Converts openraft's metrics to `Status` as long as openraft runs.
        self.tasks.spawn(async move {
            while metrics.changed().await.is_ok() {
                let now = status::status(&metrics.borrow_watched(), &log_reader);
                if **sender.borrow() != now {
                    sender.send_replace(Arc::new(now));
                }
            }
            // openraft has ended, by a shutdown or by a panic. Tasks that wait for a status must learn of both.
            report_stopped(&sender, "its core has ended".to_owned());
        });
        self.tasks.spawn(compact_by_size(raft.clone(), log.clone()));
        let receiver = Receiver::new(raft.clone(), leader_contact.clone(), timings.election_max);
        self.tasks.spawn(heartbeats::send_while_leading(raft.clone(), timings.heartbeat, alarm));
        Ok(Running { raft, receiver, leader_contact, log, started_at: Instant::now(), file })
    }

    /// Stops openraft. Afterwards it can't be started again.
    pub(crate) async fn shutdown(self: &Arc<Self>) {
        drop(self.parts.lock().expect("no holder of this lock panics").take());
        // Waits for a start that is in progress.
        let running = self.running().await.ok();
        if let Some(running) = running
            && let Err(error) = running.raft.shutdown().await
        {
            tracing::error!(%error, "consensus didn't shut down cleanly");
        }
        self.tasks.close();
        self.tasks.wait().await;
        if let Some(file) = running.and_then(|running| running.file.as_ref()) {
            file.close().await;
        }
    }
}

fn report_stopped(status: &watch::Sender<Arc<Status>>, why: String) {
    status.send_modify(|last| {
        let last = Arc::make_mut(last);
        last.role = Role::Stopped;
        last.failure.get_or_insert(why);
    });
}

//! This node's part in a drill: it falls silent, or is drained, for a limited time.
//!
//! Both end by themselves, without the leader or the agent that began the drill. `drill` has the rest.

use crate::stop::host_stop;
use cluster_core::ids::{ClusterId, NodeId};
use holdfast_common::TlsFiles;
use holdfast_drill::{
    Confirmation, Drills,
    freezer::{self, FreezeOrder},
    silence::Deaf,
};
use holdfast_guard::{keeper::state::State, sys::ProcessId};
use holdfast_node::{Identity, propose::Proposer, replica::Replica, snapshot::ClusterSnapshot};
use holdfast_peer::{
    drills::{DrillAction, FaultOrder},
    refused::Refused,
};
use holdfast_transport::client::Peers;
use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::task::AbortOnDropHandle;

/// What the faults of a drill need of the agent.
pub struct Parts {
    pub identity: Identity,
    pub exe: PathBuf,
    pub guards: PathBuf,
    pub tls: Option<TlsFiles>,
    pub dev: bool,
    pub peers: Arc<Peers>,
    pub proposer: Arc<Proposer>,
    pub replica: Arc<Replica>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub drills: Arc<Drills>,
}

/// Carries out the faults of drills, one at a time.
pub struct Faults {
    parts: Arc<Parts>,
    /// The fault that is under way, or the last one.
    task: Mutex<Option<AbortOnDropHandle<()>>>,
}

impl Faults {
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        Self { parts: Arc::new(parts), task: Mutex::default() }
    }

    fn check_takes_part(&self) -> Result<(), Refused> {
        if self.parts.dev {
            return Err(Refused::No("an agent with --dev takes no part in drills".into()));
        }
        Ok(())
    }

    /// Checks that this node could fall silent, without disturbing it.
    pub fn check_silence(&self) -> Result<(), Refused> {
        self.check_takes_part()?;
        if std::process::id() == 1 {
            let why = "its agent is the first process of a container, which the kernel doesn't let stop";
            return Err(Refused::No(why.into()));
        }
        Deaf::check().map_err(|error| Refused::No(format!("it can't be silenced, because {error}").into()))
    }

    /// Returns as soon as the fault is accepted.
    pub fn begin(&self, cluster: ClusterId, order: FaultOrder) -> Result<(), Refused> {
        if order.drain {
            self.check_takes_part()?;
        } else {
            self.check_silence()?;
        }
        let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
        if task.as_ref().is_some_and(|task| !task.is_finished()) {
            return Err(Refused::Busy("this node takes part in a drill already".into()));
        }
        let parts = self.parts.clone();
        *task = Some(AbortOnDropHandle::new(tokio::spawn(async move { parts.run(cluster, order).await })));
        Ok(())
    }
}

impl Parts {
    async fn run(&self, cluster: ClusterId, order: FaultOrder) {
        let voters = self.voters();
        let confirmation = Confirmation::new(&self.peers, cluster, order.drill, &voters);
        tokio::select! {
            () = sleep(order.begins_in) => {}
            () = confirmation.lost() => {
                tracing::info!("the drill ended before its part for this node began");
                return;
            }
        }
        let lasts = order.ends_in.saturating_sub(order.begins_in);
        if order.drain {
            tracing::warn!(seconds = lasts.as_secs(), "a drill drains this node");
            self.be_drained(lasts, &confirmation).await;
        } else {
            drop(confirmation);
            tracing::warn!(seconds = lasts.as_secs(), "a drill makes this node silent");
            if let Err(error) = self.fall_silent(cluster, order.drill, lasts, voters).await {
                tracing::error!(%error, "this node's part in the drill failed");
            }
        }
        tracing::info!("the drill is over for this node");
        // While it was silent, this voter didn't hear when the drill ended. It must not keep the next one from
        // beginning.
        Confirmation::new(&self.peers, cluster, order.drill, &self.voters()).lost().await;
        self.drills.register().step(std::time::Instant::now(), order.drill, DrillAction::End);
    }

    fn voters(&self) -> BTreeMap<NodeId, String> {
        self.live.borrow().clone().voter_addresses(&self.replica.ledger)
    }

    /// Returns when the agent and its keeper continue.
    async fn fall_silent(
        &self,
        cluster: ClusterId,
        drill: u64,
        lasts: Duration,
        voters: BTreeMap<NodeId, String>,
    ) -> io::Result<()> {
        let guards = self.guards.clone();
        let keeper =
            tokio::task::spawn_blocking(move || State::read(&guards)).await.map_err(io::Error::other)?;
        let keeper =
            keeper.map_err(io::Error::other)?.ok_or_else(|| io::Error::other("there is no keeper"))?;
        let order = FreezeOrder {
            agent: ProcessId::of(std::process::id())?,
            keeper: keeper.process,
            lasts_ms: u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX),
            cluster,
            drill,
            voters,
            tls: self.tls.clone().map(|files| [files.ca, files.cert, files.key]),
        };
        let _deaf = Deaf::begin().map_err(io::Error::other)?;
        freezer::freeze(&self.exe, &order).await
    }

    async fn be_drained(&self, lasts: Duration, confirmation: &Confirmation) {
        let Identity { node, session, name, data_dir, .. } = &self.identity;
        let drained = host_stop::drain(&self.proposer, &self.replica, (*node, name), data_dir).await;
        if let Err(why) = &drained {
            tracing::error!(%why, "this node isn't drained for the drill");
        } else {
            tokio::select! {
                () = sleep(lasts) => {}
                () = confirmation.lost() => {}
            }
        }
        // If this agent ends before, the next one lifts the drain.
        let id = (*node, *session, name.clone());
        let undrained = host_stop::undrain(self.proposer.clone(), self.replica.clone(), id, data_dir.clone());
        if let Err(error) = undrained.await {
            tracing::error!(%error, "the drill's drain may return; lift it with `holdfast node undrain`");
        }
    }
}

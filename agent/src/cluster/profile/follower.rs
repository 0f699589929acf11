//! Carries out this host's duties in a change of the profile, which `cluster_core::profile_change` decides.

use super::{checks, store, store_first};
use crate::{cluster::disaster_recovery::Restart, input::Input};
use cluster_core::{
    ids::RequestId,
    ledger::Body,
    profile_change::{self, Duty, Stage, Step},
    text::{Text, catalogue::profiles},
    timing::Timing,
};
use holdfast_common::clock;
use holdfast_guard::page::PageReader;
use holdfast_node::LocalNode;
use holdfast_workload::supervisor::Supervisor;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

/// The pause between two attempts at a duty.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The pause after a restart was found to be impossible.
const RESTART_AGAIN: Duration = Duration::from_secs(5);
/// How long an obstacle must last before the change is refused. Guards that are just starting have no state file.
const REFUSE_AFTER: Duration = Duration::from_secs(5);
/// A deadline page that is missing for this long is reported in the log.
const PAGE_WITHIN: Duration = Duration::from_secs(5);
/// How long a report may take to reach this agent's own ledger, before it is repeated.
const APPLIED_WITHIN: Duration = Duration::from_secs(2);

pub struct Follower {
    pub local: LocalNode,
    pub supervisor: Arc<Supervisor>,
    pub dev: bool,
}

impl Follower {
    /// Runs until the agent must restart with another profile.
    pub async fn run(self, restart: Arc<Restart>, inputs: mpsc::Sender<Input>) {
        let mut applied = self.local.applied.clone();
        while self.local.read(|ledger| ledger.cluster.is_none()) {
            if applied.changed().await.is_err() {
                return;
            }
        }
        match store_first(&self.local).await {
            Ok(true) => return restart.now(),
            Ok(false) => {}
            Err(error) => {
                let _stopping = inputs.send(Input::Fatal(error.to_string())).await;
                return;
            }
        }
        loop {
            match self.duty() {
                None => {
                    if applied.changed().await.is_err() {
                        return;
                    }
                }
                Some(Duty::Complete { round, stage }) => {
                    if let Some(step) = self.examine(round, stage).await {
                        self.report(step).await;
                    }
                    sleep(POLL_EVERY).await;
                }
                Some(Duty::Restart) => match self.prepare_restart().await {
                    Ok(true) => return restart.now(),
                    Ok(false) => sleep(POLL_EVERY).await,
                    Err(reason) => {
                        tracing::error!(%reason, "this host can't change to the cluster's profile yet");
                        sleep(RESTART_AGAIN).await;
                    }
                },
            }
        }
    }

    fn duty(&self) -> Option<Duty> {
        let LocalNode { identity, timing, .. } = &self.local;
        self.local.read(|ledger| profile_change::duty(ledger, identity.node, identity.session, timing))
    }

    /// The report about the stage. `None` while the stage isn't complete here, or that isn't known.
    async fn examine(&self, round: u64, stage: Stage) -> Option<Step> {
        let node = self.local.identity.node;
        let page = self.page().await?;
        if stage == Stage::Check {
            let target = self.local.read(|ledger| ledger.wanted_profile().and_then(Timing::named))?;
            if let Err(reason) = self.check(&target).await {
                return Some(Step::Refused { round, node, reason });
            }
        }
        let remaining = page.read().ok()?.deadline.boot.since(clock::now().boot);
        self.local
            .read(|ledger| stage.is_lease_ready(ledger, remaining))
            .then_some(Step::Completed { round, node })
    }

    /// The deadline page of the short lease. The keeper creates it as soon as it learns of the epoch.
    async fn page(&self) -> Option<PageReader> {
        let began = Instant::now();
        loop {
            let epoch = self.local.read(|ledger| Some(ledger.nodes.get(&self.local.identity.node)?.epoch))?;
            let dir = self.supervisor.dir().to_owned();
            match tokio::task::spawn_blocking(move || PageReader::open(&dir, epoch)).await.ok()? {
                Ok(page) => return Some(page),
                Err(_) if began.elapsed() < PAGE_WITHIN => sleep(POLL_EVERY).await,
                Err(error) => {
                    tracing::error!(%error, "the change of the profile waits, because this host's lease is unknown");
                    return None;
                }
            }
        }
    }

    async fn check(&self, target: &Timing) -> Result<(), Text> {
        if self.dev {
            return Err(profiles::DEVELOPMENT.text());
        }
        let began = Instant::now();
        while let Err(obstacle) = checks::guards_can_change(&self.supervisor, target).await {
            if began.elapsed() >= REFUSE_AFTER {
                return Err(obstacle);
            }
            sleep(POLL_EVERY).await;
        }
        checks::agent_can_restart(&self.local.exe).await
    }

    async fn report(&self, step: Step) {
        let actor = format!("node:{}", self.local.identity.name);
        match self.local.raft.propose(actor.into(), RequestId(0), Body::ProfileChanged(step)).await {
            Ok((at, _)) => {
                let mut applied = self.local.applied.clone();
                let _in_time =
                    timeout(APPLIED_WITHIN, applied.wait_for(|index| *index >= at.index)).await.is_ok();
            }
            Err(error) => tracing::debug!(%error, "the report about the profile isn't written yet"),
        }
    }

    /// Stores the new profile. Returns whether the agent must restart now.
    async fn prepare_restart(&self) -> Result<bool, Text> {
        if !self.is_restart_confirmed().await {
            return Ok(false);
        }
        checks::agent_can_restart(&self.local.exe).await?;
        if !store(&self.local).await.map_err(|error| error.to_string())? {
            return Ok(false);
        }
        self.give_up_leadership().await;
        Ok(true)
    }

    /// An outdated copy of the ledger may have a former profile.
    async fn is_restart_confirmed(&self) -> bool {
        self.local.raft.confirm_read().await.is_ok() && self.duty() == Some(Duty::Restart)
    }

    /// Spares the cluster the time without a leader.
    async fn give_up_leadership(&self) {
        let me = self.local.identity.node;
        let live = self.local.live.borrow().clone();
        if live.leader != Some(me) {
            return;
        }
        let successor = self.local.read(|ledger| {
            let mut others = live.voter_groups.iter().flatten().copied().filter(|voter| *voter != me);
            others.find(|voter| ledger.nodes.get(voter).is_some_and(|node| node.is_there()))
        });
        if let Some(successor) = successor
            && let Err(error) = self.local.raft.transfer_leader(successor).await
        {
            tracing::warn!(%error, "the leadership wasn't transferred; the voters will elect a leader");
        }
    }
}

//! `recovery/plan.json`: what the next process of this agent does before it takes part in consensus, because its cluster was
//! recovered. A crash at any point is harmless: the plan is carried out again until it is complete.

use cluster_core::{
    ids::{ClusterId, LogId, NodeId, RequestId},
    ledger::{Body, Caller, Command, Death, Ledger, NodeState},
    text::catalogue::evidence,
    time::WallTime,
};
use holdfast_common::{StorageError, clock, disaster_recovery_files, files};
use holdfast_consensus::{
    ConsensusError,
    recover::{Paths, make_only_voter, put_aside},
};
use holdfast_ledger_file::codec;
use holdfast_node::{
    data_dir::DataDir,
    replica::{Replica, ReplicaMachine},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

const FILE: &str = "plan.json";
const FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoveryPlan {
    format: u32,
    /// The new id of the cluster.
    pub cluster: ClusterId,
    /// `None`: another node becomes the voter, and this one follows it.
    pub lead: Option<Lead>,
}

/// This node becomes the only voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lead {
    /// The operator.
    pub actor: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<Box<Caller>>,
    /// The members that answered. All others are lost.
    pub reachable: BTreeSet<NodeId>,
    /// The lost nodes that are switched off or destroyed, as the operator says.
    pub off: Vec<NodeId>,
    pub leaderless_since: WallTime,
    /// This node had no vote, so it continues from its copy of the ledger, which is in [`copy_dir`].
    pub from_copy: bool,
    /// The lost voters are no majority.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub lost_minority: bool,
}

/// Where the ledger of a node without a vote is stored until the plan is carried out.
#[must_use]
pub fn copy_dir(data_dir: &Path) -> PathBuf {
    disaster_recovery_files::dir(data_dir).join("copy")
}

impl RecoveryPlan {
    #[must_use]
    pub const fn new(cluster: ClusterId, lead: Option<Lead>) -> Self {
        Self { format: FORMAT, cluster, lead }
    }

    /// Where the old log is kept. No other recovery uses this name.
    #[must_use]
    pub fn kept_in(&self, data_dir: &Path) -> PathBuf {
        disaster_recovery_files::dir(data_dir).join(format!("raft-before-{}", self.cluster))
    }

    /// Returns once the plan is on disk. From then on, the next process carries it out.
    pub async fn save(&self, data_dir: &Path) -> Result<(), StorageError> {
        let text = serde_json::to_vec_pretty(self).expect("numbers and strings always become JSON");
        let dir = disaster_recovery_files::dir(data_dir);
        let saved = tokio::task::spawn_blocking(move || {
            let sum = format!("\n{:08x}\n", crc32c::crc32c(&text));
            files::create_dir(&dir)?;
            files::replace(&dir.join(FILE), &[&text, sum.as_bytes()])
        });
        saved.await.expect("saving a file doesn't panic")
    }

    /// The plan that waits to be carried out, if there is one.
    pub fn load(data_dir: &Path) -> Result<Option<Self>, StorageError> {
        let path = disaster_recovery_files::dir(data_dir).join(FILE);
        let Some(bytes) = files::read_if_there(&path)? else { return Ok(None) };
        let damaged = |what: &str| StorageError::damaged(&path, what);
        // The checksum has 8 digits between two newlines.
        let (text, sum) = bytes.split_at_checked(bytes.len().wrapping_sub(10)).unwrap_or_default();
        if sum != format!("\n{:08x}\n", crc32c::crc32c(text)).as_bytes() {
            return Err(damaged("its checksum is wrong"));
        }
        let plan: Self = serde_json::from_slice(text).map_err(|error| damaged(&error.to_string()))?;
        if plan.format > FORMAT {
            return Err(StorageError::TooNew { path, found: plan.format, known: FORMAT });
        }
        Ok(Some(plan))
    }
}

/// Carries out the plan that the previous process left, if there is one. To be called before consensus is opened.
/// `address` is that of this node.
pub async fn carry_out(dir: &mut DataDir, address: &str) -> Result<(), ConsensusError> {
    let Some(plan) = RecoveryPlan::load(&dir.path)? else { return Ok(()) };
    let (raft, kept) = (dir.path.join("raft"), plan.kept_in(&dir.path));
    match &plan.lead {
        Some(lead) => {
            let source = if lead.from_copy { copy_dir(&dir.path) } else { raft.clone() };
            let node = dir.identity.node;
            let replica = Replica::new();
            let last = |at: LogId| replica.read(|ledger| entry(ledger, node, plan.cluster, lead, at));
            let machine = Box::new(ReplicaMachine(replica.clone()));
            let paths = Paths { raft, source, kept };
            make_only_voter(&paths, (node, address.to_owned()), machine, last).await?;
        }
        None => put_aside(&raft, &kept)?,
    }
    dir.identity.cluster_id = Some(plan.cluster);
    dir.identity.pledge = None;
    dir.identity.has_log = plan.lead.is_some();
    if let Some(file) = &dir.file {
        file.save(&dir.identity)?;
    }
    files::remove(&disaster_recovery_files::dir(&dir.path).join(FILE))?;
    tracing::warn!(cluster = %plan.cluster, leads = plan.lead.is_some(), "this node belongs to the recovered cluster");
    Ok(())
}

/// The entry with which the recovered log begins.
fn entry(ledger: &Ledger, me: NodeId, cluster: ClusterId, lead: &Lead, at: LogId) -> Vec<u8> {
    let is_lost = |(id, node): &(&NodeId, &cluster_core::ledger::Node)| {
        **id != me && node.state != NodeState::Left && !lead.reachable.contains(id)
    };
    let lost = ledger.nodes.iter().filter(is_lost).map(|(id, node)| Death {
        node: *id,
        epoch: node.epoch,
        incarnation: node.incarnation,
        last_seen_at: lead.leaderless_since,
        suspected_at: lead.leaderless_since,
        observers: vec![me],
        evidence: vec![evidence::SILENT_AT_RECOVERY.text()],
    });
    let lost_minority = lead.lost_minority;
    let body =
        Body::Recovered { cluster, node: me, lost: lost.collect(), off: lead.off.clone(), lost_minority };
    tracing::warn!(index = at.index, "the log continues with this node as the only voter");
    codec::encode_command(&Command {
        level: ledger.next_level(),
        actor: lead.actor.clone(),
        request: RequestId(0),
        proposed_at: clock::wall().max(ledger.clock),
        caller: lead.caller.clone(),
        content: 0,
        body,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> RecoveryPlan {
        let lead = Lead {
            actor: "ops".to_owned(),
            caller: None,
            reachable: [NodeId(3)].into(),
            off: vec![NodeId(u64::MAX)],
            leaderless_since: WallTime(7),
            from_copy: false,
            lost_minority: false,
        };
        RecoveryPlan::new(ClusterId(u64::MAX - 1), Some(lead))
    }

    #[tokio::test]
    async fn a_plan_is_read_back_and_a_damaged_one_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(RecoveryPlan::load(dir.path()).unwrap(), None);
        plan().save(dir.path()).await.unwrap();
        assert_eq!(RecoveryPlan::load(dir.path()).unwrap(), Some(plan()));
        let path = disaster_recovery_files::dir(dir.path()).join(FILE);
        let good = std::fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            std::fs::write(&path, &bad).unwrap();
            assert!(matches!(RecoveryPlan::load(dir.path()), Err(StorageError::Damaged { .. })), "byte {at}");
            std::fs::write(&path, &good[..at]).unwrap();
            assert!(
                matches!(RecoveryPlan::load(dir.path()), Err(StorageError::Damaged { .. })),
                "cut to {at}"
            );
        }
    }
}

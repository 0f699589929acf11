//! What a host reports about the workloads that it may get. `recovery::obstacles` draws the conclusions.

use crate::{
    ids::NodeId,
    ledger::{Ledger, Reply, apply::Outcome, validate::ensure},
    limits::OBSTACLES_MAX,
    text::Text,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A host reports only changes, so a workload that all hosts can start costs no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examination {
    /// The workloads that the host couldn't start.
    pub obstacles: BTreeMap<String, Obstacle>,
    /// The checksums of the files that it has downloaded.
    pub downloads: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacle {
    /// The version of the workload that was examined.
    pub version: u64,
    pub text: Text,
    /// The host hadn't decrypted all of the workload's secrets.
    pub lacks_secret: bool,
}

impl Ledger {
    pub(in crate::ledger) fn host_examined(&mut self, node: NodeId, found: &Examination) -> Outcome {
        self.listed(node)?;
        ensure(found.obstacles.len() <= OBSTACLES_MAX, || {
            format!("a host reports at most {OBSTACLES_MAX} workloads")
        })?;
        if let Some(node) = self.nodes.get_mut(&node) {
            node.examination = Some(found.clone());
        }
        Ok(Reply::Done)
    }
}

//! The processes of a host that still run programs or libraries that an upgrade has replaced.

use crate::{
    ids::{InstanceId, NodeId},
    ledger::{Ledger, Placement, Reply, apply::Outcome, validate::ensure},
    limits::{OUTDATED_FILES_MAX, OUTDATED_MAX, OUTDATED_NAME_BYTES},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outdated {
    pub part: OutdatedPart,
    /// The names of the first few replaced files, without their directories.
    pub files: BTreeSet<String>,
    /// Only Holdfast's own program was replaced, and this part needs no restart for that.
    pub can_wait: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OutdatedPart {
    /// What a restart of the agent replaces: the agent, the keeper and the guards.
    Agent,
    /// The programs of a workload.
    Workload(InstanceId),
    /// Processes of Holdfast that live as long as their instance, such as the client of a unit.
    Wrapper(InstanceId),
}

impl OutdatedPart {
    #[must_use]
    pub const fn instance(self) -> Option<InstanceId> {
        match self {
            Self::Agent => None,
            Self::Workload(instance) | Self::Wrapper(instance) => Some(instance),
        }
    }
}

impl Ledger {
    pub(in crate::ledger) fn outdated_found(&mut self, node: NodeId, found: &[Outdated]) -> Outcome {
        self.listed(node)?;
        let is_short = |one: &Outdated| {
            one.files.len() <= OUTDATED_FILES_MAX
                && one.files.iter().all(|name| name.len() <= OUTDATED_NAME_BYTES)
        };
        ensure(found.len() <= OUTDATED_MAX && found.iter().all(is_short), || {
            "the list of outdated processes is too long".to_owned()
        })?;
        if let Some(node) = self.nodes.get_mut(&node) {
            node.outdated = found.to_vec();
        }
        Ok(Reply::Done)
    }

    /// What is outdated in the present run of an instance.
    pub fn outdated_of(&self, placement: &Placement) -> impl Iterator<Item = &Outdated> {
        let reported = self.nodes.get(&placement.node).into_iter().flat_map(|node| &node.outdated);
        reported.filter(move |outdated| outdated.part.instance() == Some(placement.instance))
    }
}

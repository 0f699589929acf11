//! What a host reports about the workloads that it may get. `recovery::obstacles` draws the conclusions.

use crate::{
    ids::NodeId,
    ledger::{Ledger, Node, Reply, apply::Outcome, validate::ensure},
    limits::{OBSERVATIONS_MAX, OBSTACLES_MAX},
    text::Text,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A host reports only changes, so a workload that all hosts can start costs no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examination {
    /// The workloads that the host couldn't start.
    pub obstacles: BTreeMap<String, Obstacle>,
    /// The checksums of the files that it has downloaded, and the ids of the `ComposeSpec::local_images` that it has.
    pub downloads: BTreeSet<String>,
    /// By workload. Only with `Feature::HostObservations`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub observations: BTreeMap<String, Vec<HostObservation>>,
}

/// Something that a host has noticed about a workload, and that doesn't exclude the host from placements.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostObservation {
    pub concern: Concern,
    /// A clause without the name of this host, so that hosts with the same observation can be named together.
    pub text: Text,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Concern {
    /// The service writes data here that wouldn't move with it.
    UnreplicatedWrites,
    /// A start would probably fail here, so this host is no successor. Unlike an `Obstacle`, this doesn't keep the leader
    /// from trying when no better host is left.
    StartProblem,
    /// This host has an older package of the service than the host that runs it.
    Downgrade,
    /// A package, the unit or a configuration file differs from that of the host that runs the service.
    Difference,
    /// A file that Holdfast has installed was changed on this host.
    ChangedFile,
    /// This host has failed the test of its permission to move an address in the cloud. Treated like `StartProblem`.
    AddressDenied,
    /// Containers that no workload runs share a network with the project on this host. From feature level 5 on.
    Neighbours,
    /// A singleton without `data` writes a database here, and so stays here. The text is the file's path. From feature
    /// level 6 on, as are those below.
    OnlyDatabase,
    /// The last run of a timer's service has failed here.
    FailedRun,
    /// The new program of a failing update may have changed the data here. See `Workload::may_migrate_data`.
    ChangedData,
    /// It certainly hasn't. The text is the version of that update.
    UnchangedData,
}

impl Examination {
    pub(in crate::ledger) fn needs_level_6(&self) -> bool {
        self.observations.values().flatten().any(|one| one.concern >= Concern::OnlyDatabase)
    }

    /// The workloads and the paths of `Concern::OnlyDatabase`.
    pub(in crate::ledger) fn only_databases(&self) -> impl Iterator<Item = (&str, &str)> {
        self.observations.iter().filter_map(|(name, all)| {
            let found = all.iter().find(|one| one.concern == Concern::OnlyDatabase)?;
            Some((name.as_str(), found.text.as_str()))
        })
    }
}

impl Node {
    #[must_use]
    pub fn observations(&self, workload: &str) -> &[HostObservation] {
        let found = self.examination.as_ref().and_then(|found| found.observations.get(workload));
        found.map_or(&[], Vec::as_slice)
    }

    /// The workloads about which the host has this concern, with what it says.
    pub fn concerned(&self, concern: Concern) -> impl Iterator<Item = (&str, &Text)> {
        let names = self.examination.iter().flat_map(|found| found.observations.keys());
        names.filter_map(move |name| Some((name.as_str(), self.observed(name, concern)?)))
    }

    /// What the host says about this concern.
    #[must_use]
    pub fn observed(&self, workload: &str, concern: Concern) -> Option<&Text> {
        self.observations(workload).iter().find(|one| one.concern == concern).map(|one| &one.text)
    }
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
        ensure(
            found.observations.values().map(|all| all.len().max(1)).sum::<usize>() <= OBSERVATIONS_MAX,
            || format!("a host reports at most {OBSERVATIONS_MAX} observations"),
        )?;
        if let Some(node) = self.nodes.get_mut(&node) {
            node.examination = Some(found.clone());
        }
        for (name, path) in found.only_databases() {
            self.keep_at_database(name, node, path);
        }
        Ok(Reply::Done)
    }
}

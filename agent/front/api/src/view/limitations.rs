//! What hosts can't do or do less well, for `node show` and `workload show`.

use super::{ApiView, away::lease_to_wire};
use cluster_core::{
    ids::NodeId,
    lease::LeaseKind,
    ledger::{VOLUME_ABILITY, Workload},
    recovery::{
        lease_for,
        placement::{LEASE_ABILITY, is_candidate},
        places::fulfils,
    },
    text::Text,
};
use holdfast_language::facts;
use holdfast_proto::v1;
use std::collections::BTreeSet;

/// The keys in `NodeProfile::lacks` that concern a whole kind of work, not one unit or one version of a program.
const KINDS_OF_WORK: [&str; 8] = [
    LEASE_ABILITY,
    "systemd",
    "docker",
    VOLUME_ABILITY,
    "backup",
    "limits:cpu",
    "limits:memory",
    "limits:tasks",
];

impl ApiView<'_> {
    /// As [`ApiView::node`], with the limitations of its host. They would make a list of all nodes too large.
    #[must_use]
    pub fn node_with_limitations(&self, id: NodeId) -> v1::Node {
        let mut node = self.node(id);
        if let Some(profile) = self.committed(id).map(|node| &node.profile) {
            let unavailable =
                KINDS_OF_WORK.into_iter().filter_map(|key| Some((key, profile.lacks.get(key)?)));
            node.unavailable = unavailable.map(limitation).collect();
            node.weaknesses = profile.weaknesses().map(limitation).collect();
        }
        node
    }

    #[must_use]
    pub fn partition_handling(&self, workload: &Workload) -> v1::PartitionHandling {
        let cannot_pause = |id: &NodeId| {
            self.committed(*id).is_some_and(|node| node.profile.cannot_pause(&workload.spec.driver))
        };
        let hosts = self.present_or_possible_hosts(workload);
        let unconfined = workload.placed().filter(|placed| placed.unconfined).map(|placed| placed.node);
        let killing: BTreeSet<NodeId> =
            hosts.iter().copied().filter(cannot_pause).chain(unconfined).collect();
        let mut nodes_without_pause: Vec<String> = killing.iter().map(|id| self.name(*id)).collect();
        nodes_without_pause.sort();
        // An instance keeps the lease with which it was started.
        let held = workload.placed().next().map(|placed| LeaseKind::of(placed.epoch));
        v1::PartitionHandling {
            lease: lease_to_wire(held.unwrap_or_else(|| lease_for(self.ledger, &workload.spec))).into(),
            nodes_without_pause,
            others_can_pause: killing.len() < hosts.len(),
        }
    }

    fn present_or_possible_hosts(&self, workload: &Workload) -> BTreeSet<NodeId> {
        let present: BTreeSet<NodeId> = workload.placed().map(|placed| placed.node).collect();
        if !present.is_empty() {
            return present;
        }
        let candidates = self.ledger.nodes.iter().filter(|(_, node)| is_candidate(node));
        candidates
            .filter(|(_, node)| fulfils(&workload.spec.placement.require, node))
            .map(|(id, _)| *id)
            .collect()
    }
}

fn limitation((code, text): (&str, &Text)) -> v1::HostLimitation {
    v1::HostLimitation { code: code.to_owned(), text: text.to_string(), text_fact: facts::of(text) }
}

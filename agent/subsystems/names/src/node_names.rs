//! The names of nodes in DNS: `NODE.node.CLUSTER.internal`. A node is also found by its id.

use cluster_core::{ids::NodeId, ledger::Ledger};
use holdfast_node::directory::labels_of;
use std::collections::{HashMap, HashSet};

#[derive(Default)]
pub struct NodeNames {
    /// The entry at which this was compared with the ledger.
    checked_at: u64,
    listed: Vec<(NodeId, String)>,
    nodes: HashMap<String, NodeId>,
    /// The names that have names of nodes below them: `example` for `web-1.example`.
    parents: HashSet<String>,
}

impl NodeNames {
    /// Costs nothing if the ledger is unchanged, and allocates only if a node has come or gone or was renamed.
    pub fn update(&mut self, ledger: &Ledger) {
        let checked_at = ledger.applied.index;
        if std::mem::replace(&mut self.checked_at, checked_at) == checked_at {
            return;
        }
        let listed = ledger.nodes.iter().map(|(id, node)| (*id, &node.profile.name));
        let is_same =
            |((id, name), known): ((NodeId, &String), &(NodeId, String))| id == known.0 && *name == known.1;
        if listed.len() == self.listed.len() && listed.clone().zip(&self.listed).all(is_same) {
            return;
        }
        *self = Self { checked_at, ..Self::default() };
        for (id, name) in listed {
            let labels = labels_of(name);
            self.parents.extend(labels.match_indices('.').map(|(at, _)| labels[at + 1..].to_owned()));
            // Of names that differ only in case, the one in lower case counts.
            if labels == *name || !self.nodes.contains_key(&labels) {
                self.nodes.insert(labels, id);
            }
            self.listed.push((id, name.clone()));
        }
    }

    pub fn find(&self, labels: &str) -> Option<NodeId> {
        self.nodes.get(labels).copied().or_else(|| labels.parse().ok())
    }

    pub fn is_parent(&self, labels: &str) -> bool {
        self.parents.contains(labels)
    }

    /// The labels that lead to this node and to no other.
    pub fn labels(&self, node: NodeId, name: &str) -> String {
        let labels = labels_of(name);
        if !labels.is_empty() && self.nodes.get(&labels) == Some(&node) { labels } else { node.to_string() }
    }
}

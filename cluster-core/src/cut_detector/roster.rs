//! The living members of the committed view, and the first view in which this process saw each of them with its present
//! incarnation.

use crate::{
    ids::{Incarnation, NodeId, ViewEpoch},
    membership::CommittedView,
    text::{Text, catalogue::general},
};
use std::{collections::BTreeMap, sync::Arc};

/// Names in one line of evidence: as many as a node has observers. The others are only counted.
const NAMES_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Living {
    pub incarnation: Incarnation,
    /// The first view that this process saw with this incarnation. An observer that doesn't know that view can't judge
    /// the member.
    pub alive_view: ViewEpoch,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Roster {
    committed_view: Arc<CommittedView>,
    living: BTreeMap<NodeId, Living>,
}

impl Roster {
    /// Applies a view. Returns the nodes that have a new incarnation in it or are no longer alive; `None` if the view
    /// is older than the known one.
    pub fn commit(&mut self, committed_view: Arc<CommittedView>) -> Option<Vec<NodeId>> {
        if committed_view.epoch() < self.committed_view.epoch() {
            return None;
        }
        let mut changed = Vec::new();
        for member in committed_view.members().iter().filter(|m| m.lives()) {
            let (node, incarnation) = (member.record.node, member.record.incarnation);
            if self.living.get(&node).is_none_or(|known| known.incarnation != incarnation) {
                self.living.insert(node, Living { incarnation, alive_view: committed_view.epoch() });
                changed.push(node);
            }
        }
        changed
            .extend(self.living.extract_if(.., |node, _| !committed_view.lives(*node)).map(|(gone, _)| gone));
        self.committed_view = committed_view;
        Some(changed)
    }

    pub fn get(&self, node: NodeId) -> Option<&Living> {
        self.living.get(&node)
    }

    /// The observers of the node. All of them are alive in the view.
    pub fn watchers(&self, node: NodeId) -> &[NodeId] {
        self.committed_view.watchers(node)
    }

    /// The names of the nodes as text, such as "n1 n2 n3 and 4 more".
    pub fn names(&self, nodes: &[NodeId]) -> Text {
        let name =
            |n: &NodeId| self.committed_view.get(*n).map_or_else(|| n.to_string(), |m| m.record.name.clone());
        let names = general::SPACED_NAMES.join(&nodes.iter().take(NAMES_MAX).map(name).collect::<Vec<_>>());
        match nodes.len().saturating_sub(NAMES_MAX) {
            0 => names,
            more => general::AND_MORE_NAMES.with(&[&names, &more]),
        }
    }
}

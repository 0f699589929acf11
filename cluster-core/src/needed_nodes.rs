//! Which nodes a workload can't do without: the last one that can run it, and the one with its newest data. Such a node
//! isn't quarantined.
//!
//! The index follows the changes of the workloads, so a question costs one step for each distinct requirement.

use crate::{
    ids::NodeId,
    ledger::{Kind, Ledger, Node, Role, Slot, Workload},
    recovery::{placement, places},
    text::{Text, ToText, catalogue::evidence},
};
use std::collections::{BTreeMap, BTreeSet};

/// Why a workload needs a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Needed {
    LastToRun(String),
    NewestData(String),
}

impl ToText for Needed {
    fn to_text(&self) -> Text {
        match self {
            Self::LastToRun(workload) => evidence::LAST_NODE_FOR.with(&[&workload]),
            Self::NewestData(workload) => evidence::HAS_NEWEST_DATA.with(&[&workload]),
        }
    }
}

/// What a workload asks of a node, apart from free capacity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Requirement {
    require: String,
    needs: Vec<String>,
    unit: Option<String>,
}

impl Requirement {
    fn of(workload: &Workload) -> Self {
        let spec = &workload.spec;
        let unit = spec.driver.unit().map(str::to_owned);
        Self { require: spec.placement.require.clone(), needs: placement::needs(spec), unit }
    }

    fn is_met_by(&self, node: &Node) -> bool {
        !self.needs.iter().any(|need| node.profile.lacks.contains_key(need))
            && self.unit.as_ref().is_none_or(|unit| node.profile.units.contains_key(unit))
            && places::fulfils(&self.require, node)
    }
}

/// The workloads that should run, by their requirement and by the nodes with their newest data.
#[derive(Debug, Default)]
pub struct NeededNodes {
    /// The index of the last entry that is included.
    seen: Option<u64>,
    entries: BTreeMap<String, (Requirement, BTreeSet<NodeId>)>,
    by_requirement: BTreeMap<Requirement, BTreeSet<String>>,
    by_data: BTreeMap<NodeId, BTreeSet<String>>,
}

impl NeededNodes {
    /// Why a workload needs this node. `able`: the nodes that can take work now. The node itself needn't be among them.
    pub fn find(&mut self, ledger: &Ledger, id: NodeId, able: &BTreeSet<NodeId>) -> Option<Needed> {
        self.update(ledger);
        let node = ledger.nodes.get(&id).filter(|node| node.profile.role == Role::Member)?;
        let others = || able.iter().filter(|other| **other != id).filter_map(|other| ledger.nodes.get(other));
        let last = self.by_requirement.iter().find(|(requirement, _)| {
            requirement.is_met_by(node) && !others().any(|other| requirement.is_met_by(other))
        });
        let last = last.and_then(|(_, names)| names.first()).cloned().map(Needed::LastToRun);
        last.or_else(|| self.by_data.get(&id)?.first().cloned().map(Needed::NewestData))
    }

    fn update(&mut self, ledger: &Ledger) {
        let changed = self.seen.and_then(|seen| ledger.workloads.changed_since(seen));
        let changed: BTreeSet<&str> = if let Some(changed) = changed {
            changed.collect()
        } else {
            *self = Self::default();
            ledger.workloads.keys().map(String::as_str).collect()
        };
        for name in changed {
            self.remove(name);
            if let Some(workload) = ledger.workloads.get(name).filter(|workload| should_run(workload)) {
                self.insert(name, workload);
            }
        }
        self.seen = Some(ledger.applied.index);
    }

    fn insert(&mut self, name: &str, workload: &Workload) {
        let requirement = Requirement::of(workload);
        let wanted = workload.slots.iter().filter(|(index, _)| workload.wants(**index));
        let with_data = wanted.filter(|_| workload.spec.storage.has_snapshots());
        let nodes: BTreeSet<NodeId> = with_data.filter_map(|(_, slot)| node_with_data(slot)).collect();
        for node in &nodes {
            self.by_data.entry(*node).or_default().insert(name.to_owned());
        }
        self.by_requirement.entry(requirement.clone()).or_default().insert(name.to_owned());
        self.entries.insert(name.to_owned(), (requirement, nodes));
    }

    fn remove(&mut self, name: &str) {
        let Some((requirement, nodes)) = self.entries.remove(name) else { return };
        remove_name(&mut self.by_requirement, &requirement, name);
        for node in &nodes {
            remove_name(&mut self.by_data, node, name);
        }
    }
}

/// The nodes that can take work now. A mere suspicion doesn't count: it passes, or the node is dead within seconds.
pub fn able_nodes(ledger: &Ledger, is_sick: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
    let is_able = |node: &Node| placement::is_candidate(node) && node.is_there();
    ledger.nodes.iter().filter(|(id, node)| is_able(node) && !is_sick(**id)).map(|(id, _)| *id).collect()
}

fn remove_name<K: Ord>(index: &mut BTreeMap<K, BTreeSet<String>>, key: &K, name: &str) {
    if let Some(names) = index.get_mut(key) {
        names.remove(name);
        if names.is_empty() {
            index.remove(key);
        }
    }
}

/// Whether the workload has an instance that should run now or at its next time.
fn should_run(workload: &Workload) -> bool {
    let has_completed = |index: u32| {
        workload.spec.kind == Kind::Once && workload.slots.get(&index).is_some_and(|slot| slot.idle)
    };
    workload.indexes().any(|index| workload.wants(index) && !has_completed(index))
}

/// The node on which an instance with data is placed, or for which it waits.
fn node_with_data(slot: &Slot) -> Option<NodeId> {
    let unsaved = || slot.data.as_ref().filter(|newest| !newest.saved).map(|newest| newest.node);
    slot.placement.as_ref().map(|placement| placement.node).or_else(unsaved)
}

//! Where a unit of systemd starts first. It may run already, without Holdfast, and then its data is there.

use super::{
    node_loads::NodeLoads,
    placement::{Reason, is_candidate, needs},
};
use crate::{
    ids::NodeId,
    ledger::{AgentState, Kind, Ledger, Slot, Workload, service_of_volume},
};

/// The nodes that matter for the first start of an instance.
#[derive(Debug, Default)]
pub(super) struct UnitNodes {
    /// Some node hasn't said yet whether the unit runs there.
    unexamined: bool,
    running: Vec<NodeId>,
    has_data: bool,
}

impl UnitNodes {
    /// Nothing matters once the workload has run.
    pub fn of(ledger: &Ledger, loads: &NodeLoads, workload: Option<&Workload>, slot: Option<&Slot>) -> Self {
        // The first copy of a volume goes to the node on which its service's unit runs.
        let service =
            workload.and_then(|servers| ledger.workloads.get(service_of_volume(&servers.spec.name)?));
        if let Some(service) = service {
            return Self::of(ledger, loads, Some(service), service.slots.get(&0));
        }
        let may_choose = |kind| matches!(kind, Kind::Singleton | Kind::Replicas);
        let Some(workload) = workload.filter(|workload| may_choose(workload.spec.kind)) else {
            return Self::default();
        };
        let Some(unit) = workload.spec.driver.unit() else { return Self::default() };
        if slot.is_some_and(|slot| slot.home.is_some() || slot.placement.is_some() || slot.lost.is_some()) {
            return Self::default();
        }
        let has_data = workload.spec.storage.moves_by_snapshots() && workload.spec.kind == Kind::Singleton;
        let mut found = Self { has_data, ..Self::default() };
        let needs = needs(&workload.spec);
        for (id, node) in &ledger.nodes {
            let fits = is_candidate(node)
                && node.agent.state == AgentState::Up
                && !needs.iter().any(|need| node.profile.lacks.contains_key(need))
                && loads.fulfils(&workload.spec.placement.require, *id, node);
            match node.profile.units.get(unit) {
                _ if !fits => {}
                None => found.unexamined = true,
                Some(true) => found.running.push(*id),
                Some(false) => {}
            }
        }
        found
    }

    pub fn excludes(&self, id: NodeId) -> Option<Reason> {
        match self.running[..] {
            _ if self.unexamined => Some(Reason::OtherUnexamined),
            [only] if self.has_data && only != id => Some(Reason::RunsElsewhere),
            [_, _, ..] if self.has_data => Some(Reason::RunsOnSeveral),
            _ => None,
        }
    }

    pub fn runs_elsewhere(&self, id: NodeId) -> bool {
        !self.running.is_empty() && !self.running.contains(&id)
    }
}

//! Finds in the ledger which instance a request means, where its output is, and whether more can come.

use crate::{errors, request::leader::Api};
use cluster_core::{
    ids::NodeId,
    ledger::{Kind, Ledger, NodeState},
    text::catalogue::requests,
    time::WallTime,
};
use holdfast_config::names::check_name;
use holdfast_proto::v1;
use std::collections::BTreeSet;
use tonic::{Code, Status};

/// The instance whose output is read.
#[derive(Clone)]
pub struct Target {
    pub name: String,
    pub index: u32,
    /// Distinguishes its workload from others with the same name. `None`: it is deleted.
    pub created_at: Option<WallTime>,
}

pub struct Place {
    /// The node that runs the instance, or ran it last.
    pub node: Option<NodeId>,
    /// Why it writes no more.
    pub end: Option<v1::LogEnd>,
}

impl Target {
    pub fn of(
        api: &Api,
        request: &v1::StreamLogsRequest,
        selection: &v1::LogSelection,
    ) -> Result<Self, Status> {
        let name = request.name.clone();
        let (created_at, lowest) = api.with_view(|view| {
            let workload = view.ledger.workloads.get(&name);
            let shown = workload.filter(|_| selection.lowest_index).map(|w| view.workload_state(&name, w));
            let lowest = shown.and_then(|shown| shown.instances.first().map(|instance| instance.index));
            (workload.map(|workload| workload.created_at), lowest)
        });
        let index = lowest.unwrap_or(request.index);
        // A follower gets the rest of the output of a removed instance. The name becomes part of a path.
        if selection.offset.is_none() || check_name(&name).is_err() {
            placed_on(api, &name, index)?;
        }
        Ok(Self { name, index, created_at })
    }

    pub fn locate(&self, api: &Api) -> Place {
        api.with_view(|view| {
            let (name, index) = (self.name.as_str(), self.index);
            let workload = view.ledger.workloads.get(name).filter(|w| Some(w.created_at) == self.created_at);
            let Some(workload) = workload.filter(|w| w.has_index(index) || w.slots.contains_key(&index))
            else {
                return Place { node: None, end: Some(v1::LogEnd::Removed) };
            };
            if let Some(placement) = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref()) {
                return Place { node: Some(placement.node), end: None };
            }
            let job = (workload.spec.kind == Kind::Once).then(|| view.workload_state(name, workload));
            let end = job.and_then(|job| match job.instances.first()? {
                instance if instance.run_failed => Some(v1::LogEnd::Failed),
                instance => {
                    (instance.state() == v1::InstanceState::Completed).then_some(v1::LogEnd::Completed)
                }
            });
            // A node that is dead is asked, too: the error says where the output is.
            let home = workload.slots.get(&index).and_then(|slot| slot.home);
            let home = home.filter(|node| view.ledger.nodes.contains_key(node) && end.is_some());
            Place { node: last_on(view.ledger, name, index).or(home), end }
        })
    }

    /// What the ledger says about output that this node doesn't have.
    pub fn start(&self, api: &Api) -> v1::LogStart {
        api.with_view(|view| {
            let ledger = view.ledger;
            let mut nodes = BTreeSet::new();
            if let Some(slot) = ledger.slot(&self.name, self.index) {
                let failure = slot.failure.and_then(|id| ledger.failures.get(&id));
                nodes.extend(failure.iter().flat_map(|failure| &failure.steps).filter_map(|step| step.from));
                nodes.extend(slot.gave_up_on.iter().copied().chain(slot.home));
                nodes.extend(slot.placement.as_ref().map(|placement| placement.node));
            }
            nodes.retain(|node| *node != view.me.node && ledger.nodes.contains_key(node));
            let shown = ledger.workloads.get(&self.name).map(|w| view.workload_state(&self.name, w));
            let instances = shown.map_or(0, |shown| shown.instances.len());
            v1::LogStart {
                index: self.index,
                instances: u32::try_from(instances).unwrap_or(u32::MAX),
                other_nodes: nodes.into_iter().map(|node| view.name(node)).collect(),
                ..v1::LogStart::default()
            }
        })
    }
}

/// The node that runs the instance now, if any. Fails if there is no such workload or instance.
pub fn placed_on(api: &Api, name: &str, index: u32) -> Result<Option<NodeId>, Status> {
    api.backend.read(|ledger| {
        let workload = ledger.workloads.get(name).ok_or_else(|| errors::workload_not_found(name))?;
        let slot = workload.slots.get(&index);
        if slot.is_none() && !workload.has_index(index) {
            let text = requests::NO_INSTANCE.with(&[&name, &index]);
            return Err(errors::status(Code::NotFound, "INSTANCE_NOT_FOUND", text));
        }
        Ok(slot.and_then(|slot| slot.placement.as_ref()).map(|p| p.node))
    })
}

/// The node that last ran an instance that now runs nowhere, if the node is alive.
pub fn last_on(ledger: &Ledger, name: &str, index: u32) -> Option<NodeId> {
    let slot = ledger.slot(name, index)?;
    let steps = slot.failure.and_then(|id| ledger.failures.get(&id)).map(|failure| &failure.steps);
    let tried = steps.and_then(|steps| steps.iter().rev().find_map(|step| step.to));
    let last = slot.home.or(slot.avoid).or(tried)?;
    ledger.nodes.get(&last).filter(|node| node.state == NodeState::Alive).map(|_| last)
}

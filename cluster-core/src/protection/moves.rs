//! What the moves that operators have ordered would leave behind, or find on their target.

use crate::{
    database::Database,
    ids::NodeId,
    ledger::{Concern, HostObservation, Ledger, Mark, Node, Workload},
    rehearsal,
    text::{
        Text,
        catalogue::{protection, rehearsals, standbys},
    },
};

/// One sentence for each observation of a host that an unfinished migration, switch or drain makes important.
#[must_use]
pub fn hazards(ledger: &Ledger) -> Vec<Text> {
    let mut hazards = Vec::new();
    for (id, node) in &ledger.nodes {
        for (name, observations) in node.examination.iter().flat_map(|found| &found.observations) {
            let Some(workload) = ledger.workloads.get(name) else { continue };
            hazards.extend(observations.iter().filter_map(|found| hazard(ledger, workload, *id, found)));
        }
    }
    for (name, workload) in ledger.workloads.marked(Mark::Rehearsed) {
        for (id, why) in
            rehearsal::failures(ledger, workload).filter(|(id, _)| arrives(ledger, workload, *id))
        {
            let doubt = rehearsals::FAILED_HERE.with(&[why]);
            hazards.push(protection::DOUBTFUL_TARGET.with(&[&name, &ledger.node_name(id), &doubt]));
        }
    }
    hazards
}

fn hazard(ledger: &Ledger, workload: &Workload, id: NodeId, observation: &HostObservation) -> Option<Text> {
    let HostObservation { concern, text } = observation;
    let node = ledger.nodes.get(&id)?;
    let (name, host) = (&workload.spec.name, &node.profile.name);
    let doubt = match concern {
        Concern::UnreplicatedWrites => {
            let may_leave = workload.observed_database().is_none();
            return (may_leave && leaves(workload, id, node))
                .then(|| protection::LEAVES_DATA.with(&[name, host, text]));
        }
        Concern::StartProblem => standbys::START_WOULD_FAIL.with(&[text]),
        Concern::Downgrade | Concern::AddressDenied => text.clone(),
        Concern::Difference
        | Concern::ChangedFile
        | Concern::Neighbours
        | Concern::OnlyDatabase
        | Concern::FailedRun
        | Concern::ChangedData
        | Concern::UnchangedData => return None,
    };
    arrives(ledger, workload, id).then(|| protection::DOUBTFUL_TARGET.with(&[name, host, &doubt]))
}

fn leaves(workload: &Workload, id: NodeId, node: &Node) -> bool {
    workload.slots.values().any(|slot| slot.moving.is_some_and(|order| order.from == id))
        || (node.scheduling.is_drained() && workload.placed().any(|placement| placement.node == id))
}

fn arrives(ledger: &Ledger, workload: &Workload, id: NodeId) -> bool {
    let switch = Database::of(ledger, workload).and_then(|database| database.roles.switch);
    switch.is_some_and(|switch| switch.to == id)
        || workload.slots.values().any(|slot| slot.moving.is_some_and(|order| order.to == Some(id)))
}

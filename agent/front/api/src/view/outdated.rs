//! Processes that still run files that an upgrade has replaced.

use super::{ApiView, status::listed};
use cluster_core::{
    database::volume::Volume,
    ledger::{NodeState, Outdated, OutdatedPart, Workload},
    text::{Template, Text, catalogue::status},
};
use holdfast_proto::v1;
use std::collections::BTreeSet;

/// The workloads or nodes that one command fixes, and their replaced files.
#[derive(Default)]
struct Note {
    names: BTreeSet<String>,
    files: BTreeSet<String>,
}

impl Note {
    fn add(&mut self, name: &str, outdated: &Outdated) {
        if !outdated.can_wait {
            self.names.insert(name.to_owned());
            self.files.extend(outdated.files.iter().cloned());
        }
    }

    fn text(self, template: Template<2>) -> Option<Text> {
        let (names, files) = (Vec::from_iter(self.names), Vec::from_iter(self.files));
        (!names.is_empty()).then(|| template.with(&[&listed(&names), &listed(&files)]))
    }
}

impl ApiView<'_> {
    /// Includes the servers of the workload's volume.
    pub(super) fn outdated(&self, service: &Workload) -> Vec<v1::OutdatedInstance> {
        let servers =
            Volume::of_service(self.ledger, &service.spec.name).map(|volume| volume.copies.workload);
        let mut shown = Vec::new();
        for workload in [service].into_iter().chain(servers) {
            for (index, slot) in &workload.slots {
                let Some(placement) = &slot.placement else { continue };
                shown.extend(self.ledger.outdated_of(placement).map(|outdated| v1::OutdatedInstance {
                    workload: workload.spec.name.clone(),
                    index: *index,
                    node: self.name(placement.node),
                    generation: placement.generation.0,
                    files: outdated.files.iter().cloned().collect(),
                    wrapper: matches!(outdated.part, OutdatedPart::Wrapper(_)),
                    can_wait: outdated.can_wait,
                }));
            }
        }
        shown
    }

    pub(super) fn outdated_notes(&self) -> impl Iterator<Item = Text> {
        let (mut agents, mut workloads) = (Note::default(), Note::default());
        let nodes = self.ledger.nodes.iter();
        for (id, node) in
            nodes.filter(|(_, node)| node.state == NodeState::Alive && !node.outdated.is_empty())
        {
            for outdated in node.outdated.iter().filter(|outdated| outdated.part == OutdatedPart::Agent) {
                agents.add(&node.profile.name, outdated);
            }
            for (name, _, placement) in self.ledger.placements_on(*id) {
                self.ledger.outdated_of(placement).for_each(|outdated| workloads.add(name, outdated));
            }
        }
        agents.text(status::AGENTS_OUTDATED).into_iter().chain(workloads.text(status::WORKLOADS_OUTDATED))
    }
}

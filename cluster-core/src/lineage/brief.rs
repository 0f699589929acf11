//! What a host needs from the ledger to list its images and directories, and when that list is worth an entry.

use super::question::merge;
use crate::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{FoundDirectory, Inventory, Ledger, Lineage},
    recovery::places::fulfils,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Brief {
    pub host: String,
    /// By service.
    pub searches: BTreeMap<String, Search>,
    /// The ledger's own record of each volume.
    pub lineages: BTreeMap<u64, Lineage>,
    /// The volumes that this host records: it has a copy, or their service may run here.
    pub relevant: BTreeSet<u64>,
    /// The services whose volume has a server on this host.
    pub served: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    pub id: u64,
    pub path: String,
}

/// How an inventory differs from the one that the ledger has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Novelty {
    None,
    /// Only sizes, times and counts, which change all the time in a directory that is in use.
    Figures,
    Facts,
}

impl Brief {
    #[must_use]
    pub fn of(ledger: &Ledger, me: NodeId) -> Self {
        let mut brief = Self { host: ledger.node_name(me), ..Self::default() };
        let mut in_use = Vec::new();
        for volume in Volume::all(ledger) {
            let service = volume.service_name.to_owned();
            if let Some(id) = volume.open_search() {
                brief.searches.insert(service.clone(), Search { id, path: volume.spec.path.clone() });
            }
            if volume.copies.server(me).is_some() {
                brief.served.insert(service);
            }
            let Some(lineage) = volume.lineage() else { continue };
            let host = ledger.nodes.get(&me).zip(volume.service());
            if host.is_some_and(|(node, service)| fulfils(&service.spec.placement.require, node)) {
                brief.relevant.insert(lineage.system);
            }
            in_use.push(lineage);
        }
        brief.lineages = merge(ledger.ended_volumes.iter().cloned().chain(in_use));
        let with_copy = brief.lineages.values().filter(|lineage| lineage.hosts.contains(&brief.host));
        brief.relevant.extend(with_copy.map(|lineage| lineage.system));
        brief
    }

    /// Most hosts of a large cluster have nothing, and needn't say so for each new volume.
    #[must_use]
    pub fn novelty(&self, found: &Inventory, known: Option<&Inventory>) -> Novelty {
        let nothing = Inventory::default();
        let known = known.unwrap_or(&nothing);
        let had_copy = |system: &u64| {
            self.lineages.get(system).is_some_and(|lineage| lineage.hosts.contains(&self.host))
        };
        let has_files = !(found.images.is_empty() && found.directories.is_empty());
        let has_new_facts =
            found.searches.iter().any(|(service, id)| known.searches.get(service) != Some(id))
                || found.baselines.difference(&known.baselines).any(|system| has_files || had_copy(system))
                || (&found.lineages, &found.images, &found.problem)
                    != (&known.lineages, &known.images, &known.problem)
                || !found.directories.iter().map(facts_of).eq(known.directories.iter().map(facts_of));
        if has_new_facts {
            Novelty::Facts
        } else if found.directories == known.directories {
            Novelty::None
        } else {
            Novelty::Figures
        }
    }
}

fn facts_of(found: &FoundDirectory) -> impl PartialEq {
    (found.location(), found.new_files > 0, &found.users, &found.problem)
}

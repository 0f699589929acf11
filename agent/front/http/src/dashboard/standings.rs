//! Asks `cluster_core::protection` what the hosts are to a workload.

use cluster_core::{
    ids::NodeId,
    ledger::NodeState,
    protection::{Standing, Survey},
};
use holdfast_api::view::ApiView;
use holdfast_dashboard::pages::Standings;
use holdfast_proto::v1;
use std::collections::BTreeMap;

/// The most hosts that are evaluated for one workload. The ledger is locked meanwhile.
pub(super) const HOSTS_MAX: usize = 256;

pub(super) struct Hosts<'a> {
    view: &'a ApiView<'a>,
    survey: Survey<'a>,
    by_name: BTreeMap<&'a str, NodeId>,
}

impl<'a> Hosts<'a> {
    pub fn new(view: &'a ApiView<'a>) -> Self {
        let members = view.ledger.nodes.iter().filter(|(_, node)| node.state != NodeState::Left);
        let by_name = members.map(|(id, node)| (node.profile.name.as_str(), *id)).collect();
        Self { view, survey: view.protection_survey(), by_name }
    }

    pub fn standings(&self, shown: &v1::Workload) -> Standings {
        let Some(workload) = self.view.ledger.workloads.get(shown.name.as_str()) else {
            return Standings::default();
        };
        let involved = involved_hosts(shown).filter_map(|name| self.by_name.get_key_value(name));
        let mut hosts = BTreeMap::new();
        for (name, id) in involved.chain(&self.by_name) {
            if hosts.len() == HOSTS_MAX {
                break;
            }
            hosts.entry((*name).to_owned()).or_insert_with(|| self.survey.standing(workload, *id));
        }
        if shown.stopped {
            // There is nothing to take over, and stopped copies would seem to be out of date.
            hosts.retain(|_, standing| *standing == Standing::Runs);
            return Standings { hosts, omitted: 0 };
        }
        Standings { omitted: self.by_name.len() - hosts.len(), hosts }
    }
}

/// The hosts that are evaluated before all others.
fn involved_hosts(workload: &v1::Workload) -> impl Iterator<Item = &str> {
    let copies = workload.volume.iter().flat_map(|volume| &volume.copies).chain(&workload.database);
    let servers = copies.flat_map(|copies| &copies.servers).map(|server| &server.node);
    let successors = workload.protection.iter().flat_map(|protection| &protection.successors);
    let instances = workload.instances.iter().flat_map(|instance| &instance.node);
    servers.chain(successors).chain(instances).map(String::as_str)
}

//! The records of the cluster's domain. docs/reference/network.md lists them.

use crate::{hosts::Hosts, node_names::NodeNames};
use cluster_core::{
    ids::NodeId,
    ledger::{NodeProfile, PortProtocol, Workload},
};
use hickory_proto::{
    op::ResponseCode,
    rr::{
        Name, RData, Record, RecordType,
        rdata::{NS, SOA, SRV},
    },
};
use holdfast_node::directory::{Directory, Endpoint};
use rand::seq::SliceRandom as _;
use std::{collections::BTreeSet, net::IpAddr};

/// How long resolvers may keep an answer, also a negative one. A planned stop waits only some seconds for them.
pub const TTL: u32 = 1;
/// The label below which nodes have their names.
const NODES: &str = "node";

/// The result of a question.
#[derive(Default)]
pub struct Found {
    pub code: ResponseCode,
    pub answers: Vec<Record>,
    /// The SOA, if there is no answer.
    pub authority: Option<Record>,
    /// The addresses of the hosts that the answers name.
    pub additionals: Vec<Record>,
    /// Whether a host was left out, because its name is still being looked up.
    pub is_incomplete: bool,
}

impl Found {
    pub fn error(code: ResponseCode) -> Self {
        Self { code, ..Self::default() }
    }
}

/// One question, and what it is answered from.
pub struct Lookup<'a> {
    pub directory: Directory<'a>,
    pub domain: &'a Name,
    pub nodes: &'a mut NodeNames,
    pub hosts: &'a Hosts,
    pub name: &'a Name,
    pub kind: RecordType,
    /// No more records than this are made. More wouldn't fit into the message.
    pub records_max: usize,
    pub found: Found,
}

impl<'a> Lookup<'a> {
    pub fn run(mut self) -> Found {
        if !self.domain.zone_of(self.name) || matches!(self.kind, RecordType::AXFR | RecordType::IXFR) {
            return Found::error(ResponseCode::Refused);
        }
        if !self.directory.is_known() {
            return Found::error(ResponseCode::ServFail);
        }
        let own = self.name.iter().take(self.name.iter().len() - self.domain.iter().len());
        let labels: Vec<String> =
            own.map(|label| String::from_utf8_lossy(label).to_ascii_lowercase()).collect();
        if !self.add_records(&labels.iter().map(String::as_str).collect::<Vec<_>>()) {
            self.found.code = ResponseCode::NXDomain;
        }
        if self.found.answers.is_empty() && self.found.code != ResponseCode::ServFail {
            self.found.authority = Some(Record::from_rdata(self.domain.clone(), TTL, self.soa()));
        }
        self.found
    }

    /// Returns whether the name exists. It does if it has records of any type, or if names below it exist.
    fn add_records(&mut self, labels: &[&str]) -> bool {
        let ledger = self.directory.ledger;
        match *labels {
            [] => {
                self.add_domain();
                true
            }
            [name] => {
                let Some(workload) = ledger.workloads.get(name) else {
                    return name == NODES || self.add_readers(name);
                };
                self.add_workload(workload);
                true
            }
            ["_tcp" | "_udp", name] => ledger.workloads.contains_key(name),
            [port, label @ ("_tcp" | "_udp"), name] => {
                let protocol = if label == "_udp" { PortProtocol::Udp } else { PortProtocol::Tcp };
                let known = port.strip_prefix('_').zip(ledger.workloads.get(name));
                known.is_some_and(|(port, workload)| self.add_service(workload, port, protocol))
            }
            [ref node @ .., NODES] => {
                let labels = node.join(".");
                self.nodes.update(ledger);
                let Some((id, node)) =
                    self.nodes.find(&labels).and_then(|id| ledger.nodes.get_key_value(&id))
                else {
                    return self.nodes.is_parent(&labels);
                };
                if self.asks_for_addresses() {
                    self.add_hosts(&[(*id, &node.profile)]);
                }
                true
            }
            _ => false,
        }
    }

    fn add_domain(&mut self) {
        if self.asks_for(RecordType::SOA) {
            self.add_answer(self.soa());
        }
        if self.asks_for(RecordType::NS) {
            let me = self.directory.me;
            let server = match self.directory.ledger.nodes.get(&me) {
                Some(node) => self.add_target(me, &node.profile, true),
                None => self.domain.clone(),
            };
            self.add_answer(RData::NS(NS(server)));
        }
    }

    fn add_workload(&mut self, workload: &'a Workload) {
        if !self.asks_for_addresses() {
            return;
        }
        if workload.spec.addresses.is_empty() {
            let endpoints = self.directory.endpoints(workload);
            self.add_hosts(&endpoints.iter().map(|one| (one.node, one.host)).collect::<Vec<_>>());
        } else {
            self.add_addresses(self.directory.addresses(workload));
        }
    }

    /// Returns whether this is the name of a database's standbys.
    fn add_readers(&mut self, name: &str) -> bool {
        let workload = name.strip_suffix("-ro").and_then(|name| self.directory.ledger.workloads.get(name));
        let Some(workload) = workload.filter(|workload| workload.spec.storage.has_servers()) else {
            return false;
        };
        if self.asks_for_addresses() {
            let endpoints = self.directory.readers(workload);
            self.add_hosts(&endpoints.iter().map(|one| (one.node, one.host)).collect::<Vec<_>>());
        }
        true
    }

    /// If the name of none of the hosts can be looked up, an empty answer would wrongly say that nothing serves.
    fn add_hosts(&mut self, hosts: &[(NodeId, &NodeProfile)]) {
        let ips: Vec<IpAddr> = hosts.iter().flat_map(|(node, host)| self.ips(*node, host)).collect();
        if ips.is_empty() && !hosts.is_empty() {
            self.found.code = ResponseCode::ServFail;
        }
        self.add_addresses(ips);
    }

    /// Returns whether the workload has this port. During an update, only its older instances may have it.
    fn add_service(&mut self, workload: &'a Workload, port: &str, protocol: PortProtocol) -> bool {
        let with_port = |one: Endpoint<'a>| Some((one, one.port(port, protocol)?));
        let mut endpoints: Vec<_> =
            self.directory.endpoints(workload).into_iter().filter_map(with_port).collect();
        let exists = !endpoints.is_empty()
            || (workload.spec.ports.contains_key(port) && workload.spec.port_uses(port, protocol));
        if self.asks_for(RecordType::SRV) {
            endpoints.shuffle(&mut rand::rng());
            let (mut nodes, mut services) = (BTreeSet::new(), BTreeSet::new());
            for (one, number) in endpoints.into_iter().take(self.records_max) {
                if services.insert((one.node, number)) {
                    let target = match one.service_address(number) {
                        Some(ip) => self.add_address_target(workload, ip),
                        None => self.add_target(one.node, one.host, nodes.insert(one.node)),
                    };
                    self.add_answer(RData::SRV(SRV::new(1, 1, number, target)));
                }
            }
        }
        exists
    }

    /// Returns the name of a workload. Its service address becomes an additional record.
    fn add_address_target(&mut self, workload: &Workload, ip: IpAddr) -> Name {
        let labels = [workload.spec.name.as_bytes()].into_iter().chain(self.domain.iter());
        let name = Name::from_labels(labels).expect("the question has these labels");
        self.found.additionals.push(Record::from_rdata(name.clone(), TTL, ip.into()));
        name
    }

    /// Returns the name of a node. If it `is_new` in this answer, its addresses become additional records.
    fn add_target(&mut self, node: NodeId, host: &NodeProfile, is_new: bool) -> Name {
        self.nodes.update(self.directory.ledger);
        let own = self.nodes.labels(node, &host.name);
        let labels = own.split('.').chain([NODES]).map(str::as_bytes).chain(self.domain.iter());
        let name = Name::from_labels(labels).expect("the names of a node and a cluster are short enough");
        if is_new {
            let records =
                self.ips(node, host).into_iter().map(|ip| Record::from_rdata(name.clone(), TTL, ip.into()));
            self.found.additionals.extend(records);
        }
        name
    }

    fn add_addresses(&mut self, mut ips: Vec<IpAddr>) {
        ips.retain(|ip| self.asks_for(if ip.is_ipv4() { RecordType::A } else { RecordType::AAAA }));
        ips.sort_unstable();
        ips.dedup();
        ips.shuffle(&mut rand::rng());
        for ip in ips.into_iter().take(self.records_max) {
            self.add_answer(ip.into());
        }
    }

    fn ips(&mut self, node: NodeId, host: &NodeProfile) -> Vec<IpAddr> {
        let ips = self.hosts.ips(host, node == self.directory.me);
        self.found.is_incomplete |= ips.is_none();
        ips.unwrap_or_default()
    }

    fn add_answer(&mut self, data: RData) {
        self.found.answers.push(Record::from_rdata(self.name.clone(), TTL, data));
    }

    fn asks_for(&self, kind: RecordType) -> bool {
        self.kind == kind || self.kind == RecordType::ANY
    }

    fn asks_for_addresses(&self) -> bool {
        self.asks_for(RecordType::A) || self.asks_for(RecordType::AAAA)
    }

    /// The zone is never transferred, so only the last number has a meaning.
    fn soa(&self) -> RData {
        let serial = u32::try_from(self.directory.ledger.applied.index & u64::from(u32::MAX)).unwrap_or(0);
        RData::SOA(SOA::new(self.domain.clone(), self.domain.clone(), serial, 3_600, 600, 86_400, TTL))
    }
}

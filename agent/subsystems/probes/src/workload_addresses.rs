//! Whether a client on this host reaches the workloads that have addresses, there and by their names.

use crate::{
    Finding, NodeProbe, ProbeContext,
    connect::{CONNECTS_WITHIN, check_ports, connect, ports},
    names,
};
use cluster_core::ledger::{AddressSpec, Ledger, Mark, Workload};
use futures::{FutureExt as _, future::join_all};
use holdfast_node::directory;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

const NAME: &str = "workload addresses";
/// The addresses that are tried, and the ports of each. All are tried at the same time.
const ADDRESSES_MAX: usize = 32;
const PORTS_MAX: usize = 4;

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: super::LONGEST,
    hangs: "Some addresses don't answer.",
    run: |context| run(context).boxed(),
};

struct Target {
    workload: String,
    ip: IpAddr,
    /// The host that should have the address. `None`: no instance serves.
    owner: Option<String>,
    ports: Vec<u16>,
    address: Option<AddressSpec>,
}

async fn run(context: Arc<ProbeContext>) -> Vec<Finding> {
    let (targets, all) = context.read(targets);
    let domain = directory::domain(&context.identity.cluster_name);
    let own_name = format!("{}.node.{domain}", context.identity.node);
    let has_names =
        !targets.is_empty() && context.identity.dns.is_some() && names::resolve(&own_name).await.is_some();
    let cluster = has_names.then_some(context.identity.cluster_name.as_str());
    let mut found = join_all(targets.iter().map(|target| probe(target, cluster))).await;
    found.extend(targets.iter().filter_map(missing_route));
    if all > targets.len() {
        found.push(Finding::ok(
            NAME,
            format!("{ADDRESSES_MAX} of {all} addresses were tried, chosen by chance."),
        ));
    }
    found
}

/// Also returns the number of all addresses. Of too many, each run takes another part.
fn targets(ledger: &Ledger) -> (Vec<Target>, usize) {
    let workloads = ledger.workloads.marked(Mark::Addressed).map(|(_, workload)| workload);
    let mut all: Vec<(&Workload, IpAddr)> = workloads
        .flat_map(|workload| workload.spec.addresses.iter().map(move |one| (workload, one.ip)))
        .collect();
    let count = all.len();
    if count > ADDRESSES_MAX {
        all.rotate_left(rand::random_range(0..count));
    }
    (all.into_iter().take(ADDRESSES_MAX).map(|(workload, ip)| target(ledger, workload, ip)).collect(), count)
}

fn target(ledger: &Ledger, workload: &Workload, ip: IpAddr) -> Target {
    let (name, owner) = (&workload.spec.name, ledger.address_candidates(workload, ip).first().copied());
    let mut tried = BTreeSet::new();
    if let Some(serving) = ledger.serving(workload).iter().find(|one| Some(one.placement.node) == owner) {
        tried.extend(workload.tcp_ports_of(serving.placement).filter(|port| *port != 0));
        // The checks of a UDP service may use a port that clients aren't meant to reach.
        if workload.ports_of(serving.placement).is_empty() {
            tried.extend(ports(ledger, name, serving.placement).chain(check_ports(&workload.spec, ip)));
        }
    }
    let ports = tried.into_iter().take(PORTS_MAX).collect();
    let address = workload.spec.addresses.iter().find(|address| address.ip == ip).cloned();
    Target { workload: name.clone(), ip, address, owner: owner.map(|node| ledger.node_name(node)), ports }
}

/// The owner reaches the address itself in any case, so a connection doesn't show this.
fn missing_route(Target { workload, ip, address, .. }: &Target) -> Option<Finding> {
    let has_route = holdfast_guard::address::has_route(address.as_ref()?)?;
    let found =
        format!("This host has no direct route to the subnet of {ip}, so clients there may get no answers.");
    let advice = "Give the interface an address of its own in that subnet, or add a route to the subnet.";
    (!has_route).then(|| Finding::warning(&format!("{workload} at {ip}"), found, advice))
}

/// `cluster` is its name, if this host resolves the cluster's names.
async fn probe(target: &Target, cluster: Option<&str>) -> Finding {
    let Target { workload, ip, owner, ports, .. } = target;
    let label = format!("{workload} at {ip}");
    let Some(owner) = owner else {
        return Finding::ok(&label, format!("No instance of {workload} serves, so no host has {ip}."));
    };
    let name = cluster.map(|cluster| directory::name_of(workload, cluster));
    let leads_there = async {
        let Some(name) = &name else { return true };
        names::resolve(name).await.is_some_and(|found| found.contains(ip))
    };
    let addresses: Vec<String> = ports.iter().map(|port| SocketAddr::new(*ip, *port).to_string()).collect();
    let connections = join_all(addresses.iter().map(|address| connect(address, CONNECTS_WITHIN)));
    let (leads_there, results) = futures::join!(leads_there, connections);
    let missed =
        addresses.iter().zip(&results).find_map(|(address, result)| Some((address, result.as_ref().err()?)));
    if let Some((address, why)) = missed {
        let found =
            format!("This host doesn't reach {workload} at {address}, which {owner} should have: {why}.");
        let advice = format!(
            "See `holdfast workload show {workload}`. The service must listen on all addresses, this host needs a \
             route there, and firewalls must let the port through."
        );
        // Some ports may be meant for the workload's own host, or for UDP.
        return match results.iter().any(Result::is_ok) {
            true => Finding::warning(&label, found, advice),
            false => Finding::failed(&label, found, advice),
        };
    }
    let by_name = match name {
        Some(name) if !leads_there => {
            let found = format!("On this host, {name} doesn't lead to {ip}.");
            return Finding::warning(&label, found, "Look for the name in /etc/hosts.");
        }
        Some(name) => format!(" {name} leads there."),
        None => String::new(),
    };
    let found = match addresses.is_empty() {
        true => format!("{ip} belongs on {owner}. {workload} has no TCP port to try."),
        false => format!("This host reaches {workload} at {}, on {owner}.", addresses.join(" and ")),
    };
    Finding::ok(&label, found + &by_name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;
    use cluster_core::ledger::Body;
    use holdfast_node::testing::{TestCluster, singleton};
    use std::net::TcpListener;

    #[tokio::test]
    async fn an_address_at_which_no_port_answers_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (mut stage, at) = (TestCluster::founded(), listener.local_addr().unwrap());
        let mut spec = singleton("db");
        spec.ports.insert("sql".into(), at.port());
        spec.ports.insert("stats".into(), 9);
        spec.port_protocols.insert("stats".into(), cluster_core::ledger::PortProtocol::Udp);
        stage.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
        let db = |stage: &TestCluster| target(&stage.ledger, &stage.ledger.workloads["db"], at.ip());
        assert!(probe(&db(&stage), None).await.found.starts_with("No instance of db serves"));
        stage.place("db", 2);
        assert_eq!(probe(&db(&stage), None).await.found, format!("This host reaches db at {at}, on n2."));
        drop(listener);
        assert_eq!(probe(&db(&stage), None).await.outcome, Outcome::Failed);
    }

    #[test]
    fn only_some_of_many_addresses_are_tried() {
        let with_address = |number: u8| {
            let mut spec = singleton(&format!("w{number}"));
            spec.addresses.push(AddressSpec::new([10, 0, 0, number].into()));
            spec
        };
        let mut stage = TestCluster::healthy();
        stage.play(Body::WorkloadsApplied { specs: (1..=40).map(with_address).collect(), if_version: None });
        let (tried, all) = targets(&stage.ledger);
        assert_eq!((tried.len(), all), (ADDRESSES_MAX, 40));
    }
}

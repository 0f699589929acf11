//! Whether the ports of the instances here are open, from this node and from others.

use crate::{
    Finding, NodeProbe, ProbeContext,
    connect::{CONNECTS_WITHIN, ConnectAttempt, connect, connect_from_others, join, ports},
    lease,
};
use cluster_core::{ids::LeaseEpoch, ledger::InstanceState, time::span_of};
use futures::{FutureExt as _, future::BoxFuture, stream::StreamExt as _};
use holdfast_common::addresses::host_of;
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

/// Instances that are examined; of more, the first ones.
const INSTANCES_MAX: usize = 50;
/// Ports that are tried at the same time.
const AT_ONCE: usize = 8;

pub const PROBE: NodeProbe =
    NodeProbe { name: "workloads", within: super::LONGEST, hangs: "Some ports don't answer.", run };

struct Instance {
    name: String,
    state: InstanceState,
    ports: Vec<u16>,
}

fn run(context: Arc<ProbeContext>) -> BoxFuture<'static, Vec<Finding>> {
    async move {
        let instances: Vec<Instance> = context.read(|ledger| {
            let placed = ledger.placements_on(context.identity.node).take(INSTANCES_MAX);
            let instance = |(workload, index, placement): (&str, u32, &_)| {
                let placement: &cluster_core::ledger::Placement = placement;
                let ports = ports(ledger, workload, placement).collect();
                Instance { name: format!("{workload} {index}"), state: placement.state, ports }
            };
            placed.map(instance).collect()
        });
        if instances.is_empty() {
            return vec![Finding::ok(PROBE.name, "No instance is placed on this node.")];
        }
        let mut epochs: BTreeSet<LeaseEpoch> = context
            .read(|ledger| ledger.placements_on(context.identity.node).map(|(_, _, p)| p.epoch).collect());
        epochs.remove(&LeaseEpoch::NONE);
        for epoch in epochs {
            if lease::remaining(&context, epoch).await.is_none() {
                let found =
                    "A lease of this node has run out, so the instances that need it were paused or stopped.";
                let advice = "See the probes of the lease and of connections.";
                return vec![Finding::warning(PROBE.name, found, advice)];
            }
        }
        let probed = futures::stream::iter(instances).map(|instance| probe(&context, instance));
        let found: Vec<Finding> = probed.buffered(AT_ONCE).concat().await;
        found
    }
    .boxed()
}

/// Examines one instance that is placed on this node.
pub async fn examine_instance(context: &ProbeContext, workload: &str, index: u32) -> Vec<Finding> {
    let ports = context.read(|ledger| {
        let placement = ledger.slot(workload, index)?.placement.as_ref()?;
        let here = placement.node == context.identity.node;
        here.then(|| ports(ledger, workload, placement).collect::<Vec<u16>>())
    });
    let name = format!("{workload} {index}");
    let tried = ports.unwrap_or_default().into_iter().map(|port| port_of(context, &name, port));
    futures::future::join_all(tried).await
}

async fn probe(context: &ProbeContext, instance: Instance) -> Vec<Finding> {
    let Instance { name, state, ports } = instance;
    if state != InstanceState::Running {
        let found = format!("{name} isn't running: it is {}.", format!("{state:?}").to_lowercase());
        let workload = name.split(' ').next().unwrap_or_default();
        return vec![Finding::warning(&name, found, format!("See `holdfast workload show {workload}`."))];
    }
    if ports.is_empty() {
        return vec![Finding::ok(&name, format!("{name} runs. It has no TCP port to try."))];
    }
    let tried = ports.into_iter().map(|port| port_of(context, &name, port));
    futures::future::join_all(tried).await
}

async fn port_of(context: &ProbeContext, name: &str, port: u16) -> Finding {
    let host = host_of(&context.identity.address.get()).unwrap_or("127.0.0.1").to_owned();
    let (outside, inside) = (join(&host, port), join("127.0.0.1", port));
    let (own, loopback, others) = futures::join!(
        connect(&outside, CONNECTS_WITHIN),
        connect(&inside, CONNECTS_WITHIN),
        connect_from_others(context, &outside)
    );
    // An instance that was stopped meanwhile is closed for all.
    let stopped = own.is_ok()
        && others.iter().any(|other| other.result.is_err())
        && connect(&outside, CONNECTS_WITHIN).await.is_err();
    let others = if stopped { Vec::new() } else { others };
    let here = own.clone().or(loopback);
    judge(name, port, &here, own.is_ok(), &others, host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()))
}

/// `here`: the result on this node. `outside`: whether the port is open at the node's address, and not on loopback
/// only.
fn judge(
    name: &str,
    port: u16,
    here: &Result<Duration, String>,
    outside: bool,
    others: &[ConnectAttempt],
    on_loopback: bool,
) -> Finding {
    let took = match here {
        Ok(took) => span_of(*took),
        Err(why) => {
            let found = format!("Port {port} of {name} isn't open on this node: {why}.");
            let workload = name.split(' ').next().unwrap_or_default();
            return Finding::failed(
                name,
                found,
                format!("See its output: `holdfast workload logs {workload}`."),
            );
        }
    };
    let (reached, missed): (Vec<&ConnectAttempt>, Vec<&ConnectAttempt>) =
        others.iter().partition(|one| one.result.is_ok());
    let names =
        |of: &[&ConnectAttempt]| of.iter().map(|one| one.node.as_str()).collect::<Vec<_>>().join(", ");
    if !outside && !on_loopback {
        let found = format!("Port {port} of {name} is open on loopback only, so no other node reaches it.");
        return Finding::ok(name, found);
    }
    if let Some(first) = missed.first() {
        let why = first.result.as_ref().err().map_or("", String::as_str);
        return Finding::warning(
            name,
            format!("Port {port} of {name} is open here, but not from {}: {why}.", names(&missed)),
            crate::firewall::with_command("Check the firewalls between the hosts.", Some(port), &["tcp"]),
        );
    }
    let from = if reached.is_empty() { String::new() } else { format!(", and from {}", names(&reached)) };
    Finding::ok(name, format!("Port {port} of {name} is open on this node (within {took}){from}."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;

    #[test]
    fn a_port_that_only_others_cannot_reach_is_a_warning() {
        let attempt = |node: &str, result| ConnectAttempt { node: node.to_owned(), result };
        let (fine, refused) = (Ok(Duration::from_millis(1)), Err("refused".to_owned()));
        let others = [attempt("n2", fine.clone()), attempt("n3", refused.clone())];
        let found = judge("web 0", 80, &fine, true, &others, false);
        assert_eq!(found.outcome, Outcome::Warning);
        assert_eq!(found.found, "Port 80 of web 0 is open here, but not from n3: refused.");
        assert_eq!(judge("web 0", 80, &refused, false, &others, false).outcome, Outcome::Failed);
        let found = judge("web 0", 80, &fine, true, &others[..1], false);
        assert_eq!(found.found, "Port 80 of web 0 is open on this node (within 1 ms), and from n2.");
    }
}

//! Whether this agent answers for the cluster's names, and whether the host's own resolver asks it.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use futures::FutureExt as _;
use holdfast_node::directory;
use std::{
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    time::Duration,
};
use tokio::time::timeout;

const NAME: &str = "cluster names";
pub const RESOLVES_WITHIN: Duration = Duration::from_secs(2);

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(5),
    hangs: "The agent is overloaded.",
    run: |context| async move { vec![probe(&context).await] }.boxed(),
};

async fn probe(context: &ProbeContext) -> Finding {
    let Some(server) = context.identity.dns else {
        return Finding::ok(NAME, "The agent answers no DNS: listen.dns is off.");
    };
    let domain = directory::domain(&context.identity.cluster_name);
    let me = context.identity.node;
    let (is_listed, is_used) = context.read(|ledger| {
        (
            ledger.nodes.contains_key(&me),
            ledger.placements_on(me).any(|(name, _, _)| {
                ledger.workloads.get(name).is_some_and(|workload| uses(&workload.spec, &domain))
            }),
        )
    });
    if !is_listed {
        return Finding::ok(NAME, format!("The agent answers for {domain} once it has joined its cluster."));
    }
    // No other cluster knows this name.
    let name = format!("{me}.node.{domain}");
    let mut finding = if let Err(why) = holdfast_names::client::ask(server, &name, RESOLVES_WITHIN).await {
        Finding::warning(
            NAME,
            format!("The agent doesn't answer for {domain} on {server}: {why}."),
            "Another program may have the port: `ss -lnptu` names it. listen.dns chooses another port.",
        )
    } else if resolve(&name).await.is_some() {
        Finding::ok(NAME, format!("This host resolves the names in {domain}."))
    } else {
        Finding::warning(
            NAME,
            format!("The agent answers for {domain} on {server}, but this host's resolver doesn't ask it."),
            advice(&domain, server, holdfast_names::resolved::has_started()),
        )
    };
    // A cluster may do without names.
    if !is_used {
        finding.outcome = crate::Outcome::Ok;
    }
    finding
}

/// Whether a process of the host is given a name in the domain. Containers don't need the host's resolver.
fn uses(spec: &cluster_core::ledger::WorkloadSpec, domain: &str) -> bool {
    let mut texts = spec.exec.command.iter().chain(spec.exec.env.values());
    spec.driver.capabilities().runs_host_command && texts.any(|text| text.contains(&format!(".{domain}")))
}

/// The addresses that programs of this host get for a name.
pub async fn resolve(name: &str) -> Option<Vec<IpAddr>> {
    // With the dot, no search domain is tried.
    let name = format!("{name}.");
    let found =
        thread::run(move || (name.as_str(), 0).to_socket_addrs().map(|all| all.map(|at| at.ip()).collect()));
    timeout(RESOLVES_WITHIN, found).await.ok()?.ok()?.ok()
}

fn advice(domain: &str, server: SocketAddr, has_resolved: bool) -> String {
    if has_resolved {
        return "To use the names: the unit holdfast.service sets systemd-resolved up, and `resolvectl status \
                holdfast-dns` shows the result. /etc/resolv.conf must have `nameserver 127.0.0.53`. See reference/network.md."
            .to_owned();
    }
    let (ip, port) = (server.ip(), server.port());
    let first = if port == 53 { "" } else { "set listen.dns = 53, and " };
    format!(
        "To use the names, install systemd-resolved and start it. Or, for dnsmasq, add \
         `server=/{domain}/{ip}#{port}`. For unbound, \
         add `stub-zone: name: \"{domain}\" stub-addr: {ip}@{port}` and `server: domain-insecure: \"{domain}\" \
         do-not-query-localhost: no`. With /etc/resolv.conf alone, {first}put `nameserver {ip}` before its other \
         servers. See reference/network.md."
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;
    use holdfast_node::testing::{LeaderFault, SharedLedger, TestCluster, singleton};

    #[tokio::test]
    async fn a_missing_server_is_a_warning_only_if_a_workload_here_uses_names() {
        let closed = std::net::UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let (mut stage, mut app) = (TestCluster::healthy(), singleton("app"));
        app.exec.env.insert("DB".into(), "db.shop.internal:5432".into());
        stage.play(cluster_core::ledger::Body::WorkloadsApplied { specs: vec![app], if_version: None });
        stage.place("app", 3);
        for (node, outcome) in [(2, Outcome::Ok), (3, Outcome::Warning)] {
            let (mut local, _) = SharedLedger::of(&stage).node(node, stage.live.clone(), LeaderFault::None);
            local.identity.dns = Some(closed);
            let finding = probe(&ProbeContext::without_settings(local)).await;
            assert_eq!(finding.outcome, outcome, "{finding:?}");
            assert!(finding.advice.unwrap().contains("listen.dns"));
        }
    }

    #[test]
    fn the_advice_has_the_lines_for_each_resolver() {
        let text = advice("shop.internal", "127.0.0.1:7453".parse().unwrap(), false);
        for line in
            ["server=/shop.internal/127.0.0.1#7453", "stub-addr: 127.0.0.1@7453", "nameserver 127.0.0.1"]
        {
            assert!(text.contains(line), "{text}");
        }
    }
}

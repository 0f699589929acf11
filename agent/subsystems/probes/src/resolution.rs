//! Resolves the host's own name, and the names in the seed list, in members' addresses and in health checks here.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use cluster_core::{ledger::Probe as Check, time::span_of};
use futures::FutureExt as _;
use holdfast_common::addresses::host_of;
use holdfast_transport::resolve::name_servers;
use std::{
    collections::BTreeSet,
    net::{IpAddr, ToSocketAddrs as _},
    time::{Duration, Instant},
};

const NAME: &str = "name resolution";
const SLOW: Duration = Duration::from_secs(1);
const NAMES_MAX: usize = 16;
const EACH_WITHIN: Duration = Duration::from_secs(4);

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(5),
    hangs: "The resolver hangs. Check /etc/resolv.conf and the name servers in it.",
    run: |context| async move { probe(&context).await }.boxed(),
};

async fn probe(context: &ProbeContext) -> Vec<Finding> {
    let own = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let names: BTreeSet<String> = names(context).into_iter().filter(|name| *name != own).collect();
    let wanted = std::iter::once(own.clone()).chain(names.into_iter().take(NAMES_MAX));
    let resolved = futures::future::join_all(wanted.map(|name| async {
        let (asked, began) = (name.clone(), Instant::now());
        let found = thread::run(move || (asked.as_str(), 0).to_socket_addrs().map(|found| found.count()));
        let found = match tokio::time::timeout(EACH_WITHIN, found).await {
            Ok(Ok(Ok(1..))) => Ok(began.elapsed()),
            Ok(Ok(Ok(0))) => Err("it has no address".to_owned()),
            Ok(Ok(Err(error))) => Err(error.to_string()),
            Ok(Err(why)) => Err(why.to_string()),
            Err(_) => Err(format!("DNS gives no answer within {}", span_of(EACH_WITHIN))),
        };
        (name, found)
    }))
    .await;
    let mut found = Vec::new();
    let (mut good, mut slowest) = (Vec::new(), Duration::ZERO);
    for (name, result) in resolved {
        match result {
            Ok(took) => {
                good.push(name);
                slowest = slowest.max(took);
            }
            Err(why) if name == own => found.push(Finding::warning(
                NAME,
                format!("This host's own name {name} can't be resolved: {why}."),
                format!("Add {name} to /etc/hosts. Some services need their own name to start."),
            )),
            Err(why) => found.push(Finding::failed(
                NAME,
                format!("{name} can't be resolved: {why}."),
                format!(
                    "Check the DNS servers of /etc/resolv.conf ({}), or put the name into /etc/hosts.",
                    name_servers()
                ),
            )),
        }
    }
    if !good.is_empty() {
        let text = format!("Resolved within {}: {}.", span_of(slowest), good.join(", "));
        found.push(if slowest < SLOW {
            Finding::ok(NAME, text)
        } else {
            Finding::warning(NAME, text, "A name server doesn't answer at once. Check /etc/resolv.conf.")
        });
    }
    found
}

/// The host names, without addresses, that this node uses.
fn names(context: &ProbeContext) -> Vec<String> {
    let mut addresses: Vec<String> = context.seeds.clone();
    addresses.extend(context.live.borrow().members.values().map(|member| member.address.clone()));
    context.read(|ledger| {
        for (name, _, placement) in ledger.placements_on(context.identity.node) {
            let Some(workload) = ledger.workloads.get(name) else { continue };
            let checks = workload.spec_of(placement).checks.iter();
            addresses.extend(checks.filter_map(|check| match &check.probe {
                Check::Exec(_) => None,
                other => Some(other.target()),
            }));
        }
    });
    let hosts = addresses.iter().filter_map(|address| host_of(address));
    // An address with a zone is no name either.
    hosts.filter(|host| host.parse::<IpAddr>().is_err() && !host.contains('%')).map(str::to_owned).collect()
}

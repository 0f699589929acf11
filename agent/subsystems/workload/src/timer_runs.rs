//! Reports the failed runs of the timers that are placed on this host.

use cluster_core::{
    driver::systemd::is_timer,
    ids::NodeId,
    ledger::{Concern, Feature, Ledger},
    text::Text,
};
use holdfast_node::LocalNode;
use holdfast_systemd::LastRun;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{sleep, timeout};

const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Runs until the agent exits.
pub async fn watch(local: LocalNode) {
    let me = local.identity.node;
    loop {
        let mut failures = BTreeMap::new();
        for (name, timer) in local.read(|ledger| timers(ledger, me)) {
            let failure = match timeout(LOOK_EVERY, holdfast_systemd::last_run(&timer)).await {
                Ok(Ok(LastRun::Failed(why))) => Some(why),
                Ok(Ok(LastRun::Succeeded)) => None,
                Ok(Ok(LastRun::Unfinished) | Err(_)) | Err(_) => {
                    local.read(|ledger| reported(ledger, me, &name))
                }
            };
            failures.extend(failure.map(|why| (name, why)));
        }
        local.observe_all(Concern::FailedRun, failures);
        sleep(LOOK_EVERY).await;
    }
}

/// By workload.
fn timers(ledger: &Ledger, me: NodeId) -> BTreeMap<String, String> {
    let placed = ledger.placements_on(me).filter(|_| ledger.has(Feature::SafeDefaults));
    let timers = placed.filter_map(|(name, _, placement)| {
        let unit = ledger.workloads.get(name)?.spec_of(placement).driver.unit()?;
        is_timer(unit).then(|| (name.to_owned(), unit.to_owned()))
    });
    timers.collect()
}

fn reported(ledger: &Ledger, me: NodeId, workload: &str) -> Option<Text> {
    ledger.nodes.get(&me)?.observed(workload, Concern::FailedRun).cloned()
}

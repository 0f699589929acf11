//! Whether this host can keep copies of volumes, and whether its copies are up to date.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use cluster_core::{database::volume::Volume, ids::NodeId, ledger::Role};
use futures::FutureExt as _;
use std::{sync::Arc, time::Duration};

const NAME: &str = "volumes";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(2),
    hangs: "/dev/fuse or /dev/loop-control doesn't answer: look at the kernel's log.",
    run: |context| run(context).boxed(),
};

async fn run(context: Arc<ProbeContext>) -> Vec<Finding> {
    let local = &context.local;
    if local.identity.role == Role::Witness || local.read(|ledger| Volume::all(ledger).next().is_none()) {
        return vec![Finding::ok(NAME, "No workload needs a copy of its data on this host.")];
    }
    let mut findings = vec![match thread::run(holdfast_volume::available).await {
        Ok(Ok(())) => Finding::ok(NAME, "This host has FUSE, loop devices and e2fsprogs."),
        Ok(Err(why)) => Finding::warning(
            NAME,
            format!("This host can't keep a copy: {why}."),
            "See the requirements in reference/data.md.",
        ),
        Err(why) => Finding::warning(NAME, format!("The devices can't be checked: {why}."), PROBE.hangs),
    }];
    local.read(|ledger| {
        findings
            .extend(Volume::all(ledger).filter_map(|volume| problem_of_copy(&volume, local.identity.node)))
    });
    findings
}

fn problem_of_copy(volume: &Volume<'_>, node: NodeId) -> Option<Finding> {
    let problem = volume.copies.troubles().into_iter().find(|problem| problem.node == Some(node))?;
    let advice = format!("See `holdfast workload show {}`.", volume.service_name);
    Some(Finding::warning(NAME, format!("{}.", problem.text.capitalized()), advice))
}

//! How long this node's lease lasts, as its guards read it.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use cluster_core::{
    ids::LeaseEpoch,
    ledger::{NodeState, Role},
    time::span_of,
};
use futures::FutureExt as _;
use holdfast_common::clock;
use holdfast_guard::page::PageReader;
use std::time::Duration;

const NAME: &str = "lease";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(2),
    hangs: "The disk of data_dir hangs. Check its mount and `dmesg`.",
    run: |context| async move { vec![probe(&context).await] }.boxed(),
};

async fn probe(context: &ProbeContext) -> Finding {
    let me = context.identity.node;
    let (state, placed) = context.read(|ledger| {
        let state = ledger.nodes.get(&me).map(|node| (node.state, node.epoch, node.profile.role));
        (state, ledger.placements_on(me).count())
    });
    let Some((state, epoch, role)) = state else {
        let advice = "Wait until the agent has joined, and check join.seeds in its configuration.";
        return Finding::warning(NAME, "The cluster doesn't know this node yet.", advice);
    };
    if state == NodeState::Alive && role == Role::Witness {
        return Finding::ok(NAME, "A witness runs nothing, so it needs no lease.");
    }
    if state != NodeState::Alive || epoch == LeaseEpoch(0) {
        return Finding::failed(
            NAME,
            "The cluster has ended this node's lease, so nothing new starts here.",
            "The node gets a new lease when it has joined again. If it doesn't, look at the other findings.",
        );
    }
    match remaining(context, epoch).await {
        Some(left) => {
            Finding::ok(NAME, format!("It lasts for another {}, and is renewed all the time.", span_of(left)))
        }
        _ if placed == 0 => Finding::ok(NAME, "Nothing is placed on this node, so no lease is kept."),
        _ => Finding::failed(
            NAME,
            "It has run out: too few voters renew it, and what needs it was paused or stopped.",
            "Check that this host reaches the voters by TCP and UDP. The probe of connections names them.",
        ),
    }
}

/// How long the lease still lasts. `None` if it has run out, or can't be read.
pub async fn remaining(context: &ProbeContext, epoch: LeaseEpoch) -> Option<Duration> {
    let guards = context.identity.data_dir.join("guards");
    let read = thread::run(move || PageReader::open(&guards, epoch).ok()?.read().ok()).await;
    let left = read.ok().flatten()?.deadline.raw.since(clock::raw());
    (!left.is_zero()).then_some(left)
}

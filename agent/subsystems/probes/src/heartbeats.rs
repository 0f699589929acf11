//! When each neighbour was last heard.

use crate::{Finding, NodeProbe, ProbeContext};
use cluster_core::time::span_of;
use futures::FutureExt as _;
use holdfast_node::snapshot::LiveState;
use std::time::Duration;

const NAME: &str = "heartbeats";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(1),
    hangs: "The agent hangs. Restart it.",
    run: |context| async move { vec![probe(&context)] }.boxed(),
};

fn probe(context: &ProbeContext) -> Finding {
    let live = context.live.borrow().clone();
    let others =
        live.members.values().filter(|m| m.node != context.identity.node && m.state == LiveState::Alive);
    let name = |node| live.members.get(node).map_or_else(|| node.to_string(), |member| member.name.clone());
    let mut silences: Vec<(Duration, String)> =
        live.silences.iter().map(|(node, silence)| (*silence, name(node))).collect();
    silences.sort();
    let Some((longest, _)) = silences.last() else {
        return match others.count() {
            0 => Finding::ok(NAME, "There is no other living node to hear."),
            _ => Finding::failed(
                NAME,
                "No other node sends heartbeats to this one.",
                "Check the network of this host. The probe of connections shows which nodes it reaches.",
            ),
        };
    };
    let list: Vec<String> =
        silences.iter().map(|(silence, name)| format!("{name} {} ago", span_of(*silence))).collect();
    let found = format!("Last heard: {}.", list.join(", "));
    if *longest < context.timing.suspect_ceiling {
        Finding::ok(NAME, found)
    } else {
        Finding::warning(
            NAME,
            found,
            "Run `holdfast doctor` on the silent node, and check the network between them.",
        )
    }
}

//! Compares this host's clock with cluster time, and this agent's cluster time with that of other nodes.

use crate::{Finding, NodeProbe, ProbeContext};
use cluster_core::time::span;
use futures::FutureExt as _;
use holdfast_common::clock;
use holdfast_peer::calls;
use std::time::{Duration, Instant};

const NAME: &str = "clocks";
const NODES_MAX: usize = 8;
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// Clocks that differ by more make times in logs and alerts misleading.
const TOLERATED_MS: u64 = 1_000;

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(3),
    hangs: "Other nodes don't answer.",
    run: |context| async move { vec![probe(&context).await] }.boxed(),
};

async fn probe(context: &ProbeContext) -> Finding {
    let live = context.live.borrow().clone();
    let ahead = clock::host_ahead_ms();
    if ahead != 0 {
        let how = if ahead > 0 { "ahead of" } else { "behind" };
        let found = format!("This host's clock is {} {how} cluster time.", span(ahead.unsigned_abs()));
        let advice = "Set the clock, and keep it right with chrony or systemd-timesyncd.";
        return Finding::warning(NAME, found, advice);
    }
    let others = live.members.values().filter(|member| member.node != context.identity.node);
    let asked = others.filter(|member| member.connected || live.voters.contains_key(&member.node));
    let answers = asked.take(NODES_MAX).map(|member| async {
        let (cluster, channel) = (live.cluster?, context.client_peers.channel(&member.address).ok()?);
        let began = Instant::now();
        let time = calls::time(channel, cluster, member.node, ANSWERS_WITHIN).await.ok()??;
        let half = u64::try_from(began.elapsed().as_millis() / 2).unwrap_or(u64::MAX);
        Some((member.name.clone(), clock::wall().0.abs_diff(time.0.saturating_add(half))))
    });
    let answers: Vec<(String, u64)> =
        futures::future::join_all(answers).await.into_iter().flatten().collect();
    match answers.iter().max_by_key(|(_, apart)| *apart) {
        None if live.members.len() <= 1 => Finding::ok(NAME, "There is no other node to compare with."),
        None => Finding::warning(
            NAME,
            "No other node told its time.",
            "Look at the probes of connections: the network may be the cause.",
        ),
        Some((name, apart)) if *apart > TOLERATED_MS => Finding::warning(
            NAME,
            format!("The clocks of this node and {name} differ by {}.", span(*apart)),
            "Set the clocks of both hosts, and keep them right with chrony or systemd-timesyncd.",
        ),
        Some((_, apart)) => Finding::ok(
            NAME,
            format!(
                "The clocks of {} other nodes differ from this one by at most {}.",
                answers.len(),
                span(*apart)
            ),
        ),
    }
}

//! Asks the seeds and other known members at the start of an agent whether another process already uses this node's
//! identity (a copied data directory). Their answers also show their versions, and whether the cluster was recovered while
//! the agent was away.

use super::bootstrap::{GIVE_UP_AFTER, meeting};
use cluster_core::ids::{ClusterId, Incarnation};
use holdfast_node::Identity;
use holdfast_peer::{
    calls::{DiscoveryMessage, PeerError},
    discover::discover_all,
};
use holdfast_transport::client::Peers;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// Pause between two rounds of questions.
const ASK_AGAIN: Duration = Duration::from_millis(150);
/// The most seeds asked in one round.
const ASKED_MAX: usize = 32;

/// Asks `others` whether another process runs as this node, before this process takes part in the cluster.
///
/// A process with a copied data directory must not act as the original node, least of all in consensus, where it would
/// vote and lead against the original's promises. Returns `Ok` once none of them reports another process, or none
/// answers. Otherwise it asks again for `GIVE_UP_AFTER`, because the last heartbeats of this node's previous process
/// look the same, and then returns the reason. `within` limits each question: one that is down delays the start by that
/// much.
///
/// Returns the answers of the last round.
pub async fn ensure_unique(
    identity: &Identity,
    incarnation: Incarnation,
    cluster: ClusterId,
    others: &[String],
    peers: &Peers,
    within: Duration,
) -> Result<Vec<DiscoveryMessage>, String> {
    let mine = Arc::new(meeting(identity, incarnation, Some(cluster)));
    let until = tokio::time::Instant::now() + GIVE_UP_AFTER;
    loop {
        let asked: BTreeSet<&String> =
            others.iter().filter(|a| **a != identity.address.get()).take(ASKED_MAX).collect();
        let answers = discover_all(peers, asked.into_iter().cloned(), &mine, within).join_all().await;
        let (mut taken, mut met) = (None, Vec::new());
        for (_, answer) in answers {
            match answer {
                Err(PeerError::Taken(why)) => taken = Some(why),
                Ok(answer) => met.push(answer),
                Err(_) => {}
            }
        }
        match taken {
            None => return Ok(met),
            Some(why) if tokio::time::Instant::now() >= until => return Err(why.into()),
            Some(_) => tokio::time::sleep(ASK_AGAIN).await,
        }
    }
}

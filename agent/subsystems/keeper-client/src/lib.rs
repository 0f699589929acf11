//! The agent's side of the keeper, and its contact with the keepers of other nodes.
//!
//! `handle` starts a keeper or adopts a running one, and starts it again if it dies. `contacts` caches the keys that
//! other nodes' agents hand out, and `prober` probes other nodes' keepers.

pub mod contacts;
pub mod handle;
pub mod prober;
mod replacement;

use contacts::Contacts;
use holdfast_common::limits::LOOP_QUEUE;
use holdfast_node::LocalNode;
use prober::{Probed, Prober};
use std::sync::Arc;
use tokio::sync::mpsc;

/// Starts the contact with the keepers of other nodes. The receiver gets their answers to probes.
///
/// # Errors
/// No UDP socket can be made.
pub async fn start_probing(
    local: &LocalNode,
) -> std::io::Result<(Arc<Contacts>, Prober, mpsc::Receiver<Probed>)> {
    let (me, membership) = (local.identity.node, local.membership.clone());
    let contacts = Arc::new(Contacts::new(me, move || membership.cluster(), local.peers.clone()));
    let (probed, answers) = mpsc::channel(LOOP_QUEUE);
    let prober = Prober::new(me, contacts.clone(), probed).await?;
    Ok((contacts, prober, answers))
}

//! Sends `Meet` requests to many agents in parallel.

use crate::calls::{self, DiscoveryMessage, PeerError};
use holdfast_transport::{client::Peers, connect_error::ConnectError};
use std::{sync::Arc, time::Duration};
use tokio::task::JoinSet;

/// Requests in progress. Each result comes with the address of its request.
pub type Discoveries = JoinSet<(String, Result<DiscoveryMessage, PeerError>)>;

/// Sends `mine` to all `addresses`. Skips an invalid address and records it in `Reachability`.
pub fn discover_all(
    peers: &Peers,
    addresses: impl IntoIterator<Item = String>,
    mine: &Arc<DiscoveryMessage>,
    timeout: Duration,
) -> Discoveries {
    let mut meetings = Discoveries::new();
    discover_more(&mut meetings, peers, addresses, mine, timeout);
    meetings
}

/// As [`discover_all`], but adds the requests to `meetings`.
pub fn discover_more(
    meetings: &mut Discoveries,
    peers: &Peers,
    addresses: impl IntoIterator<Item = String>,
    mine: &Arc<DiscoveryMessage>,
    timeout: Duration,
) {
    for address in addresses {
        let channel = match peers.channel(&address) {
            Ok(channel) => channel,
            Err(error) => {
                peers.reachability().failed(&address, ConnectError::Other(error.cause));
                continue;
            }
        };
        let mine = mine.clone();
        meetings.spawn(async move { (address, calls::meet(channel, &mine, timeout).await) });
    }
}

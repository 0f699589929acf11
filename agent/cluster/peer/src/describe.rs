//! Asks an agent which cluster it belongs to, without joining it.

use crate::calls::{self, AgentDescription, DiscoveryMessage, PeerError};
use holdfast_transport::{client::Peers, connect_error::ConnectError};
use std::{collections::BTreeMap, time::Duration};

const ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// Why an agent doesn't describe itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undescribed {
    #[error(transparent)]
    Unreached(ConnectError),
    #[error("{0}")]
    Refused(String),
}

impl DiscoveryMessage {
    /// A message that describes its sender, and names neither a cluster nor other agents.
    #[must_use]
    pub const fn of(sender: AgentDescription) -> Self {
        Self {
            cluster_name: String::new(),
            cluster: None,
            sender,
            feature_level: cluster_core::ledger::FEATURE_LEVEL,
            founds: false,
            members: Vec::new(),
            waiting: Vec::new(),
            voters: Vec::new(),
            leader: None,
            replaced: None,
            second_addresses: BTreeMap::new(),
        }
    }
}

/// Sends `mine` over a new connection. It has no effect on the other agent if it names no cluster.
pub async fn describe(
    peers: &Peers,
    address: &str,
    mine: &DiscoveryMessage,
) -> Result<DiscoveryMessage, Undescribed> {
    let channel =
        peers.channel(address).map_err(|bad| Undescribed::Unreached(ConnectError::Other(bad.cause)))?;
    let answer = calls::meet(channel, mine, ANSWERS_WITHIN).await;
    peers.forget(address);
    answer.map_err(|error| match error {
        PeerError::Unreachable(why) => Undescribed::Unreached(
            peers.reachability().cause(address).unwrap_or(ConnectError::Other(why.into())),
        ),
        PeerError::Refused(why) | PeerError::Busy(why) | PeerError::Taken(why) => {
            Undescribed::Refused(why.into())
        }
    })
}

//! Checks over a new connection whether an agent answers.

use crate::{calls, sources};
use cluster_core::{
    ids::{ClusterId, NodeId},
    membership::DialOutcome,
};
use holdfast_transport::{
    client::{Peers, endpoint},
    connect_error::ConnectError,
    connector::{BadAddress, Connector},
    path_mtu::segment_limit,
    resolve::resolve,
    tcp,
};
use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::Instant;
use tonic::transport::Uri;

/// Checks over a new connection whether the agent of `node` answers at the address. Takes `within` at most.
pub async fn dial(
    address: &str,
    peers: &Peers,
    cluster: ClusterId,
    node: NodeId,
    within: Duration,
) -> Result<DialOutcome, BadAddress> {
    let failure = try_agent(address, peers, cluster, node, within).await?;
    Ok(failure.map_or(DialOutcome::Answered, |failure| failure.outcome))
}

/// Why an agent doesn't answer over a new connection.
#[derive(Debug, PartialEq, Eq)]
pub struct DialFailure {
    pub outcome: DialOutcome,
    pub cause: ConnectError,
}

impl DialFailure {
    /// Whether the address is known, and takes no TCP connection.
    #[must_use]
    pub const fn is_closed(&self) -> bool {
        !matches!(self.outcome, DialOutcome::Silent)
            && !self.cause.is_unresolved()
            && !matches!(self.cause, ConnectError::AnotherNode { .. } | ConnectError::AtLastKnown { .. })
    }
}

/// As [`dial`], with the cause. `None`: the agent answers.
pub async fn try_agent(
    address: &str,
    peers: &Peers,
    cluster: ClusterId,
    node: NodeId,
    within: Duration,
) -> Result<Option<DialFailure>, BadAddress> {
    let endpoint = endpoint(address, peers.tls())?;
    let connector = Connector::new(address, peers.tls(), peers.reachability().clone())?;
    let until = Instant::now() + within;
    let socket = match tcp::open(address, within, segment_limit(address)).await {
        Ok(socket) => socket,
        Err(failed) => {
            let is_refused = failed.cause == ConnectError::Refused;
            // `within` may be too short to blame a host or DNS for its silence.
            let is_silent = matches!(
                failed.cause,
                ConnectError::TimedOut(_) | ConnectError::PartlyRefused(_) | ConnectError::NoDns { .. }
            );
            let cause = failed.explain(address);
            if !is_silent {
                peers.reachability().failed(address, cause.clone());
            }
            let outcome = if is_refused { DialOutcome::Refused } else { DialOutcome::NoRoute };
            return Ok(Some(DialFailure { outcome, cause }));
        }
    };
    // The channel may use only this socket. A second connection could give a different result.
    let socket = Arc::new(Mutex::new(Some(socket)));
    let once = tower::service_fn(move |_: Uri| {
        let socket = socket.lock().expect("no thread panics while it holds this lock").take();
        let connector = connector.clone();
        async move {
            connector
                .secure(socket.ok_or_else(|| io::Error::other("the socket has been used already"))?)
                .await
        }
    });
    let asked = async {
        let channel = endpoint.connect_with_connector(once).await.ok()?;
        calls::ping(channel, cluster, within).await.ok()
    };
    let (outcome, cause) = match tokio::time::timeout_at(until, asked).await {
        Ok(Some(answered)) if answered == node => return Ok(None),
        // Another node has this address now, so the agent of `node` doesn't listen there.
        Ok(Some(answered)) => {
            peers.reachability().wrong_node(address, node, answered);
            (DialOutcome::Refused, ConnectError::AnotherNode { asked: node, answered })
        }
        Ok(None) | Err(_) => {
            let by_tls = peers.reachability().cause(address).filter(ConnectError::is_tls);
            (DialOutcome::Silent, by_tls.unwrap_or(ConnectError::NoAnswer(within)))
        }
    };
    Ok(Some(DialFailure { outcome, cause }))
}

/// What is wrong with a node that is heard, and whose address answers no datagrams. `tcp`: the result of a new connection
/// to it. `None` if its port takes the connection, but its agent doesn't answer there.
pub async fn explain_lost_datagrams(
    address: &str,
    node: NodeId,
    tcp: Option<DialFailure>,
) -> Option<ConnectError> {
    match tcp {
        None => Some(ConnectError::NoDatagrams),
        Some(failure) if failure.is_closed() => {
            let announced = resolve(address).await.unwrap_or_default();
            let from = sources::of(node).filter(|from| announced.iter().all(|other| other.ip() != *from));
            Some(from.map_or(ConnectError::OneWay, ConnectError::OneWayFrom))
        }
        Some(DialFailure { outcome: DialOutcome::NoRoute, cause }) => Some(cause),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};

    const CLUSTER: ClusterId = ClusterId(1);
    const WITHIN: Duration = Duration::from_millis(250);

    #[tokio::test]
    async fn closed_port_refuses_and_unresponsive_port_is_silent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let peers = Peers::new(None);
        assert_eq!(dial(&address, &peers, CLUSTER, NodeId(1), WITHIN).await, Ok(DialOutcome::Silent));
        // It doesn't listen, and keeps the port from other tests.
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = closed.local_addr().unwrap().to_string();
        assert_eq!(dial(&address, &peers, CLUSTER, NodeId(1), WITHIN).await, Ok(DialOutcome::Refused));
        assert!(dial("nowhere", &peers, CLUSTER, NodeId(1), WITHIN).await.is_err());
    }

    #[tokio::test]
    async fn udp_is_blamed_only_if_a_new_connection_is_answered() {
        const NODE: NodeId = NodeId(0x4807);
        let failed = |outcome, cause| Some(DialFailure { outcome, cause });
        let no_route = || failed(DialOutcome::NoRoute, ConnectError::TimedOut(WITHIN));
        let explain = |tcp| explain_lost_datagrams("10.68.0.2:7400", NODE, tcp);
        assert_eq!(explain(None).await, Some(ConnectError::NoDatagrams));
        assert_eq!(explain(failed(DialOutcome::Silent, ConnectError::NoAnswer(WITHIN))).await, None);
        let router = [10, 67, 0, 50].into();
        let stream = sources::Source::new(NODE, router);
        assert_eq!(explain(no_route()).await, Some(ConnectError::OneWayFrom(router)));
        drop(stream);
        assert_eq!(explain(no_route()).await, Some(ConnectError::OneWay));
        let _stream = sources::Source::new(NODE, [10, 68, 0, 2].into());
        assert_eq!(explain(no_route()).await, Some(ConnectError::OneWay), "it is the announced address");
    }
}

//! Checks over a new connection whether an agent answers.

use crate::calls;
use cluster_core::{
    ids::{ClusterId, NodeId},
    membership::DialOutcome,
};
use holdfast_transport::{
    client::{Peers, endpoint},
    connect_error::ConnectError,
    connector::{BadAddress, Connector},
};
use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{net::TcpStream, time::Instant};
use tonic::transport::Uri;

/// Checks over a new connection whether the agent of `node` answers at the address. Takes `within` at most.
pub async fn dial(
    address: &str,
    peers: &Peers,
    cluster: ClusterId,
    node: NodeId,
    within: Duration,
) -> Result<DialOutcome, BadAddress> {
    let endpoint = endpoint(address, peers.tls())?;
    let connector = Connector::new(address, peers.tls(), peers.reachability().clone())?;
    let until = Instant::now() + within;
    let connected = tokio::time::timeout_at(until, TcpStream::connect(address)).await;
    if let Ok(Err(error)) = &connected {
        peers.reachability().failed(address, ConnectError::from_tcp(error));
    }
    let socket = match connected {
        Ok(Ok(socket)) => socket,
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return Ok(DialOutcome::Refused);
        }
        Ok(Err(_)) | Err(_) => return Ok(DialOutcome::NoRoute),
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
    Ok(match tokio::time::timeout_at(until, asked).await {
        Ok(Some(answered)) if answered == node => DialOutcome::Answered,
        // Another node has this address now, so the agent of `node` doesn't listen there.
        Ok(Some(answered)) => {
            peers.reachability().wrong_node(address, node, answered);
            DialOutcome::Refused
        }
        Ok(None) | Err(_) => DialOutcome::Silent,
    })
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
}

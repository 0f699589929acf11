//! Sends the list of the TCP connections at a workload's address to another agent.

use crate::calls::{PeerError, client, timed, within};
use cluster_core::{
    address::connections::{AgentRun, CONNECTIONS_MAX, Connection, Connections},
    ids::{ClusterId, NodeId},
};
use holdfast_proto::internal::{ShareConnectionsRequest, share_connections_request as wire};
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tonic::transport::Channel;

const ANSWERED_WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionList {
    pub ip: IpAddr,
    pub origin: AgentRun,
    pub connections: Connections,
}

#[must_use]
pub fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

pub(crate) fn ip_of(octets: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(octets)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from))
        .ok()
}

impl ConnectionList {
    pub async fn send(&self, channel: Channel, cluster: ClusterId) -> Result<(), PeerError> {
        let request = timed(self.to_wire(cluster), ANSWERED_WITHIN);
        within(ANSWERED_WITHIN, client(channel).share_connections(request)).await.map(drop)
    }

    fn to_wire(&self, cluster: ClusterId) -> ShareConnectionsRequest {
        let to_wire = |Connection { port, client }: &Connection| wire::Connection {
            port: (*port).into(),
            client_ip: octets(client.ip()),
            client_port: client.port().into(),
        };
        let connections = self.connections.iter().take(CONNECTIONS_MAX).map(to_wire).collect();
        ShareConnectionsRequest {
            cluster_id: cluster.0,
            origin: self.origin.node.0,
            run: self.origin.run,
            ip: octets(self.ip),
            connections,
        }
    }

    pub(crate) fn from_wire(request: &ShareConnectionsRequest) -> Option<Self> {
        let from_wire = |connection: &wire::Connection| {
            let client =
                SocketAddr::new(ip_of(&connection.client_ip)?, connection.client_port.try_into().ok()?);
            Some(Connection { port: connection.port.try_into().ok()?, client })
        };
        let connections =
            request.connections.iter().take(CONNECTIONS_MAX).map(from_wire).collect::<Option<_>>()?;
        Some(Self {
            ip: ip_of(&request.ip)?,
            origin: AgentRun { node: NodeId(request.origin), run: request.run },
            connections,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_arrives_whole_or_is_refused() {
        for client in ["10.0.0.9:5000", "[fd00::9]:5000"].map(|text| text.parse::<SocketAddr>().unwrap()) {
            let list = ConnectionList {
                ip: client.ip(),
                origin: AgentRun { node: NodeId(2), run: 7 },
                connections: [Connection { port: 80, client }].into(),
            };
            let mut request = list.to_wire(ClusterId(1));
            assert_eq!(ConnectionList::from_wire(&request), Some(list));
            request.connections[0].client_ip.pop();
            assert_eq!(ConnectionList::from_wire(&request), None);
        }
    }
}

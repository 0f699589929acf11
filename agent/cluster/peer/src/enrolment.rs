//! Messages about certificates between agents.

use crate::{
    calls::{PeerError, client, timed, within},
    metadata::{ACTOR_METADATA, ADDRESS_METADATA},
};
use cluster_core::ids::{ClusterId, NodeId};
use holdfast_proto::internal as pb;
use std::time::Duration;
use tonic::{metadata::MetadataValue, transport::Channel};

/// What a node asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnrolRequest {
    pub cluster_name: String,
    /// Empty if the node shows its present certificate.
    pub token: String,
    pub node: NodeId,
    pub name: String,
    pub hosts: Vec<String>,
    pub public_key: Vec<u8>,
    pub hops: u32,
    /// Empty unless the certificate is for the node's server of this database.
    pub database: String,
}

/// A signed certificate, with what its holder needs beside it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// PEM: the certificate, and those that lead to an authority.
    pub certificate: String,
    /// PEM: the authorities whose certificates count.
    pub authorities: String,
}

/// Has a certificate signed for a node. `forwarded_for`: the address of the new host, if this agent only passes it on.
pub async fn enrol(
    channel: Channel,
    asked: &EnrolRequest,
    forwarded_for: Option<&str>,
    timeout: Duration,
) -> Result<Signed, PeerError> {
    let request = pb::EnrolRequest {
        cluster_name: asked.cluster_name.clone(),
        token: asked.token.clone(),
        node: asked.node.0,
        name: asked.name.clone(),
        hosts: asked.hosts.clone(),
        public_key: asked.public_key.clone(),
        hops: asked.hops,
        database: asked.database.clone(),
    };
    let mut request = timed(request, timeout);
    if let Some(address) = forwarded_for.and_then(|address| address.parse().ok()) {
        request.metadata_mut().insert(ACTOR_METADATA, MetadataValue::from_static("a new host"));
        request.metadata_mut().insert(ADDRESS_METADATA, address);
    }
    let answer = within(timeout, client(channel).enrol(request)).await?;
    Ok(Signed { certificate: answer.certificate, authorities: answer.authorities })
}

pub(super) fn request_from_wire(request: pb::EnrolRequest) -> EnrolRequest {
    EnrolRequest {
        cluster_name: request.cluster_name,
        token: request.token,
        node: NodeId(request.node),
        name: request.name,
        hosts: request.hosts,
        public_key: request.public_key,
        hops: request.hops,
        database: request.database,
    }
}

/// The private key of the cluster's authority and its certificate, in PEM.
pub async fn get_authority(
    channel: Channel,
    cluster: ClusterId,
    from: NodeId,
    to: NodeId,
    timeout: Duration,
) -> Result<String, PeerError> {
    let request = pb::GetAuthorityRequest { cluster_id: cluster.0, from: from.0, to: to.0 };
    Ok(within(timeout, client(channel).get_authority(timed(request, timeout))).await?.authority)
}

/// All keys for secrets that the node `to` has, in the format of their file.
pub async fn get_secret_keys(
    channel: Channel,
    cluster: ClusterId,
    from: NodeId,
    to: NodeId,
    timeout: Duration,
) -> Result<String, PeerError> {
    let request = pb::GetSecretKeysRequest { cluster_id: cluster.0, from: from.0, to: to.0 };
    Ok(within(timeout, client(channel).get_secret_keys(timed(request, timeout))).await?.keys)
}

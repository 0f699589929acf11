//! The context of a request: its actor, its deadline, and how often it was forwarded.

use super::change::new_request;
use crate::{backend::Backend, errors};
use cluster_core::{
    ids::{ClusterId, RequestId},
    ledger::AccessRole,
};
use holdfast_common::limits::REQUEST_TIMEOUT;
use holdfast_peer::{
    metadata::{ACTOR_METADATA, ADDRESS_METADATA, CERTIFIED_METADATA, ROLE_METADATA, TOKEN_METADATA},
    sender::Sender,
};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Status, metadata::MetadataMap};

/// Metadata key: how often agents have forwarded the request.
pub const HOPS_METADATA: &str = "holdfast-hops";
/// Metadata key: the cluster of the agent that forwarded the request. The address that it used may belong to an agent
/// of another cluster by now.
const CLUSTER_METADATA: &str = "holdfast-cluster";
/// Metadata key: the id of the request, for messages without a field for it.
const REQUEST_METADATA: &str = "holdfast-request-id";
/// Maximum number of times that a request is forwarded, for when the leader keeps changing.
pub const MAX_HOPS: u32 = 2;

#[derive(Clone, Debug)]
pub struct Call {
    /// The first agent gives the request an id if the client doesn't.
    pub request: RequestId,
    /// What a change asks for, as in [`Command`](cluster_core::ledger::Command).
    pub content: u64,
    pub hops: u32,
    pub deadline: Instant,
    /// The client, as the gate found it.
    pub sender: Sender,
    /// The cluster of this agent.
    cluster: Option<ClusterId>,
}

impl Call {
    pub fn of<Q>(request: &Request<Q>, backend: &Backend) -> Self {
        let metadata = request.metadata();
        let time = timeout(metadata).map_or(REQUEST_TIMEOUT, |asked| asked.min(REQUEST_TIMEOUT));
        let id = text(metadata, REQUEST_METADATA).and_then(|id| id.parse().ok());
        Self {
            request: id.filter(|id| *id != RequestId(0)).unwrap_or_else(new_request),
            content: 0,
            hops: text(metadata, HOPS_METADATA).and_then(|n| n.parse().ok()).unwrap_or(0),
            deadline: Instant::now() + time,
            sender: Sender::of(request),
            cluster: backend.live.borrow().cluster,
        }
    }

    /// Refuses a request that an agent of another cluster has forwarded. The error has no `ErrorInfo`, so that the
    /// agent doesn't take it for the leader's answer.
    pub fn check_origin<Q>(request: &Request<Q>, backend: &Backend) -> Result<(), Status> {
        let theirs = text(request.metadata(), CLUSTER_METADATA);
        let ours = backend.live.borrow().cluster.map(|cluster| cluster.to_string());
        match (theirs, ours) {
            (Some(theirs), Some(ours)) if theirs != ours => {
                Err(Status::unavailable(format!("an agent of another cluster ({ours}) answers there")))
            }
            _ => Ok(()),
        }
    }

    /// Refuses an id that can't be read. Without it, the request would take effect once more whenever it is repeated.
    pub fn check_request_id<Q>(request: &Request<Q>) -> Result<(), Status> {
        let Some(id) = request.metadata().get(REQUEST_METADATA) else { return Ok(()) };
        let id = String::from_utf8_lossy(id.as_encoded_bytes());
        let wrong = |error| errors::invalid("BAD_REQUEST_ID", format!("{REQUEST_METADATA}: {error}"));
        id.parse::<RequestId>().map(|_| ()).map_err(wrong)
    }

    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Creates a request that forwards `message`, with one more hop and the remaining time.
    #[must_use]
    pub fn forward_request<Q>(&self, message: Q) -> Request<Q> {
        let mut request = Request::new(message);
        request.set_timeout(self.remaining());
        self.add_metadata(&mut request);
        request
    }

    /// As [`Call::forward_request`], but without a time limit, for streams.
    #[must_use]
    pub fn forward_stream_request<Q>(&self, message: Q) -> Request<Q> {
        let mut request = Request::new(message);
        self.add_metadata(&mut request);
        request
    }

    fn add_metadata<Q>(&self, request: &mut Request<Q>) {
        let metadata = request.metadata_mut();
        metadata.insert(HOPS_METADATA, (self.hops + 1).into());
        if let Ok(id) = self.request.to_string().parse() {
            metadata.insert(REQUEST_METADATA, id);
        }
        if let Some(cluster) = self.cluster.and_then(|cluster| cluster.to_string().parse().ok()) {
            metadata.insert(CLUSTER_METADATA, cluster);
        }
        let Sender { name, role, address, is_certified, token, .. } = &self.sender;
        let role = role.map(AccessRole::name).unwrap_or_default();
        let sender = [(ACTOR_METADATA, &**name), (ROLE_METADATA, role), (ADDRESS_METADATA, &**address)];
        let proofs = [
            is_certified.then_some((CERTIFIED_METADATA, "yes")),
            token.as_deref().map(|id| (TOKEN_METADATA, id)),
        ];
        for (key, value) in sender.into_iter().chain(proofs.into_iter().flatten()) {
            // A name that isn't valid in a header is left out. The next agent then uses the name of this agent.
            // The conversion from a string refuses non-ASCII characters, but the one from bytes accepts them.
            if let Ok(value) = value.as_bytes().try_into() {
                metadata.insert(key, value);
            }
        }
    }
}

fn text(metadata: &MetadataMap, key: &str) -> Option<String> {
    Some(metadata.get(key)?.to_str().ok()?.to_owned())
}

/// Parses `grpc-timeout`: at most 8 digits and a unit.
fn timeout(metadata: &MetadataMap) -> Option<Duration> {
    let value = text(metadata, "grpc-timeout")?;
    let unit = value.chars().last().filter(char::is_ascii)?;
    let number: u64 = value[..value.len() - 1].parse().ok().filter(|n| *n <= 99_999_999)?;
    match unit {
        'H' => Some(Duration::from_secs(number * 3_600)),
        'M' => Some(Duration::from_secs(number * 60)),
        'S' => Some(Duration::from_secs(number)),
        'm' => Some(Duration::from_millis(number)),
        'u' => Some(Duration::from_micros(number)),
        'n' => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::NodeId;

    #[test]
    fn grpc_timeout_is_parsed() {
        let read = |value: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", value.parse().unwrap());
            timeout(&metadata)
        };
        assert_eq!(read("250m"), Some(Duration::from_millis(250)));
        assert_eq!(read("2S"), Some(Duration::from_secs(2)));
        assert_eq!(read("99999999H"), Some(Duration::from_secs(99_999_999 * 3_600)));
        assert_eq!((read("S"), read("5"), read("-1S"), read("100000000S")), (None, None, None, None));
    }

    #[test]
    fn an_unreadable_request_id_is_refused() {
        let check = |id: &str| {
            let mut request = Request::new(());
            request.metadata_mut().insert(REQUEST_METADATA, id.parse().unwrap());
            Call::check_request_id(&request).map_err(|status| status.message().to_owned())
        };
        assert_eq!(check("00000000000000af"), Ok(()));
        assert_eq!(Call::check_request_id(&Request::new(())).map_err(|_| ()), Ok(()));
        for wrong in ["", "af", "order-17", "00000000000000af "] {
            assert!(check(wrong).unwrap_err().contains(REQUEST_METADATA), "{wrong}");
        }
    }

    #[test]
    fn a_forwarded_request_keeps_an_actor_with_any_letters() {
        let sender = Sender::agent(NodeId(1), "张三");
        let deadline = Instant::now() + Duration::from_secs(2);
        let call = Call { request: RequestId(5), content: 0, hops: 0, deadline, sender, cluster: None };
        let request = call.forward_request(());
        assert_eq!(request.metadata().get(ACTOR_METADATA).unwrap().as_encoded_bytes(), "张三".as_bytes());
    }

    #[test]
    fn forwarded_request_counts_hops_and_keeps_actor() {
        let deadline = Instant::now() + Duration::from_secs(2);
        let sender = Sender { role: Some(AccessRole::Operator), ..Sender::agent(NodeId(1), "anna") };
        let call = Call {
            request: RequestId(5),
            content: 0,
            hops: 1,
            deadline,
            sender,
            cluster: Some(ClusterId(7)),
        };
        let request = call.forward_request(());
        assert_eq!(text(request.metadata(), HOPS_METADATA).as_deref(), Some("2"));
        assert_eq!(text(request.metadata(), REQUEST_METADATA).as_deref(), Some("0000000000000005"));
        assert_eq!(text(request.metadata(), ACTOR_METADATA).as_deref(), Some("anna"));
        assert_eq!(text(request.metadata(), ROLE_METADATA).as_deref(), Some("operator"));
        assert_eq!(text(request.metadata(), CLUSTER_METADATA), Some(ClusterId(7).to_string()));
        let left = timeout(request.metadata()).unwrap();
        assert!(left <= Duration::from_secs(2) && left > Duration::from_secs(1), "{left:?}");
    }
}

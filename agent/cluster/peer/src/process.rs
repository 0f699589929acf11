//! Which process of a node sends a request. A copy of a data directory has the node's id and certificate, but its own
//! session.
//!
//! It is in the header `user-agent`, so that all requests have it.

use cluster_core::ids::{NodeId, SessionId};
use tonic::Request;

const PREFIX: &str = "holdfast-agent/";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    pub node: NodeId,
    pub session: SessionId,
}

impl Process {
    #[must_use]
    pub fn user_agent(self) -> String {
        format!("{PREFIX}{:x}.{:x}", self.node.0, self.session.0)
    }

    /// The process that the request names, if any.
    pub fn of<Q>(request: &Request<Q>) -> Option<Self> {
        let header = request.metadata().get("user-agent")?.to_str().ok()?;
        // The gRPC library appends its own name.
        let (node, session) = header.strip_prefix(PREFIX)?.split(' ').next()?.split_once('.')?;
        let number = |digits| u64::from_str_radix(digits, 16).ok();
        Some(Self { node: NodeId(number(node)?), session: SessionId(number(session)?) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named_by(user_agent: &str) -> Option<Process> {
        let mut request = Request::new(());
        request.metadata_mut().insert("user-agent", user_agent.parse().unwrap());
        Process::of(&request)
    }

    #[test]
    fn only_an_agent_names_its_process() {
        let process = Process { node: NodeId(u64::MAX), session: SessionId(7) };
        assert_eq!(named_by(&format!("{} tonic/0.14", process.user_agent())), Some(process));
        assert_eq!(named_by("tonic/0.14"), None);
        assert_eq!(named_by("holdfast-agent/1.x"), None);
    }
}

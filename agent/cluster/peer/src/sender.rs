//! The sender of a request: its name, its role, and the node that it speaks for. `gate` adds it to each request.

use crate::{process::Process, refused::Refused};
use cluster_core::{
    ids::NodeId,
    ledger::{AccessRole, Caller},
};
use std::sync::Arc;
use tonic::Request;

#[derive(Clone, Debug)]
pub struct Sender {
    /// For the audit trail, and for what people read about changes.
    pub name: Arc<str>,
    /// `None`: it may send no requests of the public API.
    pub role: Option<AccessRole>,
    /// The IP address, or the name of the node on whose host the client runs.
    pub address: Arc<str>,
    pub node: NodeProof,
    /// What an agent says of itself. Only [`Sender::of`] sets it.
    pub process: Option<Process>,
    /// Name and role are those of a certificate that may be renewed.
    pub is_certified: bool,
    /// The id of the token that gives name and role.
    pub token: Option<Arc<str>>,
    /// The method of the request, without its service.
    pub method: &'static str,
}

/// For which node a sender may speak.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeProof {
    /// For none: it is a person or a program.
    None,
    /// For any, because nothing tells the nodes apart: there is no TLS, or another authority's certificates may do
    /// everything. `names` are those in the certificate, if there is one.
    Any { names: Option<Arc<[String]>> },
    /// Holdfast's authority signed a certificate for this node.
    Node { id: NodeId, name: Arc<str> },
    /// Another authority signed a certificate with these names.
    Names(Arc<[String]>),
}

impl NodeProof {
    /// Checks that the sender may speak for a node. `name` is the node's name, if it is known.
    pub fn check(&self, node: NodeId, name: Option<&str>) -> Result<(), Refused> {
        let named = name.unwrap_or("another node");
        match self {
            Self::Any { .. } => Ok(()),
            Self::Node { id, name: own } if *id != node || name.is_some_and(|name| name != &**own) => {
                Err(Refused::No(
                    format!("the certificate of {own} ({id}) doesn't speak for {named} ({node})").into(),
                ))
            }
            Self::Node { .. } => Ok(()),
            Self::Names(names) => match name {
                Some(name) if !names.iter().any(|shown| shown == name) => {
                    Err(Refused::No(unnamed(name).into()))
                }
                _ => Ok(()),
            },
            Self::None => Err(Refused::No("only agents may send this".into())),
        }
    }
}

/// The refusal of a certificate that lacks the node's name.
pub fn unnamed(name: &str) -> String {
    format!(
        "the certificate shown doesn't name {name}; make one whose common name or subjectAltName has {name}"
    )
}

impl Sender {
    /// What the gate found. A request that came by another way has no rights.
    #[must_use]
    pub fn of<Q>(request: &Request<Q>) -> Self {
        let found = request.extensions().get::<Self>().cloned().unwrap_or_else(|| Self {
            name: "unknown".into(),
            role: None,
            address: "unknown".into(),
            node: NodeProof::None,
            process: None,
            is_certified: false,
            token: None,
            method: "",
        });
        Self { process: Process::of(request), ..found }
    }

    /// An agent that acts by itself.
    #[must_use]
    pub fn agent(node: NodeId, name: &str) -> Self {
        let name: Arc<str> = name.into();
        let proof = NodeProof::Node { id: node, name: name.clone() };
        Self {
            name,
            role: None,
            address: "local".into(),
            node: proof,
            process: None,
            is_certified: false,
            token: None,
            method: "",
        }
    }

    /// For the audit trail. `None` if an agent acts by itself.
    #[must_use]
    pub fn caller(&self) -> Option<Caller> {
        Some(Caller {
            role: self.role?,
            address: self.address.to_string(),
            method: self.method.to_owned(),
            token: self.token.as_deref().map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_speaks_for_its_own_node_only() {
        let (one, two) = (NodeId(1), NodeId(2));
        let managed = NodeProof::Node { id: one, name: "n1".into() };
        assert_eq!(managed.check(one, Some("n1")), Ok(()));
        assert!(managed.check(two, Some("n2")).is_err() && managed.check(two, None).is_err());
        assert!(managed.check(one, Some("n2")).is_err(), "it can't take another name");
        let foreign = NodeProof::Names(["n1".to_owned(), "10.0.0.1".to_owned()].into());
        assert_eq!(foreign.check(one, Some("n1")), Ok(()));
        assert!(foreign.check(two, Some("n2")).is_err());
        assert_eq!(foreign.check(two, None), Ok(()), "it joins, and is checked once its name is known");
        assert!(NodeProof::None.check(one, Some("n1")).is_err());
    }
}

//! Keeps a request that enforces roles from shutting out the cluster's own nodes.

use super::leader::Api;
use crate::errors;
use holdfast_node::snapshot::LiveState;
use tonic::{Code, Status};

impl Api {
    /// Refuses if the certificate of a living member doesn't name its node: the member would be shut out.
    pub(crate) async fn check_certificates(&self) -> Result<(), Status> {
        let backend = &self.backend;
        let Some(tls) = backend.client_peers.tls() else {
            let text = "this cluster has no TLS, so there are no certificates to check";
            return Err(errors::status(Code::FailedPrecondition, "NO_TLS", text));
        };
        let own = &backend.identity.name;
        let mut wrong = Vec::from_iter((!tls.has_name(own)).then(|| own.clone()));
        for member in self.live().members.values().filter(|m| m.node != backend.identity.node) {
            let address = &member.address;
            match holdfast_transport::connector::names_of(address, tls).await {
                Ok(names) if names.contains(&member.name) => {}
                Ok(names) => {
                    wrong.push(format!("{} (its certificate names {})", member.name, names.join(", ")))
                }
                // A node that is dead can't be checked. It is refused when it comes back with a wrong certificate.
                Err(_) if member.state != LiveState::Alive => {}
                Err(error) => wrong.push(format!("{} (it can't be reached: {error})", member.name)),
            }
        }
        if wrong.is_empty() {
            return Ok(());
        }
        let text = format!(
            "the certificates of these members don't name their nodes, so they would be shut out: {}; make new ones whose \
             common name or subjectAltName has the node's name",
            wrong.join("; ")
        );
        Err(errors::status(Code::FailedPrecondition, "UNNAMED_NODES", text))
    }
}

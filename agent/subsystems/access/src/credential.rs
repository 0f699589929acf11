//! What gives a sender its role. Sessions of the dashboard last longer than a request, and end with it.

use crate::validity;
use cluster_core::{
    ledger::{AccessRight, AccessRole, Ledger},
    time::WallTime,
};
use holdfast_transport::certificate::ClientCertificate;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// A user of this host, or a cluster without access control.
    Host,
    Certificate(Arc<ClientCertificate>),
    /// The id of a token.
    Token(String),
}

impl Credential {
    /// What is left of the role that it gave. `None`: it doesn't count any more.
    #[must_use]
    pub fn role(&self, given: AccessRole, ledger: &Ledger, now: WallTime) -> Option<AccessRole> {
        let access = &ledger.access;
        match self {
            Self::Host => Some(given),
            Self::Certificate(certificate) if validity::ended(certificate, ledger, now).is_some() => None,
            Self::Certificate(certificate) if certificate.holder.is_some() => Some(given),
            Self::Certificate(certificate) => {
                let names = &certificate.names;
                let is_member = ledger.nodes.values().any(|node| names.contains(&node.profile.name));
                if !access.enforced || is_member {
                    return Some(given);
                }
                let rights = names.iter().filter_map(|name| access.grants.get(name));
                let roles = rights.filter_map(|right| match right {
                    AccessRight::Role(role) => Some(*role),
                    AccessRight::Join => None,
                });
                roles.max()
            }
            Self::Token(id) => {
                let token = access.tokens.get(id).filter(|token| now < token.expires_at);
                token.map(|_| given)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{ids::NodeId, ledger::Token};
    use holdfast_certificates::holder::{Holder, Subject};

    const ADMIN: AccessRole = AccessRole::Admin;
    const NOW: WallTime = WallTime(10);

    #[test]
    fn a_token_counts_until_it_ends_or_is_deleted() {
        let mut ledger = Ledger::default();
        let token = Token {
            name: "ci".into(),
            right: AccessRight::Role(ADMIN),
            hash: String::new(),
            created_by: "anna".into(),
            created_at: WallTime(1),
            expires_at: WallTime(20),
            uses: 0,
            used_by: [].into(),
        };
        ledger.access.tokens.insert("t1".into(), token);
        let credential = Credential::Token("t1".into());
        assert_eq!(credential.role(ADMIN, &ledger, NOW), Some(ADMIN));
        assert_eq!(credential.role(ADMIN, &ledger, WallTime(20)), None);
        ledger.access.tokens.clear();
        assert_eq!(credential.role(ADMIN, &ledger, NOW), None);
    }

    #[test]
    fn a_certificate_counts_until_it_ends_or_is_revoked() {
        let mut ledger = Ledger::default();
        let of = |name: &str, subject| {
            let holder = Some(Holder { name: name.into(), subject, issued_at: WallTime(5), renews: true });
            let certificate = ClientCertificate { holder, expires_at: WallTime(20), ..Default::default() };
            Credential::Certificate(Arc::new(certificate))
        };
        let anna = of("anna", Subject::Client(ADMIN));
        assert_eq!(anna.role(ADMIN, &ledger, NOW), Some(ADMIN));
        assert_eq!(anna.role(ADMIN, &ledger, WallTime(20)), None);
        ledger.access.revoked_names.insert("anna".into(), WallTime(4));
        assert_eq!(anna.role(ADMIN, &ledger, NOW), Some(ADMIN), "that was an older one");
        ledger.access.revoked_names.insert("anna".into(), WallTime(5));
        assert_eq!(anna.role(ADMIN, &ledger, NOW), None);
        let node = of("n1", Subject::Node(NodeId(1)));
        assert_eq!(node.role(ADMIN, &ledger, NOW), Some(ADMIN));
        ledger.access.revoked_nodes.insert(NodeId(1), WallTime(6));
        assert_eq!(node.role(ADMIN, &ledger, NOW), None, "it was removed");
    }

    #[test]
    fn a_name_of_another_authority_has_the_role_that_is_granted_now() {
        let mut ledger = Ledger::default();
        let names = vec!["anna".to_owned()];
        let certificate = ClientCertificate { names, expires_at: WallTime(20), ..Default::default() };
        let credential = Credential::Certificate(Arc::new(certificate));
        assert_eq!(credential.role(ADMIN, &ledger, NOW), Some(ADMIN));
        ledger.access.enforced = true;
        assert_eq!(credential.role(ADMIN, &ledger, NOW), None);
        ledger.access.grants.insert("anna".into(), AccessRight::Role(AccessRole::Viewer));
        assert_eq!(credential.role(ADMIN, &ledger, NOW), Some(AccessRole::Viewer));
    }
}

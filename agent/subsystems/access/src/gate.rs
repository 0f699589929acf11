//! Decides on each gRPC request: finds out the sender's name and role, and compares them with what the method needs.

use crate::{
    credential::Credential,
    local::LocalRules,
    methods::{self, Needs},
    redaction::{self, Audience},
    refusals::Refusals,
    validity::{self, Ended},
};
use cluster_core::{
    ids::NodeId,
    ledger::{AccessRight, AccessRole, Ledger},
};
use holdfast_certificates::{holder::Subject, token::Token};
use holdfast_common::{clock, ledger_lock::LedgerLock};
use holdfast_node::snapshot::ClusterSnapshot;
use holdfast_peer::{
    metadata::{ACTOR_METADATA, ADDRESS_METADATA, CERTIFIED_METADATA, ROLE_METADATA, TOKEN_METADATA},
    sender::{NodeProof, Sender},
    status::status,
};
use holdfast_proto::ErrorReason;
use holdfast_transport::{
    certificate::ClientCertificate,
    gate::{Gate, Requester},
    origin::{Origin, Proof},
};
use std::sync::Arc;
use tokio::sync::watch;
use tonic::{
    Code, Status,
    body::Body,
    codegen::http::{HeaderMap, Request, header::AUTHORIZATION},
};

/// The longest name that is taken from a certificate or from another agent. Longer ones are cut off.
const NAME_BYTES: usize = 256;

pub struct AccessGate {
    pub node: NodeId,
    pub name: String,
    pub ledger: Arc<LedgerLock>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    /// What this host's users may do.
    pub local: Arc<LocalRules>,
    /// `insecure`, without TLS: everybody who reaches the port is an admin.
    pub is_open: bool,
    pub refusals: Arc<Refusals>,
}

/// What a client identifies itself with. A refusal gives the advice that fits it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    LocalUser,
    OwnCertificate,
    ForeignCertificate,
    Token,
    Nothing,
}

/// A request that may be carried out.
struct Allowed {
    sender: Sender,
    way: Way,
    needs: Needs,
}

impl Gate for AccessGate {
    fn admit(&self, origin: &Origin, request: &mut Request<Body>) -> Result<Requester, Status> {
        let Allowed { sender, way, needs } = self.decide(origin, request.uri().path(), request.headers())?;
        let credential = credential(way, origin, &sender);
        let audience = match sender.role {
            _ if !matches!(needs, Needs::Monitoring | Needs::Role(_)) => None,
            None => Some(Audience::Monitoring),
            Some(AccessRole::Viewer | AccessRole::Operator) => Some(Audience::Viewer),
            Some(AccessRole::Admin) => None,
        };
        if let Some(filter) = audience.and_then(|audience| redaction::filter(request.uri().path(), audience))
        {
            request.extensions_mut().insert(filter);
        }
        request.extensions_mut().insert(credential);
        request.extensions_mut().insert(sender);
        Ok(if needs == Needs::Node { Requester::Agent } else { Requester::Client })
    }

    fn recheck(&self, origin: &Origin, path: &str, headers: &HeaderMap) -> Result<(), Status> {
        self.decide(origin, path, headers).map(drop)
    }
}

impl AccessGate {
    fn decide(&self, origin: &Origin, path: &str, headers: &HeaderMap) -> Result<Allowed, Status> {
        let Some((method, needs)) = methods::find(path) else {
            return Err(Status::unimplemented("this agent doesn't know that request"));
        };
        let refused = |name: &str, status: Status| {
            self.refusals.note(&self.address_of(origin), name, method, status.message());
            Err(status)
        };
        let found = self.check_certificate(origin, needs, headers);
        let (sender, way) = match found.and_then(|()| self.identify(origin, headers, method)) {
            Ok(found) => found,
            Err(status) => return refused(shown_name(&origin.proof), status),
        };
        let allowed = match needs {
            Needs::Nothing => true,
            Needs::Monitoring => {
                sender.role.is_some() || (way == Way::LocalUser && self.local.admits_monitoring())
            }
            Needs::Role(role) => sender.role.is_some_and(|own| own >= role),
            Needs::Node => sender.node != NodeProof::None,
            Needs::OwnHost => self.is_own_host(&sender),
        };
        if !allowed {
            return refused(&sender.name, refusal(&sender, way, needs));
        }
        Ok(Allowed { sender, way, needs })
    }

    /// TLS has checked the certificate only when the connection was opened.
    fn check_certificate(&self, origin: &Origin, needs: Needs, headers: &HeaderMap) -> Result<(), Status> {
        let Proof::Certificate(certificate) = &origin.proof else { return Ok(()) };
        // An agent may have a newer certificate by now. `sweep` closes its connection, and it opens another one.
        let is_of_agent = || match (needs, certificate.holder.as_ref().map(|holder| &holder.subject)) {
            (_, Some(Subject::Client(_))) | (Needs::OwnHost, _) => false,
            (Needs::Node | Needs::Nothing, _) => true,
            (Needs::Monitoring | Needs::Role(_), Some(Subject::Node(_))) => {
                headers.contains_key(ACTOR_METADATA)
            }
            (Needs::Monitoring | Needs::Role(_), None) => {
                headers.contains_key(ACTOR_METADATA) && self.names_member(&certificate.names)
            }
        };
        match self.read(|ledger| validity::ended(certificate, ledger, clock::wall())) {
            Some(Ended::Revoked(why)) => Err(status(Code::Unauthenticated, "REVOKED", why)),
            Some(Ended::Expired(why)) if !is_of_agent() => Err(status(Code::Unauthenticated, "EXPIRED", why)),
            Some(Ended::Expired(_)) | None => Ok(()),
        }
    }

    pub(super) fn read<R>(&self, f: impl FnOnce(&Ledger) -> R) -> R {
        self.ledger.read(f)
    }

    /// The IP address of a client, or this node's name if the client is on its host.
    fn address_of(&self, origin: &Origin) -> String {
        origin.remote_ip().map_or_else(|| self.name.clone(), |ip| ip.to_string())
    }

    fn identify(
        &self,
        origin: &Origin,
        headers: &HeaderMap,
        method: &'static str,
    ) -> Result<(Sender, Way), Status> {
        let (name, role, node, way) = match &origin.proof {
            _ if self.is_open => {
                let anyone = NodeProof::Any { names: None };
                ("local".to_owned(), Some(AccessRole::Admin), anyone, Way::Nothing)
            }
            Proof::Certificate(certificate) => self.of_certificate(certificate),
            Proof::User(user) => {
                let role = self.local.role(user);
                let is_admin = role == Some(AccessRole::Admin);
                // Agents on one host speak plain text, and run as the same user.
                let node = if is_admin { NodeProof::Any { names: None } } else { NodeProof::None };
                (self.local.name(user), role, node, Way::LocalUser)
            }
            Proof::Anonymous | Proof::PlainText => {
                ("unknown".to_owned(), None, NodeProof::None, Way::Nothing)
            }
        };
        let mut sender = Sender {
            name: clip(&name),
            role,
            address: self.address_of(origin).into(),
            is_certified: renews(&origin.proof),
            token: None,
            node,
            process: None,
            method,
        };
        if let Some(value) = headers.get(AUTHORIZATION) {
            let (id, name, role) =
                self.read(|ledger| holder_of_token(ledger, value.to_str().unwrap_or_default()))?;
            sender.token = Some(id.into());
            (sender.name, sender.role, sender.is_certified) = (clip(&name), Some(role), false);
            return Ok((sender, Way::Token));
        }
        self.take_forwarded(headers, &mut sender);
        Ok((sender, way))
    }

    fn of_certificate(
        &self,
        certificate: &ClientCertificate,
    ) -> (String, Option<AccessRole>, NodeProof, Way) {
        if let Some(holder) = &certificate.holder {
            let name = holder.name.clone();
            return match holder.subject {
                // Root of its host has the certificate, and is an admin there.
                Subject::Node(id) => {
                    let node = NodeProof::Node { id, name: name.as_str().into() };
                    (name, Some(AccessRole::Admin), node, Way::OwnCertificate)
                }
                Subject::Client(role) => (name, Some(role), NodeProof::None, Way::OwnCertificate),
            };
        }
        let names: Arc<[String]> = certificate.names.clone().into();
        let name = names.first().cloned().unwrap_or_else(|| "unnamed".to_owned());
        let (enforced, granted) = self.read(|ledger| {
            let rights = names.iter().filter_map(|name| ledger.access.grants.get(name).copied());
            (ledger.access.enforced, rights.collect::<Vec<_>>())
        });
        if !enforced {
            let node = NodeProof::Any { names: Some(names) };
            return (name, Some(AccessRole::Admin), node, Way::ForeignCertificate);
        }
        if self.names_member(&names) {
            return (name, Some(AccessRole::Admin), NodeProof::Names(names), Way::ForeignCertificate);
        }
        let role = granted.iter().filter_map(|right| match right {
            AccessRight::Role(role) => Some(*role),
            AccessRight::Join => None,
        });
        let joins = granted.contains(&AccessRight::Join);
        let node = if joins { NodeProof::Names(names.clone()) } else { NodeProof::None };
        (name, role.max(), node, Way::ForeignCertificate)
    }

    /// Whether one of the names is that of a member, as far as this agent knows.
    pub(super) fn names_member(&self, names: &[String]) -> bool {
        let is_named = |name: &str| names.iter().any(|shown| shown == name);
        is_named(&self.name)
            || self.read(|ledger| ledger.nodes.values().any(|node| is_named(&node.profile.name)))
            || self.live.borrow().members.values().any(|member| is_named(&member.name))
    }

    /// Only agents may name the sender of a request that they forward.
    fn take_forwarded(&self, headers: &HeaderMap, sender: &mut Sender) {
        let may_forward = match &sender.node {
            NodeProof::None => false,
            NodeProof::Any { names: Some(names) } | NodeProof::Names(names) => self.names_member(names),
            NodeProof::Any { names: None } | NodeProof::Node { .. } => true,
        };
        let text = |key: &str| headers.get(key).and_then(|value| str::from_utf8(value.as_bytes()).ok());
        let Some(actor) = text(ACTOR_METADATA).filter(|_| may_forward) else { return };
        sender.name = clip(actor);
        sender.role = text(ROLE_METADATA).and_then(AccessRole::named);
        sender.is_certified = text(CERTIFIED_METADATA).is_some();
        sender.token = text(TOKEN_METADATA).map(clip);
        if let Some(address) = text(ADDRESS_METADATA) {
            sender.address = clip(address);
        }
    }

    /// Whether the request comes from this node's own host.
    fn is_own_host(&self, sender: &Sender) -> bool {
        match &sender.node {
            NodeProof::None => false,
            NodeProof::Any { .. } => true,
            NodeProof::Node { id, .. } => *id == self.node,
            NodeProof::Names(names) => names.contains(&self.name),
        }
    }
}

/// The id of the token, its name and its role. `value` is that of the header `authorization`.
///
/// # Errors
/// The token gives no role.
pub fn holder_of_token(ledger: &Ledger, value: &str) -> Result<(String, String, AccessRole), Status> {
    let refused = |reason: &str, why: String| status(Code::Unauthenticated, reason, why);
    let token = Token::parse(bearer(value))
        .map_err(|why| refused(ErrorReason::BadToken.as_str(), why.to_string()))?;
    let advice = "create another one with `holdfast token create`";
    let known = ledger.access.tokens.get(&token.id).filter(|known| known.hash == token.hash());
    let Some(known) = known else {
        let cluster = ledger.cluster.as_ref().map_or("", |cluster| &cluster.name);
        let why = if token.cluster == cluster {
            format!("token {} doesn't exist any more; {advice}", token.id)
        } else {
            format!("token {} is for cluster {}, and this is cluster {cluster}", token.id, token.cluster)
        };
        return Err(refused(ErrorReason::UnknownToken.as_str(), why));
    };
    if known.expires_at <= clock::wall() {
        return Err(refused(
            ErrorReason::TokenExpired.as_str(),
            format!("token {} has expired; {advice}", token.id),
        ));
    }
    match known.right {
        AccessRight::Role(role) => Ok((token.id.clone(), known.name.clone(), role)),
        AccessRight::Join => {
            let why = format!("token {} only lets nodes join; {advice}", token.id);
            Err(refused(ErrorReason::WrongToken.as_str(), why))
        }
    }
}

/// The token of an `authorization` header, with or without its scheme.
fn bearer(value: &str) -> &str {
    let text = value.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    text.map_or(value, |(_, text)| text)
}

/// What the sender's role depends on.
fn credential(way: Way, origin: &Origin, sender: &Sender) -> Credential {
    match (way, &origin.proof) {
        (Way::Token, _) => Credential::Token(sender.token.as_deref().unwrap_or_default().to_owned()),
        (_, Proof::Certificate(certificate)) => Credential::Certificate(certificate.clone()),
        _ => Credential::Host,
    }
}

fn refusal(sender: &Sender, way: Way, needs: Needs) -> Status {
    let (name, method) = (&sender.name, sender.method);
    let role = match needs {
        Needs::Monitoring => AccessRole::Viewer.name(),
        Needs::Role(role) => role.name(),
        Needs::Node | Needs::Nothing => {
            let how = match way {
                Way::ForeignCertificate => {
                    format!(
                        "; an admin lets a new host of this name join with `holdfast access grant {name} node`"
                    )
                }
                _ => String::new(),
            };
            let text =
                format!("{method} is only for the agents of this cluster, and {name} isn't one of them{how}");
            return status(Code::PermissionDenied, "NOT_A_NODE", text);
        }
        Needs::OwnHost => {
            let text =
                format!("{method} is only possible as root on the node's own host, and not for {name}");
            return status(Code::PermissionDenied, "NOT_THIS_HOST", text);
        }
    };
    if way == Way::Nothing {
        let text = format!(
            "{method} needs the role {role}: show a certificate (--ca, --cert and --key), or a token (--token)"
        );
        return status(Code::Unauthenticated, ErrorReason::RoleNeeded.as_str(), text);
    }
    let own = sender.role.map_or_else(|| "no role".to_owned(), |own| format!("the role {}", own.name()));
    let how = match way {
        Way::LocalUser if role == AccessRole::Admin.name() => {
            "run the command as root, for example with sudo".to_owned()
        }
        Way::LocalUser => {
            format!("run the command as root, or as a member of the group {}", super::local::GROUP)
        }
        Way::OwnCertificate => {
            format!("an admin can issue a certificate with `holdfast cert issue --role {role} {name}`")
        }
        Way::ForeignCertificate => {
            format!("an admin can grant it with `holdfast access grant {name} {role}`")
        }
        Way::Token | Way::Nothing => {
            format!("an admin can create a token with `holdfast token create --role {role}`")
        }
    };
    let text = format!("{method} needs the role {role}, and {name} has {own}; {how}");
    status(Code::PermissionDenied, ErrorReason::RoleNeeded.as_str(), text)
}

/// The name that a client shows, even if it doesn't count.
fn shown_name(proof: &Proof) -> &str {
    match proof {
        Proof::Certificate(certificate) => certificate.names.first().map_or("unnamed", String::as_str),
        Proof::Anonymous | Proof::User(_) | Proof::PlainText => "unknown",
    }
}

/// Whether the client shows a certificate that it may have renewed.
fn renews(proof: &Proof) -> bool {
    let Proof::Certificate(certificate) = proof else { return false };
    let holder = certificate.holder.as_ref();
    holder.is_some_and(|holder| holder.renews && matches!(holder.subject, Subject::Client(_)))
}

fn clip(name: &str) -> Arc<str> {
    cluster_core::limits::clip(name, NAME_BYTES).into()
}

#[cfg(test)]
#[path = "gate_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "ending_tests.rs"]
mod ending_tests;

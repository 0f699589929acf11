//! `AccessService`: tokens, certificates and roles. The leader signs, as it has the authority's key.

use crate::{
    errors,
    request::{
        action::{replacing, update_unless},
        call::Call,
        change::identify,
        leader::{Api, client},
        read::Reading,
    },
    view::timestamp,
    web::sessions::{LINK_LASTS, Person},
};
use cluster_core::{
    ids::NodeId,
    ledger::{
        Access, AccessChange, AccessRight, AccessRole, Authority as LedgerAuthority, Body, Issued, Ledger,
        NodeState, Token,
    },
    limits::{CERTIFICATE_LASTS_MAX_MS, NUMBER_MAX},
    text::catalogue::requests,
    time::{WallTime, span},
};
use holdfast_access::{credential::Credential, signer};
use holdfast_certificates::{
    authority::{Authority, Order},
    holder::Subject,
    token::Token as Secret,
};
use holdfast_common::clock;
use holdfast_peer::{
    enrolment::Signed,
    sender::{NodeProof, Sender},
};
use holdfast_proto::{
    ErrorReason,
    v1::{self, access_service_client::AccessServiceClient, access_service_server::AccessService},
};
use std::time::Duration;
use tonic::{Code, Request, Response, Status, transport::Channel};

/// How long a certificate of a person or a program is valid that can be renewed.
const RENEWED_LASTS: Duration = Duration::from_secs(30 * 24 * 3_600);

pub struct AccessApi(pub Api);

fn at(channel: Channel) -> AccessServiceClient<Channel> {
    client!(AccessServiceClient<Channel>, channel)
}

#[tonic::async_trait]
impl AccessService for AccessApi {
    async fn get_access(
        &self,
        request: Request<v1::GetAccessRequest>,
    ) -> Result<Response<v1::GetAccessResponse>, Status> {
        let answer = |reading: &Reading<'_>, call: &Call, _| {
            let has_tls = self.0.backend.client_peers.tls().is_some();
            Ok(v1::GetAccessResponse { has_tls, ..reading.view(|view| show(view.ledger, &call.sender)) })
        };
        self.0.read(request, answer).await
    }

    /// Never forwarded: another agent would draw another secret if the request had to be sent again.
    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let mut call = Call::of(&request, &self.0.backend);
        let mut message = request.into_inner();
        identify(&mut call, &mut message)?;
        self.create(&call, message).await.map(Response::new)
    }

    async fn delete_token(
        &self,
        request: Request<v1::DeleteTokenRequest>,
    ) -> Result<Response<v1::DeleteTokenResponse>, Status> {
        let handle = async |call: Call, message: v1::DeleteTokenRequest| {
            let id = Secret::parse(&message.id).map_or(message.id, |token| token.id);
            self.write(&call, AccessChange::TokenDeleted { id }).await?;
            Ok(v1::DeleteTokenResponse {})
        };
        let forward = |channel, request| async move { at(channel).delete_token(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn issue_certificate(
        &self,
        request: Request<v1::IssueCertificateRequest>,
    ) -> Result<Response<v1::IssueCertificateResponse>, Status> {
        let handle = async |call: Call, message: v1::IssueCertificateRequest| {
            let AccessRight::Role(role) = right(message.role())? else {
                let text = "nodes get their certificates with a token: `holdfast token create --role node`";
                return Err(errors::invalid("INVALID", text));
            };
            // Checked first, so that nothing is written if nothing can be signed.
            self.authority()?;
            let (name, renews) = (message.name, message.lasts_ms == 0);
            let lasts = if renews { RENEWED_LASTS } else { Duration::from_millis(message.lasts_ms) };
            let lasts_ms = u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX);
            let issued = AccessChange::CertificateIssued { name: name.clone(), role, lasts_ms, renews };
            self.write(&call, issued).await?;
            let mut order = signer::order(name, Subject::Client(role), message.public_key, lasts);
            order.holder.renews = renews;
            let signed = self.sign(order)?;
            let Signed { certificate, authorities } = signed;
            Ok(v1::IssueCertificateResponse { certificate, authorities })
        };
        let forward = |channel, request| async move { at(channel).issue_certificate(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn renew_certificate(
        &self,
        request: Request<v1::RenewCertificateRequest>,
    ) -> Result<Response<v1::RenewCertificateResponse>, Status> {
        let handle = async |call: Call, message: v1::RenewCertificateRequest| {
            let Some(role) = call.sender.role.filter(|_| call.sender.is_certified) else {
                let text = "only a certificate of this cluster's authority can be renewed, and none that was issued for a \
                            limited time: connect with it (--ca, --cert and --key), or have an admin issue another one";
                return Err(errors::status(Code::FailedPrecondition, "NO_CERTIFICATE", text));
            };
            let name = call.sender.name.to_string();
            let order = signer::order(name, Subject::Client(role), message.public_key, RENEWED_LASTS);
            let Signed { certificate, authorities } = self.sign(order)?;
            let name = &call.sender.name;
            let summary = requests::CERTIFICATE_RENEWED.with(&[&name.to_string()]);
            self.0.record(&call, name, summary).await;
            Ok(v1::RenewCertificateResponse { certificate, authorities })
        };
        let forward = |channel, request| async move { at(channel).renew_certificate(request).await };
        self.0.through_leader(request, forward, handle).await
    }

    async fn revoke_certificates(
        &self,
        request: Request<v1::RevokeCertificatesRequest>,
    ) -> Result<Response<v1::RevokeCertificatesResponse>, Status> {
        let handle = async |call: Call, message: v1::RevokeCertificatesRequest| {
            self.authority()?;
            let change = AccessChange::CertificatesRevoked { name: message.name };
            self.write(&call, change).await?;
            Ok(v1::RevokeCertificatesResponse {})
        };
        let forward = |channel, request| async move { at(channel).revoke_certificates(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn grant_role(
        &self,
        request: Request<v1::GrantRoleRequest>,
    ) -> Result<Response<v1::GrantRoleResponse>, Status> {
        let handle = async |call: Call, message: v1::GrantRoleRequest| {
            if self.0.backend.read(|ledger| !ledger.access.authorities.is_empty()) {
                let name = &message.name;
                let text = format!(
                    "certificates of this cluster have their role in them, so none can be granted: issue another one \
                     (`holdfast cert issue`), and end the old one with `holdfast cert revoke {name}`"
                );
                return Err(errors::status(Code::FailedPrecondition, "OWN_AUTHORITY", text));
            }
            let right = match message.role() {
                v1::AccessRole::Unspecified => None,
                role => Some(right(role)?),
            };
            let action = self
                .0
                .action(&call, |ledger| replacing(ledger.access.grants.get(&message.name), right.as_ref()));
            let change = AccessChange::RightGranted { name: message.name, right };
            self.write(&call, change).await?;
            Ok(v1::GrantRoleResponse { action })
        };
        let forward = |channel, request| async move { at(channel).grant_role(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn enforce_access(
        &self,
        request: Request<v1::EnforceAccessRequest>,
    ) -> Result<Response<v1::EnforceAccessResponse>, Status> {
        self.check_caller(&Sender::of(&request))?;
        let handle = async |call: Call, _: v1::EnforceAccessRequest| {
            if self.0.backend.read(|ledger| !ledger.access.authorities.is_empty()) {
                let text = "there is nothing to enforce: this cluster has an authority of its own, and each certificate \
                            has only the role that it was issued with";
                return Err(errors::status(Code::FailedPrecondition, "OWN_AUTHORITY", text));
            }
            self.0.check_certificates().await?;
            let action = self.0.action(&call, |ledger| update_unless(ledger.access.enforced));
            self.write(&call, AccessChange::Enforced).await?;
            Ok(v1::EnforceAccessResponse { action })
        };
        let forward = |channel, request| async move { at(channel).enforce_access(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn replace_authority(
        &self,
        request: Request<v1::ReplaceAuthorityRequest>,
    ) -> Result<Response<v1::ReplaceAuthorityResponse>, Status> {
        let handle = async |call: Call, message: v1::ReplaceAuthorityRequest| {
            let authority = Some(self.replace(&call, message.overlap_ms).await?);
            Ok(v1::ReplaceAuthorityResponse { authority })
        };
        let forward = |channel, request| async move { at(channel).replace_authority(request).await };
        self.0.change(request, forward, handle).await
    }

    /// Never forwarded: each agent knows who has logged in to its own dashboard.
    async fn create_web_login(
        &self,
        request: Request<v1::CreateWebLoginRequest>,
    ) -> Result<Response<v1::CreateWebLoginResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let sender = Sender::of(&request);
        let Some(role) = sender.role else {
            return Err(errors::status(
                Code::PermissionDenied,
                ErrorReason::RoleNeeded.as_str(),
                "only people can log in",
            ));
        };
        let (web, name, now) = (&self.0.backend.web, sender.name.to_string(), clock::wall());
        let credential = request.extensions().get::<Credential>().cloned().unwrap_or(Credential::Host);
        let code = web.sessions.invite(Person { name: name.clone(), role, credential });
        let lasts_ms = u64::try_from(LINK_LASTS.as_millis()).unwrap_or(u64::MAX);
        Ok(Response::new(v1::CreateWebLoginResponse {
            url: format!("{}/login/{code}", web.settings.base_url()),
            expires_at: Some(timestamp(WallTime(now.0 + lasts_ms))),
            name,
            role: show_role(role).into(),
            local_only: web.settings.is_local(),
            node: self.0.backend.identity.name.clone(),
        }))
    }
}

impl AccessApi {
    async fn write(&self, call: &Call, change: AccessChange) -> Result<(), Status> {
        self.0.write(call, || Ok(Body::AccessChanged(Box::new(change.clone())))).await.map(drop)
    }

    async fn create(
        &self,
        call: &Call,
        message: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Status> {
        let right = right(message.role())?;
        self.0.confirm(call).await?;
        let (cluster, authority) = self.0.backend.read(|ledger| {
            let cluster = ledger.cluster.as_ref().map(|cluster| cluster.name.clone()).unwrap_or_default();
            (cluster, ledger.access.authorities.last().map(|authority| authority.id.clone()))
        });
        if right == AccessRight::Join && authority.is_none() {
            // Says why there is none.
            self.authority()?;
        }
        let secret = Secret::generate(&cluster, authority.as_deref());
        let change = AccessChange::TokenCreated {
            id: secret.id.clone(),
            name: message.name,
            right,
            hash: secret.hash(),
            lasts_ms: message.lasts_ms,
            uses: message.uses,
        };
        self.write(call, change).await?;
        let created = self
            .0
            .backend
            .read(|ledger| ledger.access.tokens.get(&secret.id).map(|token| show_token(&secret.id, token)));
        let Some(created) = created else {
            // The request was carried out before, with another secret.
            let text =
                "this request was answered before, and the token can't be shown again: create another one";
            return Err(errors::status(Code::AlreadyExists, "ANSWERED", text));
        };
        Ok(v1::CreateTokenResponse { secret: secret.to_text(), token: Some(created) })
    }

    /// The key of the authority that signs now.
    fn authority(&self) -> Result<std::sync::Arc<Authority>, Status> {
        let backend = &self.0.backend;
        backend.read(|ledger| {
            if ledger.access.authorities.is_empty() && backend.signer.present().is_some() {
                let text = "the cluster's authority isn't in the ledger yet; try again in a moment";
                return Err(errors::status(Code::Unavailable, ErrorReason::NoKey.as_str(), text));
            }
            if ledger.access.authorities.is_empty() {
                let text = "this cluster has no authority of its own: certificates for it are made elsewhere, and roles \
                            are given and taken with `holdfast access grant` and `revoke`";
                return Err(errors::status(Code::FailedPrecondition, "NO_AUTHORITY", text));
            }
            backend.signer.newest(&ledger.access).ok_or_else(|| {
                let text = "the leader doesn't have the authority's key yet; try again in a moment, and see `holdfast \
                            access show`";
                errors::status(Code::Unavailable, ErrorReason::NoKey.as_str(), text)
            })
        })
    }

    fn sign(&self, order: Order) -> Result<Signed, Status> {
        let authority = self.authority()?;
        let signed = self.0.backend.read(|ledger| signer::sign(&authority, ledger, order));
        signed.map_err(|error| errors::invalid("INVALID", error.to_string()))
    }

    async fn replace(&self, call: &Call, overlap_ms: u64) -> Result<v1::Authority, Status> {
        if overlap_ms > CERTIFICATE_LASTS_MAX_MS {
            let text =
                format!("the old authority may count for at most {} more", span(CERTIFICATE_LASTS_MAX_MS));
            return Err(errors::invalid("INVALID", text));
        }
        let failed = |error: String| errors::status(Code::Internal, "NOT_REPLACED", error);
        let backend = self.0.backend.clone();
        let newest = || {
            let shown =
                backend.read(|ledger| ledger.access.authorities.last().map(|a| show_authority(ledger, a)));
            shown.ok_or_else(|| failed("the new authority isn't in the ledger".to_owned()))
        };
        self.0.confirm(call).await?;
        if backend.read(|ledger| ledger.reply_to(call.request).is_some()) {
            return newest();
        }
        let (access, cluster) = backend.read(|ledger| (ledger.access.clone(), ledger.cluster.clone()));
        let lives = |node: &NodeId| {
            backend.read(|ledger| ledger.nodes.get(node).is_some_and(|node| node.state == NodeState::Alive))
        };
        // If the key is lost, the new authority has to do without the old one's signature.
        let is_lost = !access.authorities.is_empty() && !access.signers.iter().any(lives);
        let present = if is_lost { None } else { Some(self.authority()?) };
        let (signer, name) =
            (backend.signer.clone(), cluster.map(|cluster| cluster.name).unwrap_or_default());
        let made = tokio::task::spawn_blocking(move || {
            let next = Authority::generate(&name, clock::wall())?;
            let crossed = present.map(|present| present.cross_sign(&next, clock::wall())).transpose()?;
            Ok::<_, holdfast_certificates::authority::AuthorityError>((signer.keep_next(next)?, crossed))
        });
        let made = made.await.map_err(|panic| failed(panic.to_string()))?;
        let (next, cross_signed) = made.map_err(|error| failed(error.to_string()))?;
        let (id, certificate) = (next.id.clone(), next.certificate.clone());
        let change = AccessChange::AuthorityAdded { id, certificate, cross_signed, overlap_ms };
        // If the answer is lost, `upkeep` finds out whether the ledger names the new authority.
        self.write(call, change).await?;
        newest()
    }

    /// Refuses a client whose certificate would be shut out. The first agent that the client asks knows it.
    fn check_caller(&self, sender: &Sender) -> Result<(), Status> {
        let NodeProof::Any { names: Some(names) } = &sender.node else { return Ok(()) };
        let stays_admin = self.0.backend.read(|ledger| {
            let admin = AccessRight::Role(AccessRole::Admin);
            names.iter().any(|name| {
                ledger.access.grants.get(name) == Some(&admin) || ledger.node_by_name(name).is_some()
            })
        });
        if stays_admin {
            return Ok(());
        }
        let name = &sender.name;
        let text = format!(
            "{name} has no role yet, and would be shut out: run `holdfast access grant {name} admin` first"
        );
        Err(errors::status(Code::FailedPrecondition, "NOT_GRANTED", text))
    }
}

fn right(role: v1::AccessRole) -> Result<AccessRight, Status> {
    Ok(match role {
        v1::AccessRole::Viewer => AccessRight::Role(AccessRole::Viewer),
        v1::AccessRole::Operator => AccessRight::Role(AccessRole::Operator),
        v1::AccessRole::Admin => AccessRight::Role(AccessRole::Admin),
        v1::AccessRole::Node => AccessRight::Join,
        v1::AccessRole::Unspecified => {
            return Err(errors::invalid("INVALID", "name a role: viewer, operator, admin or node"));
        }
    })
}

const fn show_role(role: AccessRole) -> v1::AccessRole {
    match role {
        AccessRole::Viewer => v1::AccessRole::Viewer,
        AccessRole::Operator => v1::AccessRole::Operator,
        AccessRole::Admin => v1::AccessRole::Admin,
    }
}

const fn show_right(right: AccessRight) -> v1::AccessRole {
    match right {
        AccessRight::Join => v1::AccessRole::Node,
        AccessRight::Role(role) => show_role(role),
    }
}

fn show_token(id: &str, token: &Token) -> v1::Token {
    v1::Token {
        id: id.to_owned(),
        name: token.name.clone(),
        role: show_right(token.right).into(),
        created_by: token.created_by.clone(),
        created_at: Some(timestamp(token.created_at)),
        expires_at: Some(timestamp(token.expires_at)),
        uses: token.uses,
        used: u32::try_from(token.used_by.len()).unwrap_or(u32::MAX),
    }
}

fn show_authority(ledger: &Ledger, authority: &LedgerAuthority) -> v1::Authority {
    let access = &ledger.access;
    let signs = access.authorities.last().is_some_and(|newest| newest.id == authority.id);
    let signers = access.signers.iter().filter(|_| signs).map(|node| ledger.node_name(*node));
    v1::Authority {
        id: authority.id.clone(),
        added_at: Some(timestamp(authority.added_at)),
        ends_at: authority.ends_at.map(timestamp),
        signers: signers.collect(),
        certificate: authority.certificate.clone(),
    }
}

fn show(ledger: &Ledger, sender: &Sender) -> v1::GetAccessResponse {
    let access: &Access = &ledger.access;
    let revoked = |(name, at): (String, WallTime)| {
        let at = (at.0 < NUMBER_MAX).then(|| timestamp(at));
        v1::Revocation { name, at }
    };
    let nodes = access.revoked_nodes.iter().map(|(node, at)| (format!("node {node}"), *at));
    let names = access.revoked_names.iter().map(|(name, at)| (name.clone(), *at));
    let grant = |(name, right): (&String, &AccessRight)| v1::Grant {
        name: name.clone(),
        role: show_right(*right).into(),
    };
    let certificate = |(name, issued): (&String, &Issued)| v1::Certificate {
        name: name.clone(),
        role: show_role(issued.role).into(),
        issued_at: Some(timestamp(issued.at)),
        ends_at: issued.ends_at.map(timestamp),
    };
    v1::GetAccessResponse {
        name: sender.name.to_string(),
        role: sender.role.map_or(v1::AccessRole::Unspecified, show_role).into(),
        authorities: access
            .authorities
            .iter()
            .filter(|authority| authority.ends_at.is_none_or(|ends_at| ends_at > clock::wall()))
            .map(|authority| show_authority(ledger, authority))
            .collect(),
        enforced: access.enforced || !access.authorities.is_empty(),
        grants: access.grants.iter().map(grant).collect(),
        tokens: access.tokens.iter().map(|(id, token)| show_token(id, token)).collect(),
        revocations: nodes.chain(names).map(revoked).collect(),
        has_tls: false,
        certificates: access.issued.iter().map(certificate).collect(),
    }
}

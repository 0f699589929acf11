//! Gives certificates to nodes: to new ones for a token, and to others for their present certificate. Only the leader
//! does, as it writes the use of a token to the ledger first.

use crate::{
    database_certificates,
    signer::{self, NODE_CERTIFICATE_LASTS, Signer},
};
use cluster_core::{
    ids::RequestId,
    ledger::{AccessChange, AccessRole, Body, Reply},
    text::{
        Text, ToText,
        catalogue::{requests, status},
    },
};
use holdfast_certificates::{authority::Order, holder::Subject, token::Token};
use holdfast_common::clock;
use holdfast_node::{LocalNode, raft::Actor};
use holdfast_peer::{
    calls::PeerError,
    enrolment::{EnrolRequest, Signed, enrol},
    refused::Refused,
    sender::{NodeProof, Sender},
};
use std::{sync::Arc, time::Duration};

/// The time limit for the leader's answer.
const TIMEOUT: Duration = Duration::from_secs(8);
/// The same if this agent asks for itself.
const OWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Between a seed and the leader, in case the leader changes.
const HOPS_MAX: u32 = 2;
/// The most host names of a node.
const HOSTS_MAX: usize = 16;

pub struct Enrolment {
    pub local: LocalNode,
    pub signer: Arc<Signer>,
}

impl Enrolment {
    /// Has a certificate signed for this node, or for its server of `database`.
    pub(crate) async fn ask_leader(
        &self,
        public_key: Vec<u8>,
        hosts: Vec<String>,
        database: String,
    ) -> Result<Signed, Text> {
        let identity = &self.local.identity;
        let request = EnrolRequest {
            cluster_name: identity.cluster_name.clone(),
            token: String::new(),
            node: identity.node,
            name: identity.name.clone(),
            hosts,
            public_key,
            hops: 0,
            database,
        };
        let live = self.local.live.borrow().clone();
        if live.is_leader {
            let itself = Sender::agent(identity.node, &identity.name);
            return self.enrol(&itself, request).await.map_err(|error| error.to_string().into());
        }
        let leader = live.leader.and_then(|leader| live.address_of(leader, &self.local.ledger));
        let address = leader.ok_or(status::NO_LEADER_TO_SIGN.text())?;
        let channel = self.local.peers.channel(&address).map_err(|error| error.to_string())?;
        enrol(channel, &request, None, OWN_TIMEOUT).await.map_err(|error| error.to_string().into())
    }

    /// Signs the certificate if this agent leads, and otherwise asks the leader.
    pub async fn enrol(&self, sender: &Sender, mut request: EnrolRequest) -> Result<Signed, Refused> {
        if request.cluster_name != self.local.identity.cluster_name {
            let (ours, theirs) = (&self.local.identity.cluster_name, &request.cluster_name);
            return Err(Refused::No(format!("this agent belongs to cluster {ours}, not to {theirs}").into()));
        }
        if request.hosts.len() > HOSTS_MAX {
            return Err(Refused::No(format!("a node has at most {HOSTS_MAX} host names").into()));
        }
        let live = self.local.live.borrow().clone();
        if live.is_leader {
            self.check(sender, &request).await?;
            return self.sign(&request);
        }
        if request.token.is_empty() || request.hops >= HOPS_MAX {
            return Err(Refused::Unavailable("another agent leads now".into()));
        }
        request.hops += 1;
        let address = live.leader.and_then(|leader| live.address_of(leader, &self.local.ledger));
        let address = address.ok_or_else(|| Refused::Unavailable(requests::NO_LEADER.text()))?;
        let channel =
            self.local.peers.channel(&address).map_err(|e| Refused::Unavailable(e.to_string().into()))?;
        enrol(channel, &request, Some(&sender.address), TIMEOUT).await.map_err(|error| match error {
            PeerError::Unreachable(why) | PeerError::Busy(why) => Refused::Unavailable(why),
            PeerError::Refused(why) | PeerError::Taken(why) => Refused::No(why),
        })
    }

    async fn check(&self, sender: &Sender, request: &EnrolRequest) -> Result<(), Refused> {
        let (node, name) = (request.node, &request.name);
        if request.token.is_empty() {
            let NodeProof::Node { .. } = &sender.node else {
                return Err(Refused::No("a new node needs a token".into()));
            };
            return sender.node.check(node, Some(name));
        }
        let token = Token::parse(&request.token).map_err(|why| Refused::No(why.to_string().into()))?;
        if token.cluster != self.local.identity.cluster_name {
            let (id, theirs, ours) = (&token.id, &token.cluster, &self.local.identity.cluster_name);
            return Err(Refused::No(
                format!("token {id} is for cluster {theirs}, and this is cluster {ours}").into(),
            ));
        }
        self.local.read(|ledger| {
            if ledger.access.tokens.get(&token.id).is_some_and(|known| known.hash != token.hash()) {
                return Err(Refused::No(format!("token {} has another secret", token.id).into()));
            }
            ledger
                .access
                .check_join_token(&token.id, node, clock::wall())
                .map_err(|why| Refused::No(why.message))
        })?;
        let used = AccessChange::TokenUsed { id: token.id.clone(), node, name: name.clone() };
        // A node has the rights of an admin.
        let caller = Sender { role: Some(AccessRole::Admin), ..sender.clone() }.caller().map(Box::new);
        let actor = Actor { name: format!("token:{}", token.id), caller, content: 0 };
        let body = Body::AccessChanged(Box::new(used));
        match self.local.raft.propose(actor, RequestId(0), body).await {
            Ok((_, Reply::Rejected(why))) => Err(Refused::No(why.message)),
            Ok(_) => Ok(()),
            Err(error) => Err(Refused::Unavailable(error.to_text())),
        }
    }

    fn sign(&self, request: &EnrolRequest) -> Result<Signed, Refused> {
        self.local.read(|ledger| {
            if ledger.access.authorities.is_empty() {
                let why = "this cluster has no authority of its own, so it can't make certificates";
                return Err(Refused::No(why.into()));
            }
            let authority = self.signer.newest(&ledger.access);
            let authority = authority.ok_or_else(|| {
                Refused::Unavailable("the leader doesn't have the authority's key yet".into())
            })?;
            if !request.database.is_empty() {
                let names = database_certificates::names(
                    ledger,
                    &self.local.identity.cluster_name,
                    &request.database,
                    request.node,
                );
                let names = names.filter(|_| request.token.is_empty());
                let names =
                    names.ok_or_else(|| Refused::No("this node has no server of that database".into()))?;
                let signed = signer::sign_server(&authority, &ledger.access, &request.public_key, &names);
                return signed.map_err(|error| Refused::No(error.to_string().into()));
            }
            let (name, key) = (request.name.clone(), request.public_key.clone());
            let order = signer::order(name, Subject::Node(request.node), key, NODE_CERTIFICATE_LASTS);
            let signed = signer::sign(&authority, ledger, Order { hosts: request.hosts.clone(), ..order });
            signed.map_err(|error| Refused::No(error.to_string().into()))
        })
    }
}

//! Keeps this node's certificate and the authority's key as the ledger says, while the agent runs.
//!
//! Everything here is repeated until it is done, so a lost leader or a crash in between does no harm.

use crate::{
    enrolment::Enrolment,
    first_certificate,
    signer::{Signer, trusted},
};
use cluster_core::{
    ids::{NodeId, RequestId},
    ledger::{Access, AccessChange, Body},
    signers,
    text::{Text, ToText, catalogue::status},
};
use holdfast_certificates::{
    authority::{self, Authority},
    credentials::{Credentials, is_old, tls_files},
};
use holdfast_common::clock;
use holdfast_config::AgentConfig;
use holdfast_node::LocalNode;
use holdfast_peer::enrolment::get_authority;
use holdfast_transport::tls::Tls;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::spawn_blocking};

/// How often everything is looked at while the ledger doesn't change.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Pause after a change of the ledger, as changes often come together.
const PAUSE: Duration = Duration::from_secs(1);
/// A failure that lasts this long is reported.
const REPORT_AFTER: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct Upkeep {
    pub local: LocalNode,
    pub config: AgentConfig,
    pub tls: Tls,
    pub signer: Arc<Signer>,
    pub enrolment: Arc<Enrolment>,
    /// A sentence for `status` while something fails.
    pub trouble: watch::Sender<Option<Text>>,
}

impl Upkeep {
    /// Never returns.
    pub async fn run(self) {
        let mut applied = self.local.applied.clone();
        let mut failing: Option<Instant> = None;
        loop {
            let mut address = self.local.identity.address.subscribe();
            let before = self.local.read(|ledger| ledger.access.clone());
            let looked = self.look(&before).await;
            tokio::time::sleep(PAUSE).await;
            let since = looked.is_err().then(|| *failing.get_or_insert_with(Instant::now));
            // Without a leader, `status` has other sentences.
            let lasts = since.is_some_and(|since| since.elapsed() >= REPORT_AFTER)
                && self.local.live.borrow().leader.is_some();
            let name = &self.local.identity.name;
            let report = looked.as_ref().err().filter(|_| lasts);
            let report = report.map(|why| status::RENEWAL_FAILED.with(&[&name, &why]));
            self.trouble.send_if_modified(|known| {
                let is_new = known.is_none() && report.is_some();
                if is_new {
                    tracing::warn!(
                        "certificates can't be renewed: {}",
                        report.as_deref().unwrap_or_default()
                    );
                }
                core::mem::replace(known, report) != *known
            });
            if looked.is_err() {
                continue;
            }
            failing = None;
            let changes = async {
                while applied.changed().await.is_ok() {
                    if self.is_affected(&before) {
                        return;
                    }
                }
            };
            tokio::select! {
                _ = tokio::time::timeout(LOOK_EVERY, changes) => {}
                _ = address.changed() => {}
            }
        }
    }

    /// Whether the ledger has changed in a way that matters here.
    fn is_affected(&self, before: &Access) -> bool {
        self.local.read(|ledger| {
            let now = &ledger.access;
            now.authorities != before.authorities || now.signers != before.signers
        })
    }

    async fn look(&self, access: &Access) -> Result<(), Text> {
        if access.authorities.is_empty() {
            return self.announce_authority().await;
        }
        self.update_trust(access).await?;
        self.update_key(access).await?;
        self.renew(access).await
    }

    async fn write(&self, change: AccessChange) -> Result<(), Text> {
        let body = Body::AccessChanged(Box::new(change));
        let actor = format!("node:{}", self.local.identity.name);
        let written = self.local.raft.propose(actor.into(), RequestId(0), body).await;
        written.map(drop).map_err(|error| error.to_text())
    }

    /// The founder writes the authority that `holdfast ca init` made to the ledger.
    async fn announce_authority(&self) -> Result<(), Text> {
        let authority = self.signer.present().filter(|_| self.local.live.borrow().is_leader);
        let authority = authority.ok_or(status::NO_AUTHORITY.text())?;
        let (id, certificate) = (authority.id.clone(), authority.certificate.clone());
        self.write(AccessChange::AuthorityAdded { id, certificate, cross_signed: None, overlap_ms: 0 })
            .await?;
        Err(status::KEY_NOT_REPORTED.text())
    }

    /// Trusts exactly the authorities that the ledger names.
    async fn update_trust(&self, access: &Access) -> Result<(), Text> {
        let authorities = trusted(access, clock::wall());
        let known = self.credentials().await?;
        if known.authorities == authorities {
            return Ok(());
        }
        self.use_credentials(Credentials { authorities, ..known }).await
    }

    /// Gets, reports or deletes the authority's private key.
    async fn update_key(&self, access: &Access) -> Result<(), Text> {
        let me = self.local.identity.node;
        let voters: BTreeSet<NodeId> = self.local.live.borrow().voters.keys().copied().collect();
        let Some(newest) = access.authorities.last() else { return Ok(()) };
        // Right after its first_certificate, this agent doesn't know them yet, and must not take itself for no voter.
        if voters.is_empty() {
            return Err(status::VOTERS_UNKNOWN.text());
        }
        let changed =
            |has_key| AccessChange::SignerChanged { node: me, authority: newest.id.clone(), has_key };
        let (is_wanted, may_forget) = self.local.read(|ledger| {
            (signers::wanted(ledger, &voters).contains(&me), signers::may_forget(ledger, &voters, me))
        });
        let key = match self.signer.newest(access) {
            Some(key) => Some(key),
            None if is_wanted => match self.fetch_key(access, &newest.id).await {
                Ok(key) => Some(Arc::new(key)),
                Err(why) => {
                    // Its file is gone. Others must not count on this node.
                    if access.signers.contains(&me) {
                        self.write(changed(false)).await?;
                    }
                    return Err(why);
                }
            },
            None => None,
        };
        if may_forget && self.signer.present().is_some() {
            if access.signers.contains(&me) {
                self.write(changed(false)).await?;
            }
            let signer = self.signer.clone();
            return blocking(move || signer.forget()).await;
        }
        let Some(key) = key else { return Ok(()) };
        if self.signer.present().is_none_or(|present| present.id != key.id) {
            let signer = self.signer.clone();
            blocking(move || signer.replace(&key)).await?;
        }
        if access.signers.contains(&me) { Ok(()) } else { self.write(changed(true)).await }
    }

    async fn fetch_key(&self, access: &Access, id: &str) -> Result<Authority, Text> {
        let (live, me) = (self.local.live.borrow().clone(), self.local.identity.node);
        let cluster = live.cluster.ok_or(status::NO_CLUSTER.text())?;
        // Right after a new authority was made, only the leader has its key, and no signer is listed yet.
        let others = access.signers.iter().copied().chain(live.leader).filter(|node| *node != me);
        let mut cause = status::KEY_NOWHERE.text();
        for node in others {
            let Some(address) = live.address_of(node, &self.local.ledger) else { continue };
            let channel = self.local.peers.channel(&address).map_err(|error| error.to_string())?;
            match get_authority(channel, cluster, me, node, TIMEOUT).await {
                Ok(pem) => match Authority::from_pem(&pem) {
                    Ok(authority) if authority.id == id => return Ok(authority),
                    Ok(_) => status::OTHER_KEY.text().clone_into(&mut cause),
                    Err(error) => cause = error.to_string().into(),
                },
                Err(error) => cause = error.to_string().into(),
            }
        }
        Err(cause)
    }

    /// Gets a new certificate when the present one is old or lacks the host's address, or when another authority signs now.
    async fn renew(&self, access: &Access) -> Result<(), Text> {
        let known = self.credentials().await?;
        let is_current =
            access.authorities.last().is_some_and(|newest| known.is_signed_by(&newest.certificate));
        let hosts = first_certificate::hosts(&self.config, &self.local.identity.address.get());
        if is_current && !is_old(&known.node, clock::wall()) && known.covers(&hosts) {
            return Ok(());
        }
        let (key, public_key) = authority::new_key().map_err(|error| error.to_string())?;
        let signed = self.enrolment.ask_leader(public_key, hosts, String::new()).await?;
        self.use_credentials(first_certificate::credentials(&key, signed, &known.token)).await?;
        tracing::info!("the certificate of this node was renewed");
        Ok(())
    }

    async fn credentials(&self) -> Result<Credentials, Text> {
        let data_dir = self.local.identity.data_dir.clone();
        let known = blocking(move || Credentials::load(&data_dir)).await?;
        known.ok_or_else(|| status::CERTIFICATE_FILES_GONE.text())
    }

    /// Saves the files, and uses them for new connections.
    async fn use_credentials(&self, credentials: Credentials) -> Result<(), Text> {
        let (data_dir, tls) = (self.local.identity.data_dir.clone(), self.tls.clone());
        blocking(move || credentials.save(&data_dir)).await?;
        let files = tls_files(&self.local.identity.data_dir);
        blocking(move || tls.reload(&files)).await
    }
}

async fn blocking<T: Send + 'static, E: ToString + Send + 'static>(
    f: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, Text> {
    let done = spawn_blocking(f).await.map_err(|panic| panic.to_string())?;
    done.map_err(|error| error.to_string().into())
}

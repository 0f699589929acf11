//! Follows the ledger: fetches missing keys from their holders, decrypts new values, and reports which keys this node has.

use crate::{KeyRing, Vault};
use cluster_core::{
    ids::{NodeId, RequestId},
    ledger::{Body, KeyId, Ledger, NodeState, SecretChange, Shared, StoredSecret},
};
use holdfast_common::StorageError;
use holdfast_node::LocalNode;
use holdfast_peer::enrolment::get_secret_keys;
use rand::seq::SliceRandom as _;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep_until};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How often the files in memory are compared with the values. A cleaner may have removed them.
const REVIEW_EVERY: Duration = Duration::from_secs(30);
const HOLDERS_ASKED: usize = 3;

/// What decides whether there is work.
#[derive(Clone, PartialEq)]
struct Situation {
    values: Shared<BTreeMap<String, StoredSecret>>,
    /// The keys in the ledger.
    listed: BTreeSet<KeyId>,
    /// Those that the ledger believes this node to have.
    reported: BTreeSet<KeyId>,
    /// The keys on this node's disk.
    stored: BTreeSet<KeyId>,
}

impl Situation {
    /// `None` while this copy of the ledger may be older than the start of the agent.
    fn read(ledger: &Ledger, local: &LocalNode, vault: &Vault) -> Option<Self> {
        let me = local.identity.node;
        ledger.nodes.get(&me).filter(|node| node.session == local.identity.session)?;
        let keys = &ledger.secrets.keys;
        Some(Self {
            values: ledger.secrets.values.clone(),
            listed: keys.iter().map(|key| key.id).collect(),
            reported: keys.iter().filter(|key| key.holders.contains(&me)).map(|key| key.id).collect(),
            stored: vault.ring.borrow().ids(),
        })
    }
}

/// Runs until the agent ends.
pub async fn run(local: LocalNode, vault: Arc<Vault>) {
    let mut applied = local.applied.clone();
    let mut ring = vault.ring.subscribe();
    let mut handled = None;
    let mut again_at = Instant::now();
    loop {
        let situation = local.read(|ledger| Situation::read(ledger, &local, &vault));
        if let Some(present) =
            situation.as_ref().filter(|_| situation != handled || Instant::now() >= again_at)
        {
            catch_up(&local, &vault, present).await;
            again_at =
                Instant::now() + if present.reported == present.listed { REVIEW_EVERY } else { RETRY_AFTER };
        }
        handled = situation;
        let has_keys = handled.as_ref().is_some_and(|situation| !situation.listed.is_empty());
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            _ = ring.changed() => {}
            () = sleep_until(again_at), if has_keys => {}
        }
    }
}

async fn catch_up(local: &LocalNode, vault: &Arc<Vault>, situation: &Situation) {
    let values = situation.values.clone();
    if let Err(error) = vault.blocking(move |vault| vault.publish(&values)).await {
        tracing::warn!(%error, "this host may lack the newest values of secrets");
    }
    let ids = &situation.listed & &situation.stored;
    if ids != situation.reported {
        let body = Body::SecretChanged(SecretChange::KeysHeld { node: local.identity.node, ids });
        let actor = format!("node:{}", local.identity.name);
        if let Err(error) = local.raft.propose(actor.into(), RequestId(0), body).await {
            tracing::debug!(%error, "the keys of this node aren't reported yet");
        }
    }
    fetch_missing_keys(local, vault).await;
}

/// Asks a few living holders for each key that this node lacks.
pub async fn fetch_missing_keys(local: &LocalNode, vault: &Arc<Vault>) {
    let stored = vault.keys().ids();
    let missing: Vec<(KeyId, Vec<NodeId>)> = local.read(|ledger| {
        let may_answer =
            |id: &NodeId| *id != local.identity.node && ledger.nodes[id].state == NodeState::Alive;
        let missing = ledger.secrets.keys.iter().filter(|key| !stored.contains(&key.id));
        missing.map(|key| (key.id, ledger.holders_of(key).filter(may_answer).collect())).collect()
    });
    for (key, mut holders) in missing {
        holders.shuffle(&mut rand::rng());
        for holder in holders.into_iter().take(HOLDERS_ASKED) {
            if !vault.keys().ids().contains(&key)
                && let Some(ring) = ask(local, holder).await
                && let Err(error) = vault.blocking(|vault| vault.add_keys(ring)).await
            {
                tracing::warn!(%error, "can't store the keys for secrets");
            }
        }
    }
}

async fn ask(local: &LocalNode, holder: NodeId) -> Option<KeyRing> {
    let live = local.live.borrow().clone();
    let channel = local.peers.channel(&live.address_of(holder, &local.ledger)?).ok()?;
    let answer = get_secret_keys(channel, live.cluster?, local.identity.node, holder, ANSWER_WITHIN).await;
    let text = answer
        .inspect_err(|error| tracing::debug!(%error, %holder, "can't fetch the keys for secrets"))
        .ok()?;
    KeyRing::parse(&text).ok()
}

impl Vault {
    /// Runs a method that blocks on the disk.
    pub async fn blocking(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<(), StorageError> + Send + 'static,
    ) -> Result<(), StorageError> {
        let vault = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&vault)).await;
        done.unwrap_or_else(|_| Err(StorageError::Closed { path: "secrets".into() }))
    }
}

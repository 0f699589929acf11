//! Adds, exports and imports the keys for secrets. All of it runs on the leader.

use super::{SecretApi, unreadable};
use crate::{errors, request::call::Call};
use cluster_core::{
    ledger::{Body, KeyId, Ledger, NodeState, SecretChange},
    text::catalogue::secrets,
};
use holdfast_proto::v1;
use holdfast_secrets::{KeyRing, upkeep::fetch_missing_keys};
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

/// How long a new key is given to reach all nodes. A workload that is applied next shouldn't pass any of them over.
const EVERYWHERE_WITHIN: Duration = Duration::from_secs(1);

impl SecretApi {
    /// Returns a key that no former host has, once the loss of a minority can't take it away.
    pub(super) async fn key_for_new_values(&self, call: &Call) -> Result<KeyId, Status> {
        let backend = &self.0.backend;
        let current = backend.read(|ledger| ledger.current_key().map(|key| key.id));
        let id = match current.filter(|id| backend.vault.keys().ids().contains(id)) {
            Some(id) => id,
            None => self.add_key(call).await?,
        };
        let needed = (self.0.live().voters.len() / 2 + 1).max(2);
        if self.await_holders(id, needed, call.remaining() * 3 / 4).await {
            return Ok(id);
        }
        Err(errors::status(Code::FailedPrecondition, "KEY_NOT_COPIED", secrets::KEY_NOT_COPIED.text()))
    }

    async fn add_key(&self, call: &Call) -> Result<KeyId, Status> {
        let (id, ring) = KeyRing::generate();
        self.store(ring).await?;
        self.audit(
            call,
            Body::SecretChanged(SecretChange::KeyAdded { id, holder: self.0.backend.identity.node }),
        )
        .await?;
        self.await_holders(id, usize::MAX, EVERYWHERE_WITHIN).await;
        Ok(id)
    }

    /// Returns whether so many living nodes hold the key in time, or all of them.
    async fn await_holders(&self, id: KeyId, needed: usize, within: Duration) -> bool {
        let has_enough = |ledger: &Ledger| {
            let living = || ledger.nodes.iter().filter(|(_, node)| node.state == NodeState::Alive);
            let holders = ledger
                .secrets
                .key(id)
                .map_or(0, |key| living().filter(|(node, _)| key.holders.contains(node)).count());
            holders >= needed.min(living().count())
        };
        let mut applied = self.0.backend.applied.clone();
        let waiting = async { while !self.0.backend.read(has_enough) && applied.changed().await.is_ok() {} };
        timeout(within, waiting).await.is_ok() && self.0.backend.read(has_enough)
    }

    async fn store(&self, ring: KeyRing) -> Result<(), Status> {
        let stored = self.0.backend.vault.blocking(|vault| vault.add_keys(ring)).await;
        stored.map_err(|error| errors::status(Code::Internal, "KEY_NOT_STORED", error.to_string()))
    }

    pub(super) async fn export_keys(&self, call: &Call) -> Result<v1::ExportSecretKeysResponse, Status> {
        self.check_roles()?;
        self.0.confirm(call).await?;
        // An export without a key that is in use would be found out only after a disaster.
        if let Some(name) = self.unreadable_secrets().await.first() {
            self.value_of(name).await?;
        }
        let ring = self.0.backend.vault.keys();
        if ring.ids().is_empty() {
            return Err(unreadable(secrets::NO_KEYS.text()));
        }
        self.audit(call, Body::SecretChanged(SecretChange::KeysExported { ids: ring.ids() })).await?;
        Ok(v1::ExportSecretKeysResponse { keys: ring.to_text() })
    }

    pub(super) async fn import_keys(
        &self,
        call: &Call,
        message: v1::ImportSecretKeysRequest,
    ) -> Result<v1::ImportSecretKeysResponse, Status> {
        let ring = KeyRing::parse(&message.keys)
            .map_err(|why| errors::invalid("INVALID", secrets::INVALID_KEYS.with(&[&why.to_string()])))?;
        if message.dry_run {
            return Ok(v1::ImportSecretKeysResponse::default());
        }
        self.check_roles()?;
        self.store(ring).await?;
        self.audit(
            call,
            Body::ActionRecorded { subject: "secrets".to_owned(), summary: secrets::KEYS_IMPORTED.text() },
        )
        .await?;
        Ok(v1::ImportSecretKeysResponse { unreadable: self.unreadable_secrets().await })
    }

    /// The secrets whose keys this node neither has nor can fetch.
    async fn unreadable_secrets(&self) -> Vec<String> {
        let backend = &self.0.backend;
        fetch_missing_keys(backend, &backend.vault).await;
        let ids = backend.vault.keys().ids();
        backend.read(|ledger| {
            ledger
                .secrets
                .values
                .iter()
                .filter(|(_, secret)| !ids.contains(&secret.key))
                .map(|(name, _)| name.clone())
                .collect()
        })
    }
}

//! Applies changes of secrets and of their keys.

use super::state::{KeyId, SecretChange, SecretKey, Secrets, StoredSecret, is_secret_name};
use crate::{
    ids::NodeId,
    ledger::{
        Bytes, Feature, Ledger, RejectionReason, Reply,
        apply::{Entry, Outcome, reject},
        validate::{Checked, ensure},
    },
    limits::{NAME_BYTES, SECRETS_BYTES, SECRETS_BYTES_OF_LEVEL_4, SECRETS_MAX},
    text::{Text, catalogue::secrets},
};
use std::collections::BTreeSet;

/// The subject of events about keys.
const KEYS: &str = "secrets";

impl Ledger {
    pub(in crate::ledger) fn secret_changed(&mut self, entry: &Entry<'_>, change: &SecretChange) -> Outcome {
        match change {
            SecretChange::KeyAdded { id, holder } => self.add_key(entry, *id, *holder)?,
            SecretChange::KeysHeld { node, ids } => self.note_keys_held(*node, ids)?,
            SecretChange::KeysExported { ids } => {
                self.secrets.keys.iter_mut().for_each(|key| key.is_exported |= ids.contains(&key.id));
                self.operator_event(entry, KEYS, secrets::KEYS_EXPORTED.text());
            }
            SecretChange::Set { name, key, sealed, refresh } => {
                self.set_secret(entry, name, *key, sealed)?;
                if *refresh {
                    self.refresh_users(entry, name);
                }
            }
            SecretChange::UsersRefreshed { name } => {
                self.check_secret_exists(name)?;
                self.refresh_users(entry, name);
            }
            SecretChange::Deleted { name } => self.delete_secret(entry, name)?,
            SecretChange::Accepted { workload, generation, serves_since } => {
                self.accept_new_values(workload, *generation, *serves_since, entry.now)?;
            }
        }
        self.forget_earlier_values(entry);
        self.secrets.forget_rotations_without_values();
        self.forget_unused_keys();
        Ok(Reply::Done)
    }

    fn add_key(&mut self, entry: &Entry<'_>, id: KeyId, holder: NodeId) -> Checked {
        self.listed(holder)?;
        if self.secrets.key(id).is_none() {
            let holders = BTreeSet::from([holder]);
            self.secrets.keys.push(SecretKey { id, holders, has_former_holder: false, is_exported: false });
            self.operator_event(entry, KEYS, secrets::KEY_ADDED.text());
        }
        Ok(())
    }

    fn note_keys_held(&mut self, node: NodeId, ids: &BTreeSet<KeyId>) -> Checked {
        self.listed(node)?;
        for key in &mut self.secrets.keys {
            let before = key.holders.len();
            key.holders.retain(|holder| self.nodes.contains_key(holder));
            key.has_former_holder |= key.holders.len() < before;
            if ids.contains(&key.id) {
                key.holders.insert(node);
            } else {
                key.holders.remove(&node);
            }
        }
        Ok(())
    }

    fn set_secret(&mut self, entry: &Entry<'_>, name: &str, key: KeyId, sealed: &Bytes) -> Checked {
        ensure(is_secret_name(name), || secrets::INVALID_NAME.with(&[&name]))?;
        if self.current_key().is_none_or(|current| current.id != key) {
            return Err(reject(RejectionReason::Stale, secrets::KEY_CHANGED.text()));
        }
        let others = || self.secrets.values.iter().filter(|(other, _)| *other != name);
        let other_values = others().flat_map(|(_, other)| other.all_values());
        let bytes = sealed.len() + other_values.map(|value| value.sealed.len()).sum::<usize>();
        let bytes_max =
            if self.has(Feature::LargeProjects) { SECRETS_BYTES } else { SECRETS_BYTES_OF_LEVEL_4 };
        ensure(others().count() < SECRETS_MAX && bytes <= bytes_max, || {
            secrets::TOO_MANY.with(&[&SECRETS_MAX, &(bytes_max >> 20)])
        })?;
        self.keep_backup_password(entry, name);
        let stored = StoredSecret {
            key,
            sealed: sealed.clone(),
            version: entry.id,
            set_at: entry.now,
            set_by: entry.actor.to_owned(),
            earlier: self.begin_rotation(entry, name),
        };
        self.secrets.values.insert(name.to_owned(), stored);
        self.resume_rotations(name);
        self.operator_event(entry, name, secrets::SET.with(&[&name]));
        Ok(())
    }

    fn delete_secret(&mut self, entry: &Entry<'_>, name: &str) -> Checked {
        self.check_secret_exists(name)?;
        let workloads = self.users_of_secrets().remove(name).unwrap_or_default();
        let mut users: Vec<String> = workloads.iter().map(|workload| workload.spec.name.clone()).collect();
        users.extend(self.alerting.users_of_secret(name));
        for repository in self.repositories().filter(|repository| repository.uses_secret(name)) {
            if !users.iter().any(|user| user == repository.of.name()) {
                users.push(repository.of.name().to_owned());
            }
        }
        if !users.is_empty() {
            return Err(reject(
                RejectionReason::NotEmpty,
                secrets::IN_USE.with(&[&name, &Text::names(&users)]),
            ));
        }
        self.secrets.values.remove(name);
        self.secrets.backup_passwords.remove(name);
        self.operator_event(entry, name, secrets::DELETED.with(&[&name]));
        Ok(())
    }

    fn check_secret_exists(&self, name: &str) -> Checked {
        if self.secrets.values.contains_key(name) {
            return Ok(());
        }
        Err(reject(RejectionReason::NotFound, secrets::NOT_FOUND.with(&[&name])))
    }

    /// The nodes keep such keys, because older backups need them.
    fn forget_unused_keys(&mut self) {
        let Secrets { keys, values, suspended: _, backup_passwords: _ } = &mut self.secrets;
        let newest = keys.last().map(|key| key.id);
        let used: BTreeSet<KeyId> =
            values.values().flat_map(StoredSecret::all_values).map(|value| value.key).chain(newest).collect();
        keys.retain(|key| used.contains(&key.id));
    }

    /// Adds a secret of a saved ledger. A secret that was set in this cluster stays, and the saved one gets another name.
    pub(in crate::ledger) fn restore_secret(&mut self, entry: &Entry<'_>, name: &str, saved: StoredSecret) {
        for id in saved.all_values().map(|value| value.key) {
            if self.secrets.key(id).is_some() {
                continue;
            }
            // The hosts of the saved cluster have the key. Without an export, no host of this cluster gets it.
            let key = SecretKey { id, holders: BTreeSet::new(), has_former_holder: true, is_exported: true };
            self.secrets.keys.insert(0, key);
        }
        let free = self.secrets.free_name(name, "restored");
        if free != name {
            self.operator_event(entry, name, secrets::RENAMED.with(&[&name, &free]));
        }
        self.secrets.values.insert(free, saved);
    }
}

impl Secrets {
    /// `name`, or `name.KIND-1` and so on if a secret has that name.
    pub(in crate::ledger) fn free_name(&self, name: &str, kind: &str) -> String {
        let mut free = name.to_owned();
        let mut number = 0;
        while self.values.contains_key(&free) {
            number += 1;
            let suffix = format!(".{kind}-{number}");
            free = name.chars().take(NAME_BYTES - suffix.len()).chain(suffix.chars()).collect();
        }
        free
    }
}

//! Secrets in the replicated state.

use crate::{
    ids::{Generation, NodeId},
    ledger::{Bytes, Ledger, NodeState, Shared, is_default},
    limits::NAME_BYTES,
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The beginning of the SHA-256 of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyId(pub u64);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    /// The last one encrypts new values.
    pub keys: Vec<SecretKey>,
    pub values: Shared<BTreeMap<String, StoredSecret>>,
    /// The unfinished rotations of deleted workloads, by name. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub suspended: BTreeMap<String, Rotation>,
    /// The names of those that have been the password of a backup repository, which outlasts its workload and its settings.
    /// From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup_passwords: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretKey {
    pub id: KeyId,
    /// The nodes that have it on their disks.
    pub holders: BTreeSet<NodeId>,
    /// A holder has left the cluster, and was taken out of `holders`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_former_holder: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_exported: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSecret {
    pub key: KeyId,
    pub sealed: Bytes,
    /// The id of the entry that set this value.
    pub version: u64,
    pub set_at: WallTime,
    pub set_by: String,
    /// The last good values of the services that haven't accepted this one, oldest first. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub earlier: Vec<StoredSecret>,
}

impl StoredSecret {
    /// The earlier values, and the present one.
    pub fn all_values(&self) -> impl Iterator<Item = &Self> {
        self.earlier.iter().chain([self])
    }
}

/// Secrets of a service have new values, which it hasn't accepted or proven yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// For each of these secrets, the version in `StoredSecret::earlier` that the service had before.
    pub last_good: BTreeMap<String, u64>,
    /// Those for which an operator has ordered a reload or a restart.
    pub ordered: BTreeSet<String>,
    pub refusal: Option<Refusal>,
    /// As `last_good`, for accepted values with which a start may still fail. See probation.rs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_probation: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub retrial: Option<Retrial>,
    /// The further earlier versions of each secret that was set again before its value was proven. Any of them may be the
    /// one that works.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reserve: BTreeMap<String, BTreeSet<u64>>,
    /// The secrets that were already on probation when later values were accepted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub accepted_earlier: BTreeSet<String>,
    /// When a container of a Compose project last changed its state, or was recreated. See containers.rs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub containers_changed_at: Option<WallTime>,
    /// The failures of containers that the secrets may have caused, since values were last accepted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub container_failures: u32,
    /// Since the last reload, the containers have once been up for as long as a probation takes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub containers_have_settled: bool,
}

/// Values that have failed their probation are tried once more, because the failures may have had another cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retrial {
    /// It begins once the service has recovered with the earlier values.
    Pending,
    Ordered,
}

/// A check, a reload or an instance has failed with the new values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    pub reason: Text,
    pub starts_with_last_good: bool,
}

/// An instance has the values of all secrets up to these versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedSecrets {
    pub in_variables: u64,
    pub in_files: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecretChange {
    /// `holder` has stored a new key, which encrypts all values from now on.
    KeyAdded {
        id: KeyId,
        holder: NodeId,
    },
    /// The node has exactly these of the listed keys.
    KeysHeld {
        node: NodeId,
        ids: BTreeSet<KeyId>,
    },
    KeysExported {
        ids: BTreeSet<KeyId>,
    },
    /// `refresh`: as `UsersRefreshed`, in the same entry.
    Set {
        name: String,
        key: KeyId,
        sealed: Bytes,
        refresh: bool,
    },
    /// Reloads or restarts the instances that have an older value.
    UsersRefreshed {
        name: String,
    },
    Deleted {
        name: String,
    },
    /// This instance has served with new values, which ends their trial or their probation.
    /// If it has served with the earlier values, a pending retrial begins. Feature level 5.
    Accepted {
        workload: String,
        generation: Generation,
        serves_since: WallTime,
    },
}

/// Such a name is safe as the name of a file.
#[must_use]
pub fn is_secret_name(name: &str) -> bool {
    name.len() <= NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

impl Secrets {
    #[must_use]
    pub fn key(&self, id: KeyId) -> Option<&SecretKey> {
        self.keys.iter().find(|key| key.id == id)
    }

    /// The key that encrypts this secret.
    #[must_use]
    pub fn key_of(&self, name: &str) -> Option<&SecretKey> {
        self.key(self.values.get(name)?.key)
    }
}

impl Ledger {
    /// The holders of the key that still belong to the cluster.
    pub fn holders_of<'l>(&'l self, key: &'l SecretKey) -> impl Iterator<Item = NodeId> + 'l {
        let is_member = |id: &NodeId| self.nodes.get(id).is_some_and(|node| node.state != NodeState::Left);
        key.holders.iter().copied().filter(is_member)
    }

    /// Whether a host that has left the cluster has this key. It must not encrypt new values then.
    #[must_use]
    pub fn is_exposed(&self, key: &SecretKey) -> bool {
        key.has_former_holder || self.holders_of(key).count() < key.holders.len()
    }

    /// The key for new values, unless a new one is needed.
    #[must_use]
    pub fn current_key(&self) -> Option<&SecretKey> {
        self.secrets.keys.last().filter(|key| !self.is_exposed(key))
    }
}

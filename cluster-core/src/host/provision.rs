//! What a host needs besides the specification to give an instance its files, secrets and volumes.

use crate::{
    database::volume::{Volume, users},
    ids::Generation,
    ledger::{FileAccess, Ledger, Workload, is_default},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provision {
    pub last_good: Option<LastGood>,
    /// As `Workload::file_access`.
    pub file_access: BTreeMap<String, Option<FileAccess>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeFiles>,
    /// The `data.path` of each other workload whose volume the instance uses, by the name of that workload.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub used_volumes: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: OtherNetworks,
}

/// What a project must know of the networks of other projects, which may start on its host later.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OtherNetworks {
    /// The engine mustn't choose these for a network.
    pub fixed_subnets: BTreeSet<String>,
    /// As `ComposeSpec::network_settings`, for its external networks.
    pub settings: BTreeMap<String, String>,
    /// Its own networks that other projects join.
    pub joined: BTreeSet<String>,
}

/// Files in a volume move between hosts, so a host's own records don't tell what was last installed there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeFiles {
    /// That of the volume's primary. While it stays the same, no other host has had the volume.
    pub generation: Generation,
    /// No update is under way, so some host has already installed this version's files.
    pub were_installed: bool,
}

/// The alternative to the newest values of secrets. An instance gets all of these values, or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastGood {
    /// By the name of the secret.
    pub versions: BTreeMap<String, u64>,
    /// An instance with these values has all secrets up to this version.
    pub through: u64,
    /// They are tried before the newest values.
    pub is_preferred: bool,
}

impl Provision {
    #[must_use]
    pub fn of(ledger: &Ledger, workload: &Workload) -> Self {
        let volume = Volume::of_service(ledger, &workload.spec.name).map(|volume| VolumeFiles {
            generation: volume.copies.generation(),
            were_installed: workload.update.is_none(),
        });
        let held = workload.placed().flat_map(|placement| users::held_by(workload, placement));
        let with_path =
            |name: &String| Some((name.clone(), Volume::of_service(ledger, name)?.spec.path.clone()));
        Self {
            last_good: LastGood::of(ledger, workload),
            file_access: workload.file_access.clone(),
            volume,
            used_volumes: held.filter_map(with_path).collect(),
            networks: workload.spec.driver.other_networks(ledger),
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl LastGood {
    fn of(ledger: &Ledger, workload: &Workload) -> Option<Self> {
        let stored = &ledger.secrets.values;
        let mut versions = workload.rotation.as_ref()?.last_good.clone();
        versions.retain(|name, version| {
            stored.get(name).is_some_and(|secret| secret.earlier.iter().any(|kept| kept.version == *version))
        });
        let first_lacked = versions.keys().map(|name| stored[name].version).min()?;
        let is_preferred = workload.refusal().is_some_and(|refusal| refusal.starts_with_last_good);
        Some(Self { versions, through: first_lacked.saturating_sub(1), is_preferred })
    }
}

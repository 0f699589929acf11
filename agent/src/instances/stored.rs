//! `guards/placed.json`: what is placed on this node. An agent that starts and finds no leader goes by this file, so that
//! it restarts what crashes, and starts replicas and daemons after a boot.

use cluster_core::{
    host::{Current, Key, Provision, Rules, Stored, Wanted, WantedAddress},
    ids::{BootId, Generation},
    instance::Placement,
    ledger::{Restoring, WorkloadSpec},
    time::WallTime,
};
use holdfast_backup::Settings;
use holdfast_common::{StorageError, files};
use holdfast_workload::health_checks::Process;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

const FILE: &str = "placed.json";
const FORMAT: u32 = 1;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct StoredInstance {
    index: u32,
    placement: Placement,
    wanted: StoredWanted,
}

/// `Wanted`, with the settings of its data.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct StoredWanted {
    created_at: WallTime,
    spec: WorkloadSpec,
    tried: BTreeSet<String>,
    /// Written for agents of 0.4, which can't read the file without it.
    process: Process,
    ports: BTreeMap<String, u16>,
    restore: Option<Restoring>,
    data: Option<Settings>,
    stays: bool,
    order: Option<WallTime>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    addresses: Vec<WantedAddress>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    maintenance_until: Option<WallTime>,
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    is_halted: bool,
    #[serde(default, skip_serializing_if = "Provision::is_empty")]
    provision: Provision,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Content {
    format: u32,
    /// The boot in which it was written.
    boot: BootId,
    /// The length of the short lease.
    lease_ms: u64,
    /// The feature level in force.
    level: u16,
    instances: Vec<StoredInstance>,
}

#[derive(Default)]
struct State {
    content: Content,
    is_saved: bool,
    /// Generations whose end is being reported, while this node's copy of the ledger still has them.
    ended: BTreeMap<(String, u32), Generation>,
}

/// Cheap to clone; all clones share one state.
#[derive(Clone)]
pub struct StoredPlacements {
    path: PathBuf,
    state: Arc<Mutex<State>>,
    /// Orders the writes.
    writer: Arc<tokio::sync::Mutex<()>>,
}

impl StoredPlacements {
    /// Reads the file of an earlier agent. Blocks on the disk. A file that can't be read counts as empty: the ledger has
    /// the same.
    pub fn open(guards_dir: &Path) -> Self {
        let path = guards_dir.join(FILE);
        let content = read(&path).unwrap_or_else(|error| {
            tracing::warn!(%error, "nothing starts here until this node has reached a leader");
            Content::default()
        });
        let state = State { content, is_saved: true, ended: BTreeMap::new() };
        Self { path, state: Arc::new(Mutex::new(state)), writer: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn content(&self) -> Content {
        self.state().content.clone()
    }

    pub(super) fn for_host(&self, boot: BootId) -> Stored {
        let content = self.content();
        Stored {
            is_of_this_boot: content.boot == boot,
            rules: Rules { level: content.level, lease_ms: content.lease_ms },
            wanted: content
                .instances
                .into_iter()
                .map(|stored| (stored.key(), stored.into_wanted()))
                .collect(),
        }
    }

    pub(super) fn data_settings(&self) -> BTreeMap<Key, Settings> {
        self.content()
            .instances
            .into_iter()
            .filter_map(|stored| Some((stored.key(), stored.wanted.data?)))
            .collect()
    }

    /// The units of systemd that the instances run.
    pub fn units(&self) -> Vec<String> {
        let instances = self.content().instances;
        instances.iter().filter_map(|stored| Some(stored.wanted.spec.driver.unit()?.to_owned())).collect()
    }

    /// Replaces the content. It is written in the background.
    pub(super) fn set(
        &self,
        boot: BootId,
        Rules { lease_ms, level }: Rules,
        mut instances: Vec<StoredInstance>,
    ) {
        let mut state = self.state();
        state
            .ended
            .retain(|(name, index), ended| instances.iter().any(|stored| stored.is(name, *index, *ended)));
        instances.retain(|stored| !state.ended.contains_key(&stored.key()));
        let content = Content { format: FORMAT, boot, lease_ms, level, instances };
        if state.content == content || (state.content.instances.is_empty() && content.instances.is_empty()) {
            return;
        }
        (state.content, state.is_saved) = (content, false);
        let this = self.clone();
        tokio::spawn(async move {
            if let Err(error) = this.save().await {
                tracing::warn!(%error, "without a leader, the next agent may not know what is placed here");
            }
        });
    }

    /// Removes a generation that has ended. Returns after the fsync; only then may the end be reported.
    pub async fn end(&self, workload: &str, index: u32, generation: Generation) -> Result<(), StorageError> {
        {
            let mut state = self.state();
            let before = state.content.instances.len();
            state.content.instances.retain(|stored| !stored.is(workload, index, generation));
            state.is_saved &= state.content.instances.len() == before;
            state.ended.insert((workload.to_owned(), index), generation);
        }
        self.save().await
    }

    async fn save(&self) -> Result<(), StorageError> {
        let _writing = self.writer.lock().await;
        let text = {
            let mut state = self.state();
            if core::mem::replace(&mut state.is_saved, true) {
                return Ok(());
            }
            serde_json::to_vec(&state.content).expect("strings and numbers can always be serialized")
        };
        let path = self.path.clone();
        // Without the file nothing starts, which is safe. On a full disk only its removal succeeds.
        let write =
            move || files::replace(&path, &[&text]).or_else(|error| files::remove(&path).map_err(|_| error));
        let saved = tokio::task::spawn_blocking(write).await.expect("saving a file doesn't panic");
        self.state().is_saved &= saved.is_ok();
        saved
    }
}

impl StoredInstance {
    /// `None` if the instance is to stop.
    pub fn of(index: u32, wanted: &Wanted, data: Option<&Settings>) -> Option<Self> {
        let stored = StoredWanted {
            created_at: wanted.created_at,
            spec: wanted.spec.clone(),
            tried: wanted.tried.clone(),
            ports: wanted.ports.clone(),
            restore: wanted.restore.clone(),
            stays: wanted.stays,
            order: wanted.order,
            addresses: wanted.addresses.clone(),
            maintenance_until: wanted.maintenance_until,
            is_halted: wanted.is_halted,
            provision: wanted.provision.clone(),
            process: Process::of(wanted),
            data: data.cloned(),
        };
        Some(Self { index, placement: wanted.placement?, wanted: stored })
    }

    fn key(&self) -> Key {
        (self.wanted.spec.name.clone(), self.index)
    }

    fn into_wanted(self) -> Wanted {
        let Self { placement, wanted, .. } = self;
        Wanted {
            generation: placement.generation,
            placement: Some(placement),
            created_at: wanted.created_at,
            spec: wanted.spec,
            tried: wanted.tried,
            ports: wanted.ports,
            restore: wanted.restore,
            stays: wanted.stays,
            order: wanted.order,
            addresses: wanted.addresses,
            maintenance_until: wanted.maintenance_until,
            is_halted: wanted.is_halted,
            provision: wanted.provision,
            current: Current::default(),
        }
    }

    fn is(&self, workload: &str, index: u32, up_to: Generation) -> bool {
        self.wanted.spec.name == workload && self.index == index && self.placement.generation <= up_to
    }
}

fn read(path: &Path) -> Result<Content, StorageError> {
    let Some(bytes) = files::read_if_there(path)? else { return Ok(Content::default()) };
    let content: Content =
        serde_json::from_slice(&bytes).map_err(|error| StorageError::damaged(path, error.to_string()))?;
    if content.format > FORMAT {
        return Err(StorageError::TooNew { path: path.to_owned(), found: content.format, known: FORMAT });
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::lease::LeaseKind;

    const FORMAT_1: &str = include_str!("../../tests/released/placed.json");

    fn open(text: &str) -> (tempfile::TempDir, StoredPlacements) {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(FILE), text).unwrap();
        let stored = StoredPlacements::open(dir.path());
        (dir, stored)
    }

    fn leases(stored: &StoredPlacements) -> Vec<(String, LeaseKind)> {
        let instances = stored.content().instances.into_iter();
        instances.map(|one| (one.wanted.spec.name, LeaseKind::of(one.placement.epoch))).collect()
    }

    #[tokio::test]
    async fn format_1_is_read_and_an_ended_generation_is_gone_from_the_disk() {
        let (dir, stored) = open(FORMAT_1);
        let all = [("db", LeaseKind::Long), ("mail", LeaseKind::Short), ("web", LeaseKind::None)];
        let all = all.map(|(name, kind)| (name.to_owned(), kind));
        assert_eq!(leases(&stored), all);
        stored.end("web", 0, Generation(2)).await.unwrap();
        assert_eq!(leases(&StoredPlacements::open(dir.path())), all[..2]);
    }

    #[test]
    fn a_damaged_or_newer_file_starts_nothing() {
        for text in [&FORMAT_1[..100], &FORMAT_1.replace("\"format\":1", "\"format\":2")] {
            assert_eq!(leases(&open(text).1), []);
        }
    }
}

//! Records the generations that ended on this node, on disk before their end is reported.
//!
//! A report that generation g ended lets the cluster start the next generation on another node at once. From then on
//! this node must never start g again. An agent that is killed between its report and the report's commit still finds g
//! placed here when it restarts. So an entry is kept until the ledger has answered the report.

use cluster_core::{
    host::{Key, RecordedEnd},
    ids::Generation,
};
use holdfast_common::{StorageError, files};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

const FILE: &str = "ended.json";
const FORMAT: u32 = 1;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Stored {
    format: u32,
    /// The highest generation that ended, by `WORKLOAD.INDEX`.
    ended: BTreeMap<String, Generation>,
    /// Those of them that are completed runs of jobs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    completed: BTreeMap<String, Generation>,
}

/// Cheap to clone; all clones share one state.
#[derive(Clone)]
pub struct EndedGenerations {
    path: PathBuf,
    known: Arc<Mutex<Stored>>,
}

fn key(workload: &str, index: u32) -> String {
    format!("{workload}.{index}")
}

impl EndedGenerations {
    /// Reads the entries of earlier agents. Blocks on the disk.
    pub fn open(guards_dir: &Path) -> Result<Self, StorageError> {
        let path = guards_dir.join(FILE);
        let stored = match files::read_if_there(&path)? {
            None => Stored::default(),
            Some(bytes) => serde_json::from_slice::<Stored>(&bytes)
                .map_err(|error| StorageError::damaged(&path, error.to_string()))?,
        };
        if stored.format > FORMAT {
            return Err(StorageError::TooNew { path, found: stored.format, known: FORMAT });
        }
        Ok(Self { path, known: Arc::new(Mutex::new(Stored { format: FORMAT, ..stored })) })
    }

    #[must_use]
    pub fn all(&self) -> BTreeMap<Key, RecordedEnd> {
        let known = self.known.lock().expect("no holder of this lock panics");
        let entry = |(slot, generation): (&String, &Generation)| {
            let (workload, index) = slot.rsplit_once('.')?;
            let end = RecordedEnd {
                generation: *generation,
                is_completed: known.completed.get(slot) == Some(generation),
            };
            Some(((workload.to_owned(), index.parse().ok()?), end))
        };
        known.ended.iter().filter_map(entry).collect()
    }

    /// Records that a generation ended. Returns after the fsync; only then may the end be reported.
    pub async fn note(
        &self,
        workload: &str,
        index: u32,
        generation: Generation,
        is_completed: bool,
    ) -> Result<(), StorageError> {
        let stored = {
            let mut known = self.known.lock().expect("no holder of this lock panics");
            let highest = known.ended.entry(key(workload, index)).or_default();
            if *highest >= generation {
                return Ok(());
            }
            *highest = generation;
            known.completed.extend(is_completed.then(|| (key(workload, index), generation)));
            known.clone()
        };
        self.save(stored).await
    }

    /// Removes the entry of a reported end, once no placement in the ledger names this generation any more. The removal
    /// reaches the disk with the next `note`.
    pub fn remove(&self, workload: &str, index: u32, generation: Generation) {
        let mut known = self.known.lock().expect("no holder of this lock panics");
        if known.ended.get(&key(workload, index)) == Some(&generation) {
            known.ended.remove(&key(workload, index));
            known.completed.remove(&key(workload, index));
        }
    }

    async fn save(&self, stored: Stored) -> Result<(), StorageError> {
        let path = self.path.clone();
        let saving = tokio::task::spawn_blocking(move || {
            let text = serde_json::to_vec(&stored).expect("strings and numbers can always be serialized");
            files::replace(&path, &[&text])
        });
        saving.await.expect("saving a file doesn't panic")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only(workload: &str, index: u32, generation: u64) -> BTreeMap<Key, RecordedEnd> {
        [(
            (workload.to_owned(), index),
            RecordedEnd { generation: Generation(generation), is_completed: false },
        )]
        .into()
    }

    #[tokio::test]
    async fn an_end_is_known_to_the_next_agent_until_the_ledger_has_it() {
        let dir = tempfile::tempdir().unwrap();
        let ended = EndedGenerations::open(dir.path()).unwrap();
        ended.note("db", 0, Generation(7), false).await.unwrap();
        ended.note("db", 0, Generation(5), false).await.unwrap();
        let next = EndedGenerations::open(dir.path()).unwrap();
        assert_eq!(next.all(), only("db", 0, 7));
        next.remove("db", 0, Generation(7));
        next.note("web.data", 2, Generation(9), false).await.unwrap();
        let last = EndedGenerations::open(dir.path()).unwrap();
        assert_eq!(last.all(), only("web.data", 2, 9));
    }

    #[test]
    fn a_damaged_file_is_an_error_that_names_it() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(FILE), b"{").unwrap();
        let Err(error) = EndedGenerations::open(dir.path()) else { panic!("damage must be refused") };
        assert!(error.to_string().contains(FILE), "{error}");
    }
}

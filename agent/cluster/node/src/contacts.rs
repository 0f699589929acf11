//! The addresses of other members, for the next start of this agent.
//!
//! The cluster may have been recovered without this node while it was away. The seeds in its file may all have been lost,
//! too, and know nothing of that, so the agent asks other members as well (`duplicate_identity`).

use crate::snapshot::{ClusterSnapshot, LiveState};
use cluster_core::ids::NodeId;
use holdfast_common::{StorageError, files};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;

const FILE: &str = "contacts.json";
const FORMAT: u32 = 1;
const CONTACTS_MAX: usize = 24;
const FIRST_SAVE_AFTER: Duration = Duration::from_secs(5);
const SAVE_EVERY: Duration = Duration::from_secs(30);

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    addresses: BTreeSet<String>,
}

/// The addresses that were saved last. Without a readable file there are none: the seeds are asked in any case.
#[must_use]
pub fn load(data_dir: &Path) -> BTreeSet<String> {
    let read = files::read_if_there(&data_dir.join(FILE)).ok().flatten();
    let stored = read.and_then(|bytes| serde_json::from_slice::<Stored>(&bytes).ok());
    stored.filter(|stored| stored.format == FORMAT).map(|stored| stored.addresses).unwrap_or_default()
}

pub fn save(data_dir: &Path, addresses: BTreeSet<String>) -> Result<(), StorageError> {
    let text = serde_json::to_vec(&Stored { format: FORMAT, addresses }).expect("strings always become JSON");
    files::replace(&data_dir.join(FILE), &[&text])
}

/// Saves the addresses of living members whenever they have changed. Runs until the agent ends.
pub async fn keep(data_dir: PathBuf, me: NodeId, live: watch::Receiver<Arc<ClusterSnapshot>>) {
    let mut saved = BTreeSet::new();
    let mut pause = FIRST_SAVE_AFTER;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, SAVE_EVERY)).await;
        let addresses = living(me, &live.borrow());
        if addresses.is_empty() || addresses == saved {
            continue;
        }
        let (data_dir, new) = (data_dir.clone(), addresses.clone());
        let written = tokio::task::spawn_blocking(move || save(&data_dir, new));
        match written.await {
            Ok(Ok(())) => saved = addresses,
            Ok(Err(error)) => tracing::debug!(%error, "the addresses of other members can't be saved"),
            Err(_) => {}
        }
    }
}

/// Voters are among them first: a recovery needs one of them, or a node that they feed.
fn living(me: NodeId, live: &ClusterSnapshot) -> BTreeSet<String> {
    let mut others: Vec<_> =
        live.members.values().filter(|m| m.node != me && m.state == LiveState::Alive).collect();
    others.sort_by_key(|member| !live.voters.contains_key(&member.node));
    others.into_iter().take(CONTACTS_MAX).map(|member| member.address.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_or_newer_file_counts_as_none() {
        let directory = tempfile::tempdir().unwrap();
        assert!(load(directory.path()).is_empty());
        let write = |text: &str| std::fs::write(directory.path().join(FILE), text).unwrap();
        write(r#"{"format":1,"addresses":["10.0.0.1:7400"]}"#);
        assert_eq!(load(directory.path()), BTreeSet::from(["10.0.0.1:7400".to_owned()]));
        for text in ["{", r#"{"format":2,"addresses":["10.0.0.1:7400"]}"#] {
            write(text);
            assert!(load(directory.path()).is_empty());
        }
    }
}

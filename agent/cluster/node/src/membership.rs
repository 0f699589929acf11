//! Stores which cluster this agent belongs to and what it pledged. One lock orders all changes, and a change takes
//! effect only once it is on disk.

use crate::node_file::{NodeFile, StoredIdentity};
use cluster_core::{
    founding::Pledge,
    ids::{ClusterId, Incarnation, SetId},
};
use holdfast_common::StorageError;
use std::sync::Arc;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

/// Cheap to clone; all clones share one state.
#[derive(Clone)]
pub struct ClusterMembership {
    stored: Arc<Mutex<Stored>>,
    cluster: Arc<watch::Sender<Option<ClusterId>>>,
}

struct Stored {
    identity: StoredIdentity,
    /// `None` if the agent runs in memory.
    file: Option<NodeFile>,
    was_pledged: bool,
    cluster: Arc<watch::Sender<Option<ClusterId>>>,
}

impl ClusterMembership {
    #[must_use]
    pub fn new(identity: StoredIdentity, file: Option<NodeFile>) -> Self {
        let cluster = Arc::new(watch::Sender::new(identity.cluster_id));
        let stored = Stored { identity, file, was_pledged: false, cluster: cluster.clone() };
        Self { stored: Arc::new(Mutex::new(stored)), cluster }
    }

    async fn stored(&self) -> OwnedMutexGuard<Stored> {
        self.stored.clone().lock_owned().await
    }

    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        *self.cluster.borrow()
    }

    /// Joins a cluster that other agents founded. This is permanent. The same write removes a pledge to another
    /// founding, so that this agent doesn't found a second cluster after a restart. Returns false if this node belongs
    /// to another cluster.
    pub async fn adopt(&self, cluster: ClusterId) -> Result<bool, StorageError> {
        let mut stored = self.stored().await;
        if let Some(mine) = stored.identity.cluster_id {
            return Ok(mine == cluster);
        }
        stored.was_pledged = stored.identity.pledge.is_some();
        change(stored, |i| {
            i.cluster_id = Some(cluster);
            i.pledge = None;
        })
        .await?;
        Ok(true)
    }

    /// Stores the id of the cluster that this node founds from `set`, and returns it. An id that an earlier attempt
    /// stored stays. The pledge stays until the founding is complete. Returns `None` if this node isn't pledged to
    /// `set` any more, because it has joined another founding.
    pub async fn found(&self, cluster: ClusterId, set: SetId) -> Result<Option<ClusterId>, StorageError> {
        let stored = self.stored().await;
        if stored.identity.pledge.as_ref().is_none_or(|p| p.set != set) {
            return Ok(None);
        }
        let stored = change(stored, |i| _ = i.cluster_id.get_or_insert(cluster)).await?;
        Ok(stored.identity.cluster_id)
    }

    /// Whether this process was pledged to a founding when it joined.
    pub async fn was_pledged(&self) -> bool {
        self.stored.lock().await.was_pledged
    }

    pub async fn pledge(&self, pledge: Option<Pledge>) -> Result<(), StorageError> {
        change(self.stored().await, |i| i.pledge = pledge).await.map(drop)
    }

    pub async fn pledged(&self) -> Option<Pledge> {
        self.stored.lock().await.identity.pledge.clone()
    }

    /// Records that this node has a Raft log. If the log is missing later, the node must not start as if it had never
    /// voted.
    pub async fn has_log(&self) -> Result<(), StorageError> {
        change(self.stored().await, |i| i.has_log = true).await.map(drop)
    }

    /// Records the highest incarnation used, so that the next process of this node starts above it.
    pub async fn incarnation(&self, incarnation: Incarnation) -> Result<(), StorageError> {
        change(self.stored().await, |i| i.incarnation = i.incarnation.max(incarnation.0)).await.map(drop)
    }
}

/// Applies a change once it is on disk. If the caller is cancelled meanwhile, the write still completes, and holds the
/// lock until then.
async fn change(
    mut stored: OwnedMutexGuard<Stored>,
    change: impl FnOnce(&mut StoredIdentity),
) -> Result<OwnedMutexGuard<Stored>, StorageError> {
    let mut next = stored.identity.clone();
    change(&mut next);
    if next == stored.identity {
        return Ok(stored);
    }
    let write = move || {
        if let Some(file) = &stored.file {
            file.save(&next)?;
        }
        stored
            .cluster
            .send_if_modified(|known| core::mem::replace(known, next.cluster_id) != next.cluster_id);
        stored.identity = next;
        Ok(stored)
    };
    tokio::task::spawn_blocking(write).await.expect("saving a file doesn't panic")
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::NodeId;
    use std::collections::BTreeMap;

    fn pledged() -> ClusterMembership {
        let pledge = Pledge { set: SetId(7), founder: NodeId(1), members: BTreeMap::new() };
        let identity = StoredIdentity {
            node: NodeId(1),
            name: "n1".into(),
            cluster: "shop".into(),
            cluster_id: None,
            pledge: Some(pledge),
            incarnation: 1,
            has_log: false,
            created_at_ms: 0,
        };
        ClusterMembership::new(identity, None)
    }

    #[tokio::test]
    async fn a_founder_that_joined_another_founding_meanwhile_founds_nothing() {
        let membership = pledged();
        assert!(membership.adopt(ClusterId(9)).await.unwrap());
        assert_eq!(membership.found(ClusterId(5), SetId(7)).await.unwrap(), None);
        assert_eq!(membership.cluster(), Some(ClusterId(9)));
    }

    #[tokio::test]
    async fn a_second_attempt_keeps_the_cluster_id_of_the_first() {
        let membership = pledged();
        assert_eq!(membership.found(ClusterId(5), SetId(7)).await.unwrap(), Some(ClusterId(5)));
        assert_eq!(membership.found(ClusterId(6), SetId(7)).await.unwrap(), Some(ClusterId(5)));
        assert_eq!(
            membership.found(ClusterId(6), SetId(8)).await.unwrap(),
            None,
            "that set isn't pledged to"
        );
    }

    /// A call is dropped wherever it waits if its caller is cancelled.
    #[tokio::test]
    async fn a_change_whose_caller_is_cancelled_completes_before_the_next_one() {
        let directory = tempfile::tempdir().unwrap();
        let identity = pledged().stored().await.identity.clone();
        let membership = ClusterMembership::new(identity, Some(NodeFile::new(directory.path())));
        for set in 0..100 {
            let pledge = Pledge { set: SetId(set), founder: NodeId(1), members: BTreeMap::new() };
            let given_up = tokio::time::timeout(std::time::Duration::ZERO, membership.pledge(Some(pledge)));
            let _given_up = given_up.await;
            membership.incarnation(Incarnation(set + 2)).await.unwrap();
            assert_eq!(membership.pledged().await.map(|p| p.set), Some(SetId(set)));
        }
    }
}

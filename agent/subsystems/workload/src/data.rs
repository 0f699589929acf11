//! What the ledger knows about the data of instances, as the commands `holdfast data …` need it.

use cluster_core::{
    ids::{Generation, NodeId},
    ledger::{Driver, Ledger, NodeState, Slot, Workload, WorkloadSpec},
};
use holdfast_backup::{Known, KnownSnapshot, Settings};
use holdfast_node::Identity;
use std::{collections::BTreeSet, path::Path};

/// The node that works on the data.
#[derive(Clone, Copy, Debug)]
pub struct Here<'a> {
    pub node: NodeId,
    pub name: &'a str,
    pub data_dir: &'a Path,
}

impl<'a> From<&'a Identity> for Here<'a> {
    fn from(identity: &'a Identity) -> Self {
        Self { node: identity.node, name: &identity.name, data_dir: &identity.data_dir }
    }
}

/// The settings for the data of an instance that runs by `spec`. `None` if it has no data.
#[must_use]
pub fn settings(
    ledger: &Ledger,
    workload: &Workload,
    spec: &WorkloadSpec,
    index: u32,
    generation: Generation,
    here: Here<'_>,
) -> Option<Settings> {
    let data = spec.data.as_ref()?;
    let backup = &data.backup;
    let slot = workload.slots.get(&index);
    Some(Settings {
        workload: spec.name.clone(),
        index,
        cluster: ledger.cluster.as_ref().map(|cluster| cluster.id).unwrap_or_default(),
        generation,
        node: here.name.to_owned(),
        path: data.path.clone(),
        repository: backup.to.clone(),
        password: backup.password.clone(),
        keep: backup.keep,
        keep_hourly: backup.keep_longer.hourly,
        keep_daily: backup.keep_longer.daily,
        keep_weekly: backup.keep_longer.weekly,
        before: backup.before.clone(),
        after: backup.after.clone(),
        user: spec.exec.user.clone(),
        // Those of a container are inside of it.
        group: spec.exec.group.clone().filter(|_| spec.driver == Driver::Exec),
        working_dir: spec.exec.working_dir.clone().filter(|_| spec.driver == Driver::Exec),
        env: spec.exec.env.clone(),
        former_clusters: former_clusters(ledger),
        former_stores: slot.map(|slot| former_stores(slot, &backup.to)).unwrap_or_default(),
        lost_hosts: lost_hosts(ledger, here.node),
        left: slot.map(|slot| slot.left.iter().map(|left| left.generation).collect()).unwrap_or_default(),
        discarded: slot.map(|slot| slot.discarded.clone()).unwrap_or_default(),
        after_crash: false,
        stop_file: None,
        state_dir: Some(here.data_dir.join("data")),
        known: slot
            .filter(|_| ledger.has_level(3))
            .map(|slot| known(ledger, slot, data.may_lose_ms(), &data.path, here)),
    })
}

/// The ids under which snapshots of this cluster's data may be written, beside the present one.
#[must_use]
pub fn former_clusters(ledger: &Ledger) -> Vec<cluster_core::ids::ClusterId> {
    let recovered = ledger.past_recoveries.iter().map(|past| past.replaced);
    let mut ids: Vec<_> = ledger.former_ids.iter().copied().chain(recovered).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

fn former_stores(slot: &Slot, present: &str) -> Vec<String> {
    let stores =
        slot.backup.iter().map(|backup| &backup.store).chain(slot.left.iter().map(|left| &left.store));
    let former: BTreeSet<_> =
        stores.filter(|store| !store.is_empty() && *store != present).cloned().collect();
    former.into_iter().collect()
}

/// The names of the dead nodes, whose locks in a store may be removed.
#[must_use]
pub fn lost_hosts(ledger: &Ledger, me: NodeId) -> Vec<String> {
    let lost = ledger.nodes.iter().filter(|(id, node)| **id != me && node.state == NodeState::Dead);
    lost.map(|(_, node)| node.profile.name.clone()).collect()
}

fn known(ledger: &Ledger, slot: &Slot, may_lose_ms: u64, path: &str, here: Here<'_>) -> Known {
    let newest = slot.backup.as_ref().and_then(|backup| {
        let snapshot = backup.newest.as_ref()?;
        let (id, taken_at) = (snapshot.id.clone(), snapshot.taken_at);
        Some(KnownSnapshot { id, taken_at, store: backup.store.clone() })
    });
    let data = slot.data.as_ref();
    // Voters that were lost before a recovery may have moved the instance later. Only the store knows.
    let is_sure = |generation: Generation| generation >= Generation::floor(ledger.recoveries);
    let is_here = data.filter(|data| data.node == here.node && data.path == path && is_sure(data.generation));
    let saved_at = newest.as_ref().map(|newest| newest.taken_at);
    let last_sign = data.and_then(|data| if data.saved { saved_at } else { data.until });
    Known {
        here: is_here.map(|data| data.generation),
        newest,
        last_failed: slot.backup.as_ref().is_some_and(|backup| backup.error.is_some()),
        last_sign,
        may_lose_ms,
        accept_loss: slot.loss_accepted.is_some_and(|accepted| accepted.any_data),
    }
}

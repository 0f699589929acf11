//! What the ledger knows about the data of instances, as the commands `holdfast data …` need it.

use cluster_core::{
    database::{Database, volume::Volume},
    ids::{Generation, NodeId},
    ledger::{BackupSpec, BackupStatus, DATABASE_PORT, Ledger, NodeState, Slot, Workload, WorkloadSpec},
};
use holdfast_backup::{DatabaseFiles, Known, KnownSnapshot, Settings};
use holdfast_database::protocol;
use holdfast_guard::sys::OWN_PROGRAM;
use holdfast_node::Identity;
use std::{collections::BTreeSet, path::Path};

const GUARDS: &str = "guards";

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
    let data = spec.storage.snapshots()?;
    let backup = &data.backup;
    let slot = workload.slots.get(&index);
    let volume = Volume::of_service(ledger, &spec.name);
    Some(Settings {
        index,
        generation,
        path: data.path.clone(),
        before: backup.before.clone(),
        after: backup.after.clone(),
        user: spec.exec.user.clone(),
        // Those of a container are inside of it.
        group: spec.exec.group.clone().filter(|_| spec.driver.capabilities().runs_host_command),
        working_dir: spec.exec.working_dir.clone().filter(|_| spec.driver.capabilities().runs_host_command),
        numeric_owners: spec.driver.capabilities().uses_containers,
        env: spec.exec.env.clone(),
        is_volume: spec.storage.has_volume(),
        is_unproven: volume.is_some_and(|volume| volume.copies.roles.is_unproven),
        has_served: volume.is_some_and(|volume| volume.has_served()),

        former_stores: slot.map(|slot| former_stores(slot, &backup.to)).unwrap_or_default(),

        left: slot.map(|slot| slot.left.iter().map(|left| left.generation).collect()).unwrap_or_default(),
        discarded: slot.map(|slot| slot.discarded.clone()).unwrap_or_default(),

        state_dir: Some(here.data_dir.join("data")),
        known: slot.map(|slot| known(ledger, slot, data.may_lose_ms(ledger.level), &data.path, here)),
        ..of_store(ledger, workload, backup, here)
    })
}

/// The settings for the snapshots of a database, which all of its servers share. `None` if it has none.
#[must_use]
pub fn of_database(database: &Database<'_>, here: Here<'_>) -> Option<Settings> {
    let (backup, status) = (database.backup()?, &database.roles.backup);
    let port = *database.workload.spec.ports.get(DATABASE_PORT)?;
    let server = protocol::Settings::of(
        database.name(),
        &database.spec_in_force()?,
        port,
        &here.data_dir.join(GUARDS),
    );
    let former = Some(status.store.clone()).filter(|store| !store.is_empty() && *store != backup.to);
    Some(Settings {
        generation: database.generation(),
        path: server.snapshot_dir().display().to_string(),
        stream: Some(vec![OWN_PROGRAM.to_owned(), protocol::STREAM_COMMAND.to_owned()]),
        database: Some(DatabaseFiles {
            owner: protocol::DOWNLOAD_OWNER.to_owned(),
            excluded: protocol::NOT_RESTORED.map(str::to_owned).into(),
        }),
        is_dump: true,
        env: [(protocol::VARIABLE.to_owned(), serde_json::to_string(&server).ok()?)].into(),
        former_stores: former.into_iter().collect(),
        known: Some(Known {
            newest: newest(status),
            last_failed: status.error.is_some(),
            ..Known::default()
        }),
        ..of_store(database.ledger, database.workload, backup, here)
    })
}

/// `backup` may be that of an earlier version, whose password and retention no longer apply.
fn of_store(ledger: &Ledger, workload: &Workload, backup: &BackupSpec, here: Here<'_>) -> Settings {
    let present = workload.spec.storage.backup().filter(|present| present.to == backup.to);
    Settings {
        workload: workload.spec.name.clone(),
        cluster: ledger.cluster.as_ref().map(|cluster| cluster.id).unwrap_or_default(),
        node: here.name.to_owned(),
        former_clusters: former_clusters(ledger),
        lost_hosts: lost_hosts(ledger, here.node),
        ..Settings::of_repository(present.unwrap_or(backup), workload.former_password.as_deref())
    }
}

/// The settings for the ledger's own backups, of the directory `path`. `None` if there are none.
#[must_use]
pub fn of_ledger(ledger: &Ledger, path: String, here: Here<'_>) -> Option<Settings> {
    let (backup, cluster) = (ledger.backup.as_ref()?, ledger.cluster.as_ref()?);
    let repository = Settings::of_repository(&backup.spec, backup.former_password.as_ref());
    let newest =
        newest(&backup.status).map(|newest| KnownSnapshot { store: backup.spec.to.clone(), ..newest });
    Some(Settings {
        former_clusters: former_clusters(ledger),
        lost_hosts: lost_hosts(ledger, here.node),
        known: Some(Known { newest, ..Known::default() }),
        ..Settings::of_ledger(&cluster.name, cluster.id, repository, path, here.name.to_owned())
    })
}

fn newest(backup: &BackupStatus) -> Option<KnownSnapshot> {
    let snapshot = backup.newest.as_ref()?;
    Some(KnownSnapshot { id: snapshot.id.clone(), taken_at: snapshot.taken_at, store: backup.store.clone() })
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
    let newest = slot.backup.as_ref().and_then(newest);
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

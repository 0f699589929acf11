//! Snapshots of workloads' data. The node that runs the instance, or ran it last, reads the list from the repository.

use crate::{
    errors,
    logs::{last_on, placed_on},
    request::{
        call::{Call, MAX_HOPS},
        leader::Api,
    },
    view::backup,
};
use cluster_core::{
    database::Database,
    ids::{Generation, NodeId},
    ledger::{Ledger, LeftData},
    text::Text,
};
use holdfast_backup::{Settings, Snapshot};
use holdfast_proto::v1;
use holdfast_workload::{
    backups,
    data::{self, Here},
};
use std::path::Path;
use tokio::time;
use tonic::{Code, Status, transport::Channel};

pub async fn list(
    api: &Api,
    call: Call,
    request: v1::ListBackupsRequest,
) -> Result<v1::ListBackupsResponse, Status> {
    let v1::ListBackupsRequest { name, index } = request;
    if api.backend.read(|ledger| super::archives::has_only_archive(ledger, &name)) {
        return Ok(v1::ListBackupsResponse::default());
    }
    if let Some(channel) = channel_to(api, &call, writer(api, &name, index)?)? {
        let request = call.forward_request(v1::ListBackupsRequest { name, index });
        return super::at(channel).list_backups(request).await.map(tonic::Response::into_inner);
    }
    let found = api.backend.read(|ledger| settings(ledger, &name, index, Here::from(&api.backend.identity)));
    let settings = found.ok_or_else(|| {
        let text = match api.backend.read(|ledger| Database::named(ledger, &name).is_some()) {
            true => format!("{name} has no snapshots: its file has no section postgresql.backup, and no postgresql.archive"),
            false => format!("workload {name} has no data: its file has no section data"),
        };
        errors::status(Code::FailedPrecondition, "NO_DATA", text)
    })?;
    let unreadable = |why: &str| {
        let text = format!("{} can't read the snapshots of {name}: {why}", api.backend.identity.name);
        errors::status(Code::Unavailable, "BACKUPS_UNREADABLE", text)
    };
    let read = time::timeout(call.remaining(), read_store(&api.backend.exe, settings)).await;
    let all = read
        .map_err(|_| unreadable("the store takes too long to answer"))?
        .map_err(|why| unreadable(&why))?;
    let shown = |found: Snapshot| v1::Backup {
        former_ids: found.former_ids.clone(),
        ..backup(&name, index, &backups::of_ledger(found))
    };
    Ok(v1::ListBackupsResponse { backups: all.into_iter().map(shown).collect() })
}

/// The node that writes the snapshots of this instance, or has written the last ones.
pub fn writer(api: &Api, name: &str, index: u32) -> Result<Option<NodeId>, Status> {
    let of_database =
        api.backend.read(|ledger| Database::named(ledger, name).map(|database| database.restoring_server()));
    let node = of_database.map_or_else(|| placed_on(api, name, index), Ok)?;
    Ok(node.or_else(|| api.backend.read(|ledger| last_on(ledger, name, index))))
}

/// `None`: this agent handles the request itself.
pub fn channel_to(api: &Api, call: &Call, node: Option<NodeId>) -> Result<Option<Channel>, Status> {
    let other = node.filter(|node| *node != api.backend.identity.node && call.hops < MAX_HOPS);
    let address = other.and_then(|node| api.live().address_of(node, &api.backend.ledger));
    address.map(|address| api.channel(&address)).transpose()
}

/// `None` if the workload has no snapshots.
pub fn settings(ledger: &Ledger, name: &str, index: u32, here: Here<'_>) -> Option<Settings> {
    let workload = ledger.workloads.get(name)?;
    let of_database = Database::of(ledger, workload).and_then(|database| data::of_database(&database, here));
    of_database.or_else(|| data::settings(ledger, workload, &workload.spec, index, Generation(0), here))
}

/// The snapshots in the workload's store. If it has none, those in the store that has the newest one.
async fn read_store(exe: &Path, settings: Settings) -> Result<Vec<Snapshot>, Text> {
    let all = backups::list_in_detail(exe, &settings).await?;
    let newest = settings.known.as_ref().and_then(|known| known.newest.clone());
    match newest.filter(|newest| all.is_empty() && !newest.store.is_empty()) {
        None => Ok(all),
        Some(newest) if newest.store == settings.repository => Err(backups::lacks(&settings, &newest).into()),
        Some(newest) => {
            backups::list_in_detail(exe, &Settings { repository: newest.store, ..settings }).await
        }
    }
}

/// The data that was left behind with this id, which may be shortened.
///
/// # Errors
/// There is none.
pub fn left<'l>(ledger: &'l Ledger, name: &str, index: u32, id: &str) -> Result<&'l LeftData, Status> {
    let slot = ledger.slot(name, index);
    let is_it = |left: &&LeftData| {
        let snapshot = left.snapshot.as_ref().is_some_and(|snapshot| snapshot.id == id);
        !id.is_empty() && (snapshot || left.id() == id)
    };
    slot.and_then(|slot| slot.left.iter().find(is_it)).ok_or_else(|| {
        let text =
            format!("{name} has left no data with the id {id} behind: see `holdfast backup left {name}`");
        errors::status(Code::NotFound, "DATA_NOT_FOUND", text)
    })
}

/// Finds the snapshot that an operator wants to restore, before anything is stopped for it.
///
/// # Errors
/// The instance has no such snapshot, or the store can't be read.
pub async fn find(api: &Api, call: &Call, name: &str, index: u32, id: &str) -> Result<String, Status> {
    let kept = api.backend.read(|ledger| left(ledger, name, index, id).cloned());
    if let Ok(kept) = kept {
        return kept.snapshot.map(|snapshot| snapshot.id).ok_or_else(|| {
            let (node, why) = (&kept.node_name, kept.error.map(|why| format!(": {why}")).unwrap_or_default());
            let text =
                format!("this data isn't saved yet{why}; it is on {node}, whose agent saves it when it can");
            errors::status(Code::FailedPrecondition, "NOT_SAVED", text)
        });
    }
    let request = v1::ListBackupsRequest { name: name.to_owned(), index };
    let listed = list(api, call.clone(), request).await?;
    let mut known = listed.backups.iter().flat_map(|backup| backup.former_ids.iter().chain([&backup.id]));
    if !id.is_empty() && known.any(|known| known.starts_with(id) || id.starts_with(known)) {
        return Ok(id.to_owned());
    }
    let text = format!("{name} has no snapshot {id}: `holdfast backup list {name}` shows what there is");
    Err(errors::status(Code::NotFound, "SNAPSHOT_NOT_FOUND", text))
}

/// Checks that the store answers, before an instance is stopped for a restore.
///
/// # Errors
/// The snapshots can't be read.
pub async fn check_readable(api: &Api, call: &Call, name: &str, index: u32) -> Result<(), Status> {
    let request = v1::ListBackupsRequest { name: name.to_owned(), index };
    list(api, call.clone(), request).await.map(drop)
}

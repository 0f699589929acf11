//! Restores the file of a saved ledger. Its content is written in several entries, since each has a limited size. If the
//! last one isn't written, nothing of it is in force, and the restore can be repeated.

use crate::{
    errors,
    request::{
        call::Call,
        change::part_of,
        leader::{Api, accepted},
    },
};
use cluster_core::{
    ledger::{Access, AccessRight, AccessRole, Body, Ledger, LinkKey, SavedContent, SavedOrigin},
    time::WallTime,
};
use holdfast_access::credential::Credential;
use holdfast_common::clock;
use holdfast_proto::v1;
use tonic::{Code, Status, Streaming};

/// A larger file is refused. The specifications in it have at most 64 MiB, and as much again for earlier versions.
const FILE_BYTES_MAX: usize = 1 << 30;
/// The size of the parts, far below that of the largest entry. Only a single large object makes a part larger.
const PART_BYTES: usize = holdfast_consensus::COMMAND_BYTES / 2;

/// What the ids of a restore are for, as [`part_of`] takes it.
const NUMBER: u64 = 0;
const BEGUN: u64 = 1;
const FINISHED: u64 = 2;
const CANCELLED: u64 = 3;
const FIRST_PART: u64 = 4;
/// How many admins an error names.
const ADMINS_NAMED: usize = 3;

/// A file's content, ready to be written.
struct Divided {
    origin: SavedOrigin,
    parts: Vec<SavedContent>,
    workloads: u32,
    has_links: bool,
    /// The permissions that hold after the restore.
    access: Access,
}

pub async fn restore(
    api: &Api,
    call: &Call,
    credential: Option<Credential>,
    pieces: Streaming<v1::RestoreLedgerRequest>,
) -> Result<v1::RestoreLedgerResponse, Status> {
    let (file, dry_run) = receive(pieces).await?;
    let now = clock::wall();
    let access = api.backend.read(|ledger| Access::clone(&ledger.access));
    let read = tokio::task::spawn_blocking(move || divide(&file, now, access)).await;
    let read = read.map_err(|error| errors::status(Code::Internal, "UNREADABLE_FILE", error.to_string()))?;
    let Divided { origin, parts, workloads, has_links, access } = read?;
    let answer = v1::RestoreLedgerResponse {
        cluster: api
            .backend
            .read(|ledger| ledger.cluster.as_ref().map(|c| c.name.clone()))
            .unwrap_or_default(),
        saved_cluster: origin.cluster.clone(),
        workloads,
        roles_enforced: access.enforced,
    };
    // The same for a repeated request, whose entries are then answered and not written again.
    let restore = part_of(call.request, NUMBER).0;
    let begun = Body::LedgerRestoreBegun { restore, origin };
    let finished = part_of(call.request, FINISHED);
    if let Some(reply) = api.backend.read(|ledger| ledger.reply_to(finished).cloned()) {
        return accepted(reply).map(|_| answer);
    }
    api.backend.read(|ledger| ledger.check_empty()).map_err(|e| errors::rejection(&e))?;
    if parts.iter().any(|part| part.access.is_some()) {
        let (nodes, was_enforced) = api.backend.read(|ledger| (ledger.nodes.clone(), ledger.access.enforced));
        let has_foreign_tls = api.backend.client_peers.tls().is_some_and(|tls| !tls.is_managed());
        if has_foreign_tls && access.enforced && !was_enforced {
            api.check_certificates().await?;
        }
        let after = Ledger { nodes, access: Box::new(access), ..Ledger::new() };
        if let Some((credential, role)) = credential.zip(call.sender.role) {
            check_caller(&call.sender.name, &credential, role, &after)?;
        }
    }
    if dry_run {
        return Ok(answer);
    }
    let link_key = has_links.then(|| LinkKey(rand::random()));
    if let Err(error) = write(api, call, begun, restore, parts, link_key).await {
        let cancelled = Body::LedgerRestoreCancelled { restore: Some(restore) };
        let left = match api.write_entry(call, part_of(call.request, CANCELLED), cancelled).await {
            Ok(_) => "the cluster is as it was",
            Err(_) => "nothing of it is in force; repeat the restore",
        };
        let reason = errors::reason(&error).unwrap_or_else(|| "RESTORE_INTERRUPTED".to_owned());
        let text = format!("the ledger wasn't restored: {}; {left}", error.message());
        return Err(errors::status(error.code(), &reason, text));
    }
    Ok(answer)
}

/// Checks that the caller is still an admin with the ledger `after` the restore.
fn check_caller(name: &str, credential: &Credential, role: AccessRole, after: &Ledger) -> Result<(), Status> {
    if credential.role(role, after, clock::wall()) == Some(AccessRole::Admin) {
        return Ok(());
    }
    let admin = AccessRight::Role(AccessRole::Admin);
    let admins = after.access.grants.iter().filter(|(_, right)| **right == admin);
    let admins: Vec<&str> = admins.map(|(name, _)| name.as_str()).take(ADMINS_NAMED).collect();
    let others = if admins.is_empty() { String::new() } else { format!(", or as {}", admins.join(" or ")) };
    let text = format!(
        "{name} would be no admin after the restore, because the saved cluster's roles apply then: restore the ledger as \
         root on a host of this cluster, without a certificate{others}"
    );
    Err(errors::status(Code::FailedPrecondition, "CALLER_LOCKED_OUT", text))
}

async fn write(
    api: &Api,
    call: &Call,
    begun: Body,
    restore: u64,
    parts: Vec<SavedContent>,
    link_key: Option<LinkKey>,
) -> Result<(), Status> {
    api.write_entry(call, part_of(call.request, BEGUN), begun).await?;
    let mut part = 0;
    for content in parts {
        let body = Body::LedgerRestorePart { restore, part, content: Box::new(content) };
        api.write_entry(call, part_of(call.request, FIRST_PART + u64::from(part)), body).await?;
        part += 1;
    }
    let finished = Body::LedgerRestoreFinished { restore, parts: part, link_key };
    api.write_entry(call, part_of(call.request, FINISHED), finished).await.map(drop)
}

async fn receive(mut pieces: Streaming<v1::RestoreLedgerRequest>) -> Result<(Vec<u8>, bool), Status> {
    let (mut file, mut dry_run) = (Vec::new(), false);
    while let Some(message) = pieces.message().await? {
        dry_run |= message.dry_run;
        if file.len() + message.piece.len() > FILE_BYTES_MAX {
            let text = format!("the file has more than {FILE_BYTES_MAX} bytes, so it is no saved ledger");
            return Err(errors::status(Code::ResourceExhausted, "FILE_TOO_LARGE", text));
        }
        file.extend_from_slice(&message.piece);
    }
    Ok((file, dry_run))
}

/// Blocks.
fn divide(file: &[u8], now: WallTime, mut access: Access) -> Result<Divided, Status> {
    let unreadable =
        |error| errors::invalid("UNREADABLE_FILE", format!("the file can't be restored: {error}"));
    let saved = holdfast_ledger_file::decode(file).map_err(unreadable)?;
    let (origin, mut content) = saved.ledger.into_saved(saved.saved_at, now);
    let listed = content.workloads.values().filter(|workload| !workload.spec.is_volume());
    let workloads = u32::try_from(listed.count()).unwrap_or(u32::MAX);
    let has_links = content.alerting.as_ref().is_some_and(|alerting| alerting.ack_url.is_some());
    if let Some(saved) = &content.access {
        let before = access.clone();
        access.restore(saved);
        if access == before {
            // The permissions stay as they are, so the caller can't be locked out.
            content.access = None;
        }
    }
    let parts = holdfast_ledger_file::divide(content, PART_BYTES);
    Ok(Divided { origin, parts, workloads, has_links, access })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_caller_who_stays_an_admin_may_restore() {
        let admin = AccessRole::Admin;
        let grants = [("anna".to_owned(), AccessRight::Role(admin))].into();
        let access = Box::new(Access { enforced: true, grants, ..Access::default() });
        let after = Ledger { access, ..Ledger::new() };
        let foreign = |name: &str| {
            let (names, expires_at) = (vec![name.to_owned()], WallTime(u64::MAX));
            let certificate = holdfast_transport::certificate::ClientCertificate {
                names,
                expires_at,
                ..Default::default()
            };
            Credential::Certificate(certificate.into())
        };
        assert!(check_caller("anna", &foreign("anna"), admin, &after).is_ok());
        assert!(check_caller("root", &Credential::Host, admin, &after).is_ok());
        let refused = check_caller("guest", &foreign("guest"), admin, &after).unwrap_err();
        assert!(
            refused.message().contains("as root") && refused.message().ends_with("or as anna"),
            "{refused}"
        );
    }
}

//! Backups, restores and changes of a database that has an archive.

use crate::errors;
use cluster_core::{
    database::Database,
    ledger::{ArchiveOrder, Body, Ledger, RestorePoint, RoleChange, SPANS_MAX, WorkloadSpec},
    text::catalogue::databases,
    time::{WallTime, date_and_time},
};
use holdfast_config::convert::FromWire as _;
use holdfast_proto::v1;
use tonic::{Code, Status};

fn ordered(name: &str, order: ArchiveOrder) -> Body {
    Body::RoleChanged { name: name.to_owned(), change: RoleChange::ArchiveOrdered(order) }
}

/// Whether it is a database whose only backup is its archive.
pub fn has_only_archive(ledger: &Ledger, name: &str) -> bool {
    Database::named(ledger, name)
        .is_some_and(|database| database.archive().is_some() && database.backup().is_none())
}

/// The archive has the commits since the newest snapshot, and no server may have them.
fn is_down_with_archive(ledger: &Ledger, name: &str) -> bool {
    Database::named(ledger, name).is_some_and(|database| {
        database.archive().is_some() && database.leading().is_none() && !database.workload.stopped
    })
}

/// A repository is encrypted from its beginning, or never. A change that repairs a failing archive passes.
pub fn check_encryption(ledger: &Ledger, spec: &WorkloadSpec) -> Result<(), Status> {
    let changes_it = || {
        let known = Database::named(ledger, &spec.name)?;
        let (old, new) = (known.archive()?, spec.storage.archive()?);
        let works = known.archive_content().is_some() && known.archive_problem().is_none();
        Some(works && old.to == new.to && old.password.is_some() != new.password.is_some())
    };
    if changes_it() != Some(true) {
        return Ok(());
    }
    let text = format!(
        "workload {}: the `password` of an archive can't be added or removed; apply that together with a new `to`",
        spec.name
    );
    Err(errors::invalid("INVALID", text))
}

/// `None` if the workload has no archive.
pub fn backup_order(ledger: &Ledger, name: &str, starts_over: bool) -> Option<Body> {
    Database::named(ledger, name)?.archive()?;
    Some(ordered(name, ArchiveOrder::Backup { starts_over }))
}

/// `None` if the request is for a snapshot.
pub fn restore_order(
    ledger: &Ledger,
    request: &v1::RestoreWorkloadRequest,
    now: WallTime,
) -> Result<Option<Body>, Status> {
    let name = &request.name;
    let point = match (&request.point, &request.snapshot) {
        (Some(_), Some(_)) => return Err(errors::invalid("INVALID", "name a time or a snapshot, not both")),
        (Some(v1::ArchivePoint { at: Some(at), .. }), None) => RestorePoint::At(
            WallTime::from_wire(at).map_err(|error| errors::invalid("INVALID", error.to_string()))?,
        ),
        (Some(point), None) if point.accept_loss => RestorePoint::BeforeGap,
        (Some(_), None) => RestorePoint::Latest,
        (None, None) if has_only_archive(ledger, name) || is_down_with_archive(ledger, name) => {
            RestorePoint::Latest
        }
        (None, _) => return Ok(None),
    };
    let database = Database::named(ledger, name).filter(|database| database.archive().is_some());
    if let Some(time) = point.time() {
        database.iter().try_for_each(|database| check_time(database, time, now))?;
    }
    if database.is_none() && ledger.workloads.contains_key(name) {
        return Err(errors::status(
            Code::FailedPrecondition,
            "NO_ARCHIVE",
            databases::NO_ARCHIVE.with(&[name]),
        ));
    }
    Ok(Some(ordered(name, ArchiveOrder::Restore(point))))
}

/// Refuses what is known not to work. The server that restores finds out the rest, and changes nothing either.
fn check_time(database: &Database<'_>, time: WallTime, now: WallTime) -> Result<(), Status> {
    let (name, shown) = (database.name(), date_and_time(time));
    let refuse = |text: String| Err(errors::status(Code::FailedPrecondition, "NOT_RESTORABLE", text));
    if time > now {
        return refuse(format!("{shown} UTC is in the future; check the time zone"));
    }
    let Some(content) = database.archive_content() else { return Ok(()) };
    // Of many spans, the oldest aren't listed.
    let may_be_unlisted = content.spans.len() >= SPANS_MAX && content.spans[0].from > time;
    match content.spans.iter().rfind(|span| span.contains(time)) {
        Some(span) if Some(span.version) != database.version() => refuse(format!(
            "at {shown} UTC, {name} had PostgreSQL {}; restore that beside it, with --as NAME",
            span.version
        )),
        None if !may_be_unlisted => refuse(format!(
            "the archive of {name} doesn't cover {shown} UTC; see `holdfast backup list {name}`"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_config::workload::{message::from_wire, parse};
    use holdfast_node::testing::TestCluster;

    #[test]
    fn a_database_that_is_down_gets_its_archive_unless_a_snapshot_is_named() {
        let file = "[workload.db.postgresql]\nversion = 15\n\
                    backup = { to = '/mnt/a', password = 'none' }\narchive = { to = '/mnt/a', password = 'none' }";
        let specs = parse("db.toml", file).unwrap().iter().map(|spec| from_wire(spec).unwrap()).collect();
        let mut cluster = TestCluster::founded();
        cluster.play(Body::WorkloadsApplied { specs, if_version: None });
        let order = |snapshot: Option<&str>| {
            let (name, snapshot) = ("db".to_owned(), snapshot.map(str::to_owned));
            let request = v1::RestoreWorkloadRequest { name, snapshot, ..Default::default() };
            restore_order(&cluster.ledger, &request, WallTime(0)).unwrap()
        };
        assert_eq!(order(None), Some(ordered("db", ArchiveOrder::Restore(RestorePoint::Latest))));
        assert_eq!(order(Some("4f2a")), None);
    }
}

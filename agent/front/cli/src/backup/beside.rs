//! `holdfast backup restore --as`: applies a new database that begins with the archive of another one.

use crate::{
    client::CliClient,
    error::{CliError, failure},
    interruption,
    session::Session,
    text::{absolute, millis, or_dash},
};
use cluster_core::ledger::{COPY_SETTINGS, DATABASE_PORT};
use holdfast_proto::v1::{
    ApplyWorkloadsRequest, DatabaseOrigin, ListWorkloadsRequest, PlacementSpec, PostgresqlSpec, Workload,
    WorkloadSpec,
};
use prost_types::Timestamp;
use std::collections::BTreeSet;

/// Debian gives the ports after 5432 to further versions.
const FIRST_PORT: u32 = 5_440;

/// `at`: `None` for the end of the archive.
pub async fn restore(
    session: &Session,
    client: &CliClient,
    source: &Workload,
    (name, at): (&str, Option<Timestamp>),
    no_wait: bool,
) -> Result<(), CliError> {
    let all = client.list_workloads(ListWorkloadsRequest::default()).await?.workloads;
    if all.iter().any(|workload| workload.name == name) {
        return Err(failure!(Exists, "the workload {} exists; choose another name", or_dash(name)));
    }
    let ports = all
        .iter()
        .filter_map(|workload| workload.spec.as_ref())
        .flat_map(|spec| spec.ports.values().copied());
    let spec = copy_of(source, name, at, &ports.collect(), session.view.now_ms)?;
    let port = spec.ports[DATABASE_PORT];
    let request =
        ApplyWorkloadsRequest { specs: vec![spec], if_version: Some(0), ..ApplyWorkloadsRequest::default() };
    let shown = or_dash(name);
    interruption::announce(format!(
        "The restore into {shown} continues. To end it, run `holdfast workload delete {shown}`."
    ));
    client.apply_workloads(request).await?;
    let workload = loop {
        let workload = client.follow_workload(name).await?;
        let database = workload.database.clone().unwrap_or_default();
        if no_wait || database.primary.is_some() {
            break workload;
        }
        let is_unplaceable = database.servers.is_empty() && !workload.placement.is_empty();
        if is_unplaceable
            || workload.stopped
            || workload.deleted
            || database.servers.iter().any(|server| server.has_trouble)
        {
            let reasons =
                workload.placement.iter().map(|unplaced| format!("{}: {}", unplaced.node, unplaced.reason));
            let problems: Vec<String> =
                database.problems.last().cloned().into_iter().chain(reasons).collect();
            return Err(failure!(
                NotDone,
                "{}. It is tried again until you run `holdfast workload delete {shown}`",
                or_dash(&problems.join("; "))
            ));
        }
        tokio::time::sleep(super::POLL).await;
    };
    let state = at.as_ref().map_or("the end of its archive".to_owned(), absolute);
    session.answer(&workload, |workload| {
        let path = workload
            .spec
            .as_ref()
            .and_then(|spec| spec.postgresql.as_ref())
            .map(|spec| or_dash(&spec.path))
            .unwrap_or_default();
        let place = match workload.database.as_ref().and_then(|database| database.primary.as_ref()) {
            Some(node) => format!("runs on {}, port {port},", or_dash(node)),
            None => format!("will run on port {port}"),
        };
        format!(
            "{shown} {place} with the data of {} at {state}.\n{}\
             When you are done, run `holdfast workload delete {shown}`, and remove {path} on that host.\n",
            or_dash(&source.name),
            super::archive::restored(workload)
        )
    })
}

fn copy_of(
    source: &Workload,
    name: &str,
    at: Option<Timestamp>,
    used_ports: &BTreeSet<u32>,
    now_ms: i64,
) -> Result<WorkloadSpec, CliError> {
    let shown = or_dash(&source.name);
    let spec = source.spec.clone().unwrap_or_default();
    let database = spec.postgresql.unwrap_or_default();
    let Some((archive, state)) = database.archive.as_ref().zip(super::archive::of(source)) else {
        return Err(failure!(
            NotSetUp,
            "--as needs a continuous backup, and {shown} has no section postgresql.archive"
        ));
    };
    if let Some(at) = at.filter(|at| millis(at) > now_ms) {
        return Err(failure!(BadInput, "{} is in the future; check the time zone", absolute(&at)));
    }
    let ms = |time: Option<Timestamp>| time.as_ref().map(millis);
    let span = state.spans.iter().rfind(|span| {
        at.is_none() || (ms(span.from) <= ms(at) && (span.to.is_none() || ms(at) <= ms(span.to)))
    });
    let Some(span) = span else {
        return Err(failure!(
            NoBackup,
            "the archive of {shown} doesn't cover {}; see `holdfast backup list {shown}`",
            at.as_ref().map_or("any time".to_owned(), absolute)
        ));
    };
    // Right after an upgrade or its rollback, the newest span is still that of the other version.
    let is_present = at.is_none() && source.database.as_ref().is_some_and(|state| state.primary.is_some());
    let parent = database.path.rsplit_once('/').map_or("", |(parent, _)| parent);
    let port = (FIRST_PORT..)
        .find(|port| !used_ports.contains(port))
        .expect("there are more numbers than workloads");
    let mut settings = database.settings;
    settings.extend(COPY_SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let copy = PostgresqlSpec {
        version: if is_present { database.version } else { span.version },
        // A deleted copy of the same name has left its data, which must not pass for this restore.
        path: format!("{parent}/{name}-{}", now_ms / 1_000),
        origin: Some(DatabaseOrigin {
            workload: source.name.clone(),
            to: archive.to.clone(),
            password: archive.password.clone(),
            path: Some(database.path.clone()),
            at,
        }),
        users: database.users,
        allow: database.allow,
        tls: database.tls,
        logins: database.logins,
        settings,
        ..PostgresqlSpec::default()
    };
    Ok(WorkloadSpec {
        name: name.to_owned(),
        kind: spec.kind,
        replicas: 1,
        ports: [(DATABASE_PORT.to_owned(), port)].into(),
        recovery: spec.recovery,
        placement: Some(PlacementSpec { require: beside_servers(source), ..PlacementSpec::default() }),
        postgresql: Some(copy),
        ..WorkloadSpec::default()
    })
}

/// The condition for the hosts of the original, which have its present login rules and certificates.
fn beside_servers(source: &Workload) -> String {
    let servers = source.database.iter().flat_map(|database| &database.servers);
    servers.map(|server| format!("name == '{}'", server.node)).collect::<Vec<_>>().join(" || ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Archive, Database, RestorableSpan};

    #[test]
    fn a_copy_has_the_version_of_its_time_and_neither_the_address_nor_the_archive() {
        let file = "[workload.db]\naddress = '10.0.0.9'\n[workload.db.postgresql]\nversion = 17\narchive.to = '/mnt'\n";
        let spec = holdfast_config::workload::parse("db.toml", file).unwrap().pop();
        let at = |seconds| Some(Timestamp { seconds, nanos: 0 });
        let spans = vec![
            RestorableSpan { from: at(10), to: at(20), version: 15 },
            RestorableSpan { from: at(30), to: None, version: 17 },
        ];
        let database =
            Database { archive: Some(Archive { spans, ..Archive::default() }), ..Database::default() };
        let source = Workload { name: "db".into(), spec, database: Some(database), ..Workload::default() };
        let copy = |seconds| copy_of(&source, "old", at(seconds), &[FIRST_PORT].into(), 60_000);

        let spec = copy(15).unwrap();
        assert!(spec.addresses.is_empty() && spec.ports[DATABASE_PORT] == FIRST_PORT + 1);
        let database = spec.postgresql.unwrap();
        assert_eq!(
            (database.version, database.path.as_str(), database.archive),
            (15, "/var/lib/postgresql/17/old-60", None)
        );
        assert_eq!([5, 25, 40, 61].map(|seconds| copy(seconds).is_ok()), [false, false, true, false]);

        let mut upgraded = source.clone();
        let state = upgraded.database.as_mut().unwrap();
        state.primary = Some("n1".to_owned());
        state.archive.as_mut().unwrap().spans.pop();
        let latest = copy_of(&upgraded, "new", None, &BTreeSet::new(), 60_000).unwrap();
        assert_eq!(latest.postgresql.unwrap().version, 17);
    }
}

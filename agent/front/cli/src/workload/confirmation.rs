//! Waits until a second host has the writes of a volume or a database. Before that, the replication protects nothing.

use super::{database, wait::POLL};
use crate::{
    client::CliClient,
    error::{CliError, failure},
    text::or_dash,
};
use holdfast_proto::v1::{DatabaseLoss, DatabaseServer, ServerRole, Workload};
use std::time::{Duration, Instant};

/// How long no copy may make progress.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Eq)]
enum Replication {
    /// Also if no other host is meant to confirm.
    Works,
    /// A standby receives the data, which takes as long as it needs.
    Copies,
    Waits,
}

fn standbys(workload: &Workload) -> impl Iterator<Item = &DatabaseServer> {
    let servers = database::roles(workload).into_iter().flat_map(|roles| &roles.servers);
    servers.filter(|server| server.role() != ServerRole::Primary && !server.reserve)
}

fn replication(workload: &Workload) -> Replication {
    let database = workload.spec.as_ref().and_then(|spec| spec.postgresql.as_ref());
    let is_replicated = if database.is_some_and(|database| database.lose() == DatabaseLoss::Seconds) {
        standbys(workload).any(|server| server.role() == ServerRole::Standby)
    } else {
        database::roles(workload).is_some_and(|roles| roles.confirming.is_some())
    };
    let is_copying = |server: &DatabaseServer| {
        !server.has_trouble && (server.copied_percent.is_some() || server.role() == ServerRole::Rewinding)
    };
    if is_replicated || workload.stopped || standbys(workload).next().is_none() {
        Replication::Works
    } else if standbys(workload).any(is_copying) {
        Replication::Copies
    } else {
        Replication::Waits
    }
}

/// # Errors
/// No copy confirms, and none makes progress.
pub async fn wait(client: &CliClient, mut workload: Workload) -> Result<(), CliError> {
    let name = or_dash(&workload.name);
    let mut progressed_at = Instant::now();
    let mut has_told = false;
    loop {
        match replication(&workload) {
            Replication::Works => return Ok(()),
            Replication::Copies => {
                progressed_at = Instant::now();
                if !std::mem::replace(&mut has_told, true) {
                    eprintln!("{name} runs; waiting until a second host has its data");
                }
            }
            Replication::Waits if progressed_at.elapsed() < PATIENCE => {}
            Replication::Waits => break,
        }
        tokio::time::sleep(POLL).await;
        workload = client.follow_workload(&workload.name).await?;
    }
    let problems = database::roles(&workload).into_iter().flat_map(|roles| &roles.problems);
    let problems: String = problems.map(|problem| format!("\n{}", or_dash(problem))).collect();
    let ports =
        if workload.volume.is_some() { "data.port, or else 20000 to 32000" } else { "the database's port" };
    Err(failure!(
        Unconfirmed,
        "{name} runs, but no other host confirms its writes, so they are on one disk. Check that the standbys are up, and that \
         the firewalls let the hosts reach each other by TCP on {ports}; see `holdfast workload show {name}`.{problems}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Database, Volume};

    fn volume(confirming: Option<&str>, standby: Option<DatabaseServer>) -> Workload {
        let primary = DatabaseServer { role: ServerRole::Primary.into(), ..DatabaseServer::default() };
        let servers = standby.into_iter().chain([primary]).collect();
        let copies = Database { confirming: confirming.map(str::to_owned), servers, ..Database::default() };
        Workload { volume: Some(Volume { copies: Some(copies), ..Volume::default() }), ..Workload::default() }
    }

    #[test]
    fn a_standby_must_confirm_or_make_progress() {
        let waiting = DatabaseServer { role: ServerRole::Waiting.into(), ..DatabaseServer::default() };
        let copying = DatabaseServer { copied_percent: Some(3), ..waiting.clone() };
        assert_eq!(replication(&volume(None, Some(waiting.clone()))), Replication::Waits);
        assert_eq!(replication(&volume(None, Some(copying))), Replication::Copies);
        assert_eq!(replication(&volume(Some("n2"), Some(waiting))), Replication::Works);
        assert_eq!(replication(&volume(None, None)), Replication::Works, "a cluster of one host");
    }
}

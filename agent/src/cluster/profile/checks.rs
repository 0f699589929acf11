//! Checks whether this host can change its profile without harm to its workloads.

use cluster_core::{
    text::{Text, ToText as _, catalogue::profiles},
    timing::Timing,
};
use holdfast_process::Kill;
use holdfast_workload::supervisor::Supervisor;
use std::{io, path::Path, process::Command, time::Duration};

/// The time limit of `holdfast agent --check`.
const CHECK_WITHIN: Duration = Duration::from_secs(20);

pub async fn guards_can_change(supervisor: &Supervisor, target: &Timing) -> Result<(), Text> {
    let obstacle = supervisor.obstacle_to(target).await;
    obstacle.map_err(|error| profiles::GUARDS_UNKNOWN.with(&[&error]))?.map_or(Ok(()), Err)
}

/// Checks the installed program and the agent's settings. Both may have changed since this agent started.
pub async fn agent_can_restart(program: &Path) -> Result<(), Text> {
    let mut command = Command::new(program);
    command.args(std::env::args_os().skip(1)).arg("--check");
    let output = tokio::time::timeout(CHECK_WITHIN, holdfast_process::output(command, Kill::Process)).await;
    let reason = match output.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => Text::literal(String::from_utf8_lossy(&output.stderr).trim()),
        Err(error) => error.to_text(),
    };
    Err(profiles::NO_RESTART.with(&[&reason]))
}

//! Stops the agent before the units that its workloads need when the host shuts down.
//!
//! systemd stops units in parallel, unless they are ordered. An order between them and the agent's own unit would also
//! hold at a boot, where the agent would wait for slow services, and could close an ordering cycle. So the agent starts
//! another unit, which no unit is ordered after. A shutdown stops it first, and its `ExecStop=` ends the agent.

use crate::{
    SHUTDOWN_COMMAND,
    drop_in::{self, escape, program},
    manager::{Manager, SystemdError},
    report, slices,
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};
use zbus::OwnedObjectPath;

/// The units of workloads have `Before=` with this name in their drop-in.
pub(crate) const UNIT: &str = "holdfast-shutdown.service";
/// In /run, so that there is none at a boot.
const UNITS: &str = "/run/systemd/system";
/// Other services that workloads need. They needn't be installed.
const ENGINES: &str = "docker.service containerd.service podman.service";
const POLL_EVERY: Duration = Duration::from_millis(50);

/// Makes systemd end this agent, and wait for it, before it stops the units of workloads at a shutdown. Does nothing if
/// no service of systemd runs this agent.
pub async fn stop_agent_first() -> Result<(), SystemdError> {
    let manager = Manager::connect(None).await?;
    let Some((agent, loaded)) = own_service(&manager).await? else { return Ok(()) };
    let limit: u64 = manager.service_property(&loaded, "TimeoutStopUSec").await?;
    let exe = drop_in::current_exe()?;
    let units = Path::new(UNITS);
    let unit_changed = drop_in::write(&units.join(UNIT), &text(&exe, &agent, limit))?;
    let slices_changed = slices::exempt_from_shutdown(units)?;
    if unit_changed || slices_changed {
        manager.reload().await?;
    }
    let loaded = manager.load(UNIT).await?;
    let state: String = manager.unit_property(&loaded, "ActiveState").await?;
    if state != "active" {
        manager.start_at_once(UNIT).await?;
    }
    Ok(())
}

/// The name and the object of the service whose main process this is.
async fn own_service(manager: &Manager) -> Result<Option<(String, OwnedObjectPath)>, SystemdError> {
    let me = std::process::id();
    // This process may be in a container or in no unit.
    let Ok(unit) = manager.unit_of_process(me).await else { return Ok(None) };
    let name: String = manager.unit_property(&unit, "Id").await?;
    if !name.ends_with(".service") || manager.service_property::<u32>(&unit, "MainPID").await? != me {
        return Ok(None);
    }
    Ok(Some((name, unit)))
}

/// `limit`: how long the agent may take to stop, in microseconds.
fn text(exe: &Path, agent: &str, limit: u64) -> String {
    let limit = if limit == u64::MAX { "infinity".to_owned() } else { format!("{limit}us") };
    format!(
        "# Written by Holdfast. At a shutdown, it ends workloads before systemd stops the services that they need.\n\
         [Unit]\n\
         Description=Stop the workloads of Holdfast before a shutdown\n\
         Documentation=file:///usr/share/doc/holdfast/reference/agent.md\n\
         After={agent} {ENGINES}\n\
         \n\
         [Service]\n\
         Type=oneshot\n\
         RemainAfterExit=yes\n\
         ExecStop={} {SHUTDOWN_COMMAND} {}\n\
         TimeoutStopSec={limit}\n",
        program(exe),
        escape(agent),
    )
}

/// `holdfast stop-for-shutdown UNIT`, which systemd runs at a shutdown: ends the agent, and waits for its end.
pub fn stop_for_shutdown(agent: &str) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let stopped = runtime
        .map_err(|e| e.to_string())
        .and_then(|runtime| runtime.block_on(stop_agent(agent)).map_err(|e| e.to_string()));
    stopped.map_or_else(
        |error| {
            report::line(format_args!("can't end the agent before the units of its workloads: {error}"));
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

async fn stop_agent(agent: &str) -> Result<(), SystemdError> {
    let manager = Manager::connect(None).await?;
    // Someone may have stopped this unit by hand, which isn't a reason to end the agent.
    if !manager.is_stopping().await? {
        return Ok(());
    }
    let loaded = manager.load(agent).await?;
    let main: u32 = manager.service_property(&loaded, "MainPID").await?;
    if main == 0 {
        return Ok(());
    }
    manager.terminate_main_process(agent).await?;
    // D-Bus may stop right after the agent.
    let process = PathBuf::from(format!("/proc/{main}"));
    while process.exists() {
        tokio::time::sleep(POLL_EVERY).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_ends_the_agent_within_its_time() {
        let text = |limit| text(Path::new("/usr/bin/holdfast"), "holdfast.service", limit);
        let limited = text(600_000_000);
        for line in [
            "After=holdfast.service docker.service containerd.service podman.service",
            "ExecStop=/usr/bin/holdfast stop-for-shutdown holdfast.service",
            "TimeoutStopSec=600000000us",
        ] {
            assert!(limited.lines().any(|l| l == line), "{line}:\n{limited}");
        }
        assert!(text(u64::MAX).ends_with("TimeoutStopSec=infinity\n"));
    }
}

//! The client of a timer. It holds the permission of the timer's service, so that this runs only on the instance's host.
//!
//! The timer itself stays active on the other hosts, where systemd skips each run. If it were stopped there, a timer with
//! `Persistent=` would repeat the last run after each failover.

use crate::{
    client::{UnitStatus, stop_unit},
    drop_in,
    follow::Follower,
    journal::Journal,
    manager::{Manager, SystemdError},
    package_manager,
    permission::{self, Granted},
    report,
    settings::Settings,
    stop,
};
use cluster_core::{driver::systemd::service_of, text::Text};
use holdfast_common::files;
use std::{
    convert::Infallible,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{signal::unix::Signal, time::timeout};

/// Has a file for each timer that was inactive before an instance came. A boot starts only the enabled ones again.
const STARTED: &str = "/run/holdfast/started-timers";
const CHECK_WHILE_STOPPED_EVERY: Duration = Duration::from_secs(1);

/// Returns on SIGTERM, once the service has stopped. The result of a run is no result of the instance.
pub(crate) async fn run(settings: &Settings, terminate: &mut Signal) -> Result<u8, SystemdError> {
    let of_service = Settings { unit: service_of(&settings.unit), ..settings.clone() };
    let name = &of_service.unit;
    permission::withdraw(name)?;
    stop::remove_overrides(name);
    let mut service = Follower::connect(name, settings.bus.as_deref()).await?;
    service.manager().await?.find_service(&settings.unit).await?;
    drop_in::take_over_through(service.manager().await?, name).await?;
    let mut status = UnitStatus::new(settings, &service.stop_settings().await?);
    // Signals about the runs would pile up on this connection.
    drop(service);
    let mut timer = Follower::connect(&settings.unit, settings.bus.as_deref()).await?;
    if timer.try_state().await?.has_ended() {
        drop_in::write(&mark_of(name), &settings.unit)?;
    }

    let granted = Granted::write(name, &settings.permission)?;
    report::line(format_args!("{} may start {name} on this host", settings.unit));
    let journal = Journal::follow(name);
    let result = tokio::select! {
        Err(error) = keep_active(settings, &mut timer, &mut status) => Err(error),
        _ = terminate.recv() => Ok(0),
    };
    granted.forbid_starts();
    let stopped = stop_run(&of_service, &granted).await;
    if let Some(journal) = journal {
        journal.end().await;
    }
    stopped.and(result)
}

/// A timer that is stopped starts again, but not during maintenance or the upgrade of a package.
async fn keep_active(
    settings: &Settings,
    timer: &mut Follower,
    status: &mut UnitStatus,
) -> Result<Infallible, SystemdError> {
    let mut state = timer.state().await;
    let mut is_first = true;
    loop {
        status.update(&settings.unit, &state);
        if !state.has_ended() {
            state = timer.changed().await;
        } else if is_first || !(settings.is_in_maintenance() || package_manager::is_working()) {
            report::line(format_args!("starting {}", settings.unit));
            timer.start().await?;
            // A timer whose conditions aren't met stays inactive.
            tokio::time::sleep(CHECK_WHILE_STOPPED_EVERY).await;
            state = timer.state().await;
        } else {
            let _or_timeout = timeout(CHECK_WHILE_STOPPED_EVERY, timer.await_signal()).await;
            state = timer.state().await;
        }
        is_first = false;
    }
}

async fn stop_run(of_service: &Settings, granted: &Granted) -> Result<(), SystemdError> {
    let mut service = Follower::connect(&of_service.unit, of_service.bus.as_deref()).await?;
    service.keeps_triggers = true;
    if !service.try_state().await?.has_ended() {
        let known = service.stop_settings().await?;
        stop_unit(of_service, granted, &mut service, &known).await?;
    }
    Ok(())
}

#[derive(Debug, PartialEq, Eq)]
pub enum LastRun {
    /// Also if there was none since the boot, or after `systemctl reset-failed`.
    Succeeded,
    Failed(Text),
    Unfinished,
}

/// How the service of `timer` has last run on this host.
pub async fn last_run(timer: &str) -> Result<LastRun, SystemdError> {
    let name = service_of(timer);
    let mut service = Follower::connect(&name, None).await?;
    let state = service.try_state().await?;
    Ok(match state.active.as_str() {
        "failed" => LastRun::Failed(service.end(&state).await?.describe(&name)),
        _ if state.has_ended() => LastRun::Succeeded,
        _ => LastRun::Unfinished,
    })
}

/// Stops the timer of a service that is given back to systemd, if only Holdfast has started that timer on this host.
pub(crate) async fn stop_if_started(service: &str) -> Result<(), SystemdError> {
    let mark = mark_of(service);
    let Some(timer) = files::read_if_there(&mark)? else { return Ok(()) };
    let (timer, manager) = (String::from_utf8_lossy(&timer), Manager::connect(None).await?);
    let loaded = manager.load(&timer).await?;
    let file_state: String = manager.unit_property(&loaded, "UnitFileState").await?;
    let state: String = manager.unit_property(&loaded, "ActiveState").await?;
    if state == "active" && file_state != "enabled" {
        manager.stop(&timer).await?;
    }
    Ok(files::remove(&mark)?)
}

fn mark_of(service: &str) -> PathBuf {
    Path::new(STARTED).join(service)
}

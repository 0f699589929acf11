//! `holdfast systemd-client`: the guard's child, which stands for a unit of systemd.
//!
//! It has systemd start the unit, and ends when the unit has ended. On SIGTERM, it stops the unit. If it is killed, the
//! guard or its successor kills the unit's control group.

use crate::{
    drop_in,
    follow::Follower,
    journal::Journal,
    manager::SystemdError,
    permission::{self, Granted},
    report,
    settings::Settings,
    unit_name,
};
use futures::FutureExt as _;
use std::{process::ExitCode, time::Duration};
use tokio::signal::unix::{Signal, SignalKind, signal};

const FAILURE: u8 = 1;

/// Runs the unit that the environment variable `HOLDFAST_DRIVER` names. Returns the exit code of its main process, 128
/// and the number of the signal that ended it, or 1.
#[must_use]
pub fn run() -> ExitCode {
    let code = Settings::from_environment().and_then(|settings| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime =
            runtime.map_err(|e| format!("can't start the runtime: {e}; raise the limit of threads"))?;
        runtime.block_on(run_unit(&settings)).map_err(|e| e.to_string())
    });
    code.map_or_else(
        |error| {
            report::line(error);
            ExitCode::from(FAILURE)
        },
        ExitCode::from,
    )
}

async fn run_unit(settings: &Settings) -> Result<u8, SystemdError> {
    let unit = &settings.unit;
    unit_name::check(unit)?;
    let mut terminate = signal(SignalKind::terminate())
        .map_err(|e| SystemdError::Unit(format!("can't receive SIGTERM: {e}; start {unit} again")))?;
    permission::withdraw(unit)?;
    let mut follower = Follower::connect(unit, settings.bus.as_deref()).await?;
    drop_in::take_over_through(follower.manager().await?, unit).await?;
    let state = follower.state().await;
    let adopts = settings.adopt && state.runs();
    if !adopts && !state.has_ended() {
        report::line(format_args!("{unit} was started without Holdfast: stopping it first"));
        if follower.stop(settings.stop_timeout()).await.is_none() {
            return Err(still_runs(unit));
        }
    }
    if !adopts && terminate.recv().now_or_never().is_some() {
        return Ok(0);
    }
    let granted = Granted::write(unit, &settings.permission)?;
    let journal = Journal::follow(unit);
    let code = run_permitted(settings, &mut follower, &mut terminate, adopts).await;
    drop(granted);
    if let Some(journal) = journal {
        journal.end().await;
    }
    code
}

async fn run_permitted(
    settings: &Settings,
    follower: &mut Follower,
    terminate: &mut Signal,
    adopts: bool,
) -> Result<u8, SystemdError> {
    let unit = &settings.unit;
    if adopts {
        report::line(format_args!("{unit} runs already: Holdfast takes it over without a restart"));
    } else {
        follower.start_failed_sockets().await?;
        report::line(format_args!("starting {unit}"));
        follower.start().await?;
    }
    let (mut shown, mut asked) = (String::new(), false);
    let ended = loop {
        let state = tokio::select! {
            state = follower.changed() => state,
            _ = terminate.recv() => {
                report::line(format_args!("stopping {unit}"));
                asked = true;
                break follower.stop(settings.stop_timeout()).await.ok_or_else(|| still_runs(unit))?;
            }
        };
        if state.has_ended() {
            break state;
        }
        let now = format!("{unit} is {} ({})", state.active, state.sub);
        if now != shown {
            report::line(&now);
            shown = now;
        }
    };
    let end = follower.end(&ended).await?;
    if asked && !end.main_process_ran() {
        report::line(format_args!("{unit} was stopped while it was starting"));
        return Ok(0);
    }
    report::line(end.describe(unit));
    Ok(end.exit_code())
}

/// Whether `unit` runs without a lease, for example because its package started it.
pub async fn runs_unpermitted(unit: &str) -> Result<bool, SystemdError> {
    unit_name::check(unit)?;
    let mut follower = Follower::connect(unit, None).await?;
    Ok(!follower.try_state().await?.has_ended() && !permission::is_granted(unit))
}

/// Stops `unit` if it runs without a lease, for example because its package started it. Returns whether it did. For
/// nodes on which the workload isn't placed. Call `take_over` first, so that nothing starts the unit again.
pub async fn stop_unpermitted(unit: &str, patience: Duration) -> Result<bool, SystemdError> {
    unit_name::check(unit)?;
    let mut follower = Follower::connect(unit, None).await?;
    if follower.try_state().await?.has_ended() || permission::is_granted(unit) {
        return Ok(false);
    }
    follower.stop(patience).await.map(|_| true).ok_or_else(|| still_runs(unit))
}

fn still_runs(unit: &str) -> SystemdError {
    SystemdError::Unit(format!(
        "{unit} still has processes after SIGKILL: they may wait for a disk; run \"systemctl status {unit}\""
    ))
}

//! `holdfast systemd-client`: the guard's child, which stands for a unit of systemd.
//!
//! It has systemd start the unit, tells the agent when the unit is ready, and ends when the unit has ended, except
//! during maintenance, or if a package manager has stopped it. On SIGTERM, it stops the unit. If it is killed, the guard
//! or its successor kills the unit's control group.

use crate::{
    drop_in,
    follow::{Follower, State},
    journal::Journal,
    manager::SystemdError,
    package_manager::{self, PackageStop},
    permission::{self, Granted},
    report,
    settings::Settings,
    stop::{self, Stop, UnitStop},
    timer,
    triggers::{self, Selection},
    unit_name,
};
use cluster_core::{
    any_error::format_err,
    driver::systemd::{is_timer, service_of},
    text::{
        Text, ToText,
        catalogue::{checks, maintenance, starts},
    },
};
use futures::FutureExt as _;
use holdfast_common::clock;
use holdfast_guard::client_files::{ClientFiles, Readiness, Status, StatusWriter, UnitRun};
use std::{
    process::ExitCode,
    time::{Duration, Instant},
};
use tokio::signal::unix::{Signal, SignalKind, signal};

const FAILURE: u8 = 1;
const CHECK_WHILE_STOPPED_EVERY: Duration = Duration::from_millis(250);

/// Runs the unit that the environment variable `HOLDFAST_DRIVER` names. Returns the exit code of its main process, 128
/// and the number of the signal that ended it, or 1.
pub fn run() -> ExitCode {
    let code = Settings::from_environment().and_then(|settings| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime =
            runtime.map_err(|e| format_err!("can't start the runtime: {e}; raise the limit of threads"))?;
        Ok(runtime.block_on(run_unit(&settings)).unwrap_or_else(|error| {
            report::result(&settings, &error.to_text());
            FAILURE
        }))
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
    unit_name::check(&service_of(unit))?;
    let mut terminate = signal(SignalKind::terminate())
        .map_err(|e| SystemdError::Unit(format!("can't receive SIGTERM: {e}; start {unit} again").into()))?;
    if is_timer(unit) {
        return timer::run(settings, &mut terminate).await;
    }
    permission::withdraw(unit)?;
    stop::remove_overrides(unit);
    let mut follower = Follower::connect(unit, settings.bus.as_deref()).await?;
    drop_in::take_over_through(follower.manager().await?, unit).await?;
    let (id, of_unit) = (follower.id().await?, follower.stop_settings().await?);
    let mut status = UnitStatus::new(settings, &of_unit);
    let state = follower.try_state().await?;
    let adopts = settings.adopt && state.runs();
    if !adopts && !state.has_ended() {
        report::line(format_args!("{unit} was started without Holdfast: stopping it first"));
        let stop = Stop::prepare(&mut follower, unit, settings.stop(), &of_unit).await;
        stop.run(&mut follower).await?;
        stop.finish(&mut follower).await;
    }
    if !adopts && terminate.recv().now_or_never().is_some() {
        return Ok(0);
    }
    let granted = Granted::write(unit, &settings.permission)?;
    let journal = Journal::follow(&id);
    let code = run_permitted(settings, &granted, &mut follower, &mut terminate, &mut status, adopts).await;
    drop(granted);
    follower.suspend_triggers().await;
    if let Some(journal) = journal {
        journal.end().await;
    }
    code
}

async fn run_permitted(
    settings: &Settings,
    granted: &Granted,
    follower: &mut Follower,
    terminate: &mut Signal,
    status: &mut UnitStatus,
    adopts: bool,
) -> Result<u8, SystemdError> {
    let unit = &settings.unit;
    if adopts {
        report::line(format_args!("{unit} runs already: Holdfast takes it over without a restart"));
    } else {
        follower.resume_triggers(Selection::Sockets).await?;
        report::line(format_args!("starting {unit}"));
        follower.start().await?;
    }
    let mut shown = String::new();
    let mut state = tokio::select! {
        state = follower.state() => state,
        _ = terminate.recv() => return stop_unit(settings, granted, follower, &status.of_unit).await,
    };
    let may_be_upgraded = || settings.is_service && package_manager::is_working();
    loop {
        if state.has_ended() {
            let by_package = (follower.was_stopped_on_request() && may_be_upgraded())
                .then(|| PackageStop::new(Instant::now()));
            let stopped = if by_package.is_some() {
                maintenance::STOPPED_BY_PACKAGE.with(&[&unit])
            } else if settings.is_in_maintenance() {
                maintenance::UNIT_STOPPED.with(&[&unit])
            } else {
                break;
            };
            report::line(&stopped);
            shown.clear();
            status.write(Readiness::Starting, stopped);
            state = tokio::select! {
                state = await_start(settings, follower, by_package) => state?,
                _ = terminate.recv() => return stop_unit(settings, granted, follower, &status.of_unit).await,
            };
            continue;
        }
        let now = format!("{unit} is {} ({})", state.active, state.sub);
        if now != shown {
            report::line(&now);
            shown = now;
            // Until now the unit may have had no control group.
            if let Ok(of_unit) = follower.stop_settings().await {
                status.of_unit = of_unit;
            }
            if state.is_active()
                && let Err(error) = follower.resume_triggers(Selection::PathsAndTimers).await
            {
                report::line(format_args!("can't start the path and timer units of {unit}: {error}"));
            }
        }
        if state.is_being_stopped() && may_be_upgraded() {
            status.write(Readiness::Starting, maintenance::STOPPED_BY_PACKAGE.with(&[&unit]));
        } else if state.is_being_stopped() && settings.is_in_maintenance() {
            status.write(Readiness::Starting, maintenance::UNIT_STOPPED.with(&[&unit]));
        } else {
            status.update(unit, &state);
        }
        state = tokio::select! {
            state = follower.changed() => state,
            _ = terminate.recv() => return stop_unit(settings, granted, follower, &status.of_unit).await,
        };
    }
    granted.forbid_starts();
    let end = follower.end(&state).await?;
    report::result(settings, &end.describe(unit));
    Ok(end.exit_code())
}

/// Waits until the operator or the package starts the unit, which keeps its permission and its lease. Starts it if the
/// maintenance and the package manager's time are over first.
async fn await_start(
    settings: &Settings,
    follower: &mut Follower,
    mut by_package: Option<PackageStop>,
) -> Result<State, SystemdError> {
    let lasts = |stop: &mut PackageStop| stop.lasts(Instant::now(), package_manager::is_working());
    while by_package.as_mut().is_some_and(lasts) || settings.is_in_maintenance() {
        let state = follower.state().await;
        if !state.has_ended() {
            return Ok(state);
        }
        let _or_timeout = tokio::time::timeout(CHECK_WHILE_STOPPED_EVERY, follower.await_signal()).await;
    }
    let reason = if by_package.is_some() { "no package has started it" } else { "the maintenance is over" };
    report::line(format_args!("starting {}, as {reason}", settings.unit));
    follower.start().await?;
    Ok(follower.state().await)
}

pub(crate) async fn stop_unit(
    settings: &Settings,
    granted: &Granted,
    follower: &mut Follower,
    known: &UnitStop,
) -> Result<u8, SystemdError> {
    let unit = &settings.unit;
    granted.forbid_starts();
    report::line(format_args!("stopping {unit}"));
    let stop = Stop::prepare(follower, unit, settings.stop(), known).await;
    let ended = stop.run(follower).await?;
    let end = follower.end(&ended).await;
    stop.await_leftovers(follower, end.as_ref().is_ok_and(|end| end.result == "timeout")).await;
    stop.finish(follower).await;
    let end = end?;
    if !end.main_process_ran() {
        report::line(format_args!("{unit} was stopped while it was starting"));
        return Ok(0);
    }
    report::result(settings, &end.describe(unit));
    Ok(end.exit_code())
}

/// What the agent is told about the unit.
pub(crate) struct UnitStatus {
    writer: StatusWriter,
    files: Option<ClientFiles>,
    of_unit: UnitStop,
    /// `None` until the unit is active for the first time.
    run: Option<UnitRun>,
}

impl UnitStatus {
    pub(crate) fn new(settings: &Settings, of_unit: &UnitStop) -> Self {
        let mut status = Self {
            writer: StatusWriter::new(settings.files.clone()),
            files: settings.files.clone(),
            of_unit: of_unit.clone(),
            run: None,
        };
        status.write(Readiness::Starting, waits_for(&settings.unit));
        status
    }

    /// A unit that is stopping isn't ready either, because a restart may hang in its stop.
    pub(crate) fn update(&mut self, unit: &str, state: &State) {
        if state.is_active() {
            self.write(Readiness::Ready, checks::UNIT_ACTIVE.with(&[&unit]));
        } else {
            self.write(Readiness::Starting, waits_for(unit));
        }
    }

    fn write(&mut self, readiness: Readiness, output: Text) {
        let stop_timeout_ms = u64::try_from(self.of_unit.limit().as_millis()).ok();
        let status = Status { readiness, output, stop_timeout_ms };
        // The checks of an interrupted unit fail, so the agent must never find it both interrupted and ready.
        if readiness == Readiness::Ready {
            match self.run {
                None => self.write_run(UnitRun::First),
                Some(UnitRun::Interrupted) => self.write_run(UnitRun::RestartedAt(clock::host_wall())),
                Some(UnitRun::First | UnitRun::RestartedAt(_)) => {}
            }
            self.writer.set(&status);
        } else if self.writer.set(&status) && self.run.is_some() {
            self.write_run(UnitRun::Interrupted);
        }
    }

    fn write_run(&mut self, run: UnitRun) {
        if self.files.as_ref().is_none_or(|files| files.write_unit_run(run).is_ok()) {
            self.run = Some(run);
        }
    }
}

/// What an instance of `unit` waits for while it isn't ready.
#[must_use]
pub fn waits_for(unit: &str) -> Text {
    checks::WAITS_FOR_UNIT.with(&[&unit])
}

/// Whether `unit` runs without a lease, for example because its package started it.
pub async fn runs_unpermitted(unit: &str) -> Result<bool, SystemdError> {
    unit_name::check(unit)?;
    let mut follower = Follower::connect(unit, None).await?;
    Ok(!follower.try_state().await?.has_ended() && !permission::is_granted(unit))
}

/// Stops `unit` if it runs without a lease, for example because its package started it. Returns whether it did. For
/// nodes on which the workload isn't placed. Call `take_over` first, so that nothing starts the unit again. Of a timer,
/// only the service is stopped.
///
/// # Errors
/// The unit hasn't ended after `patience`. systemd goes on stopping it, within the unit's own limits.
pub async fn stop_unpermitted(unit: &str, patience: Duration) -> Result<bool, SystemdError> {
    let service = service_of(unit);
    unit_name::check(&service)?;
    let mut follower = Follower::connect(&service, None).await?;
    if follower.try_state().await?.has_ended() || permission::is_granted(&service) {
        return Ok(false);
    }
    if !is_timer(unit) {
        // The unit must stop in any case. The caller learns of an error from `suspend_triggers`.
        let _retried = triggers::suspend(follower.manager().await?, unit).await;
    }
    let stopped = tokio::time::timeout(patience, follower.stop(|| true))
        .await
        .map_err(|_| SystemdError::Unit(starts::UNIT_STILL_STOPPING.with(&[&unit])));
    stopped?.map(|_| true)
}

//! Stops a unit as its own settings say, unless the workload's file says otherwise.
//!
//! systemd enforces the unit's time limits, which a service can extend. What the file says is put into a drop-in for
//! the time of the stop.

use crate::{
    drop_in,
    follow::{Follower, State},
    manager::{Manager, SystemdError},
    report,
};
use cluster_core::{ledger::StopSignal, text::catalogue::starts};
use holdfast_guard::{
    cgroup::EngineGroup,
    client_files::{StopSettings, UNLIMITED},
};
use rustix::process::Signal;
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::{Instant, sleep, sleep_until};
use zbus::OwnedObjectPath;

/// In /run, so that there is none after a boot.
const UNITS: &str = "/run/systemd/system";
/// The name comes after those of other drop-ins, such as override.conf.
const FILE: &str = "zz-holdfast-stop.conf";
/// How long processes that systemd leaves running may go on, if the unit has no time limit. systemd's own default.
const LEFTOVERS_END_WITHIN: Duration = Duration::from_secs(90);
const LEFTOVERS_CHECK_EVERY: Duration = Duration::from_millis(50);

/// What a unit says about its stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnitStop {
    /// `TimeoutStopSec=`. It applies to each command, and to the wait after the signal.
    timeout: Duration,
    /// The number of commands in `ExecStop=` and `ExecStopPost=`.
    commands: u32,
    signal: i32,
    kill_mode: String,
    sends_sigkill: bool,
    /// Empty while the unit has no processes.
    control_group: String,
}

impl UnitStop {
    pub(crate) async fn read(manager: &Manager, unit: &OwnedObjectPath) -> Result<Self, SystemdError> {
        let micros: u64 = manager.service_property(unit, "TimeoutStopUSec").await?;
        let commands = manager.commands(unit, "ExecStop").await?.len()
            + manager.commands(unit, "ExecStopPost").await?.len();
        Ok(Self {
            timeout: Duration::from_micros(micros).min(UNLIMITED),
            commands: u32::try_from(commands).unwrap_or(u32::MAX),
            signal: manager.service_property(unit, "KillSignal").await?,
            kill_mode: manager.service_property(unit, "KillMode").await?,
            sends_sigkill: manager.service_property(unit, "SendSIGKILL").await?,
            control_group: manager.service_property(unit, "ControlGroup").await?,
        })
    }

    /// How long a stop may take, unless the service asks for more time.
    pub(crate) fn limit(&self) -> Duration {
        let all_steps = self.timeout.saturating_mul(self.commands.saturating_add(1));
        if self.sends_sigkill { all_steps.min(UNLIMITED) } else { UNLIMITED }
    }

    /// The lines of a drop-in for those settings of the workload that differ from the unit's.
    fn overrides(&self, settings: StopSettings) -> Vec<String> {
        // A shorter time needs no line: the client kills the unit then.
        let timeout = settings.timeout_ms.filter(|ms| Duration::from_millis(*ms) > self.timeout);
        let signal = settings.signal.filter(|signal| number(*signal) != self.signal);
        let mode = settings.all.map(|all| if all { "control-group" } else { "process" });
        let lines = [
            timeout.map(|ms| format!("TimeoutStopSec={ms}ms")),
            signal.map(|signal| format!("KillSignal={}", signal.name())),
            mode.filter(|mode| *mode != self.kill_mode).map(|mode| format!("KillMode={mode}")),
        ];
        lines.into_iter().flatten().collect()
    }
}

const fn number(signal: StopSignal) -> i32 {
    let signal = match signal {
        StopSignal::Term => Signal::TERM,
        StopSignal::Int => Signal::INT,
        StopSignal::Quit => Signal::QUIT,
        StopSignal::Hup => Signal::HUP,
        StopSignal::Usr1 => Signal::USR1,
        StopSignal::Usr2 => Signal::USR2,
        StopSignal::Winch => Signal::WINCH,
        StopSignal::Abrt => Signal::ABORT,
        StopSignal::Kill => Signal::KILL,
    };
    signal.as_raw()
}

/// One stop of a unit. Dropping it gives the unit its own settings back.
pub(crate) struct Stop {
    unit: String,
    settings: StopSettings,
    of_unit: UnitStop,
    began: Instant,
}

impl Stop {
    /// `known` is used if systemd doesn't answer now.
    pub(crate) async fn prepare(
        follower: &mut Follower,
        unit: &str,
        settings: StopSettings,
        known: &UnitStop,
    ) -> Self {
        let of_unit = follower.stop_settings().await.unwrap_or_else(|_| known.clone());
        let overrides = of_unit.overrides(settings);
        if !overrides.is_empty()
            && let Err(error) = write_overrides(follower, unit, &overrides).await
        {
            report::line(format_args!("{unit} stops as its own settings say: {error}"));
        }
        Self { unit: unit.to_owned(), settings, of_unit, began: Instant::now() }
    }

    /// Stops the unit and its triggers, and waits until systemd says that the unit has ended.
    pub(crate) async fn run(&self, follower: &mut Follower) -> Result<State, SystemdError> {
        let unit = &self.unit;
        let kill_at = self.began + self.settings.timeout_ms.map_or(UNLIMITED, Duration::from_millis);
        let (limit, group) = (self.of_unit.limit(), self.group());
        // Without systemd, the unit still has its time.
        let is_over =
            || self.began.elapsed() >= limit || group.as_ref().is_none_or(EngineGroup::has_no_tasks);
        let stop = async {
            follower.suspend_triggers().await;
            follower.stop(is_over).await
        };
        tokio::select! {
            ended = stop => return ended,
            () = sleep_until(kill_at) => {}
        }
        report::line(format_args!("{unit} doesn't stop in time: killing its processes"));
        follower.kill().await.ok_or_else(|| SystemdError::Unit(starts::UNIT_UNKILLABLE.with(&[&unit])))
    }

    /// Gives the processes that systemd has left running the rest of the time. The guard kills them after the client's
    /// end. `timed_out`: systemd has given up waiting for them.
    pub(crate) async fn await_leftovers(&self, follower: &mut Follower, timed_out: bool) {
        let Some(group) = self.group().filter(|group| !group.has_no_tasks()) else { return };
        let limit = match self.settings.timeout_ms {
            Some(ms) => Duration::from_millis(ms),
            None if timed_out && !self.of_unit.sends_sigkill => UNLIMITED,
            None if self.of_unit.timeout == UNLIMITED => self.began.elapsed() + LEFTOVERS_END_WITHIN,
            None => self.of_unit.timeout,
        };
        let unit = &self.unit;
        report::line(format_args!("waiting for the remaining processes of {unit}"));
        if self.settings.all == Some(false)
            && let Ok(manager) = follower.manager().await
        {
            let _none_left = manager.signal_all(unit, Signal::TERM).await;
        }
        while !group.has_no_tasks() {
            if self.began.elapsed() >= limit {
                return report::line(format_args!("processes of {unit} don't end in time: killing them"));
            }
            sleep(LEFTOVERS_CHECK_EVERY).await;
        }
    }

    /// Has systemd forget the workload's settings.
    pub(crate) async fn finish(self, follower: &mut Follower) {
        if remove_overrides(&self.unit)
            && let Ok(manager) = follower.manager().await
        {
            // If this fails, the agent's next check of the unit reloads.
            let _later = manager.reload().await;
        }
    }

    fn group(&self) -> Option<EngineGroup> {
        Some(self.of_unit.control_group.as_str()).filter(|path| !path.is_empty()).and_then(EngineGroup::find)
    }
}

impl Drop for Stop {
    fn drop(&mut self) {
        remove_overrides(&self.unit);
    }
}

async fn write_overrides(follower: &mut Follower, unit: &str, lines: &[String]) -> Result<(), SystemdError> {
    let text = format!("# Written by Holdfast for one stop of this unit.\n[Service]\n{}\n", lines.join("\n"));
    drop_in::write(&path(unit), &text)?;
    follower.manager().await?.reload().await
}

/// Removes the drop-in of a stop, also that of a client that was killed. Returns whether there was one.
pub(crate) fn remove_overrides(unit: &str) -> bool {
    let path = path(unit);
    let existed = fs::remove_file(&path).is_ok();
    if let Some(dir) = path.parent().filter(|_| existed) {
        // It stays if it has other drop-ins.
        let _not_empty = fs::remove_dir(dir);
    }
    existed
}

fn path(unit: &str) -> PathBuf {
    Path::new(UNITS).join(format!("{unit}.d")).join(FILE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit() -> UnitStop {
        UnitStop {
            timeout: Duration::from_secs(60),
            commands: 0,
            signal: 15,
            kill_mode: "control-group".into(),
            sends_sigkill: true,
            control_group: String::new(),
        }
    }

    #[test]
    fn each_step_of_a_stop_has_the_time_of_the_unit() {
        assert_eq!(unit().limit(), Duration::from_secs(60));
        assert_eq!(UnitStop { commands: 2, ..unit() }.limit(), Duration::from_secs(180));
        assert_eq!(UnitStop { commands: 2, timeout: UNLIMITED, ..unit() }.limit(), UNLIMITED);
        assert_eq!(UnitStop { sends_sigkill: false, ..unit() }.limit(), UNLIMITED);
    }

    #[test]
    fn only_settings_that_differ_need_a_drop_in() {
        let same = StopSettings { timeout_ms: Some(5_000), signal: Some(StopSignal::Term), all: Some(true) };
        assert_eq!(unit().overrides(StopSettings::default()), [""; 0]);
        assert_eq!(unit().overrides(same), [""; 0]);
        let other =
            StopSettings { timeout_ms: Some(61_000), signal: Some(StopSignal::Quit), all: Some(false) };
        assert_eq!(
            unit().overrides(other),
            ["TimeoutStopSec=61000ms", "KillSignal=SIGQUIT", "KillMode=process"]
        );
    }
}

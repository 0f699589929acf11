//! Follows one unit. A broken connection to systemd is built up again, as it says nothing about the unit.

use crate::{
    manager::{Manager, SystemdError, removed_job},
    outcome::End,
    report, shutdown,
    stop::UnitStop,
    triggers::{self, Selection},
};
use futures::{FutureExt as _, StreamExt as _, stream};
use rustix::process::Signal;
use std::time::Duration;
use tokio::time::Instant;
use zbus::{Message, MessageStream, OwnedObjectPath};

/// How often the state is read if no signal comes. systemd can lose subscriptions when it restarts itself.
const POLL_EVERY: Duration = Duration::from_secs(5);
const RECONNECT_EVERY: Duration = Duration::from_millis(500);
/// How often a stop checks whether it waits only for the agent.
const OVERTAKE_EVERY: Duration = Duration::from_millis(100);
/// How often processes that survived a stop are killed, and for how long.
const KILL_EVERY: Duration = Duration::from_secs(1);
const KILL_FOR: Duration = Duration::from_secs(5);
/// How long a stop waits at least for a systemd that doesn't answer.
const SILENT_FOR: Duration = Duration::from_secs(10);

/// What systemd reports of a unit at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) active: String,
    pub(crate) sub: String,
    has_job: bool,
    conditions_met: bool,
}

impl State {
    /// A unit with a job is about to start, even if it is inactive now.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.active.as_str(), "inactive" | "failed") && !self.has_job
    }

    /// Whether it is stopping because of a job, and not because its process has exited.
    pub(crate) fn is_being_stopped(&self) -> bool {
        self.active == "deactivating" && self.has_job
    }

    /// Whether its start is complete. For `Type=notify`, the service has sent `READY=1`.
    pub(crate) fn is_active(&self) -> bool {
        matches!(self.active.as_str(), "active" | "reloading" | "refreshing")
    }

    /// Whether the unit has started, and is neither stopping nor starting again. One with `RemainAfterExit=` stays
    /// active without a process.
    pub(crate) fn runs(&self) -> bool {
        self.is_active() && self.sub != "exited" && !self.has_job
    }
}

struct Link {
    manager: Manager,
    unit: OwnedObjectPath,
    signals: stream::Select<MessageStream, MessageStream>,
}

pub(crate) struct Follower {
    unit: String,
    bus: Option<String>,
    /// `None` while the connection is broken.
    link: Option<Link>,
    /// The job that starts the unit, and its result.
    job: Option<(OwnedObjectPath, Option<String>)>,
    /// Another program's job for the unit has succeeded since the unit was last seen running.
    has_foreign_job_succeeded: bool,
    /// The unit is the service of a timer that is a workload, and that timer stays active.
    pub(crate) keeps_triggers: bool,
}

impl Follower {
    pub(crate) async fn connect(unit: &str, bus: Option<&str>) -> Result<Self, SystemdError> {
        let mut follower = Self {
            unit: unit.to_owned(),
            bus: bus.map(str::to_owned),
            link: None,
            job: None,
            has_foreign_job_succeeded: false,
            keeps_triggers: false,
        };
        follower.link().await?;
        Ok(follower)
    }

    async fn link(&mut self) -> Result<&mut Link, SystemdError> {
        if self.link.is_none() {
            let manager = Manager::connect(self.bus.as_deref()).await?;
            let unit = manager.load(&self.unit).await?;
            manager.hold(&self.unit).await?;
            let [changes, jobs] = manager.watch(&unit).await?;
            self.link = Some(Link { manager, unit, signals: stream::select(changes, jobs) });
        }
        Ok(self.link.as_mut().expect("it was just made"))
    }

    pub(crate) async fn manager(&mut self) -> Result<&Manager, SystemdError> {
        Ok(&self.link().await?.manager)
    }

    /// The main name of the unit, also if it was named by an alias.
    pub(crate) async fn id(&mut self) -> Result<String, SystemdError> {
        let Link { manager, unit, .. } = self.link().await?;
        manager.unit_property(unit, "Id").await
    }

    pub(crate) async fn stop_settings(&mut self) -> Result<UnitStop, SystemdError> {
        let Link { manager, unit, .. } = self.link().await?;
        UnitStop::read(manager, unit).await
    }

    pub(crate) async fn resume_triggers(&mut self, selection: Selection) -> Result<(), SystemdError> {
        let unit = self.unit.clone();
        triggers::resume(self.manager().await?, &unit, selection).await
    }

    /// An error is only reported: the unit's start is refused in any case, and the agent tries again.
    pub(crate) async fn suspend_triggers(&mut self) {
        if self.keeps_triggers {
            return;
        }
        let unit = self.unit.clone();
        let suspended = async { triggers::suspend(self.manager().await?, &unit).await };
        if let Err(error) = suspended.await {
            report::line(format_args!("can't stop the socket, path and timer units of {unit}: {error}"));
        }
    }

    pub(crate) async fn start(&mut self) -> Result<(), SystemdError> {
        let unit = self.unit.clone();
        let job = self.manager().await?.start(&unit).await?;
        self.job = Some((job, None));
        self.has_foreign_job_succeeded = false;
        Ok(())
    }

    /// Waits for a signal about the unit, and returns the state after it.
    pub(crate) async fn changed(&mut self) -> State {
        self.await_signal().await;
        self.state().await
    }

    pub(crate) async fn await_signal(&mut self) {
        if let Some(link) = &mut self.link
            && let Ok(signal) = tokio::time::timeout(POLL_EVERY, link.signals.next()).await
        {
            self.note(signal);
            self.note_waiting();
        }
    }

    /// Notes the signals that have already come.
    fn note_waiting(&mut self) {
        while let Some(signal) = self.link.as_mut().and_then(|link| link.signals.next().now_or_never()) {
            self.note(signal);
        }
    }

    /// Notes the results of the unit's jobs, and the end of the connection.
    fn note(&mut self, signal: Option<zbus::Result<Message>>) {
        let Some(Ok(message)) = signal else {
            self.link = None;
            return;
        };
        let Some((job, result)) = removed_job(&message) else { return };
        match &mut self.job {
            Some((started, ended)) if job == *started => *ended = Some(result),
            _ => self.has_foreign_job_succeeded = result == "done",
        }
    }

    /// Whether a unit that has ended was stopped through systemd. A crash involves no job. The unit's result doesn't tell
    /// the two apart, because many services exit with an error when they are stopped.
    pub(crate) fn was_stopped_on_request(&mut self) -> bool {
        self.note_waiting();
        self.has_foreign_job_succeeded
    }

    /// Reads the state, as soon as systemd answers.
    pub(crate) async fn state(&mut self) -> State {
        let mut reported = false;
        loop {
            match self.try_state().await {
                Ok(state) => {
                    self.has_foreign_job_succeeded &= !state.runs();
                    return state;
                }
                Err(error) => {
                    self.link = None;
                    if !std::mem::replace(&mut reported, true) {
                        report::line(format_args!(
                            "lost the connection to systemd, connecting again: {error}"
                        ));
                    }
                    tokio::time::sleep(RECONNECT_EVERY).await;
                }
            }
        }
    }

    pub(crate) async fn try_state(&mut self) -> Result<State, SystemdError> {
        let Link { manager, unit, .. } = self.link().await?;
        let mut properties = manager.unit_properties(unit).await?;
        let (job, _path): (u32, OwnedObjectPath) = properties.get("Job")?;
        let conditions_checked: u64 = properties.get("ConditionTimestampMonotonic")?;
        let conditions_met: bool = properties.get("ConditionResult")?;
        Ok(State {
            active: properties.get("ActiveState")?,
            sub: properties.get("SubState")?,
            has_job: job != 0,
            // systemd forgets a unit that ends while the connection is broken.
            conditions_met: conditions_met || conditions_checked == 0,
        })
    }

    /// How the unit has ended, after `state` said that it has.
    pub(crate) async fn end(&mut self, state: &State) -> Result<End, SystemdError> {
        // The signal of the job comes before the answer with the state, but it may not have been read yet.
        self.note_waiting();
        let job = self.job.as_ref().and_then(|(_, result)| result.clone());
        let Link { manager, unit, .. } = self.link().await?;
        Ok(End {
            job,
            result: manager.service_property(unit, "Result").await?,
            conditions_met: state.conditions_met,
            code: manager.service_property(unit, "ExecMainCode").await?,
            status: manager.service_property(unit, "ExecMainStatus").await?,
        })
    }

    /// Stops the unit, and waits until it has ended. Fails if systemd stays silent and `may_give_up` returns true.
    pub(crate) async fn stop(&mut self, may_give_up: impl Fn() -> bool) -> Result<State, SystemdError> {
        // The stop cancels the job that starts the unit, which isn't a failure.
        self.job = None;
        let (mut is_ordered, mut silent_since) = (false, None);
        loop {
            let ordered = if is_ordered { Ok(()) } else { self.order_stop().await };
            is_ordered = ordered.is_ok();
            let state = match ordered {
                Ok(()) => self.try_state().await,
                Err(error) => Err(error),
            };
            match state {
                Ok(state) if state.has_ended() => return Ok(state),
                Ok(state) => {
                    // A start or a restart by hand may have replaced the job.
                    is_ordered = state.has_job || !state.is_active();
                    silent_since = None;
                    self.await_signal().await;
                }
                Err(error) => {
                    if silent_since.is_none() {
                        report::line(format_args!("can't stop {}, trying again: {error}", self.unit));
                    }
                    if silent_since.get_or_insert_with(Instant::now).elapsed() >= SILENT_FOR && may_give_up()
                    {
                        return Err(error);
                    }
                    self.link = None;
                    tokio::time::sleep(RECONNECT_EVERY).await;
                }
            }
        }
    }

    /// Kills the processes of a unit that is being stopped. Returns `None` if they survive that.
    pub(crate) async fn kill(&mut self) -> Option<State> {
        self.job = None;
        let give_up_at = Instant::now() + KILL_FOR;
        while Instant::now() < give_up_at {
            let round = Instant::now() + KILL_EVERY;
            let unit = self.unit.clone();
            let killed = async {
                if let Ok(manager) = self.manager().await {
                    // A time limit of zero has left no time for this order.
                    let _ordered = manager.stop(&unit).await;
                    // There may be no process left to kill.
                    let _none_left = manager.signal_all(&unit, Signal::KILL).await;
                }
                self.wait_for_end().await
            };
            if let Ok(state) = tokio::time::timeout_at(round, killed).await {
                return Some(state);
            }
        }
        None
    }

    async fn order_stop(&mut self) -> Result<(), SystemdError> {
        let unit = self.unit.clone();
        let job = self.manager().await?.stop(&unit).await?;
        self.overtake_agent(&job).await;
        Ok(())
    }

    /// At a shutdown, the job that stops the unit waits for the agent's end, and the agent waits for the unit's. Returns
    /// once the job runs. Other units that need this one still stop before it.
    async fn overtake_agent(&mut self, job: &OwnedObjectPath) {
        let unit = self.unit.clone();
        while let Ok(manager) = self.manager().await {
            let awaited = manager.awaited_by(job).await;
            if !awaited.iter().any(|unit| unit == shutdown::UNIT) {
                return;
            }
            if awaited.len() == 1 {
                if let Err(error) = manager.stop_at_once(&unit).await {
                    report::line(format_args!("{unit} waits for the agent's end: {error}"));
                }
                return;
            }
            tokio::time::sleep(OVERTAKE_EVERY).await;
        }
    }

    async fn wait_for_end(&mut self) -> State {
        let mut state = self.state().await;
        while !state.has_ended() {
            state = self.changed().await;
        }
        state
    }
}

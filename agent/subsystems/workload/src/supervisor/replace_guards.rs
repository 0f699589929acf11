//! Orders guards that execute replaced files to change to the installed ones, one guard at a time.
//! `docs/internals/adr/0023-handover.md` has the design.

use super::{Supervisor, blocking};
use cluster_core::{
    ids::InstanceId,
    instance::{Cause, Exit, Outcome},
};
use holdfast_guard::{
    guard::handover,
    program::outdated_files,
    state::{self, Phase, State},
    sys::ProcessId,
};
use std::{io, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// The pause before each round. A guard refuses while its lease is short, which it may be after the agent's restart.
const PAUSES: [Duration; 4] =
    [Duration::from_secs(2), Duration::from_secs(10), Duration::from_secs(60), Duration::from_secs(600)];
/// A guard that still has its old files after this time has refused.
const CHANGES_WITHIN: Duration = Duration::from_secs(5);
/// How long a new guard must survive before the next one gets its order.
const PROBATION: Duration = Duration::from_millis(300);
const CHECK_EVERY: Duration = Duration::from_millis(50);

enum Handover {
    Needless,
    Done,
    Refused,
    GuardDied,
}

impl Supervisor {
    /// Replaces the programs of adopted guards, while their workloads keep running.
    pub async fn replace_outdated_guards(&self) {
        let mut waiting: Vec<InstanceId> = self.lock().keys().copied().collect();
        for pause in PAUSES {
            if waiting.is_empty() {
                return;
            }
            sleep(pause).await;
            for instance in std::mem::take(&mut waiting) {
                let details = state::stderr_path(self.dir(), instance);
                match self.replace_guard(instance).await {
                    Ok(Handover::Needless) => {}
                    Ok(Handover::Done) => {
                        tracing::info!(%instance, "the guard now runs the installed program")
                    }
                    Ok(Handover::Refused) => {
                        tracing::info!(%instance, ?details, "the guard keeps its outdated program for now");
                        waiting.push(instance);
                    }
                    Ok(Handover::GuardDied) => {
                        tracing::error!(%instance, "a guard died during its handover; no more are replaced");
                        return;
                    }
                    Err(error) => {
                        tracing::warn!(%instance, %error, "can't replace the guard's program");
                        waiting.push(instance);
                    }
                }
            }
        }
    }

    async fn replace_guard(&self, instance: InstanceId) -> io::Result<Handover> {
        let Some(state) = self.unfinished(instance).await?.filter(State::can_hand_over) else {
            return Ok(Handover::Needless);
        };
        let Some(guard) = state.guard else { return Ok(Handover::Needless) };
        let Some(handle) = guard.open()? else { return Ok(Handover::Needless) };
        if !self.is_outdated(&state).await? {
            return Ok(Handover::Needless);
        }
        let shared = Arc::clone(&self.shared);
        blocking(move || handover::offer(&shared.dir, &holdfast_guard::program::for_guards(&shared.exe)))
            .await?;
        handle.queue_signal(handover::ORDER, 0)?;
        let give_up = Instant::now() + CHANGES_WITHIN;
        while self.is_outdated(&state).await.unwrap_or(true) && Instant::now() < give_up {
            sleep(CHECK_EVERY).await;
        }
        sleep(PROBATION).await;
        if guard.is_alive()? {
            return Ok(if self.is_outdated(&state).await? { Handover::Refused } else { Handover::Done });
        }
        // Without a record of an ordinary end, the new program may be at fault.
        let shared = Arc::clone(&self.shared);
        let last = blocking(move || State::read(&shared.dir, instance)).await;
        Ok(if last.is_ok_and(|last| has_ordinary_end(&last)) {
            Handover::Needless
        } else {
            Handover::GuardDied
        })
    }

    async fn is_outdated(&self, state: &State) -> io::Result<bool> {
        let processes: [Option<ProcessId>; 3] = [state.guard, state.init, state.reaper];
        let shared = Arc::clone(&self.shared);
        blocking(move || {
            for process in processes.into_iter().flatten() {
                if process.is_alive()? && !outdated_files(process.pid, &shared.exe)?.is_empty() {
                    return Ok(true);
                }
            }
            Ok(false)
        })
        .await
    }

    /// The state of an instance, unless it has ended.
    pub(super) async fn unfinished(&self, instance: InstanceId) -> io::Result<Option<State>> {
        if !self.lock().contains_key(&instance) {
            return Ok(None);
        }
        let shared = Arc::clone(&self.shared);
        let state = blocking(move || State::read(&shared.dir, instance)).await.map_err(io::Error::other)?;
        Ok(Some(state).filter(|state| {
            state.spec.boot == self.shared.boot && !matches!(state.phase, Phase::Ended { .. })
        }))
    }
}

/// A workload that dies with its guard, init or reaper is killed by a signal.
fn has_ordinary_end(state: &State) -> bool {
    matches!(
        state.phase,
        Phase::Ended {
            outcome: Outcome::Ran { exit: Exit::Code(_), .. } | Outcome::Ran { cause: Cause::Stopped, .. },
            ..
        }
    )
}

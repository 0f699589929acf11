//! Follows a running container until its end, also while the engine doesn't answer.

use crate::{
    container::whole_seconds,
    error::{has_status, reason},
    text::clean,
};
use bollard::{
    Docker,
    errors::Error as EngineError,
    models::{ContainerState, ContainerStateStatusEnum as Status},
    query_parameters::{KillContainerOptions, StopContainerOptions, WaitContainerOptions},
};
use cluster_core::{
    ledger::StopSignal,
    text::{Text, catalogue::starts},
};
use futures::{StreamExt, pin_mut};
use holdfast_guard::cgroup::EngineGroup;
use std::time::Duration;
use tokio::{
    select,
    time::{Instant, sleep, sleep_until, timeout},
};

/// How much longer than the container's stop time-out the engine may take to report the end. Then the client ends, and
/// the guard kills the container's control group.
pub const STOP_MARGIN: Duration = Duration::from_secs(10);
/// How long an engine may be away when a container is to start, for example to be upgraded.
pub const ENGINE_AWAY_MAX: Duration = Duration::from_secs(30);
/// How long an engine that is away may take to come back and tell the exit code, once nothing of the container is left.
pub const EXIT_CODE_WITHIN: Duration = Duration::from_secs(8);
pub const RETRY_AFTER: Duration = Duration::from_millis(500);
/// How long the engine may take to describe the container.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How often the container is checked though the engine has reported nothing. Engines have lost events.
const CHECK_EVERY: Duration = Duration::from_secs(20);
const GROUP_CHECK_EVERY: Duration = Duration::from_secs(1);

/// How a container ended.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    Exited {
        code: u8,
        /// Whether the kernel killed one of its processes because of the memory limit.
        out_of_memory: bool,
        /// The engine's own words if it failed to run the container.
        error: Option<String>,
    },
    /// Nothing of the container is left, and the engine can't tell its exit code. The reason.
    Unknown(Text),
}

/// Waits for the container's end. A container that the engine can't tell about runs as long as `group` has processes.
pub async fn end(docker: &Docker, container: &str, group: Option<&EngineGroup>) -> End {
    let mut away_since: Option<Instant> = None;
    loop {
        let reported = select! {
            reported = await_report(docker, container, away_since.is_some()) => reported,
            () = emptied(group) => None,
        };
        let asked = timeout(ANSWER_WITHIN, docker.inspect_container(container, None)).await;
        let why = match asked.unwrap_or(Err(EngineError::RequestTimeoutError)) {
            Ok(found) => match found.state.and_then(|state| ended(&state)) {
                Some(end) => return end,
                None => {
                    away_since = None;
                    sleep(RETRY_AFTER).await;
                    continue;
                }
            },
            Err(e) if has_status(&e, 404) => return End::Unknown(starts::CONTAINER_REMOVED.text()),
            // Podman has a state `stopped` that Docker's API doesn't know.
            Err(EngineError::JsonDataError { .. }) if reported.is_some() => {
                return End::Exited { code: reported.unwrap_or(u8::MAX), out_of_memory: false, error: None };
            }
            Err(e) => reason(&e),
        };
        if group.is_some_and(|group| !group.has_no_tasks()) {
            away_since = None;
        } else if away_since.get_or_insert_with(Instant::now).elapsed() >= EXIT_CODE_WITHIN {
            return End::Unknown(why);
        }
        sleep(RETRY_AFTER).await;
    }
}

/// Returns the exit code when the engine reports the container's end, and `None` when the connection breaks or after a
/// time, which is short for an engine that was `away` before.
async fn await_report(docker: &Docker, container: &str, away: bool) -> Option<u8> {
    let options = WaitContainerOptions { condition: "not-running".into() };
    let report = docker.wait_container(container, Some(options));
    pin_mut!(report);
    let limit = if away { RETRY_AFTER } else { CHECK_EVERY };
    let code = match timeout(limit, report.next()).await.ok()?? {
        Ok(report) => report.status_code,
        Err(EngineError::DockerContainerWaitError { code, .. }) => code,
        Err(_) => return None,
    };
    u8::try_from(code).ok()
}

/// Returns when the group has no processes, also if the engine doesn't notice.
async fn emptied(group: Option<&EngineGroup>) {
    loop {
        sleep(GROUP_CHECK_EVERY).await;
        if group.is_some_and(EngineGroup::has_no_tasks) {
            return;
        }
    }
}

pub fn ended(state: &ContainerState) -> Option<End> {
    if !matches!(state.status, Some(Status::EXITED | Status::DEAD | Status::REMOVING)) {
        return None;
    }
    Some(End::Exited {
        code: state.exit_code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX),
        out_of_memory: state.oom_killed == Some(true),
        error: state.error.as_deref().map(clean).filter(|error| !error.is_empty()),
    })
}

/// Asks the container to end, and kills it after `limit`. Without `signal` it gets the stop signal of its image.
pub async fn stop(docker: &Docker, container: &str, signal: Option<StopSignal>, limit: Duration) {
    let kill_at = Instant::now() + limit;
    let patient = docker.clone().with_timeout(limit + STOP_MARGIN);
    loop {
        let asked = if let Some(signal) = signal {
            // Engines before Docker 23 ignore a signal in the request to stop.
            let options = KillContainerOptions { signal: signal.name().into() };
            patient.kill_container(container, Some(options)).await
        } else {
            let left = whole_seconds(kill_at.saturating_duration_since(Instant::now()));
            patient
                .stop_container(container, Some(StopContainerOptions { t: Some(left), signal: None }))
                .await
                .map(drop)
        };
        match asked {
            // The signal wasn't sent.
            Err(EngineError::HyperLegacyError { err }) if err.is_connect() && Instant::now() < kill_at => {
                sleep(RETRY_AFTER).await;
            }
            Err(e) if has_status(&e, 404) => return,
            _ => break,
        }
    }
    // The signal may have been sent, and many programs exit without saving after a second one.
    sleep_until(kill_at).await;
    let options = KillContainerOptions { signal: "SIGKILL".into() };
    // If this fails, the guard kills the container's control group.
    let _failed = docker.kill_container(container, Some(options)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_container_that_has_ended_has_an_end() {
        let state =
            |status| ContainerState { status: Some(status), exit_code: Some(0), ..Default::default() };
        for status in [Status::CREATED, Status::RUNNING, Status::PAUSED, Status::RESTARTING] {
            assert_eq!(ended(&state(status)), None, "{status}");
        }
        let killed = ContainerState {
            exit_code: Some(137),
            oom_killed: Some(true),
            error: Some(String::new()),
            ..state(Status::EXITED)
        };
        assert_eq!(ended(&killed), Some(End::Exited { code: 137, out_of_memory: true, error: None }));
        let strange = ContainerState { exit_code: Some(-1), ..state(Status::DEAD) };
        assert!(matches!(ended(&strange), Some(End::Exited { code: 255, .. })));
    }
}

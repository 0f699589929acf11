//! Tells the agent whether the container is ready. If its image has a HEALTHCHECK, the engine's verdict decides.

use crate::{output::say, text::clean};
use bollard::{
    Docker,
    models::{ContainerInspectResponse, HealthConfig, HealthStatusEnum},
};
use cluster_core::text::{Text, catalogue::checks};
use holdfast_guard::client_files::{Readiness, Status, StatusWriter};
use jiff::Timestamp;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const ASK_WHILE_STARTING_EVERY: Duration = Duration::from_millis(250);
const ASK_EVERY: Duration = Duration::from_secs(1);
/// Without a HEALTHCHECK, only a pause changes the status.
const ASK_WITHOUT_CHECK_EVERY: Duration = Duration::from_secs(5);
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// An engine that answers later than this may have made probes fail itself.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// The interval and the time limit of a HEALTHCHECK that names none.
pub const USUAL_PROBE_TIME: Duration = Duration::from_secs(30);
/// How late the first probe may be. Podman runs none on a host without systemd.
const FIRST_PROBE_MARGIN: Duration = Duration::from_secs(60);
/// A container stays ready during a shorter pause, such as that of `docker commit`.
const SHORT_PAUSE: Duration = Duration::from_secs(20);

/// Follows the health of a running container. Never returns.
pub async fn follow(
    docker: &Docker,
    container: &str,
    ignore: bool,
    stop_timeout_ms: u64,
    mut writer: StatusWriter,
) {
    let mut judge = Judge::new(stop_timeout_ms, Instant::now());
    if ignore {
        judge.ready_without_probes(&checks::CONTAINER_RUNS.text());
    }
    loop {
        writer.set(&judge.status);
        // A pause freezes this process, too, and fails the engine's probes. So a late answer counts from when it was due.
        let asked = Instant::now() + judge.interval();
        sleep(asked.saturating_duration_since(Instant::now())).await;
        let answer = timeout(ANSWER_WITHIN, docker.inspect_container(container, None)).await;
        let found = answer.ok().and_then(Result::ok);
        if found.is_none() || asked.elapsed() > SLOW_AFTER {
            judge.engine_troubled_at = Some(Timestamp::now());
        }
        match found {
            Some(found) => judge.step(Instant::now(), &found),
            None => judge.unprobed_since = Instant::now(),
        }
    }
}

struct Judge {
    status: Status,
    /// False once it is known that no HEALTHCHECK applies.
    follows_probes: bool,
    /// When the engine was last slow or away. Probes that began before don't count as failed.
    engine_troubled_at: Option<Timestamp>,
    /// Since when the engine has answered, if it has run no probe.
    unprobed_since: Instant,
    /// Since when a container that was ready has been paused.
    paused_since: Option<Instant>,
}

impl Judge {
    fn new(stop_timeout_ms: u64, now: Instant) -> Self {
        let status = Status {
            readiness: Readiness::Starting,
            output: checks::WAITS_FOR_CONTAINER.text(),
            stop_timeout_ms: Some(stop_timeout_ms),
        };
        Self {
            status,
            follows_probes: true,
            engine_troubled_at: None,
            unprobed_since: now,
            paused_since: None,
        }
    }

    fn interval(&self) -> Duration {
        if self.status.readiness == Readiness::Starting {
            ASK_WHILE_STARTING_EVERY
        } else if self.follows_probes || self.paused_since.is_some() {
            ASK_EVERY
        } else {
            ASK_WITHOUT_CHECK_EVERY
        }
    }

    fn ready_without_probes(&mut self, output: &Text) {
        self.status.readiness = Readiness::Ready;
        self.status.output.clone_from(output);
        self.follows_probes = false;
    }

    /// The engine runs no probe in a paused container, so no failed one would show that it doesn't serve.
    fn follow_pause(&mut self, now: Instant, is_paused: bool) {
        match (self.paused_since, is_paused) {
            (None, true) if self.status.readiness == Readiness::Ready => self.paused_since = Some(now),
            (Some(since), true) if now.duration_since(since) >= SHORT_PAUSE => {
                self.status.readiness = Readiness::Starting;
                self.status.output = checks::CONTAINER_PAUSED.text();
            }
            (Some(_), false) => {
                self.paused_since = None;
                self.status.readiness = Readiness::Ready;
                let reason =
                    if self.follows_probes { checks::HEALTHCHECK_PASSES } else { checks::CONTAINER_RUNS };
                self.status.output = reason.text();
            }
            _ => {}
        }
    }

    fn step(&mut self, now: Instant, found: &ContainerInspectResponse) {
        self.follow_pause(now, found.state.as_ref().is_some_and(|state| state.paused == Some(true)));
        if !self.follows_probes {
            return;
        }
        // Docker calls a container unhealthy that is paused or has ended.
        let state =
            found.state.as_ref().filter(|state| state.running == Some(true) && state.paused != Some(true));
        let Some(state) = state else { return };
        let check = found.config.as_ref().and_then(|config| config.healthcheck.as_ref());
        let Some(check) = check.filter(|check| has_command(check)) else {
            return self.ready_without_probes(&checks::CONTAINER_RUNS.text());
        };
        let health = state.health.clone().unwrap_or_default();
        let Some(probe) = health.log.as_ref().and_then(|log| log.last()) else {
            if now.duration_since(self.unprobed_since) > first_probe_within(check) {
                self.ready_without_probes(&checks::HEALTHCHECK_NOT_RUN.text());
                say(&self.status.output);
            }
            return;
        };
        let began = probe.start.as_ref().and_then(|start| start.parse::<Timestamp>().ok());
        let is_doubtful =
            self.engine_troubled_at.zip(began).is_some_and(|(troubled, began)| began <= troubled);
        match health.status {
            Some(HealthStatusEnum::HEALTHY) => {
                (self.status.readiness, self.status.output) =
                    (Readiness::Ready, checks::HEALTHCHECK_PASSES.text());
            }
            // An engine that ends calls its containers unhealthy, without a failed probe.
            Some(HealthStatusEnum::UNHEALTHY) if probe.exit_code != Some(0) && !is_doubtful => {
                let code = probe.exit_code.filter(|code| *code > 0);
                let failed = code.map_or_else(
                    || checks::HEALTHCHECK_FAILED.text(),
                    |code| checks::HEALTHCHECK_EXITED.with(&[&code]),
                );
                self.status.readiness = Readiness::Unhealthy;
                self.status.output = failed.with_detail(&clean(probe.output.as_deref().unwrap_or_default()));
            }
            // After a restart of the engine, a container that was ready may be "starting" again.
            _ => {}
        }
    }
}

pub fn has_command(check: &HealthConfig) -> bool {
    let kind = check.test.as_ref().and_then(|test| test.first());
    kind.is_some_and(|kind| kind != "NONE")
}

fn first_probe_within(check: &HealthConfig) -> Duration {
    let time = |nanos: Option<i64>| {
        let nanos = nanos.and_then(|nanos| u64::try_from(nanos).ok()).filter(|nanos| *nanos > 0);
        nanos.map(Duration::from_nanos)
    };
    let probe = [check.interval, check.timeout].map(|nanos| time(nanos).unwrap_or(USUAL_PROBE_TIME));
    time(check.start_period).unwrap_or_default() + probe[0] + probe[1] + FIRST_PROBE_MARGIN
}

#[cfg(test)]
mod tests {
    use super::*;
    use Readiness::{Ready, Starting, Unhealthy};
    use serde_json::{Value, json};

    fn container(test: &str, health: &Value) -> ContainerInspectResponse {
        let found = json!({
            "Config": { "Healthcheck": { "Test": [test, "probe"] } },
            "State": { "Running": true, "Health": health },
        });
        serde_json::from_value(found).unwrap()
    }

    fn probed(status: &str, code: i64, second: u32) -> ContainerInspectResponse {
        let start = format!("2026-01-01T01:00:{second:02}.5+01:00");
        container(
            "CMD",
            &json!({ "Status": status, "Log": [{ "Start": start, "ExitCode": code, "Output": "no db\n" }] }),
        )
    }

    fn step(judge: &mut Judge, found: &ContainerInspectResponse) -> Readiness {
        judge.step(Instant::now(), found);
        judge.status.readiness
    }

    #[test]
    fn a_container_without_a_check_is_ready_once_it_runs() {
        let mut judge = Judge::new(0, Instant::now());
        assert_eq!(step(&mut judge, &ContainerInspectResponse::default()), Starting);
        assert_eq!(step(&mut judge, &container("NONE", &Value::Null)), Ready);
        assert_eq!(judge.interval(), ASK_WITHOUT_CHECK_EVERY);
    }

    #[test]
    fn an_ignored_check_makes_no_container_unhealthy() {
        let mut judge = Judge::new(0, Instant::now());
        judge.ready_without_probes(&checks::CONTAINER_RUNS.text());
        assert_eq!(step(&mut judge, &probed("unhealthy", 1, 1)), Ready);
    }

    #[test]
    fn the_verdict_of_the_engine_counts() {
        let mut judge = Judge::new(0, Instant::now());
        assert_eq!(step(&mut judge, &probed("starting", 1, 1)), Starting);
        assert_eq!(step(&mut judge, &probed("healthy", 0, 2)), Ready);
        assert_eq!(step(&mut judge, &probed("unhealthy", 1, 3)), Unhealthy);
        assert_eq!(judge.status.output, "the HEALTHCHECK of the image exited with code 1: no db");
    }

    #[test]
    fn a_container_is_not_ready_during_a_long_pause() {
        let paused = serde_json::from_value(json!({ "State": { "Running": true, "Paused": true } })).unwrap();
        let unchecked = container("NONE", &Value::Null);
        for (before, after) in
            [(probed("healthy", 0, 1), probed("unhealthy", 0, 1)), (unchecked.clone(), unchecked)]
        {
            let mut judge = Judge::new(0, Instant::now());
            assert_eq!(step(&mut judge, &before), Ready);
            assert_eq!(step(&mut judge, &paused), Ready);
            judge.step(Instant::now() + SHORT_PAUSE, &paused);
            assert_eq!(judge.status.readiness, Starting);
            assert_eq!(step(&mut judge, &after), Ready);
        }
    }

    #[test]
    fn trouble_of_the_engine_makes_no_container_unhealthy() {
        let mut judge = Judge::new(0, Instant::now());
        assert_eq!(step(&mut judge, &probed("healthy", 0, 1)), Ready);
        assert_eq!(step(&mut judge, &probed("unhealthy", 0, 1)), Ready);
        assert_eq!(step(&mut judge, &probed("starting", 0, 1)), Ready);
        judge.engine_troubled_at = "2026-01-01T00:00:10Z".parse().ok();
        assert_eq!(step(&mut judge, &probed("unhealthy", -1, 9)), Ready);
        assert_eq!(step(&mut judge, &probed("unhealthy", -1, 11)), Unhealthy);
    }

    #[test]
    fn a_check_that_the_engine_never_runs_does_not_count() {
        let (began, found) = (Instant::now(), container("CMD", &json!({ "Status": "starting" })));
        let mut judge = Judge::new(0, began);
        judge.step(began + Duration::from_secs(119), &found);
        assert_eq!(judge.status.readiness, Starting);
        judge.step(began + Duration::from_secs(121), &found);
        assert_eq!(
            (judge.status.readiness, judge.status.output),
            (Ready, checks::HEALTHCHECK_NOT_RUN.text())
        );
    }
}

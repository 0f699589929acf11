//! Decides when each container of a project starts, and when the project has failed. No clock and no I/O.
//!
//! With `Project::as_compose`, each service follows its own restart policy, and `judgement` decides about the whole project.
//! Otherwise each failed or unhealthy container is restarted, until one has used up the workload's restarts.

mod judgement;
pub(crate) mod rules;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_as_compose;

pub use judgement::{Outcome, Trial};

use crate::project::{Condition, Coupling, Limits, Project, Service};
use cluster_core::{
    ledger::{ServiceRole, ServiceState, ServiceStatus},
    text::{Text, catalogue::compose},
};
use rules::Restart;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

/// How long a container without a health check must run until the project is ready.
const READY_AFTER: Duration = Duration::from_secs(1);
/// How long all containers must run until an update has succeeded.
pub const SETTLED_AFTER: Duration = Duration::from_secs(5);
/// How long the new containers of an update may fail while they wait for each other.
const UPDATE_GRACE: Duration = Duration::from_secs(30);
/// After a run of this length, the delay of the next restart is the shortest again.
const STEADY_AFTER: Duration = Duration::from_secs(10);
/// The longest delay of a restart at the beginning of a grace period. It grows with the time.
const GRACE_DELAY: Duration = Duration::from_secs(1);
/// More failures, in a row or within the restart window, are reported as a crash loop.
const FAILURES_OF_NO_LOOP: usize = 2;
const PROBE_PAUSE_MIN: Duration = Duration::from_millis(250);
const PROBE_PAUSE_MAX: Duration = Duration::from_secs(5);
const ENGINE_RETRY: Duration = Duration::from_millis(500);

/// Identifies a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub service: String,
    /// From 1.
    pub number: u32,
}

/// The engine's verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    NoCheck,
    Starting,
    Healthy,
    Unhealthy,
    Paused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Time has passed. During maintenance nothing is restarted.
    Tick {
        in_maintenance: bool,
    },
    /// The engine answers again. Its restart may have stopped all containers.
    EngineReturned,
    /// Also if an operator has started a container that had exited.
    Launched(Key, Launch),
    Runs(Key, Health),
    /// `by_itself`: it is known that nobody has stopped it.
    Exited {
        key: Key,
        code: u8,
        by_itself: bool,
        out_of_memory: bool,
    },
    /// It has exited after `docker stop` or `docker kill`. Only with `as_compose`.
    Stopped(Key),
    Removed(Key),
    Probed(Key, Probe),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Launch {
    Started,
    Refused(Text),
    EngineAway,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    Passed,
    Failed(Text),
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Starts the container, and answers with `Event::Launched`.
    Launch { key: Key, stops_first: bool },
    /// Runs the command of its health check, and answers with `Event::Probed`.
    Probe(Key),
    /// The container is restarted for this reason. For the workload's output.
    Say(Text),
    /// The container stays as it is, despite this problem. For the workload's output.
    Warn(Text),
    /// The project can't continue, because of this failure.
    GiveUp(Failure),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub key: Key,
    pub why: Text,
    pub exit_code: Option<u8>,
}

#[derive(Clone, Debug)]
enum Phase {
    Waiting {
        until: Instant,
        stops_first: bool,
    },
    Launching,
    Running(Run),
    Completed,
    /// It isn't restarted.
    Exited(Exit),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    ByItself,
    ByOperator,
}

#[derive(Clone, Debug)]
struct Run {
    since: Instant,
    /// `None` until the engine has described the container.
    health: Option<Health>,
    has_passed: bool,
    /// A probe has confirmed the engine's verdict. Only with `as_compose`.
    is_unhealthy: bool,
    /// `None` while a probe is under way.
    probe_at: Option<Instant>,
}

#[derive(Clone, Debug)]
struct Container {
    phase: Phase,
    /// A service that initialises its data may run a temporary server, which a frequent probe would find.
    probes_early: bool,
    restarts: u32,
    /// The failures that count towards the limit.
    counted: Vec<Instant>,
    quick_failures: u32,
    last_failure: Option<Failure>,
    has_started: bool,
    /// The restarts that count towards `on-failure:N`.
    restarts_by_policy: u32,
    /// All failures within the workload's restart window.
    recent_failures: Vec<Instant>,
    /// It had failed often at its last failure.
    keeps_failing: bool,
    /// The first failure since its last steady run.
    failing_since: Option<Instant>,
    /// How long it ran before its last failure.
    last_run: Duration,
    /// How often in a row the engine has refused to start it.
    refusals: u32,
}

impl Container {
    const fn new(now: Instant, probes_early: bool) -> Self {
        Self {
            phase: Phase::Waiting { until: now, stops_first: false },
            probes_early,
            restarts: 0,
            counted: Vec::new(),
            quick_failures: 0,
            last_failure: None,
            has_started: false,
            restarts_by_policy: 0,
            recent_failures: Vec::new(),
            keeps_failing: false,
            failing_since: None,
            last_run: Duration::ZERO,
            refusals: 0,
        }
    }

    fn forget_failures(&mut self) {
        self.quick_failures = 0;
        self.keeps_failing = false;
        self.failing_since = None;
    }
}

pub struct Supervisor {
    services: BTreeMap<String, Service>,
    limits: Limits,
    containers: BTreeMap<Key, Container>,
    /// Many services exit until another one listens, and rely on `restart: always`. Such failures don't count then.
    grace: std::ops::Range<Instant>,
    in_maintenance: bool,
    as_compose: bool,
    /// Empty without `as_compose`.
    roles: BTreeMap<String, ServiceRole>,
    /// The project has been ready on this host.
    has_served: bool,
}

impl Supervisor {
    /// `fresh`: the services that start without data.
    #[must_use]
    pub fn new(now: Instant, project: &Project, fresh: &BTreeSet<String>) -> Self {
        let mut supervisor = Self {
            services: BTreeMap::new(),
            limits: project.limits,
            containers: BTreeMap::new(),
            grace: now..now,
            in_maintenance: false,
            as_compose: project.as_compose,
            roles: BTreeMap::new(),
            has_served: false,
        };
        supervisor.replace(now, project, &project.services.keys().cloned().collect(), fresh);
        supervisor.begin_grace(now, supervisor.containers.len(), supervisor.patience());
        supervisor
    }

    /// Takes on another version, in which the services in `changed` have new containers.
    pub fn replace(
        &mut self,
        now: Instant,
        project: &Project,
        changed: &BTreeSet<String>,
        fresh: &BTreeSet<String>,
    ) {
        self.services = project.services.clone();
        self.limits = project.limits;
        self.as_compose = project.as_compose;
        self.roles = if project.as_compose { rules::roles(project) } else { BTreeMap::new() };
        self.containers.retain(|key, _| !changed.contains(&key.service));
        // As `docker compose up` does.
        self.start_again(now, |_| true);
        let kept = self.containers.len();
        // The grace period of the start would delay a rollback.
        if !changed.is_empty() {
            self.grace = now..now;
        }
        for (name, service) in project.services.iter().filter(|(name, _)| changed.contains(*name)) {
            let container = Container::new(now, !fresh.contains(name));
            let keys = (1..=service.replicas).map(|number| Key { service: name.clone(), number });
            self.containers.extend(keys.map(|key| (key, container.clone())));
        }
        self.begin_grace(now, self.containers.len() - kept, UPDATE_GRACE.min(self.patience()));
    }

    fn start_again(&mut self, now: Instant, is_wanted: impl Fn(Exit) -> bool) {
        for container in self.containers.values_mut() {
            if matches!(container.phase, Phase::Exited(exit) if is_wanted(exit)) {
                container.phase = Phase::Waiting { until: now, stops_first: false };
                container.restarts_by_policy = 0;
            }
        }
    }

    /// A container that starts alone waits for no other.
    fn begin_grace(&mut self, now: Instant, starting: usize, length: Duration) {
        if starting > 1 {
            self.grace = now..now + length;
        }
    }

    const fn patience(&self) -> Duration {
        Duration::from_millis(self.limits.healthy_within_ms)
    }

    pub fn step(&mut self, now: Instant, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Tick { in_maintenance } => {
                self.in_maintenance = in_maintenance;
                if self.as_compose && !in_maintenance {
                    effects.extend(self.reason_to_give_up(now).map(Effect::GiveUp));
                }
                self.has_served |= self.is_ready(now);
                self.launch_due(now, effects);
                self.probe_due(now, effects);
            }
            Event::EngineReturned => {
                self.grace = now..now + self.patience();
                // An engine that shuts down stops its containers as an operator would.
                self.start_again(now, |exit| exit == Exit::ByOperator);
            }
            Event::Launched(key, launch) => self.launched(now, key, launch, effects),
            Event::Runs(key, health) => {
                if let Some(run) = self.run_mut(&key) {
                    run.health = Some(health);
                    run.has_passed |= health == Health::Healthy;
                    run.is_unhealthy &= health != Health::Healthy;
                }
            }
            // Only a container that is stopped to be removed comes back by itself.
            Event::Removed(key) if self.has_exited(&key, Exit::ByOperator) => {
                self.set_phase(&key, Phase::Waiting { until: now, stops_first: false });
            }
            Event::Exited { key, .. } | Event::Stopped(key) | Event::Removed(key)
                if self.run_mut(&key).is_none() => {}
            Event::Exited { key, code: 0, by_itself: true, .. } if self.services[&key.service].completes => {
                self.set_phase(&key, Phase::Completed);
            }
            Event::Exited { key, code, out_of_memory, by_itself } => {
                let why = match out_of_memory {
                    true => compose::SERVICE_OUT_OF_MEMORY.with(&[&key.service]),
                    false => compose::SERVICE_EXITED.with(&[&key.service, &code]),
                };
                let failure = Failure { key, why, exit_code: Some(code) };
                if self.as_compose && by_itself {
                    self.follow_restart_policy(now, failure, code, effects);
                } else {
                    self.failed(now, failure, effects);
                }
            }
            Event::Stopped(key) => {
                let why = compose::SERVICE_STOPPED.with(&[&key.service]);
                self.leave_stopped(Exit::ByOperator, Failure { key, why, exit_code: None }, effects);
            }
            Event::Removed(key) => {
                let why = compose::SERVICE_REMOVED.with(&[&key.service]);
                self.failed(now, Failure { key, why, exit_code: None }, effects);
            }
            Event::Probed(key, probe) => self.probed(now, key, probe, effects),
        }
    }

    fn follow_restart_policy(&mut self, now: Instant, failure: Failure, code: u8, effects: &mut Vec<Effect>) {
        let policy = Restart::of(&self.services[&failure.key.service]);
        let Some(container) = self.containers.get_mut(&failure.key) else { return };
        if !policy.applies(code, container.restarts_by_policy) {
            return self.leave_stopped(Exit::ByItself, failure, effects);
        }
        container.restarts_by_policy += 1;
        // A job that sleeps between its runs may rely on `restart: always`.
        if code == 0 && matches!(&container.phase, Phase::Running(run) if now - run.since >= STEADY_AFTER) {
            container.phase = Phase::Waiting { until: now, stops_first: false };
            container.forget_failures();
            effects.push(Effect::Say(failure.why));
        } else {
            self.failed(now, failure, effects);
        }
    }

    fn leave_stopped(&mut self, exit: Exit, failure: Failure, effects: &mut Vec<Effect>) {
        let Some(container) = self.containers.get_mut(&failure.key) else { return };
        effects.push(Effect::Warn(failure.why.clone()));
        container.phase = Phase::Exited(exit);
        container.last_failure = Some(failure);
        container.forget_failures();
    }

    fn launch_due(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let mut due = Vec::new();
        for (key, container) in &self.containers {
            let is_held = self.in_maintenance && container.restarts > 0;
            if let Phase::Waiting { until, stops_first } = container.phase
                && now >= until
                && !is_held
                && self.awaited_by(now, key).next().is_none()
            {
                due.push((key.clone(), stops_first));
            }
        }
        for (key, stops_first) in due {
            self.set_phase(&key, Phase::Launching);
            effects.push(Effect::Launch { key, stops_first });
        }
    }

    /// The containers for which the next start of this one waits.
    fn awaited_by<'s>(&'s self, now: Instant, waiting: &Key) -> impl Iterator<Item = &'s Key> + use<'s> {
        let service = &self.services[&waiting.service];
        let is_restart = self.containers[waiting].has_started;
        let is_awaited = move |(key, container): &(&Key, &Container)| {
            let Some(dependency) = service.depends_on.get(&key.service) else { return false };
            // The engine's restart policy knows nothing of `depends_on`.
            let is_waived = self.as_compose
                && dependency.coupling != Coupling::Namespace
                && (is_restart
                    || (dependency.condition == Condition::Started && container.has_started)
                    || (rules::is_optional(service, &key.service) && container.problem(now).is_some()));
            let is_met = match (&container.phase, dependency.condition) {
                (Phase::Completed, _) | (Phase::Running(_), Condition::Started) => true,
                (Phase::Running(run), Condition::Healthy) => run.is_up(),
                _ => false,
            };
            !is_met && !is_waived
        };
        self.containers.iter().filter(is_awaited).map(|(key, _)| key)
    }

    /// The engine's first probe comes after 30 s by default, so a starting container is probed sooner. The engine also
    /// calls a container unhealthy that was paused, so that verdict is confirmed by a probe.
    fn probe_due(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        for (key, container) in &mut self.containers {
            let Phase::Running(run) = &mut container.phase else { continue };
            let is_wanted = match run.health {
                Some(Health::Starting) => container.probes_early && !run.has_passed,
                Some(Health::Unhealthy) => !self.in_maintenance,
                Some(Health::NoCheck | Health::Healthy | Health::Paused) | None => false,
            };
            if is_wanted && run.probe_at.take_if(|at| now >= *at).is_some() {
                effects.push(Effect::Probe(key.clone()));
            }
        }
    }

    fn probed(&mut self, now: Instant, key: Key, probe: Probe, effects: &mut Vec<Effect>) {
        let (patience, as_compose) = (self.patience(), self.as_compose);
        let Some(run) = self.run_mut(&key).filter(|run| run.probe_at.is_none()) else { return };
        let age = now - run.since;
        run.probe_at = Some(now + (age / 10).clamp(PROBE_PAUSE_MIN, PROBE_PAUSE_MAX));
        match probe {
            Probe::Passed => {
                run.has_passed = true;
                run.is_unhealthy = false;
            }
            // Compose never restarts an unhealthy container. It may be in a crash recovery.
            Probe::Failed(output) if as_compose => {
                if run.health == Some(Health::Unhealthy) && !std::mem::replace(&mut run.is_unhealthy, true) {
                    let why = compose::SERVICE_UNHEALTHY.with(&[&key.service]).with_detail(&output);
                    effects.push(Effect::Warn(why.clone()));
                    let failure = Failure { key: key.clone(), why, exit_code: None };
                    self.containers.entry(key).and_modify(|container| container.last_failure = Some(failure));
                }
            }
            // Compose doesn't restart a service that is unhealthy during a slow start.
            Probe::Failed(output)
                if run.health == Some(Health::Unhealthy) && (run.has_passed || age >= patience) =>
            {
                let why = compose::SERVICE_UNHEALTHY.with(&[&key.service]).with_detail(&output);
                self.failed(now, Failure { key, why, exit_code: None }, effects);
            }
            Probe::Failed(_) | Probe::Unknown => {}
        }
    }

    fn launched(&mut self, now: Instant, key: Key, launch: Launch, effects: &mut Vec<Effect>) {
        let is_expected =
            |container: &&mut Container| matches!(container.phase, Phase::Launching | Phase::Exited(_));
        let Some(container) = self.containers.get_mut(&key).filter(is_expected) else { return };
        match launch {
            Launch::Started => {
                let run = Run {
                    since: now,
                    health: None,
                    has_passed: false,
                    is_unhealthy: false,
                    probe_at: Some(now + PROBE_PAUSE_MIN),
                };
                container.phase = Phase::Running(run);
                container.has_started = true;
                container.refusals = 0;
                self.restart_users_of_namespaces(now, &key.service);
            }
            Launch::EngineAway => {
                self.set_phase(&key, Phase::Waiting { until: now + ENGINE_RETRY, stops_first: true })
            }
            Launch::Refused(why) => {
                container.refusals += 1;
                let why = compose::SERVICE_NOT_STARTED.with(&[&key.service, &why]);
                self.failed(now, Failure { key, why, exit_code: None }, effects);
            }
        }
    }

    /// They would stay in the namespaces of the earlier run, without a network.
    fn restart_users_of_namespaces(&mut self, now: Instant, provider: &str) {
        for (key, container) in &mut self.containers {
            let dependency = self.services[&key.service].depends_on.get(provider);
            if dependency.is_some_and(|how| how.coupling == Coupling::Namespace)
                && matches!(container.phase, Phase::Running(_))
            {
                container.phase = Phase::Waiting { until: now, stops_first: true };
            }
        }
    }

    fn failed(&mut self, now: Instant, failure: Failure, effects: &mut Vec<Effect>) {
        let Limits { restart_attempts, restart_window_ms, backoff_min_ms, backoff_max_ms, .. } = self.limits;
        let is_in_grace = self.grace.contains(&now);
        let may_wait = is_in_grace || self.in_maintenance || !self.are_dependencies_up(&failure.key.service);
        let Some(container) = self.containers.get_mut(&failure.key) else { return };
        let ran = if let Phase::Running(run) = &container.phase { Some(now - run.since) } else { None };
        if ran >= Some(STEADY_AFTER) {
            container.forget_failures();
        }
        let is_recent = |at: &Instant| now - *at < Duration::from_millis(restart_window_ms);
        container.recent_failures.retain(is_recent);
        container.recent_failures.push(now);
        container.keeps_failing = container.recent_failures.len() > FAILURES_OF_NO_LOOP
            || container.quick_failures as usize >= FAILURES_OF_NO_LOOP;
        container.failing_since.get_or_insert(now);
        container.last_run = ran.unwrap_or_default();
        // Waiting for another service doesn't help a container that the engine can't start.
        if !may_wait || ran.is_none() {
            container.counted.retain(is_recent);
            container.counted.push(now);
        }
        let doubled = backoff_min_ms.saturating_mul(1 << container.quick_failures.min(20));
        let mut delay = Duration::from_millis(doubled.min(backoff_max_ms));
        if is_in_grace {
            delay = delay.min(GRACE_DELAY + (now - self.grace.start) / 5);
        }
        container.phase =
            Phase::Waiting { until: now + delay, stops_first: failure.exit_code.is_none() && ran.is_some() };
        container.last_failure = Some(failure.clone());
        container.quick_failures += 1;
        if !self.as_compose && container.counted.len() > restart_attempts as usize {
            effects.push(Effect::GiveUp(failure));
        } else {
            container.restarts += 1;
            effects.push(Effect::Say(failure.why));
        }
    }

    fn are_dependencies_up(&self, service: &str) -> bool {
        let dependencies = &self.services[service].depends_on;
        let mut containers =
            self.containers.iter().filter(|(key, _)| dependencies.contains_key(&key.service));
        containers.all(|(_, container)| container.phase.is_up())
    }

    fn run_mut(&mut self, key: &Key) -> Option<&mut Run> {
        if let Phase::Running(run) = &mut self.containers.get_mut(key)?.phase { Some(run) } else { None }
    }

    fn has_exited(&self, key: &Key, how: Exit) -> bool {
        self.containers
            .get(key)
            .is_some_and(|container| matches!(container.phase, Phase::Exited(exit) if exit == how))
    }

    fn role(&self, key: &Key) -> ServiceRole {
        self.roles.get(&key.service).copied().unwrap_or_default()
    }

    fn set_phase(&mut self, key: &Key, phase: Phase) {
        self.containers.entry(key.clone()).and_modify(|container| container.phase = phase);
    }

    /// The containers that were started, and haven't exited as far as is known.
    pub fn running(&self) -> impl Iterator<Item = &Key> {
        self.containers
            .iter()
            .filter(|(_, container)| matches!(container.phase, Phase::Running(_)))
            .map(|(key, _)| key)
    }

    /// The containers that have exited, and that only an operator starts again.
    pub fn exited(&self) -> impl Iterator<Item = &Key> {
        self.containers
            .iter()
            .filter(|(_, container)| matches!(container.phase, Phase::Exited(_)))
            .map(|(key, _)| key)
    }

    /// Whether each service runs, is healthy or has completed. With `as_compose`, some may fail instead.
    #[must_use]
    pub fn is_ready(&self, now: Instant) -> bool {
        if self.as_compose {
            return self.serves_with_all_it_can(now);
        }
        self.is_up(|run| run.has_passed || now - run.since >= READY_AFTER)
    }

    /// Whether that has been so for long enough to trust a new version.
    #[must_use]
    pub fn is_settled(&self, now: Instant) -> bool {
        self.is_up(|run| now - run.since >= SETTLED_AFTER)
    }

    fn is_up(&self, is_proven: impl Fn(&Run) -> bool) -> bool {
        self.containers.values().all(|container| match &container.phase {
            Phase::Running(run) => run.is_up() && is_proven(run),
            other => other.is_up(),
        })
    }

    #[must_use]
    pub fn statuses(&self, now: Instant) -> Vec<ServiceStatus> {
        // Otherwise a container that exits after each start would seem to serve again and again.
        let may_fail_again = |container: &Container, run: &Run| {
            container.quick_failures > 1 && now - run.since < SETTLED_AFTER
        };
        let status = |(key, container): (&Key, &Container)| ServiceStatus {
            name: key.service.clone(),
            number: key.number,
            state: match &container.phase {
                Phase::Completed => ServiceState::Completed,
                Phase::Running(run) if run.health == Some(Health::Paused) => ServiceState::Waiting,
                Phase::Running(run) if run.is_unhealthy && !run.has_passed => ServiceState::Starting,
                Phase::Running(run) if run.has_passed && run.is_up() => ServiceState::Healthy,
                Phase::Running(run) if run.is_up() && !may_fail_again(container, run) => {
                    ServiceState::Running
                }
                Phase::Exited(_) => ServiceState::Restarting,
                _ if container.last_failure.is_some() => ServiceState::Restarting,
                Phase::Waiting { .. } => ServiceState::Waiting,
                Phase::Launching | Phase::Running(_) => ServiceState::Starting,
            },
            restarts: container.restarts,
            last_failure: container.last_failure.as_ref().map(|failure| failure.why.clone()),
            role: self.role(key),
            problem: container.problem(now).filter(|_| self.as_compose),
        };
        self.containers.iter().map(status).collect()
    }
}

impl Phase {
    fn is_up(&self) -> bool {
        match self {
            Self::Running(run) => run.is_up(),
            Self::Completed => true,
            Self::Waiting { .. } | Self::Launching | Self::Exited(_) => false,
        }
    }
}

impl Run {
    fn is_up(&self) -> bool {
        (self.has_passed && !self.is_unhealthy) || self.health == Some(Health::NoCheck)
    }
}

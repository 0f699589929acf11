//! The loop of the client: tells the supervisor what the engine says, carries out its effects, and reports to the agent.

use super::{
    NUMBER_LABEL, SERVICE_LABEL,
    containers::{Containers, Started},
    exits::{self, Cause},
    output::{self, Lines, SharedOutput},
    provision::Provider,
    strays,
    update::Update,
};
use crate::{
    check::ask,
    discard,
    error::{Error, reason},
    follow::{ANSWER_WITHIN, EXIT_CODE_WITHIN},
    names::NameService,
    output::{Output, say, say_reason},
};
use bollard::errors::Error as EngineError;
use cluster_core::{
    ledger::ServiceStatus,
    text::{Text, catalogue::compose},
};
use futures::future::join_all;
use holdfast_compose::{
    mask::Mask,
    plan::Plan,
    supervisor::{Effect, Event, Failure, Key, Launch, Supervisor},
};
use holdfast_guard::client_files::{ClientFiles, Readiness, Status, StatusWriter};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};
use tokio::{
    select,
    signal::unix::Signal,
    sync::{Mutex, Notify},
    task::JoinSet,
    time::{sleep, timeout},
};

const TICK_WHILE_STARTING: Duration = Duration::from_millis(100);
const TICK: Duration = Duration::from_secs(1);
/// How often the containers are examined although the engine has reported nothing. Engines have lost events.
const OBSERVE_EVERY: Duration = Duration::from_secs(10);
/// The same while a container has exited, so that `docker start` is noticed.
const OBSERVE_EXITED_EVERY: Duration = Duration::from_secs(2);
/// How often the read-only files are compared with the version.
const SAVE_EDITS_EVERY: Duration = Duration::from_secs(10);

pub struct Supervision {
    pub(super) provider: Provider,
    pub(super) plan: Arc<Plan>,
    pub(super) supervisor: Supervisor,
    pub(super) update: Update,
    /// The failures for which the supervisor gives the project up.
    pub(super) given_up: Vec<Failure>,
    launches: JoinSet<(Key, Started)>,
    probes: JoinSet<Event>,
    copiers: JoinSet<()>,
    /// Has at most one task.
    edit_check: JoinSet<()>,
    /// The same, with the plan whose networks it watches.
    stray_watch: (JoinSet<()>, Weak<Plan>),
    outputs: BTreeMap<Key, SharedOutput>,
    names: BTreeMap<Key, NameService>,
    /// `None`: the containers are to be examined at once.
    observed_at: Option<Instant>,
    engine_away_since: Option<Instant>,
    lacks_container: bool,
    /// It stays ready while single services restart.
    pub(super) is_ready: bool,
    /// The data has recorded that the present version works.
    pub(super) is_confirmed: bool,
    status: StatusWriter,
    reported: Vec<ServiceStatus>,
}

impl Supervision {
    pub fn new(provider: Provider, plan: Arc<Plan>, fresh: &BTreeSet<String>) -> Self {
        Self {
            supervisor: Supervisor::new(Instant::now(), &plan.version.project, fresh),
            status: StatusWriter::new(provider.containers.settings.files.clone()),
            provider,
            plan,
            update: Update::default(),
            given_up: Vec::new(),
            launches: JoinSet::new(),
            probes: JoinSet::new(),
            copiers: JoinSet::new(),
            edit_check: JoinSet::new(),
            stray_watch: (JoinSet::new(), Weak::new()),
            outputs: BTreeMap::new(),
            names: BTreeMap::new(),
            observed_at: None,
            engine_away_since: None,
            lacks_container: false,
            is_ready: false,
            is_confirmed: false,
            reported: Vec::new(),
        }
    }

    pub(super) const fn containers(&self) -> &Containers {
        &self.provider.containers
    }

    pub(super) fn files(&self) -> Option<&ClientFiles> {
        self.containers().settings.files.as_ref()
    }

    /// Returns the exit code for this process. The agent removes the containers, so that a move doesn't wait for that.
    pub async fn run(mut self, terminate: &mut Signal) -> Result<u8, Error> {
        let failure = select! {
            _ = terminate.recv() => None,
            failure = self.serve() => Some(failure),
        };
        let _guard_kills_late_starts = timeout(ANSWER_WITHIN, self.finish_launches()).await;
        self.containers()
            .stop_services(&self.plan.version.project, &self.plan.services.keys().cloned().collect())
            .await;
        let _disk_hangs = timeout(ANSWER_WITHIN, self.provider.try_save_edits(&self.plan)).await;
        let mut copiers = std::mem::take(&mut self.copiers);
        let _engine_is_away =
            timeout(ANSWER_WITHIN, async { while copiers.join_next().await.is_some() {} }).await;
        copiers.shutdown().await;
        let Some(failure) = failure.transpose()? else { return Ok(0) };
        if let Some(output) = self.outputs.get(&failure.key) {
            say(&format!("the last output of service {}:", failure.key.service));
            let _guard_has_ended = output.lock().await.writer().repeat_last();
        }
        say_reason(&self.containers().settings, &failure.why);
        Ok(failure.exit_code.filter(|code| *code != 0).unwrap_or(1))
    }

    async fn serve(&mut self) -> Result<Failure, Error> {
        let changed = Arc::new(Notify::new());
        let mut watcher = JoinSet::new();
        watcher.spawn(self.containers().clone().watch(changed.clone()));
        loop {
            self.watch_for_strays();
            self.observe().await?;
            if std::mem::take(&mut self.lacks_container)
                && let Err(error) = self.provider.replace_missing(&self.plan).await
            {
                say(&error.to_string());
            }
            self.advance_update().await?;
            if let Some(failure) = self.given_up.pop() {
                return Ok(failure);
            }
            self.step(Event::Tick {
                in_maintenance: self.files().is_some_and(ClientFiles::is_in_maintenance),
            });
            self.report();
            self.check_for_edits();
            while self.copiers.try_join_next().is_some() {}
            let is_quiet = self.supervisor.is_ready(Instant::now()) && !self.update.is_under_way();
            if is_quiet && !self.is_confirmed {
                self.provider.confirm(&self.plan).await;
                self.is_confirmed = true;
            }
            select! {
                Some(Ok((key, started))) = self.launches.join_next() => self.launched(key, started),
                Some(Ok(probed)) = self.probes.join_next() => self.step(probed),
                () = changed.notified() => self.observed_at = None,
                () = sleep(if is_quiet { TICK } else { TICK_WHILE_STARTING }) => {}
            }
        }
    }

    fn watch_for_strays(&mut self) {
        let plan = Arc::downgrade(&self.plan);
        if !self.stray_watch.1.ptr_eq(&plan) && !self.plan.networks.is_empty() {
            self.stray_watch = (JoinSet::new(), plan);
            let workload = self.provider.settings.workload.clone();
            self.stray_watch.0.spawn(strays::keep_out(
                self.containers().docker.clone(),
                self.plan.clone(),
                workload,
            ));
        }
    }

    /// The check runs in a task, so that a slow disk doesn't delay the restart of a service.
    fn check_for_edits(&mut self) {
        while self.edit_check.try_join_next().is_some() {}
        if self.edit_check.is_empty() {
            let (provider, plan) = (self.provider.clone(), self.plan.clone());
            self.edit_check.spawn(async move {
                provider.try_save_edits(&plan).await;
                sleep(SAVE_EDITS_EVERY).await;
            });
        }
    }

    /// Fails if no container is left, and the engine stays away.
    async fn observe(&mut self) -> Result<(), Error> {
        let pause =
            if self.supervisor.exited().next().is_some() { OBSERVE_EXITED_EVERY } else { OBSERVE_EVERY };
        if self.observed_at.is_some_and(|at| at.elapsed() < pause) {
            return Ok(());
        }
        let containers = self.containers();
        let running = join_all(self.supervisor.running().map(|key| self.observe_running(key.clone()))).await;
        let exited =
            join_all(self.supervisor.exited().map(|key| containers.observe(key.clone(), false))).await;
        let mut results: Vec<_> = running.into_iter().chain(exited).map(|result| result.map(Some)).collect();
        if results.is_empty() {
            results.push(ask(containers.docker.ping()).await.map(|_| None));
        }
        self.observed_at = Some(Instant::now());
        if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
            let away_for = self.engine_away_since.get_or_insert_with(Instant::now).elapsed();
            let is_gone = away_for >= EXIT_CODE_WITHIN && self.containers().have_all_exited();
            if is_gone {
                return Err(Error::EngineGone(reason(error)));
            }
        } else if self.engine_away_since.take().is_some() {
            self.step(Event::EngineReturned);
        }
        for event in results.into_iter().flatten().flatten() {
            let removed = if let Event::Removed(key) = &event { Some(key.clone()) } else { None };
            match &event {
                Event::Exited { key, .. } | Event::Stopped(key) | Event::Removed(key) => {
                    drop(self.names.remove(key))
                }
                Event::Runs(key, _) if self.supervisor.exited().any(|exited| exited == key) => {
                    self.resume(key.clone()).await;
                }
                _ => {}
            }
            self.step(event);
            self.lacks_container |=
                removed.is_some_and(|key| self.supervisor.exited().all(|exited| *exited != key));
        }
        Ok(())
    }

    async fn observe_running(&self, key: Key) -> Result<Event, EngineError> {
        let (containers, project) = (self.containers(), &self.plan.version.project);
        let may_complete = !project.as_compose && project.services[&key.service].completes;
        match containers.observe(key, may_complete).await? {
            Event::Exited { key, code, out_of_memory, .. } if project.as_compose => {
                let Some(id) = self.find_id(&key).await? else { return Ok(Event::Removed(key)) };
                match exits::cause(&containers.docker, id).await? {
                    Cause::Request => Ok(Event::Stopped(key)),
                    cause => {
                        Ok(Event::Exited { key, code, out_of_memory, by_itself: cause == Cause::Itself })
                    }
                }
            }
            event => Ok(event),
        }
    }

    async fn find_id(&self, key: &Key) -> Result<Option<String>, EngineError> {
        let mut labels = self.containers().labels();
        labels.extend([format!("{SERVICE_LABEL}={}", key.service), format!("{NUMBER_LABEL}={}", key.number)]);
        let listed = ask(discard::containers(&self.containers().docker, &labels)).await?;
        Ok(listed.into_iter().find_map(|container| container.id))
    }

    /// Follows a container that an operator has started again.
    async fn resume(&mut self, key: Key) {
        let containers = self.containers();
        let Ok(Some(id)) = self.find_id(&key).await else { return };
        let uses_name_server = self.plan.services[&key.service].uses_name_server;
        let mut names = uses_name_server.then(|| NameService::of_project(&containers.settings)).flatten();
        if let Some(names) = &mut names {
            names.open_in_running(&id);
        }
        self.launched(key, Started { launch: Launch::Started, id: Some(id), names, is_missing: false });
    }

    fn step(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.supervisor.step(Instant::now(), event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Launch { key, stops_first } => {
                    let containers = self.containers().clone();
                    let stop_within = stops_first
                        .then(|| containers.stop_time(&self.plan.version.project.services[&key.service]));
                    let uses_name_server = self.plan.services[&key.service].uses_name_server;
                    self.launches.spawn(async move {
                        let started = containers.start(&key, stop_within, uses_name_server).await;
                        (key, started)
                    });
                }
                Effect::Probe(key) => {
                    let containers = self.containers().clone();
                    let hidden = Vec::from_iter(self.plan.version.project.hidden.iter().cloned());
                    self.probes.spawn(async move {
                        let probe = containers.probe(&key, &hidden).await;
                        Event::Probed(key, probe)
                    });
                }
                Effect::Say(why) => say(&format!("{why}, and is restarted")),
                Effect::Warn(why) => say(&format!("{why}, and isn't restarted")),
                Effect::GiveUp(failure) => self.given_up.push(failure),
            }
        }
    }

    fn launched(&mut self, key: Key, Started { mut launch, id, names, is_missing }: Started) {
        self.lacks_container |= is_missing;
        self.observed_at = None;
        self.names.remove(&key);
        match &mut launch {
            Launch::Started => {
                self.names.extend(names.map(|names| (key.clone(), names)));
                self.copy_output(&key, id.unwrap_or_default());
            }
            Launch::Refused(why) => *why = std::mem::take(why).filtered(|why| self.mask().text(why)),
            Launch::EngineAway => {}
        }
        self.step(Event::Launched(key, launch));
    }

    fn mask(&self) -> Mask {
        Mask::new(&self.plan.version.project.hidden)
    }

    fn copy_output(&mut self, key: &Key, id: String) {
        let definition = &self.plan.version.project.services[&key.service].definition;
        if definition.get("logging").is_some_and(|logging| logging["driver"] == "none") {
            return;
        }
        let lines = Lines::new(io::stdout(), &key.service, self.mask());
        let output = self
            .outputs
            .entry(key.clone())
            .or_insert_with(|| Arc::new(Mutex::new(Output::new(lines))))
            .clone();
        self.copiers.spawn(output::follow(self.containers().docker.clone(), id, output));
    }

    pub(super) async fn finish_launches(&mut self) {
        while let Some(finished) = self.launches.join_next().await {
            if let Ok((key, started)) = finished {
                self.launched(key, started);
            }
        }
    }

    /// Forgets the containers of services that are replaced.
    pub(super) fn forget(&mut self, services: &BTreeSet<String>) {
        self.outputs.retain(|key, _| !services.contains(&key.service));
        self.names.retain(|key, _| !services.contains(&key.service));
        self.given_up.retain(|failure| !services.contains(&failure.key.service));
    }

    /// What the first service that isn't up waits for.
    pub(super) fn why_not_ready(&self) -> Text {
        ServiceStatus::why_not_ready(&self.supervisor.statuses(Instant::now()))
            .unwrap_or_else(|| compose::WAITS_FOR_SERVICES.text())
    }

    pub(super) fn report(&mut self) {
        let services = self.supervisor.statuses(Instant::now());
        if services != self.reported
            && self.files().is_some_and(|files| files.write_services(&services).is_ok())
        {
            self.reported = services;
        }
        self.is_ready |= self.supervisor.is_ready(Instant::now());
        let (readiness, output) = match self.is_ready {
            true => (Readiness::Ready, compose::SERVICES_READY.text()),
            false => (Readiness::Starting, self.why_not_ready()),
        };
        let project = &self.plan.version.project;
        let longest = |group: Vec<&str>| {
            group.iter().map(|name| self.containers().stop_time(&project.services[*name])).max()
        };
        let stop_time: Duration = project.start_order().into_iter().filter_map(longest).sum();
        self.status.set(&Status {
            readiness,
            output,
            stop_timeout_ms: u64::try_from(stop_time.as_millis()).ok(),
        });
    }
}

//! Starts, observes, probes and stops the containers of one instance.

use super::{NUMBER_LABEL, SERVICE_LABEL};
use crate::{
    cgroup::group_of,
    check::{CheckedContainer, ask},
    client::delete,
    discard,
    error::{Error, has_status, reason},
    follow::{self, End, RETRY_AFTER, STOP_MARGIN},
    health::{USUAL_PROBE_TIME, has_command},
    names::NameService,
    output::say,
    settings::Settings,
};
use bollard::{
    Docker,
    errors::Error as EngineError,
    models::{ContainerInspectResponse, HealthStatusEnum},
    query_parameters::EventsOptions,
};
use cluster_core::ledger::STOP_TIMEOUT_MS;
use futures::{StreamExt as _, TryStreamExt as _, future::join_all};
use holdfast_compose::{
    project::{Project, Service},
    supervisor::{Event, Health, Key, Launch, Probe},
};
use holdfast_guard::guard::check::Answer;
use jiff::{SignedDuration, Timestamp};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{
    select,
    sync::Notify,
    time::{sleep, timeout},
};

const STOP_CHECK_EVERY: Duration = Duration::from_millis(50);
/// The engine records the event of an exit a moment after the container's state.
const EVENT_WITHIN: Duration = Duration::from_millis(300);

#[derive(Clone)]
pub struct Containers {
    pub docker: Docker,
    pub settings: Arc<Settings>,
    /// A name may pass to a container of another instance, so each request names an id (ADR 0003).
    ids: Arc<Mutex<BTreeMap<Key, String>>>,
}

/// The result of a start.
pub struct Started {
    pub launch: Launch,
    /// `None` if the container is missing, or the engine doesn't answer.
    pub id: Option<String>,
    pub names: Option<NameService>,
    pub is_missing: bool,
}

impl Containers {
    pub fn new(docker: Docker, settings: Settings) -> Self {
        Self { docker, settings: Arc::new(settings), ids: Arc::default() }
    }

    fn ids(&self) -> MutexGuard<'_, BTreeMap<Key, String>> {
        self.ids.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Finds the container by the labels of this instance. Fails with the status 404 if there is none.
    async fn inspect(&self, key: &Key) -> Result<ContainerInspectResponse, EngineError> {
        let known = self.ids().get(key).cloned();
        if let Some(id) = known {
            match ask(self.docker.inspect_container(&id, None)).await {
                Err(error) if has_status(&error, 404) => drop(self.ids().remove(key)),
                found => return found,
            }
        }
        let own = vec![format!("{SERVICE_LABEL}={}", key.service), format!("{NUMBER_LABEL}={}", key.number)];
        let listed = ask(discard::containers(&self.docker, &[self.labels(), own].concat())).await?;
        let Some(id) = listed.into_iter().find_map(|container| container.id) else {
            let message = format!("service {} has no container", key.service);
            return Err(EngineError::DockerResponseServerError { status_code: 404, message });
        };
        self.ids().insert(key.clone(), id.clone());
        ask(self.docker.inspect_container(&id, None)).await
    }

    /// The filter for what belongs to this instance.
    pub fn labels(&self) -> Vec<String> {
        vec![format!("{}={}", super::PROJECT_LABEL, self.settings.name)]
    }

    /// False if that isn't known.
    pub fn have_all_exited(&self) -> bool {
        self.settings.cgroup_parent.as_deref().and_then(group_of).is_some_and(|group| group.has_no_tasks())
    }

    /// `stop_within`: it may still run, and gets this time to stop first.
    pub async fn start(&self, key: &Key, stop_within: Option<Duration>, uses_name_server: bool) -> Started {
        if let Some(limit) = stop_within {
            self.stop(key, limit).await;
        }
        let mut names = None;
        let mut found_id = None;
        let start = async {
            let id = self.inspect(key).await?.id.unwrap_or_default();
            found_id = Some(id.clone());
            names = uses_name_server.then(|| NameService::of_project(&self.settings)).flatten();
            match &mut names {
                Some(names) => names.open_during(&id, self.docker.start_container(&id, None)).await,
                None if uses_name_server => {
                    say(&format!(
                        "cannot answer DNS for service {}; listen.dns = \"off\" does without",
                        key.service
                    ));
                    self.docker.start_container(&id, None).await
                }
                None => self.docker.start_container(&id, None).await,
            }
        };
        let result = start.await;
        let is_missing = result.as_ref().is_err_and(|error| has_status(error, 404));
        let launch = match result {
            Ok(_) => Launch::Started,
            Err(error @ EngineError::DockerResponseServerError { .. }) => Launch::Refused(reason(&error)),
            Err(_) => Launch::EngineAway,
        };
        Started { launch, id: found_id, names, is_missing }
    }

    /// `may_complete`: it matters who has stopped it.
    pub async fn observe(&self, key: Key, may_complete: bool) -> Result<Event, EngineError> {
        let found = match self.inspect(&key).await {
            Err(error) if has_status(&error, 404) => return Ok(Event::Removed(key)),
            found => found?,
        };
        let state = found.state.clone().unwrap_or_default();
        if let Some(End::Exited { code, out_of_memory, .. }) = follow::ended(&state) {
            let by_itself = may_complete && code == 0 && self.has_exited_by_itself(&found).await?;
            return Ok(Event::Exited { key, code, by_itself, out_of_memory: out_of_memory && code != 0 });
        }
        if state.running != Some(true) {
            return Ok(Event::Removed(key));
        }
        let check = found.config.as_ref().and_then(|config| config.healthcheck.as_ref());
        let health = match state.health.and_then(|health| health.status) {
            _ if state.paused == Some(true) => Health::Paused,
            _ if !check.is_some_and(has_command) => Health::NoCheck,
            Some(HealthStatusEnum::HEALTHY) => Health::Healthy,
            Some(HealthStatusEnum::UNHEALTHY) => Health::Unhealthy,
            _ => Health::Starting,
        };
        Ok(Event::Runs(key, health))
    }

    /// A server also exits with code 0 after `docker stop`, or when its engine shuts down. The engine's recent events show
    /// such a signal, and a restarted engine has none.
    async fn has_exited_by_itself(&self, found: &ContainerInspectResponse) -> Result<bool, EngineError> {
        let actions = ["start", "kill", "die"].map(str::to_owned).to_vec();
        let filters = HashMap::from([
            ("container".to_owned(), Vec::from_iter(found.id.clone())),
            ("event".to_owned(), actions),
        ]);
        for wait in [Duration::ZERO, EVENT_WITHIN] {
            sleep(wait).await;
            let now = Timestamp::now();
            let until = format!("{}.{:09}", now.as_second(), now.subsec_nanosecond());
            let options = EventsOptions {
                since: Some("1".to_owned()),
                until: Some(until),
                filters: Some(filters.clone()),
            };
            let events: Vec<_> = ask(self.docker.events(Some(options)).try_collect()).await?;
            let actions = events.iter().rev().filter_map(|event| event.action.as_deref());
            let of_last_run: Vec<&str> = actions.take_while(|action| *action != "start").collect();
            if of_last_run.contains(&"die") {
                return Ok(!of_last_run.contains(&"kill"));
            }
        }
        Ok(false)
    }

    /// Runs the command of the container's health check.
    pub async fn probe(&self, key: &Key, hidden: &[String]) -> Probe {
        let found = self.inspect(key).await.unwrap_or_default();
        let config = found.config.unwrap_or_default();
        let check = config.healthcheck.unwrap_or_default();
        let command = match check.test.as_deref() {
            Some([kind, words @ ..]) if kind == "CMD" => words.to_vec(),
            Some([kind, script @ ..]) if kind == "CMD-SHELL" => {
                let shell = config.shell.filter(|shell| !shell.is_empty());
                [&shell.unwrap_or_else(|| vec!["/bin/sh".to_owned(), "-c".to_owned()]), script].concat()
            }
            _ => return Probe::Unknown,
        };
        let nanos = check.timeout.and_then(|nanos| u64::try_from(nanos).ok()).filter(|nanos| *nanos > 0);
        let cgroup = self.settings.cgroup_parent.as_deref().map(crate::cgroup::path_of).unwrap_or_default();
        let container = CheckedContainer {
            socket: crate::client::socket(&self.settings),
            name: found.id.unwrap_or_default(),
            cgroup,
            secrets: Vec::new(),
        };
        match container
            .run(&self.docker, &command, nanos.map_or(USUAL_PROBE_TIME, Duration::from_nanos), hidden)
            .await
        {
            Ok(Answer::Passed(_)) => Probe::Passed,
            Ok(Answer::Failed(why) | Answer::NotRun(why)) => Probe::Failed(why),
            Ok(Answer::Unknown) | Err(_) => Probe::Unknown,
        }
    }

    /// Stops these services in the reverse order of their starts.
    pub async fn stop_services(&self, project: &Project, services: &BTreeSet<String>) {
        for group in project.start_order().into_iter().rev() {
            let stops = group.into_iter().filter(|name| services.contains(*name)).flat_map(|name| {
                let service = &project.services[name];
                (1..=service.replicas).map(move |number| async move {
                    self.stop(&Key { service: name.to_owned(), number }, self.stop_time(service)).await;
                })
            });
            join_all(stops).await;
        }
    }

    /// The workload's `stop_timeout`, or else the service's `stop_grace_period`.
    pub fn stop_time(&self, service: &Service) -> Duration {
        let written = service.definition.get("stop_grace_period").and_then(|period| period.as_str());
        let own = written
            .and_then(|period| period.parse::<SignedDuration>().ok())
            .map(SignedDuration::unsigned_abs);
        self.settings
            .stop()
            .timeout_ms
            .map(Duration::from_millis)
            .or(own)
            .unwrap_or(Duration::from_millis(STOP_TIMEOUT_MS))
    }

    /// Returns once the container has exited, or the engine has had enough time to kill it.
    async fn stop(&self, key: &Key, limit: Duration) {
        let exited = async {
            loop {
                match self.inspect(key).await {
                    Ok(found) if found.state.as_ref().is_some_and(|state| state.running != Some(true)) => {
                        return;
                    }
                    Err(error) if has_status(&error, 404) || self.have_all_exited() => return,
                    _ => sleep(STOP_CHECK_EVERY).await,
                }
            }
        };
        let stop = async {
            let id = loop {
                match self.inspect(key).await {
                    Ok(found) => break found.id.unwrap_or_default(),
                    Err(_) => sleep(RETRY_AFTER).await,
                }
            };
            follow::stop(&self.docker, &id, self.settings.stop().signal, limit).await;
            std::future::pending().await
        };
        let _guard_kills_it = timeout(limit + STOP_MARGIN, async {
            select! { () = exited => {}, () = stop => {} }
        })
        .await;
    }

    pub async fn remove_services(&self, services: &BTreeSet<String>) -> Result<(), Error> {
        for container in discard::containers(&self.docker, &self.labels()).await? {
            let service = container.labels.as_ref().and_then(|labels| labels.get(SERVICE_LABEL));
            if let Some(id) =
                container.id.as_ref().filter(|_| service.is_some_and(|service| services.contains(service)))
            {
                delete(&self.docker, id).await?;
            }
        }
        Ok(())
    }

    /// Signals each exit, each change of health, and each lost connection to the engine. Never returns.
    pub async fn watch(self, changed: Arc<Notify>) {
        let actions = ["die", "destroy", "health_status"].map(str::to_owned).to_vec();
        let filters = HashMap::from([("label".to_owned(), self.labels()), ("event".to_owned(), actions)]);
        loop {
            let mut events = self
                .docker
                .events(Some(EventsOptions { filters: Some(filters.clone()), ..Default::default() }));
            while let Some(Ok(_)) = events.next().await {
                changed.notify_one();
            }
            sleep(RETRY_AFTER).await;
            changed.notify_one();
        }
    }
}

//! Follows what the client processes of units and containers say about their instances, and keeps their settings for a
//! stop up to date.
//!
//! A client asks systemd or the engine by itself, so a restart of the agent changes nothing.

use crate::health_checks::Checked;
use cluster_core::{ids::InstanceId, ledger::ServiceStatus, text::Text, time::Instant};
use holdfast_guard::client_files::{ClientFiles, Readiness, StopSettings};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// How often the status of an instance is read.
const READ_WHILE_STARTING_EVERY: Duration = Duration::from_millis(100);
const READ_EVERY: Duration = Duration::from_millis(500);

/// A change that a client has reported.
#[derive(Debug, PartialEq, Eq)]
pub enum News {
    /// How long a stop may take, in milliseconds.
    StopTimeout(u64),
    /// The readiness, and its reason for people.
    Readiness(Readiness, Text),
    /// The start is over. `excused`: a check of the workload's file has failed meanwhile.
    Started { excused: bool },
    /// The containers of a Compose project.
    Services(Vec<ServiceStatus>),
}

/// The instances whose unit or container is starting, and whether a failed check of each was excused.
#[derive(Clone, Debug, Default)]
pub struct Starting(Arc<Mutex<BTreeMap<InstanceId, bool>>>);

impl Starting {
    /// A failed check doesn't count while the instance starts: systemd or the engine decides when that has failed.
    #[must_use]
    pub fn excuse(&self, mut checked: Checked) -> Checked {
        if checked.passing || checked.starting {
            return checked;
        }
        // A package manager may have stopped the unit since its status was last read.
        let status = ClientFiles::of(checked.instance).status();
        let is_starting_again = status.is_some_and(|status| status.readiness == Readiness::Starting);
        let mut starting = self.lock();
        if is_starting_again || starting.contains_key(&checked.instance) {
            starting.insert(checked.instance, true);
            checked.starting = true;
        }
        checked
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceId, bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The client processes on this node.
#[derive(Default)]
pub struct Clients {
    /// `None` for an instance without a client that reports.
    known: BTreeMap<InstanceId, Option<Client>>,
    starting: Starting,
}

struct Client {
    files: ClientFiles,
    stop: Option<StopSettings>,
    in_maintenance: bool,
    read_at: Option<Instant>,
    /// What was last returned as news.
    readiness: Option<Readiness>,
    stop_timeout_ms: Option<u64>,
    services: Vec<ServiceStatus>,
}

impl Clients {
    #[must_use]
    pub fn starting(&self) -> Starting {
        self.starting.clone()
    }

    /// Follows this instance, and gives its client these settings for a stop, if they are known.
    pub fn set(
        &mut self,
        instance: InstanceId,
        files: impl FnOnce() -> ClientFiles,
        stop: Option<StopSettings>,
    ) {
        let client = self.known.entry(instance).or_insert_with(|| {
            let files = Some(files()).filter(ClientFiles::exist)?;
            Some(Client {
                stop: files.stop_settings(),
                in_maintenance: files.is_in_maintenance(),
                files,
                read_at: None,
                readiness: None,
                stop_timeout_ms: None,
                services: Vec::new(),
            })
        });
        if let Some((client, stop)) = client.as_mut().zip(stop)
            && client.stop != Some(stop)
        {
            match client.files.write_stop_settings(stop) {
                Ok(()) => client.stop = Some(stop),
                Err(error) => tracing::debug!(%instance, %error, "can't change the settings for a stop yet"),
            }
        }
    }

    /// Tells the client whether its workload is in maintenance.
    pub fn set_maintenance(&mut self, instance: InstanceId, is_on: bool) {
        if let Some(Some(client)) = self.known.get_mut(&instance)
            && client.in_maintenance != is_on
        {
            match client.files.set_maintenance(is_on) {
                Ok(()) => client.in_maintenance = is_on,
                Err(error) => tracing::debug!(%instance, %error, "can't tell a client about maintenance yet"),
            }
        }
    }

    /// Forgets the other instances, and removes their files.
    pub fn retain(&mut self, exists: impl Fn(InstanceId) -> bool) {
        for (instance, client) in self.known.extract_if(.., |instance, _| !exists(*instance)) {
            self.starting.lock().remove(&instance);
            if let Some(Err(error)) = client.map(|client| client.files.remove()) {
                tracing::debug!(%instance, %error, "can't remove the files of a client");
            }
        }
    }

    /// Makes the next `read` return the present state of the instance, as if it were new.
    pub fn report_again(&mut self, instance: InstanceId) {
        if let Some(Some(client)) = self.known.get_mut(&instance) {
            (client.readiness, client.stop_timeout_ms, client.read_at) = (None, None, None);
            client.services.clear();
        }
    }

    /// Makes the next `read` ask each client, however recently it was asked.
    pub fn expire(&mut self) {
        self.known.values_mut().flatten().for_each(|client| client.read_at = None);
    }

    /// What has changed since the last call.
    pub fn read(&mut self, now: Instant) -> Vec<(InstanceId, News)> {
        let mut news = Vec::new();
        for (&instance, client) in &mut self.known {
            let Some(client) = client.as_mut().filter(|client| client.is_due(now)) else {
                continue;
            };
            client.read_at = Some(now);
            let status = client.files.status();
            let readiness = status.as_ref().map_or(Readiness::Starting, |status| status.readiness);
            if readiness == Readiness::Starting {
                self.starting.lock().entry(instance).or_default();
            } else if let Some(excused) = self.starting.lock().remove(&instance) {
                news.push((instance, News::Started { excused }));
            }
            let Some(mut status) = status else { continue };
            let stop_timeout_ms = client.stop.and_then(|stop| stop.timeout_ms).or(status.stop_timeout_ms);
            if core::mem::replace(&mut client.stop_timeout_ms, stop_timeout_ms) != stop_timeout_ms {
                news.extend(stop_timeout_ms.map(|ms| (instance, News::StopTimeout(ms))));
            }
            if client.readiness.replace(readiness) != Some(readiness) && client.files.readiness_counts() {
                client.files.restore_ids(&mut status.output);
                news.push((instance, News::Readiness(readiness, status.output)));
            }
            let services = client.files.services();
            if !services.is_empty() && services != client.services {
                client.services.clone_from(&services);
                news.push((instance, News::Services(services)));
            }
        }
        news
    }
}

impl Client {
    fn is_due(&self, now: Instant) -> bool {
        let is_starting = self.readiness.is_none_or(|readiness| readiness == Readiness::Starting);
        let pause = if is_starting { READ_WHILE_STARTING_EVERY } else { READ_EVERY };
        self.read_at.is_none_or(|at| now.since(at) >= pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_guard::client_files::Status;

    const INSTANCE: InstanceId = InstanceId(7);

    struct Rig {
        _dir: tempfile::TempDir,
        files: ClientFiles,
        clients: Clients,
        now: Instant,
    }

    impl Rig {
        fn new(counts: bool) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let files = ClientFiles::at(dir.path().join("7"));
            files.write_stop_settings(StopSettings::default()).unwrap();
            if counts {
                files.count_readiness().unwrap();
            }
            let mut rig = Self { _dir: dir, files, clients: Clients::default(), now: Instant::ZERO };
            rig.set(None);
            rig
        }

        fn set(&mut self, stop: Option<StopSettings>) {
            self.clients.set(INSTANCE, || self.files.clone(), stop);
        }

        fn say(&mut self, readiness: Readiness) -> Vec<News> {
            let status = Status { readiness, output: "why".into(), stop_timeout_ms: Some(60_000) };
            self.files.write_status(&status).unwrap();
            self.now = self.now + READ_EVERY;
            self.clients.read(self.now).into_iter().map(|(_, news)| news).collect()
        }

        fn is_excused(&self) -> bool {
            let (check, output) = (String::new(), String::new());
            let failed = Checked {
                instance: INSTANCE,
                check,
                passing: false,
                output: output.into(),
                starting: false,
                passed_at: None,
            };
            self.clients.starting().excuse(failed).starting
        }
    }

    fn news(readiness: Readiness) -> News {
        News::Readiness(readiness, "why".into())
    }

    #[test]
    fn changes_are_returned_once_and_checks_count_after_the_start() {
        let mut rig = Rig::new(true);
        assert_eq!(rig.say(Readiness::Starting), [News::StopTimeout(60_000), news(Readiness::Starting)]);
        assert_eq!(rig.say(Readiness::Starting), []);
        assert!(rig.is_excused());
        assert_eq!(rig.say(Readiness::Ready), [News::Started { excused: true }, news(Readiness::Ready)]);
        assert!(!rig.is_excused());
        assert_eq!(rig.say(Readiness::Unhealthy), [news(Readiness::Unhealthy)]);
    }

    #[test]
    fn a_change_is_read_at_once_on_demand() {
        let mut rig = Rig::new(true);
        rig.say(Readiness::Ready);
        let status =
            Status { readiness: Readiness::Starting, output: "why".into(), stop_timeout_ms: Some(60_000) };
        rig.files.write_status(&status).unwrap();
        assert_eq!(rig.clients.read(rig.now), []);
        rig.clients.expire();
        assert_eq!(rig.clients.read(rig.now), [(INSTANCE, news(Readiness::Starting))]);
    }

    #[test]
    fn a_new_agent_finds_a_ready_instance_ready() {
        let mut rig = Rig::new(true);
        assert_eq!(rig.say(Readiness::Ready), [News::StopTimeout(60_000), news(Readiness::Ready)]);
    }

    #[test]
    fn readiness_does_not_begin_to_count_while_an_instance_runs() {
        assert_eq!(Rig::new(false).say(Readiness::Unhealthy), [News::StopTimeout(60_000)]);
    }

    #[test]
    fn the_client_gets_changed_settings_and_its_files_end_with_the_instance() {
        let mut rig = Rig::new(false);
        let stop = StopSettings { timeout_ms: Some(5_000), ..StopSettings::default() };
        rig.set(Some(stop));
        assert_eq!(rig.files.stop_settings(), Some(stop));
        assert_eq!(rig.say(Readiness::Ready), [News::StopTimeout(5_000)]);
        rig.clients.retain(|_| false);
        assert!(!rig.files.exist());
    }
}

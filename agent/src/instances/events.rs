//! Translates what guards, checks, clients and backups report into events of the host.

use super::Instances;
use cluster_core::{
    host::{CheckResult, ClientNews, Event, Exited, Observed, Process},
    ids::{InstanceId, LeaseEpoch},
    ledger::{READY_CHECK, Report},
    text::Text,
    time::Instant,
};
use holdfast_guard::{
    client_files::{ClientFiles, Readiness},
    spec::GuardEvent,
};
use holdfast_workload::{
    backups::{DataEvent, DataNews},
    health_checks::Checked,
    last_words,
    readiness::News,
};

const NOTHING_KNOWN: &str = "nothing shows whether processes of it are left";

impl Instances {
    /// What has changed since the last step.
    pub(super) fn observations(&mut self) -> impl Iterator<Item = Observed> + use<> {
        let findings = self.findings.borrow_and_update();
        let findings = findings.has_changed().then(|| Observed::Findings(findings.clone()));
        let secrets = self.files.changed_secrets().map(Observed::Secrets);
        [findings, secrets, self.addresses.changed_statuses().map(Observed::Addresses)].into_iter().flatten()
    }

    /// `holds`: whether an instance may start under an epoch.
    pub fn lease(&mut self, now: Instant, holds: &mut dyn FnMut(LeaseEpoch) -> bool) {
        let mut held = self.host.epochs();
        held.retain(|epoch| holds(*epoch));
        self.step(now, Event::Leases(held));
    }

    pub fn tick(&mut self, now: Instant) {
        for event in self.files.results() {
            if matches!(event, Event::Reloaded { .. }) {
                // The leader would otherwise judge the new version by the readiness of the former one.
                self.supervision.clients.expire();
                self.read_clients(now);
            }
            self.step(now, event);
        }
        self.count_memory_kills(now);
        self.step(now, Event::Tick);
        self.supervision.pass_maintenance(&self.host);
        self.read_clients(now);
    }

    fn read_clients(&mut self, now: Instant) {
        for (instance, news) in self.supervision.clients.read(now) {
            self.step(now, self.event_of_client(instance, news));
        }
    }

    /// Stops all instances, and forgets them: this node was removed from its cluster.
    pub fn end_for_good(&mut self, now: Instant) {
        self.stored.set(self.guards.boot, self.host.rules(), Vec::new());
        self.step(now, Event::Removed);
    }

    pub fn guard(&mut self, now: Instant, event: GuardEvent) {
        match event {
            GuardEvent::Started { instance, pid, started_at, confinement } => {
                let process = Process { pid, started_at, is_confined: confinement.is_confined() };
                self.step(now, Event::Started(instance, process));
            }
            GuardEvent::Ended { instance, mut outcome, confirmed, left, ended_at, mut last_lines } => {
                if let Some(line) = last_lines.last_mut() {
                    ClientFiles::of(instance).restore_ids(line);
                }
                for said in last_lines.iter_mut().chain(outcome.reason_mut()) {
                    *said = self.without_secrets(instance, std::mem::take(said));
                }
                let exited = Exited {
                    last_words: last_words::read(&last_lines, &outcome, &self.rules),
                    outcome,
                    left: (!confirmed).then(|| if left.is_empty() { NOTHING_KNOWN.to_owned() } else { left }),
                    at: ended_at,
                    signs: self.observed.borrow().signs.clone(),
                };
                self.count_memory_kills(now);
                self.step(now, Event::Exited(instance, Box::new(exited)));
            }
        }
    }

    pub fn checked(&mut self, now: Instant, checked: Checked) {
        let Checked { instance, check, passing, output, starting, passed_at } = checked;
        let ago = |at: tokio::time::Instant| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let passed_ms_ago = passed_at.filter(|_| !passing).map(ago);
        let output = self.without_secrets(instance, output);
        self.step(
            now,
            Event::Checked(instance, CheckResult { check, passing, output, starting, passed_ms_ago }),
        );
    }

    /// Reports a new snapshot, or why there is none, and what an instance has started from.
    pub fn data_news(&mut self, now: Instant, DataNews { instance, event }: DataNews) {
        let report = match event {
            DataEvent::BackedUp(Ok(Some(newest)), order) => {
                Report::BackedUp { newest: Box::new(newest), order }
            }
            DataEvent::BackedUp(Ok(None), _) => return self.step(now, Event::NothingToSave(instance)),
            DataEvent::BackedUp(Err(reason), order) => {
                tracing::warn!(%instance, reason = reason.as_str(), "an instance has no new snapshot");
                Report::BackupFailed { reason, order }
            }
            DataEvent::StartedFrom(taken_at) => Report::StartedFrom { taken_at },
            DataEvent::Found(newest) => Report::SnapshotFound { newest: Box::new(newest) },
            DataEvent::StartedEmpty => Report::StartedEmpty,
        };
        self.step(now, Event::News(instance, report));
    }

    fn event_of_client(&self, instance: InstanceId, news: News) -> Event<'static> {
        match news {
            News::Started { excused } => Event::Client(instance, ClientNews::Started { excused }),
            News::StopTimeout(ms) => Event::News(instance, Report::StopTimeout { ms }),
            News::Services(services) => Event::News(instance, Report::Services { services }),
            News::Readiness(readiness, output) => {
                let result = CheckResult {
                    check: READY_CHECK.to_owned(),
                    passing: readiness == Readiness::Ready,
                    output: self.without_secrets(instance, output),
                    starting: readiness == Readiness::Starting,
                    passed_ms_ago: None,
                };
                Event::Client(instance, ClientNews::Readiness(result))
            }
        }
    }

    fn count_memory_kills(&mut self, now: Instant) {
        for (instance, total) in self.supervision.memory_kills() {
            self.step(now, Event::MemoryKills(instance, total));
        }
    }

    fn without_secrets(&self, instance: InstanceId, said: Text) -> Text {
        match self.host.key_of(instance).and_then(|key| self.host.wanted_or_stored(key)) {
            Some(wanted) => self.files.mask_secrets(&wanted.spec, said),
            None => said,
        }
    }
}

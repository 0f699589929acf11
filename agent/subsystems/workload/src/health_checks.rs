//! Runs the health checks of the instances on this node. Each check has a task, which ends with its instance.

use crate::{
    exec_check::{ExecCheck, Target},
    probe::CheckProber,
};
use cluster_core::{
    health::Judge,
    host::Wanted,
    ids::InstanceId,
    ledger::{CheckSpec, Probe},
    text::Text,
    time::WallTime,
};
use holdfast_common::clock;
use holdfast_guard::{
    client_files::{ClientFiles, UnitRun},
    guard::check::Answer,
};
use holdfast_notify::network::http::shown;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// The longest pause between two probes of an instance that starts, so that it is soon known to be healthy.
const START_PAUSE: Duration = Duration::from_secs(1);

/// A start that takes longer is shown with the reason of its failed probe.
const START_SHOWN_AFTER: Duration = Duration::from_secs(5);

/// A result of a health check that has changed.
#[derive(Debug)]
pub struct Checked {
    pub instance: InstanceId,
    /// The text of the check's `Probe`.
    pub check: String,
    pub passing: bool,
    pub output: Text,
    /// It fails, but the instance may still be starting.
    pub starting: bool,
    /// When the last probe passed, if one has.
    pub passed_at: Option<Instant>,
}

/// How long the last probe of each check took, by instance and check, in milliseconds.
#[derive(Clone, Debug, Default)]
pub struct Latencies(Arc<Mutex<BTreeMap<(InstanceId, String), f64>>>);

impl Latencies {
    /// The latency of the slowest check.
    #[must_use]
    pub fn worst(&self, instance: InstanceId) -> Option<f64> {
        let latencies = self.lock();
        let own = latencies.iter().filter(|((of, _), _)| *of == instance).map(|(_, ms)| *ms);
        own.max_by(f64::total_cmp)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(InstanceId, String), f64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub struct HealthChecks {
    latencies: Latencies,
    prober: Arc<CheckProber>,
    results: mpsc::Sender<Checked>,
    watched: BTreeMap<InstanceId, Watched>,
}

/// An instance to check.
#[derive(Clone)]
pub struct CheckSubject<'s> {
    pub started_at: WallTime,
    pub checks: Vec<CheckSpec>,
    pub process: &'s Process,
    pub target: Option<Target>,
}

/// How the command of a health check runs on the host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    pub env: BTreeMap<String, String>,
    pub user: Option<String>,
}

impl Process {
    #[must_use]
    pub fn of(wanted: &Wanted) -> Self {
        Self { env: wanted.environment(), user: wanted.spec.exec.user.clone() }
    }
}

struct Watched {
    checks: Vec<CheckSpec>,
    /// Aborted when this is dropped.
    _tasks: JoinSet<()>,
}

impl HealthChecks {
    #[must_use]
    pub fn new(results: mpsc::Sender<Checked>, latencies: Latencies) -> Self {
        Self { latencies, prober: Arc::new(CheckProber::new()), results, watched: BTreeMap::new() }
    }

    /// Forgets the results of this instance. After the next `set`, each of its checks reports again.
    pub fn reset(&mut self, instance: InstanceId) {
        self.watched.remove(&instance);
    }

    /// Checks exactly these instances from now on. An instance whose checks are unchanged keeps its tasks.
    pub fn set(&mut self, wanted: &BTreeMap<InstanceId, CheckSubject<'_>>) {
        self.watched.retain(|instance, watched| {
            wanted.get(instance).is_some_and(|subject| subject.checks == watched.checks)
        });
        self.latencies.lock().retain(|(instance, _), _| self.watched.contains_key(instance));
        for (instance, CheckSubject { started_at, checks, process, target }) in wanted {
            if checks.is_empty() || self.watched.contains_key(instance) {
                continue;
            }
            let mut tasks = JoinSet::new();
            for check in checks {
                let (prober, results) = (self.prober.clone(), self.results.clone());
                let latencies = self.latencies.clone();
                let age = Duration::from_millis(clock::wall().since_ms(*started_at));
                let exec = ExecCheck::new((*process).clone(), target.clone());
                tasks.spawn(follow(prober, *instance, age, check.clone(), exec, results, latencies));
            }
            self.watched.insert(*instance, Watched { checks: checks.clone(), _tasks: tasks });
        }
    }
}

/// Probes the instance until it is stopped, and reports each change.
async fn follow(
    prober: Arc<CheckProber>,
    instance: InstanceId,
    mut age: Duration,
    check: CheckSpec,
    mut exec: ExecCheck,
    results: mpsc::Sender<Checked>,
    latencies: Latencies,
) {
    let interval = Duration::from_millis(check.interval_ms);
    let limit = Duration::from_millis(check.timeout_ms);
    let mut judge = Judge::new(&check, clock::raw(), age);
    let files = ClientFiles::of(instance);
    let mut judged_run = UnitRun::First;
    let (mut begun, mut is_shown) = (Instant::now(), false);
    let (mut next, mut passed_at) = (begun, None);
    loop {
        let pause = if judge.is_starting(clock::raw()) { interval.min(START_PAUSE) } else { interval };
        // A probe that took longer than the interval delays the next one.
        next = (next + pause).max(Instant::now());
        sleep_until(next).await;
        let asked = Instant::now();
        let run = files.unit_run();
        if let UnitRun::RestartedAt(at) = run
            && run != judged_run
        {
            // The first start after an upgrade is often the slowest, so it gets a start period of its own.
            judged_run = run;
            age = Duration::from_millis(clock::host_wall().since_ms(at));
            judge = Judge::new(&check, clock::raw(), age);
            begun = asked;
            is_shown = false;
        }
        let is_young = age + begun.elapsed() < Duration::from_millis(check.start_period_ms);
        let outcome = match &check.probe {
            _ if run == UnitRun::Interrupted => Err(why_interrupted(&files)),
            Probe::Exec(command) => match exec.run(command, limit, is_young).await {
                Answer::Passed(said) => Ok(said.filtered(shown)),
                Answer::Failed(why) | Answer::NotRun(why) => Err(why.filtered(shown)),
                Answer::Unknown => continue,
            },
            probe => prober.probe(probe, limit).await,
        };
        latencies.lock().insert((instance, check.probe.to_string()), asked.elapsed().as_secs_f64() * 1e3);
        passed_at = if outcome.is_ok() { Some(Instant::now()) } else { passed_at };
        let changed = judge.step(clock::raw(), outcome.is_ok());
        let late = begun.elapsed() >= START_SHOWN_AFTER && !core::mem::replace(&mut is_shown, true);
        let starting = changed.is_none() && late && judge.is_starting(clock::raw());
        if changed.is_none() && !starting {
            continue;
        }
        let output = outcome.unwrap_or_else(|why| why);
        let passing = changed.unwrap_or(false);
        let check = check.probe.to_string();
        let checked = Checked { instance, check, passing, output, starting, passed_at };
        if results.send(checked).await.is_err() {
            return; // The agent is stopping.
        }
    }
}

fn why_interrupted(files: &ClientFiles) -> Text {
    let mut why = files.status().unwrap_or_default().output;
    files.restore_ids(&mut why);
    why
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{io::AsyncWriteExt as _, net::TcpListener};

    fn check(url: &str) -> CheckSpec {
        CheckSpec {
            probe: Probe::Http(url.to_owned()),
            interval_ms: 10,
            timeout_ms: 200,
            failures: 2,
            start_period_ms: 60_000,
        }
    }

    #[tokio::test]
    async fn changes_are_reported_once_and_end_with_the_instance() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let server = tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let _gone = client.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
            }
        });
        let (sender, mut results) = mpsc::channel(16);
        let latencies = Latencies::default();
        let mut checks = HealthChecks::new(sender, latencies.clone());
        let wanted = [check(&url)];
        let process = Process::default();
        let subject = CheckSubject {
            started_at: clock::wall(),
            checks: wanted.to_vec(),
            process: &process,
            target: None,
        };
        checks.set(&BTreeMap::from([(InstanceId(1), subject)]));
        let first = results.recv().await.unwrap();
        assert_eq!((first.instance, first.passing, first.output.as_str()), (InstanceId(1), true, "200 OK"));
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert!(results.try_recv().is_err(), "nothing has changed since");
        assert!(latencies.worst(InstanceId(1)).is_some_and(|ms| ms > 0.0 && ms < 200.0));
        assert_eq!(latencies.worst(InstanceId(2)), None);
        server.abort();
        let second = results.recv().await.unwrap();
        assert!(!second.passing && second.check == format!("http {url}"), "{second:?}");
        assert!(second.passed_at.is_some());
        checks.set(&BTreeMap::new());
        assert_eq!(latencies.worst(InstanceId(1)), None);
        drop(checks);
        assert!(results.recv().await.is_none(), "no task is left");
    }
}

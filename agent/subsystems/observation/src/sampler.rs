//! The thread that measures this host once a second.

use crate::{
    SignQueue,
    clock_jumps::{self, ClockJumps},
    devices::DeviceThread,
    file_thread::FileThread,
    files::LogFiles,
    host_metrics::{SchedulingDelay, Worst},
    kernel::Kernel,
    memory_kills::MemoryKills,
    predictions::Predictions,
    unusual::Unusual,
    workloads::{Followed, WorkloadObserver},
};
use cluster_core::{
    alerting::{
        measured::{self, Wanted},
        rule_check::Absences,
    },
    diagnosis::{Measured, Sign, Troubles},
    ledger::{Ledger, Over, Rule},
    metrics::{Metric, Scope},
    recovery::Facts,
    time::WallTime,
};
use holdfast_common::{clock, ledger_lock::LedgerLock};
use holdfast_logs::Rules;
use holdfast_metrics::{Host, Reading, Readings, Roots};
use holdfast_peer::recording::{Observation, SIGNS_MAX, Value};
use holdfast_recording::Recorder;
use holdfast_workload::{exported::Exported, health_checks::Latencies};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};
use tokio::sync::watch;

/// Interval of measurements.
pub const EVERY: Duration = Duration::from_secs(1);
/// Interval at which values are told, for users' rules and to compare replicas.
const FACTS_EVERY_MS: u64 = 10_000;
/// How long a sign is told to the leader after its end.
const TOLD_AFTER_END_MS: u64 = 60_000;
/// A message that the kernel repeats within this time is told once.
const REPEATED_WITHIN_MS: u64 = 10_000;
/// An operation that hasn't ended after this time is measured as the latency of its disk.
const HANGS_AFTER: Duration = Duration::from_secs(2);

pub struct Parts {
    pub data_dir: PathBuf,
    /// The directory with the output of the workloads.
    pub guards: PathBuf,
    pub recorder: Arc<Recorder>,
    pub ledger: Arc<LedgerLock>,
    pub rules: Arc<Rules>,
    /// The instances that run here.
    pub followed: watch::Receiver<Vec<Followed>>,
    pub told: watch::Sender<Arc<Observation>>,
    /// The latest values, for gossip.
    pub sampled: watch::Sender<Worst>,
    /// What the instances export themselves.
    pub exported: Exported,
    /// Of the health checks of this node's instances.
    pub latencies: Latencies,
    /// Log files of this host.
    pub files: Vec<PathBuf>,
    pub notes: SignQueue,
}

/// Ends its thread when it is dropped.
pub struct Sampler(#[expect(dead_code, reason = "the thread notices that it is dropped")] mpsc::Sender<()>);

impl Sampler {
    /// # Errors
    /// No thread can be started.
    pub fn start(parts: Parts) -> std::io::Result<Self> {
        let (running, ended) = mpsc::channel();
        thread::Builder::new().name("observer".to_owned()).spawn(move || run(parts, &ended))?;
        Ok(Self(running))
    }
}

fn run(parts: Parts, ended: &mpsc::Receiver<()>) {
    let mut state = State::new(parts);
    while ended.recv_timeout(EVERY) == Err(mpsc::RecvTimeoutError::Timeout) {
        state.measure();
    }
}

struct State {
    parts: Parts,
    host: Host,
    devices: DeviceThread,
    /// What the devices were at their last measurement.
    device_readings: Readings,
    kernel: Option<Kernel>,
    memory_kills: MemoryKills,
    delay: SchedulingDelay,
    clock: ClockJumps,
    troubles: Troubles,
    unusual: Unusual,
    predictions: Predictions,
    workloads: WorkloadObserver,
    files: Option<FileThread>,
    facts: Facts,
    facts_at: WallTime,
    /// Signs that have ended, for a while.
    ended: Vec<Sign>,
    /// What users' rules need to know of nodes, and of workloads.
    wanted: [BTreeSet<Wanted>; 2],
    /// The rules from which `wanted` was derived.
    wanted_for: Vec<Rule>,
}

impl State {
    fn new(parts: Parts) -> Self {
        let roots = Roots::default();
        Self {
            host: Host::new(&roots),
            devices: DeviceThread::start(&roots, vec![parts.data_dir.clone()]),
            device_readings: Readings::default(),
            kernel: Kernel::open(&roots, parts.rules.clone()),
            memory_kills: MemoryKills::default(),
            delay: SchedulingDelay::default(),
            clock: ClockJumps::default(),
            troubles: Troubles::default(),
            unusual: Unusual::default(),
            predictions: Predictions::default(),
            workloads: WorkloadObserver::new(
                roots,
                parts.guards.clone(),
                parts.rules.clone(),
                parts.exported.clone(),
                parts.latencies.clone(),
            ),
            files: (!parts.files.is_empty()).then(|| {
                let mut files = LogFiles::new(parts.files.clone());
                let rules = parts.rules.clone();
                FileThread::start(move |at, output| files.observe(at, &rules, output))
            }),
            facts: Facts::new(),
            facts_at: WallTime::default(),
            ended: Vec::new(),
            wanted: Default::default(),
            wanted_for: Vec::new(),
            parts,
        }
    }

    fn measure(&mut self) {
        let jumped = self.clock.check();
        // The timekeeper measures the difference again later.
        clock::follow_host_clock();
        let at = clock::wall();
        let mut readings = self.host.sample();
        readings.add(Metric::AgentDelay, self.delay.longest().map(|per_mille| f64::from(per_mille) / 10.0));
        let (devices, lasts) = self.devices.take();
        if lasts >= HANGS_AFTER {
            let ms = u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX);
            readings.add_of(Metric::DiskLatency, &"a disk".into(), ms as f64);
        }
        let mut signs = self.judge(at, readings.iter().chain(devices.iter().flat_map(Readings::iter)));
        self.device_readings = devices.unwrap_or_else(|| core::mem::take(&mut self.device_readings));
        signs.extend(jumped.map(|by_ms| clock_jumps::sign(at, by_ms)));
        signs.extend(self.kernel.iter_mut().flat_map(|kernel| kernel.signs(at)));
        self.update_wanted();
        let followed = self.parts.followed.borrow().clone();
        let victims = self.kernel.as_ref().and_then(Kernel::victims);
        signs.extend(self.memory_kills.observe(at, &followed, victims));
        let mut output = self.workloads.observe(at, &followed, &self.wanted[1]);
        if let Some(files) = &self.files {
            files.observe(at, &mut output);
        }
        signs.extend(output.signs);
        signs.extend(self.parts.notes.take());
        let worst = self.worst(&readings);
        self.parts.sampled.send_replace(worst.clone());
        let budget = self.parts.ledger.read(false_alarms);
        signs.extend(self.unusual.observe(at, &worst, budget));
        // Values change all the time, and each change costs a message.
        if at.since_ms(self.facts_at) >= FACTS_EVERY_MS {
            self.facts_at = at;
            self.facts = self.find_facts(at, &worst);
            self.facts.extend(output.facts);
        }
        let values = worst.into_iter().map(|(metric, (of, value))| Value { metric, of, value: value as f32 });
        self.parts.recorder.record(at, values.collect(), signs.clone(), output.logs);
        self.tell(at, signs, output.absences);
    }

    fn judge<'r>(&mut self, at: WallTime, readings: impl Iterator<Item = &'r Reading>) -> Vec<Sign> {
        let measured = readings.map(|reading| Measured {
            metric: reading.metric,
            of: reading.of.as_deref().unwrap_or_default(),
            value: reading.value,
        });
        self.troubles.step(clock::raw(), at, measured)
    }

    /// The worst value of each metric of the host.
    fn worst(&self, readings: &Readings) -> Worst {
        let mut worst = BTreeMap::new();
        for metric in Metric::ALL.iter().filter(|metric| metric.scope() == Scope::Host) {
            if let Some(reading) = readings.worst(*metric).or_else(|| self.device_readings.worst(*metric)) {
                let of = reading.of.as_deref().unwrap_or_default().to_owned();
                worst.insert(*metric, (of, reading.value));
            }
        }
        worst
    }

    /// Finds out what rules need if they have changed.
    fn update_wanted(&mut self) {
        let changed = self
            .parts
            .ledger
            .read(|ledger| Some(&ledger.alerting.rules).filter(|rules| **rules != self.wanted_for).cloned());
        if let Some(rules) = changed {
            self.wanted_for = rules;
            self.wanted = [Over::Nodes, Over::Workloads].map(|over| measured::wanted(&self.wanted_for, over));
            self.parts.exported.set_wanted(measured::selectors(&self.wanted_for));
        }
    }

    fn find_facts(&mut self, at: WallTime, worst: &Worst) -> Facts {
        self.predictions.keep(at, worst, &self.wanted[0]);
        let value = |wanted: &Wanted| match wanted {
            Wanted::Now(metric) => worst.get(metric).map(|(_, value)| *value),
            Wanted::Predicted(metric, ahead_ms) => self.predictions.predict(*metric, *ahead_ms),
            Wanted::Exported(_) => None,
        };
        let named = |wanted: &Wanted| Some(((String::new(), wanted.variable()), value(wanted)?));
        self.wanted[0].iter().filter_map(named).collect()
    }

    /// Publishes what the leader and the instances on this node should know, if it has changed.
    fn tell(&mut self, at: WallTime, news: Vec<Sign>, absences: Absences) {
        for sign in news.into_iter().filter(|sign| sign.until.is_some()) {
            let is_same = |told: &Sign| {
                (told.cause, &told.subject, told.kind) == (sign.cause, &sign.subject, sign.kind)
                    && at.since_ms(told.at) < REPEATED_WITHIN_MS
            };
            if !self.ended.iter().any(is_same) {
                self.ended.push(sign);
            }
        }
        self.ended.retain(|sign| sign.until.is_some_and(|until| at.since_ms(until) < TOLD_AFTER_END_MS));
        let lasting = self.troubles.lasting().chain(self.unusual.lasting()).cloned();
        let mut signs: Vec<Sign> = lasting.chain(self.ended.iter().cloned()).collect();
        signs.truncate(SIGNS_MAX);
        let observation = Observation { signs, facts: self.facts.clone(), absences };
        self.parts.told.send_if_modified(|told| {
            let changed = **told != observation;
            if changed {
                *told = Arc::new(observation);
            }
            changed
        });
    }
}

/// How many false alarms of unusual values this node may raise in a day.
fn false_alarms(ledger: &Ledger) -> f64 {
    let nodes = ledger.nodes.len().max(1);
    ledger.alerting.false_alarms_of_each_kind() / 7.0 / nodes as f64
}

//! Observes the instances that run on this node: their output, and what they use.

use crate::{
    memory_kills::KillCounter,
    stream::{Output, Stream},
};
use cluster_core::{
    alerting::measured::Wanted,
    diagnosis::{Sign, SignKind},
    ids::InstanceId,
    ledger::Cause,
    metrics::Metric,
    text::{Text, catalogue::signs},
    time::WallTime,
};
use holdfast_guard::{
    cgroup::Cgroup,
    logs::{self, From},
};
use holdfast_logs::{Reader, Rules};
use holdfast_metrics::{Instance, Members, ProcessTable, Readings, Roots};
use holdfast_workload::{exported::Exported, health_checks::Latencies};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

/// The most output of one instance that is read each second. What exceeds it is skipped.
const READ_MAX: usize = 256 * 1024;
/// Interval of measurements of what instances use.
const MEASURED_EVERY_MS: u64 = 5_000;

/// A sign counts for a minute.
const REPEATED_EVERY_MS: u64 = 30_000;

/// By what the leader compares the replicas of a workload, and the least difference that counts.
pub const COMPARED: [(Metric, f64); 4] = [
    (Metric::InstanceCpu, 25.0),
    (Metric::InstanceMemory, 64e6),
    (Metric::InstanceThreads, 50.0),
    (Metric::InstanceOpenFiles, 200.0),
];

/// An instance that runs here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Followed {
    pub instance: InstanceId,
    pub workload: String,
    pub index: u32,
    /// The workload's own process.
    pub pid: u32,
    /// The control groups of a unit or container.
    pub outside: Vec<PathBuf>,
    /// Whether it is one of several replicas.
    pub compared: bool,
    pub memory_kills: KillCounter,
}

pub struct WorkloadObserver {
    roots: Roots,
    guards: PathBuf,
    rules: Arc<Rules>,
    exported: Exported,
    latencies: Latencies,
    instances: BTreeMap<InstanceId, State>,
    measured_at: WallTime,
}

struct State {
    usage: Instance,
    readings: Readings,
    /// When it was last said that its metrics can't be read.
    unread_at: WallTime,
    /// The end of the output that was read.
    offset: u64,
    reader: Reader,
    stream: Stream,
}

impl WorkloadObserver {
    pub fn new(
        roots: Roots,
        guards: PathBuf,
        rules: Arc<Rules>,
        exported: Exported,
        latencies: Latencies,
    ) -> Self {
        Self {
            roots,
            guards,
            rules,
            exported,
            latencies,
            instances: BTreeMap::new(),
            measured_at: WallTime::default(),
        }
    }

    /// `wanted`: what rules need to know of workloads.
    pub fn observe(&mut self, at: WallTime, followed: &[Followed], wanted: &BTreeSet<Wanted>) -> Output {
        self.instances.retain(|instance, _| followed.iter().any(|followed| followed.instance == *instance));
        let mut output = Output::default();
        let measures = at.since_ms(self.measured_at) >= MEASURED_EVERY_MS;
        let mut table = measures.then(|| ProcessTable::new(&self.roots));
        if measures {
            self.measured_at = at;
        }
        for followed in followed {
            let name = format!("{}/{}", followed.workload, followed.index);
            let directory = logs::slot_dir(&self.guards, &followed.workload, followed.index);
            let state =
                self.instances.entry(followed.instance).or_insert_with(|| State::new(&self.roots, followed));
            state.read_output(at, &name, &directory, &self.rules, &mut output);
            if let Some(table) = &mut table {
                state.readings = state.usage.sample(table);
                state.readings.add(Metric::InstanceCheckLatency, self.latencies.worst(followed.instance));
            }
            if let Some(problem) = self.exported.problem(followed.instance) {
                output.signs.extend(state.unread_metrics(at, &name, &problem));
            }
            for (metric, _) in COMPARED.into_iter().filter(|_| followed.compared) {
                if let Some(value) = state.readings.value(metric) {
                    output.facts.insert((followed.workload.clone(), metric.name().to_owned()), value);
                }
            }
            for wanted in wanted {
                let value = match wanted {
                    Wanted::Now(metric) => state.readings.value(*metric),
                    Wanted::Exported(selector) => {
                        match self.exported.value(followed.instance, &followed.workload, selector) {
                            Some(Err(absence)) => {
                                output
                                    .absences
                                    .insert((followed.workload.clone(), wanted.variable()), absence);
                                None
                            }
                            known => known.and_then(Result::ok),
                        }
                    }
                    Wanted::Predicted(..) => None,
                };
                if let Some(value) = value {
                    output.facts.insert((followed.workload.clone(), wanted.variable()), value);
                }
            }
        }
        // Another instance of the same workload may have the value.
        output.absences.retain(|key, _| !output.facts.contains_key(key));
        output
    }
}

impl State {
    fn new(roots: &Roots, followed: &Followed) -> Self {
        let own = Cgroup::all_of(followed.instance).map(|cgroup| cgroup.path().to_owned());
        let cgroups = own.chain(followed.outside.iter().cloned()).filter(|path| path.exists()).collect();
        Self {
            usage: Instance::new(roots, Members { cgroups, root: Some(followed.pid) }),
            readings: Readings::default(),
            unread_at: WallTime::default(),
            offset: u64::MAX,
            reader: Reader::default(),
            stream: Stream::default(),
        }
    }

    /// Users' rules about these metrics stay silent. So this is repeated while it lasts.
    fn unread_metrics(&mut self, at: WallTime, name: &str, problem: &Text) -> Option<Sign> {
        if at.since_ms(self.unread_at) < REPEATED_EVERY_MS {
            return None;
        }
        self.unread_at = at;
        Some(Sign {
            kind: SignKind::Trouble,
            at,
            until: Some(at),
            cause: Cause::Unknown,
            weight: 0,
            subject: name.to_owned(),
            text: signs::METRICS_UNREADABLE.with(&[&name, &problem]),
        })
    }

    fn read_output(
        &mut self,
        at: WallTime,
        name: &str,
        directory: &std::path::Path,
        rules: &Rules,
        output: &mut Output,
    ) {
        // The output of earlier instances in the slot says nothing about this one.
        let from = if self.offset == u64::MAX { From::Tail(0) } else { From::Offset(self.offset) };
        let Ok(chunk) = logs::read(directory, from, READ_MAX) else { return };
        let end = chunk.offset + chunk.bytes.len() as u64;
        let skipped = chunk.end.saturating_sub(end) > READ_MAX as u64;
        self.offset = if skipped { chunk.end } else { end };
        let mut lines = Vec::new();
        self.reader.read(&chunk.bytes, &mut lines);
        if skipped {
            self.reader = Reader::default();
        }
        self.stream.read(at, name, &lines, rules, output);
    }
}

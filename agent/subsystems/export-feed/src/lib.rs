//! Sends events, failures, alerts and the output of workloads to the receivers in `[export]` of the agent's file.
//!
//! | module | what it does |
//! | --- | --- |
//! | `cluster` | events, failures and alerts. The leader sends them from the ledger, which is their buffer |
//! | `records` | what an event of the ledger says in the fields of ECS |
//! | `output` | the output of this node's instances. The files of the guards are its buffer |
//! | `streams` | how far each export has come in these files, and when what was written |
//!
//! Each export has a task for the cluster and one for output, so that neither waits for the other, nor for another
//! export.

mod cluster;
mod output;
mod records;
mod streams;

use cluster_core::{
    ledger::Ledger,
    text::{Text, catalogue::status},
    time::WallTime,
};
use holdfast_common::clock;
use holdfast_consensus::Consensus;
use holdfast_export::{Counters, Export, Numbers, Records, sender};
use holdfast_node::{LocalNode, replica::Replica};
use std::{path::PathBuf, sync::Arc, time::Duration};
use streams::{Chosen, Streams};
use tokio::task::JoinSet;

/// How long the last write of the positions may take when the agent stops.
const SAVE_WITHIN: Duration = Duration::from_secs(2);

/// The exports of this agent, with the numbers of their senders.
#[derive(Default)]
pub struct Exports(Vec<Sending>);

/// One sender of an export.
pub struct Sending {
    pub export: Arc<Export>,
    pub part: Part,
    pub counters: Arc<Counters>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Events, failures and alerts.
    Cluster,
    Output,
}

impl Part {
    /// As metrics name it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Output => "output",
        }
    }
}

impl Exports {
    #[must_use]
    pub fn new(exports: &[Export]) -> Self {
        let parts = |export: &Export| {
            let has_output = export.records.contains(&Records::Output);
            let has_others = export.records.len() > usize::from(has_output);
            let export = Arc::new(export.clone());
            let parts = [(Part::Cluster, has_others), (Part::Output, has_output)];
            parts.into_iter().filter(|(_, wanted)| *wanted).map(move |(part, _)| Sending {
                export: export.clone(),
                part,
                counters: Arc::default(),
            })
        };
        Self(exports.iter().flat_map(parts).collect())
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn numbers(&self) -> impl Iterator<Item = (&Sending, Numbers)> {
        self.0.iter().map(|sending| (sending, sending.counters.get()))
    }

    /// Sentences for `holdfast status`. `node` is the name of this one.
    #[must_use]
    pub fn notes(&self, node: &str, ledger: &Ledger) -> Vec<Text> {
        let now = clock::wall();
        let mut exports: Vec<(&Export, Numbers)> = Vec::new();
        for (sending, numbers) in self.numbers() {
            match exports.last_mut().filter(|(export, _)| export.name == sending.export.name) {
                Some((_, sum)) => sum.add(numbers),
                None => exports.push((&sending.export, numbers)),
            }
        }
        let notes = |(export, numbers): &(&Export, Numbers)| {
            numbers.notes(now, (&export.name, node), &export.target())
        };
        let missing = exports.iter().filter_map(|(export, _)| missing_workloads(export, node, ledger));
        exports.iter().flat_map(notes).chain(missing).collect()
    }
}

/// Reports workloads of an export that don't exist, for example because of a typing error.
fn missing_workloads(export: &Export, node: &str, ledger: &Ledger) -> Option<Text> {
    let known = |name: &String| ledger.workloads.get(name).is_some_and(|workload| !workload.deleted);
    let missing: Vec<&str> =
        export.workloads.iter().filter(|name| !known(name)).map(String::as_str).collect();
    // This agent hasn't received the ledger yet.
    if missing.is_empty() || ledger.cluster.is_none() {
        return None;
    }
    let (name, missing) = (&export.name, missing.join(", "));
    Some(status::EXPORT_OF_NOTHING.with(&[&name, &node, &missing]))
}

/// What the senders need.
pub struct Parts {
    pub local: LocalNode,
    /// The directory of the guards, which write the output.
    pub guards: PathBuf,
    pub replica: Arc<Replica>,
    pub consensus: Consensus,
}

/// The positions in the output, which the next agent needs.
pub struct Positions(Option<Arc<Streams>>);

/// Starts all senders.
pub fn start(tasks: &mut JoinSet<()>, exports: &Exports, parts: Parts) -> Positions {
    let parts = Arc::new(parts);
    let with_output = exports.0.iter().filter(|sending| sending.part == Part::Output);
    let chosen: Chosen =
        with_output.map(|sending| (sending.export.name.clone(), sending.export.workloads.clone())).collect();
    let streams = (!chosen.is_empty())
        .then(|| Arc::new(Streams::new(&parts.local.identity.data_dir, &parts.guards, chosen)));
    match &streams {
        Some(streams) => drop(tasks.spawn(streams.clone().watch())),
        None => streams::forget(&parts.local.identity.data_dir),
    }
    let progress = Arc::new(cluster::Progress::default());
    if exports.0.iter().any(|sending| sending.part == Part::Cluster) {
        tasks.spawn(progress.clone().write(parts.clone()));
    }
    for Sending { export, part, counters } in &exports.0 {
        let (export, counters) = (export.clone(), counters.clone());
        match (part, &streams) {
            (Part::Output, Some(streams)) => {
                let source = output::OutputSource::new(&export, &parts, streams.clone(), counters.clone());
                tasks.spawn(async move { sender::run(&export, source, &counters).await });
            }
            (Part::Output, None) => {}
            (Part::Cluster, _) => {
                let source = cluster::ClusterSource::new(
                    export.clone(),
                    parts.clone(),
                    progress.clone(),
                    counters.clone(),
                );
                tasks.spawn(async move { sender::run(&export, source, &counters).await });
            }
        }
    }
    Positions(streams)
}

impl Positions {
    /// Writes the positions when the agent stops, so that the next one sends nothing again.
    pub async fn save(self) {
        let Some(streams) = self.0 else { return };
        if tokio::time::timeout(SAVE_WITHIN, streams.save()).await.is_err() {
            tracing::warn!(
                "the positions of exports can't be written in time; the last output is sent again"
            );
        }
    }
}

/// The fields that all records of this agent have.
fn common_fields(parts: &Parts, records: Records) -> holdfast_export::record::Fields {
    let dataset = format!("holdfast.{}", records.name());
    [
        ("agent.name", parts.local.identity.name.as_str()),
        ("agent.type", "holdfast"),
        ("agent.version", env!("CARGO_PKG_VERSION")),
        ("event.dataset", &dataset),
        ("event.module", "holdfast"),
        ("orchestrator.cluster.name", &parts.local.identity.cluster_name),
        ("orchestrator.type", "holdfast"),
    ]
    .map(|(name, text)| (name, text.into()))
    .into()
}

/// The ECS form of a time.
fn time_text(time: WallTime) -> serde_json::Value {
    holdfast_export::record::timestamp(time).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_node::testing::TestCluster;
    use std::collections::BTreeSet;

    #[test]
    fn a_workload_that_doesnt_exist_is_reported() {
        let export = |workloads: &[&str]| Export {
            name: "logs".into(),
            type_name: "journald",
            records: BTreeSet::from([Records::Output]),
            workloads: workloads.iter().map(|name| (*name).to_owned()).collect(),
            timeout: Duration::from_secs(10),
            settings: Default::default(),
        };
        let ledger = TestCluster::healthy().ledger;
        let notes = |workloads: &[&str]| Exports::new(&[export(workloads)]).notes("n1", &ledger);
        assert_eq!(notes(&["counter"]), [""; 0]);
        assert!(notes(&["counter", "conter"])[0].contains("don't exist: conter;"));
    }
}

//! `/metrics`: the cluster as this agent sees it. Concurrent requests share one page (`page`).
//!
//! With `?scope=agent`, what has a series for each node or workload is left out. `/v1/targets` has Prometheus read the
//! rest from a few agents only.

mod failures;
mod nodes;
mod page;
mod process;
#[cfg(test)]
mod tests;
mod workloads;

pub use page::MetricsPages;

use crate::exports;
use cluster_core::{ledger::Ledger, time::WallTime};
use failures::Recoveries;
use holdfast_api::{backend::Backend, view::ApiView};
use holdfast_common::clock;
use holdfast_proto::v1;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeGaugeValue, text::encode},
    metrics::{MetricType, gauge::Gauge},
    registry::Registry,
};
use std::{collections::BTreeSet, fmt};

/// Names and values.
type Labels = Vec<(&'static str, String)>;

/// The parameter of `/metrics`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricsScope {
    Cluster,
    /// Without the series of single nodes and workloads.
    Agent,
}

impl MetricsScope {
    /// The value of the parameter `scope`. An unknown one is an error, a sentence.
    pub fn parse(query: Option<&str>) -> Result<Self, String> {
        let mut values = query.unwrap_or_default().split('&').filter_map(|pair| pair.strip_prefix("scope="));
        match values.next_back() {
            None | Some("" | "cluster") => Ok(Self::Cluster),
            Some("agent") => Ok(Self::Agent),
            Some(_) => {
                Err("the scope of metrics is \"cluster\", which is the default, or \"agent\"\n".into())
            }
        }
    }
}

/// Blocks for a while in a large cluster, so it must not run on the agent's thread.
pub fn render(backend: &Backend, recoveries: &Recoveries, scope: MetricsScope) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    let cluster = registry.sub_registry_with_prefix("holdfast");
    let now = clock::wall();
    let live = backend.live.borrow().clone();
    // A copy, because a reader that takes long holds up the next entry and all other readers.
    let ledger = backend.read(Ledger::clone);
    let view = ApiView { ledger: &ledger, live: &live, me: &backend.identity, now };
    let status = view.summary(crate::follows_leader(backend));
    describe(cluster, &status, live.is_leader);
    failures::register(cluster, &ledger, recoveries);
    if scope == MetricsScope::Cluster {
        nodes::register(cluster, view, &status.nodes);
        workloads::register(cluster, view, &status.workloads);
    }
    exports::describe(cluster, &backend.exports);
    let raft = backend.raft.view();
    gauge(cluster, "ledger_applied_index", "Last entry of the ledger applied here", raft.applied);
    gauge(cluster, "ledger_committed_index", "Last entry known here to be committed", raft.committed);
    gauge(cluster, "log_entries", "Entries kept in this agent's log", raft.log_entries);
    let certificate = backend.client_peers.tls().and_then(|tls| tls.validity().ends());
    let help = "When this agent's certificate expires, in seconds since 1970";
    let values = certificate.map(|ends| (Labels::new(), ends)).into_iter().collect();
    gauges(cluster, "certificate_expiry_timestamp_seconds", help, values);
    process::register(&mut registry);
    let mut text = String::new();
    encode(&mut text, &registry)?;
    Ok(text)
}

fn describe(registry: &mut Registry, status: &v1::GetStatusResponse, leads: bool) {
    gauge(registry, "up", "This agent answers", 1);
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let names =
        vec![("cluster", status.cluster.clone()), ("node", status.observed_by.clone()), ("version", version)];
    gauges(registry, "agent", "Cluster, name and version of this agent", vec![(names, 1)]);
    let is = |wanted| u64::from(status.health() == wanted);
    let (healthy, critical) = (is(v1::Health::Healthy), is(v1::Health::Critical));
    gauge(registry, "cluster_healthy", "1 when nothing is wrong, as this agent sees it", healthy);
    gauge(registry, "cluster_critical", "1 without a leader or with a workload down", critical);
    nodes::register_counts(registry, &status.nodes);
    gauge(registry, "leader", "1 on the agent that leads", leads.into());
    gauge(registry, "has_leader", "1 when this agent knows a leader", status.leader.is_some().into());
    gauge(registry, "term", "Current Raft term", status.term);
    gauge(registry, "view_epoch", "Number of changes to the set of live members", status.view_epoch);
    gauge(registry, "voters", "Voters of the newest configuration", status.voters.into());
    gauge(
        registry,
        "voters_online",
        "Voters that are online, as this agent sees them",
        status.voters_online.into(),
    );
    gauge(registry, "failures_open", "Failures that haven't ended", status.open_failures.into());
    gauge(registry, "alerts_firing", "Alerts that are firing", status.alerts_firing.into());
    let help = "Notifications of current and recent alerts that weren't delivered";
    gauge(registry, "notifications_failed", help, status.notifications_failed.into());
}

/// Converts OpenMetrics to Prometheus's text format, which has no units, and in which the names of counters end in
/// `_total` everywhere.
#[must_use]
pub fn classic(open_metrics: &str) -> String {
    let counter = |line: &str| Some(line.strip_prefix("# TYPE ")?.strip_suffix(" counter")?.to_owned());
    let counters: BTreeSet<String> = open_metrics.lines().filter_map(counter).collect();
    let mut text = String::with_capacity(open_metrics.len());
    for line in open_metrics.lines() {
        let mut words = line.splitn(4, ' ');
        match (words.next(), words.next(), words.next(), words.next()) {
            (Some("#"), Some("UNIT" | "EOF"), ..) => continue,
            (Some("#"), Some(what), Some(name), Some(rest)) if counters.contains(name) => {
                text.extend(["# ", what, " ", name, "_total ", rest]);
            }
            _ => text.push_str(line),
        }
        text.push('\n');
    }
    text
}

/// The series of one metric, which is written in this order. A `Family` of the library has a lock and a map for series
/// that change; these don't.
#[derive(Debug)]
struct Series<V> {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    values: Vec<(Labels, V)>,
}

impl<V: EncodeGaugeValue + fmt::Debug + Send + Sync + 'static> Collector for Series<V> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // Other metrics get the full stop from the library.
        let help = format!("{}.", self.help);
        let mut family = encoder.encode_descriptor(self.name, &help, None, self.kind)?;
        for (labels, value) in &self.values {
            family.encode_family(labels)?.encode_gauge(value)?;
        }
        Ok(())
    }
}

fn gauges<V: EncodeGaugeValue + fmt::Debug + Send + Sync + 'static>(
    registry: &mut Registry,
    name: &'static str,
    help: &'static str,
    values: Vec<(Labels, V)>,
) {
    registry.register_collector(Box::new(Series { name, help, kind: MetricType::Gauge, values }));
}

fn gauge(registry: &mut Registry, name: &str, help: &str, value: u64) {
    let gauge = Gauge::<i64>::default();
    gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
    registry.register(name, help, gauge);
}

/// A label and its only value.
fn label(name: &'static str, value: &str) -> Labels {
    vec![(name, value.to_owned())]
}

/// The part of the up-time in the observed time, of all nodes or of all workloads.
fn availability(view: ApiView<'_>, by: v1::AvailabilityBy, name: &'static str) -> Vec<(Labels, f64)> {
    let all = view.availability(by, None).into_iter();
    all.map(|one| (label(name, &one.subject.unwrap_or_default().name), one.uptime_ratio)).collect()
}

/// Milliseconds as seconds.
fn seconds(from: WallTime, to: WallTime) -> f64 {
    to.since_ms(from) as f64 / 1_000.0
}

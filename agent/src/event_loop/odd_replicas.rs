//! Compares the replicas of a workload: one that uses much more or less than the others for a while is unusual.
//!
//! Only the leader does this, from what the nodes measure. It needs three replicas on different nodes.

use cluster_core::{
    diagnosis::{Sign, SignKind},
    ids::NodeId,
    ledger::{Cause, Kind, Ledger},
    metrics::Metric,
    recovery::Facts,
    text::catalogue::signs,
    time::WallTime,
};
use holdfast_anomalies::{PeerSettings, Peers};
use holdfast_observation::COMPARED;
use std::collections::{BTreeMap, BTreeSet};

/// How long a replica has to differ, by more than this share of the usual value.
const LASTS_MS: i64 = 15 * 60 * 1_000;
const DIFFERS: f64 = 1.0;
const EVERY_MS: u64 = 15_000;
const WEEK_MS: f64 = 7.0 * 86_400_000.0;

#[derive(Default)]
pub struct OddReplicas {
    compared_at: WallTime,
    peers: BTreeMap<(String, Metric), Peers<NodeId>>,
    /// How many alarms may be raised now.
    left: Option<f64>,
    lasting: BTreeMap<(String, Metric, NodeId), Sign>,
}

impl OddReplicas {
    /// The signs of each node, if they were compared again.
    pub fn compare(
        &mut self,
        at: WallTime,
        ledger: &Ledger,
        facts: &BTreeMap<NodeId, Facts>,
    ) -> Option<BTreeMap<NodeId, Vec<Sign>>> {
        let passed = at.since_ms(self.compared_at);
        if passed < EVERY_MS {
            return None;
        }
        let a_week = ledger.alerting.false_alarms_of_each_kind();
        let earned =
            if self.compared_at == WallTime::default() { 0.0 } else { passed as f64 / WEEK_MS * a_week };
        let left = (self.left.unwrap_or(a_week.min(1.0).ceil()) + earned).min(a_week.max(1.0));
        self.left = Some(if a_week > 0.0 { left } else { 0.0 });
        self.compared_at = at;
        let (mut odd, mut compared) = (BTreeSet::new(), BTreeSet::new());
        let replicated = ledger.workloads.iter().filter(|(_, workload)| workload.spec.kind == Kind::Replicas);
        for (name, _) in replicated {
            for (metric, least) in COMPARED {
                let key = (name.clone(), metric.name().to_owned());
                let values: Vec<(NodeId, f64)> =
                    facts.iter().filter_map(|(node, facts)| Some((*node, *facts.get(&key)?))).collect();
                if values.len() < 3 {
                    continue;
                }
                compared.insert((name.clone(), metric));
                let peers =
                    self.peers.entry((name.clone(), metric)).or_insert_with(|| Peers::new(settings()));
                for outlier in peers.observe(i64::try_from(at.0).unwrap_or(i64::MAX), &values) {
                    if (outlier.value - outlier.expected).abs() < least {
                        continue;
                    }
                    let key = (name.clone(), metric, outlier.id);
                    odd.insert(key.clone());
                    let affordable = self.left.is_some_and(|left| left >= 1.0);
                    if !self.lasting.contains_key(&key) && affordable {
                        self.left = self.left.map(|left| left - 1.0);
                        self.lasting.insert(
                            key,
                            sign(name, metric, outlier.since_ms, outlier.value, outlier.expected),
                        );
                    }
                }
            }
        }
        self.peers.retain(|key, _| compared.contains(key));
        self.lasting.retain(|key, _| odd.contains(key));
        let mut by_node: BTreeMap<NodeId, Vec<Sign>> = BTreeMap::new();
        for ((.., node), sign) in &self.lasting {
            by_node.entry(*node).or_default().push(sign.clone());
        }
        Some(by_node)
    }
}

fn settings() -> PeerSettings {
    let mut settings = PeerSettings::default();
    (settings.min_difference, settings.min_duration_ms) = (DIFFERS, LASTS_MS);
    settings
}

fn sign(workload: &str, metric: Metric, since_ms: i64, value: f64, expected: f64) -> Sign {
    let number = |value: f64| match metric {
        Metric::InstanceCpu => signs::CPU_SHARE.with(&[&format!("{value:.0}")]),
        Metric::InstanceMemory => signs::MEMORY_SIZE.with(&[&format!("{:.0}", value / 1e6)]),
        Metric::InstanceThreads => signs::THREAD_COUNT.with(&[&format!("{value:.0}")]),
        _ => signs::FILE_COUNT.with(&[&format!("{value:.0}")]),
    };
    Sign {
        kind: SignKind::Unusual,
        at: WallTime(u64::try_from(since_ms).unwrap_or_default()),
        until: None,
        cause: Cause::Unknown,
        weight: 0,
        subject: format!("{workload} {}", metric.name()),
        text: signs::ODD_REPLICA.with(&[&workload, &number(value), &number(expected)]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{Body, WorkloadSpec};
    use holdfast_node::testing::TestCluster;

    #[test]
    fn a_replica_that_uses_far_more_than_the_others_is_unusual_after_a_while() {
        let mut cluster = TestCluster::founded();
        let spec = WorkloadSpec { replicas: 3, ..WorkloadSpec::new("web", Kind::Replicas, &["/bin/true"]) };
        cluster.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
        let facts = |cpu: [f64; 3]| -> BTreeMap<NodeId, Facts> {
            let own = |value| Facts::from([(("web".to_owned(), "cpu_percent".to_owned()), value)]);
            (1..).map(NodeId).zip(cpu.map(own)).collect()
        };
        let mut odd = OddReplicas::default();
        let mut at_minute = |minute: u64, cpu| {
            let at = WallTime(1_700_000_000_000 + minute * 60_000);
            odd.compare(at, &cluster.ledger, &facts(cpu)).expect("it is due")
        };
        for minute in 0..30 {
            assert!(at_minute(minute, [20.0, 22.0, 19.0 + minute as f64 % 3.0]).is_empty());
        }
        let found = (30..60).find(|minute| !at_minute(*minute, [20.0, 190.0, 21.0]).is_empty());
        assert!(found.is_some_and(|minute| (44..47).contains(&minute)), "{found:?}");
        let signs = at_minute(60, [20.0, 190.0, 21.0]);
        assert_eq!(
            signs[&NodeId(2)][0].text,
            "web has 190 % of a processor there, though the other nodes suggest 23 % of a processor"
        );
        assert!(at_minute(61, [20.0, 22.0, 21.0]).is_empty(), "it is like the others again");
    }
}

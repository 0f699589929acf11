//! Alarms of a simulated cluster: `examples/simulate.rs` does the same for more time.

use crate::cluster::{Cluster, DAY, Fault, HOUR, MINUTE, Series};
use holdfast_anomalies::{Alarm, AlarmChange, Budget, BudgetSettings, Detector, Settings};
use std::collections::BTreeMap;

const INTERVAL_MS: i64 = 5 * MINUTE;
const NODE: usize = 2;

#[derive(Clone)]
/// A cluster of five nodes that has been watched for some time.
struct Watched {
    cluster: Cluster,
    at_ms: i64,
    detectors: BTreeMap<Series, Detector>,
    budget: Budget<Series>,
}

impl Watched {
    fn new(seed: u64) -> Watched {
        Watched {
            cluster: Cluster::new(seed, INTERVAL_MS),
            at_ms: 0,
            detectors: BTreeMap::new(),
            budget: Budget::new(BudgetSettings::default()),
        }
    }

    /// The alarms that start in the next time.
    fn watch(&mut self, duration_ms: i64) -> Vec<(i64, Alarm<Series>)> {
        let mut alarms = Vec::new();
        let until = self.at_ms + duration_ms;
        while self.at_ms < until {
            let at_ms = self.at_ms;
            self.cluster.values(at_ms, |series, value| {
                let detector =
                    self.detectors.entry(series).or_insert_with(|| Detector::new(Settings::default()));
                let score = detector.observe(at_ms, value);
                if let Some(AlarmChange::Started(alarm)) = self.budget.observe(&series, at_ms, &score) {
                    alarms.push((at_ms, alarm));
                }
            });
            self.at_ms += INTERVAL_MS;
        }
        alarms
    }
}

#[test]
fn a_healthy_cluster_stays_within_the_budget_and_faults_are_noticed() {
    let mut healthy = Watched::new(1);
    let alarms = healthy.watch(2 * DAY + 10 * HOUR);
    // A budget starts with one alarm.
    assert!(alarms.len() <= 1, "{alarms:?}");
    let faults = [
        (Fault::MemoryLeak, 6 * HOUR),
        (Fault::CpuStuck, 15 * MINUTE),
        (Fault::TrafficStops, 15 * MINUTE),
        (Fault::LatencyDoubles, 15 * MINUTE),
    ];
    for (fault, within) in faults {
        let mut broken = healthy.clone();
        broken.cluster.fault = Some((fault, NODE, broken.at_ms));
        let alarms = broken.watch(within);
        assert!(
            alarms.iter().any(|(_, alarm)| alarm.rarest().is_some_and(|rarest| rarest.series.0 == NODE)),
            "{fault:?}: {alarms:?}"
        );
    }
}

//! Counts the alarms of a simulated cluster, first while it is healthy, then with faults: `simulate [DAYS] [SEEDS]`.

#[path = "../tests/anomalies/cluster/mod.rs"]
mod cluster;

use cluster::{Cluster, DAY, Fault, HOUR, MINUTE, NODES, Series};
use holdfast_anomalies::{AlarmChange, Budget, BudgetSettings, Detector, Settings};
use std::collections::BTreeMap;

fn main() {
    let mut args = std::env::args().skip(1).filter_map(|arg| arg.parse::<i64>().ok());
    let days = args.next().unwrap_or(14);
    let seeds = args.next().unwrap_or(4) as u64;
    let faults = [Fault::MemoryLeak, Fault::CpuStuck, Fault::TrafficStops, Fault::LatencyDoubles];
    println!("healthy, {days} days; the budget is one false alarm a week");
    for seed in 0..seeds {
        let alarms = run(Cluster::new(seed, MINUTE), days * DAY);
        println!("  seed {seed}: {} alarms {:?}", alarms.len(), alarms);
    }
    for fault in faults {
        println!("{fault:?} after {days} days");
        for seed in 0..seeds {
            let since = days * DAY + (seed as i64 * 5 % 24) * HOUR;
            let mut cluster = Cluster::new(seed, MINUTE);
            let node = seed as usize % NODES;
            cluster.fault = Some((fault, node, since));
            let alarms = run(cluster, since + 12 * HOUR);
            let found = alarms.iter().find(|(at, series, _)| *at >= since && series.0 == node);
            match found {
                Some((at, series, score)) => {
                    println!(
                        "  seed {seed}: after {} minutes by {}, {score:.2}",
                        (at - since) / MINUTE,
                        series.1
                    );
                }
                None => println!("  seed {seed}: not within 12 hours"),
            }
        }
    }
}

/// The alarms until a time: when, which series was the most unusual, and the score of the alarm.
fn run(mut cluster: Cluster, until: i64) -> Vec<(i64, Series, f64)> {
    let mut detectors: BTreeMap<Series, Detector> = BTreeMap::new();
    let mut budget = Budget::new(BudgetSettings::default());
    let mut alarms = Vec::new();
    for minute in 0..until / MINUTE {
        let at = minute * MINUTE;
        cluster.values(at, |series, value| {
            let detector = detectors.entry(series).or_insert_with(|| Detector::new(Settings::default()));
            let score = detector.observe(at, value);
            if let Some(AlarmChange::Started(alarm)) = budget.observe(&series, at, &score) {
                alarms.extend(alarm.rarest().map(|rarest| (at, rarest.series, alarm.score)));
            }
        });
    }
    alarms
}

//! A simulated cluster: five busy, healthy nodes, and the faults that can happen to them.

mod random;

use random::{Drift, Random};
use std::f64::consts::TAU;

pub const MINUTE: i64 = 60_000;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;
pub const NODES: usize = 5;

/// What a metric follows.
#[derive(Clone, Copy)]
struct Metric {
    name: &'static str,
    idle: f64,
    /// What it gains at full traffic, during a backup, during a job and by a new release.
    traffic: f64,
    backup: f64,
    job: f64,
    release: f64,
    /// Noise from value to value, and noise that lasts for half an hour.
    noise: f64,
    drift: f64,
    max: f64,
}

const fn metric(name: &'static str, gains: [f64; 5], noise: [f64; 2], max: f64) -> Metric {
    let [idle, traffic, backup, job, release] = gains;
    Metric { name, idle, traffic, backup, job, release, noise: noise[0], drift: noise[1], max }
}

const ANY: f64 = f64::MAX;

const METRICS: [Metric; 30] = [
    metric("cpu_percent", [5.0, 45.0, 15.0, 6.0, 4.0], [2.0, 2.0], 100.0),
    metric("cpu_steal_percent", [0.1, 0.2, 0.0, 0.0, 0.0], [0.1, 0.2], 100.0),
    metric("load", [0.2, 4.0, 2.0, 0.5, 0.3], [0.2, 0.3], ANY),
    metric("memory_percent", [40.0, 10.0, 3.0, 0.5, 3.0], [0.2, 1.5], 100.0),
    metric("swap_percent", [2.0, 0.0, 0.5, 0.0, 0.0], [0.0, 0.1], 100.0),
    metric("disk_percent", [55.0, 0.0, 4.0, 0.0, 0.5], [0.01, 0.1], 100.0),
    metric("disk_read_bytes", [2e5, 3e6, 9e7, 1e6, 0.0], [2e5, 3e5], ANY),
    metric("disk_write_bytes", [4e5, 8e6, 2e7, 2e6, 1e5], [5e5, 5e5], ANY),
    metric("disk_busy_percent", [1.0, 12.0, 60.0, 4.0, 0.0], [1.0, 1.0], 100.0),
    metric("network_in_bytes", [1e5, 2e7, 1e6, 1e5, 0.0], [6e5, 8e5], ANY),
    metric("network_out_bytes", [2e5, 5e7, 8e7, 1e5, 0.0], [2e6, 2e6], ANY),
    metric("network_errors", [0.0, 0.0, 0.0, 0.0, 0.0], [0.02, 0.02], ANY),
    metric("connections", [50.0, 900.0, 5.0, 0.0, 10.0], [20.0, 30.0], ANY),
    metric("requests", [5.0, 800.0, 0.0, 0.0, 0.0], [20.0, 25.0], ANY),
    metric("errors", [0.1, 1.0, 0.1, 0.0, 0.2], [0.4, 0.2], ANY),
    metric("latency_ms", [20.0, 15.0, 8.0, 1.0, 3.0], [2.0, 1.5], ANY),
    metric("latency_p99_ms", [90.0, 80.0, 60.0, 10.0, 15.0], [25.0, 10.0], ANY),
    metric("queue_length", [0.0, 6.0, 1.0, 2.0, 0.0], [2.0, 1.0], ANY),
    metric("heap_bytes", [4e8, 3e8, 0.0, 2e7, 4e7], [4e7, 3e7], ANY),
    metric("gc_ms", [2.0, 10.0, 1.0, 0.5, 1.0], [2.0, 1.0], ANY),
    metric("threads", [60.0, 40.0, 4.0, 2.0, 2.0], [1.0, 2.0], ANY),
    metric("open_files", [400.0, 1000.0, 60.0, 10.0, 20.0], [20.0, 30.0], ANY),
    metric("context_switches", [2e3, 4e4, 1e4, 3e3, 0.0], [1e3, 1e3], ANY),
    metric("temperature", [38.0, 20.0, 5.0, 1.0, 0.0], [0.5, 1.5], ANY),
    metric("cache_hit_ratio", [0.9, 0.05, -0.2, -0.02, -0.02], [0.01, 0.01], 1.0),
    metric("database_connections", [10.0, 40.0, 2.0, 1.0, 0.0], [2.0, 2.0], 100.0),
    metric("replication_lag_ms", [5.0, 20.0, 60.0, 2.0, 0.0], [6.0, 4.0], ANY),
    metric("log_lines", [10.0, 2000.0, 20.0, 50.0, 20.0], [50.0, 60.0], ANY),
    metric("clock_offset_ms", [0.5, 0.0, 0.0, 0.0, 0.0], [0.1, 0.3], ANY),
    metric("cores", [8.0, 0.0, 0.0, 0.0, 0.0], [0.0, 0.0], ANY),
];

/// What can go wrong on one node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// Memory fills within 8 hours.
    MemoryLeak,
    CpuStuck,
    TrafficStops,
    LatencyDoubles,
}

/// The name of a series: the node and the metric.
pub type Series = (usize, &'static str);

#[derive(Clone)]
pub struct Cluster {
    random: Random,
    interval_ms: i64,
    /// Shared by all nodes, then those of each metric.
    demand: Drift,
    drifts: Vec<Drift>,
    /// When tonight's backup of each node starts, and how much the current release needs of each metric.
    backups: [i64; NODES],
    release: f64,
    releases: Vec<i64>,
    pub fault: Option<(Fault, usize, i64)>,
}

impl Cluster {
    /// A cluster with two to four releases a week.
    pub fn new(seed: u64, interval_ms: i64) -> Cluster {
        Cluster {
            random: Random::new(seed),
            interval_ms,
            demand: Drift::default(),
            drifts: vec![Drift::default(); NODES * METRICS.len()],
            backups: [0; NODES],
            release: 0.0,
            releases: Vec::new(),
            fault: None,
        }
    }

    /// The values of all series at this time. Times grow by the interval.
    pub fn values(&mut self, at_ms: i64, mut take: impl FnMut(Series, f64)) {
        let (day, time) = (at_ms.div_euclid(DAY), at_ms.rem_euclid(DAY));
        let share = self.interval_ms as f64 / (30 * MINUTE) as f64;
        if time < self.interval_ms {
            for backup in &mut self.backups {
                *backup = 2 * HOUR + (self.random.even() * 20.0 * MINUTE as f64) as i64;
            }
            if day.rem_euclid(7) < 5 && self.random.even() < 0.6 {
                self.releases.push(day * DAY + 9 * HOUR + (self.random.even() * 8.0 * HOUR as f64) as i64);
            }
        }
        if self.releases.last().is_some_and(|release| (0..self.interval_ms).contains(&(at_ms - release))) {
            self.release = self.random.even();
        }
        let since_release = self.releases.last().map_or(i64::MAX, |release| at_ms - release);
        let weekend = if day.rem_euclid(7) < 5 { 1.0 } else { 0.7 };
        let rhythm = 0.45 - 0.35 * (TAU * (time as f64 / DAY as f64 - 0.1)).cos();
        let demand =
            (rhythm * weekend * (1.0 + 0.05 * self.demand.next(&mut self.random, share / 2.0))).max(0.0);
        for node in 0..NODES {
            let backup = (0..40 * MINUTE).contains(&(time - self.backups[node]));
            // Every 5 minutes, for less than one. Every hour, for 4.
            let job = f64::from(u8::from(time % (5 * MINUTE) < 40_000))
                + f64::from(u8::from(time % HOUR < 4 * MINUTE));
            // A node that gets the release is restarted.
            let restart = (0..3 * MINUTE).contains(&(since_release - node as i64 * 5 * MINUTE));
            let traffic = if restart { 0.3 * demand } else { demand };
            for (place, metric) in METRICS.iter().enumerate() {
                let drift = self.drifts[node * METRICS.len() + place].next(&mut self.random, share);
                let value = metric.idle
                    + metric.traffic * traffic
                    + metric.backup * f64::from(u8::from(backup))
                    + metric.job * job
                    + metric.release * self.release
                    + metric.noise * self.random.normal()
                    + metric.drift * drift
                    // Logs grow all day and are rotated at midnight.
                    + if metric.name == "disk_percent" { 6.0 * time as f64 / DAY as f64 } else { 0.0 };
                let value = self.break_value(at_ms, node, metric.name, value);
                take((node, metric.name), value.clamp(0.0, metric.max));
            }
        }
    }

    fn break_value(&self, at_ms: i64, node: usize, name: &str, value: f64) -> f64 {
        let Some((fault, broken, since)) = self.fault else { return value };
        if node != broken || at_ms < since {
            return value;
        }
        match (fault, name) {
            (Fault::MemoryLeak, "memory_percent") => {
                value + 50.0 * (at_ms - since) as f64 / (8 * HOUR) as f64
            }
            (Fault::CpuStuck, "cpu_percent") => 100.0,
            (Fault::CpuStuck, "load") => value + 8.0,
            (Fault::TrafficStops, "requests" | "network_in_bytes" | "log_lines") => value * 0.01,
            (Fault::LatencyDoubles, "latency_ms" | "latency_p99_ms") => value * 2.0,
            _ => value,
        }
    }
}

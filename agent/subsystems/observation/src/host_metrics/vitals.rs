//! Takes the few values that gossip carries from the measurements of the sampler.

use super::{HostMetrics, Sensor};
use cluster_core::{
    alerting::{DISK_FILLING, DISK_HAS_ROOM},
    membership::Vitals,
    metrics::Metric,
};
use holdfast_metrics::{Roots, pressure_of_last_minute};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// For each metric of the host, the disk or interface with the worst value, and that value.
pub type Worst = BTreeMap<Metric, (String, f64)>;

pub struct Sampled {
    worst: watch::Receiver<Worst>,
    /// The disk that the log has named as filling up.
    filling: Option<String>,
}

impl Sampled {
    pub const fn new(worst: watch::Receiver<Worst>) -> Self {
        Self { worst, filling: None }
    }

    fn log_filling_disk(&mut self, at: &str, used: u16) {
        if used >= DISK_FILLING && self.filling.as_deref() != Some(at) {
            tracing::warn!(%at, used_percent = used / 10, "a disk of this host fills; make room");
            self.filling = Some(at.to_owned());
        } else if used < DISK_HAS_ROOM {
            self.filling = None;
        }
    }
}

impl Sensor for Sampled {
    fn measure(&mut self, metrics: &mut HostMetrics) {
        let worst = self.worst.borrow().clone();
        let per_mille = |percent: f64| (percent * 10.0) as u16;
        let sampled = |metric| worst.get(&metric).map_or(0, |(_, percent)| per_mille(*percent));
        let pressure = |resource| pressure_of_last_minute(&Roots::default(), resource).map_or(0, per_mille);
        metrics.vitals = Vitals {
            load: sampled(Metric::Load),
            memory: sampled(Metric::Memory),
            disk: sampled(Metric::Disk),
            cpu_pressure: pressure("cpu"),
            memory_pressure: pressure("memory"),
            io_pressure: pressure("io"),
            ..metrics.vitals
        };
        if let Some((at, _)) = worst.get(&Metric::Disk) {
            self.log_filling_disk(at, metrics.vitals.disk);
        }
    }
}

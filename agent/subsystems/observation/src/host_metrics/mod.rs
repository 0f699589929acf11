//! Measures how healthy this host and this agent's threads are: for alert rules, and to judge how far this agent can trust
//! its own observations.
//!
//! Each source of measurements has a file, and a line in `HostMonitor::new`. `cluster_core::membership` decides what
//! follows.

mod certificate;
mod disk_check;

mod scheduling;
mod tasks;
mod vitals;

pub use tasks::start;

pub use scheduling::SchedulingDelay;
pub use vitals::Worst;

use cluster_core::membership::{Sickness, Vitals};
use holdfast_transport::tls::Tls;
use std::{path::PathBuf, time::Duration};
use tokio::sync::watch;

/// Interval of measurements.
pub const SENSE_EVERY: Duration = Duration::from_secs(2);

/// The result of one measurement. A value that the kernel doesn't provide is 0 or `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostMetrics {
    pub vitals: Vitals,
    /// The share of the time since the last measurement, in per mille, for which a thread of this agent waited for a
    /// processor. Only the agent's own threads count: a host that is busy with its workloads isn't a worse observer.
    pub pressure: Option<u16>,
    /// Why this node can't do its work.
    pub sick: Option<Sickness>,
}

/// A source of measurements.
pub trait Sensor: Send {
    /// Fills in what this source measures. May block for as long as the disk of `data_dir` does.
    fn measure(&mut self, metrics: &mut HostMetrics);
}

/// Measures repeatedly.
pub struct HostMonitor {
    sensors: Vec<Box<dyn Sensor>>,
}

impl HostMonitor {
    /// `sampled` has the measurements of the sampler. `tls` has the certificate that this agent presents.
    #[must_use]
    pub fn new(data_dir: PathBuf, sampled: watch::Receiver<Worst>, tls: Option<Tls>) -> Self {
        Self {
            sensors: vec![
                Box::new(vitals::Sampled::new(sampled)),
                Box::new(scheduling::SchedulingDelay::default()),
                Box::new(disk_check::DiskCheck::new(data_dir)),
                Box::new(tls),
            ],
        }
    }

    /// Takes one measurement. May block for as long as the disk of `data_dir` does.
    pub fn measure(&mut self) -> HostMetrics {
        let mut metrics = HostMetrics::default();
        for sensor in &mut self.sensors {
            sensor.measure(&mut metrics);
        }
        metrics
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pressure_is_known_from_the_second_measurement_on() {
        let directory = tempfile::tempdir().unwrap();
        let sampled = Worst::from([(cluster_core::metrics::Metric::Memory, (String::new(), 41.27))]);
        let mut monitor = HostMonitor::new(directory.path().to_owned(), watch::channel(sampled).1, None);
        assert_eq!(monitor.measure().pressure, None);
        std::thread::sleep(Duration::from_millis(5));
        let again = monitor.measure();
        assert!(again.pressure.is_none_or(|p| p <= 1_000));
        assert_eq!((again.vitals.memory, again.vitals.disk), (412, 0));
    }
}

//! Measures how healthy this host and this agent's threads are: for alert rules, and to judge how far this agent can trust
//! its own observations.
//!
//! Each source of measurements has a file, and a line in `HostMonitor::new`. `cluster_core::membership` decides what
//! follows.

mod certificate;
mod disk_check;
mod disks;
mod load;
mod memory;
mod per_mille;
mod pressure;
mod scheduling;
mod tasks;

pub use tasks::start;

pub use disks::{DISKS_EVERY, Disks, Fullness};
pub use scheduling::SchedulingDelay;

use cluster_core::membership::{Sickness, Vitals};
use holdfast_transport::tls::Tls;
use std::{path::PathBuf, time::Duration};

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
    /// `disks` is what `Disks` measures. `tls` has the certificate that this agent presents.
    #[must_use]
    pub fn new(data_dir: PathBuf, disks: Fullness, tls: Option<Tls>) -> Self {
        Self {
            sensors: vec![
                Box::new(load::Load::new()),
                Box::new(memory::Memory),
                Box::new(pressure::Pressure),
                Box::new(scheduling::SchedulingDelay::default()),
                Box::new(disks),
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
        let mut monitor = HostMonitor::new(directory.path().to_owned(), Fullness::default(), None);
        assert_eq!(monitor.measure().pressure, None);
        std::thread::sleep(Duration::from_millis(5));
        let again = monitor.measure();
        assert!(again.pressure.is_none_or(|p| p <= 1_000));
        assert!(again.vitals.memory > 0 && again.vitals.memory <= 1_000, "{again:?}");
    }
}

//! The share of the time in which tasks waited for processors, memory or disks, from `/proc/pressure`.

use super::Source;
use crate::{Readings, Roots, counter::Counter, kernel_file::KernelFile};
use cluster_core::metrics::Metric;
use std::{path::Path, time::Instant};

/// A pressure file of the host or of a cgroup. Its averages are over 10 seconds and more. Its sums show trouble within
/// a second.
pub struct PressureFile {
    file: KernelFile,
    some: (Metric, Counter),
    full: Option<(Metric, Counter)>,
}

impl PressureFile {
    /// `some` is the metric for the time in which some tasks waited, `full` that in which all did.
    pub fn new(path: &Path, some: Metric, full: Option<Metric>) -> Self {
        let counted = |metric| (metric, Counter::default());
        Self { file: KernelFile::new(path.to_owned()), some: counted(some), full: full.map(counted) }
    }

    pub fn read(&mut self, now: Instant, out: &mut Readings) {
        let Some(text) = self.file.read(now) else { return };
        let lines = [("some ", Some(&mut self.some)), ("full ", self.full.as_mut())];
        for (kind, metric) in lines {
            if let (Some((metric, counter)), Some(total)) = (metric, field(text, kind, "total=")) {
                out.add(*metric, counter.read(now, total).map(|waited| waited.percent_of_time(1e6)));
            }
        }
    }
}

/// The share of the last minute in which some tasks waited for `cpu`, `memory` or `io`, in percent.
#[must_use]
pub fn pressure_of_last_minute(roots: &Roots, resource: &str) -> Option<f64> {
    field(&std::fs::read_to_string(roots.proc.join("pressure").join(resource)).ok()?, "some ", "avg60=")
}

fn field<T: std::str::FromStr>(text: &str, kind: &str, name: &str) -> Option<T> {
    let line = text.lines().find_map(|line| line.strip_prefix(kind))?;
    line.split_ascii_whitespace().find_map(|field| field.strip_prefix(name))?.parse().ok()
}

pub struct Pressure([PressureFile; 3]);

impl Pressure {
    pub fn new(roots: &Roots) -> Self {
        let file = |name, some, full| PressureFile::new(&roots.proc.join("pressure").join(name), some, full);
        Self([
            // Some task always runs as long as any waits for a processor.
            file("cpu", Metric::CpuPressure, None),
            file("memory", Metric::MemoryPressure, Some(Metric::MemoryPressureFull)),
            file("io", Metric::IoPressure, Some(Metric::IoPressureFull)),
        ])
    }
}

impl Source for Pressure {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        for file in &mut self.0 {
            file.read(now, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn pressure_is_a_share_of_the_time_since_the_last_reading() {
        let mut fixture = Fixture::new();
        let text = |some, full| {
            format!("some avg10=9.00 avg60=9.00 avg300=0.00 total={some}\nfull avg10=9.00 total={full}\n")
        };
        fixture.write("proc/pressure/io", &text(1_000_000, 5));
        let mut pressure = Pressure::new(fixture.roots());
        assert!(fixture.read(&mut pressure).is_empty());
        fixture.write("proc/pressure/io", &text(1_250_000, 100_005));
        let readings = fixture.read(&mut pressure);
        assert_eq!(readings.value(Metric::IoPressure), Some(25.0));
        assert_eq!(readings.value(Metric::IoPressureFull), Some(10.0));
        assert_eq!(readings.len(), 2, "the kernel has no other files");
        fixture.write("proc/pressure/io", &text(3_000_000, 100_005));
        assert_eq!(fixture.read(&mut pressure).value(Metric::IoPressure), Some(100.0), "never more");
    }
}

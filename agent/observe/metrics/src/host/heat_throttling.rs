//! Whether processors are slowed down because they are too hot, from `/sys/devices/system/cpu`. Only those of Intel have
//! the files, since Linux 5.6.

use super::Source;
use crate::{
    Readings, Roots,
    counter::Counter,
    kernel_file::{KernelFile, entries},
    parts::Parts,
};
use cluster_core::metrics::Metric;
use std::{path::PathBuf, time::Instant};

pub struct HeatThrottling {
    directory: PathBuf,
    cores: Parts<[(KernelFile, Counter); 2]>,
}

impl HeatThrottling {
    pub fn new(roots: &Roots) -> Self {
        Self { directory: roots.sys.join("devices/system/cpu"), cores: Parts::default() }
    }
}

impl Source for HeatThrottling {
    /// Gives the value of the processor that was slowed down for longest.
    fn read(&mut self, now: Instant, out: &mut Readings) {
        let mut longest: Option<f64> = None;
        for name in entries(&self.directory).into_iter().filter(|name| name.starts_with("cpu")) {
            let directory = self.directory.join(&name).join("thermal_throttle");
            if !directory.exists() {
                continue;
            }
            let file = |name| (KernelFile::new(directory.join(name)), Counter::default());
            let new = || [file("core_throttle_total_time_ms"), file("package_throttle_total_time_ms")];
            for (file, slowed) in self.cores.get(&name, new).into_iter().flat_map(|(_, files)| files) {
                let share = file.number(now).and_then(|total| slowed.read(now, total));
                longest = longest
                    .into_iter()
                    .chain(share.map(|slowed| slowed.percent_of_time(1e3)))
                    .reduce(f64::max);
            }
        }
        self.cores.forget_others();
        out.add(Metric::CpuHeatThrottled, longest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn the_slowest_processor_counts() {
        let mut fixture = Fixture::new();
        let file = |cpu, what| {
            format!("sys/devices/system/cpu/{cpu}/thermal_throttle/{what}_throttle_total_time_ms")
        };
        fixture.write(&file("cpu0", "core"), "100\n");
        fixture.write(&file("cpu1", "package"), "7000\n");
        fixture.write("sys/devices/system/cpu/online", "0-1\n");
        let mut throttling = HeatThrottling::new(fixture.roots());
        assert!(fixture.read(&mut throttling).is_empty());
        fixture.write(&file("cpu0", "core"), "600\n");
        fixture.write(&file("cpu1", "package"), "7250\n");
        let readings = fixture.read(&mut throttling);
        assert_eq!((readings.value(Metric::CpuHeatThrottled), readings.len()), (Some(50.0), 1));
    }
}

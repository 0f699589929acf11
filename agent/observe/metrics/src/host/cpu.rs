//! What the processors do, from `/proc/stat` and `/proc/loadavg`.

use super::Source;
use crate::{
    Readings, Roots,
    kernel_file::KernelFile,
    text::{field, percent},
};
use cluster_core::metrics::Metric;
use std::time::Instant;

pub struct Cpu {
    stat: KernelFile,
    load: KernelFile,
    before: Option<Times>,
}

/// The time that all processors together have spent in each state, in clock ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Times {
    user: u64,
    system: u64,
    idle: u64,
    iowait: u64,
    steal: u64,
}

impl Cpu {
    pub fn new(roots: &Roots) -> Self {
        Self {
            stat: KernelFile::new(roots.proc.join("stat")),
            load: KernelFile::new(roots.proc.join("loadavg")),
            before: None,
        }
    }
}

impl Source for Cpu {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        let Some(stat) = self.stat.read(now) else { return };
        if let Some(times) = Times::parse(stat)
            && let Some(before) = self.before.replace(times)
        {
            times.since(before).report(out);
        }
        out.add(Metric::TasksBlocked, field(stat, "procs_blocked ").map(|tasks| tasks as f64));
        let processors = processors(stat);
        let load = self.load.read(now).and_then(|text| text.split(' ').next()?.parse::<f64>().ok());
        out.add(Metric::Load, load.filter(|_| processors > 0.0).map(|load| load * 100.0 / processors));
    }
}

impl Times {
    fn parse(stat: &str) -> Option<Self> {
        let mut fields = stat.strip_prefix("cpu ")?.lines().next()?.split_ascii_whitespace();
        let mut next = || fields.next()?.parse::<u64>().ok();
        // The time of guests is part of the first two.
        let (user, nice, system, idle) = (next()?, next()?, next()?, next()?);
        let iowait = next().unwrap_or(0);
        let interrupts = next().unwrap_or(0).saturating_add(next().unwrap_or(0));
        let steal = next().unwrap_or(0);
        Some(Self {
            user: user.saturating_add(nice),
            system: system.saturating_add(interrupts),
            idle,
            iowait,
            steal,
        })
    }

    /// The kernel's estimates of idle time sometimes shrink a little.
    fn since(self, before: Self) -> Self {
        Self {
            user: self.user.saturating_sub(before.user),
            system: self.system.saturating_sub(before.system),
            idle: self.idle.saturating_sub(before.idle),
            iowait: self.iowait.saturating_sub(before.iowait),
            steal: self.steal.saturating_sub(before.steal),
        }
    }

    fn report(self, out: &mut Readings) {
        let busy = self.user.saturating_add(self.system).saturating_add(self.steal);
        let all = busy.saturating_add(self.idle).saturating_add(self.iowait);
        out.add(Metric::Cpu, percent(busy, all));
        out.add(Metric::CpuUser, percent(self.user, all));
        out.add(Metric::CpuSystem, percent(self.system, all));
        out.add(Metric::CpuIowait, percent(self.iowait, all));
        out.add(Metric::CpuSteal, percent(self.steal, all));
    }
}

/// The number of processors that are switched on. Each has a line after the first one.
fn processors(stat: &str) -> f64 {
    let lines = stat.lines().skip(1).take_while(|line| line.starts_with("cpu"));
    lines.fold(0.0, |count, _| count + 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn shares_are_of_the_time_since_the_last_reading() {
        let mut fixture = Fixture::new();
        fixture
            .write("proc/stat", "cpu  100 0 50 800 50 0 0 0 0 0\ncpu0 1\ncpu1 1\nintr 5\nprocs_blocked 3\n");
        fixture.write("proc/loadavg", "1.50 0.75 0.50 2/345 6789\n");
        let mut cpu = Cpu::new(fixture.roots());
        let first = fixture.read(&mut cpu);
        assert_eq!(first.value(Metric::Cpu), None);
        assert_eq!(first.value(Metric::Load), Some(75.0));
        assert_eq!(first.value(Metric::TasksBlocked), Some(3.0));
        fixture.write("proc/stat", "cpu  120 10 55 835 70 3 2 5 9 9\ncpu0 1\ncpu1 1\n");
        let second = fixture.read(&mut cpu);
        let shares = [Metric::Cpu, Metric::CpuUser, Metric::CpuSystem, Metric::CpuIowait, Metric::CpuSteal];
        assert_eq!(shares.map(|metric| second.value(metric)), [45.0, 30.0, 10.0, 20.0, 5.0].map(Some));
    }

    #[test]
    fn old_kernels_have_fewer_states() {
        let times = Times::parse("cpu 1 2 3 4\n").unwrap();
        assert_eq!(times, Times { user: 3, system: 3, idle: 4, iowait: 0, steal: 0 });
        assert_eq!(Times::parse("cpu 1 2 3\n"), None);
        assert_eq!(Times::parse("cpu0 1 2 3 4\n"), None);
    }
}

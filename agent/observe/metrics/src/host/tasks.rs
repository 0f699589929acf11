//! The number of threads on the host, from `/proc/loadavg`.

use super::Source;
use crate::{Readings, Roots, kernel_file::KernelFile, text::percent};
use cluster_core::metrics::Metric;
use std::time::Instant;

pub struct Tasks {
    load: KernelFile,
    /// Each thread has a process id of its own, and there is another limit for their number.
    limits: [KernelFile; 2],
}

impl Tasks {
    pub fn new(roots: &Roots) -> Self {
        let limit = |name| KernelFile::new(roots.proc.join("sys/kernel").join(name));
        Self {
            load: KernelFile::new(roots.proc.join("loadavg")),
            limits: [limit("pid_max"), limit("threads-max")],
        }
    }
}

impl Source for Tasks {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        let limit = self.limits.iter_mut().filter_map(|limit| limit.number(now)).min();
        let tasks = self.load.read(now).and_then(parse);
        out.add(Metric::Tasks, tasks.zip(limit).and_then(|(tasks, limit)| percent(tasks, limit)));
    }
}

/// The fourth field has the running and all tasks.
fn parse(load: &str) -> Option<u64> {
    load.split_ascii_whitespace().nth(3)?.split_once('/')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn the_lower_limit_counts() {
        let mut fixture = Fixture::new();
        fixture.write("proc/loadavg", "1.50 0.75 0.50 2/50 6789\n");
        let mut share = || fixture.read(&mut Tasks::new(fixture.roots())).value(Metric::Tasks);
        assert_eq!(share(), None);
        let mut fixture = Fixture::new();
        fixture.write("proc/loadavg", "1.50 0.75 0.50 2/50 6789\n");
        fixture.write("proc/sys/kernel/pid_max", "200\n");
        fixture.write("proc/sys/kernel/threads-max", "400\n");
        assert_eq!(fixture.read(&mut Tasks::new(fixture.roots())).value(Metric::Tasks), Some(25.0));
    }
}

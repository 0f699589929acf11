//! Measures one instance of a workload.
//!
//! A cgroup has sums for all its processes, so it is asked first. What it doesn't have is added up over the processes.

mod cgroup;
mod processes;

pub use processes::ProcessTable;

use crate::{Readings, Roots};
use cgroup::Cgroup;
use cluster_core::metrics::Metric;
use processes::Processes;
use std::{path::PathBuf, time::Instant};

/// How the processes of an instance are found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The directories of its cgroup: one with version 2, one for each controller with version 1, or both.
    pub cgroups: Vec<PathBuf>,
    /// Without a cgroup, this process and its descendants are the instance.
    pub root: Option<u32>,
}

/// Which quantities a cgroup has.
#[derive(Clone, Copy, Debug, Default)]
struct Covered {
    cpu: bool,
    memory: bool,
    threads: bool,
}

/// Measures an instance repeatedly.
pub struct Instance {
    cgroups: Vec<Cgroup>,
    processes: Processes,
}

impl Instance {
    #[must_use]
    pub fn new(roots: &Roots, members: Members) -> Self {
        Self {
            cgroups: members.cgroups.into_iter().map(Cgroup::new).collect(),
            processes: Processes::new(roots, members.root),
        }
    }

    /// Takes one measurement. Rates are averages since the last one, so the first has none. It never waits for a
    /// device.
    pub fn sample(&mut self, table: &mut ProcessTable) -> Readings {
        self.sample_at(Instant::now(), table)
    }

    /// Like `sample`, for a caller with a time of its own.
    pub fn sample_at(&mut self, now: Instant, table: &mut ProcessTable) -> Readings {
        let mut readings = Readings::default();
        let mut covered = Covered::default();
        for cgroup in &mut self.cgroups {
            cgroup.read(now, &mut covered, &mut readings);
        }
        self.processes.read(now, &self.cgroups, table, covered, &mut readings);
        readings
    }
}

/// Adds a value unless another cgroup of the instance has given one.
fn add_first(out: &mut Readings, metric: Metric, value: Option<f64>) {
    if out.worst(metric).is_none() {
        out.add(metric, value);
    }
}

#[cfg(test)]
mod tests;

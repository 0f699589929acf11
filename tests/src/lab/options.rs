//! The options of a scenario, besides its name and the number of runs.

use std::{path::PathBuf, time::Duration};

#[derive(Clone, Debug, Default)]
pub struct ScenarioOptions {
    /// The form that `cargo test` runs: smaller, and without time limits that a busy machine exceeds.
    pub short: bool,
    /// Sizes of clusters, for scenarios that have a choice.
    pub agents: Vec<usize>,
    /// How long to observe the cluster, for scenarios that do.
    pub minutes: Option<f64>,
    /// How many clusters run side by side, for scenarios that can.
    pub parallel: Option<usize>,
    /// What determines random choices.
    pub seed: Option<u64>,
    /// The older build that a cluster is upgraded from.
    pub from: Option<PathBuf>,
    /// Only the faults whose kind contains this text, for scenarios that have several kinds.
    pub only: String,
    /// A table for docs/internals/benchmarks.md at the end.
    pub markdown: bool,
}

impl ScenarioOptions {
    /// Without a seed of the user's, every run makes the same choices.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed.unwrap_or(1)
    }

    /// The cluster sizes to run with.
    #[must_use]
    pub fn sizes(&self, short: &[usize], usual: &[usize]) -> Vec<usize> {
        match (self.agents.is_empty(), self.short) {
            (false, _) => self.agents.clone(),
            (true, true) => short.to_vec(),
            (true, false) => usual.to_vec(),
        }
    }

    /// How long to observe the cluster.
    #[must_use]
    pub fn watch(&self, short: Duration, usual: Duration) -> Duration {
        match self.minutes {
            Some(minutes) => Duration::from_secs_f64(minutes * 60.0),
            None if self.short => short,
            None => usual,
        }
    }
}

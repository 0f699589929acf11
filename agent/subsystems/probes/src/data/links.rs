//! Looks for data of a workload that is behind a symbolic link on this host, and so in no snapshot.

use crate::start_problems::Problem;
use cluster_core::ledger::{DataLink, WorkloadSpec};
use std::{path::Path, time::Duration};

/// The key of the workload's file under which links are reported.
pub const KEY: &str = "data.path";
/// `apply` waits for the search. A running instance is searched for longer.
const SEARCH_FOR: Duration = Duration::from_millis(250);

pub(crate) fn problems_of(spec: &WorkloadSpec) -> Vec<Problem> {
    let Some(directory) = spec.data_directory() else { return Vec::new() };
    let problem = |DataLink { path, target }| Problem {
        workload: spec.name.clone(),
        text: format!(
            "{KEY}: {path} is a symbolic link to {target}, which isn't backed up and doesn't move with the workload; \
             replace the link with the data, or with a bind mount"
        ),
        certain: false,
    };
    holdfast_backup::links_out_of(Path::new(directory), SEARCH_FOR, |_| true)
        .into_iter()
        .map(problem)
        .collect()
}

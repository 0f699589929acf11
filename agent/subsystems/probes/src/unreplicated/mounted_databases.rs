//! Looks for databases that a single container mounts as one file. A Compose project is checked when it is translated.

use crate::start_problems::Problem;
use cluster_core::{
    ledger::{BindMount, WorkloadSpec},
    text::catalogue::volumes,
};
use holdfast_common::mounts::database_file;

/// The key of the workload's file under which the databases are reported.
pub const KEY: &str = "docker.volumes";

pub(crate) fn problems_of(spec: &WorkloadSpec) -> Vec<Problem> {
    let mounts = spec.driver.bind_mounts().iter().filter_map(|volume| BindMount::parse(volume));
    let writable: Vec<_> =
        mounts.filter(|mount| !mount.read_only).map(|mount| (mount.host, mount.container)).collect();
    let problem = |source: &str| Problem {
        workload: spec.name.clone(),
        text: format!("{KEY}: {}", volumes::DATABASE_MOUNTED_AS_FILE.with(&[&source])),
        certain: false,
    };
    database_file::mounted_alone(&writable).into_iter().map(problem).collect()
}

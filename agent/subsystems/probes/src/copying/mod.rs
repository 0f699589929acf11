//! Asks this host about copies of data: how far they have come, and how long an adoption would stop its service.

use crate::thread;
use cluster_core::any_error::AnyError;
use holdfast_common::transfer::{self, Kind, Progress};
pub use holdfast_mirror::StopEstimate;
use std::{path::PathBuf, time::Duration};

/// # Errors
/// Why the host couldn't be examined.
pub async fn transfers(workload: String) -> Result<Vec<(Kind, Progress)>, AnyError> {
    let ask = move |kind| Some((kind, transfer::ask(&workload, kind)?));
    thread::run(move || Kind::ALL.into_iter().filter_map(ask).collect()).await
}

/// `volumes` are those of the container engine. The files are examined for at most `limit`.
///
/// # Errors
/// Why the files couldn't be examined.
pub async fn estimate_stop(
    mut paths: Vec<PathBuf>,
    volumes: &[String],
    limit: Duration,
) -> Result<StopEstimate, AnyError> {
    if !volumes.is_empty() {
        let found = holdfast_docker::project::directories_of_volumes(volumes).await;
        paths.extend(found?);
    }
    thread::run(move || holdfast_mirror::estimate_stop(&paths, limit)).await?.map_err(AnyError::from)
}

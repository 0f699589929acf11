//! What commands say of a replicated data directory.

use crate::text::{or_dash, span};
use holdfast_common::size::size;
use holdfast_proto::v1::{DataSpec, Volume, Workload};

pub fn describe_spec(data: &DataSpec) -> String {
    let sync = match data.sync_ms() {
        0 => "each write is synced".to_owned(),
        ms => format!("synced at each fsync, and at least every {}", span(ms)),
    };
    let alone = if data.strict() { "writes wait" } else { "the service continues alone" };
    format!("{}, {sync}; without a second copy, {alone}", data.copies())
}

pub fn describe_usage(volume: &Volume) -> String {
    let Some(bytes) = volume.size_bytes else { return "not mounted".to_owned() };
    let growth = volume
        .grows_to_bytes
        .map(|bytes| format!("; grows to {} at the next migration at the latest", size(bytes)));
    format!("{}% of {} used{}", volume.used_percent(), size(bytes), growth.unwrap_or_default())
}

/// For a change that the user hasn't written, such as a rollback.
pub fn warn_of_give_back(workload: &Workload) {
    let data = workload.spec.as_ref().and_then(|spec| spec.data.as_ref());
    if workload.volume.is_some() && data.is_none_or(|data| data.copies.is_none()) {
        eprintln!(
            "holdfast: this version of {} has no data.copies, so its replication ends, and only its present host has its \
             directory; to keep the replication, apply its file with data.copies",
            or_dash(&workload.name)
        );
    }
}

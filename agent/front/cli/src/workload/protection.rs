//! The protection of a workload as text.

use crate::text::word;
use holdfast_proto::v1::{Protection, Workload};

/// The state, with its reasons and the successors.
pub fn summary(protection: &Protection) -> String {
    let state = word(protection.state().as_str_name(), "PROTECTION_STATE").replace('_', " ");
    let mut parts = protection.reasons.clone();
    if !protection.successors.is_empty() {
        parts.push(format!("{} could take over", protection.successors.join(" or ")));
    }
    format!("{state}: {}", parts.join("; "))
}

/// The lines for `workload show`. An older agent sends no protection.
pub fn describe(workload: &Workload) -> Vec<(&'static str, String)> {
    let Some(protection) = &workload.protection else { return Vec::new() };
    let notes = protection.notes.iter().map(|note| ("Note", note.clone()));
    [("Protection", summary(protection))].into_iter().chain(notes).collect()
}

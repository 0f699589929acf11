//! The protection of a workload as text.

use crate::text::{or_dash, word};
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

/// The lines for `workload show`.
pub fn describe(workload: &Workload) -> Vec<(&'static str, String)> {
    let Some(protection) = &workload.protection else { return Vec::new() };
    let notes = protection.notes.iter().map(|note| ("Note", note.clone()));
    let zones = zone_lines(protection).map(|line| ("Zones", line));
    [("Protection", summary(protection))].into_iter().chain(zones).chain(notes).collect()
}

fn zone_lines(protection: &Protection) -> impl Iterator<Item = String> {
    let safe: Vec<&str> =
        protection.zones.iter().filter(|one| one.survives).map(|one| one.zone.as_str()).collect();
    let survives = (!safe.is_empty()).then(|| format!("would survive the loss of {}", safe.join(" or ")));
    let risks = protection.zones.iter().filter(|one| !one.survives);
    let risks = risks.map(|one| format!("wouldn't survive the loss of {}: {}", one.zone, one.reason()));
    survives.into_iter().chain(risks).map(|line| or_dash(&line))
}

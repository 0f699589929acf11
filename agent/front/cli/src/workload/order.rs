//! Sorts workloads in the order in which they start.

use holdfast_proto::v1::WorkloadSpec;
use std::collections::BTreeMap;

/// For each workload, the length of the longest chain of others that it waits for.
pub fn ranks<'s>(specs: impl IntoIterator<Item = &'s WorkloadSpec>) -> BTreeMap<String, usize> {
    let mut waiting: BTreeMap<&String, &WorkloadSpec> =
        specs.into_iter().map(|spec| (&spec.name, spec)).collect();
    let mut ranks = BTreeMap::new();
    for rank in 0..waiting.len() {
        let is_free = |spec: &&&WorkloadSpec| {
            let partner = spec.placement.iter().flat_map(|placement| &placement.with);
            let lenders = spec.compose.iter().flat_map(|project| &project.lenders);
            spec.after.iter().chain(partner).chain(lenders).all(|other| !waiting.contains_key(other))
        };
        ranks.extend(waiting.values().filter(is_free).map(|spec| (spec.name.clone(), rank)));
        waiting.retain(|name, _| !ranks.contains_key(*name));
    }
    ranks
}

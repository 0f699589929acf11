//! Quorums of voters, and of two groups of voters at once while the configuration is joint.
//!
//! A decision needs a majority. A lease needs only *enough* voters: so many that there is no majority without one of
//! them. That is half of the group, rounded up.

use crate::ids::{LogId, NodeId};
use std::collections::BTreeSet;

/// The groups of voters of one configuration: one, or two while it is joint. A decision needs a majority of each.
pub type Groups = Vec<BTreeSet<NodeId>>;

/// A configuration of voters, and the log id of the entry that made it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterConfig {
    pub at: LogId,
    pub groups: Groups,
}

/// The greatest value that a majority of every group reaches; `None` while some group has no majority with a value.
#[must_use]
pub fn reached_by_majority<T: Ord + Copy>(groups: &Groups, value: impl Fn(NodeId) -> Option<T>) -> Option<T> {
    reached_by(groups, |size| size / 2 + 1, value)
}

/// The greatest value that enough voters of every group reach.
#[must_use]
pub fn reached_by_enough<T: Ord + Copy>(groups: &Groups, value: impl Fn(NodeId) -> Option<T>) -> Option<T> {
    reached_by(groups, |size| size.div_ceil(2).max(1), value)
}

fn reached_by<T: Ord + Copy>(
    groups: &Groups,
    needed: fn(usize) -> usize,
    value: impl Fn(NodeId) -> Option<T>,
) -> Option<T> {
    let reached = |group: &BTreeSet<NodeId>| {
        let mut values: Vec<T> = group.iter().filter_map(|v| value(*v)).collect();
        values.sort_unstable_by(|a, b| b.cmp(a));
        values.get(needed(group.len()) - 1).copied()
    };
    let each: Option<Vec<T>> = groups.iter().map(reached).collect();
    each?.into_iter().min()
}

/// Whether the voters for which `counts` is true are a majority of every group. Without groups there is no majority.
#[must_use]
pub fn is_majority(groups: &Groups, counts: impl Fn(NodeId) -> bool) -> bool {
    let is_reached =
        |group: &BTreeSet<NodeId>| is_most(group.iter().filter(|v| counts(**v)).count(), group.len());
    !groups.is_empty() && groups.iter().all(is_reached)
}

/// Whether the voters for which `counts` is true are enough for a lease: at least half of every group.
#[must_use]
pub fn is_enough(groups: &Groups, counts: impl Fn(NodeId) -> bool) -> bool {
    let is_reached =
        |group: &BTreeSet<NodeId>| is_half(group.iter().filter(|v| counts(**v)).count(), group.len());
    !groups.is_empty() && groups.iter().all(is_reached)
}

/// Whether every majority of a group with `size` voters has one of any `count` voters.
#[must_use]
pub const fn is_half(count: usize, size: usize) -> bool {
    count > 0 && !is_most(size.saturating_sub(count), size)
}

/// Whether `count` voters are a majority of a group with `size` voters.
#[must_use]
pub const fn is_most(count: usize, size: usize) -> bool {
    2 * count > size
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().map(|i| NodeId(*i)).collect()
    }

    #[test]
    fn a_majority_is_more_than_half_of_each_group() {
        let three = vec![group(&[1, 2, 3])];
        assert!(is_majority(&three, |v| v.0 <= 2));
        assert!(!is_majority(&three, |v| v.0 == 1));
        let four = vec![group(&[1, 2, 3, 4])];
        assert!(!is_majority(&four, |v| v.0 <= 2));
        let joint = vec![group(&[1, 2, 3]), group(&[3, 4, 5])];
        assert!(!is_majority(&joint, |v| v.0 <= 3));
        assert!(is_majority(&joint, |v| v.0 >= 2 && v.0 <= 4));
        assert!(!is_majority(&Vec::new(), |_| true));
    }

    #[test]
    fn a_majority_reaches_the_value_of_its_lowest_member() {
        let joint = vec![group(&[1, 2, 3]), group(&[3, 4, 5])];
        let by_id = |v: NodeId| Some(v.0 * 10);
        assert_eq!(reached_by_majority(&joint, by_id), Some(20));
        assert_eq!(reached_by_majority(&joint, |v| (v.0 != 2 && v.0 != 3).then_some(1)), None);
    }
}

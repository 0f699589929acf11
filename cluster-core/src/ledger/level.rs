//! Feature levels: which rules `apply` follows, and when a newer set of rules may come into force.
//!
//! Builds of different levels run side by side during an upgrade, and must compute the same ledger from the same log.
//! So a rule that changes what an entry does is a [`Feature`] of a level, and is written
//! `if self.has(Feature::NAME) { new } else { old }`. The leader writes entries of a level once every living node can
//! apply it. From the first such entry on the level is in force, for every later entry.

use super::{
    Body, FEATURE_LEVEL, Feature, Ledger, Node, NodeProfile, NodeState, OLDEST_LEVEL, Rejection,
    RejectionReason, apply::reject,
};
use crate::text::{
    Text,
    catalogue::{general, rejections},
};

impl Ledger {
    /// An empty ledger, before its first entry.
    #[must_use]
    pub fn new() -> Self {
        Self { format: 1, ..Self::default() }
    }

    /// Whether the feature's level is in force.
    #[must_use]
    pub const fn has(&self, feature: Feature) -> bool {
        feature.is_in(self.level)
    }

    /// The level of the next entry that a leader with this ledger writes: the highest that every living node can apply.
    /// It never goes down, and is at least [`OLDEST_LEVEL`]: after an upgrade with all hosts stopped, the ledger still shows
    /// the old builds.
    #[must_use]
    pub fn next_level(&self) -> u16 {
        let lowest = self.level.max(OLDEST_LEVEL);
        // Nothing is known of the founders that haven't joined yet.
        let founders = self.cluster.as_ref().map_or(u32::MAX, |cluster| cluster.settings.voters);
        if self.nodes.len() < usize::try_from(founders).unwrap_or(usize::MAX) {
            return lowest;
        }
        let common = self.living_nodes().map(|node| node.profile.feature_level).min().unwrap_or(lowest);
        common.clamp(lowest, FEATURE_LEVEL.max(lowest))
    }

    fn living_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.state == NodeState::Alive)
    }

    /// The living nodes whose builds can't apply entries of this level.
    pub fn nodes_below_level(&self, level: u16) -> impl Iterator<Item = &NodeProfile> {
        self.living_nodes().map(|node| &node.profile).filter(move |profile| profile.feature_level < level)
    }

    /// Whether an entry with this body may be written now.
    ///
    /// # Errors
    /// Some living node couldn't apply it: the rejection names the nodes to upgrade.
    pub fn check_writable(&self, body: &Body) -> Result<(), Rejection> {
        let needed = body.needed_level();
        if self.next_level() >= needed {
            return Ok(());
        }
        let names: Vec<&str> = self.nodes_below_level(needed).map(|profile| profile.name.as_str()).collect();
        let message = match names.as_slice() {
            [] => rejections::FOUNDERS_MISSING.text(),
            names => rejections::UPGRADE_UNFINISHED.with(&[&general::SPACED_NAMES.join(names)]),
        };
        Err(reject(RejectionReason::UpgradeUnfinished, message))
    }

    /// Formats a duration for a text that the ledger keeps. Level 1 writes milliseconds.
    pub(super) fn span(&self, ms: u64) -> Text {
        if self.has(Feature::ReadableEvents) { Text::duration(ms) } else { format!("{ms} ms").into() }
    }

    /// Rejects a node whose build can't apply entries of the level in force.
    pub(super) fn check_level(&self, profile: &NodeProfile) -> Result<(), Rejection> {
        if profile.feature_level >= self.level {
            return Ok(());
        }
        let (name, level) = (&profile.name, self.level);
        let message = rejections::NODE_OUTDATED.with(&[&name, &profile.feature_level, &level]);
        Err(reject(RejectionReason::Outdated, message))
    }
}

//! Feature levels: which rules `apply` follows, and when a newer set of rules may come into force.
//!
//! Builds of different levels run side by side during an upgrade, and must compute the same ledger from the same log.
//! So a rule that changes what an entry does is a [`Feature`] of a level, and is written
//! `if self.has(Feature::NAME) { new } else { old }`. The leader writes entries of a level once every living node can
//! apply it. From the first such entry on the level is in force, for every later entry.

use super::{
    Body, FEATURE_LEVEL, Feature, Ledger, NodeProfile, NodeState, Rejection, RejectionReason, apply::reject,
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

    /// Whether the next entry may use the feature. That entry then brings the feature's level into force.
    #[must_use]
    pub fn may_use(&self, feature: Feature) -> bool {
        feature.is_in(self.next_level())
    }

    /// The level of the next entry that a leader with this ledger writes: the highest that every living node can apply.
    /// It never goes down, and stays at 1 until the founders have joined.
    #[must_use]
    pub fn next_level(&self) -> u16 {
        let in_force = self.level.max(1);
        let founders = self.cluster.as_ref().map_or(u32::MAX, |cluster| cluster.settings.voters);
        if self.nodes.len() < usize::try_from(founders).unwrap_or(usize::MAX) {
            return in_force;
        }
        let living = self.nodes.values().filter(|node| node.state == NodeState::Alive);
        let common = living.map(|node| node.profile.feature_level).min().unwrap_or(in_force);
        common.clamp(in_force, FEATURE_LEVEL.max(in_force))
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
        let outdated = |node: &&super::state::Node| {
            node.state == NodeState::Alive && node.profile.feature_level < needed
        };
        let names: Vec<&str> =
            self.nodes.values().filter(outdated).map(|node| node.profile.name.as_str()).collect();
        let message = match names.as_slice() {
            [] => rejections::FOUNDERS_MISSING.text(),
            names => rejections::UPGRADE_UNFINISHED.with(&[&general::SPACED_NAMES.join(names)]),
        };
        Err(reject(RejectionReason::UpgradeUnfinished, message))
    }

    /// Removes the ids from the texts of an entry, unless level 3 is in force.
    #[must_use]
    pub fn with_storable_texts(&self, mut body: Body) -> Body {
        match &mut body {
            _ if self.has(Feature::TextIds) => {}
            Body::AlertRaised { summary, description, .. } => {
                summary.remove_ids();
                description.remove_ids();
            }
            Body::AlertEnded { summary, .. } => summary.remove_ids(),
            Body::FailureDiagnosed { diagnosis, .. } => diagnosis.remove_text_ids(),
            _ => {}
        }
        body
    }

    /// Formats a duration for a text that the ledger keeps. Level 1 writes milliseconds.
    pub(super) fn span(&self, ms: u64) -> Text {
        if self.has(Feature::ReadableEvents) { Text::duration(ms) } else { format!("{ms} ms").into() }
    }

    pub(super) fn raise_level(&mut self, level: u16) {
        // At level 1, snapshots keep the format of the first release.
        if level > self.level.max(1) {
            let were_ordered = self.has(Feature::OrderedRequests);
            self.level = level;
            self.format = level;
            if self.has(Feature::OrderedRequests) && !were_ordered {
                self.order_requests();
            }
        }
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

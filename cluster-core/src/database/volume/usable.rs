//! What a copy is worth while it doesn't have the newest writes.

use super::Volume;
use crate::{database::succession::Held, ids::NodeId, time::WallTime};

/// The copies of one primary notice its loss at slightly different times, and have different clocks.
const ALIKE_WITHIN_MS: u64 = 60_000;

impl Volume<'_> {
    /// The log slows a catch-up down, so a copy keeps none while the service's flushes wait for it.
    pub(super) fn keeps_undo_log(&self, node: NodeId) -> bool {
        let is_awaited = match self.copies.roles.confirming.node() {
            Some(confirming) => confirming == node,
            None => self.spec.strict && !self.copies.is_reserve(node),
        };
        !is_awaited
    }

    /// When this copy last had the newest writes. `None` while it has them, and if it never had any.
    #[must_use]
    pub fn behind_since(&self, node: NodeId) -> Option<WallTime> {
        self.report_of(node)?.behind_since
    }

    /// Whether the copy could be promoted after a loss of all others, if necessary by a rollback.
    #[must_use]
    pub fn is_usable(&self, node: NodeId) -> bool {
        let has_data = self.copies.server(node).and_then(|server| server.report()?.data).is_some();
        has_data || self.report_of(node).is_some_and(|report| report.undoes_to.is_some())
    }

    /// Whether one of the others has clearly had writes for longer.
    pub(super) fn is_older_than_any(&self, held: &Held<'_>, others: &[Held<'_>]) -> bool {
        let since = |held: &Held<'_>| self.behind_since(held.server.node);
        let peers = others.iter().filter(|other| other.best_generation() == held.best_generation());
        let times = since(held).zip(peers.filter_map(since).max());
        times.is_some_and(|(own, newest)| newest.since_ms(own) > ALIKE_WITHIN_MS)
    }
}

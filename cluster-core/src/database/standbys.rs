//! Which standby should confirm commits, and which should be the next primary.

use super::Database;
use crate::{
    ids::NodeId,
    ledger::{Confirming, Feature, Pace, ServerState, Standby, listed_name},
    recovery::{
        reservations::Reservations,
        slot_needs::{Need, need},
    },
};

/// Commits wait for another zone if the round trip to it takes no longer.
const NEAR_MS: u32 = 10;
/// A standby with a shorter delay keeps up, however quick the others are.
const KEEPS_UP_MS: u32 = 250;
/// A standby is clearly quicker if its delay is shorter by this factor. Two figures for the same delay differ less.
const QUICKER_BY_FACTOR: u32 = 3;
/// A smaller gain isn't worth a change.
const DELAY_GAIN_MS: u32 = 10;
const ROUND_TRIP_GAIN_MS: u32 = 3;

/// What speaks against a standby, the most important first. The standby with the lowest value is chosen.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    is_not_switched_to: bool,
    is_to_end: bool,
    is_impaired: bool,
    is_apart_from_group: bool,
    reservations: Reservations,
    delays_commits: bool,
    performance: Performance,
    /// During a change of the confirming standby, no standby could be promoted.
    needs_change: bool,
    /// A standby in another zone survives the loss of the primary's zone.
    shares_zone: bool,
    round_trip_ms: u32,
    lag_ms: u64,
}

/// The drawbacks that the primary measures, the most important first.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Performance {
    is_unsteady: bool,
    falls_behind: bool,
    /// It is in the primary's zone, or far away.
    is_badly_placed: bool,
    /// Another standby is clearly quicker, and no worse otherwise.
    is_outpaced: bool,
}

impl Pace {
    fn stores_much_sooner_than(self, other: Self) -> bool {
        self.delay_ms
            .zip(other.delay_ms)
            .is_some_and(|(own, other)| own <= other / QUICKER_BY_FACTOR && other - own >= DELAY_GAIN_MS)
    }

    /// Round trips have little noise, so a smaller difference counts, unless the delays contradict it.
    fn is_clearly_quicker_than(self, other: Self) -> bool {
        let is_nearer = self
            .round_trip_ms
            .zip(other.round_trip_ms)
            .is_some_and(|(own, other)| other.saturating_sub(own) >= ROUND_TRIP_GAIN_MS.max(own / 2));
        let stores_later = self.delay_ms.zip(other.delay_ms).is_some_and(|(own, other)| own > other);
        self.stores_much_sooner_than(other) || (is_nearer && !stores_later)
    }
}

impl Database<'_> {
    /// Whether this standby could confirm commits, or be promoted, now.
    #[must_use]
    pub fn is_fit(&self, node: NodeId) -> bool {
        self.is_current(node) && !self.stays_in_reserve(node)
    }

    /// Whether this standby has caught up, and stores what the primary writes.
    #[must_use]
    pub fn is_current(&self, node: NodeId) -> bool {
        self.streams(node)
            && self.ledger.is_back(node)
            && !self.is_stalled(node)
            && !self.roles.rebuilds.contains_key(&node)
    }

    /// Whether a planned switch to this standby would work, and would last.
    pub(crate) fn can_switch_to(&self, node: NodeId) -> bool {
        self.is_current(node) && !self.is_impaired(node) && !self.is_to_end(node)
    }

    /// The standby that is best for confirming commits.
    #[must_use]
    pub fn best_standby(&self) -> Option<NodeId> {
        let fit = || self.nodes().filter(|node| self.is_fit(*node));
        // Commits must survive the loss of the primary's zone. So a standby in that zone doesn't win by having fewer
        // reservations than the best standby elsewhere, unless the service couldn't start there.
        let elsewhere = fit().filter(|node| self.is_in_other_near_zone(*node) && !self.is_impaired(*node));
        let tolerated = elsewhere.map(|node| self.reservations(node)).filter(|found| !found.would_fail).min();
        fit().min_by_key(|node| {
            let drawbacks = self.drawbacks(*node);
            Drawbacks { reservations: drawbacks.reservations.max(tolerated.unwrap_or_default()), ..drawbacks }
        })
    }

    /// Whether the leader is about to choose another confirming standby, and not as a step of an operator's command.
    /// No standby can be promoted during that change.
    #[must_use]
    pub fn awaits_other_confirmer(&self) -> bool {
        let Confirming::Standby(present) = self.roles.confirming else { return false };
        let is_planned = || self.roles.switch.is_some() || self.is_to_end(present);
        self.best_standby().is_some_and(|best| best != present) && !is_planned()
    }

    /// The standby that is best for a planned switch.
    #[must_use]
    pub fn best_next_primary(&self) -> Option<NodeId> {
        let fit = self.nodes().filter(|node| self.is_fit(*node) && !self.would_serve_worse(*node));
        fit.min_by_key(|node| (self.has_backlog(*node), self.drawbacks(*node)))
    }

    /// Whether a switch to this standby would fail clients that the primary can continue to serve.
    #[must_use]
    pub fn would_serve_worse(&self, node: NodeId) -> bool {
        let shuts_down = |node| self.ledger.nodes.get(&node).is_some_and(|host| host.stops);
        self.is_impaired(node)
            && self
                .primary()
                .is_some_and(|primary| !self.is_impaired(primary.node) && !shuts_down(primary.node))
    }

    /// The confirming standby, if the primary's disk stalls and the standby's is known to work.
    #[must_use]
    pub fn replacement_of_stalled_primary(&self) -> Option<NodeId> {
        let (primary, _) = self.leading()?;
        let Confirming::Standby(node) = self.roles.confirming else { return None };
        let report = self.server(node)?.report()?;
        let has_every_commit = report.copy.is_some() && report.copy == self.roles.confirming_copy;
        let runs = matches!(report.state, ServerState::Follows { .. }) && self.ledger.is_back(node);
        (self.is_stalled(primary.node) && has_every_commit && runs && !report.is_stalled).then_some(node)
    }

    fn drawbacks(&self, node: NodeId) -> Drawbacks {
        let standby = self.seen_by_primary(node);
        Drawbacks {
            is_not_switched_to: self.roles.switch.is_none_or(|switch| switch.to != node),
            is_to_end: self.is_to_end(node),
            is_impaired: self.is_impaired(node),
            is_apart_from_group: self.volume().is_some_and(|volume| volume.is_apart_from_successor(node)),
            reservations: self.reservations(node),
            delays_commits: standby.receive_lag_ms.is_some_and(|lag_ms| lag_ms > 0),
            performance: self.performance(node),
            needs_change: self.roles.confirming.node() != Some(node),
            shares_zone: self.shares_zone(node),
            round_trip_ms: standby.pace.round_trip_ms.unwrap_or_default(),
            lag_ms: standby.lag_ms,
        }
    }

    fn performance(&self, node: NodeId) -> Performance {
        if !self.ledger.has(Feature::BestStandby) {
            return Performance::default();
        }
        let pace = |node| self.seen_by_primary(node).pace;
        let rivals = || {
            self.nodes()
                .filter(|other| self.is_fit(*other) && !self.is_impaired(*other) && !self.is_to_end(*other))
        };
        let apart_from_speed = |node| Performance {
            // A connection that works at present is no reason for a change.
            is_unsteady: pace(node).is_unsteady && self.roles.confirming.node() != Some(node),
            falls_behind: pace(node).delay_ms >= Some(KEEPS_UP_MS)
                && rivals().any(|other| pace(other).stores_much_sooner_than(pace(node))),
            is_badly_placed: !self.is_in_other_near_zone(node),
            is_outpaced: false,
        };
        let own = apart_from_speed(node);
        let is_outpaced = rivals()
            .any(|other| pace(other).is_clearly_quicker_than(pace(node)) && apart_from_speed(other) <= own);
        Performance { is_outpaced, ..own }
    }

    /// An unknown distance counts as near, because slow commits are the lesser harm.
    fn is_in_other_near_zone(&self, node: NodeId) -> bool {
        !self.shares_zone(node)
            && self.seen_by_primary(node).pace.round_trip_ms.is_none_or(|ms| ms <= NEAR_MS)
    }

    fn shares_zone(&self, node: NodeId) -> bool {
        let zone = |node: NodeId| self.ledger.nodes.get(&node).map(|node| &node.profile.zone);
        self.primary().is_some_and(|primary| zone(primary.node) == zone(node))
    }

    /// What speaks against running the database, or the volume's service, on this node.
    #[must_use]
    pub fn reservations(&self, node: NodeId) -> Reservations {
        Reservations::of(self.ledger, listed_name(self.name()), node)
    }

    fn seen_by_primary(&self, node: NodeId) -> Standby {
        self.leading().and_then(|(_, leading)| leading.standbys.get(&node).copied()).unwrap_or_default()
    }

    pub(super) fn has_backlog(&self, node: NodeId) -> bool {
        self.seen_by_primary(node).has_backlog
    }

    pub(super) fn is_stalled(&self, node: NodeId) -> bool {
        self.server(node).and_then(|server| server.report()).is_some_and(|report| report.is_stalled)
    }

    pub(crate) fn is_impaired(&self, node: NodeId) -> bool {
        self.server(node).and_then(|server| server.report()).is_some_and(|report| report.is_impaired)
            || self
                .volume()
                .is_some_and(|volume| volume.is_unfit_for_service(node) || volume.is_damaged(node))
    }

    /// Whether a planned change is to stop the server on this node.
    pub(super) fn is_to_end(&self, node: NodeId) -> bool {
        self.server(node).is_some_and(|server| {
            matches!(need(self.ledger, self.workload, server.index), Need::Evict { .. })
        })
    }

    /// Whether the standby has lost the primary, and the primary hasn't noticed. Then the primary has crashed or is
    /// stuck, and this standby must stay the one that may be promoted.
    pub(super) fn misses_primary(&self, node: NodeId) -> bool {
        let state = self.server(node).and_then(|server| server.report()).map(|report| &report.state);
        matches!(state, Some(ServerState::Follows { streams: false, .. }))
            && self.seen_by_primary(node).streams
            && self.ledger.is_back(node)
    }
}

//! If another program has an assigned port, the ledger has to accept the port that this host has proposed instead.

use super::{Condition, PATIENCE, Start};

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: Some(PATIENCE) };

fn is_met(start: &Start<'_>) -> bool {
    start.facts.taken_ports.is_empty()
}

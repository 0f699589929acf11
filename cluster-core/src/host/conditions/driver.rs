//! An agent that has just started, or sees a unit for the first time, has to find the engine or the unit.

use super::{Condition, PATIENCE, Start};

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: Some(PATIENCE) };

fn is_met(start: &Start<'_>) -> bool {
    start.facts.is_driver_examined
}

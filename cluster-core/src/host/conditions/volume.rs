//! A start without its volume would only use up the restarts.

use super::{Condition, Start};

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: None };

fn is_met(start: &Start<'_>) -> bool {
    !start.wanted.spec.storage.has_volume() || start.facts.is_volume_mounted
}

//! The files are installed last. A reload of the previous instance must be over, because its result decides which ones.

use super::{Condition, Start};

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: None };

fn is_met(start: &Start<'_>) -> bool {
    !start.slot.is_reloading()
}

//! No earlier instance of the slot may be left. The slot itself waits for those that it knows, but an instance whose state
//! file can't be read may be of any slot.

use super::{Condition, Start};
use crate::host::Host;

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: None };

fn is_met(start: &Start<'_>) -> bool {
    are_gone(start.host)
}

pub(super) fn are_gone(host: &Host) -> bool {
    !host.has_unidentified()
}

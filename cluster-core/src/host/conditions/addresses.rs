//! A singleton may listen on its addresses, so they must be set, or be known to be unavailable.

use super::{Condition, PATIENCE, Start};

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: Some(PATIENCE) };

fn is_met(start: &Start<'_>) -> bool {
    let statuses = start.host.around.addresses_of(&start.wanted.spec.name);
    let is_settled =
        |ip| statuses.iter().any(|status| status.ip == ip && (status.is_held || status.problem.is_some()));
    start.wanted.addresses.iter().filter_map(|address| address.needed_for_start()).all(is_settled)
}

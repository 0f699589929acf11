//! The lease of the placement must have time left. The guard would refuse the start otherwise.

use super::{Condition, Start};
use crate::{host::Host, ids::LeaseEpoch};

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: None };

fn is_met(start: &Start<'_>) -> bool {
    is_held(start.host, start.placement.epoch)
}

pub(super) fn is_held(host: &Host, epoch: LeaseEpoch) -> bool {
    host.around.leases.contains(&epoch)
}

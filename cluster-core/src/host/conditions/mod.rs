//! What a start waits for. Each condition has one file, and one line in `CONDITIONS`.

mod addresses;
mod driver;
mod examination;
mod files;
mod lease;
mod ports;
mod predecessors;
mod secrets;
mod volume;

use super::{Host, StartFacts, Wanted, slots::SlotRecord};
use crate::{ids::LeaseEpoch, instance::Placement};
use core::time::Duration;

/// After this time, a start is tried although something is missing. Its failure then tells the operator what that is.
const PATIENCE: Duration = Duration::from_secs(10);

const CONDITIONS: [Condition; 9] = [
    predecessors::CONDITION,
    lease::CONDITION,
    examination::CONDITION,
    driver::CONDITION,
    secrets::CONDITION,
    addresses::CONDITION,
    ports::CONDITION,
    volume::CONDITION,
    files::CONDITION,
];

struct Condition {
    is_met: fn(&Start<'_>) -> bool,
    /// Counted from the beginning of the start. `None`: it waits until the leader places the instance again.
    waits_at_most: Option<Duration>,
}

pub(super) struct Start<'h> {
    pub host: &'h Host,
    pub slot: &'h SlotRecord,
    pub wanted: &'h Wanted,
    pub placement: Placement,
    pub facts: &'h StartFacts,
}

pub(super) fn are_met(start: &Start<'_>, waited: Duration) -> bool {
    CONDITIONS.iter().all(|condition| {
        condition.waits_at_most.is_some_and(|limit| waited >= limit) || (condition.is_met)(start)
    })
}

/// The first two conditions also apply before a slot reports a start, and gives its instance an address.
pub(super) fn may_begin(host: &Host, epoch: LeaseEpoch) -> bool {
    !host.is_stopping && predecessors::are_gone(host) && lease::is_held(host, epoch)
}

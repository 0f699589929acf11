//! A first start waits briefly on a host that may lack something. Meanwhile the leader gives the instance to another host,
//! if one has everything.

use super::{Condition, Start};
use core::time::Duration;

const CALLED_BACK_WITHIN: Duration = Duration::from_secs(2);

pub(super) const CONDITION: Condition = Condition { is_met, waits_at_most: Some(CALLED_BACK_WITHIN) };

fn is_met(start: &Start<'_>) -> bool {
    let (findings, wanted) = (&start.host.around.findings, start.wanted);
    let has_everything =
        findings.through >= wanted.current.examined_through && !findings.blocked.contains(&wanted.spec.name);
    has_everything || start.slot.restarts_of(start.placement.generation) > 0
}

//! Suggests the profile `wan` after a failure that a short pause of the machine would explain.
//!
//! To the other hosts, such a pause looks like a short network partition. The longer timings help against both.

use crate::{
    ledger::{Cause, Diagnosis, Failure, Ledger, Method},
    text::catalogue::profiles,
    timing::WAN,
};

/// The longest time from the last sign of life to the recovery. It includes the seconds that a node needs to rejoin.
const BACK_WITHIN_MS: u64 = 10_000;

pub fn add_advice(diagnosis: &mut Diagnosis, ledger: &Ledger, failure: &Failure) {
    let may_change = ledger.wanted_profile() != Some(WAN.name);
    let host_kept_running = failure.ran_on.unwrap_or(failure.method == Method::Lease);
    let was_short =
        failure.recovered_at.is_some_and(|at| at.since_ms(failure.last_seen_at) <= BACK_WITHIN_MS);
    let fits_pause = matches!(diagnosis.cause, Cause::Partitioned | Cause::CpuStarved | Cause::ClockJump);
    if may_change && host_kept_running && was_short && fits_pause {
        diagnosis.recommended = profiles::PAUSE_ADVICE.with(&[&diagnosis.recommended]);
    }
}

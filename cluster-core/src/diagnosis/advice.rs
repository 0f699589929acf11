//! What a node does about an instance that has ended, if the cause is clear: a restart doesn't help everything.
//!
//! This only chooses among what recovery does anyway. A workload with `trust_diagnosis = false` is always restarted.

use super::Sign;
use crate::{
    instance::Advice,
    ledger::{Cause, Diagnosis, Kind, LastWords, WorkloadSpec},
};

/// The advice about an instance that has ended with these last words, on a node with these signs.
#[must_use]
pub fn advise(spec: &WorkloadSpec, words: &LastWords, signs: &[Sign]) -> Advice {
    if !spec.recovery.trust_diagnosis || !spec.is_service() {
        return Advice::Restart;
    }
    let clue = words.clue.as_ref().filter(|clue| clue.confidence >= Diagnosis::CONFIDENT);
    let cause = clue.map(|clue| clue.cause);
    // Moving data means to restore its last snapshot. So restarts are tried first.
    let can_move = spec.recovery.migrate
        && spec.kind != Kind::Daemon
        && spec.data_directory().is_none()
        && !spec.storage.has_servers();
    // The program may mean another disk, or another error. So its node must have noticed it, too.
    let is_bad =
        |sign: &Sign| matches!(sign.cause, Cause::DiskFull | Cause::DiskFailing) && sign.until.is_none();
    match cause {
        Some(Cause::DependencyDown) => Advice::Wait,
        Some(Cause::DiskFull | Cause::DiskFailing) if can_move && signs.iter().any(is_bad) => {
            Advice::Elsewhere
        }
        _ => Advice::Restart,
    }
}

//! Proves that the process tree of an instance is empty once its guard has ended.
//!
//! A guard that ended by itself left the proof in its state file. If a guard was killed, by its deadline timer or
//! otherwise, its process tree was killed with it. The proof is then that the namespace's init is gone and the cgroup
//! is empty. If the state file can't be read, /proc must show that no process of the instance is left. A workload that
//! another engine runs must have ended, too. Blocks on the disk.

use super::{Shared, remains, search::search};
use cluster_core::{
    ids::InstanceId,
    instance::{Cause, Exit, Outcome},
    text::catalogue::starts,
};
use holdfast_guard::{
    cgroup::{Cgroup, limits},
    outside::{Groups, OutsideError},
    page,
    spec::Namespace,
    state::{self, Killed, Lock, Phase, State, StateError},
    sys::{self, ProcessId},
};
use rustix::process::Signal;
use std::{fs, io};

/// How many bytes of an ended guard's standard error go into the reason.
const MAX_STDERR_BYTES: usize = 512;

pub(super) enum EndProof {
    /// The tree is empty. This is also on disk, unless the state file can't be read.
    Proven(Outcome),
    NotYet(Outcome),
    /// The tree was unconfined and its guard has ended, so there is no proof.
    Unprovable(Outcome),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum EndProofError {
    #[error(transparent)]
    State(#[from] StateError),
    #[error("cannot check whether any of its processes is left: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Outside(#[from] OutsideError),
}

/// Must be called only once the guard has ended.
pub(super) fn prove_tree_empty(shared: &Shared, instance: InstanceId) -> Result<EndProof, EndProofError> {
    let Ok(mut state) = State::read(&shared.dir, instance) else {
        return prove_end_without_state(shared, instance);
    };
    if let Phase::Ended { outcome, .. } = state.phase {
        return Ok(EndProof::Proven(outcome));
    }
    let outcome = outcome(shared, &state);
    // The recorder of a killed guard may still be writing the state.
    let Some(_lock) = Lock::take(&shared.dir, instance)? else { return Ok(EndProof::NotYet(outcome)) };
    state = State::read(&shared.dir, instance)?;
    if let Phase::Ended { outcome, .. } = state.phase {
        return Ok(EndProof::Proven(outcome));
    }
    state.killed = state.killed.or_else(|| cut_off(shared, &state));
    let outcome = self::outcome(shared, &state);
    let outside_ended = end_outside(shared, &state)?;
    match is_tree_empty(shared, &state)? {
        Some(true) if outside_ended => {}
        None if outside_ended => return Ok(EndProof::Unprovable(outcome)),
        _ => return Ok(EndProof::NotYet(outcome)),
    }
    let ended_at = state.killed.map_or_else(holdfast_common::clock::host_wall, |killed| killed.at);
    state.phase = Phase::ended(outcome.clone(), ended_at, Vec::new());
    state.write(&shared.dir)?;
    Ok(EndProof::Proven(outcome))
}

/// Does the same without the state file. How the workload ended isn't known then.
fn prove_end_without_state(shared: &Shared, instance: InstanceId) -> Result<EndProof, EndProofError> {
    let outcome = Outcome::Ran { exit: Exit::Signal(libc::SIGKILL), cause: Cause::GuardLost };
    let Some(_lock) = Lock::take(&shared.dir, instance)? else { return Ok(EndProof::NotYet(outcome)) };
    let cgroups: Vec<_> = Cgroup::all_of(instance).collect();
    cgroups.iter().try_for_each(Cgroup::kill)?;
    let found = search(instance)?;
    continue_reaper(found.reaper)?;
    for process in &found.tree {
        // An unconfined process can outlive its guard.
        if let Some(handle) = process.open()? {
            let _gone = handle.signal(Signal::KILL);
        }
        reap_orphan(*process);
    }
    let are_empty = cgroups.iter().map(Cgroup::is_empty).collect::<io::Result<Vec<_>>>()?;
    if !found.is_empty() || are_empty.contains(&false) {
        return Ok(EndProof::NotYet(outcome));
    }
    remove_cgroups(instance)?;
    Ok(EndProof::Proven(outcome))
}

/// Removes all cgroups that a guard may have created for this instance. They must be empty.
fn remove_cgroups(instance: InstanceId) -> io::Result<()> {
    Cgroup::all_of(instance).chain(limits::v1_groups_of(instance)).try_for_each(|cgroup| cgroup.remove())
}

/// Closes and kills the control groups in which another engine runs the workload. Returns whether they are empty and
/// the guard's reaper has ended.
fn end_outside(shared: &Shared, state: &State) -> Result<bool, EndProofError> {
    if state.spec.outside.is_empty() || state.spec.boot != shared.boot {
        return Ok(true);
    }
    let are_empty = Groups::find(&state.spec.outside)?.end()?;
    Ok(!continue_reaper(state.reaper)? && are_empty)
}

/// Returns whether the reaper of a dead guard is alive. If it was stopped, it continues, and ends once the workload has
/// ended. Continued later, it would kill the next instance in the same groups.
fn continue_reaper(reaper: Option<ProcessId>) -> io::Result<bool> {
    let Some(handle) = reaper.map(|reaper| reaper.open()).transpose()?.flatten() else { return Ok(false) };
    let _gone = handle.signal(Signal::CONT);
    Ok(true)
}

/// Whether no process of the tree is left. `None` if that can't be known.
fn is_tree_empty(shared: &Shared, state: &State) -> Result<Option<bool>, EndProofError> {
    if state.spec.boot != shared.boot {
        return Ok(Some(true)); // nothing survives the host's restart
    }
    let Some(confinement) = &state.confinement else {
        // The workload is started only after the confinement was written. An init that was forked before ends with its
        // guard.
        remove_cgroups(state.spec.instance)?;
        return Ok(Some(true));
    };
    let cgroup = confinement.cgroup.as_deref().map(Cgroup::at);
    if let Some(cgroup) = &cgroup {
        cgroup.kill()?;
    }
    if let Some(init) = state.init {
        remains::reap_namespace(init);
    }
    let by_namespace = state.init.map(|init| init.is_alive().map(|alive| !alive)).transpose()?;
    let by_cgroup = cgroup.as_ref().map(Cgroup::is_empty).transpose()?;
    let proof = match (confinement.namespace, by_namespace, by_cgroup) {
        (Namespace::None, _, by_cgroup) => by_cgroup,
        (_, None, _) => None,
        (_, Some(gone), by_cgroup) => Some(gone && by_cgroup.unwrap_or(true)),
    };
    if proof == Some(true) {
        let limits = confinement.limits.iter().map(Cgroup::at);
        cgroup.into_iter().chain(limits).try_for_each(|cgroup| cgroup.remove())?;
    }
    Ok(proof)
}

fn reap_orphan(process: ProcessId) {
    if ProcessId::of(process.pid).is_ok_and(|now| now == process) {
        sys::reap(process.pid);
    }
}

/// The end of an instance that ran when its host went down. No lease outlives the host's start.
fn cut_off(shared: &Shared, state: &State) -> Option<Killed> {
    let Phase::Running { started_at, .. } = state.phase else { return None };
    let at = shared.last_tried.filter(|_| state.spec.boot != shared.boot)?.max(started_at);
    Some(Killed { at, lease_over: true })
}

/// The outcome of an instance whose guard didn't record one.
fn outcome(shared: &Shared, state: &State) -> Outcome {
    if state.confinement.is_none() {
        let stderr = fs::read(state::stderr_path(&shared.dir, state.spec.instance)).unwrap_or_default();
        let stderr = String::from_utf8_lossy(&stderr[..stderr.len().min(MAX_STDERR_BYTES)]).trim().to_owned();
        return Outcome::StartFailed(starts::GUARD_EXITED_EARLY.with(&[&stderr]));
    }
    // Meanwhile the lease may have been renewed.
    let lease_over = state
        .killed
        .map_or_else(|| page::explains_kill(&shared.dir, state.spec.epoch), |killed| killed.lease_over);
    let cause = if lease_over { Cause::Deadline } else { Cause::GuardLost };
    Outcome::Ran { exit: Exit::Signal(libc::SIGKILL), cause }
}

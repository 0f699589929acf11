//! Raises the priority of this process if the node votes, so that one busy host doesn't cost the whole cluster its
//! leader.
//!
//! Threads that serve people and programs keep the original priority: their load then delays neither heartbeats nor the
//! host's workloads. All this needs CAP_SYS_NICE; without it nothing changes. Guards, and so the workloads, get the
//! original priority back. The keeper sets its own.

use std::{
    collections::BTreeSet,
    sync::{
        Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

/// Above ordinary processes, below guards and the keeper.
const VOTER: i32 = -10;

static USUAL: OnceLock<i32> = OnceLock::new();

static RAISED: AtomicBool = AtomicBool::new(false);

/// The threads that keep the original priority, by the kernel's number.
static ORDINARY: Mutex<BTreeSet<libc::id_t>> = Mutex::new(BTreeSet::new());

/// The priority that this process was started with.
pub fn usual() -> i32 {
    // SAFETY: a plain system call without pointers.
    *USUAL.get_or_init(|| unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) })
}

/// Sets the priority of all threads of this process, and of those that they start later: raised on a voter, and
/// otherwise the original one.
pub fn raise(votes: bool) {
    let usual = usual();
    if RAISED.swap(votes, Ordering::Relaxed) == votes {
        return;
    }
    let nice = if votes { usual.min(VOTER) } else { usual };
    let mut done = BTreeSet::new();
    // Repeated until no thread is left: a thread that wasn't reached yet may start others meanwhile.
    while let Some(thread) = threads().find(|thread| !done.contains(thread)) {
        done.insert(thread);
        // Held during the change, so that a thread that becomes ordinary just now isn't raised afterwards.
        let ordinary = ordinary();
        if !ordinary.contains(&thread) {
            set(thread, nice);
        }
    }
}

/// Gives the calling thread the original priority, which [`raise`] then leaves as it is. Must be followed by
/// [`end_ordinary`] when the thread ends, because the kernel uses its number again.
pub fn make_ordinary() {
    let mut ordinary = ordinary();
    ordinary.insert(this_thread());
    set(this_thread(), usual());
}

/// The calling thread ends.
pub fn end_ordinary() {
    ordinary().remove(&this_thread());
}

fn ordinary() -> MutexGuard<'static, BTreeSet<libc::id_t>> {
    ORDINARY.lock().unwrap_or_else(PoisonError::into_inner)
}

fn this_thread() -> libc::id_t {
    // Not through glibc, which has this function only from 2.30.
    rustix::thread::gettid().as_raw_pid().unsigned_abs()
}

fn set(thread: libc::id_t, nice: i32) {
    // SAFETY: a plain system call without pointers. On Linux a thread's id is accepted in place of a process's.
    if unsafe { libc::setpriority(libc::PRIO_PROCESS, thread, nice) } != 0 {
        tracing::debug!(nice, "can't change the priority");
    }
}

fn threads() -> impl Iterator<Item = libc::id_t> {
    let listed = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    listed.filter_map(|thread| thread.file_name().to_str()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    fn priority_of(thread: libc::id_t) -> i32 {
        // SAFETY: as above.
        unsafe { libc::getpriority(libc::PRIO_PROCESS, thread) }
    }

    #[test]
    fn a_voter_gets_a_higher_priority_if_that_is_permitted_except_for_its_ordinary_threads() {
        let before = usual();
        let ((started, start), (end, ended)) = (mpsc::channel(), mpsc::channel::<()>());
        let ordinary = std::thread::spawn(move || {
            make_ordinary();
            started.send(this_thread()).unwrap();
            ended.recv().unwrap_err();
            end_ordinary();
        });
        let thread = start.recv().unwrap();
        raise(true);
        let raised = priority_of(0);
        // Without the permission nothing changes.
        assert!(raised == before.min(VOTER) || raised == before, "{raised}");
        assert_eq!(priority_of(thread), before);
        raise(false);
        assert_eq!(priority_of(0), before);
        drop(end);
        ordinary.join().unwrap();
        assert!(!super::ordinary().contains(&thread));
    }
}

//! An exhaustive model of a guard that freezes its workload at the deadline, and thaws it after a renewal
//! (`agent/run/guard/src/guard/pause.rs`). The guard may be stopped between any two of its steps, for any time.
//!
//! The property: whenever the workload can execute user code, the lease is valid. The kernel's timer fires before the
//! deadline that it was armed for. The workload may take any time to enter the freezer, and until then a system call in
//! progress may move one of its processes out of the cgroup.

use super::search::{Model, search};

/// Mistakes that can be put back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// The guard thaws the workload, and arms the timer afterwards.
    ThawBeforeTimer,
    /// The guard goes on while its write to `cgroup.freeze` still waits for the kernel's lock.
    TimerBeforeFrozen,
    /// The guard doesn't check whether a process can still leave the cgroup.
    IgnoreMoveInProgress,
    /// The guard searches for processes outside of the cgroup first, and then checks that none can leave.
    SearchTooEarly,
}

pub const MISTAKES: [(&str, Mistake); 4] = [
    ("thaw-before-timer", Mistake::ThawBeforeTimer),
    ("timer-before-frozen", Mistake::TimerBeforeFrozen),
    ("ignore-move-in-progress", Mistake::IgnoreMoveInProgress),
    ("search-too-early", Mistake::SearchTooEarly),
];

/// How many deadlines the keeper writes at most.
const DEADLINES: u8 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Workload {
    Runs,
    /// The guard's write to `cgroup.freeze` waits for the kernel's lock. The workload still executes.
    AwaitsOrder,
    /// No thread in the cgroup returns to user code, but some haven't entered the freezer.
    Trapped,
    /// The kernel reports `frozen 1`.
    Frozen,
    Dead,
}

/// How far a process has got in leaving the cgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Escape {
    None,
    /// It is in the system call, and has the descriptor open.
    InProgress,
    /// It is outside, and has closed the descriptor.
    Done,
}

/// The guard's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    Watches,
    AwaitsWrite,
    ExcludesMove,
    SearchesOutside,
    MovesTimer,
    Waits,
    Arms,
    Checks,
    Thaws,
}

/// Deadlines are numbered in their order.
#[derive(Clone, Copy, Debug)]
struct State {
    workload: Workload,
    escape: Escape,
    guard: Guard,
    /// The newest deadline in the page, and the one that the guard read last.
    page: u8,
    read: u8,
    /// The deadline that the timer is armed for.
    timer: Option<u8>,
    /// The newest deadline that has passed.
    passed: u8,
}

struct PauseModel(Option<Mistake>);

impl PauseModel {
    fn guard_steps(&self, state: State, next: &mut Vec<(&'static str, State)>) {
        let is_early = |mistake| self.0 == Some(mistake);
        let is_valid = state.page > state.passed;
        let at = |guard| State { guard, ..state };
        match state.guard {
            Guard::Watches => {
                if is_valid {
                    next.push((
                        "the guard arms its timer for a new deadline",
                        State { timer: Some(state.page), ..state },
                    ));
                }
                next.push((
                    "the guard orders the freeze",
                    State { workload: Workload::AwaitsOrder, ..at(Guard::AwaitsWrite) },
                ));
            }
            Guard::AwaitsWrite => {
                if state.workload != Workload::AwaitsOrder || is_early(Mistake::TimerBeforeFrozen) {
                    let searches_first = is_early(Mistake::SearchTooEarly);
                    let then = if searches_first { Guard::SearchesOutside } else { Guard::ExcludesMove };
                    next.push(("the guard's write returns", at(then)));
                }
            }
            Guard::ExcludesMove => {
                if state.escape != Escape::InProgress || is_early(Mistake::IgnoreMoveInProgress) {
                    let has_searched = is_early(Mistake::SearchTooEarly);
                    let then = if has_searched { Guard::MovesTimer } else { Guard::SearchesOutside };
                    next.push(("the guard finds that no process can leave the cgroup", at(then)));
                }
            }
            Guard::SearchesOutside => {
                if state.escape != Escape::Done {
                    let is_first = is_early(Mistake::SearchTooEarly);
                    let then = if is_first { Guard::ExcludesMove } else { Guard::MovesTimer };
                    next.push(("the guard finds no process outside of the cgroup", at(then)));
                }
            }
            Guard::MovesTimer => {
                next.push((
                    "the guard moves its timer to the end of the pause",
                    State { timer: None, ..at(Guard::Waits) },
                ));
            }
            Guard::Waits if is_valid => {
                let then = if is_early(Mistake::ThawBeforeTimer) { Guard::Thaws } else { Guard::Arms };
                next.push(("the guard reads a new deadline", State { read: state.page, ..at(then) }));
            }
            Guard::Arms => {
                let then = if is_early(Mistake::ThawBeforeTimer) { Guard::Watches } else { Guard::Checks };
                next.push(("the guard arms its timer", State { timer: Some(state.read), ..at(then) }));
            }
            Guard::Checks if state.read > state.passed => {
                next.push(("the guard checks the clock", at(Guard::Thaws)))
            }
            Guard::Thaws => {
                let then = if is_early(Mistake::ThawBeforeTimer) { Guard::Arms } else { Guard::Watches };
                next.push(("the guard thaws the workload", State { workload: Workload::Runs, ..at(then) }));
            }
            Guard::Waits | Guard::Checks => {}
        }
        let is_freezing = matches!(state.guard, Guard::ExcludesMove | Guard::SearchesOutside);
        if is_freezing && is_valid {
            next.push((
                "the guard arms its timer for a new deadline, and gives up the freeze",
                State { timer: Some(state.page), ..at(Guard::Thaws) },
            ));
        }
    }
}

impl State {
    fn runs_in_cgroup(self) -> bool {
        matches!(self.workload, Workload::Runs | Workload::AwaitsOrder)
    }

    fn workload_steps(self, next: &mut Vec<(&'static str, State)>) {
        if self.workload == Workload::AwaitsOrder {
            next.push(("the kernel traps all threads", State { workload: Workload::Trapped, ..self }));
        }
        if self.workload == Workload::Trapped && self.escape != Escape::InProgress {
            next.push(("all threads have entered the freezer", State { workload: Workload::Frozen, ..self }));
        }
        if self.runs_in_cgroup() && self.escape == Escape::None {
            next.push(("a process begins to leave the cgroup", State { escape: Escape::InProgress, ..self }));
        }
        if self.escape == Escape::InProgress {
            next.push(("the process has left the cgroup", State { escape: Escape::Done, ..self }));
        }
    }
}

impl Model for PauseModel {
    type State = State;
    type Step = &'static str;

    fn first_states(&self) -> Vec<State> {
        vec![State {
            workload: Workload::Runs,
            escape: Escape::None,
            guard: Guard::Watches,
            page: 1,
            read: 1,
            timer: Some(1),
            passed: 0,
        }]
    }

    fn add_steps(&self, state: &State, next: &mut Vec<(&'static str, State)>) {
        let state = *state;
        self.guard_steps(state, next);
        state.workload_steps(next);
        if state.page < DEADLINES {
            next.push(("the keeper renews the lease", State { page: state.page + 1, ..state }));
        }
        if state.passed < state.page {
            let passed = state.passed + 1;
            let workload = if state.timer == Some(passed) { Workload::Dead } else { state.workload };
            next.push(("a deadline passes", State { passed, workload, ..state }));
        }
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let State { workload, escape, guard, page, read, timer, passed } = *state;
        u64::from_le_bytes([
            workload as u8,
            guard as u8,
            page,
            read,
            timer.unwrap_or(0),
            passed,
            escape as u8,
            0,
        ])
    }

    fn is_settled(&self, state: &State) -> bool {
        state.workload == Workload::Dead
    }

    fn find_fault(&self, state: &State) -> Option<String> {
        let executes =
            state.runs_in_cgroup() || (state.escape == Escape::Done && state.workload != Workload::Dead);
        (executes && state.passed >= state.page).then(|| "the workload executes without a lease".to_owned())
    }
}

/// The number of states, and the shortest way to a fault: each step, and then what is wrong.
#[must_use]
pub fn check(mistake: Option<Mistake>) -> (usize, Option<Vec<String>>) {
    let found = search(&PauseModel(mistake), |_| ());
    let lines = |trace: super::search::Trace<PauseModel>| {
        trace.steps.iter().map(|(step, _)| (*step).to_owned()).chain([trace.fault]).collect()
    };
    (found.states, found.fault.map(lines))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_never_executes_without_a_lease() {
        let (states, fault) = check(None);
        assert_eq!(fault, None);
        assert!(states > 100, "only {states} states");
    }

    #[test]
    fn the_guard_pauses_a_workload_that_never_enters_the_freezer() {
        let model = PauseModel(None);
        let mut state =
            State { workload: Workload::Trapped, guard: Guard::AwaitsWrite, ..model.first_states()[0] };
        while state.guard != Guard::Waits {
            let mut next = Vec::new();
            model.guard_steps(state, &mut next);
            state = next[0].1;
        }
        assert_eq!((state.workload, state.timer), (Workload::Trapped, None));
    }

    #[test]
    fn each_mistake_is_found() {
        for (name, mistake) in MISTAKES {
            assert!(check(Some(mistake)).1.is_some(), "{name}");
        }
    }
}

//! Protects a guard or the keeper from the host's load: locks its memory, exempts it from the OOM killer, and raises
//! its priority.
//!
//! Each measure is applied if it is permitted. Otherwise the operator gets a sentence about it. Workloads don't inherit
//! any of it.

use std::{fs, io};

/// Above ordinary processes and below real-time ones, so that a guard that passes on much output doesn't starve its
/// host.
const NICE: i32 = -15;
/// The lowest real-time priority. It is above all ordinary processes, whatever their cgroup or session.
const REAL_TIME_PRIORITY: libc::c_int = 1;

/// Hardens this process. Returns a sentence about `process` for each measure that isn't permitted.
pub fn harden(process: &str) -> Vec<String> {
    let mut missing = Vec::new();
    // SAFETY: a plain system call without pointers.
    if unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICE) } != 0 {
        missing.push(format!("{process}'s priority not raised: {}", io::Error::last_os_error()));
    }
    raise_session_priority();
    if let Err(e) = fs::write("/proc/self/oom_score_adj", "-1000") {
        missing.push(format!("{process} not exempt from the OOM killer: {e}"));
    }
    // The whole program is read and locked. If one of its pages had to be read from a hanging disk, this process would
    // be blocked beyond its lease. All guards share that memory. If a limit forbids it, only the pages that were used
    // are locked. Later mappings are included only for root, for which no limit makes them fail.
    read_program();
    // SAFETY: as above.
    unsafe {
        let later = if libc::geteuid() == 0 { libc::MCL_FUTURE } else { 0 };
        let _limited = libc::mlockall(libc::MCL_CURRENT);
        if libc::mlockall(libc::MCL_CURRENT | libc::MCL_ONFAULT | later) != 0 {
            missing.push(format!("{process}'s memory not locked: {}", io::Error::last_os_error()));
        }
    }
    missing
}

/// Raises the priority of the session that this process leads. With autogroups (sched(7)), the kernel shares the CPU
/// between sessions first, so the nice value of a process that is alone in its session has no effect.
pub fn raise_session_priority() {
    // SAFETY: numbers only.
    let leads_session = unsafe { libc::getsid(0) == libc::getpid() };
    if leads_session {
        // Fails on kernels without autogroups, and where the nice value can't be raised either.
        let _unavailable = fs::write("/proc/self/autogroup", NICE.to_string());
    }
}

/// Real-time priority for this process, where it is permitted, until this value is dropped. Children don't inherit it.
pub struct RealTime(());

impl RealTime {
    pub fn request() -> Self {
        // Without it, the process keeps its nice value.
        let _refused = set_scheduler(libc::SCHED_RR | libc::SCHED_RESET_ON_FORK, REAL_TIME_PRIORITY);
        Self(())
    }
}

impl Drop for RealTime {
    fn drop(&mut self) {
        // Only a privileged process may clear SCHED_RESET_ON_FORK. Every process may lower its priority.
        let _lowered = set_scheduler(libc::SCHED_OTHER, 0)
            .or_else(|_| set_scheduler(libc::SCHED_OTHER | libc::SCHED_RESET_ON_FORK, 0));
    }
}

/// Makes the system call itself, because musl's sched_setscheduler(3) always fails.
fn set_scheduler(policy: libc::c_int, priority: libc::c_int) -> io::Result<()> {
    // SAFETY: the kernel's `sched_param` is a single int, which lives through the call.
    let result = unsafe { libc::syscall(libc::SYS_sched_setscheduler, 0, policy, &raw const priority) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Reads all mapped files, which are the program and its libraries, into memory.
fn read_program() {
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    for line in maps.lines().filter(|line| line.contains(" r") && line.contains('/')) {
        let range = line.split_once(' ').and_then(|(range, _)| range.split_once('-'));
        let address = |text| usize::from_str_radix(text, 16).ok();
        let Some((start, end)) = range.and_then(|(start, end)| Some((address(start)?, address(end)?))) else {
            continue;
        };
        // SAFETY: only reads mapped pages. Linux before 5.14 doesn't support it, and reads each page when it is first
        // used.
        unsafe { libc::madvise(start as *mut libc::c_void, end - start, libc::MADV_POPULATE_READ) };
    }
}

//! Confines, starts and kills the process tree of a workload, and proves that it is empty.
//!
//! The guard creates a PID namespace. It forks the namespace's init first, and then the workload as a second child in
//! the namespace. If the guard dies, its init is killed by a parent-death signal, and also ends when a socket is closed.
//! If the init dies, the kernel kills everything in the namespace. The workload is a child of the guard itself, so the
//! guard knows its host pid and its exit status.
//!
//! If no namespace can be created, processes that detach themselves become children of the guard, which kills them
//! while it lives. If the guard itself dies, they may survive.
//!
//! The tree is proven empty once the guard has no child left to wait for. The namespace's init can't be waited for
//! before all other processes of the namespace are gone.

use super::{
    StartFailed, child, escape,
    fork::{exit, pipe, run_in_child},
    handover::{Descriptors, Fd},
    members::{self, Member},
    namespace::unshare,
    output::Output,
    plan::Plan,
    reaper::Outside,
    same_pid::SamePid,
    watch::Watch,
};
use crate::{
    cgroup::{Cgroup, limits::Limits},
    spec::{Confinement, GuardSpec, Namespace},
};
use cluster_core::{ids::InstanceId, instance::Exit, text::catalogue::starts};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    os::fd::{AsRawFd, OwnedFd, RawFd},
    thread,
    time::Duration,
};

/// How often the lease is checked while the child executes its program.
const EXEC_CHECK_EVERY: Duration = Duration::from_millis(50);
const END_CHECK_EVERY: Duration = Duration::from_millis(2);
/// Used if the kernel doesn't say how many process ids there are.
const PID_MAX_DEFAULT: u64 = 32_768;
/// The least number of process ids above the first one of a namespace, before they wrap around.
const PIDS_BELOW_MAX: u64 = 1_024;

/// The process of a step that runs beside the workload.
struct StepProcess {
    pid: libc::pid_t,
    exit: Option<Exit>,
}

pub struct Tree {
    namespace: Namespace,
    cgroup: Option<Cgroup>,
    limits: Limits,
    init: Option<libc::pid_t>,
    workload: Option<libc::pid_t>,
    exit: Option<Exit>,
    step: Option<StepProcess>,
    /// The workload of another engine, if the guard's child is only a client of it.
    pub outside: Option<Outside>,
    /// Whether the workload gets a /proc of its PID namespace.
    own_proc: bool,
    /// `None` without a namespace.
    same_pid: Option<SamePid>,
    /// Closed when the guard dies, which ends the init.
    life: OwnedFd,
}

/// `Tree` in the record of a handover, during which the workload runs and no step does.
#[derive(Serialize, Deserialize)]
pub struct Saved {
    namespace: Namespace,
    cgroup: Option<Cgroup>,
    limits: Limits,
    init: Option<libc::pid_t>,
    workload: Option<libc::pid_t>,
    own_proc: bool,
    life: Fd,
}

impl Tree {
    /// Sets up the best available confinement, including the init. Adds a sentence to `missing` for each part that
    /// isn't available. Fails if a limit can't be set.
    pub fn prepare(spec: &GuardSpec, missing: &mut Vec<String>) -> Result<Self, StartFailed> {
        let instance = spec.instance;
        let (init_end, life) = crate::disk_process::packets()?;
        let namespace = unshare(missing);
        let mut tree = Self {
            namespace,
            cgroup: None,
            limits: Limits::default(),
            init: None,
            workload: None,
            exit: None,
            step: None,
            outside: None,
            own_proc: false,
            same_pid: None,
            life,
        };
        if namespace == Namespace::None {
            // SAFETY: no pointers. Processes that detach themselves from the workload become children of the guard.
            unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1) };
        } else {
            // SAFETY: this process has one thread; the child never returns.
            match unsafe { libc::fork() } {
                0 => child::init(init_end.as_raw_fd()),
                -1 => return Err(io::Error::last_os_error().into()),
                pid => tree.init = Some(pid),
            }
            tree.set_up_namespace(instance, missing)?;
            tree.own_proc &= !spec.shares_mounts;
        }
        tree.limits = Limits::create(instance, &spec.resources)
            .map_err(|e| StartFailed(starts::OF_SETTING.with(&[&spec.workload, &e])))?;
        match tree.limits.tree.take().map_or_else(|| Cgroup::create(instance), Ok) {
            Ok(cgroup) => tree.cgroup = Some(cgroup),
            Err(why) => missing.push(why.to_string()),
        }
        Ok(tree)
    }

    /// Chooses the first process id of the namespace. By default each new namespace starts at 2, and the PID file of an
    /// earlier run would name a process of this one. So process ids start at a value in the upper half of the range
    /// that depends on the instance. A host uses few process ids there.
    fn set_up_namespace(&mut self, instance: InstanceId, missing: &mut Vec<String>) -> io::Result<()> {
        let pid_max =
            fs::read_to_string("/proc/sys/kernel/pid_max").ok().and_then(|text| text.trim().parse().ok());
        let half = pid_max.unwrap_or(PID_MAX_DEFAULT) / 2;
        let last_pid = half + instance.0 % half.saturating_sub(PIDS_BELOW_MAX).max(1);
        let last_pid = last_pid.to_string();
        let (pid, status) = run_in_child(|| child::set_up(&last_pid))?;
        self.same_pid = Some(SamePid { free: pid, last_in_namespace: last_pid });
        self.own_proc = status & child::NO_PROC == 0;
        if !self.own_proc {
            missing.push(
                "no /proc of its own: it can't be mounted here, so the workload sees the host's".into(),
            );
        }
        if status & child::PIDS_REPEAT != 0 {
            missing.push(
                "its process ids repeat at each start: /proc/sys/kernel/ns_last_pid can't be written here"
                    .into(),
            );
        }
        Ok(())
    }

    pub fn save(&self, fds: &mut Descriptors) -> Saved {
        let Self { namespace, init, workload, own_proc, .. } = *self;
        let (cgroup, limits) = (self.cgroup.clone(), self.limits.clone());
        Saved { namespace, cgroup, limits, init, workload, own_proc, life: fds.pass(&self.life) }
    }

    pub fn restore(saved: Saved) -> Self {
        let Saved { namespace, cgroup, limits, init, workload, own_proc, life } = saved;
        Self {
            namespace,
            cgroup,
            limits,
            init,
            workload,
            exit: None,
            step: None,
            outside: None,
            own_proc,
            same_pid: None,
            life: life.take(),
        }
    }

    pub fn init_link(&self) -> &OwnedFd {
        &self.life
    }

    pub fn init(&self) -> Option<u32> {
        self.init.map(libc::pid_t::cast_unsigned)
    }

    pub fn confinement(&self, missing: Vec<String>) -> Confinement {
        let cgroup = self.cgroup.as_ref().map(|cgroup| cgroup.path().display().to_string());
        let limits = self.limits.others.iter().map(|group| group.path().display().to_string()).collect();
        Confinement { namespace: self.namespace, cgroup, limits, missing }
    }

    /// Starts the workload; returns its host pid once its program runs.
    pub fn start(
        &mut self,
        plan: &Plan,
        input: Option<RawFd>,
        output: &Output,
        watch: &mut Watch,
    ) -> Result<u32, StartFailed> {
        let (pid, failure) = self.fork(plan, input, output.write_fd(), self.same_pid.as_ref())?;
        self.workload = Some(pid);
        match await_exec(&failure, watch)? {
            None => Ok(pid.cast_unsigned()),
            Some(failure) => Err(StartFailed(failure.sentence(plan))),
        }
    }

    /// Starts the process of a step, and doesn't wait for its program. Once it has ended, the returned pipe says
    /// whether its program ran.
    pub fn start_step(&mut self, plan: &Plan, output: RawFd) -> io::Result<OwnedFd> {
        let (pid, failure) = self.fork(plan, None, output, None)?;
        self.step = Some(StepProcess { pid, exit: None });
        Ok(failure)
    }

    /// How the process of the last step ended, once it has.
    pub fn step_exit(&self) -> Option<Exit> {
        self.step.as_ref().and_then(|step| step.exit)
    }

    /// Sends a signal to the process group of the last step, if the step still runs.
    pub fn signal_step(&self, signal: libc::c_int) {
        if let Some(step) = self.step.as_ref().filter(|step| step.exit.is_none()) {
            signal_group(step.pid, signal);
        }
    }

    /// Forks a child that executes a program. Also returns the pipe for its failure, which closes once the program
    /// runs.
    fn fork(
        &self,
        plan: &Plan,
        input: Option<RawFd>,
        output: RawFd,
        same_pid: Option<&SamePid>,
    ) -> io::Result<(libc::pid_t, OwnedFd)> {
        let (failure, failure_write) = pipe()?;
        let groups = self.cgroup.iter().chain(&self.limits.others);
        let procs = groups.map(Cgroup::open_procs).collect::<io::Result<Vec<_>>>()?;
        let null = fs::OpenOptions::new().read(true).open("/dev/null")?;
        let job = child::Job {
            plan,
            stdin: input.unwrap_or(null.as_raw_fd()),
            output,
            failure: failure_write.as_raw_fd(),
            cgroup_procs: procs.iter().map(AsRawFd::as_raw_fd).collect(),
            own_proc: self.own_proc,
            // In a namespace, the death of the init ends the child.
            parent: (self.namespace == Namespace::None).then(std::process::id),
            arguments: child::pointers(&plan.arguments),
            environment: child::pointers(&plan.environment),
        };
        // SAFETY: this process has one thread; the child never returns.
        match unsafe { same_pid.map_or_else(|| libc::fork(), |same_pid| same_pid.fork()) } {
            0 => child::program(&job),
            -1 => {
                let error = io::Error::last_os_error();
                Err(io::Error::new(error.kind(), format!("cannot fork: {error}")))
            }
            pid => Ok((pid, failure)),
        }
    }

    /// The workload's own process, until it has ended. Its id is also that of its process group.
    pub fn main_process(&self) -> Option<libc::pid_t> {
        self.workload.filter(|_| self.exit.is_none())
    }

    /// The process group of the last step, while the step runs.
    pub fn step_group(&self) -> Option<u32> {
        self.step.as_ref().filter(|step| step.exit.is_none()).map(|step| step.pid.cast_unsigned())
    }

    /// Whether other processes are left once the workload's own process has ended. `children_left` is the result of
    /// `reap`.
    pub fn has_survivors(&self, children_left: bool) -> bool {
        // If the check fails, processes may be left.
        if self.init.is_some() {
            run_in_child(|| child::check_for_others()).map_or(true, |(_, others)| others != 0)
        } else {
            children_left
        }
    }

    /// How long processes other than the main one may take to end. The time-out of a client process is no limit, because
    /// the client keeps that of its unit or container.
    pub fn limit_stop_of_others(&self, timeout: std::time::Duration) -> std::time::Duration {
        let usual = std::time::Duration::from_millis(cluster_core::ledger::STOP_TIMEOUT_MS);
        if self.outside.is_some() { timeout.min(usual) } else { timeout }
    }

    /// The processes of the tree that /proc shows, without the namespace's init.
    pub fn members(&self) -> Vec<Member> {
        members::of_tree(self.init())
    }

    /// Whether the tree has a cgroup to freeze, and a namespace that shows whether all its processes are in there.
    pub fn can_freeze(&self) -> bool {
        self.cgroup.as_ref().is_some_and(Cgroup::has_freezer)
            && self.init.is_some()
            && self.outside.as_ref().is_none_or(Outside::can_pause)
    }

    /// Returns whether the kernel has accepted the order.
    pub fn set_frozen(&self, frozen: bool) -> bool {
        self.cgroup.as_ref().is_some_and(|cgroup| cgroup.set_frozen(frozen).is_ok())
    }

    pub fn is_frozen(&self) -> bool {
        self.cgroup.as_ref().is_some_and(|cgroup| cgroup.is_frozen().unwrap_or(false))
    }

    /// Whether a process may still leave the cgroup, although the freeze is ordered.
    pub fn may_leave_cgroup(&self) -> bool {
        self.cgroup.as_ref().is_none_or(escape::may_be_in_progress)
    }

    /// Whether a process has left the cgroup, and so isn't frozen with it.
    pub fn has_member_outside_cgroup(&self) -> bool {
        self.cgroup.as_ref().is_none_or(|cgroup| escape::has_happened(cgroup, self.init()))
    }

    /// Sends SIGKILL to all processes of the tree. Must be repeated until `reap` and `is_empty` say that none is left.
    pub fn kill(&mut self) {
        if let Some(outside) = &mut self.outside {
            outside.kill();
        }
        if let Some(cgroup) = &self.cgroup {
            // If this fails, the signals below still kill the tree.
            let _ = cgroup.kill();
        }
        let kill = |pid| {
            // SAFETY: numbers only. The pids are children that aren't reaped yet, so they can't have been reused.
            unsafe { libc::kill(pid, libc::SIGKILL) };
        };
        if let Some(init) = self.init {
            kill(init);
        } else {
            if let Some(workload) = self.workload.filter(|_| self.exit.is_none()) {
                kill(-workload);
                kill(workload);
            }
            // A detached process is already the guard's child, or becomes one when its parent dies.
            members::children_of(std::process::id()).for_each(|child| kill(child.id.pid.cast_signed()));
        }
    }

    /// Sends SIGKILL to all processes of the tree except the namespace's init, so that steps can still run in the
    /// namespace. Must be repeated until `has_survivors` says that none is left.
    pub fn kill_members(&mut self) {
        if self.init.is_none() {
            return self.kill();
        }
        if let Some(outside) = &mut self.outside {
            outside.kill();
        }
        if let Some(cgroup) = &self.cgroup {
            // If this fails, the signals below still kill the processes.
            let _ = cgroup.kill();
        }
        // If this fails, the next attempt may succeed.
        let _ = run_in_child(|| child::kill_others());
    }

    /// Reaps the children that have ended. Returns whether any child is left.
    pub fn reap(&mut self) -> bool {
        loop {
            let mut status = 0;
            // SAFETY: a valid pointer to the status.
            match unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) } {
                0 => return true,
                -1 if io::Error::last_os_error().raw_os_error() == Some(libc::EINTR) => {}
                -1 => return false, // ECHILD
                pid if Some(pid) == self.workload => self.exit = Some(exit(status)),
                pid if Some(pid) == self.init => self.init = None,
                pid => {
                    if let Some(step) =
                        self.step.as_mut().filter(|step| step.pid == pid && step.exit.is_none())
                    {
                        step.exit = Some(exit(status));
                    }
                }
            }
        }
    }

    /// How the workload's own process ended, once it has.
    pub fn exit(&self) -> Option<Exit> {
        self.exit
    }

    /// Whether the cgroup, if there is one, has no processes. False if it can't be read. A workload outside of the tree
    /// must have been killed before.
    pub fn is_empty(&self) -> bool {
        self.cgroup.as_ref().is_none_or(|cgroup| cgroup.is_empty().unwrap_or(false))
            && self.outside.as_ref().is_none_or(Outside::has_ended)
    }

    /// The limit in bytes, if the kernel killed a process of the tree because it needed more memory.
    pub fn exceeded_memory(&self) -> Option<u64> {
        self.limits.exceeded_memory()
    }

    /// How many processes of a tree with a limit of memory the kernel has killed for lack of memory.
    pub fn memory_kills(&self) -> u64 {
        self.limits.memory_kills()
    }

    pub fn clean_up(&mut self) {
        if let Err(e) = std::mem::take(&mut self.limits).remove() {
            eprintln!("holdfast guard: cannot remove the cgroups with its limits: {e}");
        }
        self.outside = None;
        if let Some(cgroup) = self.cgroup.take()
            && let Err(e) = cgroup.remove()
        {
            eprintln!("holdfast guard: cannot remove {}: {e}", cgroup.path().display());
        }
    }
}

impl Drop for Tree {
    /// Kills the processes that are left, and waits until the tree is empty, however long that takes.
    fn drop(&mut self) {
        while self.reap() || !self.is_empty() {
            self.kill();
            thread::sleep(END_CHECK_EVERY);
        }
        self.clean_up();
    }
}

/// Signals the process group of a child that isn't reaped yet, or only the child if it has no group of its own yet.
pub fn signal_group(child: libc::pid_t, signal: libc::c_int) {
    // SAFETY: system calls on numbers. The pid isn't reaped yet, so it can't have been reused.
    unsafe {
        if libc::kill(-child, signal) != 0 {
            libc::kill(child, signal);
        }
    }
}

/// Waits until the program runs, which closes the pipe, or until the child reports a failure. Checks the lease
/// meanwhile.
fn await_exec(failure: &OwnedFd, watch: &mut Watch) -> Result<Option<child::Failure>, StartFailed> {
    let fd: RawFd = failure.as_raw_fd();
    let timeout = i32::try_from(EXEC_CHECK_EVERY.as_millis()).expect("a fraction of a second");
    loop {
        let mut entry = libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
        // SAFETY: one pollfd that lives through the call.
        if unsafe { libc::poll(&raw mut entry, 1, timeout) } > 0 {
            return Ok(child::Failure::receive(fd));
        }
        if watch.is_over() {
            return Err(StartFailed(starts::LEASE_EXPIRED_BEFORE_START.text()));
        }
    }
}

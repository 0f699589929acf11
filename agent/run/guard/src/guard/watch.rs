//! The inputs of the guard, and its kill timer: reads the deadline page, the clocks and signals.
//!
//! `lease` decides whether the lease holds, and the guard's loop acts on it.

use super::volume::VolumeLink;
use super::{
    lease::{Lease, Verdict},
    output::Output,
};
use crate::{
    page::{Content, PageReader},
    spec::{GuardSpec, StopMethod},
    sys,
};
use cluster_core::{ids::LeaseEpoch, time::Instant};
use std::{
    io, mem,
    os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
    path::Path,
    ptr,
    time::Duration,
};

/// Smaller changes of `kill_at` don't set the timer again. They come from the time between reading the two clocks.
const TIMER_SLACK: Duration = Duration::from_millis(1);
/// How long a start waits for a deadline that the guard accepts.
const START_WAIT: Duration = Duration::from_secs(1);
const START_CHECK_EVERY: Duration = Duration::from_millis(5);
/// Signals that are read in one round. The rest waits for the next one.
const MAX_SIGNALS_A_ROUND: u32 = 64;

/// The lease according to its deadline page, with a timer that kills this process when the lease ends.
pub struct Watch {
    epoch: LeaseEpoch,
    lease: Lease,
    /// `None` until the page could be mapped.
    page: Option<PageReader>,
    timer: KillTimer,
    ends_with: Option<u32>,
    /// The loss of a volume ends the workload as the loss of the lease does. Empty once the workload is killed.
    pub volumes: Vec<VolumeLink>,
    has_lost_volume: bool,
}

impl Watch {
    pub fn new(spec: &GuardSpec) -> io::Result<Self> {
        Ok(Self {
            epoch: spec.epoch,
            lease: Lease::new(spec.epoch, spec.boot, Duration::from_millis(spec.lease_ms)),
            page: None,
            timer: KillTimer::new()?,
            ends_with: spec.ends_with,
            volumes: Vec::new(),
            has_lost_volume: false,
        })
    }

    /// Checks the lease and arms the kill timer. Maps the page if that hasn't succeeded before. Fails if the timer
    /// can't be armed.
    pub fn evaluate(&mut self, dir: &Path) -> io::Result<Verdict> {
        if self.is_orphaned() || self.has_lost_volume() {
            return Ok(Verdict::Over);
        }
        if self.epoch == LeaseEpoch::NONE {
            return Ok(Verdict::Holds { kill_at: Instant::from_nanos(u64::MAX) });
        }
        if self.page.is_none() {
            self.page = PageReader::open(dir, self.epoch).ok();
        }
        let content = self.page.as_ref().and_then(|page| read_page(page, &mut self.lease));
        // The clocks are read after the page, so that a delay in between can only shorten the lease.
        let verdict = self.lease.evaluate(holdfast_common::clock::now(), content.as_ref());
        if let Verdict::Holds { kill_at } = verdict {
            self.timer.arm(kill_at)?;
        }
        Ok(verdict)
    }

    /// Checks the lease while the workload runs. An error counts as the end of the lease.
    pub fn is_over(&mut self) -> bool {
        let verdict = self.evaluate(Path::new("")); // the page is mapped by now
        !matches!(verdict, Ok(Verdict::Holds { .. }))
    }

    pub fn has_lost_volume(&mut self) -> bool {
        self.has_lost_volume |= self.volumes.iter().any(VolumeLink::is_lost);
        self.has_lost_volume
    }

    /// Only once the workload has got SIGKILL.
    pub fn release_volume(&mut self) {
        // Remembers whether the loss of the volume is the cause.
        self.has_lost_volume();
        self.volumes.clear();
    }

    fn is_orphaned(&self) -> bool {
        self.ends_with.is_some_and(|agent| std::os::unix::process::parent_id() != agent)
    }

    /// Moves the kill timer to this CLOCK_BOOTTIME. Only for a workload that is frozen.
    pub fn postpone(&mut self, kill_at: Instant) -> io::Result<()> {
        self.timer.arm(kill_at)
    }

    /// Whether a frozen workload may go on. If so, the kill timer is armed for a new deadline that leaves it `room`.
    pub fn resume(&mut self, room: Duration) -> Verdict {
        let Some(content) = self.page.as_ref().and_then(|page| read_page(page, &mut self.lease)) else {
            return Verdict::Never;
        };
        if content.revoked || self.is_orphaned() || self.has_lost_volume() {
            return Verdict::Over;
        }
        let Some(renewed) = self.lease.renewed(holdfast_common::clock::now(), &content, room) else {
            return Verdict::Never;
        };
        self.lease = renewed;
        // The first check arms the timer. The second one finds out if this process was stopped before that.
        self.evaluate(Path::new("")).and_then(|_| self.evaluate(Path::new(""))).unwrap_or(Verdict::Over)
    }

    /// Begins to watch this lease if it leaves `room`, or ends watching one. A lease that is watched isn't exchanged for
    /// another. Returns the epoch that is watched.
    pub fn change(&mut self, dir: &Path, spec: &GuardSpec, epoch: LeaseEpoch, room: Duration) -> LeaseEpoch {
        let mut lease = Lease::new(epoch, spec.boot, Duration::from_millis(spec.lease_ms));
        if epoch == LeaseEpoch::NONE {
            self.disarm();
            (self.epoch, self.lease, self.page, self.timer.armed) = (epoch, lease, None, None);
        } else if self.epoch == LeaseEpoch::NONE
            && let Ok(page) = PageReader::open(dir, epoch)
            && let Some(content) = read_page(&page, &mut lease)
            && let Some(lease) = lease.renewed(holdfast_common::clock::now(), &content, room)
        {
            (self.epoch, self.lease, self.page) = (epoch, lease, Some(page));
            // The first check arms the timer. The second one finds out if this process was stopped before that.
            if self.is_over() || self.is_over() {
                return LeaseEpoch::NONE;
            }
        }
        self.epoch
    }

    pub fn epoch(&self) -> LeaseEpoch {
        self.epoch
    }

    /// For a fork of the guard, which inherits no timer and has another parent.
    pub fn continue_in_child(&mut self) -> io::Result<()> {
        self.timer = KillTimer::new()?;
        self.ends_with = None;
        Ok(())
    }

    /// Runs `work`, which may outlast the present deadline. Only while a stand-in enforces the lease.
    pub fn without_timer<T>(&mut self, dir: &Path, work: impl FnOnce() -> T) -> T {
        self.disarm();
        let result = work();
        self.restart(dir);
        result
    }

    /// Waits for a deadline as at a start. Only while a stand-in enforces the lease. `is_over` has the result.
    pub fn restart(&mut self, dir: &Path) {
        self.lease.reset();
        self.timer.armed = None;
        let _never = self.await_deadline(dir);
    }

    /// As `evaluate`, but waits a while for the first deadline.
    pub fn await_deadline(&mut self, dir: &Path) -> io::Result<Verdict> {
        let give_up = holdfast_common::clock::now().boot + START_WAIT;
        loop {
            let verdict = self.evaluate(dir)?;
            if verdict != Verdict::Never || holdfast_common::clock::now().boot >= give_up {
                return Ok(verdict);
            }
            std::thread::sleep(START_CHECK_EVERY);
        }
    }

    pub fn within_grace(&self, grace: Duration) -> bool {
        self.lease.within_grace(holdfast_common::clock::now(), grace)
    }

    /// Disarms the kill timer, once no process is left to kill.
    pub fn disarm(&mut self) {
        // If this fails, the timer kills a guard that no longer has a workload.
        let _ = self.timer.set(Duration::ZERO);
    }
}

/// Reads the page, and gives `lease` the length that the page's deadline may have.
pub(super) fn read_page(page: &PageReader, lease: &mut Lease) -> Option<Content> {
    let content = page.read().ok()?;
    lease.lengthen(page.length().unwrap_or_default());
    Some(content)
}

/// A kernel timer that sends SIGKILL to this process at a given CLOCK_BOOTTIME. It kills a stopped process, too.
struct KillTimer {
    id: libc::timer_t,
    armed: Option<Instant>,
}

impl KillTimer {
    fn new() -> io::Result<Self> {
        // SAFETY: all-zero is a valid sigevent; the pointers live through the call.
        unsafe {
            let mut event: libc::sigevent = mem::zeroed();
            event.sigev_notify = libc::SIGEV_SIGNAL;
            event.sigev_signo = libc::SIGKILL;
            let mut id: libc::timer_t = ptr::null_mut();
            if libc::timer_create(libc::CLOCK_BOOTTIME, &raw mut event, &raw mut id) != 0 {
                return Err(io::Error::last_os_error());
            }
            Ok(Self { id, armed: None })
        }
    }

    fn arm(&mut self, at: Instant) -> io::Result<()> {
        let is_close = |armed: Instant| at.since(armed).max(armed.since(at)) < TIMER_SLACK;
        if !self.armed.is_some_and(is_close) {
            // Zero would disarm the timer. One nanosecond after boot is in the past as well.
            self.set(Duration::from_nanos(at.as_nanos().max(1)))?;
            self.armed = Some(at);
        }
        Ok(())
    }

    fn set(&mut self, since_boot: Duration) -> io::Result<()> {
        let seconds = libc::time_t::try_from(since_boot.as_secs()).unwrap_or(libc::time_t::MAX);
        // SAFETY: the timer is this process's own; all-zero is a valid itimerspec.
        let rc = unsafe {
            let mut when: libc::itimerspec = mem::zeroed();
            when.it_value.tv_sec = seconds;
            when.it_value.tv_nsec = since_boot.subsec_nanos().into();
            libc::timer_settime(self.id, libc::TIMER_ABSTIME, &raw const when, ptr::null_mut())
        };
        if rc == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }
}

/// All signals, blocked and read from a descriptor. Only SIGKILL and SIGSTOP still take effect.
pub struct Signals {
    fd: OwnedFd,
    /// As in the specification, until the agent sets other values.
    pub stop_method: Option<StopMethod>,
    pub stop_timeout: Duration,
    /// Also ends a wait when it can be read. Negative: none.
    pub requests: RawFd,
    pub is_handover_ordered: bool,
}

impl Signals {
    pub fn block_all(spec: &GuardSpec) -> io::Result<Self> {
        // SAFETY: the set is filled before it is used, and nothing else owns the new descriptor.
        unsafe {
            let mut all: libc::sigset_t = mem::zeroed();
            libc::sigfillset(&raw mut all);
            if libc::sigprocmask(libc::SIG_SETMASK, &raw const all, ptr::null_mut()) != 0 {
                return Err(io::Error::last_os_error());
            }
            let fd = libc::signalfd(-1, &raw const all, libc::SFD_NONBLOCK | libc::SFD_CLOEXEC);
            if fd < 0 {
                return Err(io::Error::last_os_error());
            }
            Ok(Self {
                fd: OwnedFd::from_raw_fd(fd),
                stop_method: spec.stop_method,
                stop_timeout: Duration::from_millis(spec.stop_timeout_ms),
                requests: -1,
                is_handover_ordered: false,
            })
        }
    }

    /// Waits for a signal or for output to pass on, but no longer than `max_wait`.
    pub fn wait(&self, output: &Output, max_wait: Duration) {
        let interest = |fd| libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
        let [first, second] = output.interest();
        let mut fds = [interest(self.fd.as_raw_fd()), interest(self.requests), first, second];
        // Rounded up, so that the loop doesn't spin during the last millisecond.
        let ms = i32::try_from(max_wait.as_micros().div_ceil(1_000)).unwrap_or(i32::MAX);
        // SAFETY: four pollfds that live through the call. The result is ignored, because the loop checks everything.
        unsafe { libc::poll(fds.as_mut_ptr(), 4, ms) };
    }

    /// Reads the pending signals. Returns the time-out of the stop, if the guard must stop.
    pub fn stop_asked(&mut self) -> Option<Duration> {
        let (mut terminated, mut ordered) = (false, None::<Duration>);
        for _ in 0..MAX_SIGNALS_A_ROUND {
            let Some(info) = self.next() else { break };
            let timeout = u64::try_from(info.ssi_int).ok().map(Duration::from_millis);
            match info.ssi_signo.cast_signed() {
                libc::SIGTERM => terminated = true,
                _ if info.ssi_code != libc::SI_QUEUE => {}
                sys::STOP_ORDER => {
                    terminated = true;
                    ordered = ordered.into_iter().chain(timeout).min();
                }
                super::handover::ORDER => self.is_handover_ordered = true,
                _ if self.stop_method.is_none() => {}
                sys::SET_STOP_METHOD => {
                    self.stop_method = StopMethod::decode(info.ssi_int).or(self.stop_method)
                }
                sys::SET_STOP_TIMEOUT => self.stop_timeout = timeout.unwrap_or(self.stop_timeout),
                _ => {}
            }
        }
        terminated.then(|| ordered.unwrap_or(self.stop_timeout))
    }

    fn next(&self) -> Option<libc::signalfd_siginfo> {
        const SIZE: usize = mem::size_of::<libc::signalfd_siginfo>();
        // SAFETY: all-zero is a valid signalfd_siginfo, and the kernel writes whole ones.
        unsafe {
            let mut info: libc::signalfd_siginfo = mem::zeroed();
            let got = libc::read(self.fd.as_raw_fd(), (&raw mut info).cast(), SIZE);
            (usize::try_from(got) == Ok(SIZE)).then_some(info)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::DeadlinePage;
    use cluster_core::{ids::BootId, time::Clocks};

    #[test]
    fn a_running_guard_accepts_a_longer_lease_once_the_page_allows_it() {
        let dir = tempfile::tempdir().unwrap();
        let page = DeadlinePage::create_or_open(dir.path(), LeaseEpoch(3), BootId(9)).unwrap();
        let reader = PageReader::open(dir.path(), LeaseEpoch(3)).unwrap();
        let mut lease = Lease::new(LeaseEpoch(3), BootId(9), Duration::from_secs(2));
        let now = Clocks::default();
        for (allowed_s, deadline_s, kill_at_ms) in [(2, 6, 1_900), (8, 7, 6_900), (8, 30, 7_900)] {
            page.allow(Duration::from_secs(allowed_s));
            page.extend(now.after(Duration::from_secs(deadline_s)));
            let content = read_page(&reader, &mut lease);
            let kill_at = Instant::from_millis(kill_at_ms);
            assert_eq!(lease.evaluate(now, content.as_ref()), Verdict::Holds { kill_at });
        }
    }
}

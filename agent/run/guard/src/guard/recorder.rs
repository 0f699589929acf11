//! The recorder: a process that writes a guard's state file and its workload's output to the disk, and holds the
//! instance's lock.
//!
//! While the workload runs, the guard itself has no file on a disk. So a hanging disk can't delay its death at the
//! deadline. The guard sends orders as packets. The recorder answers an order once the state is durable.
//!
//! ```text
//! workload ── pipe ── guard ─┬ output (a pipe) ──┐
//!                            ├ orders, answers ──┤ recorder ── disk
//!                            └ standard error ───┘
//! ```

use super::handover::{self, Descriptors, Fd, Program, Record};
use crate::{
    disk_process,
    logs::{self, Writer},
    page,
    spec::{Confinement, GuardSpec, LogLimits},
    state::{Killed, Lock, Phase, State},
    sys::ProcessId,
};
use cluster_core::{
    ids::LeaseEpoch,
    text::{Text, ToText, catalogue::starts},
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    net::{RecvFlags, SendFlags, recv, send},
    process::Signal,
};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    os::fd::{AsRawFd as _, OwnedFd},
    path::{Path, PathBuf},
    time::Duration,
};

/// The pipe size for output that waits while the disk hangs. More output is dropped and counted. An unprivileged user
/// may have a pipe of this size.
const QUEUED_BYTES: libc::c_int = 1 << 20;
const PACKET_BYTES: usize = 128 << 10;
/// The length of the packet of `Recorder::note_lease`.
const EPOCH_BYTES: usize = 8;
const READ_BYTES: usize = 64 << 10;
/// Reads of output before an order is carried out. They empty a full pipe.
const READS_BEFORE_ORDER: usize = 4 * (QUEUED_BYTES as usize) / READ_BYTES;
/// How often the lease is checked while the guard waits for an answer.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// How often the recorder of an instance without a short lease checks that its directory still exists.
const DIRECTORY_CHECK_EVERY: Duration = Duration::from_secs(2);

/// The fields of a state file that change after the guard has taken its lock.
#[derive(Serialize, Deserialize)]
struct Order {
    init: Option<ProcessId>,
    confinement: Option<Confinement>,
    reaper: Option<ProcessId>,
    phase: Phase,
}

#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum RecordError {
    /// The message of the recorder.
    #[error("{0}")]
    Refused(String),
    #[error("the process that writes its files (holdfast-disk) has ended")]
    Gone,
    LeaseOver,
}

impl ToText for RecordError {
    fn to_text(&self) -> Text {
        match self {
            Self::Refused(value) => value.to_text(),
            Self::LeaseOver => starts::LEASE_EXPIRED_BEFORE_START.text(),
            Self::Gone => self.to_string().into(),
        }
    }
}

/// The guard's connection to its recorder.
pub struct Recorder {
    orders: OwnedFd,
    unanswered: u32,
}

impl Recorder {
    /// Starts the recorder, and returns the pipe for output. The first answer says whether output can be stored. The
    /// lock moves to the recorder, which also writes this process's standard error from now on.
    pub fn start(dir: &Path, state: &State, lock: Lock) -> io::Result<(Self, OwnedFd)> {
        let (orders, orders_end) = disk_process::packets()?;
        let (output_end, output) = disk_process::pipe()?;
        let (stderr_end, stderr) = disk_process::pipe()?;
        // SAFETY: numbers only. If it fails, a smaller pipe works, too.
        unsafe { libc::fcntl(output.as_raw_fd(), libc::F_SETPIPE_SZ, QUEUED_BYTES) };
        let keep = [orders_end.as_raw_fd(), output_end.as_raw_fd(), stderr_end.as_raw_fd(), lock.as_raw_fd()];
        let (dir, state) = (dir.to_owned(), state.clone());
        disk_process::start(&keep, move || {
            let ends = Ends { lock: lock.into(), orders: orders_end, output: output_end, stderr: stderr_end };
            ends.begin(&dir, state);
        })?;
        disk_process::redirect_stderr(&stderr)?;
        Ok((Self { orders, unanswered: 1 }, output))
    }

    /// The connection that a handover has passed on while it was idle.
    pub fn restore(orders: OwnedFd) -> Self {
        Self { orders, unanswered: 0 }
    }

    pub fn link(&self) -> &OwnedFd {
        &self.orders
    }

    pub fn is_idle(&self) -> bool {
        self.unanswered == 0
    }

    /// Orders the recorder to write the state. Doesn't wait for the answer.
    pub fn order(&mut self, state: &State) -> Result<(), RecordError> {
        let State { init, confinement, reaper, phase, .. } = state.clone();
        let order = serde_json::to_vec(&Order { init, confinement, reaper, phase })
            .expect("numbers and text become JSON");
        match send(&self.orders, &order, SendFlags::NOSIGNAL) {
            Ok(_) => {
                self.unanswered += 1;
                Ok(())
            }
            Err(Errno::PIPE | Errno::CONNRESET) => Err(RecordError::Gone),
            Err(e) => Err(RecordError::Refused(format!("cannot pass on the guard's state: {e}"))),
        }
    }

    /// Says which lease the guard watches from now on, so that a kill at its end has the right cause. Nothing is written
    /// or answered: a full disk must not keep a workload from its role.
    pub fn note_lease(&self, epoch: LeaseEpoch) {
        let _only_the_cause =
            send(&self.orders, &epoch.0.to_le_bytes(), SendFlags::NOSIGNAL | SendFlags::DONTWAIT);
    }

    /// The answer to the oldest order, if it has arrived. Never blocks.
    pub fn answer(&mut self) -> Option<Result<(), RecordError>> {
        if self.unanswered == 0 {
            return None;
        }
        let mut buffer = [0; 4_096];
        let (length, _) = match recv(&self.orders, &mut buffer, RecvFlags::DONTWAIT) {
            Err(Errno::WOULDBLOCK | Errno::INTR) => return None,
            Err(_) | Ok((0, _)) => {
                self.unanswered = 0;
                return Some(Err(RecordError::Gone));
            }
            Ok(got) => got,
        };
        self.unanswered -= 1;
        // The answer is either `DONE` or a sentence that says what failed.
        let text = &buffer[..length];
        Some(if text == DONE {
            Ok(())
        } else {
            Err(RecordError::Refused(String::from_utf8_lossy(text).into_owned()))
        })
    }

    /// Waits for the answers to all orders while `may_wait` returns true. Returns the last answer.
    pub fn await_answers(&mut self, mut may_wait: impl FnMut() -> bool) -> Result<(), RecordError> {
        let mut last = Ok(());
        while self.unanswered > 0 {
            if let Some(answer) = self.answer() {
                last = answer;
                continue;
            }
            if !may_wait() {
                return Err(RecordError::LeaseOver);
            }
            wait(&mut [PollFd::new(&self.orders, PollFlags::IN)], Some(CHECK_EVERY));
        }
        last
    }

    /// Waits until the recorder has released the lock.
    pub fn finish(self) {
        let _gone = rustix::net::shutdown(&self.orders, rustix::net::Shutdown::Write);
        let mut buffer = [0; 16];
        while matches!(recv(&self.orders, &mut buffer, RecvFlags::empty()), Ok((1.., _)) | Err(Errno::INTR)) {
        }
    }
}

const DONE: &[u8] = b"+";

fn wait(fds: &mut [PollFd<'_>], patience: Option<Duration>) {
    let timeout =
        patience.map(|p| Timespec { tv_sec: p.as_secs().cast_signed(), tv_nsec: p.subsec_nanos().into() });
    // The result is ignored, because the callers check every descriptor.
    let _ready = poll(fds, timeout.as_ref());
}

/// The recorder's record of a handover.
#[derive(Serialize, Deserialize)]
pub struct Saved {
    state: State,
    epoch: LeaseEpoch,
    lost: Option<Lost>,
    lock: Fd,
    orders: Fd,
    output: Fd,
    stderr: Fd,
}

/// Continues as the recorder after a handover.
pub fn resume(dir: &Path, saved: Saved) {
    let _unnamed = rustix::thread::set_name(disk_process::NAME);
    let Saved { state, epoch, lost, lock, orders, output, stderr } = saved;
    let ends =
        Ends { lock: lock.take(), orders: orders.take(), output: output.take(), stderr: stderr.take() };
    let store = Store { lost, ..Store::new(dir, &state.spec) };
    ends.record(dir, state, epoch, store);
}

/// The recorder's ends of its connections to the guard.
struct Ends {
    /// The first field, so that the lock is released before the guard sees that this process exits.
    lock: OwnedFd,
    orders: OwnedFd,
    output: OwnedFd,
    stderr: OwnedFd,
}

impl Ends {
    fn begin(&self, dir: &Path, state: State) {
        let mut store = Store::new(dir, &state.spec);
        match store.writer() {
            Ok(writer) => {
                // Output without its mark is better than none.
                let _ = writer.begin(state.spec.origin);
                self.answer(DONE);
            }
            Err(e) => self.answer(format!("cannot store output in {}: {e}", store.slot.display()).as_bytes()),
        }
        let epoch = state.spec.epoch;
        self.record(dir, state, epoch, store);
    }

    /// Returns only if this process keeps its program.
    fn hand_over(&self, program: &Program, state: &State, epoch: LeaseEpoch, store: &Store) {
        let mut fds = Descriptors::default();
        let saved = Saved {
            state: state.clone(),
            epoch,
            lost: store.lost.clone(),
            lock: fds.pass(&self.lock),
            orders: fds.pass(&self.orders),
            output: fds.pass(&self.output),
            stderr: fds.pass(&self.stderr),
        };
        let Err(error) = program.execute(&Record::Recorder(Box::new(saved)), fds);
        handover::report("recorder", &error);
    }

    /// Writes the guard's state and output until the guard has ended.
    fn record(&self, dir: &Path, mut state: State, mut epoch: LeaseEpoch, mut store: Store) {
        // Without its directory, no agent can find the instance any more. The keeper ends then, and a short lease with it.
        let outlives_keeper = !state.spec.epoch.is_short();
        let mut packet = vec![0; PACKET_BYTES];
        let mut buffer = vec![0; READ_BYTES];
        let (mut output_open, mut stderr_open) = (true, true);
        loop {
            let mut fds = vec![PollFd::new(&self.orders, PollFlags::IN)];
            fds.extend(output_open.then(|| PollFd::new(&self.output, PollFlags::IN)));
            fds.extend(stderr_open.then(|| PollFd::new(&self.stderr, PollFlags::IN)));
            wait(&mut fds, outlives_keeper.then_some(DIRECTORY_CHECK_EVERY));
            if outlives_keeper && fs::metadata(dir).is_err_and(|e| e.kind() == io::ErrorKind::NotFound) {
                stop_guard(&state);
            }
            let ready = |fd: &OwnedFd| {
                let mut entry = [PollFd::new(fd, PollFlags::IN)];
                poll(&mut entry, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).is_ok_and(|count| count > 0)
            };
            let order = match recv(&self.orders, &mut packet[..], RecvFlags::DONTWAIT) {
                Err(Errno::WOULDBLOCK | Errno::INTR) => None,
                Err(_) | Ok((0, _)) => Some(None),
                Ok((length, _)) => Some(Some(length)),
            };
            // Output that the guard passed on before its order is stored first, so that it is complete once the end is
            // recorded.
            while stderr_open && ready(&self.stderr) {
                stderr_open = disk_process::copy_stderr(&self.stderr);
            }
            // The number of reads is bounded, because the workload may still run and write.
            let reads = if order.is_some() { READS_BEFORE_ORDER } else { 1 };
            for _ in 0..reads {
                if output_open && ready(&self.output) {
                    output_open = store.take(&self.output, &mut buffer);
                }
            }
            match order {
                None => {}
                Some(None) => return note_kill(dir, state, epoch),
                // An `Order` is longer.
                Some(Some(EPOCH_BYTES)) => {
                    epoch =
                        packet.first_chunk().map_or(epoch, |bytes| LeaseEpoch(u64::from_le_bytes(*bytes)));
                }
                Some(Some(length)) => match serde_json::from_slice::<Order>(&packet[..length]) {
                    Ok(order) => {
                        (state.init, state.confinement, state.phase) =
                            (order.init, order.confinement, order.phase);
                        state.reaper = order.reaper;
                        match state.write(dir) {
                            Ok(()) => self.answer(DONE),
                            Err(e) => self.answer(e.to_string().as_bytes()),
                        }
                    }
                    Err(e) => match Program::from_order(&packet[..length]) {
                        Some(program) => self.hand_over(&program, &state, epoch, &store),
                        None => self.answer(format!("the guard's order is damaged: {e}").as_bytes()),
                    },
                },
            }
        }
    }

    fn answer(&self, text: &[u8]) {
        // If this fails, the guard has ended and needs no answer.
        let _gone = send(&self.orders, text, SendFlags::NOSIGNAL);
    }
}

fn stop_guard(state: &State) {
    if let Some(Ok(Some(guard))) = state.guard.map(|guard| guard.open()) {
        let _gone = guard.signal(Signal::TERM);
    }
}

/// Notes when the guard was killed, unless it recorded its end, or had started nothing.
fn note_kill(dir: &Path, mut state: State, epoch: LeaseEpoch) {
    if matches!(state.phase, Phase::Ended { .. }) || state.confinement.is_none() {
        return;
    }
    let lease_over = page::explains_kill(dir, epoch);
    state.killed = Some(Killed { at: holdfast_common::clock::wall(), lease_over });
    // Without the note, the agent takes the time at which it finds out.
    let _ = state.write(dir);
}

fn read(from: &OwnedFd, buffer: &mut [u8]) -> Option<usize> {
    match rustix::io::read(from, buffer) {
        Ok(0) => None,
        Ok(bytes) => Some(bytes),
        Err(_) => Some(0),
    }
}

/// Stores the slot's output on the disk.
struct Store {
    dir: PathBuf,
    slot: PathBuf,
    limits: LogLimits,
    /// `None` until it could be opened.
    writer: Option<Writer>,
    lost: Option<Lost>,
}

/// Output that couldn't be stored since the last successful write.
#[derive(Clone, Serialize, Deserialize)]
struct Lost {
    bytes: u64,
    why: String,
}

impl Store {
    fn new(dir: &Path, spec: &GuardSpec) -> Self {
        Self {
            dir: dir.to_owned(),
            slot: logs::slot_dir(dir, &spec.workload, spec.index),
            limits: spec.logs,
            writer: None,
            lost: None,
        }
    }

    fn writer(&mut self) -> io::Result<&mut Writer> {
        let writer = match self.writer.take() {
            Some(writer) => writer,
            // Opening would create a removed directory again, and so hide that the instance must stop.
            None if !self.dir.exists() => return Err(io::ErrorKind::NotFound.into()),
            None => Writer::open(&self.slot, self.limits)?,
        };
        Ok(self.writer.insert(writer))
    }

    /// Reads once and stores the result. Returns false at the end of the output.
    fn take(&mut self, output: &OwnedFd, buffer: &mut [u8]) -> bool {
        let Some(bytes) = read(output, buffer) else { return false };
        let before = self.lost.as_ref().map_or(0, |lost| lost.bytes);
        let failure = self.write(&buffer[..bytes]).err();
        self.lost = failure.map(|why| Lost { bytes: before + bytes as u64, why: why.to_string() });
        true
    }

    fn write(&mut self, output: &[u8]) -> io::Result<()> {
        if let Some(Lost { bytes, why }) = &self.lost {
            let notice = format!("\n[holdfast: {bytes} bytes of output lost: {why}]\n");
            self.writer()?.write(notice.as_bytes())?;
        }
        self.writer()?.write(output)
    }
}

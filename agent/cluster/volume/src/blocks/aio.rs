//! Asynchronous direct I/O of Linux (io_submit(2)). Unlike io_uring, hardened hosts and containers permit it.

use crate::buffer::{Blocks, Buffer};
use holdfast_common::kernel::checked;
use rustix::event::{EventfdFlags, PollFd, PollFlags, eventfd, poll};
use std::{
    collections::BTreeMap,
    fs::File,
    io,
    os::fd::{AsRawFd as _, OwnedFd},
    time::Instant,
};

/// The most operations that run at a time.
pub const DEPTH: usize = 128;
const READ: u16 = 0;
const WRITE: u16 = 1;
const DATA_SYNC: u16 = 3;
const SIGNALS_EVENTFD: u32 = 1;

/// `struct iocb`.
#[repr(C)]
#[derive(Default)]
struct Request {
    id: u64,
    key_and_rw_flags: u64,
    opcode: u16,
    priority: i16,
    file: u32,
    buffer: u64,
    length: u64,
    offset: u64,
    reserved: u64,
    flags: u32,
    eventfd: u32,
}

/// `struct io_event`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Completion {
    id: u64,
    request: u64,
    result: i64,
    unused: i64,
}

pub enum Transfer {
    Read(Buffer),
    Write(Blocks),
    Sync,
}

struct Running<T> {
    purpose: T,
    /// The kernel uses its memory until the completion.
    transfer: Transfer,
    length: usize,
    since: Instant,
}

/// `T` says what an operation is for.
pub struct Aio<T> {
    context: libc::c_ulong,
    /// Readable when operations have completed.
    pub signal: OwnedFd,
    running: BTreeMap<u64, Running<T>>,
    next_id: u64,
}

impl<T> Aio<T> {
    pub fn new() -> io::Result<Self> {
        let signal = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let mut context: libc::c_ulong = 0;
        // SAFETY: the pointer lives through the call.
        checked(unsafe { libc::syscall(libc::SYS_io_setup, DEPTH, &raw mut context) })?;
        Ok(Self { context, signal, running: BTreeMap::new(), next_id: 0 })
    }

    pub fn running(&self) -> usize {
        self.running.len()
    }

    pub fn oldest_start(&self) -> Option<Instant> {
        self.running.values().next().map(|running| running.since)
    }

    pub fn submit(&mut self, file: &File, offset: u64, mut transfer: Transfer, purpose: T) -> io::Result<()> {
        let (opcode, buffer, length) = match &mut transfer {
            Transfer::Read(buffer) => (READ, buffer.as_mut_ptr() as u64, buffer.len()),
            Transfer::Write(data) => (WRITE, data.as_ref().as_ptr() as u64, data.as_ref().len()),
            Transfer::Sync => (DATA_SYNC, 0, 0),
        };
        self.next_id += 1;
        let mut request = Request {
            id: self.next_id,
            opcode,
            file: file.as_raw_fd().cast_unsigned(),
            buffer,
            length: length as u64,
            offset,
            flags: SIGNALS_EVENTFD,
            eventfd: self.signal.as_raw_fd().cast_unsigned(),
            ..Request::default()
        };
        let requests = [&raw mut request];
        // SAFETY: the kernel copies the request. `running` keeps the buffer until its completion, or until `drop` has waited.
        checked(unsafe {
            libc::syscall(libc::SYS_io_submit, self.context, requests.len(), requests.as_ptr())
        })?;
        self.running.insert(self.next_id, Running { purpose, transfer, length, since: Instant::now() });
        Ok(())
    }

    /// Waits for all operations, or for the first error.
    pub fn finish_all(&mut self) -> io::Result<Vec<(T, Transfer)>> {
        let mut finished = Vec::new();
        while self.running() > 0 {
            rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&self.signal, PollFlags::IN)], None))?;
            for (purpose, result) in self.completed()? {
                finished.push((purpose, result?));
            }
        }
        Ok(finished)
    }

    /// The operations that have completed. Doesn't wait.
    pub fn completed(&mut self) -> io::Result<Vec<(T, io::Result<Transfer>)>> {
        let _not_signalled = rustix::io::read(&self.signal, &mut [0; 8]);
        let mut completions = [Completion::default(); DEPTH];
        let at_once = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the array has `DEPTH` entries, and both pointers live through the call.
        let count = match checked(unsafe {
            libc::syscall(
                libc::SYS_io_getevents,
                self.context,
                0_usize,
                DEPTH,
                completions.as_mut_ptr(),
                &raw const at_once,
            )
        }) {
            // The kernel reports a signal or a freeze only if nothing has completed.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            other => other?,
        };
        let finish = |completion: &Completion| {
            let running = self.running.remove(&completion.id).expect("each operation completes once");
            let result = match completion.result {
                errno @ ..0 => Err(io::Error::from_raw_os_error(-errno as i32)),
                length if length as usize != running.length => Err(io::ErrorKind::UnexpectedEof.into()),
                _ => Ok(running.transfer),
            };
            (running.purpose, result)
        };
        Ok(completions[..count as usize].iter().map(finish).collect())
    }
}

impl<T> Drop for Aio<T> {
    fn drop(&mut self) {
        // SAFETY: numbers only. It returns once no operation uses a buffer any more.
        unsafe { libc::syscall(libc::SYS_io_destroy, self.context) };
    }
}

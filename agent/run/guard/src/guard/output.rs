//! Passes the output of the workload and of the steps around it on to the recorder. Standard output and standard error
//! share a pipe. The steps have another one than the workload, so that messages can quote them.
//!
//! Output never delays the guard's check of the lease: while the workload runs, nothing here blocks, and each round is
//! bounded. If the recorder takes nothing, the workload's pipe fills up, as with any slow reader. After `HOLD_BACK` the
//! disk counts as hanging. Output is then dropped and counted, so that the workload can continue.

use super::{
    fork,
    handover::{Descriptors, Fd},
    last_words::Tail,
};
use cluster_core::time::Instant;
use serde::{Deserialize, Serialize};
use std::{
    io, mem,
    ops::Range,
    os::fd::{AsRawFd, OwnedFd, RawFd},
    time::Duration,
};

const READ_BYTES: usize = 64 << 10;
/// Reads in one round. The lease is checked between rounds.
const MAX_READS_A_ROUND: u32 = 16;
/// How long a recorder that takes nothing may block the workload's output.
const HOLD_BACK: Duration = Duration::from_millis(500);

/// A pipe that processes of the instance write to.
struct Source {
    /// `None` once every writer is gone.
    read_end: Option<OwnedFd>,
    tail: Tail,
    /// Whether the last round of `drain` read everything.
    is_empty: bool,
}

impl Source {
    /// Also returns the writing end. Only the reading end is non-blocking.
    fn new() -> io::Result<(Self, OwnedFd)> {
        let (read_end, write_end) = fork::pipe()?;
        // SAFETY: a system call on numbers.
        if unsafe { libc::fcntl(read_end.as_raw_fd(), libc::F_SETFL, libc::O_NONBLOCK) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok((Self { read_end: Some(read_end), tail: Tail::default(), is_empty: true }, write_end))
    }

    /// Reads once into the buffer. Returns how many bytes it has read.
    fn read(&mut self, buffer: &mut [u8]) -> usize {
        let Some(fd) = &self.read_end else { return 0 };
        // SAFETY: the buffer has that length.
        let got = unsafe { libc::read(fd.as_raw_fd(), buffer.as_mut_ptr().cast(), buffer.len()) };
        if got == 0 {
            self.read_end = None;
        }
        let bytes = usize::try_from(got).unwrap_or(0);
        self.is_empty = bytes == 0;
        self.tail.push(&buffer[..bytes]);
        bytes
    }

    fn interest(&self) -> libc::pollfd {
        let fd = self.read_end.as_ref().map_or(-1, AsRawFd::as_raw_fd);
        libc::pollfd { fd, events: libc::POLLIN, revents: 0 }
    }
}

pub struct Output {
    workload: Source,
    steps: Source,
    write_end: Option<OwnedFd>,
    /// Stays open, because each step needs it.
    steps_write_end: OwnedFd,
    /// The pipe to the recorder.
    sink: OwnedFd,
    /// Lines of the guard itself that weren't passed on yet.
    notices: String,
    buffer: Vec<u8>,
    /// The part of `buffer` that hasn't been passed on yet.
    held: Range<usize>,
    /// Since when the sink has taken nothing, on CLOCK_BOOTTIME.
    full_since: Option<Instant>,
    /// Bytes that were dropped since the recorder last took output.
    dropped: u64,
}

/// `Output` in the record of a handover, during which no step runs.
#[derive(Serialize, Deserialize)]
pub struct Saved {
    workload: Option<Fd>,
    steps: Option<Fd>,
    steps_write_end: Fd,
    sink: Fd,
    tail: Vec<u8>,
    held: Vec<u8>,
    notices: String,
    dropped: u64,
}

impl Output {
    pub fn new(sink: OwnedFd) -> io::Result<Self> {
        let (workload, write_end) = Source::new()?;
        let (steps, steps_write_end) = Source::new()?;
        Ok(Self {
            workload,
            steps,
            write_end: Some(write_end),
            steps_write_end,
            sink,
            notices: String::new(),
            buffer: vec![0; READ_BYTES],
            held: 0..0,
            full_since: None,
            dropped: 0,
        })
    }

    pub fn save(&self, fds: &mut Descriptors) -> Saved {
        Saved {
            workload: self.workload.read_end.as_ref().map(|fd| fds.pass(fd)),
            steps: self.steps.read_end.as_ref().map(|fd| fds.pass(fd)),
            steps_write_end: fds.pass(&self.steps_write_end),
            sink: fds.pass(&self.sink),
            tail: self.workload.tail.bytes().to_vec(),
            held: self.buffer[self.held.clone()].to_vec(),
            notices: self.notices.clone(),
            dropped: self.dropped,
        }
    }

    pub fn restore(saved: Saved) -> Self {
        let source =
            |fd: Option<Fd>| Source { read_end: fd.map(Fd::take), tail: Tail::default(), is_empty: true };
        let mut workload = source(saved.workload);
        workload.tail.push(&saved.tail);
        let mut buffer = saved.held;
        let held = 0..buffer.len();
        buffer.resize(buffer.len().max(READ_BYTES), 0);
        Self {
            workload,
            steps: source(saved.steps),
            write_end: None,
            steps_write_end: saved.steps_write_end.take(),
            sink: saved.sink.take(),
            notices: saved.notices,
            buffer,
            held,
            full_since: None,
            dropped: saved.dropped,
        }
    }

    /// Leaves these texts out of all quotations. The output itself isn't changed.
    pub fn hide(&mut self, secrets: &[String]) {
        self.workload.tail.hide(secrets);
        self.steps.tail.hide(secrets);
    }

    /// The end that the workload writes to. Must be called before `close_write_end`.
    pub fn write_fd(&self) -> RawFd {
        self.write_end.as_ref().expect("the workload is started once").as_raw_fd()
    }

    pub fn close_write_end(&mut self) {
        self.write_end = None;
    }

    /// The end that the next step writes to. `step_output` returns only output of this step.
    pub fn begin_step(&mut self) -> RawFd {
        self.steps.tail.clear();
        self.steps_write_end.as_raw_fd()
    }

    /// What was read since `begin_step`, and whether the last `drain` read all of it.
    pub fn step_output(&self) -> (&Tail, bool) {
        (&self.steps.tail, self.steps.is_empty)
    }

    pub fn workload_output(&self) -> &Tail {
        &self.workload.tail
    }

    /// Adds a line of the guard to the output.
    pub fn write_notice(&mut self, text: &str) {
        self.notices.push_str(&format!("[holdfast: {text}]\n"));
    }

    /// What to poll for: room in the sink while output is held, otherwise more output. poll(2) ignores −1.
    pub fn interest(&self) -> [libc::pollfd; 2] {
        if self.held.is_empty() {
            [self.workload.interest(), self.steps.interest()]
        } else {
            let ignored = libc::pollfd { fd: -1, events: 0, revents: 0 };
            [libc::pollfd { fd: self.sink.as_raw_fd(), events: libc::POLLOUT, revents: 0 }, ignored]
        }
    }

    /// Passes on the available output, at most one round of it.
    pub fn drain(&mut self) {
        self.steps.is_empty = false;
        for round in 0..MAX_READS_A_ROUND {
            if !self.pass_on() {
                return;
            }
            if !self.notices.is_empty() {
                self.buffer = mem::take(&mut self.notices).into_bytes();
                self.held = 0..self.buffer.len();
                self.buffer.resize(self.buffer.len().max(READ_BYTES), 0);
                continue;
            }
            // They take turns, so that none of them can keep the other one waiting.
            let mut sources = [&mut self.steps, &mut self.workload];
            sources.rotate_left(round as usize % 2);
            let mut bytes = sources.into_iter().map(|source| source.read(&mut self.buffer));
            self.held = 0..bytes.find(|&bytes| bytes > 0).unwrap_or(0);
            if self.held.is_empty() {
                return;
            }
        }
        self.pass_on();
    }

    /// Passes on the rest of the output once the process tree has ended. May wait for the recorder, because nothing is
    /// left that must end in time.
    pub fn finish(&mut self) {
        // SAFETY: numbers only. If it fails, output that finds no room is dropped.
        unsafe { libc::fcntl(self.sink.as_raw_fd(), libc::F_SETFL, 0) };
        self.drain();
        self.write_loss_notice();
    }

    /// Passes on the held output. Returns false if some of it is still held.
    fn pass_on(&mut self) -> bool {
        while !self.held.is_empty() {
            if self.write_loss_notice() {
                let put = self.put(&self.buffer[self.held.clone()]);
                if put > 0 {
                    self.full_since = None;
                    self.held.start += put;
                    continue;
                }
                let now = holdfast_common::clock::now().boot;
                if now.since(*self.full_since.get_or_insert(now)) < HOLD_BACK {
                    return false;
                }
            }
            self.dropped += self.held.len() as u64;
            self.held = 0..0;
        }
        true
    }

    /// Writes a notice about dropped output, if there is any. Returns false if there was no room for the notice.
    fn write_loss_notice(&mut self) -> bool {
        if self.dropped > 0 {
            let notice =
                format!("\n[holdfast: {} bytes of output lost: the disk didn't answer]\n", self.dropped);
            // A text this short is written as a whole or not at all.
            if self.put(notice.as_bytes()) == 0 {
                return false;
            }
            self.dropped = 0;
        }
        true
    }

    fn put(&self, bytes: &[u8]) -> usize {
        // SAFETY: the buffer has that length.
        let put = unsafe { libc::write(self.sink.as_raw_fd(), bytes.as_ptr().cast(), bytes.len()) };
        usize::try_from(put).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk_process::pipe;
    use std::{fs::File, io::Read as _, io::Write as _};

    #[test]
    fn without_a_reader_output_is_held_then_dropped_and_counted() {
        let (reader, sink) = pipe().unwrap();
        let mut output = Output::new(sink).unwrap();
        let mut workload = File::from(output.write_end.take().unwrap());
        let mut written = 0;
        let began = std::time::Instant::now();
        // More than all pipes hold, so the loop ends only if output is dropped.
        while written < 1 << 20 {
            workload.write_all(&[b'x'; 4_096]).unwrap();
            written += 4_096;
            output.drain();
            while !output.held.is_empty() {
                std::thread::sleep(Duration::from_millis(5));
                output.drain();
            }
        }
        assert!(began.elapsed() >= HOLD_BACK, "nothing was held back");
        drop(workload);
        let dropped = output.dropped;
        assert!(dropped > 0 && output.held.is_empty());
        let read = std::thread::spawn(move || {
            let mut text = Vec::new();
            File::from(reader).read_to_end(&mut text).unwrap();
            text
        });
        output.finish();
        drop(output);
        let text = String::from_utf8(read.join().unwrap()).unwrap();
        let kept = text.matches('x').count();
        assert_eq!(kept as u64 + dropped, written);
        assert!(
            text.ends_with(&format!("[holdfast: {dropped} bytes of output lost: the disk didn't answer]\n"))
        );
    }
}

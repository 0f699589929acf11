//! Follows the kernel's messages in `/dev/kmsg`.
//!
//! A message is a line such as `6,339,5140900,-;NET: Registered PF_INET`: the facility and level, a sequence number,
//! the time in microseconds since the boot, and flags. Lines that begin with a space have details of the message
//! before.

use crate::Roots;
use rustix::fs::{Mode, OFlags, SeekFrom};
use std::{
    io::{self, ErrorKind, Read as _},
    path::PathBuf,
    time::Duration,
};

/// The most messages of one reading. The next one continues after them.
const RECORDS_MAX: usize = 1_000;
/// More than the longest message. The kernel refuses to fill a smaller buffer.
const BUFFER: usize = 16 * 1024;
/// A longer line is cut off. The kernel has none.
const LINE_MAX: usize = 64 * 1024;

/// Why the kernel's messages can't be followed.
#[derive(Debug, thiserror::Error)]
#[error("can't read the kernel's messages from {}: {source}; run the agent as root, on the host", path.display())]
pub struct LogError {
    path: PathBuf,
    source: io::Error,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Emergency,
    Alert,
    Critical,
    Error,
    Warning,
    Notice,
    Info,
    Debug,
}

impl Level {
    const ALL: [Self; 8] = [
        Self::Emergency,
        Self::Alert,
        Self::Critical,
        Self::Error,
        Self::Warning,
        Self::Notice,
        Self::Info,
        Self::Debug,
    ];
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The time since the boot, as in `dmesg`.
    pub at: Duration,
    pub level: Level,
    /// Whether the kernel wrote it. Programs such as systemd write there too.
    pub is_kernel: bool,
    pub text: String,
}

/// The messages of one reading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records {
    pub records: Vec<Record>,
    /// How many messages were overwritten before they could be read.
    pub lost: u64,
}

/// The time since the boot, by the clock of the kernel's messages.
#[must_use]
pub fn kernel_time() -> Duration {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    Duration::try_from(now).unwrap_or_default()
}

/// A loop device is no disk of the host. That of a volume fails on purpose when its service moves away, and a real disk
/// below it has messages of its own.
fn names_loop_device(text: &str) -> bool {
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric());
    words.any(|word| word.strip_prefix("loop").is_some_and(|number| number.parse::<u32>().is_ok()))
}

/// A place in the kernel's messages.
pub struct KernelLog {
    file: std::fs::File,
    /// The beginning of a line whose end wasn't read yet.
    partial: Vec<u8>,
    buffer: Vec<u8>,
    /// Older messages are skipped.
    since: Duration,
    next_sequence: Option<u64>,
}

impl KernelLog {
    /// Starts with the messages of the time `back` before now. With zero, it starts with those to come.
    pub fn open(roots: &Roots, back: Duration) -> Result<Self, LogError> {
        let failed = |source| LogError { path: roots.kmsg.clone(), source };
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = rustix::fs::open(&roots.kmsg, flags, Mode::empty()).map_err(|e| failed(e.into()))?;
        if back.is_zero() {
            match rustix::fs::seek(&file, SeekFrom::End(0)) {
                // A pipe has no end.
                Ok(_) | Err(rustix::io::Errno::SPIPE) => {}
                Err(e) => return Err(failed(e.into())),
            }
        }
        let since = if back.is_zero() { Duration::ZERO } else { kernel_time().saturating_sub(back) };
        Ok(Self {
            file: file.into(),
            partial: Vec::new(),
            buffer: vec![0; BUFFER],
            since,
            next_sequence: None,
        })
    }

    /// The messages since the last reading. It never waits for one.
    pub fn read(&mut self) -> Records {
        let mut records = Records::default();
        while records.records.len() < RECORDS_MAX {
            match self.file.read(&mut self.buffer) {
                Ok(0) => break,
                Ok(length) => self.take(length, &mut records),
                // Messages were overwritten. The next reading continues with the oldest one that is left.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => self.partial.clear(),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => break,
            }
        }
        records
    }

    /// Adds the messages whose ends are in the first `length` bytes of the buffer.
    fn take(&mut self, length: usize, records: &mut Records) {
        for part in self.buffer[..length].split_inclusive(|b| *b == b'\n') {
            let room = LINE_MAX.saturating_sub(self.partial.len());
            self.partial.extend(part.iter().take(room));
            if part.ends_with(b"\n") {
                let line = self.partial.strip_suffix(b"\n").unwrap_or(&self.partial);
                if let Some(message) = Message::parse(line) {
                    let expected = self.next_sequence.replace(message.sequence.saturating_add(1));
                    let missed = expected.map_or(0, |expected| message.sequence.saturating_sub(expected));
                    records.lost = records.lost.saturating_add(missed);
                    if message.record.at >= self.since && !names_loop_device(&message.record.text) {
                        records.add(message);
                    }
                }
                self.partial.clear();
            }
        }
    }
}

impl Records {
    fn add(&mut self, message: Message) {
        match self.records.last_mut() {
            Some(last) if message.continues => last.text.push_str(&message.record.text),
            _ => self.records.push(message.record),
        }
    }
}

struct Message {
    sequence: u64,
    /// Whether it is the rest of the line before it. Only old kernels write lines in parts.
    continues: bool,
    record: Record,
}

impl Message {
    fn parse(line: &[u8]) -> Option<Self> {
        let end = line.iter().position(|b| *b == b';')?;
        let mut fields = std::str::from_utf8(&line[..end]).ok()?.split(',');
        let priority = fields.next()?.parse::<u32>().ok()?;
        let sequence = fields.next()?.parse().ok()?;
        let at = Duration::from_micros(fields.next()?.parse().ok()?);
        let level = Level::ALL[(priority & 7) as usize];
        let record = Record { at, level, is_kernel: priority >> 3 == 0, text: unescape(&line[end + 1..]) };
        Some(Self { sequence, continues: fields.next() == Some("+"), record })
    }
}

/// Decodes `\xNN`. Control characters other than line ends and tabs stay encoded, so that the text can be printed.
fn unescape(text: &[u8]) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((first, tail)) = rest.split_first() {
        let digits = tail.strip_prefix(b"x").and_then(|tail| tail.get(..2)).filter(|_| *first == b'\\');
        let code = digits.and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok());
        match code.filter(|code| !code.is_ascii_control() || b"\n\t".contains(code)) {
            Some(code) => {
                bytes.push(code);
                rest = &tail[3..];
            }
            None => {
                bytes.push(*first);
                rest = tail;
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
#[path = "kernel_log_tests.rs"]
mod tests;

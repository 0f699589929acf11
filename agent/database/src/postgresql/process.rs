//! A program of PostgreSQL that runs beside this process. Its messages go to the instance's output, and the last ones
//! that matter are remembered.

use crate::engine::Fallible;
use std::{
    io::{BufReader, Read as _, Write as _},
    process::{Child, ChildStderr, Command, ExitStatus, Stdio},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

const END_CHECK_EVERY: Duration = Duration::from_millis(2);
/// How long the last messages are waited for. Another process may keep the pipe open.
const READ_WITHIN: Duration = Duration::from_millis(100);
/// Longer lines are passed on in parts.
const LINE_BYTES: usize = 8 << 10;

#[derive(Clone, Default)]
pub struct Heard {
    /// The last message that ended something.
    pub error: String,
    /// The last message about receiving records, unless they have come since.
    pub stream_error: String,
    pub percent: u32,
    /// When a standby had replayed enough to let clients in, unless it has done that.
    pub consistent_at: Option<Instant>,
    pub last: String,
}

impl Heard {
    /// Returns whether the line is for people.
    fn note(&mut self, line: &str) -> bool {
        if let Some((_, rest)) = line.split_once(" kB (")
            && let Some(percent) = rest.split_once("%)").and_then(|(percent, _)| percent.parse().ok())
        {
            self.percent = percent;
            return false;
        }
        // This process asks until a server that starts answers.
        if line.contains("FATAL:  the database system is ")
            || line.contains("Consistent recovery state has not been yet reached")
        {
            return false;
        }
        if line.contains("LOG:  consistent recovery state reached") {
            self.consistent_at = Some(Instant::now());
        } else if line.contains("LOG:  database system is ready to accept") {
            self.consistent_at = None;
        }
        let text = ["FATAL:  ", "PANIC:  ", ": error: ", ": fatal: "]
            .iter()
            .find_map(|sign| Some(line.split_once(sign)?.1));
        let text = text.or_else(|| line.find("was terminated by signal").map(|at| &line[at..]));
        let is_of_stream = |text: &str| {
            [
                "could not connect to the primary",
                "could not receive data from WAL",
                "could not start WAL",
                "streaming replication receiver",
            ]
            .iter()
            .any(|start| text.starts_with(start))
        };
        match text {
            Some(text) if is_of_stream(text) => text.clone_into(&mut self.stream_error),
            Some(text) if !text.starts_with("terminating ") => text.clone_into(&mut self.error),
            _ => {}
        }
        line.clone_into(&mut self.last);
        true
    }
}

pub struct End {
    pub status: ExitStatus,
    pub heard: Heard,
}

impl End {
    /// Follows the name of the program.
    pub fn describe(&self) -> String {
        match self.heard.error.as_str() {
            "" => format!("has ended with {}", self.status),
            error => format!("has ended with {}; its last error: {error}", self.status),
        }
    }
}

/// Is killed when it is dropped.
pub struct Process {
    child: Child,
    heard: Arc<Mutex<Heard>>,
    reader: JoinHandle<()>,
}

impl Process {
    /// Must be called by the main thread, as the program ends with the thread that started it.
    pub fn start(mut command: Command) -> Fallible<Self> {
        let started = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
        let mut child = started
            .map_err(|error| format!("{} can't be started: {error}", command.get_program().display()))?;
        let (heard, messages) = (Arc::<Mutex<Heard>>::default(), child.stderr.take().expect("it is piped"));
        let shared = heard.clone();
        Ok(Self { child, heard, reader: thread::spawn(move || pass_on(messages, &shared)) })
    }

    pub fn heard(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn signal(&self, signal: libc::c_int) {
        // SAFETY: numbers only. Callers drop a process whose end they have seen, so its id isn't reused.
        unsafe { libc::kill(self.child.id().cast_signed(), signal) };
    }

    pub fn end(&mut self) -> Option<End> {
        let (status, began) = (self.child.try_wait().ok()??, Instant::now());
        while !self.reader.is_finished() && began.elapsed() < READ_WITHIN {
            thread::sleep(END_CHECK_EVERY);
        }
        Some(End { status, heard: self.heard().clone() })
    }

    pub fn wait(mut self) -> End {
        loop {
            match self.end() {
                Some(end) => return end,
                None => thread::sleep(END_CHECK_EVERY),
            }
        }
    }

    /// Returns once the server has ended, which it does after all of its processes.
    pub fn stop(mut self, within: Duration) {
        let began = Instant::now();
        self.signal(libc::SIGINT);
        while began.elapsed() < within {
            if self.end().is_some() {
                return;
            }
            thread::sleep(END_CHECK_EVERY);
        }
        self.signal(libc::SIGQUIT);
        self.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            // SAFETY: numbers only. It leads its group, and isn't reaped yet.
            unsafe { libc::kill(-self.child.id().cast_signed(), libc::SIGKILL) };
            let _ended = self.child.wait();
        }
    }
}

fn pass_on(messages: ChildStderr, heard: &Mutex<Heard>) {
    let mut line = Vec::new();
    for byte in BufReader::new(messages).bytes().map_while(Result::ok) {
        line.push(if byte == b'\r' { b'\n' } else { byte });
        if line.ends_with(b"\n") || line.len() >= LINE_BYTES {
            let text = String::from_utf8_lossy(&line);
            if heard.lock().unwrap_or_else(PoisonError::into_inner).note(text.trim_end()) {
                let _lost = std::io::stderr().write_all(&line);
            }
            line.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_and_errors_are_told_apart() {
        let mut heard = Heard::default();
        assert!(!heard.note("  9120/30511 kB (29%), 0/1 tablespace"));
        assert!(heard.note("[7] FATAL:  could not connect to the primary server: no route"));
        assert!(heard.note("[8] PANIC:  could not write to file: No space left on device"));
        assert!(heard.note("[9] FATAL:  terminating connection due to administrator command"));
        assert_eq!(
            (heard.percent, heard.error.as_str()),
            (29, "could not write to file: No space left on device")
        );
        assert!(heard.stream_error.ends_with("no route"));
    }
}

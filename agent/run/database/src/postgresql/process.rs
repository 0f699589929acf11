//! A program of PostgreSQL that runs beside this process.
//!
//! Clients can put any text into a server's log, and its administrator chooses the format. So the log is passed on and
//! quoted, but never interpreted.

use super::{
    error::{Error, Exit, Result},
    process_tree,
};
use std::{
    collections::VecDeque,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    path::Path,
    process::{Child, ChildStderr, ChildStdout, Command, Stdio},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

const EXIT_CHECK_EVERY: Duration = Duration::from_millis(2);
/// How long the last messages are waited for. Another process may keep the pipe open.
const READ_WITHIN: Duration = Duration::from_millis(100);
/// PostgreSQL kills its own processes 5 s after an immediate shutdown has begun.
const QUITS_WITHIN: Duration = Duration::from_secs(7);
/// Longer lines are passed on in parts.
const LINE_BYTES: u64 = 8 << 10;
const QUOTED_LINES: usize = 3;

/// What becomes of a program's messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Messages {
    /// Each line goes to the output of the instance.
    Logged,
    /// The same, except for the progress that `pg_basebackup` prints each second.
    WithProgress,
    OnlyQuoted,
    /// The same, without the hints that pgBackRest prints after the cause.
    WithoutHints,
}

#[derive(Default)]
struct Heard {
    last_lines: VecDeque<String>,
    percent: u32,
}

/// Is killed when it is dropped.
pub struct Process {
    program: String,
    child: Child,
    heard: Arc<Mutex<Heard>>,
    reader: JoinHandle<()>,
}

fn name_of(command: &Command) -> String {
    Path::new(command.get_program()).file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Runs a program that must succeed, and returns its output.
pub fn output(command: &mut Command) -> Result<String> {
    let done = holdfast_common::children::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()))
        .and_then(|(child, _awaited)| child.wait_with_output())
        .map_err(|error| Error::NotStarted(command.get_program().into(), error))?;
    let last_lines = String::from_utf8_lossy(&done.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    Exit { program: name_of(command), status: done.status, last_lines }.into_result()?;
    Ok(String::from_utf8_lossy(&done.stdout).trim().to_owned())
}

impl Process {
    /// The program is killed when the calling thread exits.
    pub fn start(command: &mut Command, messages: Messages) -> Result<Self> {
        Self::spawn(command.stdout(Stdio::null()), messages)
    }

    pub fn start_with_output(command: &mut Command, messages: Messages) -> Result<(Self, ChildStdout)> {
        let mut process = Self::spawn(command.stdout(Stdio::piped()), messages)?;
        let output = process.child.stdout.take().expect("it is piped");
        Ok((process, output))
    }

    fn spawn(command: &mut Command, messages: Messages) -> Result<Self> {
        let started = command.stderr(Stdio::piped()).spawn();
        let mut child = started.map_err(|error| Error::NotStarted(command.get_program().into(), error))?;
        let pipe = child.stderr.take().expect("it is piped");
        let heard = Arc::<Mutex<Heard>>::default();
        let shared = heard.clone();
        let reader = thread::spawn(move || read_messages(pipe, messages, &shared));
        Ok(Self { program: name_of(command), child, heard, reader })
    }

    pub fn id(&self) -> i32 {
        self.child.id().cast_signed()
    }

    pub fn percent(&self) -> u32 {
        lock(&self.heard).percent
    }

    /// Callers drop a process whose exit they have seen, so its id isn't reused.
    pub fn signal(&self, signal: libc::c_int) {
        process_tree::signal(self.id(), signal);
    }

    pub fn exit(&mut self) -> Option<Exit> {
        let status = self.child.try_wait().ok()??;
        let began = Instant::now();
        while !self.reader.is_finished() && began.elapsed() < READ_WITHIN {
            thread::sleep(EXIT_CHECK_EVERY);
        }
        let last_lines = lock(&self.heard).last_lines.make_contiguous().join(" ");
        Some(Exit { program: self.program.clone(), status, last_lines })
    }

    fn exit_within(&mut self, limit: Duration) -> Option<Exit> {
        let began = Instant::now();
        loop {
            let exit = self.exit();
            if exit.is_some() || began.elapsed() >= limit {
                return exit;
            }
            thread::sleep(EXIT_CHECK_EVERY);
        }
    }

    /// Shuts a server down in order, or by force after this time.
    pub fn stop(mut self, within: Duration) {
        self.signal(libc::SIGINT);
        if self.exit_within(within).is_none() {
            self.signal(libc::SIGQUIT);
            if self.exit_within(QUITS_WITHIN).is_none() {
                self.kill();
            }
        }
    }

    /// Returns once no process of the server can run its code again. One that waits for a disk exits only later.
    pub fn kill(mut self) {
        if process_tree::kill(self.id()).is_ok() {
            thread::spawn(move || drop(self));
        } else {
            // The server exits after all of its processes.
            self.signal(libc::SIGQUIT);
            self.exit_within(Duration::MAX);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            // It leads its group.
            process_tree::signal(-self.id(), libc::SIGKILL);
            let _exited = self.child.wait();
        }
    }
}

fn lock(heard: &Mutex<Heard>) -> MutexGuard<'_, Heard> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}

fn read_messages(pipe: ChildStderr, messages: Messages, heard: &Mutex<Heard>) {
    let mut pipe = BufReader::new(pipe);
    loop {
        let mut line = Vec::new();
        if !pipe.by_ref().take(LINE_BYTES).read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
            return;
        }
        let text = String::from_utf8_lossy(&line);
        if messages == Messages::WithProgress
            && let Some(percent) = percent_in(&text)
        {
            lock(heard).percent = percent;
            continue;
        }
        if messages == Messages::WithoutHints && text.trim_start().starts_with("HINT:") {
            continue;
        }
        if matches!(messages, Messages::Logged | Messages::WithProgress) {
            let _lost = std::io::stderr().write_all(&line);
        }
        let mut heard = lock(heard);
        if heard.last_lines.len() == QUOTED_LINES {
            heard.last_lines.pop_front();
        }
        heard.last_lines.push_back(text.trim().to_owned());
    }
}

/// Reads a line like `9120/30511 kB (29%), 0/1 tablespace`.
fn percent_in(line: &str) -> Option<u32> {
    line.split_once(" kB (")?.1.split_once("%)")?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_has_progress_and_the_last_lines_are_quoted() {
        let run = |messages| {
            let script = "printf '%s\\n' a b c '1/4 kB (25%)' >&2; exit 3";
            let mut process = Process::start(Command::new("sh").args(["-c", script]), messages).unwrap();
            while !process.reader.is_finished() {
                thread::yield_now();
            }
            (process.exit_within(Duration::MAX).unwrap().last_lines, process.percent())
        };
        assert_eq!(run(Messages::WithProgress), ("a b c".to_owned(), 25));
        assert_eq!(run(Messages::OnlyQuoted), ("b c 1/4 kB (25%)".to_owned(), 0));
    }
}

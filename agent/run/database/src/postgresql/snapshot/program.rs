//! The client programs of PostgreSQL that a snapshot runs.

use super::SnapshotError;
use crate::postgresql::host::{Host, SOCKETS};
use std::{
    collections::VecDeque,
    io::{BufRead as _, BufReader},
    process::{Child, ChildStderr, Command, Stdio},
    thread::{self, JoinHandle},
};

/// How many of a program's last error lines are shown.
const ERROR_LINES: usize = 3;

/// A command that connects to the server on this host.
pub fn client(host: &Host, program: &str) -> Command {
    let mut command = host.command(program);
    command.args(["--no-password", "--host", SOCKETS, "--port", &host.port.to_string()]);
    command
}

/// It is killed when this is dropped.
pub struct Program {
    name: &'static str,
    pub child: Child,
    errors: Option<JoinHandle<String>>,
}

impl Program {
    pub fn start(name: &'static str, mut command: Command) -> Result<Self, SnapshotError> {
        let mut child = command.stderr(Stdio::piped()).spawn().map_err(SnapshotError::io(name))?;
        let errors = child.stderr.take().map(|errors| thread::spawn(|| last_lines(errors)));
        Ok(Self { name, child, errors })
    }

    /// False while the program runs, and an error if it has failed.
    pub fn has_succeeded(&mut self) -> Result<bool, SnapshotError> {
        match self.child.try_wait().map_err(SnapshotError::io(self.name))? {
            None => Ok(false),
            Some(status) if status.success() => Ok(true),
            Some(_) => Err(self.failure()),
        }
    }

    /// Closes the program's input, waits for its exit, and returns what it printed as an error.
    pub fn failure(&mut self) -> SnapshotError {
        let status = self.child.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
        let printed = self.errors.take().and_then(|reader| reader.join().ok());
        SnapshotError::Program {
            program: self.name,
            cause: printed.filter(|text| !text.is_empty()).unwrap_or(status),
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _exited = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn last_lines(errors: ChildStderr) -> String {
    let mut lines = VecDeque::new();
    for line in BufReader::new(errors).split(b'\n').map_while(Result::ok) {
        if lines.len() == ERROR_LINES {
            lines.pop_front();
        }
        lines.push_back(String::from_utf8_lossy(&line).trim().to_owned());
    }
    Vec::from(lines).join(" ")
}

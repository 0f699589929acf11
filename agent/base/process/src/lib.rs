//! Starts child processes of the agent, and waits for each of them, whatever becomes of the caller.
//!
//! Each process has a thread, which starts it, waits for its end, and ends with it. So a program whose disk doesn't
//! answer blocks neither the runtime nor other starts. And a process that asked for a signal at the end of its parent
//! thread (`PR_SET_PDEATHSIG`) doesn't get it too early.
//!
//! Dropping a [`Process`] kills it as its [`Kill`] says. Its thread still waits for it, and logs a warning if it doesn't
//! end.

mod owner;

use owner::{Handle, Started};
use std::{
    io,
    os::unix::process::CommandExt as _,
    process::{Command, ExitStatus, Output, Stdio},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    process::{ChildStderr, ChildStdin, ChildStdout},
    sync::oneshot,
};

/// The most processes that run at the same time, including those that were killed and don't end. More aren't started.
pub const PROCESSES_MAX: usize = 256;

/// What is killed when a [`Process`] is dropped before it has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kill {
    /// Nothing. It ends by itself.
    Nothing,
    /// Only the process. What it has started must notice that itself.
    Process,
    /// The process group. The process leads one of its own.
    Group,
    /// The same. Once the process has ended by itself, what it leaves in its group is killed, too.
    GroupAlways,
}

/// A child process. It has the standard streams for which the command asked for pipes.
#[derive(Debug)]
pub struct Process {
    pub stdin: Option<ChildStdin>,
    pub stdout: Option<ChildStdout>,
    pub stderr: Option<ChildStderr>,
    ended: oneshot::Receiver<io::Result<ExitStatus>>,
    _handle: Handle,
}

/// Starts a process. Returns once its program runs. If this future is dropped, the process is killed.
///
/// # Errors
/// The program can't be started, or `PROCESSES_MAX` is reached.
pub async fn start(mut command: Command, kill: Kill) -> io::Result<Process> {
    if matches!(kill, Kill::Group | Kill::GroupAlways) {
        command.process_group(0);
    }
    let (sender, started) = oneshot::channel();
    owner::start(command, kill, sender)?;
    let Started { stdin, stdout, stderr, ended, handle } = started.await.map_err(io::Error::other)??;
    Ok(Process {
        stdin: stdin.map(ChildStdin::from_std).transpose()?,
        stdout: stdout.map(ChildStdout::from_std).transpose()?,
        stderr: stderr.map(ChildStderr::from_std).transpose()?,
        ended,
        _handle: handle,
    })
}

impl Process {
    /// Waits until the process has ended. May be called again if it was cancelled, but not after it has returned.
    ///
    /// # Errors
    /// The exit status is lost.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        (&mut self.ended).await.map_err(io::Error::other)?
    }
}

/// Runs a command without input to its end, and returns its output. If this future is dropped, the process is killed.
///
/// # Errors
/// As of `start`.
pub async fn output(mut command: Command, kill: Kill) -> io::Result<Output> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = start(command, kill).await?;
    let (stdout, stderr) = (process.stdout.take(), process.stderr.take());
    let (stdout, stderr, status) = tokio::join!(read(stdout), read(stderr), process.wait());
    Ok(Output { status: status?, stdout: stdout?, stderr: stderr? })
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(mut stream) = stream {
        stream.read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests;

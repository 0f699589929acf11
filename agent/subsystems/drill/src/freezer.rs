//! The process that stops the agent and its keeper during a drill, and lets them continue: `holdfast drill-freezer`.
//!
//! They continue when the time is over, when the voters don't confirm the drill any more, and when this process ends,
//! for whatever reason: each of them has a pipe whose other end only this process holds. When it is closed, the kernel
//! sends them SIGCONT (`Leash`). So not even SIGKILL to this process leaves them stopped. The agent holds the other
//! ends. If it is killed as well, its successor replaces the stopped keeper, since that doesn't answer.

use crate::Confirmation;
use cluster_core::{
    any_error::{AnyError, Context as _, format_err},
    ids::{ClusterId, NodeId},
};
use holdfast_common::{TlsFiles, kernel::ProcessHandle};
use holdfast_guard::sys::{ProcessId, program};
use holdfast_process::Kill;
use holdfast_transport::{client::Peers, tls::Tls};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs, io,
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    sync::Arc,
    time::Duration,
};
use tokio::signal::unix::{SignalKind, signal};

/// The word on the command line.
pub const COMMAND: &str = "drill-freezer";
/// How often the stopped agent is checked. If it isn't stopped this many times in a row, it continues.
const CHECK_EVERY: Duration = Duration::from_millis(200);
const CHECKS: u32 = 5;

/// The argument of the process, as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct FreezeOrder {
    pub agent: ProcessId,
    pub keeper: ProcessId,
    pub lasts_ms: u64,
    pub cluster: ClusterId,
    pub drill: u64,
    pub voters: BTreeMap<NodeId, String>,
    /// `ca`, `cert` and `key` of `[tls]`.
    pub tls: Option<[PathBuf; 3]>,
}

/// This side of a pipe to the freezer. When the freezer ends, the kernel lets the process continue.
struct Leash(#[allow(dead_code, reason = "it is held, not read")] OwnedFd);

impl Leash {
    /// Returns also the end that the freezer gets.
    fn of(process: ProcessId) -> io::Result<(Self, OwnedFd)> {
        /// Which signal the kernel sends. The libc crate has the constant for few platforms only.
        const F_SETSIG: libc::c_int = 10;
        let pid = i32::try_from(process.pid).map_err(io::Error::other)?;
        let (read, write) = io::pipe()?;
        let fd = read.as_raw_fd();
        // SAFETY: the descriptor is open, and these calls only set its flags.
        let is_set = unsafe {
            libc::fcntl(fd, libc::F_SETOWN, pid) == 0
                && libc::fcntl(fd, F_SETSIG, libc::SIGCONT) == 0
                && libc::fcntl(fd, libc::F_SETFL, libc::O_ASYNC | libc::O_NONBLOCK) == 0
        };
        if is_set { Ok((Self(read.into()), write.into())) } else { Err(io::Error::last_os_error()) }
    }
}

/// Stops this process and its keeper. Returns once both continue. Must not be called without a second way to end the
/// drill, because the caller is stopped.
pub async fn freeze(exe: &Path, order: &FreezeOrder) -> io::Result<()> {
    let (_own, own_end) = Leash::of(order.agent)?;
    let (_keepers, keepers_end) = Leash::of(order.keeper)?;
    let text = serde_json::to_string(order)?;
    let mut command = Command::new(program(exe));
    command.arg(COMMAND).arg(text).stdin(Stdio::from(own_end)).stdout(Stdio::from(keepers_end));
    command.process_group(0);
    // It ends by itself, and lets both continue.
    let ended = holdfast_process::start(command, Kill::Nothing).await?.wait().await?;
    if ended.success() { Ok(()) } else { Err(io::Error::other(format!("the freezer ended with {ended}"))) }
}

/// Runs the process.
pub fn main(argument: &str) -> ExitCode {
    match run(argument) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("holdfast {COMMAND}: {why}");
            ExitCode::FAILURE
        }
    }
}

fn run(argument: &str) -> Result<(), AnyError> {
    let order: FreezeOrder =
        serde_json::from_str(argument).map_err(|_| format_err!("the agent starts it during a drill"))?;
    let tls = order.tls.clone().map(|[ca, cert, key]| Tls::load(&TlsFiles { ca, cert, key })).transpose()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(hold(&order, &Arc::new(Peers::new(tls))))
}

async fn hold(order: &FreezeOrder, peers: &Arc<Peers>) -> Result<(), AnyError> {
    let (mut term, mut int) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let confirmation = Confirmation::new(peers, order.cluster, order.drill, &order.voters);
    // The agent first: it would start another keeper.
    let _agent = Frozen::stop(order.agent).context("the agent can't be stopped")?;
    let _keeper = Frozen::stop(order.keeper).context("the keeper can't be stopped")?;
    tokio::select! {
        () = tokio::time::sleep(Duration::from_millis(order.lasts_ms)) => {}
        () = confirmation.lost() => {}
        // The agent was killed, or another process let it continue. The drill is over for this node.
        () = continues(order.agent) => {}
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
    Ok(())
}

async fn continues(process: ProcessId) {
    let mut seen = 0;
    while seen < CHECKS {
        tokio::time::sleep(CHECK_EVERY).await;
        if !process.is_alive().unwrap_or(false) {
            return;
        }
        let stat = fs::read_to_string(format!("/proc/{}/stat", process.pid)).unwrap_or_default();
        let stopped = holdfast_common::proc_stat::field::<char>(&stat, 3) == Some('T');
        seen = if stopped { 0 } else { seen + 1 };
    }
}

/// A stopped process. It continues when this is dropped.
struct Frozen(ProcessHandle);

impl Frozen {
    fn stop(process: ProcessId) -> io::Result<Self> {
        let handle = process.open()?.ok_or_else(|| io::Error::other("it has ended"))?;
        handle.signal(Signal::STOP)?;
        Ok(Self(handle))
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        // It may have ended.
        let _gone = self.0.signal(Signal::CONT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_wait::until;

    fn state(pid: u32) -> Option<char> {
        holdfast_common::proc_stat::field(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?, 3)
    }

    #[test]
    fn a_stopped_process_continues_when_the_freezer_is_killed() {
        let mut stopped = Command::new("sleep").arg("60").spawn().unwrap();
        let (leash, end) = Leash::of(ProcessId::of(stopped.id()).unwrap()).unwrap();
        let mut freezer = Command::new("sleep").arg("60").stdin(Stdio::from(end)).spawn().unwrap();
        let frozen = Frozen::stop(ProcessId::of(stopped.id()).unwrap()).unwrap();
        until("the process is stopped", || state(stopped.id()) == Some('T'));
        freezer.kill().unwrap();
        freezer.wait().unwrap();
        until("the process continues", || state(stopped.id()) == Some('S'));
        drop((leash, frozen));
        stopped.kill().unwrap();
        stopped.wait().unwrap();
    }
}

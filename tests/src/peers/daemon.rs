//! Third-party servers that tests start, and end by their process ids.

use crate::lab::{LabError, command, process, wait::wait_until};
use std::{
    fs::File,
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

/// Generous, for busy machines.
const STARTS_WITHIN: Duration = Duration::from_secs(30);
const ENDS_WITHIN: Duration = Duration::from_secs(10);

/// A running server. Dropping it ends the server.
pub struct Daemon {
    name: String,
    child: Child,
    log: PathBuf,
}

/// A command that runs as this user.
#[must_use]
pub fn run_as(user: &str, program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--reuid", user, "--regid", user, "--clear-groups"]).arg(program);
    command
}

impl Daemon {
    /// Starts a program that stays in the foreground. Its output goes to `NAME.out` in `directory`.
    pub fn start(mut command: Command, directory: &Path) -> Result<Self, LabError> {
        let program = Path::new(command.get_program()).to_owned();
        let name = program.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let log = directory.join(format!("{name}.out"));
        let out = File::options().create(true).append(true).open(&log).map_err(LabError::io("open a log"))?;
        let both = out.try_clone().map_err(LabError::io("share a log"))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(both)
            .spawn()
            .map_err(LabError::io(format!("start {program:?}")))?;
        Ok(Self { name, child, log })
    }

    /// Waits until the server listens on this port of loopback.
    pub fn until_it_listens(&mut self, port: u16) -> Result<(), LabError> {
        wait_until(&format!("{} to listen on port {port}", self.name), STARTS_WITHIN, || {
            if let Ok(Some(status)) = self.child.try_wait() {
                return Err(format!("it ended with {status}: {}", self.output()));
            }
            TcpStream::connect(("127.0.0.1", port)).map(drop).map_err(|e| format!("{e}: {}", self.output()))
        })
    }

    /// Waits until the server has made this file or socket.
    pub fn until_it_has(&self, path: &Path) -> Result<(), LabError> {
        wait_until(&format!("{} to make {path:?}", self.name), STARTS_WITHIN, || {
            if path.exists() { Ok(()) } else { Err(self.output()) }
        })
    }

    /// Sends SIGHUP, at which many servers reload their configuration.
    pub fn reload(&self) {
        process::signal(self.child.id().cast_signed(), libc::SIGHUP);
    }

    /// Sends SIGTERM, and SIGKILL after a time limit. The server must end its own children.
    pub fn stop(&mut self) {
        process::signal(self.child.id().cast_signed(), libc::SIGTERM);
        self.collect();
    }

    /// Waits until the server has ended after it was asked to, and kills it after a time limit.
    pub fn collect(&mut self) {
        let child = &mut self.child;
        let ended = wait_until("the end of a server", ENDS_WITHIN, || match child.try_wait() {
            Ok(None) => Err("it still runs".to_owned()),
            _ => Ok(()),
        });
        if ended.is_err() {
            command::end(&mut self.child);
        }
    }

    #[must_use]
    pub fn output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            self.stop();
        }
    }
}

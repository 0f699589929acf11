//! Runs `holdfast` commands against the agents, inside the lab's network.

use crate::lab::{
    Lab, LabError,
    certificates::Files,
    command::{self, Output},
};
use std::{process::Command, time::Duration};

/// Ends a client command that hangs. Some wait for long by design, `leave` for up to two minutes.
const CLIENT_LIMIT: Duration = Duration::from_secs(150);

impl Lab {
    /// Runs a `holdfast` command against this host's agent, from a place that reaches every host.
    pub fn cli(&self, host: usize, arguments: &[&str]) -> Result<Output, LabError> {
        command::output(self.client_command(host, arguments)?, None, CLIENT_LIMIT)
    }

    /// Like `cli`, with these certificates.
    pub fn cli_as(&self, files: &Files, host: usize, arguments: &[&str]) -> Result<Output, LabError> {
        self.run(self.client_as(files.arguments(), host, arguments))
    }

    /// The command that follows this host's events. The caller starts it.
    pub fn follow_events(&self, host: usize) -> Result<Command, LabError> {
        self.client_command(host, &["events", "-f", "--json"])
    }

    fn client_as(&self, credentials: Vec<String>, host: usize, arguments: &[&str]) -> Command {
        // What follows `--` is the command of `workload exec`.
        let (own, passed) = arguments.split_at(arguments.iter().take_while(|word| **word != "--").count());
        let mut command = self.client(host, own);
        command.args(credentials).args(passed);
        command
    }

    /// The arguments that name a client's certificate and key.
    #[must_use]
    pub fn client_arguments(&self) -> Vec<String> {
        if self.plan.tls { self.client_files.arguments() } else { Vec::new() }
    }

    /// The client's certificate and key.
    #[must_use]
    pub fn client_files(&self) -> Files {
        self.client_files.clone()
    }

    /// Like `cli`, without TLS.
    pub fn cli_without_tls(&self, host: usize, arguments: &[&str]) -> Result<Output, LabError> {
        self.run(self.client(host, arguments))
    }

    fn client(&self, host: usize, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        command.env_clear().args(arguments).arg("--addr").arg(&self.hosts[host].address);
        command
    }

    fn run(&self, mut command: Command) -> Result<Output, LabError> {
        if let Some(network) = &self.network {
            command::enter(&mut command, &network.hub())?;
        }
        command::output(command, None, CLIENT_LIMIT)
    }

    /// Like `cli`, for commands that must succeed.
    pub fn ask(&self, host: usize, arguments: &[&str]) -> Result<String, LabError> {
        self.ask_within(host, arguments, CLIENT_LIMIT)
    }

    /// Like `ask`, for a command that waits for long work.
    pub fn ask_within(&self, host: usize, arguments: &[&str], limit: Duration) -> Result<String, LabError> {
        let done = command::output(self.client_command(host, arguments)?, None, limit)?;
        if done.code == Some(0) {
            return Ok(done.stdout);
        }
        let command = format!("holdfast {} (on {})", arguments.join(" "), self.hosts[host].name);
        Err(LabError::Command { command, why: format!("exit {:?}: {}", done.code, done.stderr.trim()) })
    }

    /// The command that runs `holdfast` against this host's agent. The caller starts it, and it runs in the lab's network.
    pub fn client_command(&self, host: usize, arguments: &[&str]) -> Result<Command, LabError> {
        let mut command = self.client_as(self.client_arguments(), host, arguments);
        self.network.as_ref().map_or(Ok(()), |network| command::enter(&mut command, &network.hub()))?;
        Ok(command)
    }
}

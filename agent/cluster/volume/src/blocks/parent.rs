//! The pipes to the server: commands come on standard input, and reports go to standard output. Neither blocks.

use crate::control::{Command, IoReport};
use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    os::fd::AsFd as _,
    time::{Duration, Instant},
};

/// The server takes a longer silence for a stalled disk.
const REPORT_EVERY: Duration = Duration::from_secs(1);

pub struct Parent {
    pub commands: File,
    input: Vec<u8>,
    reports: File,
    last: Option<(IoReport, Instant)>,
}

impl Parent {
    pub fn new() -> io::Result<Self> {
        let commands = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let reports = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        rustix::io::ioctl_fionbio(&commands, true)?;
        rustix::io::ioctl_fionbio(&reports, true)?;
        Ok(Self { commands, input: Vec::new(), reports, last: None })
    }

    pub fn receive(&mut self) -> io::Result<Vec<Command>> {
        match self.commands.read_to_end(&mut self.input) {
            Ok(_) => return Ok(vec![Command::Exit]),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        let mut commands = Vec::new();
        while let Some(end) = self.input.iter().position(|byte| *byte == b'\n') {
            commands.push(serde_json::from_slice(self.input.drain(..=end).as_slice())?);
        }
        Ok(commands)
    }

    pub fn report(&mut self, report: IoReport) {
        if self.last.as_ref().is_some_and(|(last, at)| *last == report && at.elapsed() < REPORT_EVERY) {
            return;
        }
        let mut line = serde_json::to_vec(&report).expect("texts and numbers become JSON");
        line.push(b'\n');
        // A pipe takes a short line as a whole or not at all.
        if self.reports.write_all(&line).is_ok() {
            self.last = Some((report, Instant::now()));
        }
    }
}

//! Writes the output of a command as a snapshot, without a copy on the disk.
//!
//! restic saves a snapshot when its input ends, and can't know whether the input is complete. A pipe would also end if the
//! command failed or this process was killed. So the input is a socket, and restic inherits both of its ends. Then only an
//! explicit shutdown ends the input, and this process does that once the command has succeeded.

use super::{
    hook::{self, Watch},
    write::Summary,
};
use crate::{
    DataError, Settings, Snapshot, output,
    restic::{
        Restic,
        locks::LOCKED_FOR,
        process::{self, Event, Job},
    },
    restore::archive,
    snapshot::FORMAT,
};
use cluster_core::text::ToText;
use std::{
    io::{BufRead as _, BufReader},
    net::Shutdown,
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Child, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

const ACTION: &str = "writing a snapshot to";
/// A database prints nothing until its checkpoint is complete.
const STALLED_AFTER: Duration = Duration::from_secs(20 * 60);
/// A child of the command may keep its error output open.
const LAST_LINE_WITHIN: Duration = Duration::from_secs(1);

/// The command that prints the data. It is killed when this is dropped.
pub(crate) struct Producer {
    /// `None` once it has succeeded.
    child: Option<Child>,
    _watch: Option<Watch>,
    last_error_line: Receiver<String>,
    pub read_end: UnixStream,
    pub write_end: UnixStream,
}

impl Producer {
    fn start(settings: &Settings, words: &[String]) -> Result<Self, DataError> {
        let [program, arguments @ ..] = words else {
            return Err(DataError::Settings("the command of the stream is empty".to_owned()));
        };
        let (read_end, write_end) = UnixStream::pair().map_err(DataError::Spawn)?;
        let mut command = hook::command(program, arguments, settings)?;
        command
            .stdout(OwnedFd::from(write_end.try_clone().map_err(DataError::Spawn)?))
            .stderr(Stdio::piped());
        let mut child = command.spawn().map_err(DataError::io("start", program))?;
        let errors = BufReader::new(child.stderr.take().expect("it is piped"));
        let (sender, last_error_line) = mpsc::channel();
        thread::spawn(move || errors.lines().map_while(Result::ok).last().map(|line| sender.send(line)));
        Ok(Self { _watch: Watch::of(&child).ok(), child: Some(child), last_error_line, read_end, write_end })
    }

    /// Ends restic's input if the command has succeeded.
    ///
    /// # Errors
    /// The command has failed. restic must be killed.
    pub fn poll(&mut self) -> Result<(), DataError> {
        let Some(child) = &mut self.child else { return Ok(()) };
        let failed = |error: std::io::Error| DataError::Stream { cause: error.to_string() };
        let Some(status) = child.try_wait().map_err(failed)? else { return Ok(()) };
        if !status.success() {
            let cause =
                self.last_error_line.recv_timeout(LAST_LINE_WITHIN).unwrap_or_else(|_| status.to_string());
            return Err(DataError::Stream { cause: cause.trim_start_matches("holdfast: ").to_owned() });
        }
        self.child = None;
        self.write_end.shutdown(Shutdown::Write).map_err(failed)
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        if let Some(child) = self.child.take() {
            process::kill(child);
        }
    }
}

/// Saves the tar archive that the command prints. After an error there is no new snapshot.
pub(crate) fn write(restic: &Restic<'_>, command: &[String]) -> Result<Summary, DataError> {
    // The archive contains at least what was written until now.
    let began = jiff::Timestamp::now();
    let mut producer = Producer::start(restic.settings, command)?;
    let written = restic.wait_for_lock(LOCKED_FOR, || try_write(restic, &mut producer, began));
    drop(producer);
    if matches!(written, Err(DataError::Stream { .. }))
        && let Err(error) = restic.remove_own_locks()
    {
        output::print(&format!("the lock of the failed snapshot stays until the next one: {error}"));
    }
    written
}

fn try_write(
    restic: &Restic<'_>,
    producer: &mut Producer,
    began: jiff::Timestamp,
) -> Result<Summary, DataError> {
    let options = [
        format!("--stdin-filename={}", archive::FILE),
        format!("--host={}", restic.settings.node),
        format!("--tag={},{FORMAT}={}", Snapshot::tags(restic.settings), archive::VERSION),
        super::write::time_option(began),
    ];
    let words = ["backup", "--json", "--force", "--stdin"].map(Into::into);
    let mut summary = None;
    let mut has_begun = false;
    let mut watch = |event: Event<'_>| {
        if let Event::Output(line) = event {
            has_begun = true;
            if let Ok(found) = serde_json::from_slice::<Summary>(line) {
                summary = Some(found);
            }
        }
    };
    let result = restic.run(Job {
        action: ACTION,
        args: words.into_iter().chain(options.map(Into::into)).collect(),
        stalled_after: STALLED_AFTER,
        low_priority: true,
        watch: Some(&mut watch),
        input: Some(producer),
        ..Job::default()
    });
    let failed = |cause| DataError::Failed { action: ACTION, repository: restic.repository.to_text(), cause };
    match result {
        // Another attempt would get only the rest of the stream.
        Err(DataError::Locked { cause, .. }) if has_begun => Err(failed(cause)),
        Err(error) => Err(error),
        Ok(_) => summary.ok_or_else(|| failed("it didn't name the snapshot".to_owned())),
    }
}

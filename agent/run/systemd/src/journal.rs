//! Prints the log lines of a unit, which systemd sends to the journal, to the client's own output.
//!
//! `--unit` finds what processes of the unit wrote, and what systemd says about it. What the agent exports to the
//! journal belongs to the agent's own unit, so it never comes back as output.

use crate::report;
use std::{
    io::Write as _,
    process::Stdio,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader},
    process::{Child, ChildStdout, Command},
    sync::watch,
    time::timeout,
};

const PROGRAM: &str = "journalctl";
/// Longer lines are printed in parts.
const MAX_LINE_BYTES: u64 = 64 << 10;
/// After the unit has ended, its last lines have come once there is none for this time.
const QUIET: Duration = Duration::from_millis(300);
const LAST_LINES_LIMIT: Duration = Duration::from_secs(3);

pub(crate) struct Journal {
    process: Child,
    /// The number of lines that were printed.
    printed: watch::Receiver<u64>,
}

impl Journal {
    /// Prints the lines from now on. `unit` must not be an alias: the journal knows only the main name. Without
    /// journalctl, it says once where they are.
    pub(crate) fn follow(unit: &str) -> Option<Self> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let started = Command::new(PROGRAM)
            .args(["--quiet", "--follow", "--no-tail", "--output=cat", "--unit", unit])
            .arg(format!("--since=@{}.{:06}", now.as_secs(), now.subsec_micros()))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            // A guard's SIGTERM may go to the client's group. The last lines come after it.
            .process_group(0)
            .kill_on_drop(true)
            .spawn();
        let mut process = started
            .inspect_err(|error| {
                report::line(format_args!(
                    "the log of {unit} is in the journal only: can't run {PROGRAM}: {error}"
                ));
            })
            .ok()?;
        let lines = process.stdout.take()?;
        let (count, printed) = watch::channel(0);
        tokio::spawn(print(lines, count));
        Some(Self { process, printed })
    }

    /// Prints the last lines of a unit that has ended.
    pub(crate) async fn end(mut self) {
        let last_lines = async {
            // systemd itself has written at least one line about the start.
            let mut more = self.printed.wait_for(|count| *count > 0).await.is_ok();
            while more {
                more = matches!(timeout(QUIET, self.printed.changed()).await, Ok(Ok(())));
            }
        };
        let _incomplete = timeout(LAST_LINES_LIMIT, last_lines).await;
        let _ended_before = self.process.kill().await;
    }
}

async fn print(lines: ChildStdout, count: watch::Sender<u64>) {
    let mut lines = BufReader::new(lines);
    let mut line = Vec::new();
    while (&mut lines).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await.is_ok_and(|bytes| bytes > 0) {
        let _unread = std::io::stdout().write_all(&line);
        line.clear();
        count.send_modify(|count| *count += 1);
    }
}

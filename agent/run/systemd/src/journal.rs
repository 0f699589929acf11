//! Prints the log lines of a unit, which systemd sends to the journal, to the client's own output.
//!
//! `--unit` finds what processes of the unit wrote, and what systemd says about it. What the agent exports to the
//! journal belongs to the agent's own unit, so it never comes back as output.

use crate::{journal_export::Entries, report};
use std::{
    io::{self, Write as _},
    process::Stdio,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::{
    io::BufReader,
    process::{Child, ChildStdout, Command},
    task::JoinHandle,
    time::timeout,
};

const PROGRAM: &str = "journalctl";
/// The time for each of the two last steps: journald stores what it has received, and the rest is printed.
const LAST_STEP_LIMIT: Duration = Duration::from_secs(2);

/// Where the entries begin that weren't printed yet.
enum Position {
    /// The time since the epoch.
    Since(Duration),
    AfterCursor(String),
}

pub(crate) struct Journal {
    unit: String,
    follower: Child,
    printer: JoinHandle<Position>,
}

impl Journal {
    /// Prints the lines from now on. `unit` must not be an alias: the journal knows only the main name. Without
    /// journalctl, it says once where they are.
    pub(crate) fn follow(unit: &str) -> Option<Self> {
        let now = Position::Since(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
        let started = reader(unit, &now).args(["--follow", "--no-tail"]).spawn();
        let mut follower = started
            .inspect_err(|error| {
                report::line(format_args!(
                    "the log of {unit} is in the journal only: can't run {PROGRAM}: {error}"
                ));
            })
            .ok()?;
        let printer = tokio::spawn(print(follower.stdout.take()?, now));
        Some(Self { unit: unit.to_owned(), follower, printer })
    }

    /// Prints the last lines of a unit that has ended, which often say why it failed. A pause in the follower's output
    /// doesn't prove that they have come: journald notifies followers with a delay.
    pub(crate) async fn end(self) {
        let mut sync = journalctl();
        // journald stores the entries before it waits for the disk, so they can be read after a timeout, too.
        let _or_slow = timeout(LAST_STEP_LIMIT, sync.arg("--sync").stderr(Stdio::null()).status()).await;
        let unit = self.unit.clone();
        if !matches!(timeout(LAST_STEP_LIMIT, self.print_rest()).await, Ok(Ok(()))) {
            report::line(format_args!("the last lines of {unit} may be in the journal only"));
        }
    }

    async fn print_rest(mut self) -> io::Result<()> {
        self.follower.kill().await?;
        let position = self.printer.await?;
        let mut rest = reader(&self.unit, &position).spawn()?;
        if let Some(output) = rest.stdout.take() {
            print(output, position).await;
        }
        rest.wait().await.map(drop)
    }
}

fn journalctl() -> Command {
    let mut command = Command::new(PROGRAM);
    // A guard's SIGTERM may go to the client's group. The last lines come after it.
    command.arg("--quiet").stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    command
}

fn reader(unit: &str, from: &Position) -> Command {
    let mut command = journalctl();
    command.args(["--output=export", "--output-fields=MESSAGE", "--unit", unit]).stdout(Stdio::piped());
    command.arg(match from {
        Position::Since(time) => format!("--since=@{}.{:06}", time.as_secs(), time.subsec_micros()),
        Position::AfterCursor(cursor) => format!("--after-cursor={cursor}"),
    });
    command
}

/// Prints all complete entries, and returns the position after them.
async fn print(output: ChildStdout, mut position: Position) -> Position {
    let mut entries = Entries::new(BufReader::new(output));
    while let Ok(entry) = entries.next().await {
        if let Some(mut line) = entry.message {
            line.push(b'\n');
            let _unread = io::stdout().write_all(&line);
        }
        position = Position::AfterCursor(entry.cursor);
    }
    position
}

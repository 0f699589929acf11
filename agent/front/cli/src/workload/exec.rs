//! `holdfast workload exec`: runs a command in a container, and exits with its exit code.

use crate::{
    client::CliClient,
    error::{CliError, EXIT_FAILED, failure},
    json,
    session::{Session, print_bytes},
};
use clap::Args;
use futures::{
    SinkExt as _, StreamExt as _,
    channel::mpsc,
    stream::{self, BoxStream},
};
use holdfast_proto::v1::{ExecCommandRequest, ExecStart, TerminalSize, exec_command_request::Part};
use ratatui::crossterm::terminal;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use tokio::signal::unix::{SignalKind, signal};

const INPUT_BYTES: usize = 32 << 10;

#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct ExecArgs {
    pub workload: String,
    /// The service of a Compose project that has several
    pub service: Option<String>,
    /// The index of the instance
    #[arg(long, default_value_t = 0)]
    pub index: u32,
    /// Run it as this user of the container
    #[arg(short, long)]
    pub user: Option<String>,
    /// Give the command no terminal, although standard input and output are one
    #[arg(short = 'T', long)]
    pub no_tty: bool,
    /// The program and its arguments; no shell reads them
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
}

/// Passes each key on as it is typed, until this value is dropped.
struct RawMode;

impl Drop for RawMode {
    fn drop(&mut self) {
        let _terminal_is_gone = terminal::disable_raw_mode();
    }
}

pub async fn run(session: &Session, client: &CliClient, args: ExecArgs) -> Result<u8, CliError> {
    let ExecArgs { workload, service, index, user, no_tty, command } = args;
    let has_terminal = !no_tty && !session.json() && io::stdin().is_terminal() && io::stdout().is_terminal();
    let terminal = has_terminal.then(size);
    let start =
        ExecStart { name: workload, index, service: service.unwrap_or_default(), command, user, terminal };
    let input = if has_terminal { stream::select(input(), resizes()?).boxed() } else { input() };
    let parts = stream::iter([Part::Start(start)]).chain(input);
    let mut responses =
        client.exec_command(parts.map(|part| ExecCommandRequest { part: Some(part) }).boxed()).await?;
    let _raw = has_terminal.then(|| terminal::enable_raw_mode().map(|()| RawMode)).transpose()?;
    while let Some(response) = responses.next().await {
        let response = response?;
        if session.json() {
            print_bytes(format!("{}\n", json::line(&response)).as_bytes())?;
        } else {
            print_bytes(&response.output)?;
            io::stderr().write_all(&response.errors)?;
        }
        if let Some(code) = response.exit_code {
            return Ok(u8::try_from(code).unwrap_or(EXIT_FAILED));
        }
    }
    Err(failure!(ContactLost, "the connection has closed, so the command's exit code is unknown"))
}

fn size() -> TerminalSize {
    let (columns, rows) = terminal::size().unwrap_or_default();
    TerminalSize { rows: rows.into(), columns: columns.into() }
}

/// A read can't be cancelled, so it has a thread that doesn't delay the exit.
fn input() -> BoxStream<'static, Part> {
    let (mut sender, parts) = mpsc::channel(1);
    let runtime = tokio::runtime::Handle::current();
    std::thread::spawn(move || {
        let mut buffer = vec![0; INPUT_BYTES];
        while let Ok(length @ 1..) = io::stdin().read(&mut buffer)
            && runtime.block_on(sender.send(Part::Input(buffer[..length].to_vec()))).is_ok()
        {}
    });
    parts.boxed()
}

fn resizes() -> io::Result<BoxStream<'static, Part>> {
    let mut changes = signal(SignalKind::window_change())?;
    Ok(stream::poll_fn(move |context| changes.poll_recv(context)).map(|()| Part::Resize(size())).boxed())
}

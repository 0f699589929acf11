//! Runs a program that reads the message as one line of JSON on its standard input, as the `file` channel writes it.
//!
//! Exit code 0 means delivered. EX_USAGE, EX_DATAERR, EX_NOPERM and EX_CONFIG of sysexits.h are permanent errors, and
//! every other exit is retried. Dropping the future kills the program and its process group. `command` is run without a
//! shell.

use crate::{
    SendError, body,
    channel_type::{Attempt, ChannelType, Sender},
    message::Message,
    network::http::shown,
    settings::{Field, Shape},
};
use cluster_core::{
    any_error::{AnyError, format_err},
    text::catalogue::delivery,
    time::WallTime,
};
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_common::inherited;
use holdfast_process::Kill;
use std::{
    os::unix::process::CommandExt as _,
    process::{Command, ExitStatus, Stdio},
    time::Duration,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

/// How much of each of the program's two outputs is kept. The rest is read and dropped.
const OUTPUT_BYTES: usize = 4 * 1024;
/// How long the outputs are read after the program's exit. Processes that it started may hold them open.
const OUTPUT_GRACE: Duration = Duration::from_millis(100);
const PERMANENT_EXITS: [i32; 4] = [64, 65, 77, 78];

pub const TYPE: ChannelType = ChannelType {
    // Programs may take their time.
    timeout_ms: 30_000,
    ..ChannelType::for_programs(
        "exec",
        &[Field::required("command", Shape::Texts, "[\"/path/to/program\"]")],
        |settings| Ok(Box::new(Config { command: settings.texts("command") })),
    )
};

#[derive(Clone, PartialEq, Eq)]
pub struct Config {
    /// The program and its arguments.
    pub command: Vec<String>,
}

impl Sender for Config {
    fn target(&self) -> String {
        self.program().to_owned()
    }

    fn check(&self) -> Result<(), AnyError> {
        if self.program().is_empty() { Err(format_err!("the channel's command is empty")) } else { Ok(()) }
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        deliver(self, attempt.message).boxed()
    }

    fn preview_body(&self, message: &Message, _now: WallTime) -> Result<Option<String>, SendError> {
        Ok(Some(request(message).trim_end().to_owned()))
    }
}

impl std::fmt::Debug for Config {
    /// Arguments may be secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Exec({})", self.program())
    }
}

impl Config {
    #[must_use]
    pub fn program(&self) -> &str {
        self.command.first().map_or("", String::as_str)
    }
}

/// The program's standard input.
#[must_use]
pub fn request(message: &Message) -> String {
    format!("{}\n", body::to_json(message))
}

/// `program_output` is the start of the program's standard error, or of its standard output if there were no errors.
///
/// # Errors
/// The program didn't exit with 0.
pub fn classify(status: ExitStatus, program_output: &str) -> Result<String, SendError> {
    let program_output = shown(program_output);
    let text =
        if program_output.is_empty() { status.to_string() } else { format!("{status}: {program_output}") };
    match status.code() {
        Some(0) => Ok(text),
        Some(code) if PERMANENT_EXITS.contains(&code) => Err(SendError::permanent(text)),
        _ => Err(SendError::temporary(text)),
    }
}

/// # Errors
/// The program can't be started, or it doesn't exit with 0.
pub async fn deliver(config: &Config, message: &Message) -> Result<String, SendError> {
    let variables =
        [("HOLDFAST_ALERT_ID", message.id.as_str()), ("HOLDFAST_ALERT_STATUS", body::status(message.status))];
    run(&config.command, &variables, &request(message)).await
}

/// Runs a command with `input` on its standard input. Returns the start of what it printed.
///
/// # Errors
/// The program can't be started, or it doesn't exit with 0.
pub async fn run(command: &[String], variables: &[(&str, &str)], input: &str) -> Result<String, SendError> {
    let Some(program) = command.first() else {
        return Err(SendError::permanent("the channel's command is empty"));
    };
    let broken = |cause| SendError::temporary(delivery::CANNOT_RUN.with(&[&program, &cause]));
    let ended = run_to_end(command, variables, input).await.map_err(broken)?;
    classify(ended.status, &ended.output).map_err(|refused| refused.with_source(&format!("{program}:")))
}

/// How a program ended.
#[derive(Clone, Debug)]
pub struct Ended {
    pub status: ExitStatus,
    /// The start of its standard error, or of its standard output if there were no errors.
    pub output: String,
}

/// Runs a command with `input` on its standard input, whatever its exit code.
///
/// # Errors
/// The program can't be started.
pub async fn run_to_end(
    command: &[String],
    variables: &[(&str, &str)],
    input: &str,
) -> std::io::Result<Ended> {
    let [program, arguments @ ..] = command else { return Err(std::io::ErrorKind::InvalidInput.into()) };
    let explained = |error: std::io::Error| match holdfast_command_check::explain_here(command, &error) {
        Some(why) => std::io::Error::new(error.kind(), why.to_string()),
        None => error,
    };
    let mut command = Command::new(program);
    // SAFETY: system calls only, allowed between fork and exec.
    unsafe {
        command.pre_exec(|| {
            inherited::reset();
            Ok(())
        });
    }
    command.args(arguments).envs(variables.iter().copied());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = holdfast_process::start(command, Kill::Group).await.map_err(explained)?;
    let (stdin, stdout, stderr) = (process.stdin.take(), process.stdout.take(), process.stderr.take());
    let feed = async {
        // The program may exit without reading all of its input.
        if let Some(mut stdin) = stdin {
            let _ = stdin.write_all(input.as_bytes()).await;
        }
    };
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let talk = async { tokio::join!(feed, start_of(stdout, &mut out), start_of(stderr, &mut err)) };
    let status = {
        tokio::pin!(talk);
        tokio::select! {
            exited = process.wait() => {
                let _ = tokio::time::timeout(OUTPUT_GRACE, &mut talk).await;
                exited
            }
            _ = &mut talk => process.wait().await,
        }
    };
    let output = if err.is_empty() { out } else { err };
    Ok(Ended { status: status?, output: String::from_utf8_lossy(&output).into_owned() })
}

/// Reads `from` to its end and keeps the start, so that the program never blocks on a full pipe.
async fn start_of(from: Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>) {
    let Some(mut from) = from else { return };
    let mut buffer = [0; 1024];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        kept.extend_from_slice(&buffer[..read.min(OUTPUT_BYTES - kept.len())]);
    }
}

#[cfg(test)]
#[path = "exec_tests.rs"]
mod tests;

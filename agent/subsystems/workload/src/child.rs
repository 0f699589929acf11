//! Runs commands of this program that take long or block, such as `holdfast data`, as child processes.

use cluster_core::{
    limits::{SENTENCE_BYTES, clip},
    text::{Text, ToText},
};
use holdfast_common::child_error;
use holdfast_process::Kill;
use std::process::Command;

/// How many lines of errors are logged, beside the last one.
const LOGGED_LINES: usize = 5;

/// Runs the command to its end, and returns its output. It is killed when this future is dropped. restic, which it may
/// have started, then exits by itself, and its locks are removed.
///
/// # Errors
/// The last line that it printed.
pub async fn output(mut command: Command) -> Result<String, Text> {
    command.current_dir("/").env(child_error::VARIABLE, "1");
    let output = holdfast_process::output(command, Kill::Process).await.map_err(|error| error.to_text())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
    let said = text(&output.stdout);
    if output.status.success() {
        return Ok(said);
    }
    let errors = text(&output.stderr);
    // The lines before the last one may be those of a hook, which say why it failed.
    let earlier: Vec<&str> = errors.lines().rev().skip(1).take(LOGGED_LINES).collect();
    for line in earlier.into_iter().rev() {
        tracing::warn!(line = clip(line, SENTENCE_BYTES), "a command that failed printed this");
    }
    let last = if errors.is_empty() { &said } else { &errors }.lines().last();
    let why = last.map(|line| line.strip_prefix("error: ").unwrap_or(line));
    Err(why.map_or_else(
        || output.status.to_string().into(),
        |why| child_error::with_ids(why, &said).clipped(SENTENCE_BYTES),
    ))
}

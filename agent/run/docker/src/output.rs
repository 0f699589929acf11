//! Copies a container's output, also across lost connections to the engine.
//!
//! The engine keeps the output in files and stamps each part with its time. After a lost connection the output is read
//! again from the time of the last part, and the parts that were copied before are left out.

use crate::Settings;
use bollard::{Docker, container::LogOutput, query_parameters::LogsOptions};
use cluster_core::text::{Text, catalogue::starts};
use futures::{StreamExt, pin_mut};
use jiff::Timestamp;
use std::{io::Write, time::Duration};
use tokio::time::{sleep, timeout};

/// How long to wait before the output is read again.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// How long the engine may take for each part of the output after the container's end.
const PART_WITHIN: Duration = Duration::from_secs(5);
/// Parts of standard output and standard error may be out of order by less than this.
const DISORDER_SECONDS: i64 = 1;

/// Prints a message of Holdfast among the container's output.
pub fn say(message: &str) {
    // The guard may have ended.
    let _unread = writeln!(std::io::stdout(), "holdfast: {}", message.replace(char::is_control, " "));
}

/// As [`say`], for a last line, which the agent quotes as the reason of the exit.
pub fn say_reason(settings: &Settings, reason: &Text) {
    let line = starts::FROM_HOLDFAST.with(&[reason]);
    settings.files.iter().for_each(|files| files.write_message(&line));
    holdfast_common::child_error::print_ids(&line);
    say(reason);
}

/// What has been copied of one container's output.
pub struct Output<W> {
    to: W,
    /// One for a terminal, and those of standard output and standard error.
    positions: [Position; 3],
}

/// The last part that was copied of one stream.
#[derive(Clone, Copy, Default)]
struct Position {
    time: Timestamp,
    /// How many parts with this time were copied. The parts of a long line have the same one.
    parts: u32,
    /// After the output is read again: how many parts with this time are still to be left out.
    repeated: u32,
}

impl<W: Write> Output<W> {
    pub fn new(to: W) -> Self {
        Self { to, positions: [Position::default(); 3] }
    }

    pub const fn writer(&mut self) -> &mut W {
        &mut self.to
    }

    /// Copies the output until this future is dropped. `read` can go on afterwards.
    pub async fn follow(&mut self, docker: &Docker, container: &str) {
        loop {
            self.read(docker, container, true).await;
            sleep(RETRY_AFTER).await;
        }
    }

    /// Copies the output until its end, or until the connection breaks. With `follow`, it ends with the container.
    pub async fn read(&mut self, docker: &Docker, container: &str, follow: bool) {
        for position in &mut self.positions {
            position.repeated = position.parts;
        }
        let last = self.positions.iter().map(|position| position.time.as_second()).max().unwrap_or_default();
        let options = LogsOptions {
            follow,
            stdout: true,
            stderr: true,
            timestamps: true,
            since: i32::try_from((last - DISORDER_SECONDS).max(0)).unwrap_or_default(),
            ..LogsOptions::default()
        };
        let parts = docker.logs(container, Some(options));
        pin_mut!(parts);
        let limit = if follow { Duration::MAX } else { PART_WITHIN };
        while let Ok(Some(Ok(part))) = timeout(limit, parts.next()).await {
            self.copy(&part);
        }
    }

    fn copy(&mut self, part: &LogOutput) {
        let (stream, bytes) = match part {
            LogOutput::Console { message } | LogOutput::StdIn { message } => (0, message),
            LogOutput::StdOut { message } => (1, message),
            LogOutput::StdErr { message } => (2, message),
        };
        let content = match split_time(bytes) {
            Some((time, content)) if self.positions[stream].is_new(time) => content,
            Some(_) => return,
            None => bytes,
        };
        // Nobody reads the output any more if the guard has ended.
        let _unread = self.to.write_all(content).and_then(|()| self.to.flush());
    }
}

impl Position {
    /// Whether the next part, with this time, wasn't copied before. Moves the position.
    fn is_new(&mut self, time: Timestamp) -> bool {
        if self.repeated > 0 && time <= self.time {
            if time == self.time {
                self.repeated -= 1;
            }
            return false;
        }
        self.repeated = 0;
        self.parts = if time == self.time { self.parts + 1 } else { 1 };
        self.time = time;
        true
    }
}

/// The time before the first blank, and what follows it.
fn split_time(part: &[u8]) -> Option<(Timestamp, &[u8])> {
    let blank = part.iter().position(|byte| *byte == b' ')?;
    let time = std::str::from_utf8(&part[..blank]).ok()?.parse().ok()?;
    Some((time, &part[blank + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied(output: &mut Output<Vec<u8>>, parts: &[(u8, &str)]) -> String {
        for position in &mut output.positions {
            position.repeated = position.parts;
        }
        for (second, text) in parts {
            let message = format!("2026-01-01T00:00:{second:02}.000000000Z {text}").into();
            output.copy(&LogOutput::StdOut { message });
        }
        String::from_utf8(std::mem::take(&mut output.to)).unwrap()
    }

    #[test]
    fn leaves_out_what_was_copied_before_the_connection_broke() {
        let mut output = Output::new(Vec::new());
        assert_eq!(copied(&mut output, &[(1, "a"), (2, "b"), (2, "c")]), "abc");
        assert_eq!(copied(&mut output, &[(1, "a"), (2, "b"), (2, "c"), (2, "d"), (3, "e")]), "de");
        // The engine has deleted the last part.
        assert_eq!(copied(&mut output, &[(4, "f"), (5, "g")]), "fg");
    }

    #[test]
    fn goes_on_after_the_clock_was_set_back() {
        let mut output = Output::new(Vec::new());
        assert_eq!(copied(&mut output, &[(9, "a"), (1, "b"), (1, "c")]), "abc");
    }

    #[test]
    fn copies_bytes_and_output_without_a_time() {
        let mut output = Output::new(Vec::new());
        output.copy(&LogOutput::Console { message: "plain text\n".into() });
        let mut binary = b"2026-01-01T00:00:00.5+08:00 ".to_vec();
        binary.extend([0xff, b' ', 0]);
        output.copy(&LogOutput::StdErr { message: binary.into() });
        assert_eq!(output.to, b"plain text\n\xff \0");
    }
}

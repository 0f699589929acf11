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
/// The same if output is known to be missing. The engine searches all its files before it answers, which takes long on a
/// busy host.
const MISSING_PART_WITHIN: Duration = Duration::from_secs(60);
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

/// Where a part belongs: the index of its stream's position, and its time.
#[derive(Clone, Copy)]
struct Place {
    stream: usize,
    time: Timestamp,
}

impl<W: Write> Output<W> {
    pub fn new(to: W) -> Self {
        Self { to, positions: [Position::default(); 3] }
    }

    pub const fn writer(&mut self) -> &mut W {
        &mut self.to
    }

    /// Copies the output until this future is dropped. `finish` can continue afterwards.
    pub async fn follow(&mut self, docker: &Docker, container: &str) {
        loop {
            self.follow_once(docker, container).await;
            sleep(RETRY_AFTER).await;
        }
    }

    /// Copies the output until the container exits, or until the connection breaks. The last parts may be missing then.
    pub async fn follow_once(&mut self, docker: &Docker, container: &str) {
        self.read(docker, container, true, Duration::MAX).await;
    }

    /// Copies the rest of the output of a container that has exited.
    pub async fn finish(&mut self, docker: &Docker, container: &str) {
        let missing = last_place(docker, container).await.filter(|last| self.is_before(*last));
        let limit = if missing.is_some() { MISSING_PART_WITHIN } else { PART_WITHIN };
        self.read(docker, container, false, limit).await;
        if missing.is_some_and(|last| self.is_before(last)) {
            say("the engine hasn't sent the end of the container's output");
        }
    }

    fn is_before(&self, place: Place) -> bool {
        self.positions[place.stream].time < place.time
    }

    /// Copies the output until its end, until the connection breaks, or until no part arrives within `limit`.
    async fn read(&mut self, docker: &Docker, container: &str, follow: bool, limit: Duration) {
        for position in &mut self.positions {
            position.repeated = position.parts;
        }
        let last = self.positions.iter().map(|position| position.time.as_second()).max().unwrap_or_default();
        let options = LogsOptions {
            follow,
            since: i32::try_from((last - DISORDER_SECONDS).max(0)).unwrap_or_default(),
            ..all_parts()
        };
        let parts = docker.logs(container, Some(options));
        pin_mut!(parts);
        while let Ok(Some(Ok(part))) = timeout(limit, parts.next()).await {
            self.copy(&part);
        }
    }

    fn copy(&mut self, part: &LogOutput) {
        let (stream, bytes) = split_stream(part);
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

fn all_parts() -> LogsOptions {
    LogsOptions { stdout: true, stderr: true, timestamps: true, ..LogsOptions::default() }
}

/// The place of the last part, which the engine finds without a search. `None` without output, or without an answer.
async fn last_place(docker: &Docker, container: &str) -> Option<Place> {
    let parts = docker.logs(container, Some(LogsOptions { tail: "1".into(), ..all_parts() }));
    pin_mut!(parts);
    let part = timeout(PART_WITHIN, parts.next()).await.ok()??.ok()?;
    let (stream, bytes) = split_stream(&part);
    split_time(bytes).map(|(time, _)| Place { stream, time })
}

/// The index of the position of the part's stream, and its bytes.
fn split_stream(part: &LogOutput) -> (usize, &[u8]) {
    match part {
        LogOutput::Console { message } | LogOutput::StdIn { message } => (0, &message[..]),
        LogOutput::StdOut { message } => (1, &message[..]),
        LogOutput::StdErr { message } => (2, &message[..]),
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
    fn knows_whether_the_last_part_is_missing() {
        let mut output = Output::new(Vec::new());
        copied(&mut output, &[(1, "a"), (2, "b")]);
        let place = |stream, second: u8| Place {
            stream,
            time: format!("2026-01-01T00:00:{second:02}Z").parse().unwrap(),
        };
        assert!(!output.is_before(place(1, 2)));
        assert!(output.is_before(place(1, 3)));
        assert!(output.is_before(place(2, 1)), "nothing of standard error was copied");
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

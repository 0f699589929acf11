//! Copies the output of a container, with the name of its service before each line, and without passwords.

use crate::{check::ask, follow::RETRY_AFTER, output::Output};
use bollard::Docker;
use holdfast_compose::mask::Mask;
use std::{
    collections::VecDeque,
    io::{self, Write},
    sync::Arc,
};
use tokio::{sync::Mutex, time::sleep};

/// A longer line is divided.
const LINE_BYTES: usize = 64 << 10;
/// A failure record has ten lines, and the last one is the reason.
const KEPT_LINES: usize = 9;

pub type SharedOutput = Arc<Mutex<Output<Lines<io::Stdout>>>>;

pub struct Lines<W> {
    to: W,
    prefix: String,
    mask: Mask,
    unfinished: Vec<u8>,
    /// Those of the present run, without their prefix.
    last: VecDeque<Vec<u8>>,
}

impl<W: Write> Lines<W> {
    pub fn new(to: W, service: &str, mask: Mask) -> Self {
        Self { to, prefix: format!("{service} | "), mask, unfinished: Vec::new(), last: VecDeque::new() }
    }

    /// Repeats the last lines as the service wrote them. The agent looks for the cause of a failure in the end of the output.
    pub fn repeat_last(&mut self) -> io::Result<()> {
        self.last.iter().try_for_each(|line| self.to.write_all(line))
    }

    fn finish_line(&mut self) -> io::Result<()> {
        if self.unfinished.is_empty() {
            return Ok(());
        }
        let mut line = self.mask.bytes(&std::mem::take(&mut self.unfinished)).into_owned();
        if !line.ends_with(b"\n") {
            line.push(b'\n');
        }
        let written = self.to.write_all(&[self.prefix.as_bytes(), &line].concat());
        if self.last.len() == KEPT_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line);
        written
    }
}

impl<W: Write> Write for Lines<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished.extend_from_slice(part);
            if part.ends_with(b"\n") || self.unfinished.len() >= LINE_BYTES {
                self.finish_line()?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Copies the output until the container has exited. It begins once the output of the earlier run is complete.
pub async fn follow(docker: Docker, container: String, output: SharedOutput) {
    let mut output = output.lock().await;
    output.writer().last.clear();
    loop {
        output.follow_once(&docker, &container).await;
        let has_exited = match ask(docker.inspect_container(&container, None)).await {
            Ok(found) => found.state.is_some_and(|state| state.running != Some(true)),
            Err(error) => crate::error::has_status(&error, 404),
        };
        if has_exited {
            break;
        }
        sleep(RETRY_AFTER).await;
    }
    output.finish(&docker, &container).await;
    let _guard_has_ended = output.writer().finish_line();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_masked_although_it_arrives_in_parts() {
        let mut lines = Lines::new(Vec::new(), "db", Mask::new(&["sesame".to_owned()].into()));
        for part in ["one\nopen ses", "ame\nno end"] {
            lines.write_all(part.as_bytes()).unwrap();
        }
        lines.finish_line().unwrap();
        lines.repeat_last().unwrap();
        assert_eq!(
            String::from_utf8(lines.to).unwrap(),
            "db | one\ndb | open ***\ndb | no end\none\nopen ***\nno end\n"
        );
    }
}

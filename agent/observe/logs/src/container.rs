//! Lines as container runtimes store them: each has a time, the stream, and the line that the program wrote, or a part
//! of a long one.
//!
//! containerd, CRI-O and Podman write `2026-01-02T03:04:05.678Z stderr F text`, with `P` for all parts but the last one.
//! Docker writes JSON, which [`Assembler`] turns into that form.

use std::borrow::Cow;

use holdfast_common::terminal;
use serde::Deserialize;

use crate::line::Time;
use crate::line::timestamp;

/// Bytes of a line that is put together. The rest is left out.
const MAX_BYTES: usize = 64 * 1024;
/// Docker splits longer lines. All parts but the last one have this size.
const DOCKER_PART: usize = 16 * 1024;

/// One stored line.
#[derive(Debug, PartialEq)]
pub(crate) struct Stored<'a> {
    pub time: Time,
    /// All before `F` or `P`.
    head: &'a str,
    stream: Stream,
    is_partial: bool,
    /// What the program wrote.
    pub text: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Stream {
    Output,
    Error,
}

impl<'a> Stored<'a> {
    pub fn parse(line: &'a str) -> Option<Stored<'a>> {
        // Looks at one byte of most lines.
        if line.as_bytes().get(10) != Some(&b'T') {
            return None;
        }
        let (time, rest) = line.split_once(' ')?;
        let (stream, rest) = match rest.strip_prefix("stdout ") {
            Some(rest) => (Stream::Output, rest),
            None => (Stream::Error, rest.strip_prefix("stderr ")?),
        };
        let head = line[..line.len() - rest.len()].trim_end();
        let (tags, text) = rest.split_once(' ').unwrap_or((rest, ""));
        let is_partial = match tags.split(':').next()? {
            "F" => false,
            "P" => true,
            _ => return None,
        };
        let (time, _) = timestamp::read(time.as_bytes())?;
        Some(Stored { time, head, stream, is_partial, text })
    }
}

/// A line of Docker's driver json-file.
#[derive(Deserialize)]
struct DockerLine<'a> {
    #[serde(borrow)]
    log: Cow<'a, str>,
    #[serde(borrow)]
    stream: Cow<'a, str>,
    #[serde(borrow)]
    time: Cow<'a, str>,
}

/// The same line in the form of the other runtimes.
fn from_docker(line: &str) -> Option<String> {
    if !line.starts_with("{\"log\":") {
        return None;
    }
    let DockerLine { log, stream, time } = serde_json::from_str(line).ok()?;
    let text = log.trim_end_matches(['\n', '\r']);
    let tag = if text.len() == log.len() && log.len() >= DOCKER_PART { "P" } else { "F" };
    let line = format!("{time} {stream} {tag} {}", terminal::lines(text).pop().unwrap_or_default());
    Stored::parse(&line).is_some().then_some(line)
}

/// A line that is complete.
#[derive(Debug)]
pub(crate) struct Whole<'a> {
    pub line: Cow<'a, str>,
    pub stream: Stream,
    /// How many stored lines it was.
    pub parts: usize,
}

/// Puts the parts of long lines together.
#[derive(Debug, Default)]
pub(crate) struct Assembler {
    /// The beginnings of lines of both streams, and how many parts they have.
    begun: [Option<(String, usize)>; 2],
}

impl Assembler {
    /// Adds a line as it is stored. Returns the stream if the line goes on in another one.
    pub fn add<'a>(&mut self, line: &'a str) -> Result<Whole<'a>, Stream> {
        let line = from_docker(line).map_or(Cow::Borrowed(line), Cow::Owned);
        let Some(stored) = Stored::parse(&line) else {
            return Ok(Whole { line, stream: Stream::Output, parts: 1 });
        };
        let stream = stored.stream;
        let begun = &mut self.begun[stream as usize];
        if begun.is_none() && !stored.is_partial {
            return Ok(Whole { line, stream, parts: 1 });
        }
        let (text, parts) = begun.get_or_insert_with(|| (format!("{} F ", stored.head), 0));
        let room = MAX_BYTES.saturating_sub(text.len());
        text.push_str(&stored.text[..stored.text.floor_char_boundary(room)]);
        *parts += 1;
        if stored.is_partial {
            return Err(stream);
        }
        self.take(stream).ok_or(stream)
    }

    /// Takes a line that hasn't ended.
    pub fn take_begun(&mut self) -> Option<Whole<'static>> {
        self.take(Stream::Output).or_else(|| self.take(Stream::Error))
    }

    fn take(&mut self, stream: Stream) -> Option<Whole<'static>> {
        let (line, parts) = self.begun[stream as usize].take()?;
        Some(Whole { line: line.into(), stream, parts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assemble(lines: &[&str]) -> Vec<(String, usize)> {
        let mut assembler = Assembler::default();
        let mut whole: Vec<_> = lines
            .iter()
            .filter_map(|line| assembler.add(line).ok())
            .map(|whole| (whole.line.into_owned(), whole.parts))
            .collect();
        whole.extend(std::iter::from_fn(|| assembler.take_begun()).map(|w| (w.line.into_owned(), w.parts)));
        whole
    }

    #[test]
    fn parts_are_joined_by_stream() {
        let lines = [
            "2026-01-02T03:04:05.1Z stdout P one, ",
            "2026-01-02T03:04:05.2Z stderr F other",
            "2026-01-02T03:04:05.3Z stdout P two, ",
            "2026-01-02T03:04:05.4Z stdout F three",
            "plain",
            "2026-01-02T03:04:05.5Z stderr P no end",
        ];
        let expected = [
            ("2026-01-02T03:04:05.2Z stderr F other", 1),
            ("2026-01-02T03:04:05.1Z stdout F one, two, three", 3),
            ("plain", 1),
            ("2026-01-02T03:04:05.5Z stderr F no end", 1),
        ];
        assert_eq!(assemble(&lines), expected.map(|(line, parts)| (line.to_owned(), parts)));
    }

    #[test]
    fn lines_of_docker_have_the_same_form() {
        let docker = |log: &str| {
            let log = serde_json::to_string(log).unwrap();
            format!("{{\"log\":{log},\"stream\":\"stdout\",\"time\":\"2026-01-02T03:04:05.1Z\"}}")
        };
        let long = "x".repeat(DOCKER_PART);
        let lines = [docker("\u{1b}[31mone\u{1b}[0m\n"), docker(&long), docker("y\n"), docker("no break")];
        let lines: Vec<&str> = lines.iter().map(|line| &**line).collect();
        let head = "2026-01-02T03:04:05.1Z stdout F ";
        let expected = [("one", 1), (&*format!("{long}y"), 2), ("no break", 1)];
        assert_eq!(assemble(&lines), expected.map(|(line, parts)| (format!("{head}{line}"), parts)));
    }

    #[test]
    fn the_length_of_a_line_is_limited() {
        let part = format!("2026-01-02T03:04:05.1Z stdout P {}", "ä".repeat(10_001));
        let whole = assemble(&vec![&*part; 100]);
        assert_eq!((whole.len(), whole[0].1), (1, 100));
        assert!((MAX_BYTES - 2..=MAX_BYTES).contains(&whole[0].0.len()));
    }
}

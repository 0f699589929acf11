//! Picks the lines of one service from the output of a Compose project, in which each line begins with `SERVICE | `.

use cluster_core::time::WallTime;
use holdfast_common::limits::LOG_CHUNK_BYTES;
use holdfast_guard::logs::{self, select::Selected};
use std::{collections::VecDeque, io, path::Path};

#[derive(Clone)]
pub struct ServiceFilter {
    prefix: String,
    unfinished: Vec<u8>,
}

impl ServiceFilter {
    /// `None` for an empty name.
    pub fn of(service: &str) -> Option<Self> {
        (!service.is_empty()).then(|| Self { prefix: format!("{service} | "), unfinished: Vec::new() })
    }

    /// Returns the service's complete lines without their prefix, and keeps the rest for the next call.
    pub fn apply(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut kept = Vec::new();
        self.visit(bytes, |_, line| kept.extend_from_slice(line));
        kept
    }

    /// The bytes that were read but not yet returned.
    pub const fn pending_bytes(&self) -> u64 {
        self.unfinished.len() as u64
    }

    /// After a gap in the output.
    pub fn reset(&mut self) {
        self.unfinished.clear();
    }

    /// Also gives `found` the position in `bytes` at which the line ends.
    fn visit(&mut self, bytes: &[u8], mut found: impl FnMut(usize, &[u8])) {
        let mut end = 0;
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            end += part.len();
            self.unfinished.extend_from_slice(part);
            if part.ends_with(b"\n") {
                if let Some(line) = self.unfinished.strip_prefix(self.prefix.as_bytes()) {
                    found(end, line);
                }
                self.unfinished.clear();
            }
        }
    }

    /// Moves the beginning of `selected` to the newest lines of the service that are within both limits. Blocks.
    pub fn narrow(
        mut self,
        dir: &Path,
        created_at: Option<WallTime>,
        mut selected: Selected,
        lines_max: u64,
        bytes_max: u64,
    ) -> io::Result<Selected> {
        // Where each line ends, and its length.
        let mut lines: VecDeque<(u64, u64)> = VecDeque::new();
        let (mut offset, mut bytes) = (selected.range.start, 0);
        while offset < selected.range.end {
            let chunk = logs::read_of(dir, created_at, logs::From::Offset(offset), LOG_CHUNK_BYTES)?;
            if chunk.bytes.is_empty() {
                break;
            }
            self.visit(&chunk.bytes, |end, line| {
                lines.push_back((chunk.offset + end as u64, line.len() as u64));
                bytes += line.len() as u64;
            });
            while (lines.len() as u64 > lines_max || (bytes > bytes_max && lines.len() > 1))
                && let Some((end, length)) = lines.pop_front()
            {
                bytes -= length;
                selected.omitted_bytes += length;
                selected.range.start = end.min(selected.range.end);
                selected.follow_from = end;
                selected.dropped = false;
            }
            offset = chunk.offset + chunk.bytes.len() as u64;
        }
        Ok(selected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_guard::{logs::Writer, spec::LogLimits};

    #[test]
    fn lines_of_the_service_are_found_across_chunks() {
        let mut filter = ServiceFilter::of("db").unwrap();
        let chunks = ["db2 | no\nweb | db | no\nd", "b | one\ndb | t", "wo\nholdfast: no\ndb | unfinished"];
        assert_eq!(chunks.map(|chunk| filter.apply(chunk.as_bytes())).concat(), b"one\ntwo\n");
        assert_eq!(filter.pending_bytes(), 15);
    }

    #[test]
    fn limits_count_only_the_lines_of_the_service() {
        let dir = tempfile::tempdir().unwrap();
        let text = format!("db | one\ndb | two\ndb | three\n{}", "web | noise\n".repeat(50_000));
        Writer::open(dir.path(), LogLimits::default()).unwrap().write(text.as_bytes()).unwrap();
        let all = Selected { range: 0..text.len() as u64, ..Selected::default() };
        let newest = ServiceFilter::of("db").unwrap().narrow(dir.path(), None, all, 2, 1_000).unwrap();
        assert_eq!((newest.range.start, newest.omitted_bytes), (9, 4));
    }
}

//! Finds the part of a slot's output that a reader asks for. Reads one block at a time, however large the output is.

use super::{From, begin_of, ends, read, times};
use cluster_core::time::WallTime;
use std::{io, ops::Range, path::Path};

const BLOCK_BYTES: usize = 64 << 10;

/// Where the output should begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// At this offset, even within a line.
    Offset(u64),
    /// This many bytes before the end, even within a line.
    Bytes(u64),
    /// With the lines that fit into this many bytes, and at least the last one.
    LinesWithin(u64),
    /// With the newest lines that meet both limits. `since` is by the host's clock.
    Lines { count: Option<u64>, since: Option<WallTime> },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selected {
    /// Ends at the present end of the stream.
    pub range: Range<u64>,
    /// Where the last line begins if it is unfinished and `range` is empty. Otherwise `range.start`.
    pub follow_from: u64,
    /// Bytes before `range` that another selection would show.
    pub omitted_bytes: u64,
    /// The selection reaches back to output that isn't kept any more.
    pub dropped: bool,
    /// Times are missing, so `range` may begin more than a second before `since`.
    pub begins_early: bool,
}

/// With `created_at`, selects only output of the workload that was created then.
pub fn select(dir: &Path, created_at: Option<WallTime>, selection: Selection) -> io::Result<Selected> {
    let own = created_at.map_or(Ok(0), |created_at| begin_of(dir, created_at))?;
    let oldest = read(dir, From::Offset(own), 0)?;
    let (kept, end) = (oldest.offset, oldest.end);
    let has_dropped = own < kept;
    // A rotation cuts a line.
    let first_line = if has_dropped { next_line(dir, kept..end)?.unwrap_or(kept) } else { kept };
    let line_of = |offset: u64| after_newline(dir, first_line..offset, 1);
    let mut begins_early = false;
    let wanted = match selection {
        Selection::Offset(offset) => offset.min(end),
        Selection::Bytes(bytes) => end.saturating_sub(bytes),
        Selection::LinesWithin(bytes) => match end.saturating_sub(bytes) {
            offset if offset <= first_line => 0,
            offset => match next_line(dir, offset - 1..end)? {
                Some(line) => line,
                None => line_of(offset)?.unwrap_or(0),
            },
        },
        Selection::Lines { count, since } => {
            let by_count = match count {
                None => 0,
                Some(0) => end,
                // The last byte belongs to the last line, whether or not it is a newline.
                Some(count) => after_newline(dir, first_line..end.saturating_sub(1), count)?.unwrap_or(0),
            };
            let (by_time, is_exact) = since.map_or(Ok((0, true)), |since| written_since(dir, end, since))?;
            begins_early = !is_exact && by_time >= by_count;
            let is_inside = by_time > first_line && by_time < end;
            by_count.max(if is_inside { line_of(by_time)?.unwrap_or(first_line) } else { by_time })
        }
    };
    let is_exact = matches!(selection, Selection::Offset(_) | Selection::Bytes(_));
    let start = wanted.max(if is_exact { kept } else { first_line });
    let follow_from = if start == end && !is_exact { line_of(end)?.unwrap_or(first_line) } else { start };
    Ok(Selected {
        range: start..end,
        follow_from,
        omitted_bytes: start.saturating_sub(first_line),
        dropped: has_dropped && wanted < start,
        begins_early: begins_early && start < end,
    })
}

/// The first line that begins after `range.start` and before `range.end`.
fn next_line(dir: &Path, range: Range<u64>) -> io::Result<Option<u64>> {
    let mut offset = range.start;
    while offset < range.end {
        let block = read(dir, From::Offset(offset), BLOCK_BYTES)?;
        if let Some(at) = block.bytes.iter().position(|byte| *byte == b'\n') {
            return Ok(Some(block.offset + at as u64 + 1).filter(|line| *line < range.end));
        }
        if block.bytes.is_empty() {
            break;
        }
        offset = block.offset + block.bytes.len() as u64;
    }
    Ok(None)
}

/// The offset after the `count`th newline in `range`, counted from its end. `count` is at least 1.
fn after_newline(dir: &Path, range: Range<u64>, mut count: u64) -> io::Result<Option<u64>> {
    let mut end = range.end;
    while end > range.start {
        let length = usize::try_from(end - range.start).map_or(BLOCK_BYTES, |rest| rest.min(BLOCK_BYTES));
        let start = end - length as u64;
        let block = read(dir, From::Offset(start), length)?;
        if block.offset != start {
            // It was rotated away just now.
            break;
        }
        for (at, _) in block.bytes.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            count -= 1;
            if count == 0 {
                return Ok(Some(start + at as u64 + 1));
            }
        }
        end = start;
    }
    Ok(None)
}

/// The last offset before which all output is known to be older than `since`, and whether the output after it is known
/// to be new enough. The times of the segment files also tell about output without entries.
fn written_since(dir: &Path, end: u64, since: WallTime) -> io::Result<(u64, bool)> {
    let entries = times::read(dir, end);
    let by_entry = entries.iter().take_while(|entry| entry.previous < since || entry.offset == 0).last();
    let old_segments = ends(dir)?.into_iter().take_while(|(_, written)| times::wall_time(*written) < since);
    let by_segment = old_segments.last().map_or(0, |(after, _)| after.min(end));
    let offset = by_segment.max(by_entry.map_or(0, |entry| entry.offset));
    let is_new = |entry: &times::Entry| entry.at.0.saturating_add(times::RESOLUTION_MS) >= since.0;
    Ok((offset, by_entry.is_some_and(is_new)))
}

#[cfg(test)]
#[path = "select_tests.rs"]
mod tests;

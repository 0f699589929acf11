//! Gives up WAL that can't be archived, before it fills the disk and stops the primary.

use super::marks;
use crate::{
    disk,
    postgresql::{
        error::{Error, Result},
        wal::{self, Layout},
    },
};
use std::path::Path;

/// Fewer waiting segments are no backlog, and wouldn't free a disk that something else has filled.
const KEPT_SEGMENTS: u64 = 4;

/// Removing the backlog takes a checkpoint, so it happens while as much is still free.
const fn is_too_much(segments: u64, segment_bytes: u64, free_bytes: u64) -> bool {
    segments > KEPT_SEGMENTS && segments * segment_bytes > free_bytes
}

/// Marks all waiting segments as archived if they take more room than is left. Returns their number.
pub fn give_up(data: &Path, layout: Layout) -> Result<usize> {
    let dir = wal::directory(data);
    let names = wal::names_in(&dir.join("archive_status"))?;
    let waiting = names
        .iter()
        .filter_map(|name| name.strip_suffix(".ready"))
        .filter(|name| layout.parse(name).is_some());
    let waiting: Vec<&str> = waiting.collect();
    if !is_too_much(
        waiting.len() as u64,
        layout.segment_bytes,
        disk::space(&dir).map_err(Error::file(&dir))?.free,
    ) {
        return Ok(0);
    }
    waiting.iter().try_for_each(|name| marks::mark_done(&dir, name))?;
    Ok(waiting.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_may_take_half_of_the_room() {
        assert!(!is_too_much(100, 16 << 20, 2 << 30));
        assert!(is_too_much(100, 16 << 20, 1 << 30));
        assert!(!is_too_much(2, 16 << 20, 0));
    }
}

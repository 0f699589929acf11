//! Repairs the WAL of a standby that has crashed just after it began to follow a new timeline.
//!
//! The first segment of a timeline repeats that of its parent up to the fork, and a standby receives it from its beginning.
//! A recovery prefers the newer file even if that ends before the fork, and then fails at every start.

use super::{
    error::{Error, Result},
    wal::{Fork, Layout, Segment},
};
use std::{fs, path::Path};

/// Removes such files from the directory of the WAL. They have nothing that the parent's segment lacks.
pub fn remove(layout: Layout, dir: &Path) -> Result<()> {
    for segment in layout.segments_in(dir)? {
        if is_torn(layout, dir, segment) {
            let file = dir.join(layout.name(segment));
            fs::remove_file(&file).map_err(Error::file(&file))?;
        }
    }
    Ok(())
}

/// False if anything can't be read.
fn is_torn(layout: Layout, dir: &Path, segment: Segment) -> bool {
    let end = segment.start + layout.segment_bytes;
    let fork =
        fork_of(dir, segment.timeline).filter(|fork| (segment.start + 1..end).contains(&fork.position));
    let Some(fork) = fork else { return false };
    let is_written = |segment, number: u64| {
        let page = number * layout.page_bytes;
        layout.position_of_page(dir, segment, page).map(|position| position == page)
    };
    let parent = Segment { timeline: fork.parent, ..segment };
    let last_common = (fork.position - 1) / layout.page_bytes;
    (last_common..end / layout.page_bytes).all(|number| is_written(segment, number) == Some(false))
        && (segment.start / layout.page_bytes..=last_common)
            .all(|number| is_written(parent, number) == Some(true))
}

fn fork_of(dir: &Path, timeline: u32) -> Option<Fork> {
    let history = fs::read_to_string(dir.join(format!("{timeline:08X}.history"))).ok()?;
    Fork::parse(history.trim_end().lines().next_back()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAYOUT: Layout = Layout { segment_bytes: 0x400, page_bytes: 0x100 };

    /// The fork is in the third of four pages.
    fn is_kept(pages_of_parent: &[u64], pages_of_child: &[u64]) -> bool {
        let dir = tempfile::tempdir().unwrap();
        let file = |timeline| dir.path().join(LAYOUT.name(Segment { start: 0x400, timeline }));
        fs::write(dir.path().join("00000003.history"), "1\t0/100\treason\n\n2\t0/680\treason\n").unwrap();
        for (timeline, written) in [(2, pages_of_parent), (3, pages_of_child)] {
            let positions =
                (0..4).map(|page| if written.contains(&page) { 0x400 + page * 0x100 } else { 0_u64 });
            let content: Vec<u8> = positions.flat_map(|position| position.to_ne_bytes().repeat(32)).collect();
            fs::write(file(timeline), content).unwrap();
        }
        remove(LAYOUT, dir.path()).unwrap();
        assert!(file(2).exists());
        file(3).exists()
    }

    #[test]
    fn a_segment_is_removed_only_if_its_parent_has_all_of_it() {
        assert!(!is_kept(&[0, 1, 2], &[0]));
        assert!(is_kept(&[0, 1, 2, 3], &[0, 1, 2]), "it has reached the fork");
        assert!(is_kept(&[0, 1, 2], &[0, 3]), "it has records of its own");
        assert!(is_kept(&[0], &[0, 1]), "it has more than its parent");
    }
}

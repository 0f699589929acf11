//! The files by which the server knows which segments are archived.

use crate::postgresql::{
    error::{Error, Result},
    wal::{self, Layout},
};
use holdfast_common::files;
use std::{
    fs,
    path::{Path, PathBuf},
};

pub fn ready(wal: &Path, segment: &str) -> PathBuf {
    wal.join("archive_status").join(segment).with_extension("ready")
}

pub fn done(wal: &Path, segment: &str) -> PathBuf {
    ready(wal, segment).with_extension("done")
}

pub fn mark_done(wal: &Path, segment: &str) -> Result<()> {
    let mark = done(wal, segment);
    if fs::rename(ready(wal, segment), &mark).is_err() && !mark.exists() {
        files::create(&mark).map_err(Error::file(&mark))?;
    }
    Ok(())
}

/// Keeps a new primary from offering segments that other servers have archived, at which its archiver would be stuck. A
/// new copy may have a segment without a mark, and a former primary has the marks of its own backlog.
pub fn mark_archived(data: &Path, layout: Layout, complete_before: u64) -> Result<()> {
    let wal = wal::directory(data);
    let mut segments = layout.segments_in(&wal)?;
    segments.retain(|segment| segment.start < layout.segment_start(complete_before));
    segments.into_iter().try_for_each(|segment| mark_done(&wal, &layout.name(segment)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgresql::wal::Segment;

    #[test]
    fn only_segments_that_the_archive_has_are_marked() {
        let data = tempfile::tempdir().unwrap();
        let wal = wal::directory(data.path());
        fs::create_dir_all(wal.join("archive_status")).unwrap();
        let layout = Layout { segment_bytes: 1 << 24, page_bytes: 8192 };
        let names = [1, 2, 3].map(|number| layout.name(Segment { start: number << 24, timeline: 1 }));
        for file in
            names.iter().map(|name| wal.join(name)).chain(names[1..].iter().map(|name| ready(&wal, name)))
        {
            fs::write(file, "").unwrap();
        }
        mark_archived(data.path(), layout, 3 << 24).unwrap();
        let marks = names.map(|name| (done(&wal, &name).exists(), ready(&wal, &name).exists()));
        assert_eq!(marks, [(true, false), (true, false), (false, true)]);
    }
}

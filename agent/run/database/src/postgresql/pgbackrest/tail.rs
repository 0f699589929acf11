//! The WAL that follows the end of the archive. A restore of the latest state takes it from the data that it replaces.
//!
//! `cluster_core::database::restore` has the order of events.

use super::{Fault, Fetched, routes::Route};
use crate::postgresql::{
    error::{Error, Result},
    wal::{self, Lsn, Segment},
    work::Runner,
};
use cluster_core::database::{archive::Branch, restore::LastCommits};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// A primary that doesn't stop is killed within this time.
const ENDS_WITHIN: Duration = Duration::from_secs(90);

/// The server's loop and the recovery's thread each have a clone.
#[derive(Clone)]
pub struct Tail {
    /// The data directory of this server.
    data: PathBuf,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    ordered: LastCommits,
    is_awaited: bool,
}

impl Tail {
    pub fn new(data: PathBuf, ordered: LastCommits) -> Self {
        Self { data, shared: Arc::new(Mutex::new(Shared { ordered, is_awaited: false })) }
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn order(&self, ordered: LastCommits) {
        let mut shared = self.shared();
        // The end is final, also if a server restarts and looks for its position again.
        if !matches!(shared.ordered, LastCommits::EndAt(_)) {
            shared.ordered = ordered;
        }
    }

    /// Whether the recovery has replayed the whole archive.
    pub fn is_awaited(&self) -> bool {
        self.shared().is_awaited
    }

    /// Has the primary stop, and returns once no further commit is possible.
    pub fn await_end(&self, runner: &Runner) -> Result<()> {
        self.shared().is_awaited = true;
        let began = Instant::now();
        loop {
            let ordered = self.shared().ordered;
            let cause = match ordered {
                LastCommits::EndAt(_) | LastCommits::Replayed => return Ok(()),
                LastCommits::OutOfReach => {
                    "they may be on a host that is away, or whose server doesn't start. Find that host with \
                     `holdfast workload show`, bring it back, and try again"
                }
                _ if began.elapsed() > ENDS_WITHIN => "the servers haven't reported where their WAL ends",
                _ => {
                    runner.pause()?;
                    continue;
                }
            };
            return Err(Fault::LacksLastCommits(cause).into());
        }
    }

    /// PostgreSQL checks that the segment belongs to this database, and continues the last record.
    pub fn fetch(&self, route: &Route<'_>, segment: Segment, to: &Path) -> Result<Fetched> {
        let (layout, dir) = (route.archive.layout, wal::directory(&self.data));
        let file = dir.join(layout.name(segment));
        if !file.try_exists().map_err(Error::file(&file))? || layout.is_spare(&dir, segment) {
            return Ok(Fetched::Nothing);
        }
        fs::copy(&file, to).map_err(Error::file(&file))?;
        Ok(Fetched::File)
    }

    pub fn check_is_reached(&self, route: &Route<'_>, reached: Lsn) -> Result<(), Fault> {
        let replayed = Branch { system: route.archive.system, timeline: route.timeline };
        let end = match self.shared().ordered {
            LastCommits::EndAt(end) => end,
            LastCommits::Replayed => return Ok(()),
            _ => return Err(Fault::EndedEarly(reached.to_string())),
        };
        let is_on_other_branch = match end.branch {
            Some(branch) => branch != replayed,
            None => self.written_segments(route).any(|segment| segment.timeline > route.timeline),
        };
        let cause = if is_on_other_branch {
            "they are on a newer timeline than the one that was restored from the archive. If a primary runs, try again"
        } else if reached.0 < end.position || (end.needs_own_wal && !self.ends_at(route, reached)) {
            "neither the archive nor the restoring server has all of their WAL. If another server has it, move the data \
             directories without it away, and try again"
        } else {
            return Ok(());
        };
        Err(Fault::LacksLastCommits(cause))
    }

    /// This server's WAL from the route's timeline on.
    fn written_segments(&self, route: &Route<'_>) -> impl DoubleEndedIterator<Item = Segment> + use<> {
        let (layout, timeline, dir) = (route.archive.layout, route.timeline, wal::directory(&self.data));
        let segments = layout.segments_in(&dir).unwrap_or_default().into_iter();
        segments.filter(move |segment| segment.timeline >= timeline && !layout.is_spare(&dir, *segment))
    }

    /// Whether this server's WAL has the last record that was replayed, and no later segment.
    fn ends_at(&self, route: &Route<'_>, reached: Lsn) -> bool {
        let layout = route.archive.layout;
        let last = self.written_segments(route).next_back();
        last.is_some_and(|last| {
            last.timeline == route.timeline
                && (last.start..=last.start + layout.segment_bytes).contains(&reached.0)
        })
    }
}

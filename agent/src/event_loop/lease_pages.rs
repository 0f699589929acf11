//! Reads the deadline pages that the keeper writes, to find out whether an instance may start.

use cluster_core::{
    ids::{BootId, LeaseEpoch},
    lease::has_room,
    time::Instant,
};
use holdfast_common::clock;
use holdfast_guard::page::PageReader;
use std::{collections::BTreeMap, path::PathBuf, time::Duration};

/// The least time between two searches for a page. The event loop asks after each input, which may be thousands of times
/// a second.
const SEEK_EVERY: Duration = Duration::from_millis(10);
/// A node has two leases, and instances of the epochs before them may still end. At the limit all pages are opened anew.
const PAGES_MAX: usize = 8;

#[derive(Default)]
struct Page {
    reader: Option<PageReader>,
    sought_at: Instant,
}

pub struct DeadlinePages {
    dir: PathBuf,
    boot: BootId,
    pages: BTreeMap<LeaseEpoch, Page>,
}

impl DeadlinePages {
    pub const fn new(dir: PathBuf, boot: BootId) -> Self {
        Self { dir, boot, pages: BTreeMap::new() }
    }

    /// Whether the deadline of this epoch is far enough ahead. A guard refuses to start anything near it. Always true
    /// for an instance without a lease.
    pub fn has_room(&mut self, epoch: LeaseEpoch) -> bool {
        if epoch == LeaseEpoch::NONE {
            return true;
        }
        if self.pages.len() >= PAGES_MAX && !self.pages.contains_key(&epoch) {
            self.pages.clear();
        }
        let (page, now, boot) = (self.pages.entry(epoch).or_default(), clock::now(), self.boot);
        let holds = |page: &Page| {
            let content = page.reader.as_ref().and_then(|reader| reader.read().ok());
            content.is_some_and(|c| {
                (c.epoch, c.boot) == (epoch, boot) && !c.revoked && has_room(c.deadline, now)
            })
        };
        // The page exists only once the keeper has made it, and a new keeper may make another one.
        if !holds(page) && now.raw.since(page.sought_at) >= SEEK_EVERY {
            *page = Page { reader: PageReader::open(&self.dir, epoch).ok(), sought_at: now.raw };
        }
        holds(page)
    }
}

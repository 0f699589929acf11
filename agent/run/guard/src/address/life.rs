//! How long an address may stay: while the guard of its instance lives, and the instance's lease lasts.

use super::protocol::Order;
use crate::page::PageReader;
use cluster_core::{
    ids::{BootId, LeaseEpoch},
    lease::{self, LONG_LEASE, Page},
    time::Clocks,
};
use holdfast_common::kernel::ProcessHandle;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// The address leaves this long before the kill timer of its instance's guard is due.
const LEAVES_BEFORE: Duration = Duration::from_millis(30);

enum Guard {
    NotStarted,
    Lives(ProcessHandle),
    Ended,
}

pub struct Life {
    guard: Guard,
    own: (LeaseEpoch, BootId),
    guards: PathBuf,
    page: Option<PageReader>,
    /// The last deadline that was read.
    deadline: Option<Clocks>,
}

impl Life {
    pub fn new(order: &Order, guards: &Path, boot: BootId) -> Self {
        let guard = order
            .guard
            .map_or(Guard::NotStarted, |id| id.open().ok().flatten().map_or(Guard::Ended, Guard::Lives));
        Self { guard, own: (order.epoch, boot), guards: guards.to_owned(), page: None, deadline: None }
    }

    /// The guard, until its exit is noticed.
    pub fn guard(&self) -> Option<&ProcessHandle> {
        if let Guard::Lives(guard) = &self.guard { Some(guard) } else { None }
    }

    /// Whether only a new order can bring the address back.
    pub fn has_ended(&mut self, has_agent: bool) -> bool {
        if self.guard().is_some_and(ProcessHandle::has_exited)
            || (matches!(self.guard, Guard::NotStarted) && !has_agent)
        {
            self.guard = Guard::Ended;
        }
        matches!(self.guard, Guard::Ended)
    }

    /// How long the lease lets the address stay. `None`: there is no lease to watch.
    pub fn lease_left(&mut self, now: Clocks) -> Option<Duration> {
        if self.own.0 == LeaseEpoch::NONE {
            return None;
        }
        if self.page.is_none() {
            self.page = PageReader::open(&self.guards, self.own.0).ok();
        }
        if let Some(read) = self.page.as_ref().and_then(|page| page.read().ok()) {
            let page = Page { epoch: read.epoch, boot: read.boot, deadline: read.deadline };
            self.deadline = lease::accept(&page, self.own, now, LONG_LEASE).filter(|_| !read.revoked);
        }
        let left = self.deadline.map(|deadline| lease::kill_at(deadline, now).since(now.boot));
        Some(left.unwrap_or_default().saturating_sub(LEAVES_BEFORE))
    }
}

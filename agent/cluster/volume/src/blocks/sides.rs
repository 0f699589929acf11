//! Passes the disk's operations on side files to their threads.

use super::side::{Outcome, Reporter, SideThread, Target, ViewFiles, end_view};
use crate::view::protocol::ViewMessage;
use cluster_core::volume::{Side, SideOperation, side::Kept};
use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io,
    os::{fd::OwnedFd, unix::net::UnixStream},
    sync::{
        Arc,
        mpsc::{self, Receiver},
    },
    time::Instant,
};

pub struct Sides {
    reporter: Reporter,
    outcomes: Receiver<Outcome>,
    /// `None` if the file of the log can't be opened.
    undo: Option<SideThread>,
    /// The first one is the present view. Another one waits for its `BeginView` in the disk's queue.
    views: VecDeque<(SideThread, Arc<UnixStream>)>,
    /// The operations that the threads have. A save has the time of its start.
    running: BTreeMap<usize, Option<Instant>>,
}

impl Sides {
    /// `signal` is an eventfd, which becomes readable when there are outcomes.
    pub fn new(image: &File, log: Option<File>, signal: OwnedFd) -> io::Result<Self> {
        let (sender, outcomes) = mpsc::channel();
        let reporter = Reporter { outcomes: sender, signal: Arc::new(signal) };
        let undo =
            log.map(|log| SideThread::start(image, Target::Undo(log), reporter.clone())).transpose()?;
        Ok(Self { reporter, outcomes, undo, views: VecDeque::new(), running: BTreeMap::new() })
    }

    /// If this succeeds, `BeginView` must follow.
    pub fn prepare_view(&mut self, image: &File, files: ViewFiles) -> io::Result<()> {
        let reader = files.reader.clone();
        let thread = SideThread::start(image, Target::View(files), self.reporter.clone());
        self.views.push_back((thread.inspect_err(|error| end_view(&reader, &error.to_string()))?, reader));
        Ok(())
    }

    pub fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    pub fn oldest_save(&self) -> Option<Instant> {
        self.running.values().find_map(|since| *since)
    }

    /// Returns the result if the operation is done at once.
    pub fn start(&mut self, number: usize, operation: SideOperation) -> Option<Kept> {
        let view = self.views.front();
        let thread = match operation {
            SideOperation::BeginView => {
                let is_heard = view.is_some_and(|(_, reader)| ViewMessage::Begun.send(reader, &[]).is_ok());
                return Some(if is_heard { Kept::Valid } else { Kept::Abandoned });
            }
            SideOperation::End(Side::View) => {
                if let Some((_, reader)) = self.views.pop_front() {
                    end_view(&reader, "the role of this copy has changed");
                }
                return Some(Kept::Valid);
            }
            SideOperation::Save(Side::View, _) => view.map(|(thread, _)| thread),
            _ => self.undo.as_ref(),
        };
        let Some(thread) = thread else { return Some(Kept::Abandoned) };
        self.running.insert(number, matches!(operation, SideOperation::Save(..)).then(Instant::now));
        thread.push(number, operation);
        None
    }

    pub fn next_outcome(&mut self) -> Option<Outcome> {
        let outcome = self.outcomes.try_recv().ok()?;
        self.running.remove(&outcome.0);
        Some(outcome)
    }
}

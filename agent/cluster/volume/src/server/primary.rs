//! The duty of a primary: lead the protocol, and provide the file system.

use super::{
    Assignment,
    job::{Job, Setback},
    store::Store,
};
use crate::{
    error::Error,
    filesystem::{Filesystem, Progress, Start, handover},
    host,
};
use cluster_core::{
    database::{duty::Lead, volume::orders::Task},
    ids::Generation,
    ledger::{Leading, ServerState, Standby},
    volume::{Order, Status, WaitFor},
};
use holdfast_common::mounts;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// A stop or a switch doesn't wait longer for a write. A lost standby is replaced sooner.
const STOP_WAITS_FOR: Duration = Duration::from_secs(10);
/// A service that was killed can't exit while it waits for a write. It is released after this time.
const KILLED_WAITS_FOR: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tenure {
    Continues,
    Over,
}

pub struct Primary {
    pub generation: Generation,
    pub filesystem: Option<Filesystem>,
    /// Finds the size for an adoption.
    pub measurement: Job<u64>,
    /// `None` while an adoption has no image yet.
    start: Option<Start>,
    /// Offered to the ledger while it has none.
    secret: String,
}

impl Primary {
    pub fn new(generation: Generation, orders: &Assignment) -> Self {
        let adopts = orders.volume.adopts && orders.volume.system.is_none();
        Self {
            generation,
            filesystem: None,
            measurement: Job::default(),
            start: (!adopts).then_some(Start::Existing),
            secret: format!("{:032x}", rand::random::<u128>()),
        }
    }

    pub fn progress(&self) -> Progress {
        self.filesystem.as_ref().map(|filesystem| filesystem.state().progress.clone()).unwrap_or_default()
    }

    /// Tells the I/O process which standby confirms.
    pub fn pass_on(&self, lead: &Lead, orders: &Assignment, store: &mut Store) {
        let Some(process) = store.process.as_mut().filter(|_| self.start.is_some()) else { return };
        let is_strict =
            orders.spec.strict && orders.volume.system.is_some() && orders.volume.task == Task::Serve;
        let wait_for = match lead.confirmer {
            Some(node) => WaitFor::Standby(node),
            None if is_strict => WaitFor::FutureStandby,
            None => WaitFor::Nobody,
        };
        process.order(Order::Lead { generation: self.generation, round: lead.round, wait_for });
    }

    /// `setback` has the last failure of the file system.
    pub fn step(&mut self, orders: &Assignment, store: &mut Store, setback: &mut Setback) -> Tenure {
        let Some(start) = self.start else {
            if setback.may_retry()
                && let Err(error) = self.begin_adoption(orders, store)
            {
                setback.note(error);
            }
            return Tenure::Continues;
        };
        let Some(process) = &mut store.process else { return Tenure::Over };
        if !matches!(process.report.status, Status::Leading { .. }) {
            let is_refused =
                process.data().is_none() || process.label.header.oldest_accepted > self.generation;
            return if is_refused { Tenure::Over } else { Tenure::Continues };
        }
        process.verify(orders.volume.verification, orders.volume.usable_bytes, orders.volume.verifies_slowly);
        let Some(filesystem) = &mut self.filesystem else {
            if setback.may_retry() {
                self.filesystem = Some(Filesystem::start(
                    store.run.clone(),
                    orders.spec.path.clone().into(),
                    process.blocks.clone(),
                    start,
                    orders.volume.clone(),
                    orders.spec.sync,
                ));
            }
            return Tenure::Continues;
        };
        filesystem.order(&orders.volume, orders.spec.sync);
        if filesystem.has_ended() {
            filesystem.take_error().into_iter().for_each(|error| setback.note(error));
            return self.after_failure();
        }
        let mut state = filesystem.state();
        state.obstacle.take().into_iter().for_each(|error| setback.note(error));
        if state.progress.was_mounted {
            setback.clear();
            if state.users.are_gone() && process.waits_for() >= KILLED_WAITS_FOR {
                return Tenure::Over;
            }
        }
        Tenure::Continues
    }

    /// A mount that fails keeps the role, so that the standbys catch up and one of them can take over.
    fn after_failure(&mut self) -> Tenure {
        let progress = self.progress();
        if progress.was_mounted {
            return Tenure::Over;
        }
        self.filesystem = None;
        self.start = progress.is_filled.then_some(Start::Existing);
        Tenure::Continues
    }

    fn begin_adoption(&mut self, orders: &Assignment, store: &mut Store) -> Result<(), Error> {
        let (spec, image) = (orders.spec.clone(), store.path());
        let measure = move || {
            let path: PathBuf = host::check_directory(Path::new(&spec.path))?;
            if mounts::resolve(&image).starts_with(&path) {
                return Err(Error::ContainsImages(path));
            }
            handover::initial_bytes(holdfast_mirror::summarize(&path)?, &spec)
        };
        if let Some(bytes) = self.measurement.poll(measure) {
            self.start = Some(Start::Adoption { system: store.create_for_adoption(bytes)? });
        }
        Ok(())
    }

    /// Waits for the service to stop, and then unmounts.
    pub fn wind_down(&self, store: &Store) -> Tenure {
        let Some((filesystem, process)) = self.filesystem.as_ref().zip(store.process.as_ref()) else {
            return Tenure::Over;
        };
        filesystem.state().users.close();
        if filesystem.state().users.are_gone() {
            filesystem.cancel();
        }
        if filesystem.has_ended() || process.waits_for() >= STOP_WAITS_FOR {
            Tenure::Over
        } else {
            Tenure::Continues
        }
    }

    /// The first report of `Leads` makes the ledger record an adoption.
    pub fn state(&self, orders: &Assignment, store: &Store) -> ServerState {
        let has_data = matches!(self.start, Some(Start::Existing)) || self.progress().is_filled;
        let status = store.process.as_ref().filter(|_| has_data).map(|process| &process.report.status);
        let Some(Status::Leading { proven_round, caught_up, .. }) = status else {
            return ServerState::Starting;
        };
        let leading = Leading {
            round: proven_round.unwrap_or(0),
            is_prepared: true,
            standbys: caught_up
                .iter()
                .map(|node| (*node, Standby { streams: true, ..Standby::default() }))
                .collect(),
            secret: if orders.general.secret.is_empty() { self.secret.clone() } else { String::new() },
            ..Leading::default()
        };
        ServerState::Leads { generation: self.generation, leading }
    }
}

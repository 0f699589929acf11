//! Runs the instances that are placed on this node. `cluster_core::host` decides; this module translates what happens into
//! its events (`events`), and carries out its effects (`effects`).

mod data;
mod effects;
mod ended;
mod events;
mod examination;
mod files;
mod guards;
pub mod output;
mod ports;
mod reporter;
mod servers;
mod stored;
mod supervision;
mod tasks;

pub use tasks::{Certificates, Inheritance, start};

use cluster_core::{
    host::{Event, Findings, Host, Now},
    ledger::Body,
    time::Instant,
};
use holdfast_common::clock;
use holdfast_logs::Rules;
use holdfast_peer::recording::Observation;
use holdfast_workload::addresses::Addresses;
use std::{collections::VecDeque, sync::Arc};
use stored::StoredPlacements;
use tokio::sync::{mpsc, watch};

/// The most reports that wait for the ledger; further ones are dropped.
pub const REPORTS_QUEUED: usize = 4_096;

pub struct Instances {
    host: Host,
    guards: guards::Guards,
    files: files::Files,
    data: data::DataCare,
    supervision: supervision::Supervision,
    servers: servers::Servers,
    addresses: Addresses,
    stored: StoredPlacements,
    launches: holdfast_probes::data::migrations::Launches,
    reports: mpsc::Sender<Body>,
    findings: watch::Receiver<Findings>,
    /// Rules for well-known messages.
    rules: Arc<Rules>,
    /// What this node finds out about itself.
    observed: watch::Receiver<Arc<Observation>>,
}

impl Instances {
    #[must_use]
    pub const fn host(&self) -> &Host {
        &self.host
    }

    /// Passes the event to the host, and then the answers that its effects have at once.
    pub fn step(&mut self, now: Instant, event: Event<'_>) {
        let now = Now { raw: now, wall: clock::wall() };
        let ledger =
            if let Event::Ledger(ledger) | Event::ServersDue(ledger) = event { Some(ledger) } else { None };
        let mut events: VecDeque<Event<'_>> =
            self.observations().map(Event::Observed).chain([event]).collect();
        while let Some(event) = events.pop_front() {
            let mut effects = Vec::new();
            self.host.step(now, event, &mut effects);
            for effect in effects {
                events.extend(self.carry_out(effect, ledger));
            }
        }
    }
}

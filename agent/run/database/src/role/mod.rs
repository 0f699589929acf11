//! Carries out the duty of a server, a step at a time.
//!
//! Four rules keep confirmed commits safe:
//!
//! 1. The guard watches the lease from before the promotion until after the stop.
//! 2. The data has its generation before it has a record of that generation.
//! 3. A server that has held after a generation never follows or leads it again, whatever an agent with an old ledger says.
//! 4. A copy begins to follow only once the ledger has admitted it.

mod follow;
#[cfg(test)]
mod tests;

use crate::{
    background::is_over,
    engine::{Availability, Engine, Position},
    protocol::Message,
    say,
};
use cluster_core::{
    database::duty::{Duty, Lead, STAYS_DOWN, Source},
    ids::{Generation, LeaseEpoch},
    ledger::{ServerReport, ServerState},
};
use follow::Follower;
use std::{io, time::Instant};

#[derive(Debug, thiserror::Error)]
pub enum RoleError<E> {
    #[error(transparent)]
    Engine(#[from] E),
    #[error("the guard doesn't answer: {0}")]
    Guard(io::Error),
    /// What a download or a transfer has said when it failed.
    #[error("{0}")]
    Earlier(String),
}

type Outcome<T, E> = Result<T, RoleError<<E as Engine>::Error>>;

pub struct Role<E, L> {
    engine: E,
    /// Asks the guard to watch a lease, or none. Returns whether it does.
    lease: L,
    /// `None` until the first orders. Without their settings no server is started.
    duty: Option<Duty>,
    /// When the server has stopped for a planned switch.
    switched_at: Option<Instant>,
    /// The last restore that it has carried out.
    restored: Option<u64>,
    /// The restore that this server is to carry out.
    ordered_restore: Option<u64>,
    /// The restore for which it no longer tries to start its present data.
    gave_up_for: Option<u64>,
    /// The version of the workload in the newest orders.
    version: u64,
    /// The newest generation whose end this server has reported.
    ended: Generation,
    /// Set while the server may accept writes.
    leads: Option<Generation>,
    follower: Follower,
    report: ServerReport,
    is_changing: bool,
}

impl<E: Engine, L: FnMut(LeaseEpoch) -> io::Result<bool>> Role<E, L> {
    pub fn new(engine: E, lease: L) -> Self {
        Self {
            engine,
            lease,
            duty: None,
            switched_at: None,
            restored: None,
            ordered_restore: None,
            gave_up_for: None,
            version: 0,
            ended: Generation(0),
            leads: None,
            follower: Follower::default(),
            report: ServerReport::default(),
            is_changing: true,
        }
    }

    pub const fn is_changing(&self) -> bool {
        self.is_changing
    }

    pub fn order(&mut self, message: Message) {
        let present = self.leads.unwrap_or_default();
        let is_outdated = match &message.orders.duty {
            Duty::Lead(Lead { generation, .. }) | Duty::Follow(Source { generation, .. }) => {
                *generation <= self.ended || *generation < present
            }
            Duty::Hold { after: generation } | Duty::StepDown { generation } => *generation < present,
            Duty::Wait => false,
        };
        if is_outdated {
            return;
        }
        self.engine.configure(&message);
        self.version = message.orders.version;
        let of_snapshot = message.download.as_ref().map(|(order, _)| *order);
        self.ordered_restore = message.orders.archive.restore.map(|restore| restore.order).or(of_snapshot);
        self.report.passwords = message.checksum();
        self.note_download(message.download);
        self.duty = Some(message.orders.duty);
    }

    /// # Errors
    /// The instance must exit.
    pub fn step(&mut self) -> Outcome<ServerReport, E> {
        self.engine.watch()?;
        let Some(duty) = self.duty.clone() else { return Ok(self.report.clone()) };
        match self.leads {
            Some(generation) if !matches!(&duty, Duty::Lead(lead) if lead.generation == generation) => {
                self.step_down(generation)?;
            }
            _ => {
                let state = self.carry_out(&duty);
                self.update_report(state);
            }
        }
        Ok(self.report.clone())
    }

    /// Stops the server, and returns the last report.
    pub fn end(&mut self) -> Outcome<ServerReport, E> {
        self.engine.cancel();
        if let Some(generation) = self.leads {
            self.step_down(generation)?;
        } else {
            self.engine.stop();
            self.report.state = ServerState::Starting;
        }
        Ok(self.report.clone())
    }

    fn carry_out(&mut self, duty: &Duty) -> Outcome<ServerState, E> {
        self.cancel_needless_copy(duty);
        self.is_changing = false;
        match duty {
            _ if self.follower.is_transferring() => self.continue_transfer(),
            Duty::Wait | Duty::Hold { .. } if !is_over(self.switched_at, STAYS_DOWN) => {
                Ok(self.report.state.clone())
            }
            Duty::Wait => self.wait(),
            Duty::Hold { after } => self.hold(*after),
            Duty::Lead(lead) => self.lead(lead),
            Duty::StepDown { generation } => Ok(self.stepped_down(*generation)),
            Duty::Follow(source) => self.follow(source),
        }
    }

    fn update_report(&mut self, state: Outcome<ServerState, E>) {
        let mut condition = self.engine.condition();
        match state {
            Ok(state) => self.report.state = state,
            Err(error) => {
                condition.problems.insert(0, error.to_string());
                // A primary that doesn't answer for a moment still leads.
                if self.leads.is_none() {
                    self.report.state = ServerState::Starting;
                }
            }
        }
        let problems = condition.problems.join("; ");
        if problems != self.report.trouble && !problems.is_empty() {
            say(&problems);
        }
        self.report.trouble = problems;
        self.report.data = self.engine.data();
        self.report.copy = self.engine.copy();
        self.report.needs_restart = condition.needs_restart;
        self.report.is_stalled = condition.is_stalled;
        self.report.is_impaired = condition.is_impaired;
        self.report.kept = condition.kept.map(|dir| dir.display().to_string()).unwrap_or_default();
        self.report.archiving = condition.archiving.map(Box::new);
        self.report.restored = condition.restored.map(Box::new);
        self.report.upgrade = condition.upgrade;
        self.report.software = condition.software.map(Box::new);
        self.note_download(condition.download);
        if condition.is_current {
            self.report.version = self.version;
        }
    }

    /// The agent downloads snapshots, and the engine restores from an archive. The later order is the one that matters.
    fn note_download(&mut self, download: Option<(u64, Result<(), String>)>) {
        let order = |download: &Option<(u64, _)>| download.as_ref().map(|(order, _)| *order);
        if order(&download) >= order(&self.report.download) {
            self.report.download = download;
        }
    }

    fn step_down(&mut self, generation: Generation) -> Outcome<(), E> {
        say("this server stops as the primary");
        let stopped_at = self.engine.stop();
        (self.lease)(LeaseEpoch::NONE).map_err(RoleError::Guard)?;
        self.leads = None;
        self.ended = self.ended.max(generation);
        self.is_changing = true;
        self.report.state = ServerState::SteppedDown { generation, stopped_at };
        self.report.needs_restart = false;
        match self.duty {
            Some(Duty::Lead(lead)) if lead.generation == generation => self.duty = Some(Duty::Wait),
            Some(Duty::StepDown { .. }) => self.switched_at = Some(Instant::now()),
            _ => {}
        }
        Ok(())
    }

    fn stepped_down(&mut self, generation: Generation) -> ServerState {
        self.ended = self.ended.max(generation);
        match self.report.state {
            ServerState::SteppedDown { generation: known, .. } if known == generation => {
                self.report.state.clone()
            }
            _ => ServerState::SteppedDown { generation, stopped_at: None },
        }
    }

    /// Data that Holdfast hasn't run isn't touched without an order.
    fn has_own_data(&self) -> bool {
        self.engine.data().is_some_and(|data| data.generation != Generation(0))
    }

    fn wait(&mut self) -> Outcome<ServerState, E> {
        let answers = self.has_own_data() && self.engine.stand_by()? == Availability::Answers;
        Ok(if answers { ServerState::Waits } else { ServerState::Starting })
    }

    fn hold(&mut self, after: Generation) -> Outcome<ServerState, E> {
        self.ended = self.ended.max(after);
        let held = if self.has_own_data() { self.position()? } else { Some(Position::Exactly(0)) };
        self.report.may_have_more = matches!(held, Some(Position::AtLeast(_)));
        let Some(Position::Exactly(position) | Position::AtLeast(position)) = held else {
            self.is_changing = true;
            return Ok(ServerState::Starting);
        };
        Ok(ServerState::Holds { after, position })
    }

    /// Data that doesn't start must not hold up the restore that replaces it.
    fn position(&mut self) -> Outcome<Option<Position>, E> {
        let ready = self.ordered_restore.filter(|order| self.report.download == Some((*order, Ok(()))));
        if ready.is_none() {
            return Ok(self.engine.hold()?);
        }
        if self.gave_up_for != ready {
            if let Ok(position) = self.engine.hold() {
                return Ok(position);
            }
            self.engine.stop();
            self.gave_up_for = ready;
        }
        Ok(Some(Position::AtLeast(0)))
    }

    fn lead(&mut self, lead: &Lead) -> Outcome<ServerState, E> {
        self.is_changing = true;
        if self.leads.is_none() {
            self.take_role(lead)?;
        }
        let Some(generation) = self.leads else { return Ok(self.report.state.clone()) };
        assert_eq!(generation, lead.generation, "a primary steps down before it leads another generation");
        self.engine.mark(generation)?;
        let Some(leading) = self.engine.lead(lead)? else { return Ok(self.report.state.clone()) };
        self.is_changing = leading.round != lead.round
            || lead.prepares_switch
            || leading.standbys.values().any(|standby| !standby.streams);
        Ok(ServerState::Leads { generation, leading })
    }

    /// Sets `leads`, once the data is there and the guard watches the lease.
    fn take_role(&mut self, lead: &Lead) -> Outcome<(), E> {
        if let Some(order) = lead.restores.filter(|order| self.restored != Some(*order)) {
            let Some((_, downloaded)) = self.report.download.clone().filter(|(of, _)| *of == order) else {
                return Ok(());
            };
            downloaded.map_err(RoleError::Earlier)?;
            self.engine.restore(order)?;
            self.restored = Some(order);
        }
        if self.engine.data().is_none() && lead.may_create && !self.engine.create()? {
            return Ok(());
        }
        if (self.lease)(lead.epoch).map_err(RoleError::Guard)? {
            self.leads = Some(lead.generation);
            say(&format!("this server becomes the primary, generation {}", lead.generation));
        }
        Ok(())
    }
}

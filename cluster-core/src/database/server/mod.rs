//! Carries out the duty of a database's server, a step at a time. All that it does goes through an [`Engine`].
//!
//! Four rules keep confirmed commits safe:
//!
//! 1. The guard watches the lease from before the promotion until after the stop.
//! 2. The data has its generation before it has a record of that generation.
//! 3. A server that has held after a generation never follows or leads it again, whatever an agent with an old ledger says.
//! 4. A copy begins to follow only once the ledger has admitted it.

mod engine;
mod follow;
#[cfg(test)]
mod tests;

pub use engine::{Availability, Condition, Engine, Following, Keep, Position, Progress, Transfer};

use super::duty::{Duty, Lead, Orders, STAYS_DOWN, Source};
use crate::{
    ids::{Generation, LeaseEpoch},
    ledger::{ServerReport, ServerState},
    time::Instant,
};
use core::time::Duration;
use follow::Follower;

#[derive(Debug, thiserror::Error)]
pub enum RoleError<E> {
    #[error(transparent)]
    Engine(#[from] E),
    /// What a download or a transfer has said when it failed.
    #[error("{0}")]
    Earlier(String),
}

type Outcome<T, E> = Result<T, RoleError<<E as Engine>::Error>>;

/// The order of a restore, and how its download has ended.
pub type Download = (u64, Result<(), String>);

/// One run of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Role {
    /// Set for `STAYS_DOWN` after the server has stopped for a planned switch.
    stays_down: Option<Pause>,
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
}

/// It begins with the next step, because the step that causes it may have waited for the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Pause {
    since: Option<Instant>,
}

impl Pause {
    fn has_lasted(&mut self, now: Instant, length: Duration) -> bool {
        now.since(*self.since.get_or_insert(now)) >= length
    }
}

/// How soon the next step should come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Clients may be waiting.
    Changing,
    Settled,
}

/// One step of a role.
struct Step<'s, E> {
    role: &'s mut Role,
    engine: &'s mut E,
    now: Instant,
    is_changing: bool,
}

impl Role {
    /// Whether this duty comes from a ledger that is older than what the server knows. Such orders must be dropped.
    #[must_use]
    pub fn is_outdated(&self, duty: &Duty) -> bool {
        let present = self.leads.unwrap_or_default();
        match duty {
            Duty::Lead(Lead { generation, .. }) | Duty::Follow(Source { generation, .. }) => {
                *generation <= self.ended || *generation < present
            }
            Duty::Hold { after: generation } | Duty::StepDown { generation } => *generation < present,
            Duty::Wait => false,
        }
    }

    /// Takes what new orders have beside the duty. `snapshot` is the agent's download.
    pub fn note_orders<S>(&mut self, orders: &Orders<S>, passwords: Option<u16>, snapshot: Option<Download>) {
        self.version = orders.version;
        let of_snapshot = snapshot.as_ref().map(|(order, _)| *order);
        self.ordered_restore = orders.archive.restore.map(|restore| restore.order).or(of_snapshot);
        self.report.passwords = passwords;
        self.note_download(snapshot);
    }

    #[must_use]
    pub const fn report(&self) -> &ServerReport {
        &self.report
    }

    /// `duty` is the newest one that wasn't outdated.
    ///
    /// # Errors
    /// The instance must exit.
    pub fn step<E: Engine>(&mut self, now: Instant, duty: &Duty, engine: &mut E) -> Outcome<Pace, E> {
        engine.watch()?;
        if self.leads.is_some_and(|own| !matches!(duty, Duty::Lead(lead) if lead.generation == own)) {
            self.step_down(engine)?;
            self.stays_down = matches!(duty, Duty::StepDown { .. }).then(Pause::default);
            return Ok(Pace::Changing);
        }
        self.stays_down.take_if(|pause| pause.has_lasted(now, STAYS_DOWN));
        let mut step = Step { role: self, engine, now, is_changing: false };
        let state = step.carry_out(duty);
        step.update_report(state);
        Ok(if step.is_changing { Pace::Changing } else { Pace::Settled })
    }

    /// Stops the server for good.
    pub fn end<E: Engine>(&mut self, engine: &mut E) -> Outcome<(), E> {
        engine.cancel();
        if self.leads.is_some() {
            return self.step_down(engine);
        }
        engine.stop();
        self.report.state = ServerState::Starting;
        Ok(())
    }

    fn step_down<E: Engine>(&mut self, engine: &mut E) -> Outcome<(), E> {
        let generation = self.leads.expect("only a primary steps down");
        engine.say("this server stops as the primary");
        let stopped_at = engine.stop();
        engine.watch_lease(LeaseEpoch::NONE)?;
        self.leads = None;
        self.ended = self.ended.max(generation);
        self.report.state = ServerState::SteppedDown { generation, stopped_at };
        self.report.needs_restart = false;
        Ok(())
    }

    /// The agent downloads snapshots, and the engine restores from an archive. The later order is the one that matters.
    fn note_download(&mut self, download: Option<Download>) {
        let order = |download: &Option<Download>| download.as_ref().map(|(order, _)| *order);
        if order(&download) >= order(&self.report.download) {
            self.report.download = download;
        }
    }
}

impl<E: Engine> Step<'_, E> {
    fn carry_out(&mut self, duty: &Duty) -> Outcome<ServerState, E> {
        self.cancel_needless_copy(duty);
        match duty {
            _ if self.role.follower.is_transferring() => self.continue_transfer(),
            Duty::Wait | Duty::Hold { .. } if self.role.stays_down.is_some() => {
                Ok(self.role.report.state.clone())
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
            Ok(state) => self.role.report.state = state,
            Err(error) => {
                condition.problems.insert(0, error.to_string());
                // A primary that doesn't answer for a moment still leads.
                if self.role.leads.is_none() {
                    self.role.report.state = ServerState::Starting;
                }
            }
        }
        let problems = condition.problems.join("; ");
        if problems != self.role.report.trouble && !problems.is_empty() {
            self.engine.say(&problems);
        }
        self.role.report.trouble = problems;
        self.role.report.data = self.engine.data();
        self.role.report.copy = self.engine.copy();
        self.role.report.needs_restart = condition.needs_restart;
        self.role.report.is_stalled = condition.is_stalled;
        self.role.report.is_impaired = condition.is_impaired;
        self.role.report.kept = condition.kept;
        self.role.report.archiving = condition.archiving.map(Box::new);
        self.role.report.restored = condition.restored.map(Box::new);
        self.role.report.upgrade = condition.upgrade;
        self.role.report.software = condition.software.map(Box::new);
        self.role.report.subnets = condition.subnets;
        self.role.note_download(condition.download);
        if condition.is_current {
            self.role.report.version = self.role.version;
        }
    }

    fn stepped_down(&mut self, generation: Generation) -> ServerState {
        self.role.ended = self.role.ended.max(generation);
        match self.role.report.state {
            ServerState::SteppedDown { generation: known, .. } if known == generation => {
                self.role.report.state.clone()
            }
            _ => ServerState::SteppedDown { generation, stopped_at: None },
        }
    }

    /// Data that Holdfast hasn't run isn't touched without an order.
    fn has_own_data(&self) -> bool {
        self.engine.data().is_some_and(|data| !data.is_foreign())
    }

    fn wait(&mut self) -> Outcome<ServerState, E> {
        let answers = self.has_own_data() && self.engine.stand_by()? == Availability::Answers;
        Ok(if answers { ServerState::Waits } else { ServerState::Starting })
    }

    fn hold(&mut self, after: Generation) -> Outcome<ServerState, E> {
        assert_eq!(self.role.leads, None, "a primary steps down before it reports a final position");
        self.role.ended = self.role.ended.max(after);
        let held = if self.has_own_data() { self.position()? } else { Some(Position::Exactly(0)) };
        self.role.report.may_have_more = matches!(held, Some(Position::AtLeast(_)));
        let Some(Position::Exactly(position) | Position::AtLeast(position)) = held else {
            self.is_changing = true;
            return Ok(ServerState::Starting);
        };
        Ok(ServerState::Holds { after, position })
    }

    /// Data that doesn't start must not hold up the restore that replaces it.
    fn position(&mut self) -> Outcome<Option<Position>, E> {
        let ready =
            self.role.ordered_restore.filter(|order| self.role.report.download == Some((*order, Ok(()))));
        if ready.is_none() {
            return Ok(self.engine.hold()?);
        }
        if self.role.gave_up_for != ready {
            if let Ok(position) = self.engine.hold() {
                return Ok(position);
            }
            self.engine.stop();
            self.role.gave_up_for = ready;
        }
        Ok(Some(Position::AtLeast(0)))
    }

    fn lead(&mut self, lead: &Lead) -> Outcome<ServerState, E> {
        self.is_changing = true;
        if self.role.leads.is_none() {
            self.take_role(lead)?;
        }
        let Some(generation) = self.role.leads else { return Ok(self.role.report.state.clone()) };
        assert_eq!(generation, lead.generation, "a primary steps down before it leads another generation");
        self.engine.mark(generation)?;
        let Some(leading) = self.engine.lead(lead)? else { return Ok(self.role.report.state.clone()) };
        self.is_changing = leading.round != lead.round
            || lead.prepares_switch
            || leading.standbys.values().any(|standby| !standby.streams);
        Ok(ServerState::Leads { generation, leading })
    }

    /// Sets `leads`, once the data is there and the guard watches the lease.
    fn take_role(&mut self, lead: &Lead) -> Outcome<(), E> {
        assert!(
            lead.generation > self.role.ended,
            "a server never leads a generation whose end it has reported"
        );
        if let Some(order) = lead.restores.filter(|order| self.role.restored != Some(*order)) {
            let Some((_, downloaded)) = self.role.report.download.clone().filter(|(of, _)| *of == order)
            else {
                return Ok(());
            };
            downloaded.map_err(RoleError::Earlier)?;
            self.engine.restore(order)?;
            self.role.restored = Some(order);
        }
        if self.engine.data().is_none() && lead.may_create && !self.engine.create()? {
            return Ok(());
        }
        if self.engine.watch_lease(lead.epoch)? {
            self.role.leads = Some(lead.generation);
            self.engine.say(&format!("this server becomes the primary, generation {}", lead.generation));
        }
        Ok(())
    }
}

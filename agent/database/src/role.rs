//! Carries out the duty of a server, a step at a time.
//!
//! Three rules keep confirmed commits safe. The guard watches the lease from before the promotion until after the stop.
//! The data has its generation before it has a record of it. And a server that has held after a generation never
//! follows or leads that one again, whatever an agent with an old ledger says.

use crate::{
    engine::{Engine, Fallible, Following, Progress, Transfer},
    protocol::{Message, STAYS_DOWN},
    say,
};
use cluster_core::{
    database::duty::{Duty, Lead, Source, Way},
    ids::{Generation, LeaseEpoch},
    ledger::{Loss, ServerReport, ServerState},
};
use std::time::{Duration, Instant};

/// The pause after a transfer that has failed.
const TRANSFER_AGAIN: Duration = Duration::from_secs(10);
/// Each report is an entry of the ledger.
const PERCENT_STEP: u32 = 5;

struct Running {
    transfer: Transfer,
    generation: Generation,
    /// The operator's order that it carries out.
    order: u64,
}

pub struct Role<E, L> {
    engine: E,
    /// Asks the guard to watch a lease, or none. Returns whether it does.
    lease: L,
    /// `None` until the first orders. Without their settings no server is started.
    duty: Option<Duty>,
    /// When it has stopped for a planned switch.
    switched_at: Option<Instant>,
    /// The last restore that it has carried out.
    restored: Option<u64>,
    /// The version of the workload in the newest orders.
    version: u64,
    /// The newest generation whose end this server has reported.
    ended: Generation,
    /// Set while the server may accept writes.
    leads: Option<Generation>,
    running: Option<Running>,
    /// The last transfer that failed, with its time and its cause.
    failed: Option<(Instant, String)>,
    /// The generation from which a rewind has failed.
    unrewound: Option<Generation>,
    report: ServerReport,
    is_changing: bool,
}

impl<E: Engine, L: FnMut(LeaseEpoch) -> Fallible<bool>> Role<E, L> {
    pub fn new(engine: E, lease: L) -> Self {
        Self {
            engine,
            lease,
            duty: None,
            switched_at: None,
            restored: None,
            version: 0,
            ended: Generation(0),
            leads: None,
            running: None,
            failed: None,
            unrewound: None,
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
        if !is_outdated {
            self.engine.configure(&message);
            (self.version, self.report.passwords) = (message.orders.version, message.checksum());
            (self.duty, self.report.download) = (Some(message.orders.duty), message.download);
        }
    }

    /// # Errors
    /// The instance must end.
    pub fn step(&mut self) -> Fallible<ServerReport> {
        if let Some(why) = self.leads.and_then(|_| self.engine.crash()) {
            return Err(why);
        }
        let Some(duty) = self.duty.clone() else { return Ok(self.report.clone()) };
        if !matches!(&duty, Duty::Lead(lead) if Some(lead.generation) == self.leads) && self.step_down()? {
            return Ok(self.report.clone());
        }
        let source = if let Duty::Follow(source) = &duty { Some(source.generation) } else { None };
        // A rewind that is ended leaves no usable data.
        let is_needless = |running: &mut Running| {
            matches!(running.transfer, Transfer::Copy { .. }) && Some(running.generation) != source
        };
        if self.running.take_if(is_needless).is_some() {
            self.engine.cancel();
        }
        self.is_changing = false;
        let state = match &duty {
            _ if self.running.is_some() => self.transfer(),
            Duty::Wait | Duty::Hold { .. }
                if self.switched_at.is_some_and(|at| at.elapsed() < STAYS_DOWN) =>
            {
                Ok(self.report.state.clone())
            }
            Duty::Wait => self.wait(),
            Duty::Hold { after } => self.hold(*after),
            Duty::Lead(lead) => self.lead(lead),
            Duty::StepDown { generation } => Ok(self.stepped_down(*generation)),
            Duty::Follow(source) => self.follow(source),
        };
        let trouble = state.as_ref().err().cloned().or_else(|| self.engine.trouble()).unwrap_or_default();
        if trouble != self.report.trouble && !trouble.is_empty() {
            say(&trouble);
        }
        match state {
            Ok(state) => self.report.state = state,
            // A primary that doesn't answer for a moment still leads.
            Err(_) if self.leads.is_some() => {}
            Err(_) => self.report.state = ServerState::Starting,
        }
        (self.report.data, self.report.trouble) = (self.engine.data(), trouble);
        self.report.needs_restart = self.engine.needs_restart();
        self.report.kept = self.engine.kept().map(|dir| dir.display().to_string()).unwrap_or_default();
        if self.engine.is_current() {
            self.report.version = self.version;
        }
        Ok(self.report.clone())
    }

    /// Stops the server, and returns the last report.
    pub fn end(&mut self) -> Fallible<ServerReport> {
        self.engine.cancel();
        if !self.step_down()? {
            self.engine.stop();
            self.report.state = ServerState::Starting;
        }
        Ok(self.report.clone())
    }

    /// Returns whether the server was the primary.
    fn step_down(&mut self) -> Fallible<bool> {
        let Some(generation) = self.leads else { return Ok(false) };
        say("this server ends as the primary");
        let stopped_at = self.engine.stop();
        (self.lease)(LeaseEpoch::NONE)?;
        (self.leads, self.ended, self.is_changing) = (None, self.ended.max(generation), true);
        (self.report.state, self.report.needs_restart) =
            (ServerState::SteppedDown { generation, stopped_at }, false);
        match self.duty {
            Some(Duty::Lead(lead)) if lead.generation == generation => self.duty = Some(Duty::Wait),
            Some(Duty::StepDown { .. }) => self.switched_at = Some(Instant::now()),
            _ => {}
        }
        Ok(true)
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

    fn wait(&mut self) -> Fallible<ServerState> {
        let answers = self.has_own_data() && self.engine.stand_by()?;
        Ok(if answers { ServerState::Waits } else { ServerState::Starting })
    }

    fn hold(&mut self, after: Generation) -> Fallible<ServerState> {
        self.ended = self.ended.max(after);
        let position =
            if self.has_own_data() { self.engine.hold()?.map(|(least, _)| least) } else { Some(0) };
        self.is_changing = position.is_none();
        Ok(position.map_or(ServerState::Starting, |position| ServerState::Holds { after, position }))
    }

    fn lead(&mut self, lead: &Lead) -> Fallible<ServerState> {
        self.is_changing = true;
        if self.leads.is_none() {
            if let Some(order) = lead.restores.filter(|order| self.restored != Some(*order)) {
                match self.report.download.clone().filter(|(of, _)| *of == order) {
                    Some((_, downloaded)) => downloaded.and_then(|()| self.engine.restore())?,
                    None => return Ok(self.report.state.clone()),
                }
                self.restored = Some(order);
            }
            if self.engine.data().is_none() && lead.may_create {
                self.engine.create()?;
            }
            if !(self.lease)(lead.epoch)? {
                return Ok(self.report.state.clone());
            }
            self.leads = Some(lead.generation);
            say(&format!("this server becomes the primary, generation {}", lead.generation));
        }
        self.engine.mark(lead.generation)?;
        let Some(leading) = self.engine.lead(lead)? else { return Ok(self.report.state.clone()) };
        self.is_changing = leading.round != lead.round
            || lead.prepares_switch
            || leading.standbys.values().any(|standby| !standby.streams);
        Ok(ServerState::Leads { generation: lead.generation, leading })
    }

    fn follow(&mut self, source: &Source) -> Fallible<ServerState> {
        if ![0, self.report.rebuilt].contains(&source.rebuild) {
            return self.begin(Transfer::Copy { keeps_data: false }, source);
        }
        match source.way_from(self.engine.data()) {
            Way::Follow => {}
            // Nothing is known of what it has.
            Way::Copy => return self.begin(Transfer::Copy { keeps_data: true }, source),
            Way::FollowUpTo(fork, loss) => match self.engine.hold()? {
                Some((_, most)) if most <= fork => self.engine.mark(source.generation)?,
                Some(_) => return self.take_back(fork, loss, source),
                None => {
                    self.is_changing = true;
                    return Ok(ServerState::Starting);
                }
            },
        }
        let following = self.engine.follow(source)?;
        self.is_changing = following != Following::Streams;
        match following {
            Following::Starts => Ok(ServerState::Starting),
            Following::Lost => self.begin(Transfer::Copy { keeps_data: false }, source),
            _ => Ok(ServerState::Follows {
                generation: source.generation,
                streams: following == Following::Streams,
            }),
        }
    }

    fn take_back(&mut self, fork: u64, loss: Loss, source: &Source) -> Fallible<ServerState> {
        if loss == Loss::Accepted || self.unrewound == Some(source.generation) {
            self.begin(Transfer::Copy { keeps_data: loss != Loss::Nothing }, source)
        } else if source.can_rewind {
            self.begin(
                Transfer::Rewind { keeps_records_from: (loss == Loss::Seconds).then_some(fork) },
                source,
            )
        } else {
            Ok(ServerState::Rewinds)
        }
    }

    fn begin(&mut self, transfer: Transfer, source: &Source) -> Fallible<ServerState> {
        if let Some((_, why)) = self.failed.as_ref().filter(|(at, _)| at.elapsed() < TRANSFER_AGAIN) {
            return Err(why.clone());
        }
        self.engine
            .begin(transfer, source)
            .inspect_err(|why| self.failed = Some((Instant::now(), why.clone())))?;
        self.running = Some(Running { transfer, generation: source.generation, order: source.rebuild });
        self.transfer()
    }

    fn transfer(&mut self) -> Fallible<ServerState> {
        let Some(Running { transfer, generation, order }) = self.running else {
            return Ok(ServerState::Starting);
        };
        let is_copy = matches!(transfer, Transfer::Copy { .. });
        match self.engine.progress() {
            Progress::Percent(percent) if is_copy => {
                return Ok(ServerState::Copies { percent: percent - percent % PERCENT_STEP });
            }
            Progress::Percent(_) => return Ok(ServerState::Rewinds),
            Progress::Done if is_copy => self.report.rebuilt = order,
            Progress::Done => {}
            Progress::Failed(why) if is_copy => self.failed = Some((Instant::now(), why)),
            Progress::Failed(why) => {
                say(&format!("{why}; a new copy is made instead"));
                self.unrewound = Some(generation);
            }
        }
        (self.running, self.is_changing) = (None, true);
        Ok(ServerState::Starting)
    }
}

#[cfg(test)]
#[path = "role_tests.rs"]
mod tests;

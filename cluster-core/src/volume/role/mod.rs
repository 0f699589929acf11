//! Carries out the duty of a copy, a step at a time. All that it does goes through a [`Platform`].

mod platform;
mod primary;
#[cfg(test)]
mod tests;

pub use platform::{Action, Found, Mishap, Mount, OpenImage, Platform, Start, Stream};

use super::{Order, Status};
use crate::{
    database::{
        duty::{Duty, Lead, Orders, Source, Way},
        volume::orders::VolumeOrders,
    },
    ids::Generation,
    ledger::{Loss, ServerSpec, ServerState, VolumeSpec},
};
use primary::{Primary, Tenure};

/// The newest orders.
#[derive(Clone, Debug)]
pub struct Assignment {
    pub general: Orders,
    pub volume: VolumeOrders,
    pub spec: VolumeSpec,
}

impl Assignment {
    #[must_use]
    pub fn of(mut general: Orders) -> Option<Self> {
        let ServerSpec::Volume(servers) = &general.spec else { return None };
        Some(Self { spec: servers.volume.clone(), volume: general.volume.take()?, general })
    }
}

/// One run of a server.
#[derive(Debug, Default)]
pub struct Role {
    primary: Option<Primary>,
    /// The newest generation that a duty has named.
    newest: Generation,
    /// The newest generation that this server will neither lead nor follow again.
    ended: Generation,
    /// The last order for a new image that it has carried out.
    rebuilt: u64,
    is_to_stop: bool,
}

impl Role {
    /// An agent that has just started may have an older ledger than its predecessor. Its orders must be dropped.
    #[must_use]
    pub fn is_outdated(&self, duty: &Duty) -> bool {
        generation_of(duty).map_or(self.is_primary(), |generation| generation < self.newest)
    }

    #[must_use]
    pub const fn is_primary(&self) -> bool {
        self.primary.is_some()
    }

    #[must_use]
    pub const fn rebuilt(&self) -> u64 {
        self.rebuilt
    }

    /// A primary first waits for its service to stop.
    pub const fn ask_to_stop(&mut self) {
        self.is_to_stop = true;
    }

    pub fn may_exit(&self, host: &impl Platform) -> bool {
        self.is_to_stop && self.is_idle(host)
    }

    /// Whether it isn't the primary, and the file system of its last role is unmounted.
    fn is_idle(&self, host: &impl Platform) -> bool {
        !self.is_primary() && host.mount().is_none()
    }

    pub fn step(&mut self, orders: &Assignment, host: &mut impl Platform) -> ServerState {
        assert!(!self.is_outdated(&orders.general.duty), "outdated orders are dropped");
        self.newest = generation_of(&orders.general.duty).unwrap_or(self.newest);
        if !self.is_primary() && host.mount().is_some_and(|mount| mount.has_ended) {
            host.act(Action::ForgetMount, orders);
        }
        host.maintain(orders, self.is_idle(host)).and_then(|()| self.carry_out(orders, host)).unwrap_or_else(
            |error| {
                let state = self.resign(orders, host);
                host.fail(error);
                state
            },
        )
    }

    fn carry_out<P: Platform>(&mut self, orders: &Assignment, host: &mut P) -> Result<ServerState, P::Error> {
        let duty = &orders.general.duty;
        if let Duty::Lead(lead) = duty
            && lead.generation > self.ended
            && self.is_idle(host)
        {
            host.say(&format!("this copy becomes the primary, generation {}", lead.generation));
            self.primary = Some(Primary::new(lead.generation, orders, host.begin_tenure()));
        }
        if let Some(primary) = &mut self.primary {
            assert!(
                primary.generation > self.ended,
                "a server never leads a generation whose end it has reported"
            );
            return Ok(match primary.step(orders, self.is_to_stop, host) {
                Tenure::Continues => primary.state(orders, host),
                Tenure::Over => self.resign(orders, host),
            });
        }
        match duty {
            Duty::Lead(lead) if lead.generation > self.ended => Ok(ServerState::Starting),
            Duty::Lead(Lead { generation, .. }) | Duty::StepDown { generation } => {
                self.end(*generation);
                Ok(ServerState::SteppedDown { generation: *generation, stopped_at: None })
            }
            Duty::Hold { after } => Ok(self.hold(*after, orders, host)),
            Duty::Follow(source) if source.generation > self.ended => self.follow(source, orders, host),
            Duty::Follow(_) | Duty::Wait => Ok(ServerState::Waits),
        }
    }

    fn end(&mut self, generation: Generation) {
        assert!(generation >= self.ended, "a generation that has ended stays ended");
        assert!(!self.is_primary(), "a primary resigns before it reports an end");
        self.ended = generation;
    }

    /// The service is killed before its I/O fails, so that it never acts on such an error.
    fn resign(&mut self, orders: &Assignment, host: &mut impl Platform) -> ServerState {
        let Some(Primary { generation, .. }) = self.primary.take() else { return ServerState::Starting };
        host.say("this copy stops as the primary");
        for action in [Action::KillUsers, Action::Unmount, Action::CloseImage] {
            host.act(action, orders);
        }
        self.end(generation);
        ServerState::SteppedDown { generation, stopped_at: None }
    }

    fn hold(&mut self, after: Generation, orders: &Assignment, host: &mut impl Platform) -> ServerState {
        self.end(after);
        if orders.volume.system.is_none() {
            host.act(Action::ExamineDirectory, orders);
        }
        let image = match host.find(orders.volume.system) {
            Found::Open(image) => image,
            Found::Missing => return ServerState::Holds { after, position: 0 },
            Found::Unknown => return ServerState::Starting,
        };
        // The image of a workload that was deleted knows later generations than its new roles.
        let held = after.max(Generation(image.header.oldest_accepted.0.saturating_sub(1)));
        host.act(Action::Order(Order::Hold(held)), orders);
        match image.status {
            Status::Holding { after: durable, .. } if durable >= after => {
                ServerState::Holds { after, position: image.rank.to_position() }
            }
            _ => ServerState::Starting,
        }
    }

    fn follow<P: Platform>(
        &mut self,
        source: &Source,
        orders: &Assignment,
        host: &mut P,
    ) -> Result<ServerState, P::Error> {
        if source.rebuild > self.rebuilt {
            if orders.volume.keeps_image {
                host.keep_aside()?;
            } else {
                host.discard()?;
            }
            self.rebuilt = source.rebuild;
        }
        match host.mishap() {
            Some(Mishap::Deleted) => {
                host.say("the image was deleted, so a new one is made");
                host.act(Action::CloseImage, orders);
            }
            Some(Mishap::Damaged) => host.keep_aside()?,
            None => {}
        }
        match host.find(Some(source.system)) {
            Found::Open(image) if has_own_writes(&image, source) => host.keep_aside()?,
            Found::Open(image) if source.admission.admits(Some(image.copy)) => {
                host.act(Action::Order(Order::Follow(source.generation)), orders);
                return Ok(state_of_standby(&image, source.generation));
            }
            Found::Missing if orders.volume.allocate_bytes > 0 => {
                host.create_for_standby(source.system, orders.volume.allocate_bytes)?
            }
            Found::Open(_) | Found::Missing | Found::Unknown => {}
        }
        Ok(ServerState::Waits)
    }
}

const fn generation_of(duty: &Duty) -> Option<Generation> {
    match duty {
        Duty::Wait => None,
        Duty::Hold { after: generation }
        | Duty::StepDown { generation }
        | Duty::Lead(Lead { generation, .. })
        | Duty::Follow(Source { generation, .. }) => Some(*generation),
    }
}

/// Whether catching up could overwrite confirmed writes that the primary lacks.
fn has_own_writes(image: &OpenImage, source: &Source) -> bool {
    let diverges =
        |data| matches!(source.way_from(Some(data)), Way::Copy | Way::FollowUpTo(_, Loss::Accepted));
    // An image that is newer than the order refuses it anyway.
    let older = image.data().filter(|data| data.generation < source.generation);
    image.system != source.system || older.is_some_and(diverges)
}

fn state_of_standby(image: &OpenImage, generation: Generation) -> ServerState {
    let follows =
        matches!(image.status, Status::Following { generation: followed, .. } if followed == generation);
    match image.stream {
        Stream::CatchingUp { percent } => ServerState::Copies { percent },
        stream => ServerState::Follows { generation, streams: follows && stream == Stream::CaughtUp },
    }
}

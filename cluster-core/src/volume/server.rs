//! Takes a server from role to role, and passes all other events to its present role.

use super::{
    CloseReason, Content, Effect, Event, Header, Order, Settings, Stamp, Status, UndoLog, image::Image,
    primary::Primary, standby::Standby,
};
use crate::{
    ids::{Generation, NodeId},
    time::Instant,
};
use std::collections::BTreeSet;

#[derive(Debug)]
enum Role {
    Unassigned,
    Holding(Generation),
    Standby(Standby),
    Primary(Box<Primary>),
    Failed,
}

/// The server of one copy, from the start of its process to its exit.
#[derive(Debug)]
pub struct Server {
    settings: Settings,
    image: Image,
    role: Role,
    reserves: BTreeSet<NodeId>,
}

impl Server {
    /// `header` and `stamps` are read from the image file.
    pub fn open<D>(
        settings: Settings,
        header: Header,
        stamps: Vec<Option<Stamp>>,
        log: Option<UndoLog>,
        effects: &mut Vec<Effect<D>>,
    ) -> Self {
        assert!(settings.backlog_max > settings.layout.chunk_blocks, "a standby could never catch up");
        Self {
            settings,
            image: Image::open(&settings, header, stamps, log, effects),
            role: Role::Unassigned,
            reserves: BTreeSet::new(),
        }
    }

    pub fn step<D: Clone + AsRef<[u8]>>(
        &mut self,
        now: Instant,
        event: Event<D>,
        effects: &mut Vec<Effect<D>>,
    ) {
        let may_begin_view = self.may_begin_view();
        let image = &mut self.image;
        match (&mut self.role, event) {
            (role, Event::Grown { blocks }) => {
                image.grow(blocks);
                self.settings.layout = image.layout();
                if let Role::Primary(primary) = role {
                    primary.grow(now, image.layout());
                }
            }
            (_, Event::Reserves(nodes)) => self.reserves = nodes,
            (_, Event::KeepsUndoLog(keeps)) => image.keeps_undo_log = keeps,
            (_, Event::BeginView) if may_begin_view => image.begin_view(effects),
            (_, Event::EndView) => image.end_view(effects),

            (Role::Primary(primary), Event::RoundTrip(node, time)) => primary.record_round_trip(node, time),
            (Role::Primary(primary), Event::Tick) => primary.tick(now, image, effects),
            (Role::Primary(primary), Event::Write { io, first_block, data }) => {
                match image.layout().extent_of(first_block, data.as_ref()) {
                    Some(extent) => primary.write(now, io, extent, data, image, effects),
                    None => effects.push(Effect::Reject(io)),
                }
            }
            (Role::Primary(primary), Event::Flush(io)) => primary.flush(now, io, image, effects),
            (Role::Primary(primary), Event::Connected { link, node }) => {
                primary.connected(link, node, effects)
            }
            (Role::Primary(primary), Event::Disconnected(link)) => primary.disconnected(link),
            (Role::Primary(primary), Event::FromStandby(link, message)) => {
                primary.receive(now, link, message, image, effects)
            }
            (Role::Primary(primary), Event::DiskDone(output)) => {
                primary.disk_done(image.finish_oldest(&output, effects), output, effects)
            }

            (Role::Standby(standby), Event::FromPrimary(link, message)) => {
                standby.receive(link, message, image, effects)
            }
            (Role::Standby(standby), Event::Disconnected(link)) => standby.disconnected(link),
            (Role::Standby(standby), Event::DiskDone(output)) => {
                standby.disk_done(image.finish_oldest(&output, effects), output, effects)
            }

            (
                _,
                Event::Connected { link, .. } | Event::FromPrimary(link, _) | Event::FromStandby(link, _),
            ) => {
                effects.push(Effect::Close(link, CloseReason::OtherRole));
            }
            (Role::Failed, _)
            | (
                _,
                Event::Tick
                | Event::BeginView
                | Event::RoundTrip(..)
                | Event::Write { .. }
                | Event::Flush(_)
                | Event::Disconnected(_),
            ) => {}
            (_, Event::DiskDone(output)) => {
                image.finish_oldest(&output, effects);
            }
            (_, Event::Ordered(order)) => self.obey(now, order, effects),
            (_, Event::DiskFailed) => {
                image.record_error(effects);
                self.replace_role(Role::Failed, effects);
            }
        }
        if let Role::Primary(primary) = &mut self.role {
            primary.advance(&self.reserves, &mut self.image, effects);
        }
    }

    #[must_use]
    pub fn status(&self) -> Status {
        let header = self.image.header();
        match &self.role {
            Role::Failed => Status::Failed,
            Role::Unassigned => Status::Pending,
            _ if !self.image.is_header_durable() => Status::Pending,
            Role::Holding(after) => Status::Holding { after: *after, header },
            Role::Standby(standby) => Status::Following { generation: standby.generation, header },
            Role::Primary(primary) => primary.status(),
        }
    }

    /// Whether the image has the newest writes, apart from those that are on their way.
    #[must_use]
    pub fn is_current(&self) -> bool {
        match &self.role {
            Role::Primary(_) => true,
            Role::Standby(standby) => standby.has_caught_up(),
            Role::Unassigned | Role::Holding(_) | Role::Failed => false,
        }
    }

    /// A copy has one view at a time.
    #[must_use]
    pub fn may_begin_view(&self) -> bool {
        self.is_current() && !self.image.has_view()
    }

    /// Whether more frequent ticks would speed up a catch-up.
    #[must_use]
    pub fn is_catching_up_a_standby(&self) -> bool {
        matches!(&self.role, Role::Primary(primary) if primary.has_catch_up())
    }

    fn obey<D>(&mut self, now: Instant, order: Order, effects: &mut Vec<Effect<D>>) {
        let mut header = self.image.header();
        let role = match (order, &mut self.role) {
            (Order::Lead { generation, round, wait_for }, Role::Primary(primary))
                if primary.generation == generation =>
            {
                primary.begin_round(round, wait_for, effects);
                return;
            }
            // With a durable header, all earlier operations are reported, so the log hasn't failed unnoticed.
            (Order::RollBack, Role::Holding(_)) if self.image.is_header_durable() => {
                self.image.roll_back(effects);
                return;
            }
            (Order::RollBack, _) => return,
            (Order::Hold(generation), Role::Holding(held)) if *held == generation => return,
            (Order::Follow(generation), Role::Standby(standby)) if standby.generation == generation => return,
            (Order::Hold(generation), Role::Standby(standby)) if standby.generation > generation => return,
            (Order::Hold(generation), _) if successor(generation) < header.oldest_accepted => return,
            (Order::Follow(generation) | Order::Lead { generation, .. }, _)
                if generation < header.oldest_accepted =>
            {
                return;
            }
            (Order::Lead { .. }, _) if header.content == Content::Inconsistent => return,

            (Order::Hold(generation), _) => {
                header.oldest_accepted = successor(generation);
                Role::Holding(generation)
            }
            (Order::Follow(generation), _) => {
                header.oldest_accepted = generation;
                Role::Standby(Standby::new(generation))
            }
            (Order::Lead { generation, round, wait_for }, _) => {
                // A restarted server must not lead this generation again, because it would repeat its stamps.
                header.oldest_accepted = successor(generation);
                header.content = Content::Consistent(generation);
                header.had_io_error = false;
                Role::Primary(Box::new(Primary::new(now, self.settings, generation, round, wait_for)))
            }
        };
        self.replace_role(role, effects);
        // Also if the header is unchanged: a crashed server may have left it and dirty marks only in the disk's cache.
        self.image.set_header(header, effects);
    }

    fn replace_role<D>(&mut self, role: Role, effects: &mut Vec<Effect<D>>) {
        let close = |link| Effect::Close(link, CloseReason::OtherRole);
        match core::mem::replace(&mut self.role, role) {
            Role::Primary(primary) => effects.extend(primary.links().map(close)),
            Role::Standby(standby) => effects.extend(standby.link().map(close)),
            Role::Unassigned | Role::Holding(_) | Role::Failed => {}
        }
        self.image.end_view(effects);
        self.image.forget_purposes();
    }
}

fn successor(generation: Generation) -> Generation {
    Generation(generation.0 + 1)
}

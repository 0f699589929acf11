//! The hosts, and the steps that they take without faults.

use super::{
    Counts, Data, HOSTS, LAYOUT, Options, SETTINGS, Violation,
    checker::{Checker, require},
    disk::{Disk, ImageFile, SECTORS},
    mistakes::Cause,
    network::Link,
    roles::{Confirming, Roles},
    side,
};
use crate::sim::rng::Rng;
use cluster_core::{
    ids::NodeId,
    time::Instant,
    volume::{
        CatchUpMode, CloseReason, Content, Effect, Event, Extent, LinkId, Operation, Order, Output, Server,
        Settings, SideOperation, Status, ToPrimary, ToStandby,
    },
};
use core::fmt;

/// How many requests a service has open at a time.
const OPEN_REQUESTS_MAX: usize = 4;
/// How far behind the host's copy of the ledger a late order may be.
pub const LATE_ENTRIES_MAX: usize = 6;

pub struct Host {
    pub server: Option<Server>,
    pub disk: Disk,
    pub snapshot: ImageFile,
    pub snapshot_of_log: side::Content,
    /// Counts the starts of the server.
    pub run: u64,
    /// The position in the ledger that this host has reached.
    pub applied: usize,
    /// The newest position whose order this run of the server has got.
    pub obeyed: usize,
    /// The last status that the leader has received from this run.
    pub report: Status,
    pub open_requests: usize,
    /// Nothing runs on the host before this step.
    pub paused_until: u64,
    pub disk_stalled_until: u64,
    pub cut_from_leader_until: u64,
    /// What a replaced stream had left, for `Mistake::MixesStreams`.
    pub unread_writes: Vec<ToStandby<Data>>,
}

impl Host {
    fn new(content: Content) -> Self {
        let file = ImageFile::new(content);
        Self {
            server: None,
            disk: Disk::new(file.clone()),
            snapshot: file,
            snapshot_of_log: side::Content::default(),
            run: 0,
            applied: 0,
            obeyed: 0,
            report: Status::Pending,
            open_requests: 0,
            paused_until: 0,
            disk_stalled_until: 0,
            cut_from_leader_until: 0,
            unread_writes: Vec::new(),
        }
    }

    pub fn status(&self) -> Status {
        self.server.as_ref().map_or(Status::Pending, Server::status)
    }
}

pub struct World<'a> {
    pub now: u64,
    pub rng: Rng,
    pub options: Options,
    pub counts: &'a mut Counts,
    pub hosts: Vec<Host>,
    pub links: Vec<Link>,
    pub ledger: Vec<Roles>,
    /// The blocks at which services begin their writes. Other regions become quiet.
    pub hot_blocks: Extent,
    /// Faults are over, and services begin no more requests.
    pub is_calm: bool,
    checker: Checker,
    last_link: u64,
}

impl<'a> World<'a> {
    pub fn new(seed: u64, options: Options, counts: &'a mut Counts) -> Self {
        let mut rng = Rng::new(seed);
        let roles = Roles::first(rng.percent(20));
        let content = |host| {
            if host == roles.primary { Content::Consistent(roles.generation) } else { Content::Inconsistent }
        };
        let hosts = (0..HOSTS).map(content).map(Host::new).collect();
        let mut checker = Checker::default();
        checker.note_generation(roles.generation, [0; SECTORS], None);
        Self {
            now: 0,
            rng,
            options,
            counts,
            hosts,
            links: Vec::new(),
            ledger: vec![roles],
            hot_blocks: 0..LAYOUT.blocks,
            is_calm: false,
            checker,
            last_link: 0,
        }
    }

    pub fn trace(&self, line: fmt::Arguments<'_>) {
        if self.options.trace {
            println!("{:6} {line}", self.now);
        }
    }

    pub fn step(&mut self) -> Result<(), Violation> {
        self.now += 1;
        self.links.retain(|link| link.primary.is_open || link.standby.is_open);
        let host = self.rng.below(HOSTS);
        if self.now < self.hosts[host].paused_until {
            return Ok(());
        }
        if self.hosts[host].server.is_none() {
            return self.start_server(host);
        }
        match self.rng.below(100) {
            0..35 => self.let_disk_work(host)?,
            35..72 => self.receive(host)?,
            72..86 => self.begin_request(host)?,
            86..92 => self.talk_to_leader(host)?,
            92..98 => self.tick(host)?,
            _ => self.let_leader_decide(),
        }
        Ok(())
    }

    pub fn has_recovered(&self) -> bool {
        let roles = self.roles();
        let primary = &self.hosts[roles.primary];
        let is_complete = |host: &Host| {
            let file = &host.disk.cached;
            self.checker.has_exactly_all_writes(roles.generation, file)
                && file.stamps == primary.disk.cached.stamps
        };
        !roles.is_over
            && matches!(roles.confirming, Confirming::Standby(_))
            && matches!(primary.status(), Status::Leading { caught_up, .. } if caught_up.len() == HOSTS - 1)
            && primary.open_requests == 0
            && primary.disk.cached.stamps.iter().all(Option::is_some)
            && self.hosts.iter().all(is_complete)
    }

    pub fn link(&mut self, id: LinkId) -> &mut Link {
        self.links.iter_mut().find(|link| link.id == id).expect("servers use only their open connections")
    }

    pub fn dispatch(&mut self, host: usize, mut event: Event<Data>) -> Result<(), Violation> {
        self.distort_event(host, &mut event);
        self.trace(format_args!("host {host}: {event:?}"));
        let cause = Cause::of(&event);
        let mut effects = Vec::new();
        let server = self.hosts[host].server.as_mut().expect("only a running server gets events");
        server.step(Instant::from_millis(self.now), event, &mut effects);
        self.carry_out(host, cause, effects)
    }

    fn start_server(&mut self, host: usize) -> Result<(), Violation> {
        let mut file = self.hosts[host].disk.cached.clone();
        let mut settings = Settings { first_undo_id: self.rng.next(), ..SETTINGS };
        self.distort_start(&mut file, &mut settings);
        self.trace(format_args!("host {host} starts with {file:?}"));
        let mut effects = Vec::new();
        let log = self.hosts[host].disk.undo_log.cached.as_found();
        self.hosts[host].server = Some(Server::open(settings, file.header, file.stamps, log, &mut effects));
        self.hosts[host].run += 1;
        self.carry_out(host, Cause::Start, effects)
    }

    fn let_disk_work(&mut self, host: usize) -> Result<(), Violation> {
        let Host { disk, disk_stalled_until, .. } = &mut self.hosts[host];
        if disk.is_idle() || self.now < *disk_stalled_until {
            return Ok(());
        }
        self.checker.watch_disk(disk, &mut self.rng);
        self.check_image(host)?;
        while let Some((operation, output)) = self.hosts[host].disk.take_result() {
            match (&operation, &output) {
                (_, Output::Abandoned) => self.counts.abandoned_side_files += 1,
                (Operation::Side(SideOperation::BeginView), _) => self.counts.views += 1,
                (Operation::Side(SideOperation::BeginUndo { .. }), _) => self.counts.undo_logs += 1,
                (Operation::Side(SideOperation::RollBack), _) => self.counts.rollbacks += 1,
                _ => {}
            }
            self.distort_result(host, &operation, &output);
            self.dispatch(host, Event::DiskDone(output))?;
        }
        Ok(())
    }

    /// Judges what a power failure could leave at this moment, so that a run needn't hit the moment with a real one.
    fn check_image(&mut self, host: usize) -> Result<(), Violation> {
        let file = self.hosts[host].disk.after_power_failure(&mut self.rng);
        let verdict = self
            .checker
            .check(&file, self.roles().may_succeed(host))
            .and_then(|()| self.checker.check_side_files(&self.hosts[host].disk, &file, &mut self.rng));
        verdict.inspect_err(|_| self.trace(format_args!("host {host} could be left with {file:?}")))
    }

    fn receive(&mut self, host: usize) -> Result<(), Violation> {
        for position in 0..self.links.len() {
            let link = &mut self.links[position];
            let is_reachable =
                [link.primary.host, link.standby.host].contains(&host) && self.now >= link.stalled_until;
            if is_reachable
                && self.rng.percent(80)
                && let Some(event) = link.receive_at(host)
            {
                self.dispatch(host, event)?;
            }
        }
        Ok(())
    }

    fn begin_request(&mut self, host: usize) -> Result<(), Violation> {
        let Status::Leading { generation, .. } = self.hosts[host].status() else { return Ok(()) };
        if self.is_calm || self.hosts[host].open_requests == OPEN_REQUESTS_MAX {
            return Ok(());
        }
        self.hosts[host].open_requests += 1;
        let event = self.checker.random_request(generation, &self.hot_blocks, &mut self.rng);
        self.dispatch(host, event)
    }

    /// A host that is cut off repeats the order that it knows. Any host may get an older order late.
    fn talk_to_leader(&mut self, host: usize) -> Result<(), Violation> {
        let own = &mut self.hosts[host];
        if self.now >= own.cut_from_leader_until {
            own.report = own.status();
            own.applied = self.rng.between(own.applied as u64, self.ledger.len() as u64) as usize;
        }
        let delay = if self.rng.percent(10) { self.rng.below(LATE_ENTRIES_MAX) } else { 0 };
        let position = own.applied.saturating_sub(delay);
        own.obeyed = own.obeyed.max(position);
        let order = self.ledger[position].order_for(host, own.run);
        self.dispatch(host, Event::KeepsUndoLog(self.ledger[position].chosen_standby() != Some(host)))?;
        self.dispatch(host, Event::Ordered(order))?;
        // A rollback is harmless for any copy that holds, so it needs no accepted loss here.
        if matches!(order, Order::Hold(_)) && self.rng.percent(50) {
            self.dispatch(host, Event::Ordered(Order::RollBack))?;
        }
        if !matches!(self.hosts[host].status(), Status::Leading { .. }) {
            self.hosts[host].open_requests = 0;
        }
        Ok(())
    }

    fn tick(&mut self, host: usize) -> Result<(), Violation> {
        match self.hosts[host].status() {
            Status::Leading { .. } => self.connect(host)?,
            Status::Failed if self.hosts[host].disk.is_idle() => {
                self.stop_failed_server(host);
                return Ok(());
            }
            _ => {}
        }
        match self.rng.below(100) {
            0..3 => self.dispatch(host, Event::BeginView)?,
            3..12 => self.dispatch(host, Event::EndView)?,
            _ => {}
        }
        self.dispatch(host, Event::Tick)
    }

    fn connect(&mut self, host: usize) -> Result<(), Violation> {
        for standby in (0..HOSTS).filter(|standby| *standby != host) {
            let is_connected =
                self.links.iter().any(|link| link.is_open_from(host) && link.standby.host == standby);
            if !is_connected && self.hosts[standby].server.is_some() {
                self.last_link += 1;
                let link = LinkId(self.last_link);
                self.links.push(Link::new(link, host, standby));
                self.dispatch(host, Event::Connected { link, node: NodeId(standby as u64) })?;
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, host: usize, cause: Cause, effects: Vec<Effect<Data>>) -> Result<(), Violation> {
        for (position, effect) in effects.iter().enumerate() {
            self.trace(format_args!("    {effect:?}"));
            match self.distort_effect(host, effect.clone()) {
                Effect::Disk(operation) => {
                    let handling = self.handling(cause, &effects, position);
                    self.hosts[host].disk.submit(operation, handling);
                }
                Effect::ToStandby(link, message) => self.send_to_standby(host, link, message)?,
                Effect::ToPrimary(link, message) => {
                    if let ToPrimary::Inventory { content, .. } = &message {
                        self.link(link).was_consistent = *content != Content::Inconsistent;
                    }
                    self.link(link).primary.inbox.push_back(message);
                }
                Effect::Close(link, reason) => {
                    // Planted mistakes forge messages. They must be found by the harm that they do.
                    require(
                        reason != CloseReason::InvalidMessage || self.options.mistake.is_some(),
                        Violation::Misunderstanding,
                    )?;
                    self.link(link).close_at(host);
                    self.link(link).closed_for = Some(reason);
                }
                Effect::Complete(io) => {
                    self.hosts[host].open_requests -= 1;
                    self.checker.complete(io)?;
                    if self.checker.is_flush(io) {
                        self.counts.flushes += 1;
                        (0..HOSTS).try_for_each(|host| self.check_image(host))?;
                    }
                }
                Effect::Reject(_) => return Err(Violation::Misunderstanding),
            }
        }
        Ok(())
    }

    fn send_to_standby(
        &mut self,
        host: usize,
        link: LinkId,
        message: ToStandby<Data>,
    ) -> Result<(), Violation> {
        match message {
            ToStandby::Begin(CatchUpMode::Marked) => {
                self.counts.marked_catch_ups += 1;
                self.link(link).is_marked = true;
                let gave_up = |link: &&Link| link.is_open_from(host) && link.is_marked && link.was_consistent;
                require(self.links.iter().filter(gave_up).count() <= 1, Violation::ConcurrentCatchUps)?;
            }
            ToStandby::Begin(CatchUpMode::WhileFlushesWait) => self.counts.unmarked_catch_ups += 1,
            ToStandby::CaughtUp => self.link(link).is_marked = false,
            _ => {}
        }
        let inbox = &mut self.link(link).standby.inbox;
        inbox.push_back(message);
        let writes = inbox.iter().filter(|message| matches!(message, ToStandby::Write { .. })).count();
        let limit = (SETTINGS.backlog_tolerated() + LAYOUT.chunk_blocks) as usize + OPEN_REQUESTS_MAX;
        require(writes <= limit, Violation::UnboundedQueue)
    }
}

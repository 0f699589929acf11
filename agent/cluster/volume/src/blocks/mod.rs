//! `holdfast volume-io`: connects the protocol of `cluster_core::volume` to FUSE, the image and the other copies.
//!
//! One thread does that, so that a request passes no other thread on its way to the disk and the network. Only side files
//! and the reserve of memory have threads of their own.

mod aio;
mod connection;
mod disk;
pub mod fuse;
mod guards;
mod heap;
pub mod isolation;
mod network;
mod parent;
mod side;
mod sides;
mod trust;
mod verify;
mod views;
pub mod wire;

use crate::{
    buffer::{self, Blocks},
    control::{Command, IoReport, Startup},
    error::{Context as _, Error},
    image::{self, BLOCK_BYTES, CHUNK_BLOCKS, Image},
    say, settings,
    side_file::{self, PIECE_BLOCKS},
};
use cluster_core::{
    ids::NodeId,
    volume::{
        CloseReason, Effect, Event, LinkId, Operation, Order, Output, Server, Settings, Status, ToStandby,
        role::Stream,
    },
};
use disk::{Client, Disk, Done};
use fuse::{Fuse, Request};
use guards::Guards;
use heap::Heap;
use network::{Network, News};
use parent::Parent;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
};
use std::{
    fs::File,
    io,
    os::fd::{FromRawFd, RawFd},
    time::{Duration, Instant},
};
use trust::Trust;
use verify::Verifier;
use views::Views;
use wire::Frame;

/// A slow verification compares one chunk at each tick: 5 MiB a second.
const TICK_EVERY: Duration = Duration::from_millis(100);
/// Beside a busy service, each tick permits one chunk of a catch-up or a verification: about 100 MiB a second.
const WORK_EVERY: Duration = Duration::from_millis(5);
/// While input waits for the heap to grow.
const HEAP_CHECK_EVERY: Duration = Duration::from_millis(1);
const QUIET_AFTER: Duration = Duration::from_secs(15);
const BACKLOG_BLOCKS: u64 = (7 << 20) / BLOCK_BYTES;
const PROGRESS_STEP_BLOCKS: u64 = (2 << 20) / BLOCK_BYTES;
const BUFFERED_BLOCKS: u64 = (1 << 20) / BLOCK_BYTES;

pub fn run() -> Result<(), Error> {
    let startup: Startup = settings::from_environment()?;
    isolation::isolate();
    let image = Image::from_file(inherited(startup.image), &startup.path)?;
    let mut process = Process::new(&startup, image).to("start the I/O of the volume")?;
    match process.serve() {
        // The server has aborted the connection of FUSE.
        Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(()),
        other => other.to("serve the volume"),
    }
}

/// Takes a descriptor of `Startup`. Each is taken once.
pub fn inherited<T: FromRawFd>(descriptor: RawFd) -> T {
    // SAFETY: the server has passed it, and nothing else in this process owns it.
    unsafe { T::from_raw_fd(descriptor) }
}

struct Process {
    /// This and `guards` are the first fields, so that they are closed before anything waits for a disk that may hang.
    fuse: Fuse,
    guards: Guards,
    network: Network,
    views: Views,
    parent: Parent,
    disk: Disk,
    heap: Heap,
    node: NodeId,
    server: Server,
    effects: Vec<Effect<Blocks>>,
    stream: Option<(LinkId, Stream)>,
    catch_up_block: u64,
    verifier: Option<Verifier>,
    disk_error: Option<String>,
    next_tick: Instant,
}

impl Process {
    fn new(startup: &Startup, mut image: Image) -> io::Result<Self> {
        let fuse: File = inherited(startup.fuse);
        rustix::io::ioctl_fionbio(&fuse, true)?;
        image.infer_age()?;
        let settings = Settings {
            layout: image::layout(image.capacity_bytes),
            quiet_after: QUIET_AFTER,
            backlog_max: BACKLOG_BLOCKS,
            buffered_max: BUFFERED_BLOCKS,
            piece_blocks: PIECE_BLOCKS,
            first_undo_id: rand::random(),
        };
        let log_file: Option<File> = startup.undo_log.map(inherited);
        let log = log_file.as_ref().and_then(|file| {
            side_file::read_log(file, image.capacity_bytes)
                .inspect_err(|error| say(format_args!("can't read the undo log: {error}")))
                .ok()?
        });
        let mut effects = Vec::new();
        Ok(Self {
            server: Server::open(settings, image.label.header, image.stamps()?, log, &mut effects),
            fuse: Fuse::new(fuse),
            guards: Guards::new(inherited(startup.guards))?,
            network: Network::new(inherited(startup.listener))?,
            views: Views::new(
                inherited(startup.views),
                inherited(startup.directory),
                inherited(startup.image_for_views),
            )?,
            parent: Parent::new()?,
            disk: Disk::new(image, log_file)?,
            // This is last, so that the lasting buffers of the others don't take the reserve.
            heap: Heap::reserve()?,
            node: startup.node,
            effects,
            stream: None,
            catch_up_block: 0,
            verifier: None,
            disk_error: None,
            next_tick: Instant::now(),
        })
    }

    fn serve(&mut self) -> io::Result<()> {
        loop {
            let ready = self.wait()?;
            let ([has_commands, has_requests, has_results, has_guards, has_reader], sockets) =
                ready.split_first_chunk().expect("they are polled");
            self.network.receive(sockets);
            if *has_commands {
                for command in self.parent.receive()? {
                    if matches!(command, Command::Exit) {
                        return Ok(());
                    }
                    self.obey(command);
                }
            }
            if *has_guards {
                self.guards.accept(&self.fuse.device);
            }
            if *has_reader {
                self.serve_view();
            }
            if *has_results {
                self.disk.collect()?;
            }
            if *has_requests {
                self.take_requests()?;
            }
            if Instant::now() >= self.next_tick {
                self.tick();
            }
            self.settle();
            self.heap.grow_if_needed(buffer::allocated_bytes(), Instant::now());
            self.parent.report(self.report());
        }
    }

    fn has_room(&self) -> bool {
        self.disk.has_room() && self.heap.has_room(buffer::allocated_bytes())
    }

    fn wait(&self) -> io::Result<Vec<bool>> {
        let has_room = self.has_room();
        let mut interests = vec![
            PollFd::new(&self.parent.commands, PollFlags::IN),
            PollFd::new(&self.fuse.device, if has_room { PollFlags::IN } else { PollFlags::empty() }),
            PollFd::new(self.disk.signal(), PollFlags::IN),
            PollFd::new(&self.guards.listener, PollFlags::IN),
            self.views.interest(),
        ];
        interests.extend(self.network.interests(has_room));

        let until_tick = self.next_tick.saturating_duration_since(Instant::now());
        let pause = if self.heap.has_room(buffer::allocated_bytes()) {
            until_tick
        } else {
            until_tick.min(HEAP_CHECK_EVERY)
        };
        match poll(&mut interests, Some(&Timespec { tv_sec: 0, tv_nsec: pause.subsec_nanos().into() })) {
            Ok(_) | Err(Errno::INTR) => {
                Ok(interests.iter().map(|interest| !interest.revents().is_empty()).collect())
            }
            Err(errno) => Err(errno.into()),
        }
    }

    fn take_requests(&mut self) -> io::Result<()> {
        while self.has_room()
            && let Some(request) = self.fuse.next_request(self.disk.image.capacity_bytes)?
        {
            match request {
                // The service is about to be killed, and must not see blocks that may be damaged.
                Request::Read(..) if self.disk_error.is_some() => {}
                Request::Read(io, extent) => self.disk.read(io, extent),
                Request::Write { io, first_block, data } => self.step(Event::Write { io, first_block, data }),
                Request::Flush(io) => self.step(Event::Flush(io)),
            }
        }
        Ok(())
    }

    fn serve_view(&mut self) {
        if self.views.has_reader() {
            self.views.answer();
            if !self.views.has_reader() {
                self.step(Event::EndView);
            }
        } else if let Some(files) =
            self.views.accept(self.server.may_begin_view(), self.disk.image.capacity_bytes)
            && self.disk.sides.prepare_view(&self.disk.image.file, files).is_ok()
        {
            self.step(Event::BeginView);
        }
    }

    /// Handles all results and messages, and those that they cause at once.
    fn settle(&mut self) {
        loop {
            while let Some(news) = self.network.news.pop_front() {
                self.handle_news(news);
            }
            while let Some(done) = self.disk.advance() {
                self.handle_result(done);
            }
            self.network.flush();
            if self.network.news.is_empty() {
                return;
            }
        }
    }

    fn step(&mut self, event: Event<Blocks>) {
        self.server.step(holdfast_common::clock::raw(), event, &mut self.effects);
        self.disk.image.set_current(self.server.is_current());
        for effect in self.effects.drain(..) {
            match effect {
                Effect::Disk(operation) => self.disk.push(operation, Client::Protocol),
                Effect::ToStandby(link, message) => self.network.send(link, Frame::ToStandby(message)),
                Effect::ToPrimary(link, message) => self.network.send(link, Frame::ToPrimary(message)),
                Effect::Close(link, reason) => {
                    if reason == CloseReason::TooSlow {
                        say("a copy has fallen behind, and will catch up");
                    }
                    self.network.close(link);
                }
                Effect::Complete(io) => self.fuse.complete(io),
                Effect::Reject(io) => self.fuse.fail(io, libc::EIO),
            }
        }
    }

    fn obey(&mut self, command: Command) {
        let image = &mut self.disk.image;
        match command {
            Command::Order(order) => {
                if let Order::Lead { generation, .. } = order {
                    image.label.led = image.label.led.max(generation);
                }
                self.step(Event::Ordered(order));
            }
            Command::Contacts(contacts) => match Trust::new(self.node, image.label.system, contacts) {
                Ok(trust) => self.network.trust = Some(trust),
                Err(error) => say(error),
            },
            Command::Reserves(nodes) => self.step(Event::Reserves(nodes)),
            Command::KeepsUndoLog(keeps) => self.step(Event::KeepsUndoLog(keeps)),
            Command::Grown { capacity_bytes } => {
                image.capacity_bytes = capacity_bytes;
                self.step(Event::Grown { blocks: capacity_bytes / BLOCK_BYTES });
            }
            Command::Verify { order, bytes, is_slow } => {
                let Status::Leading { caught_up, .. } = self.server.status() else { return };
                let standbys =
                    caught_up.into_keys().filter_map(|node| Some((self.network.link_to(node)?, node)));
                let blocks = bytes.min(image.capacity_bytes) / BLOCK_BYTES;
                self.verifier.insert(Verifier::new(order, self.node, blocks, standbys)).is_slow = is_slow;
            }
            Command::Hurry => self.verifier.iter_mut().for_each(|verifier| verifier.is_slow = false),
            Command::KeepMemory => self.heap.keep_large(Instant::now()),
            Command::Exit => unreachable!("it ends the loop"),
        }
    }

    fn tick(&mut self) {
        self.step(Event::Tick);
        self.disk.free_spare_buffers();
        if self.heap.is_oversized(Instant::now()) {
            self.network.free_buffers();
            self.heap.shrink();
        }
        let status = self.server.status();
        self.network.tick(matches!(status, Status::Leading { .. }));
        if let Status::Leading { caught_up, .. } = status {
            caught_up.into_keys().for_each(|node| self.measure_round_trip(node));
        }
        if let Some(verifier) = &mut self.verifier
            && let Some(chunk) = verifier.next_chunk()
        {
            verifier
                .links()
                .for_each(|link| self.network.send(link, Frame::Verify { first_block: chunk.start }));
            self.disk.push(Operation::Hash(chunk), Client::OwnVerification);
        }
        let has_work = self.server.is_catching_up_a_standby()
            || self.verifier.as_ref().is_some_and(|verifier| !verifier.is_finished() && !verifier.is_slow);
        self.next_tick = Instant::now() + if has_work { WORK_EVERY } else { TICK_EVERY };
    }

    fn measure_round_trip(&mut self, node: NodeId) {
        if let Some(round_trip) = self.network.round_trip_to(node) {
            self.step(Event::RoundTrip(node, round_trip));
        }
    }

    fn handle_result(&mut self, done: Done) {
        match done {
            Done::Read(io, buffer) => {
                self.fuse.reply(io, &buffer);
                self.disk.recycle(buffer);
            }
            Done::Operation(Client::Protocol, output) => self.step(Event::DiskDone(output)),
            Done::Operation(Client::VerificationOf(link), Output::Digests(digests)) => {
                self.network.send(link, Frame::Verified(digests))
            }
            Done::Operation(Client::OwnVerification, Output::Digests(digests)) => {
                self.verifier.as_mut().expect("it has asked for them").own_digests(digests);
            }
            Done::Operation(..) => unreachable!("a verification only hashes"),
            Done::Failed(error) => {
                self.disk_error.get_or_insert(error.to_string());
                self.step(Event::DiskFailed);
            }
        }
    }

    fn handle_news(&mut self, news: News) {
        let blocks = self.disk.image.capacity_bytes / BLOCK_BYTES;
        match news {
            News::Connected(link, node) => {
                self.step(Event::Connected { link, node });
                self.measure_round_trip(node);
            }
            News::Disconnected(link) => {
                self.stream.take_if(|(of, _)| *of == link);
                self.verifier.iter_mut().for_each(|verifier| verifier.disconnected(link));
                self.step(Event::Disconnected(link));
            }
            News::Received(link, Frame::ToStandby(message)) => {
                let progress = match message {
                    ToStandby::Compare { first_block } => {
                        self.catch_up_block = first_block.min(blocks);
                        Some(Stream::CatchingUp { percent: rough_percent(first_block, blocks) })
                    }
                    ToStandby::CaughtUp => Some(Stream::CaughtUp),
                    _ => None,
                };
                self.stream = progress.map(|progress| (link, progress)).or(self.stream);
                self.step(Event::FromPrimary(link, message));
            }
            News::Received(link, Frame::ToPrimary(message)) => self.step(Event::FromStandby(link, message)),
            News::Received(link, Frame::Verify { first_block }) if first_block <= blocks - CHUNK_BLOCKS => {
                self.disk.push(
                    Operation::Hash(first_block..first_block + CHUNK_BLOCKS),
                    Client::VerificationOf(link),
                );
            }
            News::Received(link, Frame::Verified(digests)) if let Some(verifier) = &mut self.verifier => {
                verifier.their_digests(link, digests);
            }
            News::Received(link, _) => self.network.close(link),
        }
    }

    fn report(&self) -> IoReport {
        IoReport {
            status: self.server.status(),
            stream: self.stream.map_or(Stream::Absent, |(_, stream)| stream),
            catch_up_bytes: self.catch_up_block / PROGRESS_STEP_BLOCKS * PROGRESS_STEP_BLOCKS * BLOCK_BYTES,
            behind_since: self.disk.image.behind_since(),
            capacity_bytes: self.disk.image.capacity_bytes,
            waits_s: self.fuse.waits_s(),
            disk_waits_s: self.disk.waits_s(),
            disk_error: self.disk_error.clone(),
            verification: self.verifier.as_ref().map(Verifier::report),
            differing_samples: self.verifier.as_ref().map(Verifier::samples).unwrap_or_default(),
        }
    }
}

/// Rounded down to a multiple of ten.
fn rough_percent(done: u64, all: u64) -> u32 {
    (done.min(all) * 10).checked_div(all).map_or(100, |tenths| tenths as u32 * 10)
}

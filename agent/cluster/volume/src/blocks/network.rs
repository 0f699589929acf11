//! The connections of a server: the primary opens one to each other copy, and replaces those that are silent.

use super::{
    connection::Connection,
    trust::Trust,
    wire::{FRAME_MAX, Frame},
};
use crate::{control::Address, say};
use cluster_core::{ids::NodeId, volume::LinkId};
use holdfast_common::netlink::tcp_sockets;
use rustix::{
    event::{PollFd, PollFlags},
    io::Errno,
    net::{AddressFamily, SocketFlags, SocketType},
};
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    net::TcpListener,
    time::{Duration, Instant},
};

const HEARTBEAT_EVERY: Duration = Duration::from_millis(500);
/// After an outage, a new connection works at once, whereas TCP would wait long before it repeats a packet.
const SILENCE_MAX: Duration = Duration::from_secs(3);
const CONNECTS_WITHIN: Duration = Duration::from_millis(700);
/// The pause between two attempts grows by this with each of them, up to the maximum.
const REDIAL_STEP: Duration = Duration::from_millis(40);
const REDIAL_MAX: Duration = Duration::from_millis(500);
/// Limits for connections whose peer hasn't proven who it is.
const STRANGERS_MAX: usize = 16;
const GREETING_MAX: usize = 256;
const READ_BYTES: usize = 256 << 10;
const LOG_EVERY: Duration = Duration::from_secs(30);

pub enum News {
    Connected(LinkId, NodeId),
    Received(LinkId, Frame),
    Disconnected(LinkId),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Dialing(NodeId),
    ToStandby(NodeId),
    Stranger,
    FromPrimary,
}

struct Link {
    connection: Connection,
    phase: Phase,
    opened_at: Instant,
}

#[derive(Default)]
struct Attempts {
    count: u32,
    next_at: Option<Instant>,
}

pub struct Network {
    listener: TcpListener,
    /// `None` until the server has sent the contacts.
    pub trust: Option<Trust>,
    pub news: VecDeque<News>,
    links: BTreeMap<LinkId, Link>,
    last_link: u64,
    attempts: BTreeMap<NodeId, Attempts>,
    scratch: Vec<u8>,
    heartbeat_at: Instant,
    logged_at: Option<Instant>,
}

impl Network {
    pub fn new(listener: TcpListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self {
            listener,
            trust: None,
            news: VecDeque::new(),
            links: BTreeMap::new(),
            last_link: 0,
            attempts: BTreeMap::new(),
            scratch: vec![0; READ_BYTES],
            heartbeat_at: Instant::now(),
            logged_at: None,
        })
    }

    /// What to wait for. `receive` takes the results in the same order. `takes_writes`: the disk has room for more.
    pub fn interests(&self, takes_writes: bool) -> impl Iterator<Item = PollFd<'_>> {
        let links = self.links.values().map(move |link| {
            let mut flags = PollFlags::empty();
            flags.set(
                PollFlags::IN,
                link.phase != Phase::FromPrimary || (takes_writes && !link.connection.is_blocked()),
            );
            flags.set(PollFlags::OUT, link.connection.is_blocked());
            PollFd::new(&link.connection.socket, flags)
        });
        [PollFd::new(&self.listener, PollFlags::IN)].into_iter().chain(links)
    }

    pub fn receive(&mut self, ready: &[bool]) {
        let links: Vec<LinkId> =
            self.links.keys().zip(&ready[1..]).filter(|(_, ready)| **ready).map(|(id, _)| *id).collect();
        for id in links {
            if let Err(error) = self.read(id) {
                self.fail(id, &error);
            }
        }
        if ready[0]
            && let Err(error) = self.accept()
        {
            self.log(&error);
        }
    }

    pub fn send(&mut self, id: LinkId, frame: Frame) {
        if let Some(link) = self.links.get_mut(&id) {
            link.connection.send(frame);
        }
    }

    pub fn flush(&mut self) {
        let failed: Vec<_> = self
            .links
            .iter_mut()
            .filter_map(|(id, link)| Some((*id, link.connection.flush().err()?)))
            .collect();
        for (id, error) in failed {
            self.fail(id, &error);
        }
    }

    pub fn free_buffers(&mut self) {
        self.links.values_mut().for_each(|link| link.connection.free_buffers());
    }

    /// Frames that the connection has delivered and that aren't handled yet are discarded.
    pub fn close(&mut self, id: LinkId) {
        if self.links.remove(&id).is_some() {
            self.news.retain(|news| !matches!(news, News::Received(from, _) if *from == id));
            self.news.push_back(News::Disconnected(id));
        }
    }

    pub fn link_to(&self, node: NodeId) -> Option<LinkId> {
        let leads_there = |link: &Link| [Phase::Dialing(node), Phase::ToStandby(node)].contains(&link.phase);
        self.links.iter().find(|(_, link)| leads_there(link)).map(|(id, _)| *id)
    }

    pub fn round_trip_to(&self, node: NodeId) -> Option<Duration> {
        tcp_sockets::round_trip_of(&self.links.get(&self.link_to(node)?)?.connection.socket)
    }

    pub fn tick(&mut self, is_primary: bool) {
        let overdue: Vec<LinkId> =
            self.links.iter().filter(|(_, link)| link.is_overdue()).map(|(id, _)| *id).collect();
        for id in overdue {
            self.fail(id, &io::ErrorKind::TimedOut.into());
        }
        if self.heartbeat_at.elapsed() >= HEARTBEAT_EVERY {
            self.heartbeat_at = Instant::now();
            let is_idle = |link: &&mut Link| link.is_established() && !link.connection.is_blocked();
            self.links.values_mut().filter(is_idle).for_each(|link| link.connection.send(Frame::Heartbeat));
        }
        if is_primary {
            let peers = self.trust.iter().flat_map(|trust| trust.peers.keys().copied());
            for node in peers.filter(|node| self.link_to(*node).is_none()).collect::<Vec<_>>() {
                if let Err(error) = self.dial(node) {
                    self.log(&error);
                }
            }
        }
    }

    fn dial(&mut self, node: NodeId) -> io::Result<()> {
        let Some(trust) = &self.trust else { return Ok(()) };
        let (attempts, addresses) = (self.attempts.entry(node).or_default(), &trust.peers[&node]);
        if addresses.is_empty() || attempts.next_at.is_some_and(|at| Instant::now() < at) {
            return Ok(());
        }
        let Address { host, socket: address } = &addresses[attempts.count as usize % addresses.len()];
        attempts.count = attempts.count.wrapping_add(1);
        attempts.next_at = Some(Instant::now() + REDIAL_MAX.min(REDIAL_STEP * attempts.count));
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let socket = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::NONBLOCK, None)?;
        match rustix::net::connect(&socket, address) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(errno) => return Err(errno.into()),
        }
        let connection = Connection::new(socket.into(), trust.client(host)?)?;
        let id = self.add(connection, Phase::Dialing(node));
        self.greet(id)
    }

    fn accept(&mut self) -> io::Result<()> {
        let (socket, _) = self.listener.accept()?;
        let Some(trust) = &self.trust else { return Ok(()) };
        let connection = Connection::new(socket, trust.server()?)?;
        self.add(connection, Phase::Stranger);
        let mut newest_first = self.links.iter().rev().filter(|(_, link)| link.phase == Phase::Stranger);
        if let Some((&oldest, _)) = newest_first.nth(STRANGERS_MAX) {
            self.close(oldest);
        }
        Ok(())
    }

    fn add(&mut self, connection: Connection, phase: Phase) -> LinkId {
        self.last_link += 1;
        self.links.insert(LinkId(self.last_link), Link { connection, phase, opened_at: Instant::now() });
        LinkId(self.last_link)
    }

    /// Begins to use an outgoing connection, once its handshake is done.
    fn greet(&mut self, id: LinkId) -> io::Result<()> {
        if let Some((link, trust)) = self.links.get_mut(&id).zip(self.trust.as_ref())
            && let Phase::Dialing(node) = link.phase
            && !link.connection.is_handshaking()
        {
            link.connection.send(Frame::Greeting(trust.greet(node, &link.connection)?));
            link.phase = Phase::ToStandby(node);
            self.news.push_back(News::Connected(id, node));
        }
        Ok(())
    }

    fn read(&mut self, id: LinkId) -> io::Result<()> {
        let Some((link, trust)) = self.links.get_mut(&id).zip(self.trust.as_ref()) else { return Ok(()) };
        link.connection.receive(&mut self.scratch)?;
        while let Some(frame) =
            link.connection.next_frame(if link.is_established() { FRAME_MAX } else { GREETING_MAX })?
        {
            match (link.phase, &frame) {
                (Phase::Stranger, Frame::Greeting(greeting)) => {
                    trust.admit(greeting, &link.connection)?;
                    link.phase = Phase::FromPrimary;
                }
                (Phase::ToStandby(node), Frame::Heartbeat) => _ = self.attempts.remove(&node),
                (Phase::FromPrimary, Frame::Heartbeat) => {}
                (Phase::FromPrimary, Frame::ToStandby(_) | Frame::Verify { .. })
                | (Phase::ToStandby(_), Frame::ToPrimary(_) | Frame::Verified(_)) => {
                    self.news.push_back(News::Received(id, frame));
                }
                _ => return Err(io::Error::other("the peer sent an unexpected message")),
            }
        }
        self.greet(id)
    }

    fn fail(&mut self, id: LinkId, error: &io::Error) {
        // A peer closes its connections at each change of its role.
        if !matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) {
            self.log(error);
        }
        self.close(id);
    }

    fn log(&mut self, error: &io::Error) {
        if self.logged_at.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            self.logged_at = Some(Instant::now());
            say(format_args!("a connection to another copy has failed: {error}"));
        }
    }
}

impl Link {
    const fn is_established(&self) -> bool {
        matches!(self.phase, Phase::ToStandby(_) | Phase::FromPrimary)
    }

    fn is_overdue(&self) -> bool {
        let never_answered = self.connection.heard_at <= self.opened_at;
        if never_answered
            && self.opened_at.elapsed() >= CONNECTS_WITHIN
            && self.connection.socket.peer_addr().is_err()
        {
            return true;
        }
        let since = if self.is_established() { self.connection.heard_at } else { self.opened_at };
        since.elapsed() >= SILENCE_MAX
    }
}

#[cfg(test)]
#[path = "network_tests.rs"]
mod tests;

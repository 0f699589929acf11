//! The address holder: the process that sets, renews and announces the addresses of workloads on this host.
//!
//! The agent starts it once it has an address to manage, with a socket as standard input. It outlives the agent, and ends
//! when no instance with an address is left, or when the next agent replaces it. `cluster_core::address` decides.
//!
//! An address is removed at the end of its guard and before the end of its lease. If this process is frozen or killed,
//! the kernel removes it at the end of its lifetime.

mod flapping;
mod life;
mod links;
mod managed;
mod neighbours;
mod netlink;
mod owner_ports;
mod packets;
pub mod protocol;
mod reception;

pub use netlink::read_notices;
pub use packets::checksum;

use crate::guard::harden;
use cluster_core::{
    ids::BootId,
    ledger::{AddressProblem, AddressSpec},
    time::Instant,
};
use holdfast_common::clock;
use life::Life;
use links::Links;
use managed::{Managed, Surroundings};
use neighbours::Neighbours;
use netlink::Netlink;
use owner_ports::OwnerPorts;
use protocol::{Held, Order};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    collections::BTreeMap,
    io::{self, Read as _, Write as _},
    net::{IpAddr, Ipv4Addr},
    os::{fd::AsFd, unix::net::UnixStream},
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

/// An agent that has been silent for longer may have an old ledger.
const CONFIRMED_FOR: Duration = Duration::from_millis(2_500);
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Runs the holder until it ends.
pub fn main(guards: &Path) -> ExitCode {
    Holder::new(guards).map(Holder::run).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Why this host couldn't have the address, as far as its interfaces show.
#[must_use]
pub fn obstacle(address: &AddressSpec) -> Option<AddressProblem> {
    Links::read().ok()?.choose(address, None).err()
}

/// Whether this host can answer the devices in the address's own subnet directly. `None`: unknown.
#[must_use]
pub fn has_route(address: &AddressSpec) -> Option<bool> {
    let links = Links::read().ok()?;
    let link = links.choose(address, None).ok()?;
    Some(address.is_routed() || link.hardware.is_none() || links.reaches_subnet_of(address.ip))
}

/// The connection to the agent. It never blocks, as the agent may be frozen.
struct Agent {
    socket: UnixStream,
    received: Vec<u8>,
    heard_at: Instant,
    /// What was reported last, and the part of it that isn't sent yet.
    reported: Option<Vec<Held>>,
    unsent: Vec<u8>,
}

impl Agent {
    /// The newest orders, if any have come.
    fn read(&mut self, now: Instant) -> io::Result<Option<Vec<Order>>> {
        let before = self.received.len();
        match self.socket.read_to_end(&mut self.received) {
            Ok(_) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            // Each line gets an answer, so that the agent notices a holder that hangs.
            Err(_) if self.received.len() > before => (self.heard_at, self.reported) = (now, None),
            Err(_) => {}
        }
        let Some(end) = self.received.iter().rposition(|byte| *byte == b'\n') else { return Ok(None) };
        let lines: Vec<u8> = self.received.drain(..=end).collect();
        let newest = lines.rsplit(|byte| *byte == b'\n').find(|line| !line.is_empty());
        Ok(newest.map(serde_json::from_slice).transpose()?)
    }

    fn report(&mut self, held: Vec<Held>) {
        if self.unsent.is_empty() && self.reported.as_ref() != Some(&held) {
            self.unsent = serde_json::to_vec(&held).expect("it has no maps");
            self.unsent.push(b'\n');
            self.reported = Some(held);
        }
        if !self.unsent.is_empty()
            && let Ok(sent) = self.socket.write(&self.unsent)
        {
            self.unsent.drain(..sent);
        }
    }
}

struct Holder {
    guards: PathBuf,
    boot: BootId,
    agent: Option<Agent>,
    has_orders: bool,
    addresses: BTreeMap<IpAddr, Managed>,
    links: Links,
    netlink: Netlink,
    /// By whether they are for IPv6.
    neighbours: BTreeMap<bool, io::Result<Neighbours>>,
    ports: OwnerPorts,
}

impl Holder {
    fn new(guards: &Path) -> io::Result<Self> {
        rustix::thread::set_name(protocol::NAME)?;
        let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        socket.set_nonblocking(true)?;
        let agent = Agent {
            socket,
            received: Vec::new(),
            heard_at: clock::raw(),
            reported: None,
            unsent: Vec::new(),
        };
        // The keeper reports what isn't permitted.
        let _missing = harden::harden("address holder");
        Ok(Self {
            guards: guards.to_owned(),
            boot: clock::boot_id().map_err(io::Error::other)?,
            agent: Some(agent),
            has_orders: false,
            addresses: BTreeMap::new(),
            netlink: Netlink::open()?,
            links: Links::read()?,
            neighbours: BTreeMap::new(),
            ports: OwnerPorts::default(),
        })
    }

    fn run(mut self) {
        loop {
            self.turn();
            if self.agent.is_none() && self.addresses.is_empty() {
                return;
            }
            self.sleep();
        }
    }

    fn turn(&mut self) {
        let orders = self.agent.as_mut().map(|agent| agent.read(clock::raw())).transpose();
        let orders = orders.inspect_err(|_| self.agent = None).ok().flatten().flatten();
        let links =
            (read_notices(self.netlink.notices()) || orders.is_some()).then(Links::read).and_then(Result::ok);
        let are_links_new = links.map(|links| self.links = links).is_some();
        if let Some(orders) = orders {
            self.obey(orders);
        }
        let mut heard = Vec::new();
        self.neighbours.values().flatten().for_each(|neighbours| neighbours.read(&mut heard));

        let (links, netlink) = (&self.links, &self.netlink);
        let heard_at = self.agent.as_ref().map(|agent| agent.heard_at);
        self.addresses.retain(|ip, address| {
            if address.life.has_ended(heard_at.is_some()) {
                address.remove(netlink);
                return false;
            }
            for like in [*ip, Ipv4Addr::UNSPECIFIED.into()] {
                self.neighbours.entry(like.is_ipv6()).or_insert_with(|| Neighbours::open(like));
            }
            let now = clock::now();
            let is_confirmed = heard_at.is_some_and(|at| now.raw.since(at) < CONFIRMED_FOR);
            address.turn(&Surroundings {
                now,
                links,
                are_links_new,
                netlink,
                neighbours: &self.neighbours[&ip.is_ipv6()],
                arp: self.neighbours[&false].as_ref().ok(),
                heard: &heard,
                is_confirmed,
            });
            true
        });
        self.ports.serve(&self.addresses.values().filter_map(Managed::owner_port).collect());
        if let Some(agent) = self.agent.as_mut().filter(|_| self.has_orders) {
            let now = clock::raw();
            agent.report(self.addresses.values().map(|address| address.held(now, &self.ports)).collect());
        }
    }

    fn obey(&mut self, orders: Vec<Order>) {
        let mut before = core::mem::take(&mut self.addresses);
        for order in orders {
            let (ip, life) = (order.address.ip, || Life::new(&order, &self.guards, self.boot));
            let address = match before.remove(&ip) {
                Some(mut known) => {
                    if (known.order.guard, known.order.epoch) != (order.guard, order.epoch) {
                        known.life = life();
                    }
                    known.order = order;
                    known
                }
                None => Managed::new(order.clone(), life(), &self.links, clock::raw()),
            };
            self.addresses.insert(ip, address);
        }
        before.values_mut().for_each(|address| address.remove(&self.netlink));
        self.has_orders = true;
    }

    fn sleep(&self) {
        let due = self.addresses.values().filter_map(Managed::wake_at).min();
        let wait = due.map_or(SLEEP_MAX, |due| due.since(clock::raw()).min(SLEEP_MAX));
        let guards = || self.addresses.values().filter_map(|address| address.life.guard());
        let wait = guards().fold(wait, |wait, guard| wait.min(guard.longest_sleep()));
        let watched = (self.agent.iter().map(|agent| agent.socket.as_fd()))
            .chain([self.netlink.notices()])
            .chain(self.neighbours.values().flatten().map(AsFd::as_fd))
            .chain(guards().filter_map(|guard| guard.pidfd()))
            .chain(self.ports.listeners());
        let mut watched: Vec<_> = watched.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        let _interrupted = poll(&mut watched, Some(&Timespec::try_from(wait).unwrap_or_default()));
    }
}

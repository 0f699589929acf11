//! The keeper's event loop. It waits for datagrams, for messages of its agent, and for the time of the next renewal.
//!
//! The keeper ends if its agent says so, some time after SIGTERM, or if its directory is gone or belongs to another
//! keeper. A keeper that never held a lease ends together with its agent. `renewer` renews the lease.

use super::{
    datagram::{self, DATAGRAM_MAX, Header, Kind, Message},
    disk::Disk,
    local::{self, Got},
    protocol::{Hello, PACKET_MAX, ToAgent, ToKeeper, Unread},
    renewer::{LeaseRenewer, Out},
    replay::ReplayGuard,
    secret::KeeperSecret,
};
use crate::keeper::environment::{KeeperError, has_received_term, report_error};
use cluster_core::{
    ids::{BootId, NodeId},
    lease::RenewalAnswer,
    membership::AgentState,
    time::{Clocks, Instant},
};
use holdfast_common::clock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, UdpSocket},
    os::fd::OwnedFd,
    path::PathBuf,
    time::Duration,
};

/// An agent that has sent no `AgentInfo` for this long counts as stalled.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The shortest time between two `Alive` messages, which answer the agent's `AgentInfo`. More messages would only wake both
/// processes more often.
const ALIVE_EVERY: Duration = Duration::from_millis(450);
/// How often the keeper checks whether its directory still belongs to it.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// No wait is shorter, even when a renewal is overdue.
const WAIT_MIN: Duration = Duration::from_millis(1);
/// Datagrams and packets that are read in one round. The rest waits for the next one.
const DATAGRAMS_A_ROUND: usize = 256;
const PACKETS_A_ROUND: usize = 64;
/// The most hints about unknown keys in a second, to all peers together.
const HINTS_A_SECOND: u32 = 20;
/// The shortest time between two messages to the agent about the same voter's unknown key.
const UNKNOWN_AGAIN: Duration = Duration::from_secs(1);
/// How long the keeper goes on after SIGTERM. SIGTERM usually means that the host is shutting down. The guards need the
/// lease meanwhile, to let their workloads end by themselves.
const TERM_GRACE: Duration = Duration::from_secs(10);

/// The agent's end of the local socket.
struct Agent {
    socket: OwnedFd,
    /// On CLOCK_MONOTONIC_RAW.
    last_tell_at: Option<Instant>,
    answered_at: Option<Instant>,
}

impl Agent {
    /// Records a `AgentInfo` of the agent. Returns whether it is to be answered with `Alive`.
    fn record_tell(&mut self, now: Instant) -> bool {
        self.last_tell_at = Some(now);
        let due = self.answered_at.is_none_or(|at| now.since(at) >= ALIVE_EVERY);
        if due {
            self.answered_at = Some(now);
        }
        due
    }
}

pub(super) struct KeeperLoop {
    me: NodeId,
    secret: KeeperSecret,
    udp: UdpSocket,
    listener: OwnedFd,
    hello: Hello,
    agent: Option<Agent>,
    renewer: LeaseRenewer,
    long_renewer: LeaseRenewer,
    replay: ReplayGuard,
    hints: Hints,
    unknown_reported: BTreeMap<NodeId, Instant>,
    ends_with_agent: bool,
    checked_at: Instant,
    term_at: Option<Instant>,
    ended: bool,
}

/// Limits the hints that unauthenticated senders can cause.
#[derive(Default)]
struct Hints {
    second: u64,
    sent: u32,
}

impl Hints {
    fn allow(&mut self, now: Instant) -> bool {
        let second = now.as_millis() / 1_000;
        if second != self.second {
            (self.second, self.sent) = (second, 0);
        }
        self.sent += 1;
        self.sent <= HINTS_A_SECOND
    }
}

impl KeeperLoop {
    pub(super) fn new(
        dir: PathBuf,
        me: NodeId,
        boot: BootId,
        secret: KeeperSecret,
        udp: UdpSocket,
        listener: OwnedFd,
        hello: Hello,
    ) -> Self {
        Self {
            renewer: LeaseRenewer::new(me, boot, dir.clone(), hello.address),
            long_renewer: LeaseRenewer::long(me, boot, dir, hello.address),
            me,
            secret,
            udp,
            listener,
            hello,
            agent: None,
            replay: ReplayGuard::default(),
            hints: Hints::default(),
            unknown_reported: BTreeMap::new(),
            ends_with_agent: false,
            checked_at: clock::raw(),
            term_at: None,
            ended: false,
        }
    }

    /// Runs until the keeper ends.
    pub(super) fn keep(mut self, disk: &Disk) -> Result<(), KeeperError> {
        while !self.ended {
            self.wait().map_err(KeeperError::Wait)?;
            // The agent's messages come first, so that probes are answered with its present state.
            self.accept();
            self.receive_from_agent();
            self.receive_datagrams();
            self.renew();
            self.check_place(disk);
        }
        Ok(())
    }

    fn wait(&self) -> io::Result<()> {
        let now = clock::now();
        let is_up = self.agent_state() == AgentState::Up;
        let due = [&self.renewer, &self.long_renewer]
            .into_iter()
            .filter_map(|renewer| renewer.due(now, is_up))
            .min();
        let max_wait = due.map_or(CHECK_EVERY, |at| at.since(now.boot).clamp(WAIT_MIN, CHECK_EVERY));
        let seconds = i64::try_from(max_wait.as_secs()).unwrap_or(i64::MAX);
        let timeout = Timespec { tv_sec: seconds, tv_nsec: max_wait.subsec_nanos().into() };
        let mut fds = vec![PollFd::new(&self.udp, PollFlags::IN), PollFd::new(&self.listener, PollFlags::IN)];
        fds.extend(self.agent.as_ref().map(|agent| PollFd::new(&agent.socket, PollFlags::IN)));
        match poll(&mut fds, Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(e) => Err(e.into()),
        }
    }

    fn agent_state(&self) -> AgentState {
        match &self.agent {
            None => AgentState::Gone,
            Some(agent) => match agent.last_tell_at {
                Some(at) if clock::raw().since(at) < STALLED_AFTER => AgentState::Up,
                _ => AgentState::Stalled,
            },
        }
    }

    /// Accepts connections. The data directory has one agent at a time, so the latest connection is the agent's.
    fn accept(&mut self) {
        while let Ok(Some(socket)) = local::accept(&self.listener) {
            match local::peer(&socket) {
                Ok(_) => {
                    self.agent = Some(Agent { socket, last_tell_at: None, answered_at: None });
                    self.send_to_agent(&ToAgent::Hello(self.hello.clone()));
                }
                Err(e) => report_error(&format!("rejected a connection that isn't its agent's: {e}")),
            }
        }
    }

    fn receive_from_agent(&mut self) {
        let mut buffer = [0; PACKET_MAX];
        for _ in 0..PACKETS_A_ROUND {
            let Some(agent) = &self.agent else { return };
            let read = match local::get(&agent.socket, &mut buffer) {
                Ok(Got::Packet(packet)) => ToKeeper::decode(packet),
                Ok(Got::Nothing) => return,
                Ok(Got::End) | Err(_) => return self.lose_agent(),
            };
            match read {
                Ok(message) => self.handle_message(message),
                Err(Unread::Damaged) => report_error("dropped a damaged packet of the agent"),
                // An agent of another version retires this keeper. Until then, this keeper counts as having no agent.
                Err(Unread::OtherVersion(_)) => return self.lose_agent(),
            }
        }
    }

    fn lose_agent(&mut self) {
        self.agent = None;
        self.ended |= self.ends_with_agent || !(self.renewer.has_held() || self.long_renewer.has_held());
    }

    fn handle_message(&mut self, message: ToKeeper) {
        let mut out = Vec::new();
        let now = clock::now();
        match message {
            ToKeeper::Hello => self.send_to_agent(&ToAgent::Hello(self.hello.clone())),
            ToKeeper::Retire => self.ended = true,
            ToKeeper::AgentInfo(info) => {
                let answers = self.agent.as_mut().is_some_and(|agent| agent.record_tell(now.raw));
                self.ends_with_agent = info.ends_with_agent;
                self.long_renewer.apply_info(now, info.clone(), &mut out);
                self.renewer.apply_info(now, info, &mut out);
                if answers {
                    self.send_to_agent(&ToAgent::Alive);
                }
            }
            ToKeeper::SendAnswer { to, node, answer } => {
                self.answer(to, node, &Message::RenewalAnswer(answer));
            }
            ToKeeper::VoterAnswer(answer) => self.pass_answer(now, answer, false, &mut out),
        }
        self.send(out);
    }

    /// Each renewer has a session of its own, and ignores the answers to the other one.
    fn pass_answer(&mut self, now: Clocks, answer: RenewalAnswer, by_datagram: bool, out: &mut Vec<Out>) {
        self.long_renewer.answered(now, answer.clone(), by_datagram, out);
        self.renewer.answered(now, answer, by_datagram, out);
    }

    fn renew(&mut self) {
        let (now, is_up) = (clock::now(), self.agent_state() == AgentState::Up);
        let mut out = Vec::new();
        for renewer in [&mut self.renewer, &mut self.long_renewer] {
            if renewer.due(now, is_up).is_some_and(|at| at <= now.boot) {
                renewer.tick(now, &mut out);
            }
        }
        self.send(out);
    }

    fn send(&mut self, out: Vec<Out>) {
        for out in out {
            match out {
                Out::Datagram { to, bytes } => self.send_datagram(to, &bytes),
                Out::Agent(message) => self.send_to_agent(&message),
            }
        }
    }

    /// A datagram that can't be sent at once is dropped. A newer one follows.
    fn send_datagram(&self, to: SocketAddr, bytes: &[u8]) {
        let _lost = self.udp.send_to(bytes, reachable(to, self.hello.address));
    }

    /// Sends a message to the agent. A stalled agent doesn't get renewals, which would be too old when it reads them.
    fn send_to_agent(&self, message: &ToAgent) {
        let is_renewal = matches!(message, ToAgent::Relay { .. } | ToAgent::RenewalRequest { .. });
        if is_renewal && self.agent_state() != AgentState::Up {
            return;
        }
        if let Some(agent) = &self.agent {
            let _dropped = local::put(&agent.socket, &message.encode());
        }
    }

    fn receive_datagrams(&mut self) {
        let mut buffer = [0; DATAGRAM_MAX + 1];
        for _ in 0..DATAGRAMS_A_ROUND {
            match self.udp.recv_from(&mut buffer) {
                Ok((length, from)) => self.handle_datagram(from, &buffer[..length]),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return,
                // An earlier datagram caused this error, for example at a closed port. The next read continues.
                Err(_) => {}
            }
        }
    }

    fn handle_datagram(&mut self, from: SocketAddr, datagram: &[u8]) {
        let now = clock::now();
        let Ok(header) = datagram::peek(datagram) else { return };
        if header.to != self.me {
            return;
        }
        if header.kind == Kind::UnknownKey {
            self.report_unknown_key(now.raw, &header);
        } else if header.kind.is_answer() {
            let Some(route) = self.renewer.route(header.from) else { return };
            let opened = datagram::open(&route.key, datagram);
            if let Ok((_, Message::RenewalAnswer(answer))) = opened
                && answer.voter == header.from
            {
                let mut out = Vec::new();
                self.pass_answer(now, answer, true, &mut out);
                self.send(out);
            }
        } else if header.key_id != self.secret.id() {
            if self.hints.allow(now.raw) {
                self.send_datagram(from, &datagram::unknown_key(&header, self.me));
            }
        } else if let Ok((_, message)) = datagram::open(&self.secret.key_for(header.from, self.me), datagram)
        {
            self.handle_request(now.raw, from, &header, message);
        }
    }

    /// Handles an authenticated request. It may be a repetition.
    fn handle_request(&mut self, now: Instant, from: SocketAddr, header: &Header, message: Message) {
        match message {
            Message::Probe { nonce } => {
                let agent = self.agent_state();
                self.answer(from, header.from, &Message::ProbeAnswer { nonce, agent });
            }
            Message::Renewal { cluster, renewal } if renewal.node == header.from => {
                let up = self.agent_state() == AgentState::Up;
                if up && self.replay.is_new(renewal.node, renewal.session, renewal.nonce) {
                    self.send_to_agent(&ToAgent::RenewalRequest {
                        from: Some(from),
                        at: now,
                        cluster,
                        renewal,
                    });
                }
            }
            Message::Renewal { .. } | Message::ProbeAnswer { .. } | Message::RenewalAnswer(_) => {}
        }
    }

    fn answer(&self, to: SocketAddr, node: NodeId, message: &Message) {
        let key = self.secret.key_for(node, self.me);
        self.send_datagram(to, &datagram::seal(&key, self.secret.id(), self.me, node, message));
    }

    fn report_unknown_key(&mut self, now: Instant, header: &Header) {
        let reported = self.unknown_reported.get(&header.from);
        let again = reported.is_none_or(|at| now.since(*at) >= UNKNOWN_AGAIN);
        if again && self.renewer.uses(header.from, header.key_id) {
            self.unknown_reported.insert(header.from, now);
            self.send_to_agent(&ToAgent::UnknownKey { voter: header.from, key_id: header.key_id });
        }
    }

    /// Ends the keeper some time after SIGTERM, or if its directory no longer belongs to it.
    fn check_place(&mut self, disk: &Disk) {
        let now = clock::raw();
        if has_received_term() {
            let since = *self.term_at.get_or_insert(now);
            self.ended |= now.since(since) >= TERM_GRACE;
        }
        if now.since(self.checked_at) >= CHECK_EVERY {
            self.checked_at = now;
            self.ended |= disk.is_gone();
        }
    }
}

/// Converts `to` for a socket that is bound to `own`. An IPv6 socket needs IPv4 addresses in their mapped form.
fn reachable(to: SocketAddr, own: SocketAddr) -> SocketAddr {
    match (own, to) {
        (SocketAddr::V6(_), SocketAddr::V4(v4)) => {
            SocketAddr::new(v4.ip().to_ipv6_mapped().into(), v4.port())
        }
        _ => to,
    }
}

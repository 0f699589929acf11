//! Another node of the cluster, which sends and receives datagrams.

use super::node::*;
use cluster_core::{
    ids::{BootId, LeaseEpoch, LogId, SessionId},
    lease::{Renewal, RenewalAnswer, RenewalVerdict},
    membership::AgentState,
};
use holdfast_guard::keeper::{
    datagram::{self, DATAGRAM_MAX, Message},
    protocol::{Route, ToAgent},
    secret::KeeperSecret,
};
use holdfast_keeper_client::handle::KeeperEvent;
use std::{
    cell::Cell,
    net::{SocketAddr, UdpSocket},
    time::{Duration, Instant},
};

/// A peer with a UDP socket and a secret of its own.
pub struct Peer {
    pub socket: UdpSocket,
    pub to: SocketAddr,
    pub secret: KeeperSecret,
    /// The secret of the tested keeper, from which the peer's key is derived.
    pub keepers: KeeperSecret,
    /// How many probes were sent.
    probes: Cell<u64>,
}

impl Peer {
    pub fn of(node: &Node) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        let keepers = node.setup.secret.clone();
        let secret = KeeperSecret::new([9; 32]);
        Self { socket, to: node.setup.listen, secret, keepers, probes: Cell::default() }
    }

    pub fn ask(&self, message: &Message) -> Vec<u8> {
        let key = self.keepers.key_for(PEER, ME);
        let datagram = datagram::seal(&key, self.keepers.id(), PEER, ME, message);
        self.socket.send_to(&datagram, self.to).unwrap();
        datagram
    }

    /// `None` if no datagram comes within 100 ms.
    pub fn receive(&self) -> Option<(Vec<u8>, SocketAddr)> {
        let mut buffer = [0; DATAGRAM_MAX];
        let (length, from) = self.socket.recv_from(&mut buffer).ok()?;
        Some((buffer[..length].to_vec(), from))
    }

    /// Waits for a datagram that must come.
    pub fn await_datagram(&self) -> (Vec<u8>, SocketAddr) {
        let give_up = Instant::now() + PATIENCE;
        loop {
            if let Some(received) = self.receive() {
                return received;
            }
            assert!(Instant::now() < give_up, "no datagram within {PATIENCE:?}");
        }
    }

    /// Sends a probe and returns the agent's state in the keeper's answer.
    fn probe(&self) -> Option<AgentState> {
        let nonce = self.probes.get() + 1;
        self.probes.set(nonce);
        self.ask(&Message::Probe { nonce });
        loop {
            let (answer, _) = self.receive()?;
            match datagram::open(&self.keepers.key_for(PEER, ME), &answer).unwrap().1 {
                Message::ProbeAnswer { nonce: of, agent } if of == nonce => return Some(agent),
                // The late answer to an earlier probe.
                Message::ProbeAnswer { nonce: of, .. } if of < nonce => {}
                other => panic!("{other:?}"),
            }
        }
    }

    /// Probes the keeper until it reports this state. For `Up`, the agent sends its information meanwhile.
    pub async fn until_agent_is(&self, state: AgentState, node: &Node) {
        until(&format!("a probe to be answered with {state:?}"), || {
            if state == AgentState::Up {
                node.send_info();
            }
            self.probe() == Some(state)
        })
        .await;
    }

    /// The route to the peer's own keeper, as the node's agent would have learnt it.
    pub fn route(&self) -> Route {
        let (key, key_id) = (self.secret.key_for(ME, PEER), self.secret.id());
        Route { voter: PEER, key, key_id, addresses: vec![self.socket.local_addr().unwrap()] }
    }

    /// Receives the next renewal. Returns it with its sender.
    pub fn renewal(&self) -> Option<(Renewal, SocketAddr)> {
        let (datagram, from) = self.receive()?;
        match datagram::open(&self.secret.key_for(ME, PEER), &datagram).unwrap().1 {
            Message::Renewal { cluster, renewal } if cluster == CLUSTER => Some((renewal, from)),
            other => panic!("{other:?}"),
        }
    }

    pub fn acknowledge(&self, r: &Renewal, to: SocketAddr) {
        let (session, nonce) = (r.session, r.nonce);
        let answer = Message::RenewalAnswer(RenewalAnswer {
            voter: PEER,
            session,
            nonce,
            verdict: RenewalVerdict::Acked,
        });
        let datagram = datagram::seal(&self.secret.key_for(ME, PEER), self.secret.id(), PEER, ME, &answer);
        self.socket.send_to(&datagram, to).unwrap();
    }

    /// Acknowledges all renewals for this time, as the only voter. Returns the session that sent them.
    pub fn vote_for(&self, time: Duration) -> Option<SessionId> {
        let (end, mut session) = (Instant::now() + time, None);
        while Instant::now() < end {
            if let Some((renewal, from)) = self.renewal() {
                session = Some(renewal.session);
                self.acknowledge(&renewal, from);
            }
        }
        session
    }

    /// Acknowledges renewals until the node has a lease. Returns the session that sent them.
    pub async fn vote_until_lease(&self, node: &Node) -> SessionId {
        let mut session = None;
        until("a renewal and a lease", || {
            session = self.vote_for(Duration::from_millis(50)).or(session);
            session.is_some() && node.has_lease()
        })
        .await;
        session.unwrap()
    }
}

pub fn renewal_of_peer(nonce: u64) -> Renewal {
    Renewal {
        node: PEER,
        epoch: LeaseEpoch(3),
        boot: BootId(4),
        session: SessionId(5),
        nonce,
        voter_config: LogId { term: 1, index: 2 },
        lease_ms: 2_000,
    }
}

pub fn asked_by_datagram(event: &KeeperEvent) -> Option<(SocketAddr, Renewal)> {
    match event {
        KeeperEvent::Received(ToAgent::RenewalRequest { from: Some(from), renewal, .. }) => {
            Some((*from, *renewal))
        }
        _ => None,
    }
}

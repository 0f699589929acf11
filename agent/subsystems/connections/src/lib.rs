//! Resets the TCP connections that the move of an address has left behind. `cluster_core::address::connections` decides.

mod kernel;
mod stall;
mod tickle;

use cluster_core::{
    address::connections::{AgentRun, Connections, Effect, Event, Tracker},
    ids::NodeId,
    ledger::{Ledger, Mark, Reach},
};
use holdfast_common::{clock, interfaces};
use holdfast_node::LocalNode;
use holdfast_peer::{calls::PeerError, connections::ConnectionList};
use stall::StallWatch;
use std::{collections::BTreeMap, io, net::IpAddr, sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    task::spawn_blocking,
    time::{Instant, sleep},
};

const LISTS_QUEUED: usize = 256;
const LIST_EVERY: Duration = Duration::from_millis(500);
/// Many connections are listed less often, which limits the CPU time and the traffic to the voters.
const PAUSE_PER_CONNECTION: Duration = Duration::from_micros(200);
/// The shortest time between two turns, however quickly the ledger changes.
const BETWEEN_TURNS: Duration = Duration::from_millis(50);
/// A list for a new owner is sent only once by each agent, so it has several attempts.
const ATTEMPTS: u32 = 3;

/// Returns the queue for the lists of other agents, and the task that does the work.
pub fn start(local: LocalNode) -> (mpsc::Sender<ConnectionList>, impl Future<Output = ()>) {
    let (queue, received) = mpsc::channel(LISTS_QUEUED);
    let origin = AgentRun { node: local.identity.node, run: rand::random() };
    (queue, Task { local, origin, trackers: BTreeMap::new(), list_at: Instant::now() }.run(received))
}

/// What the ledger says about an address.
struct Address {
    owner: Option<NodeId>,
    /// This node has an instance of the workload, so it may get the address at any time.
    may_come: bool,
    /// The workload is a container to which the host forwards ports.
    is_published: bool,
    /// This host has the address, but clients don't arrive here yet.
    is_pending: bool,
}

fn addresses(ledger: &Ledger, me: NodeId) -> BTreeMap<IpAddr, Address> {
    let mut all = BTreeMap::new();
    for (_, workload) in ledger.workloads.marked(Mark::Addressed) {
        let may_come = workload.placed().any(|placement| placement.node == me);
        let is_published = workload.spec.driver.has_own_network();
        for address in &workload.spec.addresses {
            let holders = workload.address_holders(address.ip);
            let owner = holders.first().copied().filter(|_| holders.len() == 1);
            let is_pending =
                workload.arrival_on(me, address.ip).is_some_and(|arrival| arrival.reach == Reach::Pending);
            all.insert(address.ip, Address { owner, may_come, is_published, is_pending });
        }
    }
    all
}

struct Task {
    local: LocalNode,
    origin: AgentRun,
    trackers: BTreeMap<IpAddr, Tracker>,
    list_at: Instant,
}

impl Task {
    async fn run(mut self, mut received: mpsc::Receiver<ConnectionList>) {
        let mut has_failed = false;
        let mut stalls = StallWatch::default();
        loop {
            let result = self.turn().await;
            if let (Err(error), false) = (&result, has_failed) {
                tracing::warn!(%error, "idle clients may not notice the move of an address");
            }
            has_failed = result.is_err();
            sleep(BETWEEN_TURNS).await;
            let mut lists = Vec::new();
            tokio::select! {
                Ok(()) = self.local.applied.changed() => {}
                1.. = received.recv_many(&mut lists, LISTS_QUEUED) => {}
                () = sleep(LIST_EVERY.saturating_sub(BETWEEN_TURNS)), if !self.trackers.is_empty() => {}
                else => return,
            }
            sleep(stalls.delay(Instant::now(), !self.trackers.is_empty())).await;
            for list in lists {
                self.step(list.ip, Event::Received(list.origin, list.connections));
            }
        }
    }

    fn step(&mut self, ip: IpAddr, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        let tracker = self.trackers.entry(ip).or_insert_with(|| Tracker::new(self.origin.node));
        tracker.step(clock::raw(), event, &mut effects);
        effects
    }

    async fn turn(&mut self) -> io::Result<()> {
        let mut addresses = self.local.read(|ledger| addresses(ledger, self.origin.node));
        self.trackers.retain(|ip, _| addresses.contains_key(ip));
        addresses.retain(|ip, address| address.may_come || self.trackers.contains_key(ip));
        if addresses.is_empty() {
            return Ok(());
        }
        // An address that another program has set counts, too, because its connections work.
        let (own, of_workloads) = spawn_blocking(interfaces::own_and_of_workloads).await??;
        let here: Vec<IpAddr> = own
            .iter()
            .chain(&of_workloads)
            .map(|set| set.ip)
            .filter(|ip| addresses.contains_key(ip))
            .collect();
        let published = here.iter().copied().filter(|ip| addresses[ip].is_published).collect();
        let mut listed = self.list_if_due(here.clone(), published).await;
        for (ip, address) in addresses {
            let list = listed.as_mut().ok().and_then(|lists| lists.remove(&ip));
            let is_here = here.contains(&ip);
            let tick = if is_here && address.is_pending {
                Event::Pending
            } else {
                Event::Tick { is_here, owner: address.owner }
            };
            for event in list.map(Event::Listed).into_iter().chain([tick]) {
                for effect in self.step(ip, event) {
                    if let Err(error) = self.carry_out(ip, &address, effect).await {
                        tracing::warn!(%error, address = %ip, "connections from before a move can't be reset");
                    }
                }
            }
        }
        listed.map(drop)
    }

    async fn list_if_due(
        &mut self,
        here: Vec<IpAddr>,
        published: Vec<IpAddr>,
    ) -> io::Result<BTreeMap<IpAddr, Connections>> {
        let now = Instant::now();
        if here.is_empty() || now < self.list_at {
            return Ok(BTreeMap::new());
        }
        let lists = spawn_blocking(move || kernel::list(&here, &published)).await??;
        let count: usize = lists.values().map(Connections::len).sum();
        self.list_at = now + LIST_EVERY.max(PAUSE_PER_CONNECTION * u32::try_from(count).unwrap_or(u32::MAX));
        Ok(lists)
    }

    async fn carry_out(&self, ip: IpAddr, address: &Address, effect: Effect) -> io::Result<()> {
        let list = |origin, connections| Arc::new(ConnectionList { ip, origin, connections });
        match effect {
            Effect::Share(connections) => {
                let list = list(self.origin, connections);
                let live = self.local.live.borrow().clone();
                for voter in live.voters.keys().filter(|voter| **voter != self.origin.node) {
                    self.send(*voter, list.clone(), 1);
                }
            }
            Effect::Forward { to, origin, connections } => self.send(to, list(origin, connections), ATTEMPTS),
            Effect::Tickle(connections) => {
                spawn_blocking(move || tickle::as_owner(ip, &connections)).await??
            }
            Effect::HandOver { to, mut known } => {
                let published = Vec::from_iter(address.is_published.then_some(ip));
                let newest = spawn_blocking(move || kernel::list(&[ip], &published)).await?;
                known.extend(newest.unwrap_or_default().into_values().flatten());
                self.send(to, list(self.origin, known), ATTEMPTS);
                spawn_blocking(move || kernel::abort(ip).and(kernel::reset_guests(ip))).await??;
            }
        }
        Ok(())
    }

    fn send(&self, to: NodeId, list: Arc<ConnectionList>, attempts: u32) {
        let live = self.local.live.borrow().clone();
        // A long list must not delay heartbeats.
        let channel = live
            .address_of(to, &self.local.ledger)
            .and_then(|address| self.local.client_peers.channel(&address).ok());
        let Some((channel, cluster)) = channel.zip(self.local.membership.cluster()) else { return };
        tokio::spawn(async move {
            for _ in 0..attempts {
                match list.send(channel.clone(), cluster).await {
                    Err(PeerError::Unreachable(_) | PeerError::Busy(_)) => sleep(LIST_EVERY).await,
                    _ => return,
                }
            }
        });
    }
}

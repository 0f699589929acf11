//! Connects an agent with its cluster: it meets its seeds, founds a cluster with other waiting agents, or joins an
//! existing one.
//!
//! It never gives up, and one reachable seed is enough.

use super::{disaster_recovery::QuorumRecovery, follow::Hints, seeds, versions};
use crate::input::Input;
use cluster_core::{
    founding::{Candidate, Effect, Event, Founding, Pledge},
    ids::{ClusterId, Incarnation, NodeId, SetId},
    ledger::{OLDEST_LEVEL, Settings},
    text::{
        Text,
        catalogue::{connections, general, requests, status},
    },
};

use holdfast_common::{StorageError, clock};
use holdfast_consensus::{Consensus, ConsensusError};
use holdfast_node::{
    Identity, membership::ClusterMembership, propose::Proposer, replica::Replica, snapshot::ClusterSnapshot,
};
use holdfast_peer::{
    calls::{self, AgentDescription, DiscoveryMessage, PeerError, PledgeAnswer, PledgeMessage},
    discover::{discover_all, discover_more},
    seeds::Seeds,
};
use holdfast_transport::{client::Peers, second_addresses};
use holdfast_workload::units;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

/// An agent ends if another process still uses its identity after this time.
pub const GIVE_UP_AFTER: Duration = Duration::from_secs(3);

const MEET_TIMEOUT: Duration = Duration::from_millis(700);
/// Pause between two rounds while this agent belongs to no cluster or hears no member of it.
const ROUND_EAGER: Duration = Duration::from_millis(150);
/// Pause between two rounds while members are heard, but none of the agents asked knows the voters. The cluster may not
/// have any yet.
const ROUND_HEARD: Duration = Duration::from_millis(500);
const NEIGHBOURS_ASKED: usize = 3;
/// While no agent answers, the number of agents asked doubles after each such pause. Where hundreds of agents join at
/// once, one member of the cluster is enough for each of them, and it may be slow to answer.
const ASK_MORE_AFTER: Duration = Duration::from_millis(300);
/// Pause between two rounds while members are heard but no leader is known. While there is a leader there are no
/// rounds: the work of a seed would grow with the cluster, and gossip finds separated parts of the cluster by itself.
const ROUND_LEADERLESS: Duration = Duration::from_secs(10);
/// Pause between two warnings.
const WARN_EVERY: Duration = Duration::from_secs(10);
/// The most agents met in one round.
const MEET_MAX: usize = 32;
/// The most voters taken from one answer.
const VOTERS_MAX: usize = 32;

/// The state machine of founding, shared with the handler of pledge messages.
pub type SharedFounding = Arc<tokio::sync::Mutex<Founding>>;

pub struct ClusterJoiner {
    pub identity: Identity,
    pub incarnation: Incarnation,
    /// Whether this agent may found a cluster. Otherwise it only joins one.
    pub founds: bool,
    pub proposer: Arc<Proposer>,
    pub seeds: watch::Receiver<Seeds>,
    pub membership: ClusterMembership,
    pub founding: SharedFounding,
    pub consensus: Consensus,
    pub replica: Arc<Replica>,
    pub peers: Arc<Peers>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub hints: Arc<Mutex<Hints>>,
    pub inputs: mpsc::Sender<Input>,
    pub settings: Settings,
    pub recovery: Arc<QuorumRecovery>,
    /// Why agents that were asked don't accept this one, for `status`.
    pub refusal: watch::Sender<Option<Text>>,
}

/// This agent's record, as other agents receive it before there is gossip.
#[must_use]
pub fn introduction(identity: &Identity, incarnation: Incarnation) -> AgentDescription {
    let announced = identity.address.announced();
    AgentDescription {
        node: identity.node,
        name: identity.name.clone(),
        address: announced.address.clone(),
        zone: identity.zone.clone(),
        role: identity.role,
        incarnation: incarnation.max(announced.incarnation),
        session: identity.session,
        version: env!("CARGO_PKG_VERSION").to_owned(),
    }
}

/// A `DiscoveryMessage` message that describes this agent and names no other ones.
#[must_use]
pub fn meeting(
    identity: &Identity,
    incarnation: Incarnation,
    cluster: Option<ClusterId>,
) -> DiscoveryMessage {
    let unnamed = DiscoveryMessage::of(introduction(identity, incarnation));
    DiscoveryMessage { cluster_name: identity.cluster_name.clone(), cluster, ..unnamed }
}

/// The founding event for a met agent without a cluster that may found one. Agents that only join don't count: two
/// founding sets are sure to overlap only if all their members know how many agents are expected.
#[must_use]
pub fn waiting_event(meeting: &DiscoveryMessage) -> Option<Event> {
    let sender = &meeting.sender;
    let (address, zone, role) = (sender.address.clone(), sender.zone.clone(), sender.role);
    let event = Event::Waiting { node: sender.node, candidate: Candidate { address, zone, role } };
    (meeting.cluster.is_none() && meeting.founds).then_some(event)
}

/// The founding event that follows from the answer to a pledge message. Without an answer there is none.
fn answer_event(
    from: NodeId,
    word: &PledgeMessage,
    answer: Result<PledgeAnswer, PeerError>,
) -> Option<Event> {
    match (word, answer) {
        (PledgeMessage::Ask(pledge), Ok(answer)) if answer.responder == from => {
            Some(Event::Answered { from, set: pledge.set, granted: answer.granted })
        }
        // An agent that refuses to answer belongs to a cluster.
        (PledgeMessage::Ask(pledge), Err(PeerError::Refused(_))) => {
            Some(Event::Answered { from, set: pledge.set, granted: false })
        }
        // Only the founder's own answer counts: another agent may have taken over its address.
        (PledgeMessage::Enquire { founder, set }, Ok(answer))
            if answer.responder == *founder && !answer.holds =>
        {
            Some(Event::Abandoned { founder: *founder, set: *set })
        }
        _ => None,
    }
}

impl ClusterJoiner {
    /// Never returns, unless this agent's own files fail.
    pub async fn run(self) -> StorageError {
        let mut warned: Option<tokio::time::Instant> = None;
        let mut taken_since: Option<tokio::time::Instant> = None;
        let mut removed = false;
        if let Err(error) = self.finish_founding().await {
            return error;
        }
        // An agent that may found a cluster must have asked its seeds first.
        let _has_none = self.seeds.clone().changed().await.is_err();
        loop {
            let met = self.discover_all().await;
            let (mut named, mut refusal) = (BTreeMap::new(), None);
            // Right after a restart, the last heartbeats of this node's previous process look like another process.
            if met.iter().any(|(_, outcome)| matches!(outcome, Err(PeerError::Taken(_)))) {
                taken_since.get_or_insert_with(tokio::time::Instant::now);
            } else {
                taken_since = None;
            }
            if let Err(refusal) = self.check_versions(&met).await {
                let _stopping = self.inputs.send(Input::Fatal(refusal.into())).await;
                return std::future::pending().await;
            }
            if met
                .iter()
                .flat_map(|(_, outcome)| outcome)
                .any(|answer| answer.sender.node != self.identity.node)
            {
                self.proposer.are_versions_unknown.store(false, Ordering::Relaxed);
            }
            for (address, outcome) in met {
                let trouble = match outcome {
                    Ok(meeting) => match self.met(meeting, &mut named).await {
                        Ok(trouble) => trouble.map(|t| general::DETAIL.with(&[&address, &t])),
                        Err(error) => return error,
                    },
                    Err(PeerError::Taken(_))
                        if taken_since.is_some_and(|at| at.elapsed() < GIVE_UP_AFTER) =>
                    {
                        None
                    }
                    // This host had no network at its start, when `duplicate_identity` asked. The next start asks again.
                    Err(PeerError::Taken(why)) if !self.has_been_member() => {
                        let _stopping = self.inputs.send(Input::Fatal(why.into())).await;
                        return std::future::pending().await;
                    }
                    Err(PeerError::Refused(why) | PeerError::Busy(why) | PeerError::Taken(why)) => {
                        Some(general::DETAIL.with(&[&address, &why]))
                    }
                    Err(PeerError::Unreachable(_)) => None,
                };
                let Some(trouble) = trouble else { continue };
                let is_removal = trouble.has(requests::CERTIFICATE_OF_REMOVED_NODE);
                if is_removal && !core::mem::replace(&mut removed, true) {
                    tokio::spawn(units::disable_all());
                }
                if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
                    warned = Some(tokio::time::Instant::now());
                    tracing::warn!("{trouble}");
                }
                refusal = Some(status::NOT_ACCEPTED.with(&[&self.identity.name, &trouble]));
            }
            self.refusal.send_if_modified(|known| core::mem::replace(known, refusal.clone()) != refusal);
            if self.membership.cluster().is_none() {
                self.meet_named(named).await;
                if let Err(error) = self.found().await {
                    return error;
                }
            }
            let is_calm = self.is_heard() && !self.is_hurrying();
            tokio::time::sleep(if is_calm { ROUND_HEARD } else { ROUND_EAGER }).await;
            let (mut live, mut led_at) = (self.live.clone(), tokio::time::Instant::now());
            while taken_since.is_none()
                && !self.is_eager()
                && !self.is_searching()
                && led_at.elapsed() < ROUND_LEADERLESS
            {
                // The cluster snapshot changes several times a second. Its channel closes when this agent ends, and
                // this task ends with it.
                let Ok(()) = live.changed().await else { return std::future::pending().await };
                if live.borrow_and_update().leader.is_some() {
                    led_at = tokio::time::Instant::now();
                }
            }
        }
    }

    /// Repeats the check of the members' versions, because this host may have had no network at its start.
    async fn check_versions(
        &self,
        met: &[(String, Result<DiscoveryMessage, PeerError>)],
    ) -> Result<(), Text> {
        let check = |met: &[(String, Result<DiscoveryMessage, PeerError>)]| {
            let answers = met.iter().filter_map(|(_, answer)| answer.as_ref().ok());
            let of_members = answers
                .filter(|answer| answer.cluster.is_some() && answer.cluster == self.membership.cluster());
            let others = of_members.filter(|answer| answer.sender.node != self.identity.node);
            versions::check_members(&others.cloned().collect::<Vec<_>>())
        };
        if check(met).is_ok() || self.replica.read(|ledger| ledger.level >= OLDEST_LEVEL) {
            return Ok(());
        }
        // A round stops at the first answer, but another member may show that the cluster has moved on.
        let (seeds, mine) = (self.seeds.borrow().to_ask.clone(), Arc::new(self.meeting(Vec::new())));
        check(
            &discover_all(&self.peers, seeds.into_iter().take(MEET_MAX), &mine, MEET_TIMEOUT)
                .join_all()
                .await,
        )
    }

    /// Whether this agent hears no member of its cluster yet, or knows none of its voters. A missing leader alone is no
    /// reason to ask: the whole cluster would ask at once.
    fn is_eager(&self) -> bool {
        !self.is_heard() || !self.knows_voters() || self.proposer.may_have_old_leader()
    }

    /// Whether the ledger shows this run of the agent.
    fn has_been_member(&self) -> bool {
        let Identity { node, session, .. } = &self.identity;
        self.replica.read(|ledger| ledger.nodes.get(node).is_some_and(|listed| listed.session == *session))
    }

    fn is_searching(&self) -> bool {
        seeds::is_searching(&self.identity, &self.live.borrow())
    }

    fn is_hurrying(&self) -> bool {
        seeds::is_hurrying(&self.identity, &self.live.borrow())
    }

    /// Whether this agent hears a member of its cluster.
    fn is_heard(&self) -> bool {
        let live = self.live.borrow();
        let others = || live.members.values().any(|m| m.connected && m.node != self.identity.node);
        self.membership.cluster().is_some() && (live.leader.is_some() || others())
    }

    fn knows_voters(&self) -> bool {
        !self.live.borrow().voters.is_empty()
            || !self.hints.lock().expect("no holder of this lock panics").voters.is_empty()
    }

    /// The addresses of a few members that are heard. Each of them knows the voters, even if all seeds are gone.
    fn neighbours(&self) -> Vec<String> {
        let live = self.live.borrow();
        let heard = live.members.values().filter(|m| m.connected && m.node != self.identity.node);
        let mut addresses: Vec<String> = heard.map(|m| m.address.clone()).collect();
        addresses.sort_by_cached_key(|_| rand::random::<u64>());
        addresses.truncate(NEIGHBOURS_ASKED);
        addresses
    }

    /// Meets one seed or neighbour, and further ones while none answers. Ends at the first answer from a member of this
    /// agent's cluster, unless this one is searching. After any other answer it meets all the others at once, including those that
    /// would found a cluster with this agent.
    async fn discover_all(&self) -> Vec<(String, Result<DiscoveryMessage, PeerError>)> {
        let (waiting, regular_contacts) = {
            let founding = self.founding.lock().await;
            let owned = |(node, address): (NodeId, &str)| (node, address.to_owned());
            let regular_contacts: Vec<(NodeId, String)> = founding.regular_contacts().map(owned).collect();
            (founding.waiting().map(owned).collect::<Vec<_>>(), regular_contacts)
        };
        let unfounded = self.membership.cluster().is_none();
        let others = regular_contacts.iter().filter(|_| unfounded).map(|(_, address)| address);
        // An agent that hears its cluster asks only one agent a round, each time a random one.
        let many = if self.is_eager() || self.is_searching() { MEET_MAX } else { 1 };
        let neighbours = if unfounded || self.knows_voters() { Vec::new() } else { self.neighbours() };
        // The first address may be the only one asked, so the order is random.
        let (to_ask, own) = (self.seeds.borrow().to_ask.clone(), self.identity.address.get());
        let mut first: Vec<&String> = to_ask.iter().chain(&neighbours).collect();
        first.sort_by_cached_key(|_| rand::random::<u64>());
        let mut seen = BTreeSet::from([&own]);
        let addresses = first.into_iter().chain(others).filter(|a| seen.insert(*a)).take(many);
        let mut addresses = addresses.cloned().collect::<Vec<_>>().into_iter();
        let mine = Arc::new(self.meeting(waiting));
        let at_once = if self.is_hurrying() { many } else { 1 };
        let mut meetings = discover_all(&self.peers, addresses.by_ref().take(at_once), &mine, MEET_TIMEOUT);
        let mut met = Vec::new();
        loop {
            let answered = match tokio::time::timeout(ASK_MORE_AFTER, meetings.join_next()).await {
                Ok(None) if addresses.len() == 0 => return met,
                Ok(Some(Ok((address, answer)))) => {
                    let is_member = answer.as_ref().is_ok_and(|meeting| {
                        let ours = mine.cluster.is_none() || meeting.cluster == mine.cluster;
                        let other = meeting.sender.node != mine.sender.node;
                        other
                            && meeting.cluster.is_some()
                            && meeting.cluster_name == mine.cluster_name
                            && ours
                    });
                    let answered = !matches!(answer, Err(PeerError::Unreachable(_)));
                    met.push((address, answer));
                    if is_member && !self.is_searching() {
                        return met;
                    }
                    answered
                }
                _ => false,
            };
            let more = if answered { addresses.len() } else { meetings.len().max(1) };
            discover_more(&mut meetings, &self.peers, addresses.by_ref().take(more), &mine, MEET_TIMEOUT);
        }
    }

    /// Processes one answer, and adds the waiting agents that it names to `named`. Returns a warning for the log, if
    /// there is one.
    async fn met(
        &self,
        meeting: DiscoveryMessage,
        named: &mut BTreeMap<NodeId, String>,
    ) -> Result<Option<Text>, StorageError> {
        let other = &meeting.sender;
        if other.node == self.identity.node {
            return Ok(None);
        }
        if meeting.cluster_name != self.identity.cluster_name {
            return Ok(Some(
                connections::OTHER_CLUSTER.with(&[&meeting.cluster_name, &self.identity.cluster_name]),
            ));
        }
        if let Err(refusal) = versions::check_meeting(&self.meeting(Vec::new()), &meeting) {
            return Ok(Some(refusal));
        }
        for (announced, second) in &meeting.second_addresses {
            second_addresses::learn(announced, second);
        }
        let Some(cluster) = meeting.cluster else {
            if self.membership.cluster().is_none() {
                self.add_waiting(&meeting).await;
                named.extend(meeting.waiting);
            }
            return Ok(None);
        };
        if let Some(notice) = &meeting.replaced {
            self.recovery.replaced(cluster, notice).await;
            return Ok(None);
        }
        if !self.membership.adopt(cluster).await? {
            return Ok(Some(connections::OTHER_FOUNDING.with(&[&meeting.cluster_name, &cluster])));
        }
        self.introduce(meeting).await;
        Ok(None)
    }

    async fn add_waiting(&self, meeting: &DiscoveryMessage) {
        if let Some(waiting_event) = waiting_event(meeting) {
            self.founding.lock().await.step(clock::raw(), waiting_event, &mut Vec::new());
        }
    }

    /// Meets the waiting agents that others named, all at once. Only an agent that answers for itself counts as
    /// waiting.
    async fn meet_named(&self, mut named: BTreeMap<NodeId, String>) {
        if named.is_empty() {
            return;
        }
        let founding = self.founding.lock().await;
        named.retain(|node, address| {
            founding.should_contact(*node)
                && *address != self.identity.address.get()
                && !self.seeds.borrow().to_ask.contains(address)
        });
        drop(founding);
        let (named, mine) = (named.into_values().take(MEET_MAX), Arc::new(self.meeting(Vec::new())));
        for (_, answer) in discover_all(&self.peers, named, &mine, MEET_TIMEOUT).join_all().await {
            if let Ok(answer) = answer
                && answer.cluster_name == self.identity.cluster_name
                && versions::check_meeting(&mine, &answer).is_ok()
            {
                self.add_waiting(&answer).await;
            }
        }
    }

    fn meeting(&self, waiting: Vec<(NodeId, String)>) -> DiscoveryMessage {
        let mine = meeting(&self.identity, self.incarnation, self.membership.cluster());
        DiscoveryMessage { founds: self.founds, waiting, ..mine }
    }

    /// Passes a met member to gossip, which opens the streams, and keeps the voters that it named.
    async fn introduce(&self, meeting: DiscoveryMessage) {
        {
            let mut hints = self.hints.lock().expect("no holder of this lock panics");
            // An answer without voters doesn't replace those that another agent named.
            if !meeting.voters.is_empty() {
                let voters = meeting.voters.iter().take(VOTERS_MAX).cloned().collect();
                *hints = Hints { voters, leader: meeting.leader };
            }
        }
        let _stopping = self.inputs.send(Input::Met(Box::new(meeting))).await;
    }

    /// Runs one step of founding. If it asked for pledges, the next step follows right after the answers, so that a
    /// complete set founds the cluster without waiting for the next round.
    async fn found(&self) -> Result<(), StorageError> {
        for _step in 0..2 {
            let effects = self.step_durably(Event::Tick { dice: SetId(rand::random()) }).await?;
            let asks = effects.iter().any(|effect| matches!(effect, Effect::Ask { .. }));
            if let Some(pledge) = self.send_pledge_messages(effects).await? {
                return self.initialise(pledge).await;
            }
            if !asks {
                break;
            }
        }
        Ok(())
    }

    /// Sends the pledge messages among these effects, and processes the answers. Returns the pledge once the set is
    /// complete.
    async fn send_pledge_messages(&self, effects: Vec<Effect>) -> Result<Option<Pledge>, StorageError> {
        let mut calls = JoinSet::new();
        for effect in effects {
            let (to, address, word) = match effect {
                Effect::Ask { to, address, pledge } => (to, address, PledgeMessage::Ask(pledge)),
                Effect::Release { to, address, set } => {
                    (to, address, PledgeMessage::Release { founder: self.identity.node, set })
                }
                Effect::Enquire { founder, address, set } => {
                    (founder, address, PledgeMessage::Enquire { founder, set })
                }
                Effect::Found(pledge) => return Ok(Some(pledge)),
                Effect::Persist(_) | Effect::Answer { .. } => continue,
            };
            let Ok(channel) = self.peers.channel(&address) else { continue };
            let name = self.identity.cluster_name.clone();
            calls.spawn(async move {
                let answer = calls::pledge(channel, &name, &word, MEET_TIMEOUT).await;
                tracing::debug!(%to, address, ?word, ?answer, "founding");
                (to, word, answer)
            });
        }
        while let Some(Ok((from, word, answer))) = calls.join_next().await {
            if let Some(event) = answer_event(from, &word, answer) {
                self.step_durably(event).await?;
            }
        }
        Ok(None)
    }

    /// Runs one step of founding. A changed pledge is durable before another task can use the state machine.
    async fn step_durably(&self, event: Event) -> Result<Vec<Effect>, StorageError> {
        let mut effects = Vec::new();
        let mut founding = self.founding.lock().await;
        founding.step(clock::raw(), event, &mut effects);
        for effect in &effects {
            if let Effect::Persist(pledge) = effect {
                self.membership.pledge(pledge.clone()).await?;
                if pledge.is_some() {
                    self.consensus.prepare();
                }
            }
        }
        Ok(effects)
    }

    /// Founds the cluster once all members have pledged themselves: stores the cluster's id first, and then its first
    /// Raft configuration. The pledge is kept until both are stored, so that the next process completes a founding that
    /// a crash interrupted. The first leader writes the first entry.
    async fn initialise(&self, pledge: Pledge) -> Result<(), StorageError> {
        let Some(cluster) = self.membership.found(ClusterId(rand::random()), pledge.set).await? else {
            return Ok(());
        };
        let count = usize::try_from(self.settings.voters).unwrap_or(1);
        let address = |id: NodeId| {
            let here = (id == self.identity.node).then(|| self.identity.address.get());
            here.unwrap_or_else(|| pledge.members[&id].address.clone())
        };
        let voters: BTreeMap<NodeId, String> =
            pledge.voters(count).into_iter().map(|id| (id, address(id))).collect();
        tracing::info!(%cluster, voters = voters.len(), "founding the cluster");
        match self.consensus.initialize(voters).await {
            Ok(()) | Err(ConsensusError::AlreadyFounded) => self.membership.pledge(None).await,
            Err(error) => {
                tracing::error!(%error, "the cluster can't be founded yet");
                Ok(())
            }
        }
    }

    /// Completes a founding that was interrupted after the cluster's id was stored.
    async fn finish_founding(&self) -> Result<(), StorageError> {
        let mine = self.membership.pledged().await.filter(|p| p.founder == self.identity.node);
        match mine {
            Some(pledge) if self.membership.cluster().is_some() => self.initialise(pledge).await,
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOUNDER: NodeId = NodeId(1);

    fn answer(responder: NodeId, holds: bool) -> Result<PledgeAnswer, PeerError> {
        Ok(PledgeAnswer { responder, granted: false, pledged_to: None, holds })
    }

    #[test]
    fn only_the_founder_itself_releases_a_member() {
        let word = PledgeMessage::Enquire { founder: FOUNDER, set: SetId(7) };
        let freed = Event::Abandoned { founder: FOUNDER, set: SetId(7) };
        assert_eq!(answer_event(FOUNDER, &word, answer(FOUNDER, false)), Some(freed));
        assert_eq!(answer_event(FOUNDER, &word, answer(FOUNDER, true)), None);
        assert_eq!(
            answer_event(FOUNDER, &word, answer(NodeId(2), false)),
            None,
            "another agent has its address now"
        );
        for silence in
            [PeerError::Unreachable(Text::default()), PeerError::Refused("it has a cluster".into())]
        {
            assert_eq!(answer_event(FOUNDER, &word, Err(silence)), None);
        }
    }

    #[test]
    fn a_refusal_is_an_answer_and_silence_is_none() {
        let pledge = Pledge { set: SetId(7), founder: FOUNDER, members: BTreeMap::new() };
        let (from, word) = (NodeId(2), PledgeMessage::Ask(pledge));
        let refused = Event::Answered { from, set: SetId(7), granted: false };
        assert_eq!(
            answer_event(from, &word, Err(PeerError::Refused(Text::default()))),
            Some(refused.clone())
        );
        assert_eq!(answer_event(from, &word, answer(from, false)), Some(refused));
        assert_eq!(answer_event(from, &word, answer(NodeId(3), false)), None);
        assert_eq!(answer_event(from, &word, Err(PeerError::Unreachable(Text::default()))), None);
    }
}

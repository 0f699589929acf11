//! Handles calls from other agents: checks each call and passes it to the state machine or task that answers it.

use super::{duplicates::ensure_only_process, fault::Faults, gossip_handler::GossipHandler};
use crate::{
    cluster::{
        bootstrap::{self, SharedFounding, waiting_event},
        disaster_recovery::QuorumRecovery,
        follow,
        timekeeper::time_for_others,
        transport::kind_of,
        versions,
    },
    input::Input,
};
use cluster_core::{
    founding::{Effect, Event},
    ids::{ClusterId, Incarnation, LeaseEpoch, LogId, NodeId},
    lease::{Account, Renewal, RenewalAnswer},
    ledger::{AllowedProposer, Body, Command, Node, NodeState},
    membership::Opinion,
    signers,
    text::{ToText, catalogue::requests},
    time::WallTime,
    timing::Timing,
};
use futures::{StreamExt as _, stream::BoxStream};
use holdfast_access::enrolment::Enrolment;
use holdfast_common::{
    clock,
    limits::{LOOP_STALLED_AFTER, QUESTIONS_IN_FLIGHT},
};
use holdfast_consensus::Consensus;
use holdfast_drill::Drills;
use holdfast_guard::keeper::secret::{Introduction, KeeperSecret};
use holdfast_ledger_file::codec;
use holdfast_node::{
    Identity,
    membership::ClusterMembership,
    propose::Proposer,
    pulse::Pulse,
    raft::ProposeError,
    replica::Replica,
    snapshot::{ClusterSnapshot, LiveState},
};
use holdfast_peer::{
    address_test::{AddressTest, PacketsSent},
    calls::{AgentDescription, DiscoveryMessage, PledgeAnswer, PledgeMessage},
    connections::ConnectionList,
    disaster_recovery::{FollowerState, RecoveryStep, ReplacedCluster},
    drills::{DrillAction, FaultOrder},
    enrolment::{EnrolRequest, Signed},
    findings::SentReport,
    following::FollowItem,
    gossip::GossipListener,
    images::{Archive, WantedImage},
    process::Process,
    read_index::ReadIndexAnswer,
    recording::{Frame, Observation},
    refused::Refused,
    sender::{NodeProof, Sender},
    server::PeerHandler,
    setups::Setups,
};
use holdfast_probes::connect;
use holdfast_recording::Recorder;
use holdfast_secrets::Vault;
use holdfast_workload::addresses::reachability;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

/// The time limit of `leave`, in which everything on this node must end and start elsewhere.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Handler {
    pub vault: Arc<Vault>,
    pub setups: Setups,
    pub(super) images: super::images::Images,
    pub identity: Identity,
    pub incarnation: Incarnation,
    pub membership: ClusterMembership,
    pub founding: SharedFounding,
    pub consensus: Consensus,
    pub proposer: Arc<Proposer>,
    pub replica: Arc<Replica>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub inputs: mpsc::Sender<Input>,
    /// The secret of this node's keeper.
    pub secret: KeeperSecret,
    pub gossip_handler: Arc<GossipHandler>,
    pub pulse: Arc<Pulse>,
    pub recorder: Arc<Recorder>,
    pub connections: mpsc::Sender<ConnectionList>,
    pub questions: Semaphore,
    pub drills: Arc<Drills>,
    pub faults: Faults,
    pub recovery: Arc<QuorumRecovery>,
    pub timing: Timing,
    pub enrolment: Arc<Enrolment>,
}

impl Handler {
    fn check_cluster(&self, cluster: ClusterId) -> Result<(), Refused> {
        self.gossip_handler.ours(cluster)
    }

    /// Passes a question to the event loop and returns its answer. The time limit is `answer_within`.
    async fn ask_loop<T>(
        &self,
        cluster: ClusterId,
        question: impl FnOnce(oneshot::Sender<T>) -> Input,
    ) -> Result<T, Refused> {
        self.check_cluster(cluster)?;
        let Ok(_place) = self.questions.try_acquire() else {
            return Err(Refused::Unavailable(format!("{QUESTIONS_IN_FLIGHT} questions wait already").into()));
        };
        let (answer, answered) = oneshot::channel();
        self.queue_input(question(answer)).await?;
        match tokio::time::timeout(self.timing.answer_within, answered).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => Err(Refused::Unavailable("this agent has no answer".into())),
            Err(_) => Err(Refused::Unavailable("this agent found no answer in time".into())),
        }
    }

    async fn queue_input(&self, input: Input) -> Result<(), Refused> {
        let queued = self.inputs.send(input).await;
        queued.map_err(|_| Refused::Unavailable("this agent is stopping".into()))
    }

    /// Checks the cluster of a Raft message. The first message of a cluster that this agent pledged itself to found
    /// makes the agent join it.
    async fn check_cluster_or_founding(&self, cluster: ClusterId, from: NodeId) -> Result<(), Refused> {
        if self.membership.cluster().is_none() {
            let pledged = self.membership.pledged().await;
            let partner = pledged.is_some_and(|p| p.members.contains_key(&from));
            if !partner {
                return Err(Refused::Unavailable("this agent belongs to no cluster yet".into()));
            }
            self.membership.adopt(cluster).await.map_err(|e| Refused::Unavailable(e.to_string().into()))?;
        }
        self.check_cluster(cluster)
    }

    /// The notice for a node whose cluster id was replaced by a recovery.
    fn notice(&self, node: NodeId, theirs: ClusterId) -> Option<Box<ReplacedCluster>> {
        self.replica.read(|ledger| {
            let past = ledger.recovery_from(theirs)?;
            let left_behind = ledger.is_left_behind(node, theirs);
            Some(Box::new(ReplacedCluster { at: past.at, on: past.on.clone(), left_behind }))
        })
    }

    fn second_addresses(&self) -> BTreeMap<String, String> {
        let pair = |node: &Node| (node.profile.address.clone(), node.profile.second_address.clone());
        let mut known: BTreeMap<_, _> = self.replica.read(|ledger| {
            ledger.nodes.values().filter(|node| !node.profile.second_address.is_empty()).map(pair).collect()
        });
        let own = self.identity.address.announced();
        if !own.second_address.is_empty() {
            known.insert(own.address.clone(), own.second_address.clone());
        }
        known
    }

    fn acquaintances(&self) -> Vec<AgentDescription> {
        let live = self.live.borrow();
        let known =
            live.members.values().filter(|m| m.node != self.identity.node && m.state == LiveState::Alive);
        known
            .map(|m| AgentDescription {
                node: m.node,
                name: m.name.clone(),
                address: m.address.clone(),
                zone: m.zone.clone(),
                role: m.role,
                incarnation: m.incarnation,
                session: m.session,
                version: m.version.clone(),
            })
            .collect()
    }
}

impl Handler {
    /// Refuses a second process of a node. As a voter, it would deny the leases that the first one acknowledges, and
    /// could vote or lead against its promises.
    fn check_process(&self, sender: &Sender) -> Result<(), Refused> {
        let Some(Process { node, session }) = sender.process else { return Ok(()) };
        if self.replica.read(|ledger| ledger.nodes.get(&node).is_some_and(|listed| listed.session == session))
        {
            return Ok(());
        }
        ensure_only_process(&self.live.borrow(), node, session)
    }

    /// Refuses commands that an agent can't propose: those of the leader, and reports about another node. A voter that
    /// led a moment ago passes on what others sent to it.
    fn check_proposal(&self, sender: &Sender, command: &[u8]) -> Result<(), Refused> {
        self.check_process(sender)?;
        let command = codec::decode_command(command);
        if let Ok(Command { body: Body::NodeUp { node, session, .. }, .. }) = &command {
            // It would revoke the leases of the process that runs.
            ensure_only_process(&self.live.borrow(), *node, *session)?;
        }
        if matches!(sender.node, NodeProof::Any { .. }) {
            return Ok(());
        }
        let command = command.map_err(|error| Refused::No(error.to_string().into()))?;
        let node = match command.body.proposer() {
            AllowedProposer::Any => return Ok(()),
            AllowedProposer::Leader => {
                return Err(Refused::No("only the leader writes such a command".into()));
            }
            AllowedProposer::Node(node) => node,
        };
        let voters = self.live.borrow().voters.clone();
        if voters.keys().any(|voter| self.check_sender(sender, *voter).is_ok()) {
            return Ok(());
        }
        match &command.body {
            Body::NodeUp { profile, .. } => sender.node.check(node, Some(&profile.name)),
            _ => self.check_sender(sender, node),
        }
    }
}

#[tonic::async_trait]
impl PeerHandler for Handler {
    fn check_sender(&self, sender: &Sender, node: NodeId) -> Result<(), Refused> {
        self.check_process(sender)?;
        let listed =
            self.replica.read(|ledger| ledger.nodes.get(&node).map(|node| node.profile.name.clone()));
        let name = listed.or_else(|| self.live.borrow().members.get(&node).map(|member| member.name.clone()));
        sender.node.check(node, name.as_deref())
    }

    async fn enrol(&self, sender: Sender, request: EnrolRequest) -> Result<Signed, Refused> {
        self.enrolment.enrol(&sender, request).await
    }

    fn authority_key(&self, cluster: ClusterId, from: NodeId) -> Result<String, Refused> {
        self.check_cluster(cluster)?;
        let voters = self.live.borrow().voters.keys().copied().collect();
        self.replica.read(|ledger| {
            if !signers::wanted(ledger, &voters).contains(&from) {
                return Err(Refused::No("only voters get the authority's key".into()));
            }
            let authority = self.enrolment.signer.newest(&ledger.access);
            let authority =
                authority.ok_or_else(|| Refused::Unavailable("this node doesn't have the key".into()))?;
            Ok(authority.to_pem())
        })
    }

    fn setups(&self, cluster: ClusterId) -> Result<&Setups, Refused> {
        self.check_cluster(cluster)?;
        Ok(&self.setups)
    }

    async fn image(&self, cluster: ClusterId, wanted: WantedImage) -> Result<Archive, Refused> {
        self.check_cluster(cluster)?;
        let image = self.replica.read(|ledger| super::images::recorded(ledger, &wanted));
        let image = image.ok_or_else(|| Refused::No("the workload has no such image".into()))?;
        self.images.archive(&self.identity.cluster_name, &image).await
    }

    fn secret_keys(&self, cluster: ClusterId, from: NodeId) -> Result<String, Refused> {
        self.check_cluster(cluster)?;
        if self
            .replica
            .read(|ledger| ledger.nodes.get(&from).is_none_or(|node| node.state == NodeState::Left))
        {
            return Err(Refused::No("only members get the keys for secrets".into()));
        }
        Ok(self.vault.keys().to_text())
    }

    fn check_recipient(&self, to: NodeId) -> Result<(), Refused> {
        let me = self.identity.node;
        if to == me { Ok(()) } else { Err(Refused::No(format!("this is node {me}, not {to}").into())) }
    }

    async fn meet(&self, meeting: DiscoveryMessage) -> Result<DiscoveryMessage, Refused> {
        let cluster = self.membership.cluster();
        let same_name = meeting.cluster_name == self.identity.cluster_name;
        let theirs = meeting.cluster.filter(|theirs| same_name && cluster != Some(*theirs));
        let replaced = theirs.and_then(|theirs| self.notice(meeting.sender.node, theirs));
        let mine = bootstrap::meeting(&self.identity, self.incarnation, cluster);
        if same_name {
            versions::check_meeting(&mine, &meeting).map_err(Refused::No)?;
        }
        if same_name && cluster.is_some() {
            ensure_only_process(&self.live.borrow(), meeting.sender.node, meeting.sender.session)?;
        }
        if theirs.is_some() && cluster.is_some() && replaced.is_none() {
            let (recovery, address) = (self.recovery.clone(), meeting.sender.address.clone());
            // Ends with the time limit of the call; there is at most one.
            tokio::spawn(async move { recovery.ask_back(&address).await });
        }
        let (mut waiting, mut founds) = (Vec::new(), false);
        if cluster.is_none() && same_name {
            let mut founding = self.founding.lock().await;
            if let Some(waiting_event) = waiting_event(&meeting) {
                founding.step(clock::raw(), waiting_event, &mut Vec::new());
            }
            founds = founding.founds();
            waiting = founding.waiting().map(|(n, a)| (n, a.to_owned())).collect();
        }
        if same_name && cluster.is_some() && meeting.cluster.is_none_or(|c| Some(c) == cluster) {
            let _stopping = self.inputs.send(Input::Met(Box::new(meeting))).await;
        }
        let (leader, voters) = {
            let live = self.live.borrow();
            let now_at = |id: &NodeId| live.members.get(id).map(|m| m.address.clone());
            let place =
                |(id, logged): (&NodeId, &String)| (*id, now_at(id).unwrap_or_else(|| logged.clone()));
            (live.leader, live.voters.iter().map(place).collect())
        };
        let members = self.acquaintances();
        let second_addresses = self.second_addresses();
        Ok(DiscoveryMessage { founds, members, waiting, voters, leader, replaced, second_addresses, ..mine })
    }

    async fn pledge(&self, cluster_name: String, word: PledgeMessage) -> Result<PledgeAnswer, Refused> {
        let mut effects = Vec::new();
        let mut founding = self.founding.lock().await;
        // An agent that belongs to a cluster must not answer: it may have founded the set, and its answer could
        // release a member.
        if cluster_name != self.identity.cluster_name || self.membership.cluster().is_some() {
            return Err(Refused::No("this agent doesn't found that cluster".into()));
        }
        let holds = matches!(word, PledgeMessage::Enquire { set, .. } if founding.holds(set));
        match word {
            PledgeMessage::Ask(pledge) => founding.step(clock::raw(), Event::Asked(pledge), &mut effects),
            PledgeMessage::Release { founder, set } => {
                founding.step(clock::raw(), Event::Abandoned { founder, set }, &mut effects);
            }
            PledgeMessage::Enquire { .. } => {}
        }
        let (responder, pledged_to) = (self.identity.node, founding.pledged_to());
        let mut answer = PledgeAnswer { responder, granted: false, pledged_to, holds };
        for effect in effects {
            match effect {
                // Saved while the lock is held: the next question must not overtake this one on its way to the
                // disk.
                Effect::Persist(pledge) => {
                    let pledged = pledge.is_some();
                    let saved = self.membership.pledge(pledge).await;
                    saved.map_err(|e| Refused::Unavailable(e.to_string().into()))?;
                    if pledged {
                        self.consensus.prepare();
                    }
                }
                Effect::Answer { granted, pledged_to } => {
                    (answer.granted, answer.pledged_to) = (granted, pledged_to);
                }
                Effect::Ask { .. } | Effect::Enquire { .. } | Effect::Release { .. } | Effect::Found(_) => {
                    unreachable!("only a tick asks, releases or founds")
                }
            }
        }
        Ok(answer)
    }

    fn gossip_listener(&self) -> Arc<dyn GossipListener> {
        self.gossip_handler.clone()
    }

    fn ping(&self, cluster: ClusterId) -> Result<(NodeId, Option<WallTime>), Refused> {
        self.check_cluster(cluster)?;
        if self.pulse.age() >= LOOP_STALLED_AFTER {
            return Err(Refused::Unavailable("this agent's event loop is stalled".into()));
        }
        Ok((self.identity.node, time_for_others()))
    }

    async fn help(&self, cluster: ClusterId, by: NodeId, subject: NodeId) -> Result<Opinion, Refused> {
        self.ask_loop(cluster, move |answer| Input::HelpAsked { by, subject, answer }).await
    }

    async fn report(
        &self,
        cluster: ClusterId,
        from: NodeId,
        sent: Option<SentReport>,
        account: Option<Account>,
    ) -> Result<(), Refused> {
        self.check_cluster(cluster)?;
        if sent.as_ref().is_some_and(|sent| sent.report.observer != from) {
            return Err(Refused::No("an agent can only report its own findings".into()));
        }
        if let Some(account) = account {
            self.queue_input(Input::Account(from, account)).await?;
        }
        match sent {
            Some(sent) => self.queue_input(Input::Report(Box::new(sent))).await,
            None => Ok(()),
        }
    }

    async fn poll(&self, cluster: ClusterId, by: NodeId, subject: NodeId) -> Result<bool, Refused> {
        self.ask_loop(cluster, move |answer| Input::Polled { by, subject, answer }).await
    }

    fn renew(&self, cluster: ClusterId, renewal: &Renewal) -> Result<RenewalAnswer, Refused> {
        self.check_cluster(cluster)?;
        let verdict = self.replica.acknowledgements().renew(clock::raw(), renewal);
        let (session, nonce) = (renewal.session, renewal.nonce);
        Ok(RenewalAnswer { voter: self.identity.node, session, nonce, verdict })
    }

    fn promise(
        &self,
        cluster: ClusterId,
        epoch: LeaseEpoch,
        at: LogId,
        config: LogId,
    ) -> Result<(NodeId, Option<Duration>), Refused> {
        self.check_cluster(cluster)?;
        let acknowledgements = self.replica.acknowledgements();
        Ok((self.identity.node, acknowledgements.promise(clock::raw(), epoch, at, config)))
    }

    async fn raft(
        &self,
        cluster: ClusterId,
        from: NodeId,
        to: NodeId,
        kind: u32,
        payload: Vec<u8>,
    ) -> Result<Vec<u8>, Refused> {
        self.check_recipient(to)?;
        self.check_cluster_or_founding(cluster, from).await?;
        let kind = kind_of(kind)
            .ok_or_else(|| Refused::No(format!("unknown kind of raft message {kind}").into()))?;
        let answer = self.consensus.handle(kind, &payload).await;
        answer.map_err(|e| Refused::Unavailable(e.to_string().into()))
    }

    fn raft_stream_ended(&self) {
        // If the queue is full, the event loop notices the leader's silence by itself.
        let _full = self.inputs.try_send(Input::RaftStreamEnded);
    }

    async fn propose(
        &self,
        sender: Sender,
        cluster: ClusterId,
        command: Vec<u8>,
        hops: u32,
    ) -> Result<(LogId, Vec<u8>), Refused> {
        self.check_cluster(cluster)?;
        self.check_proposal(&sender, &command)?;
        self.proposer.write(command, hops).await.map_err(|error| match error {
            ProposeError::NoLeader { .. } | ProposeError::Unreachable { .. } | ProposeError::Stopping => {
                Refused::Unavailable(error.to_text())
            }
            ProposeError::Overloaded { .. } => Refused::Busy(error.to_text()),
            ProposeError::Timeout(_)
            | ProposeError::TooLarge { .. }
            | ProposeError::Refused { .. }
            | ProposeError::Unwritable { .. } => Refused::No(error.to_text()),
        })
    }

    async fn read_index(&self, cluster: ClusterId, known_report: u64) -> Result<ReadIndexAnswer, Refused> {
        self.check_cluster(cluster)?;
        let reads = &self.proposer.reads;
        let index = reads.confirm_leader().await.map_err(|e| Refused::Unavailable(e.to_text()))?;
        let report = reads.report();
        // Without one, this agent was elected just now, and its event loop doesn't lead yet.
        let report = report.ok_or_else(|| Refused::Unavailable("this agent doesn't lead yet".into()))?;
        let report = (report.number != known_report).then_some(report);
        let drill = self.drills.register().remaining(std::time::Instant::now());
        Ok(ReadIndexAnswer { index, report, drill })
    }

    fn follow(&self, cluster: ClusterId) -> Result<BoxStream<'static, FollowItem>, Refused> {
        self.check_cluster(cluster)?;
        // A former voter may not know yet that it has no vote any more.
        let (status, live) = (self.consensus.status(), self.live.borrow().clone());
        let me = self.identity.node;
        let votes = status.voters.iter().any(|(id, _)| *id == me);
        if !votes || !(live.voters.is_empty() || live.voters.contains_key(&me)) {
            return Err(Refused::No("this agent has no vote; follow a voter".into()));
        }
        Ok(follow::feed(&self.replica, self.consensus.clone()).boxed())
    }

    fn share_connections(&self, cluster: ClusterId, list: ConnectionList) -> Result<(), Refused> {
        self.check_cluster(cluster)?;
        let _sent_again_later = self.connections.try_send(list);
        Ok(())
    }

    async fn test_address(&self, cluster: ClusterId, test: AddressTest) -> Result<PacketsSent, Refused> {
        self.check_cluster(cluster)?;
        let sent = reachability::send_for_owner(&self.replica.ledger, test).await;
        sent.map_err(|error| Refused::No(error.to_string().into()))
    }

    fn recording(&self, cluster: ClusterId, subject: NodeId) -> Result<Vec<Frame>, Refused> {
        self.check_cluster(cluster)?;
        Ok(self.recorder.frames_of(subject))
    }

    async fn observe(
        &self,
        cluster: ClusterId,
        from: NodeId,
        observation: Observation,
    ) -> Result<(), Refused> {
        self.check_cluster(cluster)?;
        self.queue_input(Input::Observed(from, Box::new(observation))).await
    }

    fn introduce(&self, cluster: ClusterId, from: NodeId, to: NodeId) -> Result<Introduction, Refused> {
        self.check_cluster(cluster)?;
        self.check_recipient(to)?;
        Ok(self.secret.introduce(from, self.identity.node))
    }

    async fn probe(
        &self,
        cluster: ClusterId,
        address: String,
        within: Duration,
    ) -> Result<Result<Duration, String>, Refused> {
        self.check_cluster(cluster)?;
        let live = self.live.borrow().clone();
        let tried = connect::connect_for_peer(&self.replica.ledger, &live, &address, within).await;
        tried.map_err(|why| Refused::No(why.into()))
    }

    fn confirm_drill(&self, cluster: ClusterId, drill: u64, action: DrillAction) -> Result<bool, Refused> {
        self.check_cluster(cluster)?;
        if action == DrillAction::CheckSilence {
            self.faults.check_silence()?;
        }
        Ok(self.drills.register().step(std::time::Instant::now(), drill, action))
    }

    fn begin_fault(&self, cluster: ClusterId, order: FaultOrder) -> Result<(), Refused> {
        self.check_cluster(cluster)?;
        self.faults.begin(cluster, order)
    }

    async fn follow_recovery(
        &self,
        cluster: ClusterId,
        from: NodeId,
        to: NodeId,
        step: RecoveryStep,
    ) -> Result<FollowerState, Refused> {
        // Another node that has the address of a lost one now doesn't count as that one.
        if to != self.identity.node {
            return Err(Refused::Unavailable(
                format!("this is node {}, not {to}", self.identity.node).into(),
            ));
        }
        self.check_cluster(cluster)?;
        self.recovery.follow(from, step).await
    }

    async fn leave(&self, sender: Sender, accept_loss: bool) -> Result<Vec<String>, Refused> {
        // First, as a node that has left can't write any more.
        let name = &self.identity.name;
        let summary = requests::LEAVE_ORDERED.with(&[&name]);
        holdfast_access::audit::record(self.proposer.clone(), &sender, name, summary).await;
        let (answer, answered) = oneshot::channel();
        let queued = self.inputs.send(Input::Leave { answer, accept_loss }).await;
        queued.map_err(|_| Refused::Unavailable("this agent is stopping".into()))?;
        match tokio::time::timeout(LEAVE_TIMEOUT, answered).await {
            Ok(Ok(done)) => done.map_err(|why| Refused::No(why.into())),
            Ok(Err(_)) => Err(Refused::Unavailable("this agent is stopping".into())),
            Err(_) => Err(Refused::Unavailable(
                format!(
                    "what runs here hasn't ended within {} s; see `holdfast node show`",
                    LEAVE_TIMEOUT.as_secs()
                )
                .into(),
            )),
        }
    }
}

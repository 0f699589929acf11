//! Publishes the cluster snapshot, and tells the last resort whether this node is cut off. `live` builds the
//! snapshot.

use super::{
    gossip::Gossip, last_resort::LastResort, leadership::Leadership, live, majority_alert::MajorityAlert,
    shortfalls::Shortfalls, signals::Signals, voters::Voters,
};
use crate::{cluster::follow, context::LoopContext, instances::Instances};
use cluster_core::{
    ids::NodeId,
    membership::MemberState,
    text::{Text, catalogue::status},
    time::Instant,
};
use holdfast_common::clock;
use holdfast_node::{own_address::Move, snapshot::ClusterSnapshot};
use holdfast_peer::read_index::Unreached;
use holdfast_transport::resolve::unpin;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::sync::watch;

/// Interval of snapshots while nothing changes.
const SNAPSHOT_EVERY: Duration = Duration::from_millis(250);
/// The same while much changes: this long for every so many members, up to `SNAPSHOT_EVERY`.
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(25);
const SNAPSHOT_MEMBERS: usize = 25;
/// The members in the snapshot are updated at each change, and otherwise at this interval.
const MEMBERS_EVERY: Duration = Duration::from_secs(1);
/// Within this time after its start, an agent usually finds its cluster and the leader.
const STARTS_WITHIN: Duration = Duration::from_secs(5);
/// The most unreachable addresses that a snapshot names.
const UNREACHED_MAX: usize = 8;

pub struct SnapshotPublisher {
    context: Arc<LoopContext>,
    live: watch::Sender<Arc<ClusterSnapshot>>,
    last_resort: LastResort,
    majority_alert: MajorityAlert,
    seeds: Vec<String>,
    started_at: Instant,
    shortfalls: Shortfalls,
    published_at: Instant,
    /// When the members in the snapshot were updated.
    members_at: Instant,
    /// The leader, by consensus and by the voter that feeds this agent.
    led_by: [Option<NodeId>; 2],
}

impl SnapshotPublisher {
    pub fn new(
        context: Arc<LoopContext>,
        live: watch::Sender<Arc<ClusterSnapshot>>,
        last_resort: LastResort,
        seeds: Vec<String>,
        now: Instant,
    ) -> Self {
        let (started_at, published_at, members_at) = (now, now, now);
        Self {
            context,
            live,
            last_resort,
            majority_alert: MajorityAlert::default(),
            seeds,
            shortfalls: Shortfalls::new(now),
            started_at,
            published_at,
            members_at,
            led_by: [None; 2],
        }
    }

    /// Whether the leader has changed since the last call.
    pub fn has_new_leader(&mut self) -> bool {
        let led_by = [self.context.consensus_leader(), self.context.feed.borrow().leader];
        core::mem::replace(&mut self.led_by, led_by) != led_by
    }

    /// When the next snapshot is due, depending on what has changed since the last one.
    pub fn due(&self, signals: &Signals) -> Instant {
        let lasts = match (signals.urgent, signals.news) {
            (true, _) => SNAPSHOT_PAUSE,
            (false, true) => {
                let parts = self.live.borrow().members.len() / SNAPSHOT_MEMBERS + 1;
                SNAPSHOT_PAUSE.saturating_mul(u32::try_from(parts).unwrap_or(u32::MAX)).min(SNAPSHOT_EVERY)
            }
            (false, false) => SNAPSHOT_EVERY,
        };
        self.published_at + lasts
    }

    /// Publishes a new snapshot if one is due. `notes` are sentences for `status`.
    pub fn publish_if_due(
        &mut self,
        now: Instant,
        signals: &mut Signals,
        parts: Parts<'_>,
        notes: impl FnOnce() -> Vec<Text>,
        instances: &Instances,
    ) {
        if now < self.due(signals) {
            return;
        }
        let members_changed = signals.news || signals.urgent || now.since(self.members_at) >= MEMBERS_EVERY;
        if members_changed {
            self.members_at = now;
        }
        (signals.news, signals.urgent, self.published_at) = (false, false, now);
        let mut notes = notes();
        notes.extend(self.context.replica.read(|ledger| self.last_resort.note(ledger)));
        notes.extend(self.address_note());
        let (mut unreached, blocked) = self.unreached(parts.gossip, &mut notes);
        let (context, before) = (&self.context, self.live.borrow().clone());
        unreached.extend(context.replica.read(|ledger| self.shortfalls.update(now, ledger, &before)));
        let next = live::build(&live::Sources {
            now,
            before: &before,
            members_changed,
            identity: &context.identity,
            cluster: context.membership.cluster(),
            members: parts.gossip.members(),
            connected: parts.gossip.streams().connected(),
            status: &context.consensus.status(),
            elected: context
                .consensus
                .leader()
                .filter(|_| follow::hears_leader(&context.consensus, context.me())),
            feed: &context.feed.borrow(),
            voters: &parts.voters.addresses,
            voter_groups: &parts.voters.config.groups,
            replica: &context.replica,
            leader: parts.leadership.leader(),
            is_starting: before.is_starting
                && before.leader.is_none()
                && now.since(self.started_at) < STARTS_WITHIN,
            refusal: context.refusal.borrow().clone(),
            notes: &notes,
            unreached,
            blocked,
            mismatches: context.mismatches.borrow().clone(),
            not_serving: Arc::new(instances.host().not_serving()),
        });
        // A node that never joined a cluster can't be cut off from it. A stopped cluster loses its leader by plan.
        let is_planned =
            next.leader.is_none() && context.replica.read(|ledger| ledger.cluster_stop.is_some());
        if next.cluster.is_some() && !is_planned {
            self.last_resort.update(
                now,
                clock::wall(),
                next.leader.is_some(),
                &instances.host().without_lease(),
            );
            let me = (context.identity.node, context.identity.name.as_str());
            context.replica.read(|ledger| self.majority_alert.update(now, clock::wall(), me, &next, ledger));
        }
        self.live.send_replace(Arc::new(next));
    }

    /// One of several hosts behind a name matters only while no member is reached.
    fn is_needed_seed(&self, address: &str, gossip: &Gossip) -> bool {
        let (seed, one_of_several) = unpin(address);
        self.seeds.iter().any(|known| known == seed)
            && (one_of_several.is_none() || gossip.streams().connected().is_empty())
    }

    /// A sentence while this host lacks its address, or finds no leader since it has got another one.
    fn address_note(&self) -> Option<Text> {
        let (live, identity) = (self.live.borrow(), &self.context.identity);
        let is_over = |moved: &Move| live.leader.is_some() && !moved.is_recent();
        if identity.address.announced().moved.as_ref().is_some_and(is_over) {
            identity.address.change(|announced| announced.moved = None);
        }
        let (name, announced) = (&identity.name, identity.address.announced());
        let address = &announced.address;
        if announced.is_missing {
            return Some(status::ADDRESS_LOST.with(&[&name, &address]));
        }
        let from = &announced.moved.as_ref().filter(|moved| moved.from != *address)?.from;
        (live.leader.is_none() && !live.is_starting)
            .then(|| status::ADDRESS_CHANGED.with(&[&name, &from, &address]))
    }

    /// The members that this agent can't reach, with the cause. Unreachable seeds that aren't members
    /// are added to `notes`. Members that are dead or have left are omitted. The second list has those that a firewall blocks.
    fn unreached(&self, gossip: &Gossip, notes: &mut Vec<Text>) -> (Vec<Unreached>, Vec<Unreached>) {
        let (me, mut unreached, mut blocked) = (&self.context.identity.name, Vec::new(), Vec::new());
        let is_explained = !self.context.mismatches.borrow().is_empty();
        let failing = self.context.peers.reachability().failing();
        let (founded, names): (bool, BTreeSet<String>) = self.context.replica.read(|ledger| {
            let names = ledger.nodes.values().map(|node| node.profile.name.clone());
            (ledger.cluster.is_some(), if failing.is_empty() { BTreeSet::new() } else { names.collect() })
        });
        for (address, cause) in failing.into_iter().take(UNREACHED_MAX) {
            let member = gossip.members().members().find(|m| m.record.address == address);
            let is_connected = |node: &NodeId| gossip.streams().connected().contains(node);
            match member {
                // The member was away, is back, and has dialled this agent.
                Some(m) if cause.ends_with_stream() && is_connected(&m.record.node) => {}
                Some(m) if m.record.state >= MemberState::Dead => {}
                // The node isn't admitted, because another node has its name.
                Some(m) if founded && m.committed.is_none() && names.contains(&m.record.name) => {}
                // The node fell silent before it joined.
                Some(m) if founded && m.committed.is_none() && m.record.state == MemberState::Suspect => {}
                Some(m) => {
                    let why = status::NODE_UNREACHABLE.with(&[&me, &m.record.name, &address, &cause]);
                    let found = Unreached { node: m.record.node, why, by_tls: cause.is_by_tls() };
                    blocked.extend(cause.is_by_firewall().then(|| found.clone()));
                    unreached.push(found);
                }
                None if !is_explained && self.is_needed_seed(&address, gossip) => {
                    notes.push(status::SEED_UNREACHABLE.with(&[&me, &address, &cause]));
                }
                None => {}
            }
        }
        (unreached, blocked)
    }
}

/// What a snapshot shows, beside consensus and the ledger.
#[derive(Clone, Copy)]
pub struct Parts<'a> {
    pub gossip: &'a Gossip,
    pub leadership: &'a Leadership,
    pub voters: &'a Voters,
}

//! Topology: the peers with which this agent keeps streams, and the change to new peers when the view changes.
//!
//! The peers come from the overlay of the committed view. Gossip about a peer doesn't end its link, since a node can
//! only refute a suspicion that reaches it. A joiner, which no view lists yet, is linked with the nodes that it
//! exchanged hellos with. Before there is any view, all known nodes are linked with each other as long as they are few.
//! The node with the lower id dials; the other end dials too if there was no stream for a while. Old links stay until
//! the new ones deliver heartbeats.

use super::*;
use link::InquiryResult;
use overlay::ALL_TO_ALL_MAX;

/// A link that isn't wanted any more is dropped after this time at the latest.
const RETIRE_AFTER: Duration = Duration::from_secs(5);
/// Streams requested at once; the others wait for the next tick.
const CONNECTS_PER_TICK: usize = 4;
/// Limit of `Membership::hello_peers`. At the limit the lowest id is dropped.
const MET_MAX: usize = 1_024;

impl Membership {
    pub(super) fn receive_hello(&mut self, now: Instant, hello: &Hello, effects: &mut Vec<Effect>) {
        let peer = hello.record.node;
        self.table.remove_tombstone(peer);
        self.merge(now, peer, &hello.record, effects);
        for record in hello.members.iter().take(FULL_MAX) {
            self.merge(now, peer, record, effects);
        }
        let committed_view = self.table.committed_view();
        let both_live = committed_view.lives(peer) && committed_view.lives(self.me.node);
        if peer != self.me.node && self.table.get(peer).is_some() && !both_live {
            self.rewire |= self.hello_peers.insert(peer);
            if self.hello_peers.len() > MET_MAX {
                self.hello_peers.pop_first();
            }
        }
    }

    /// The peers with which this agent should exchange heartbeats.
    fn targets(&self) -> BTreeSet<NodeId> {
        let (me, committed_view) = (self.me.node, self.table.committed_view());
        let lives =
            |node: &NodeId| self.table.get(*node).is_some_and(|m| m.record.state <= MemberState::Suspect);
        let mut targets: BTreeSet<NodeId> = committed_view.watchers(me).iter().copied().collect();
        let member = committed_view.lives(me);
        targets
            .extend(self.hello_peers.iter().filter(|n| lives(n) && !(member && committed_view.lives(**n))));
        if committed_view.epoch().0 == 0 && self.table.len() <= ALL_TO_ALL_MAX {
            targets.extend(self.table.iter().map(|m| m.record.node).filter(lives));
        }
        targets.remove(&me);
        targets
    }

    /// Marks the links that are wanted from now on and requests the first new streams. Ticks request the others, and
    /// retire old links.
    pub(super) fn rewire(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let targets = self.targets();
        for (peer, link) in self.links.iter_mut().filter(|(peer, l)| l.wanted && !targets.contains(peer)) {
            link.wanted = false;
            link.retire_at = Some(now + RETIRE_AFTER);
            self.found |= link.found.take().is_some();
            if let Some(inquiry) = self.inquiries.get_mut(peer) {
                inquiry.end_own();
            }
        }
        let mut silent = Vec::new();
        for peer in targets {
            let link = self.links.entry(peer).or_insert_with(|| Link::new(now, &self.timing));
            if !link.wanted {
                (link.wanted, link.delivered, link.retire_at, link.cleared) = (true, false, None, 0);
                link.dial_at = if self.me.node < peer { now } else { now + self.timing.dial_after };
                if link.phi_accrual.wanted(now, &self.timing) {
                    silent.push(peer);
                }
            }
            let address = &self.table.get(peer).expect("targets are members").record.address;
            if link.dialled.as_ref().is_some_and(|at| at != address) {
                link.dialled = Some(address.clone());
                effects.push(Effect::Connect { peer, address: address.clone() });
            }
        }
        // These streams date from before an outage that removed the peer from the view, and have been silent since.
        for peer in silent {
            self.redial(now, peer, effects);
        }
        self.dial(now, effects);
    }

    /// Announces the address with a higher incarnation, which outranks every suspicion of the old one. Dials all peers,
    /// as they can't reach this agent until they know the address.
    pub(super) fn moved(&mut self, now: Instant, address: String, effects: &mut Vec<Effect>) {
        if self.leaving {
            return;
        }
        if self.me.address != address {
            self.health.moved(now);
        }
        self.me.address = address;
        let committed = self.table.committed_view().get(self.me.node).map(|me| me.record.incarnation);
        let highest = self.me.incarnation.max(committed.unwrap_or_default());
        self.me.incarnation = Incarnation(highest.0.saturating_add(1));
        self.publish_own_record();
        effects.push(Effect::Refuted { incarnation: self.me.incarnation });
        let (node, state) = (self.me.node, self.me.state);
        effects.push(Effect::Changed { node, before: Some(state), state });
        self.probe_at = now;
        let wanted: Vec<NodeId> = self.links.iter().filter(|(_, l)| l.wanted).map(|(p, _)| *p).collect();
        for peer in wanted {
            self.links.entry(peer).and_modify(|link| link.redial_at = now);
            self.redial(now, peer, effects);
        }
    }

    /// Requests some of the streams that are due.
    pub(super) fn dial(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let due = |l: &Link| l.awaits_dial() && now >= l.dial_at;
        let waiting = self.links.iter_mut().filter(|(_, l)| due(l)).take(CONNECTS_PER_TICK);
        for (&peer, link) in waiting {
            let address = self.table.get(peer).expect("targets are members").record.address.clone();
            link.dialled = Some(address.clone());
            effects.push(Effect::Connect { peer, address });
        }
    }

    /// Drops old links once all new ones deliver, or after `RETIRE_AFTER`.
    pub(super) fn retire(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if self.links.values().all(|l| l.retire_at.is_none()) {
            return;
        }
        let replaced = self.links.values().all(|l| !l.wanted || l.delivered);
        for (&peer, link) in &mut self.links {
            if link.retire_at.is_some_and(|at| replaced || now >= at) {
                link.retire_at = None;
                if link.dialled.take().is_some() {
                    effects.push(Effect::Disconnect { peer });
                }
            }
        }
        self.links.retain(|_, l| l.wanted || l.retire_at.is_some() || l.phi_accrual.is_open());
    }

    pub(super) fn stream_opened(&mut self, now: Instant, peer: NodeId, effects: &mut Vec<Effect>) {
        let link = self.links.entry(peer).or_insert_with(|| Link::new(now, &self.timing));
        link.phi_accrual.opened(now, &self.timing);
        link.exchange = Exchange::Ask;
        link.next_heartbeat_at = Instant::from_nanos(u64::MAX);
        self.schedule_heartbeats(now);
        self.send(peer, effects);
    }

    pub(super) fn stream_ended(&mut self, now: Instant, peer: NodeId, effects: &mut Vec<Effect>) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        link.phi_accrual.closed(now);
        self.schedule_heartbeats(now);
        let link = self.links.get_mut(&peer).expect("the link was found above");
        if !link.wanted && link.retire_at.is_none() {
            self.links.remove(&peer);
            return;
        }
        if link.dialled.is_none() {
            link.dial_at = if self.me.node < peer { now } else { now + self.timing.dial_after };
        }
        self.check_peers(now, effects);
        self.dial(now, effects);
    }

    /// Applies the consequences of a change of the table. `is_news`: other agents may not know of the change, so it is
    /// gossiped.
    pub(super) fn apply_change(
        &mut self,
        now: Instant,
        change: Option<Change>,
        is_news: bool,
        effects: &mut Vec<Effect>,
    ) {
        match change {
            None => {}
            Some(Change::Removed { node }) => {
                self.rewire = true;
                self.gossip.drop(node);
                self.vitals_table.drop(node);
                self.hello_peers.remove(&node);
                self.uncommitted.remove(&node);
                effects.push(Effect::Removed { node });
            }
            Some(Change::Updated { node, before, new_life }) => {
                let member = self.table.get(node).expect("an updated member is in the table");
                let (state, session) = (member.record.state, member.record.session);
                if member.committed.is_none() {
                    self.uncommitted.insert(node, now);
                }
                let viewless = self.table.view().0 == 0;
                if let Some(link) = self.links.get_mut(&node).filter(|_| new_life) {
                    // The peer refuted a record or restarted, so earlier findings don't hold any more.
                    if link.phi_accrual.is_other_session(session) {
                        link.phi_accrual.start_session(now, &self.timing);
                        link.cleared = 0;
                    } else if link.phi_accrual.established() || link.found.is_some() {
                        link.phi_accrual.confirm_alive(now, self.timing.suspect_floor);
                    }
                    let withdrawn: Option<InquiryResult> = link.found.take();
                    self.found |= withdrawn.is_some();
                }
                let unproven = |l: &&mut Link| l.wanted && !l.phi_accrual.established() && l.found.is_none();
                if state == MemberState::Suspect
                    && let Some(link) = self.links.get_mut(&node).filter(unproven)
                {
                    // Another observer, which had heartbeats of the peer, finds it gone. So this agent checks it at
                    // once and doesn't wait for a stream.
                    link.phi_accrual.confirm_alive(now, Duration::ZERO);
                }
                self.rewire |= viewless || self.links.contains_key(&node) || self.hello_peers.contains(&node);
                if is_news {
                    self.gossip.announce(node);
                }
                effects.push(Effect::Changed { node, before, state });
            }
        }
    }
}

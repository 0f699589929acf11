//! The primary gives the service's writes one order, streams them, and decides when a flush has succeeded.

mod catch_up;
mod peer;
mod stream;
mod writes;

use super::{
    CatchUpMode, CloseReason, Content, Effect, Extent, IoId, Layout, LinkId, Output, Settings, Stamp, Status,
    ToPrimary, ToStandby, WaitFor,
    image::{Image, Purpose},
    layout::block_count,
};
use crate::{
    database::pace::PaceMeter,
    ids::{Generation, NodeId},
    time::Instant,
};
use catch_up::CatchUp;
use core::time::Duration;
use peer::{Peer, Phase};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use stream::Stream;
use writes::Writes;

/// A standby that doesn't confirm may acknowledge nothing of a full backlog for this long.
const STUCK_FOR: Duration = Duration::from_secs(1);
/// A flush that has waited this long is measured at each tick, so that a stall counts while it lasts.
const OVERDUE_AFTER: Duration = Duration::from_millis(100);
/// Each stamp is a write that the service's next flush waits for.
const STAMPS_PER_TICK: usize = 16;

/// One choice of the confirming standby.
#[derive(Debug)]
struct Round {
    number: u64,
    wait_for: WaitFor,
    /// The standby proves the round by confirming this flush, which follows all that didn't wait for it.
    first_flush: u64,
    is_proven: bool,
}

impl Round {
    fn waits_for(&self, peer: &Peer) -> bool {
        self.wait_for == WaitFor::Standby(peer.node)
    }
}

#[derive(Debug)]
struct WaitingFlush {
    io: IoId,
    number: u64,
}

#[derive(Debug)]
pub(super) struct Primary {
    pub generation: Generation,
    settings: Settings,
    round: Round,
    peers: BTreeMap<LinkId, Peer>,
    /// For each node that has been connected.
    meters: BTreeMap<NodeId, PaceMeter>,
    last_flush: u64,
    /// The last flush that this host's disk has synced.
    synced_flush: u64,
    waiting_flushes: VecDeque<WaitingFlush>,
    writes: Writes,
    last_stamp: u64,
    /// For each region.
    written_at: Vec<Instant>,
}

impl Primary {
    pub fn new(
        now: Instant,
        settings: Settings,
        generation: Generation,
        round: u64,
        wait_for: WaitFor,
    ) -> Self {
        Self {
            generation,
            settings,
            round: Round { number: round, wait_for, first_flush: 0, is_proven: false },
            peers: BTreeMap::new(),
            meters: BTreeMap::new(),
            last_flush: 0,
            synced_flush: 0,
            waiting_flushes: VecDeque::new(),
            writes: Writes::default(),
            last_stamp: 0,
            written_at: vec![now; settings.layout.regions()],
        }
    }

    pub fn grow(&mut self, now: Instant, layout: Layout) {
        self.settings.layout = layout;
        self.written_at.resize(layout.regions(), now);
    }

    pub fn links(&self) -> impl Iterator<Item = LinkId> {
        self.peers.keys().copied()
    }

    pub fn has_catch_up(&self) -> bool {
        self.peers.values().any(|peer| matches!(peer.phase, Phase::CatchingUp(..)))
    }

    pub fn status(&self) -> Status {
        Status::Leading {
            generation: self.generation,
            proven_round: self.round.is_proven.then_some(self.round.number),
            caught_up: self
                .peers
                .values()
                .filter(|peer| peer.has_caught_up())
                .map(|peer| (peer.node, self.meters[&peer.node].pace()))
                .collect(),
        }
    }

    pub fn begin_round<D>(&mut self, number: u64, wait_for: WaitFor, effects: &mut Vec<Effect<D>>) {
        let names_no_standby = |choice| !matches!(choice, WaitFor::Standby(_));
        if number == self.round.number && names_no_standby(wait_for) && names_no_standby(self.round.wait_for)
        {
            // The volume has become strict, or isn't any more. The ledger relies on no standby in either case.
            self.round.wait_for = wait_for;
        }
        if number <= self.round.number {
            return;
        }
        let relies_on_round =
            |peer: &Peer| matches!(peer.phase, Phase::CatchingUp(_, CatchUpMode::WhileFlushesWait));
        close_where(&mut self.peers, relies_on_round, CloseReason::NoLongerConfirming, effects);
        let first_flush = self.stream_flush(None, effects);
        self.round = Round { number, wait_for, first_flush, is_proven: false };
    }

    pub fn write<D: Clone>(
        &mut self,
        now: Instant,
        io: IoId,
        extent: Extent,
        data: D,
        image: &mut Image,
        effects: &mut Vec<Effect<D>>,
    ) {
        self.written_at[self.settings.layout.regions_of(&extent)].fill(now);
        for peer in self.peers.values_mut().filter(|peer| peer.gets_writes()) {
            peer.stream.send_write(&extent, data.clone(), effects);
            if let Some(catch_up) = peer.catch_up() {
                catch_up.service_wrote(&extent);
            }
        }
        let blocks = block_count(&extent);
        self.writes.receive(io, blocks);
        image.write(extent, data, Purpose::ServiceWrite { blocks }, effects);
    }

    pub fn flush<D>(&mut self, now: Instant, io: IoId, image: &mut Image, effects: &mut Vec<Effect<D>>) {
        let number = self.stream_flush(Some(now), effects);
        image.sync(Purpose::ServiceFlush { number }, effects);
        self.waiting_flushes.push_back(WaitingFlush { io, number });
    }

    pub fn tick<D>(&mut self, now: Instant, image: &mut Image, effects: &mut Vec<Effect<D>>) {
        self.peers.values_mut().filter_map(Peer::catch_up).for_each(CatchUp::stop_yielding);
        self.stamp_quiet_regions(now, image, effects);
        self.close_stuck_peers(now, effects);
        self.tick_meters(now);
    }

    fn tick_meters(&mut self, now: Instant) {
        for (node, meter) in &mut self.meters {
            let peer = self.peers.values().find(|peer| peer.node == *node && peer.has_caught_up());
            let waited = peer.and_then(|peer| peer.stream.awaits_sync_since()).map(|since| now.since(since));
            if let Some(waited) = waited.filter(|waited| *waited >= OVERDUE_AFTER) {
                meter.record_delay(now, waited);
            }
            meter.tick(now, peer.is_some());
        }
    }

    pub fn record_round_trip(&mut self, node: NodeId, round_trip: Duration) {
        self.meters.entry(node).or_default().record_round_trip(round_trip);
    }

    pub fn connected<D>(&mut self, link: LinkId, node: NodeId, effects: &mut Vec<Effect<D>>) {
        close_where(&mut self.peers, |peer| peer.node == node, CloseReason::Replaced, effects);
        self.meters.entry(node).or_default();
        let stream = Stream::new(link);
        stream.send(ToStandby::Hello { generation: self.generation, layout: self.settings.layout }, effects);
        self.peers.insert(link, Peer { node, stream, phase: Phase::Greeted, gave_up_consistency: false });
    }

    pub fn disconnected(&mut self, link: LinkId) {
        self.peers.remove(&link);
    }

    pub fn receive<D>(
        &mut self,
        now: Instant,
        link: LinkId,
        message: ToPrimary,
        image: &Image,
        effects: &mut Vec<Effect<D>>,
    ) {
        let Some(peer) = self.peers.get_mut(&link) else { return };
        if let (ToPrimary::Synced { .. }, Some(sent_at)) = (&message, peer.stream.awaits_sync_since()) {
            self.meters.entry(peer.node).or_default().record_delay(now, now.since(sent_at));
        }
        if let Err(reason) = peer.receive(message, image.stamps()) {
            self.peers.remove(&link);
            effects.push(Effect::Close(link, reason));
        }
    }

    pub fn disk_done<D>(&mut self, purpose: Purpose, output: Output<D>, effects: &mut Vec<Effect<D>>) {
        match (purpose, output) {
            (Purpose::ServiceWrite { blocks }, _) => self.writes.written(blocks),
            (Purpose::ServiceFlush { number }, _) => self.synced_flush = number,
            (Purpose::Comparison(link), Output::Digests(digests)) => {
                if let Some(catch_up) = self.peers.get_mut(&link).and_then(Peer::catch_up) {
                    catch_up.own_digests(digests);
                }
            }
            (Purpose::Repair(link, extent), Output::Data(data)) => {
                if let Some(Peer { stream, phase: Phase::CatchingUp(catch_up, _), .. }) =
                    self.peers.get_mut(&link)
                {
                    catch_up.read_done(&extent, data, stream, effects);
                }
            }
            _ => {}
        }
    }

    /// Does what the last event has made possible.
    pub fn advance<D>(
        &mut self,
        reserves: &BTreeSet<NodeId>,
        image: &mut Image,
        effects: &mut Vec<Effect<D>>,
    ) {
        if !image.is_header_durable() {
            // No standby may learn anything of a generation that this image could still forget.
            return;
        }
        let pacing = self.pacing_peer(reserves).map(|peer| peer.node);
        let is_too_slow = |peer: &Peer| {
            Some(peer.node) != pacing && peer.stream.backlog() > self.settings.backlog_tolerated()
        };
        close_where(&mut self.peers, is_too_slow, CloseReason::TooSlow, effects);
        self.begin_catch_ups(reserves, image, effects);
        self.continue_catch_ups(image, effects);
        self.complete_requests(reserves, effects);
    }

    /// The confirming standby, or else the fastest one that could confirm. If writes waited for none, a service that is
    /// faster than the network would never get a confirming standby.
    fn pacing_peer(&self, reserves: &BTreeSet<NodeId>) -> Option<&Peer> {
        let streamed_to = self.peers.values().filter(|peer| peer.gets_writes());
        let eligible =
            streamed_to.filter(|peer| self.round.waits_for(peer) || !reserves.contains(&peer.node));
        eligible.min_by_key(|peer| (!self.round.waits_for(peer), peer.stream.backlog()))
    }

    fn close_stuck_peers<D>(&mut self, now: Instant, effects: &mut Vec<Effect<D>>) {
        for peer in self.peers.values_mut().filter(|peer| peer.stream.backlog() > self.settings.backlog_max) {
            peer.stream.stuck_since.get_or_insert(now);
        }
        let is_stuck = |peer: &Peer| {
            !self.round.waits_for(peer)
                && peer.stream.stuck_since.is_some_and(|since| now.since(since) >= STUCK_FOR)
        };
        close_where(&mut self.peers, is_stuck, CloseReason::TooSlow, effects);
    }

    fn begin_catch_ups<D>(
        &mut self,
        reserves: &BTreeSet<NodeId>,
        image: &Image,
        effects: &mut Vec<Effect<D>>,
    ) {
        // Consistent standbys take turns, so that the loss of the primary doesn't leave all of them unusable.
        // A reserve may need hours for its turn, so only other reserves wait for it.
        let has_turn = |peer: &&Peer| peer.gave_up_consistency && !peer.has_caught_up();
        let mut turns: Vec<NodeId> = self.peers.values().filter(has_turn).map(|peer| peer.node).collect();
        for peer in self.peers.values_mut() {
            let Phase::Waiting { content, stamps } = &peer.phase else { continue };
            let has_all_flushes = self.round.is_proven
                && self.round.waits_for(peer)
                && *content == Content::Consistent(self.generation);
            let mode = if has_all_flushes { CatchUpMode::WhileFlushesWait } else { CatchUpMode::Marked };
            if mode == CatchUpMode::Marked && *content != Content::Inconsistent {
                if turns.iter().any(|other| reserves.contains(&peer.node) || !reserves.contains(other)) {
                    continue;
                }
                turns.push(peer.node);
                peer.gave_up_consistency = true;
            }
            peer.phase = Phase::CatchingUp(CatchUp::new(image.stamps(), stamps), mode);
            peer.stream.send(ToStandby::Begin(mode), effects);
        }
    }

    fn continue_catch_ups<D>(&mut self, image: &mut Image, effects: &mut Vec<Effect<D>>) {
        for peer in self.peers.values_mut() {
            let flushes_wait = self.round.waits_for(peer);
            let Phase::CatchingUp(catch_up, _) = &mut peer.phase else { continue };
            if flushes_wait {
                catch_up.stop_yielding();
            }
            catch_up.advance(&self.settings, &peer.stream, image, effects);
            if catch_up.is_finished() {
                self.last_flush += 1;
                peer.stream.send(ToStandby::CaughtUp, effects);
                peer.stream.send_flush(self.last_flush, None, effects);
                peer.phase = Phase::Equal { from_flush: self.last_flush };
            }
        }
    }

    fn complete_requests<D>(&mut self, reserves: &BTreeSet<NodeId>, effects: &mut Vec<Effect<D>>) {
        let confirming = self.peers.values().find(|peer| self.round.waits_for(peer));
        let is_confirmed = |flush| confirming.is_some_and(|peer| peer.confirms(flush));
        self.round.is_proven |= is_confirmed(self.round.first_flush);

        if self.pacing_peer(reserves).is_none_or(|peer| peer.stream.backlog() <= self.settings.backlog_max) {
            while let Some(io) = self.writes.take_answerable(self.settings.buffered_max) {
                effects.push(Effect::Complete(io));
            }
        }
        while let Some(flush) = self.waiting_flushes.front()
            && flush.number <= self.synced_flush
            && (self.round.wait_for == WaitFor::Nobody || is_confirmed(flush.number))
        {
            effects.push(Effect::Complete(flush.io));
            self.waiting_flushes.pop_front();
        }
    }

    fn stamp_quiet_regions<D>(&mut self, now: Instant, image: &mut Image, effects: &mut Vec<Effect<D>>) {
        let needs_stamp = |region: &usize| {
            image.stamps()[*region].is_none()
                && now.since(self.written_at[*region]) >= self.settings.quiet_after
        };
        let quiet: Vec<usize> =
            (0..self.written_at.len()).filter(needs_stamp).take(STAMPS_PER_TICK).collect();
        if quiet.is_empty() {
            return;
        }
        self.last_stamp += 1;
        let stamp = Stamp { generation: self.generation, number: self.last_stamp };
        image.stamp(&quiet, stamp, effects);
        for peer in self.peers.values() {
            let regions: Vec<usize> = quiet.iter().copied().filter(|region| peer.is_equal(*region)).collect();
            if !regions.is_empty() {
                peer.stream.send(ToStandby::Stamp { regions, stamp }, effects);
            }
        }
    }

    /// Returns the number of the flush. With `sent_at`, its delay is measured for the standbys that have caught up.
    fn stream_flush<D>(&mut self, sent_at: Option<Instant>, effects: &mut Vec<Effect<D>>) -> u64 {
        self.last_flush += 1;
        for peer in self.peers.values_mut().filter(|peer| peer.gets_writes()) {
            let sent_at = sent_at.filter(|_| peer.has_caught_up());
            peer.stream.send_flush(self.last_flush, sent_at, effects);
        }
        self.last_flush
    }
}

fn close_where<D>(
    peers: &mut BTreeMap<LinkId, Peer>,
    is_closed: impl Fn(&Peer) -> bool,
    reason: CloseReason,
    effects: &mut Vec<Effect<D>>,
) {
    effects
        .extend(peers.extract_if(.., |_, peer| is_closed(peer)).map(|(link, _)| Effect::Close(link, reason)));
}

//! The black box: the last minutes of this node, and of the few nodes that it observes.
//!
//! A node writes a frame every few seconds, and every second while something is wrong. Its frames travel with its
//! heartbeats to three of its peers, so that they can be read when the node is gone. A frame has only what changed.
//!
//! `observation` makes the frames, and `cluster_core::diagnosis` draws conclusions from them.

mod archive;
mod frames;

pub use archive::Archive;

use cluster_core::{
    diagnosis::{Recording, Sign},
    ids::NodeId,
    metrics::Metric,
    text::{
        Text,
        catalogue::{general, signs},
    },
    time::WallTime,
};
use frames::Frames;
use holdfast_peer::recording::{FRAMES_AT_ONCE, Frame, LogCount, Value};
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// How many peers get the frames of a node.
const COPIES: usize = 3;
/// The most nodes whose frames are kept here, with this one. The one that was silent for longest is forgotten first.
const NODES_MAX: usize = 64;

#[derive(Debug)]
pub struct Recorder {
    me: NodeId,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    nodes: BTreeMap<NodeId, Frames>,
    /// The next frame for each peer that gets them.
    next: BTreeMap<NodeId, u64>,
}

impl Recorder {
    #[must_use]
    pub fn new(me: NodeId) -> Self {
        Self { me, state: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records what this node measured. Most measurements without news make no frame.
    pub fn record(&self, at: WallTime, values: Vec<Value>, signs: Vec<Sign>, logs: Vec<LogCount>) {
        self.lock().nodes.entry(self.me).or_default().record(at, values, signs, logs);
    }

    /// The frames that a heartbeat to `peer` carries. `peers` are those with an open stream, and whether each is in
    /// this node's zone: a copy elsewhere outlives the zone.
    pub fn frames_for(&self, peer: NodeId, peers: impl Iterator<Item = (NodeId, bool)>) -> Vec<Frame> {
        let rank = |(node, near): (NodeId, bool)| (near, mix(self.me.0 ^ node.0.rotate_left(17)), node);
        let mut ranks: Vec<_> = peers.map(rank).collect();
        ranks.sort_unstable();
        let mut state = self.lock();
        if !ranks.iter().take(COPIES).any(|(.., node)| *node == peer) {
            state.next.remove(&peer);
            return Vec::new();
        }
        let State { nodes, next } = &mut *state;
        let Some(own) = nodes.get(&self.me) else { return Vec::new() };
        let from = next.entry(peer).or_insert_with(|| own.begin_for_new_peer());
        let frames = own.starting_at(*from, FRAMES_AT_ONCE);
        if let Some(last) = frames.last() {
            *from = last.sequence + 1;
        }
        frames
    }

    /// The stream to the peer ended: it may have missed frames.
    pub fn peer_gone(&self, peer: NodeId) {
        self.lock().next.remove(&peer);
    }

    /// Keeps the frames of another node.
    pub fn keep(&self, from: NodeId, frames: Vec<Frame>) {
        if frames.is_empty() || from == self.me {
            return;
        }
        let mut state = self.lock();
        if !state.nodes.contains_key(&from) && state.nodes.len() >= NODES_MAX {
            let me = self.me;
            let others = state.nodes.iter().filter(|(node, _)| **node != me);
            let oldest = others.min_by_key(|(_, frames)| frames.through()).map(|(node, _)| *node);
            oldest.map(|node| state.nodes.remove(&node));
        }
        let kept = state.nodes.entry(from).or_default();
        frames.into_iter().for_each(|frame| kept.keep(frame));
    }

    /// What is kept of a node, oldest first.
    #[must_use]
    pub fn frames_of(&self, node: NodeId) -> Vec<Frame> {
        self.lock().nodes.get(&node).map(Frames::all).unwrap_or_default()
    }
}

/// Spreads similar numbers.
const fn mix(number: u64) -> u64 {
    let mixed = (number ^ (number >> 31)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed ^ (mixed >> 29)
}

/// What a diagnosis needs of a node's frames.
#[must_use]
pub fn summary(frames: &[Frame]) -> Recording {
    let mut signs: Vec<Sign> = Vec::new();
    for sign in frames.iter().flat_map(|frame| &frame.signs) {
        match signs.iter_mut().find(|known| known.is_same(sign)) {
            Some(known) => known.until = sign.until,
            None => signs.push(sign.clone()),
        }
    }
    signs.sort_by_key(|sign| sign.at);
    let first = signs.iter().map(|sign| sign.at).min();
    let through = frames.iter().map(|frame| frame.at).max().unwrap_or_default();
    Recording { normal: normal(frames, first), signs, through }
}

/// How the node was before the first sign.
fn normal(frames: &[Frame], first: Option<WallTime>) -> Text {
    const SHOWN: [(Metric, &str); 4] = [
        (Metric::Cpu, "processors"),
        (Metric::Memory, "memory"),
        (Metric::Disk, "fullest disk"),
        (Metric::IoPressure, "waiting for disks"),
    ];
    let before = |frame: &&Frame| first.is_none_or(|first| frame.at < first);
    let mut usual = BTreeMap::new();
    for value in frames.iter().filter(before).flat_map(|frame| &frame.values) {
        let (sum, count) = usual.entry(value.metric).or_insert((0.0_f32, 0.0_f32));
        *sum += value.value;
        *count += 1.0;
    }
    let shown = SHOWN.iter().filter_map(|(metric, name)| {
        let (sum, count) = usual.get(metric)?;
        Some(signs::USAGE.with(&[&Text::word(name), &format!("{:.0}", sum / count)]))
    });
    general::CLAUSES.join(&shown.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests;

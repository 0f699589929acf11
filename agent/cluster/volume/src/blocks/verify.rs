//! Compares all blocks of the standbys with the primary's while the service writes, and changes nothing.
//!
//! All copies hash a chunk at the same point of the stream, so any difference is damage.

use crate::image::CHUNK_BLOCKS;
use cluster_core::{
    ids::NodeId,
    ledger::Verification,
    volume::{Digest, Extent, LinkId},
};
use std::collections::BTreeMap;

struct Standby {
    node: NodeId,
    digests: Option<Vec<Digest>>,
    differing_blocks: u64,
}

enum Chunk {
    NotBegun,
    Hashing,
    Hashed(Vec<Digest>),
}

pub struct Verifier {
    order: u64,
    /// The blocks that aren't compared yet.
    left: Extent,
    chunk: Chunk,
    standbys: BTreeMap<LinkId, Standby>,
}

impl Verifier {
    pub fn new(order: u64, blocks: u64, standbys: impl Iterator<Item = (LinkId, NodeId)>) -> Self {
        let standbys =
            standbys.map(|(link, node)| (link, Standby { node, digests: None, differing_blocks: 0 }));
        Self { order, left: 0..blocks, chunk: Chunk::NotBegun, standbys: standbys.collect() }
    }

    pub fn links(&self) -> impl Iterator<Item = LinkId> {
        self.standbys.keys().copied()
    }

    pub fn is_finished(&self) -> bool {
        self.left.is_empty()
    }

    /// The chunk that all copies must hash now, if the last one is compared.
    pub fn next_chunk(&mut self) -> Option<Extent> {
        if let Chunk::Hashed(own) = &self.chunk
            && self.standbys.values().all(|standby| standby.digests.is_some())
        {
            for standby in self.standbys.values_mut() {
                let theirs = standby.digests.take().unwrap_or_default();
                let equal = own.iter().zip(&theirs).filter(|(own, theirs)| own == theirs).count();
                standby.differing_blocks += (own.len() - equal) as u64;
            }
            self.left.start =
                if self.standbys.is_empty() { self.left.end } else { self.left.start + CHUNK_BLOCKS };
            self.chunk = Chunk::NotBegun;
        }
        if self.is_finished() || !matches!(self.chunk, Chunk::NotBegun) {
            return None;
        }
        self.chunk = Chunk::Hashing;
        Some(self.left.start..self.left.start + CHUNK_BLOCKS)
    }

    pub fn own_digests(&mut self, digests: Vec<Digest>) {
        self.chunk = Chunk::Hashed(digests);
    }

    pub fn their_digests(&mut self, link: LinkId, digests: Vec<Digest>) {
        if let Some(standby) = self.standbys.get_mut(&link) {
            standby.digests = Some(digests);
        }
    }

    pub fn disconnected(&mut self, link: LinkId) {
        if !self.is_finished() {
            self.standbys.remove(&link);
        }
    }

    /// Each change is an entry of the ledger, so it has only coarse progress until the end.
    pub fn report(&self) -> Verification {
        let finished = self.standbys.values().filter(|_| self.is_finished());
        Verification {
            order: self.order,
            percent: super::rough_percent(self.left.start, self.left.end),
            differing_blocks: finished.map(|standby| (standby.node, standby.differing_blocks)).collect(),
        }
    }
}

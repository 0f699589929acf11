//! Compares all blocks of all copies while the service writes, and changes nothing.
//!
//! All copies hash a chunk at the same point of the stream, so any difference is damage. The majority decides whose.

use crate::image::CHUNK_BLOCKS;
use cluster_core::{
    ids::NodeId,
    ledger::{Findings, Verification},
    volume::{Digest, Extent, LinkId},
};
use std::collections::BTreeMap;

/// The most blocks whose files are looked up.
const SAMPLES_MAX: usize = 128;

struct Standby {
    node: NodeId,
    digests: Option<Vec<Digest>>,
    /// From the primary's.
    differing_blocks: u64,
    /// Those that differ from the majority's.
    damaged_blocks: u64,
}

enum Chunk {
    NotBegun,
    Hashing,
    Hashed(Vec<Digest>),
}

pub struct Verifier {
    order: u64,
    primary: NodeId,
    pub is_slow: bool,
    /// The blocks that aren't compared yet.
    left: Extent,
    chunk: Chunk,
    standbys: BTreeMap<LinkId, Standby>,
    own_damaged_blocks: u64,
    undecided_blocks: u64,
    /// The first block of each run of blocks that differ.
    samples: Vec<u64>,
    last_differing: Option<u64>,
}

impl Verifier {
    pub fn new(
        order: u64,
        primary: NodeId,
        blocks: u64,
        standbys: impl Iterator<Item = (LinkId, NodeId)>,
    ) -> Self {
        let standby =
            |(link, node)| (link, Standby { node, digests: None, differing_blocks: 0, damaged_blocks: 0 });
        Self {
            order,
            primary,
            is_slow: false,
            left: 0..blocks,
            chunk: Chunk::NotBegun,
            standbys: standbys.map(standby).collect(),
            own_damaged_blocks: 0,
            undecided_blocks: 0,
            samples: Vec::new(),
            last_differing: None,
        }
    }

    pub fn links(&self) -> impl Iterator<Item = LinkId> {
        self.standbys.keys().copied()
    }

    pub fn is_finished(&self) -> bool {
        self.left.is_empty()
    }

    /// The chunk that all copies must hash now, if the last one is compared.
    pub fn next_chunk(&mut self) -> Option<Extent> {
        if let Chunk::Hashed(own) = &mut self.chunk
            && self.standbys.values().all(|standby| standby.digests.is_some())
        {
            let own = std::mem::take(own);
            self.compare(&own);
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

    fn compare(&mut self, own: &[Digest]) {
        let theirs: Vec<Vec<Digest>> =
            self.standbys.values_mut().map(|standby| standby.digests.take().unwrap_or_default()).collect();
        if theirs.iter().all(|digests| digests == own) {
            return;
        }
        for (at, own) in own.iter().enumerate() {
            let theirs: Vec<Option<&Digest>> = theirs.iter().map(|digests| digests.get(at)).collect();
            if theirs.iter().any(|digest| *digest != Some(own)) {
                self.note_difference(self.left.start + at as u64, own, &theirs);
            }
        }
    }

    fn note_difference(&mut self, block: u64, own: &Digest, theirs: &[Option<&Digest>]) {
        let all = || theirs.iter().copied().chain([Some(own)]);
        let has_majority =
            |digest: &&Digest| 2 * all().filter(|other| *other == Some(*digest)).count() > all().count();
        let majority = all().flatten().find(has_majority);
        let is_outvoted = |digest: Option<&Digest>| u64::from(majority.is_some() && digest != majority);
        self.undecided_blocks += u64::from(majority.is_none());
        self.own_damaged_blocks += is_outvoted(Some(own));
        for (standby, digest) in self.standbys.values_mut().zip(theirs) {
            standby.differing_blocks += u64::from(*digest != Some(own));
            standby.damaged_blocks += is_outvoted(*digest);
        }
        let continues_run = self.last_differing.replace(block).is_some_and(|last| last + 1 == block);
        if !continues_run && self.samples.len() < SAMPLES_MAX {
            self.samples.push(block);
        }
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
        let finished = || self.standbys.values().filter(|_| self.is_finished());
        let damaged = finished().map(|standby| (standby.node, standby.damaged_blocks));
        Verification {
            order: self.order,
            percent: super::rough_percent(self.left.start, self.left.end),
            differing_blocks: finished().map(|standby| (standby.node, standby.differing_blocks)).collect(),
            findings: self.is_finished().then(|| Findings {
                damaged_blocks: damaged.chain([(self.primary, self.own_damaged_blocks)]).collect(),
                undecided_blocks: self.undecided_blocks,
                files: Vec::new(),
            }),
        }
    }

    /// Some of the blocks that differ. Empty until it is finished.
    pub fn samples(&self) -> Vec<u64> {
        if self.is_finished() { self.samples.clone() } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each copy has one letter for each block. The first copy is the primary's.
    fn compare(copies: &[&str]) -> (Vec<u64>, u64, Vec<u64>) {
        let digests = |copy: &str| copy.bytes().map(|letter| [letter; 32]).collect();
        let standbys = (1..copies.len() as u64).map(|number| (LinkId(number), NodeId(number)));
        let mut verifier = Verifier::new(1, NodeId(0), CHUNK_BLOCKS, standbys);
        assert!(verifier.next_chunk().is_some());
        verifier.own_digests(digests(copies[0]));
        for (number, copy) in (1..).zip(&copies[1..]) {
            verifier.their_digests(LinkId(number), digests(copy));
        }
        assert_eq!(verifier.next_chunk(), None);
        let findings = verifier.report().findings.unwrap();
        (findings.damaged_blocks.into_values().collect(), findings.undecided_blocks, verifier.samples())
    }

    #[test]
    fn the_majority_decides_about_each_block() {
        assert_eq!(compare(&["abcd", "abcd", "abcd"]), (vec![0, 0, 0], 0, vec![]));
        assert_eq!(compare(&["XXcd", "abcd", "abcd"]), (vec![2, 0, 0], 0, vec![0]));
        assert_eq!(compare(&["Xbcd", "abcd", "abXd"]), (vec![1, 0, 1], 0, vec![0, 2]));
    }

    #[test]
    fn no_copy_is_blamed_without_a_majority() {
        assert_eq!(compare(&["aX", "ab"]), (vec![0, 0], 1, vec![1]));
        assert_eq!(compare(&["aX", "aY", "ab"]), (vec![0, 0, 0], 1, vec![1]));
        assert_eq!(compare(&["X", "X", "a", "a"]), (vec![0, 0, 0, 0], 1, vec![0]));
    }
}

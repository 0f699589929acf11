//! Short Raft logs, and the configurations of voters in them.

use cluster_core::lease::is_most;

/// A set of nodes: bit 0 is n1.
pub type Nodes = u8;

/// What an entry contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The first entry of a new leader.
    Elected,
    /// Revokes the lease epoch.
    Revoke,
    /// The joint configuration of change `n`: the voters before it, and those after it.
    Joint(u8),
    /// The final configuration of change `n`.
    Final(u8),
}

/// An entry in one byte, which is never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry(u8);

impl Entry {
    pub fn new(term: u8, kind: Kind) -> Self {
        let kind = match kind {
            Kind::Elected => 0,
            Kind::Revoke => 1,
            Kind::Joint(change) => 2 + 2 * change,
            Kind::Final(change) => 3 + 2 * change,
        };
        assert!((1..16).contains(&term) && kind < 16, "an entry fits a byte");
        Self(term << 4 | kind)
    }

    pub fn term(self) -> u8 {
        self.0 >> 4
    }

    pub fn kind(self) -> Kind {
        match self.0 & 15 {
            0 => Kind::Elected,
            1 => Kind::Revoke,
            joint if joint % 2 == 0 => Kind::Joint(joint / 2 - 1),
            last => Kind::Final(last / 2 - 1),
        }
    }
}

/// A configuration of voters: its entry and the entry's index. The index is 0 for the first configuration, which every
/// log begins with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Config {
    pub term: u8,
    pub index: u8,
    kind: u8,
}

impl Config {
    /// The number of configurations before it, if no change was given up.
    pub fn stage(self) -> u8 {
        self.kind.saturating_sub(1)
    }
}

/// Up to eight entries, the first one in the lowest byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Log(u64);

impl Log {
    pub fn len(self) -> u8 {
        u8::try_from((64 - self.0.leading_zeros()).div_ceil(8)).expect("at most eight")
    }

    /// Indices count from 1.
    pub fn get(self, index: u8) -> Option<Entry> {
        let byte = (self.0 >> (8 * (index - 1))) as u8;
        (byte != 0).then_some(Entry(byte))
    }

    pub fn push(&mut self, entry: Entry) {
        assert!(self.len() < 8, "a log has at most eight entries");
        self.0 |= u64::from(entry.0) << (8 * self.len());
    }

    /// The first `len` entries.
    pub fn first(self, len: u8) -> Self {
        Self(self.0 & 1u64.checked_shl(8 * u32::from(len)).map_or(u64::MAX, |end| end - 1))
    }

    /// The number of entries at the start that both logs have.
    pub fn common(self, other: Self) -> u8 {
        let same = (self.0 ^ other.0).trailing_zeros() / 8;
        u8::try_from(same).expect("at most eight").min(self.len()).min(other.len())
    }

    /// The term and the index of the last entry: the log with the greater one is more up to date.
    pub fn last(self) -> (u8, u8) {
        let len = self.len();
        (if len == 0 { 0 } else { self.get(len).map_or(0, Entry::term) }, len)
    }

    pub fn entries(self) -> impl DoubleEndedIterator<Item = (u8, Entry)> {
        (1..=self.len()).map(move |index| (index, self.get(index).expect("it is in the log")))
    }

    pub fn find(self, kind: Kind) -> Option<(u8, Entry)> {
        self.entries().find(|(_, entry)| entry.kind() == kind)
    }

    /// The configurations, newest first. The last one is that of the beginning.
    pub fn configs(self) -> impl Iterator<Item = Config> {
        let configs = self.entries().rev().filter_map(|(index, entry)| match entry.kind() {
            Kind::Joint(_) | Kind::Final(_) => Some(Config { term: entry.term(), index, kind: entry.0 & 15 }),
            Kind::Elected | Kind::Revoke => None,
        });
        configs.chain([Config::default()])
    }

    /// The newest configuration, committed or not.
    pub fn config(self) -> Config {
        self.configs().next().unwrap_or_default()
    }

    /// The entries up to the last one that matters to leases.
    pub fn without_tail(self) -> Self {
        let matters = self.entries().rev().find(|(_, entry)| entry.kind() != Kind::Elected);
        self.first(matters.map_or(0, |(index, _)| index))
    }

    pub fn bits(self) -> u64 {
        self.0
    }
}

/// The configurations that a scenario goes through, each as the set of its voters.
#[derive(Clone, Copy, Debug)]
pub struct Plan(pub &'static [&'static [u8]]);

impl Plan {
    /// The voters after this many changes.
    pub fn voters(self, changes: u8) -> Nodes {
        self.0[usize::from(changes)].iter().fold(0, |nodes, n| nodes | 1 << (n - 1))
    }

    /// All nodes that are voters at some time.
    pub fn nodes(self) -> Nodes {
        (0..=self.changes()).fold(0, |nodes, changes| nodes | self.voters(changes))
    }

    pub fn changes(self) -> u8 {
        u8::try_from(self.0.len() - 1).expect("few")
    }

    /// The stages of all configurations. See `Config::stage`.
    pub fn stages(self) -> impl Iterator<Item = u8> {
        0..=2 * self.changes()
    }

    /// The groups of the configuration at a stage: two while it is joint, otherwise twice the same one.
    pub fn groups_at(self, stage: u8) -> [Nodes; 2] {
        [self.voters(stage / 2), self.voters(stage.div_ceil(2))]
    }

    pub fn groups(self, config: Config) -> [Nodes; 2] {
        self.groups_at(config.stage())
    }
}

/// Whether these nodes are a majority of both groups.
pub fn is_majority(groups: [Nodes; 2], nodes: Nodes) -> bool {
    let count = |nodes: Nodes| nodes.count_ones() as usize;
    groups.iter().all(|group| is_most(count(group & nodes), count(*group)))
}

/// Whether these nodes are enough of both groups for a lease: no majority is without one of them.
pub fn is_enough(groups: [Nodes; 2], nodes: Nodes) -> bool {
    groups.iter().all(|group| !is_majority([*group; 2], !nodes))
}

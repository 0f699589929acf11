//! The workloads by name, with indexes of them. An index answers what would otherwise need a walk over all workloads:
//! an entry of the log, and an evaluation of the leader, must cost what has changed and not what the cluster has.
//!
//! The indexes are derived from the workloads. They aren't encoded, don't count in comparisons, and are built after
//! decoding. A workload that is changed becomes stale, and `update_index` updates the indexes for it. Until then the
//! queries here examine stale workloads themselves, so their results are always right.

use super::{
    spec::Kind,
    state::{InstanceState, Placement, Slot, Workload},
};
use crate::{ids::NodeId, ledger::shared::Shared};
use core::{borrow::Borrow, fmt, ops::Index as At};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_map},
    sync::Arc,
};

/// Changes that are remembered for `changed_since`. After more of them, all workloads count as changed.
const CHANGES_MAX: usize = 20_000;

/// A property by which workloads are found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A slot isn't settled: it may need a decision, or has a failure. See `Workload::is_settled`.
    Unsettled,
    /// It runs by a schedule.
    Scheduled,
    /// It has data that is backed up.
    Data,
    /// Its last change was taken back.
    RolledBack,
    /// A run of it didn't begin at its time.
    Overdue,
    /// It runs once on each node.
    Daemon,
    /// It has addresses.
    Addressed,
    /// Its replicas are the servers of a database.
    Database,
    /// It has `after`, `placement.with` or `placement.apart`.
    Related,
    /// A check with `on_failure = "alert"` fails.
    FailingCheck,
    /// A container of its Compose project has a problem.
    FailingService,
    /// It stays with the directory that its volume has given back.
    Directory,
    /// It hasn't accepted or proven the new value of a secret yet.
    Rotating,
    /// It has `rehearse.every`, or a rehearsal that is under way or has failed.
    Rehearsed,
}

impl Mark {
    const ALL: [Self; 14] = [
        Self::Unsettled,
        Self::Scheduled,
        Self::Data,
        Self::RolledBack,
        Self::Overdue,
        Self::Daemon,
        Self::Addressed,
        Self::Database,
        Self::Related,
        Self::FailingCheck,
        Self::FailingService,
        Self::Directory,
        Self::Rotating,
        Self::Rehearsed,
    ];

    fn is_of(self, workload: &Workload) -> bool {
        match self {
            Self::Unsettled => !workload.is_settled(),
            Self::Scheduled => workload.spec.schedule.is_some(),
            Self::Data => workload.spec.storage.has_snapshots(),
            Self::RolledBack => workload.rolled_back.is_some(),
            Self::Overdue => workload.overdue.is_some(),
            Self::Daemon => workload.spec.kind == Kind::Daemon,
            Self::Addressed => !workload.spec.addresses.is_empty(),
            Self::Database => workload.spec.storage.has_servers(),
            Self::Related => workload.spec.has_relations(),
            Self::FailingCheck => workload.failing_checks().next().is_some(),
            Self::FailingService => workload.failing_services().next().is_some(),
            Self::Directory => workload.directory.is_some(),
            Self::Rotating => workload.rotation.is_some(),
            Self::Rehearsed => {
                let known = workload.rehearsals.as_ref();
                workload.spec.rehearse_every_ms.is_some()
                    || known.is_some_and(|known| known.order.is_some() || !known.failures.is_empty())
            }
        }
    }
}

/// The sizes of one workload, or of all together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    pub slots: usize,
    /// Approximate size of the current specifications in a snapshot.
    pub spec_bytes: usize,
    /// The same of the earlier specifications that are kept.
    pub version_bytes: usize,
}

impl Sizes {
    fn of(workload: &Workload) -> Self {
        let earlier = workload.versions.iter().filter_map(|known| known.spec.as_ref());
        Self {
            slots: workload.slots.len(),
            spec_bytes: workload.spec.bytes(),
            version_bytes: earlier.map(|spec| spec.bytes()).sum(),
        }
    }

    fn replace(&mut self, old: Self, new: Self) {
        self.slots = self.slots + new.slots - old.slots;
        self.spec_bytes = self.spec_bytes + new.spec_bytes - old.spec_bytes;
        self.version_bytes = self.version_bytes + new.version_bytes - old.version_bytes;
    }
}

/// What the indexes hold about one workload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Entry {
    marks: [bool; Mark::ALL.len()],
    /// The nodes with a placement, each once.
    nodes: Vec<NodeId>,
    sizes: Sizes,
}

impl Entry {
    fn of(workload: &Workload) -> Self {
        let placements = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
        let mut nodes: Vec<NodeId> = placements.map(|placement| placement.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        Self { marks: Mark::ALL.map(|mark| mark.is_of(workload)), nodes, sizes: Sizes::of(workload) }
    }
}

type Names = BTreeSet<Arc<str>>;

/// The names of the workloads that changed lately, with the position at which each did.
#[derive(Clone, Debug, Default)]
struct Changes {
    /// Every change after this position is listed. `None` until the first position is known.
    complete_after: Option<u64>,
    names: VecDeque<(u64, Arc<str>)>,
}

#[derive(Clone, Debug, Default)]
struct Index {
    entries: BTreeMap<Arc<str>, Entry>,
    marked: [Names; Mark::ALL.len()],
    on_node: BTreeMap<NodeId, Names>,
    sizes: Sizes,
    changes: Changes,
}

impl Index {
    fn of(workloads: &BTreeMap<String, Shared<Workload>>) -> Self {
        let mut index = Self::default();
        for (name, workload) in workloads {
            index.set(name, Some(workload));
        }
        index
    }

    /// Sets what is known about a workload. Returns its name.
    fn set(&mut self, name: &str, workload: Option<&Workload>) -> Arc<str> {
        let (key, old) = match self.entries.remove_entry(name) {
            Some((key, old)) => (key, old),
            None => (Arc::from(name), Entry::default()),
        };
        let new = workload.map(Entry::of).unwrap_or_default();
        self.sizes.replace(old.sizes, new.sizes);
        for (names, (was, is)) in self.marked.iter_mut().zip(old.marks.into_iter().zip(new.marks)) {
            match (was, is) {
                (false, true) => _ = names.insert(key.clone()),
                (true, false) => _ = names.remove(name),
                _ => {}
            }
        }
        for node in old.nodes.iter().filter(|node| !new.nodes.contains(node)) {
            if let btree_map::Entry::Occupied(mut names) = self.on_node.entry(*node) {
                names.get_mut().remove(name);
                if names.get().is_empty() {
                    names.remove();
                }
            }
        }
        for node in new.nodes.iter().filter(|node| !old.nodes.contains(node)) {
            self.on_node.entry(*node).or_default().insert(key.clone());
        }
        if workload.is_some() {
            self.entries.insert(key.clone(), new);
        }
        key
    }
}

#[cfg(test)]
thread_local! {
    static READS: core::cell::Cell<usize> = const { core::cell::Cell::new(0) };
}

/// How many workloads this thread has read so far, for tests of what something costs.
#[cfg(test)]
pub(crate) fn reads_of_workloads() -> usize {
    READS.get()
}

/// Every reader gets a workload from here.
fn read(workload: &Shared<Workload>) -> &Workload {
    #[cfg(test)]
    READS.set(READS.get() + 1);
    workload
}

/// Reads like a `BTreeMap`.
#[derive(Clone, Default)]
pub struct Workloads {
    by_name: BTreeMap<String, Shared<Workload>>,
    index: Shared<Index>,
    /// Workloads that were changed or removed since the last `update_index`.
    stale: BTreeSet<String>,
}

impl Workloads {
    /// The workload, to change it.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Workload> {
        let workload = self.by_name.get_mut(name)?;
        if !self.stale.contains(name) {
            self.stale.insert(name.to_owned());
        }
        Some(workload)
    }

    pub fn get<Q: Ord + ?Sized>(&self, name: &Q) -> Option<&Workload>
    where
        String: Borrow<Q>,
    {
        self.by_name.get(name).map(read)
    }

    pub fn get_key_value(&self, name: &str) -> Option<(&String, &Workload)> {
        self.by_name.get_key_value(name).map(|(name, workload)| (name, read(workload)))
    }

    #[must_use]
    pub fn contains_key(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    #[must_use]
    pub fn iter(&self) -> Iter<'_> {
        self.into_iter()
    }

    pub fn keys(&self) -> btree_map::Keys<'_, String, Shared<Workload>> {
        self.by_name.keys()
    }

    pub fn values(&self) -> impl ExactSizeIterator<Item = &Workload> + DoubleEndedIterator + Clone {
        self.by_name.values().map(read)
    }

    /// All workloads, to change them. The indexes are then updated for all.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Workload> {
        self.stale.extend(self.by_name.keys().cloned());
        self.by_name.values_mut().map(|workload| &mut **workload)
    }

    pub fn insert(&mut self, name: String, workload: Workload) -> Option<Workload> {
        self.stale.insert(name.clone());
        self.by_name.insert(name, workload.into()).map(Shared::into_inner)
    }

    pub fn remove(&mut self, name: &str) -> Option<Workload> {
        self.stale.insert(name.to_owned());
        self.by_name.remove(name).map(Shared::into_inner)
    }

    /// Amends the selected workloads among those that were changed since the last `update_index`.
    pub(super) fn amend_changed(
        &mut self,
        select: impl Fn(&Workload) -> bool,
        amend: impl Fn(&mut Workload),
    ) {
        for name in &self.stale {
            if let Some(workload) = self.by_name.get_mut(name).filter(|workload| select(workload)) {
                amend(workload);
            }
        }
    }

    /// The workloads that were changed or removed since `update_index`.
    pub(in crate::ledger) fn changed_names(&self) -> impl Iterator<Item = &str> {
        self.stale.iter().map(String::as_str)
    }

    /// Updates the indexes for what changed. `at`: the index of the entry that changed it.
    pub fn update_index(&mut self, at: u64) {
        if self.stale.is_empty() && self.index.changes.complete_after.is_some() {
            return;
        }
        let index = &mut *self.index;
        index.changes.complete_after.get_or_insert(at.saturating_sub(1));
        for name in core::mem::take(&mut self.stale) {
            let key = index.set(&name, self.by_name.get(&name).map(|workload| &**workload));
            index.changes.names.push_back((at, key));
        }
        while index.changes.names.len() > CHANGES_MAX {
            let forgotten = index.changes.names.pop_front();
            index.changes.complete_after = index.changes.complete_after.max(forgotten.map(|(at, _)| at));
        }
    }

    /// The names of the workloads that were changed or removed by entries after `seen`. A name may come several times.
    /// `None` if they aren't known: then any may have changed.
    #[must_use]
    pub fn changed_since(&self, seen: u64) -> Option<impl Iterator<Item = &str>> {
        self.index.changes.complete_after.filter(|from| *from <= seen)?;
        let newest_first = self.index.changes.names.iter().rev().take_while(move |(at, _)| *at > seen);
        Some(newest_first.map(|(_, name)| &**name).chain(self.stale.iter().map(String::as_str)))
    }

    /// The workloads with this property, by name.
    pub fn marked(&self, mark: Mark) -> impl Iterator<Item = (&str, &Workload)> {
        let names = &self.index.marked[mark as usize];
        self.found(Some(names))
            .filter(move |(name, workload)| !self.stale.contains(*name) || mark.is_of(workload))
    }

    /// The placements on a node: workload, instance index, placement.
    pub fn placements_on(&self, node: NodeId) -> impl Iterator<Item = (&str, u32, &Placement)> {
        self.found(self.index.on_node.get(&node)).flat_map(move |(name, workload)| {
            let placed = workload.slots.iter().filter_map(|(i, slot)| Some((*i, slot.placement.as_ref()?)));
            placed.filter(move |(_, placement)| placement.node == node).map(move |(i, p)| (name, i, p))
        })
    }

    /// The workloads with these names, and the stale ones, by name.
    fn found<'a>(&'a self, names: Option<&'a Names>) -> impl Iterator<Item = (&'a str, &'a Workload)> {
        let mut listed = names.into_iter().flatten().map(|name| &**name).peekable();
        let mut stale = self.stale.iter().map(String::as_str).peekable();
        let names = core::iter::from_fn(move || match (listed.peek().copied(), stale.peek().copied()) {
            (Some(a), Some(b)) if a == b => {
                stale.next();
                listed.next()
            }
            (Some(a), Some(b)) if a > b => stale.next(),
            (None, _) => stale.next(),
            _ => listed.next(),
        });
        names.filter_map(|name| Some((name, self.get(name)?)))
    }

    /// The sizes of all workloads together.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        let mut sizes = self.index.sizes;
        for name in &self.stale {
            let now = self.get(name).map(Sizes::of).unwrap_or_default();
            sizes.replace(self.indexed_sizes(name), now);
        }
        sizes
    }

    /// The sizes of one workload; zero for one that isn't known.
    #[must_use]
    pub fn sizes_of(&self, name: &str) -> Sizes {
        match self.stale.contains(name) {
            true => self.get(name).map(Sizes::of).unwrap_or_default(),
            false => self.indexed_sizes(name),
        }
    }

    fn indexed_sizes(&self, name: &str) -> Sizes {
        self.index.entries.get(name).map_or_else(Sizes::default, |entry| entry.sizes)
    }

    /// Whether the indexes are what a new computation gives.
    #[cfg(test)]
    pub(crate) fn is_index_right(&self) -> bool {
        let Index { entries, marked, on_node, sizes, changes: _ } = Index::of(&self.by_name);
        let is_right = self.index.entries == entries && self.index.marked == marked;
        self.stale.is_empty() && is_right && self.index.on_node == on_node && self.index.sizes == sizes
    }
}

impl Workload {
    /// Whether no slot needs a decision as long as the nodes with its placements stay as they are, and none has a
    /// failure. Each instance that should run runs by the current specification.
    fn is_settled(&self) -> bool {
        self.update.is_none()
            && !self.deleted
            && self.slots.iter().all(|(index, slot)| self.is_slot_settled(*index, slot))
            && (self.stopped || self.indexes().all(|index| self.slots.contains_key(&index)))
    }

    fn is_slot_settled(&self, index: u32, slot: &Slot) -> bool {
        let is_settled = match &slot.placement {
            Some(placement) => {
                self.wants(index)
                    && placement.evicted.is_none()
                    && placement.state == InstanceState::Running
                    && !self.awaits_restart(placement)
                    && placement.reload.is_none()
                    && self.spec.deadline_ms.is_none()
                    && placement.server.as_ref().is_none_or(|server| !server.needs_restart)
                    && (self.spec.kind == Kind::Cron || !self.is_outdated(placement))
            }
            None => slot.idle || !self.wants(index),
        };
        let waits = slot.waits_for.is_some() || slot.moving.is_some() || slot.preparation.is_some();
        is_settled && !waits && slot.failure.is_none() && slot.lost.is_none()
    }
}

impl<Q: Ord + ?Sized> At<&Q> for Workloads
where
    String: Borrow<Q>,
{
    type Output = Workload;

    fn index(&self, name: &Q) -> &Workload {
        read(&self.by_name[name])
    }
}

impl From<BTreeMap<String, Shared<Workload>>> for Workloads {
    fn from(by_name: BTreeMap<String, Shared<Workload>>) -> Self {
        let index = Index::of(&by_name).into();
        Self { by_name, index, stale: BTreeSet::new() }
    }
}

/// The names and the workloads, by name.
#[derive(Clone, Debug)]
pub struct Iter<'a>(btree_map::Iter<'a, String, Shared<Workload>>);

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a String, &'a Workload);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|(name, workload)| (name, read(workload)))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl DoubleEndedIterator for Iter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.next_back().map(|(name, workload)| (name, read(workload)))
    }
}

impl ExactSizeIterator for Iter<'_> {}

impl<'a> IntoIterator for &'a Workloads {
    type Item = (&'a String, &'a Workload);
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        Iter(self.by_name.iter())
    }
}

impl PartialEq for Workloads {
    fn eq(&self, other: &Self) -> bool {
        self.by_name == other.by_name
    }
}

impl Eq for Workloads {}

impl fmt::Debug for Workloads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.by_name.fmt(f)
    }
}

impl Serialize for Workloads {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.by_name.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Workloads {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<String, Shared<Workload>>::deserialize(deserializer).map(Self::from)
    }
}

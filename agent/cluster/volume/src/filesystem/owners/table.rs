//! The users, or the groups, that own files in a volume. No number ever belongs to two of them.

use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

/// With this many users and groups, the record fits into one block.
const NAMED_MAX: usize = 20;
/// Neither distributions nor systemd assign these.
const SPARE_NUMBERS: RangeInclusive<u32> = 60_578..=61_183;
/// Followed by its original number, this is the name of an owner that had no recorded name when it had to make room.
const UNNAMED: char = '#';

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub name: String,
    /// More than one while the files are being changed.
    pub numbers: BTreeSet<u32>,
}

impl Owner {
    fn original_number(&self) -> Option<u32> {
        self.name.strip_prefix(UNNAMED)?.parse().ok()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table(pub Vec<Owner>);

/// The new numbers, by the position of their owners in the table.
pub type Changes = BTreeMap<usize, u32>;

impl Table {
    fn has(&self, number: u32) -> bool {
        self.0.iter().any(|owner| owner.numbers.contains(&number))
    }

    /// Records the names of these IDs. An ID that is already recorded isn't looked up again, because a host that lacks the
    /// recorded user may have given that ID to another one.
    pub fn learn(&mut self, numbers: &[u32], name_of: impl Fn(u32) -> Option<String>) {
        self.0.retain(|owner| {
            owner.original_number().is_none_or(|original| owner.numbers != [original].into())
        });
        let mut seen = BTreeSet::from([0]);
        for &number in numbers.iter().filter(|number| seen.insert(**number)) {
            let Some(name) = (!self.has(number)).then(|| name_of(number)).flatten() else { continue };
            if let Some(known) = self.0.iter_mut().find(|owner| owner.name == name) {
                known.numbers.insert(number);
            } else if self.0.len() < NAMED_MAX {
                self.0.push(Owner { name, numbers: [number].into() });
            }
        }
    }

    pub fn forget_others(&mut self, in_use: &[u32]) {
        self.0.iter_mut().for_each(|owner| owner.numbers.retain(|number| in_use.contains(number)));
        self.0.retain(|owner| !owner.numbers.is_empty());
    }

    /// This host's numbers for the owners whose files may have other ones.
    pub fn targets(&self, number_of: impl Fn(&str) -> Option<u32>) -> Changes {
        let owners = || self.0.iter().enumerate();
        let named = owners().filter(|(_, owner)| owner.original_number().is_none());
        let named = named.filter_map(|(at, owner)| Some((at, number_of(&owner.name)?)));
        let unnamed = owners().filter_map(|(at, owner)| Some((at, owner.original_number()?)));
        let mut taken = BTreeSet::from([0]);
        let wanted = named.chain(unnamed).filter(|(_, number)| taken.insert(*number));
        wanted.filter(|(at, number)| self.0[*at].numbers != [*number].into()).collect()
    }

    /// Spare numbers for the owners whose files have a number that another one is to get.
    pub fn make_room(&mut self, targets: &Changes, in_use: &BTreeSet<u32>) -> Changes {
        for &number in targets.values() {
            if in_use.contains(&number) && !self.has(number) {
                self.0.push(Owner { name: format!("{UNNAMED}{number}"), numbers: [number].into() });
            }
        }
        let is_in_the_way = |at: &usize| {
            targets.iter().any(|(other, number)| other != at && self.0[*at].numbers.contains(number))
        };
        let is_free = |number: &u32| {
            !in_use.contains(number) && !self.has(*number) && targets.values().all(|taken| taken != number)
        };
        (0..self.0.len()).filter(is_in_the_way).zip(SPARE_NUMBERS.filter(is_free)).collect()
    }

    /// Returns the new number for each old one.
    pub fn begin(&mut self, changes: &Changes) -> BTreeMap<u32, u32> {
        let mut replacements = BTreeMap::new();
        for (&at, &new) in changes {
            replacements.extend(self.0[at].numbers.iter().filter(|old| **old != new).map(|old| (*old, new)));
            self.0[at].numbers.insert(new);
        }
        replacements
    }

    pub fn finish(&mut self, changes: &Changes) {
        for (&at, &new) in changes {
            self.0[at].numbers = [new].into();
        }
    }
}

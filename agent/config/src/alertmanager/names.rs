//! Gives channels and schedules names that differ.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct Names {
    taken: BTreeSet<String>,
    /// For each wanted name, the lowest number that may still be free.
    numbers: BTreeMap<String, usize>,
}

impl Names {
    /// Takes the wanted name, or else the first free one of `NAME-2`, `NAME-3` and so on.
    pub fn take(&mut self, wanted: &str) -> String {
        let mut name = wanted.to_owned();
        while !self.taken.insert(name.clone()) {
            let number = self.numbers.entry(wanted.to_owned()).or_insert(2);
            name = format!("{wanted}-{number}");
            *number += 1;
        }
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_name_gets_the_first_free_number() {
        let mut names = Names::default();
        let taken = ["a", "a-3", "a", "a", "b", "a-2"].map(|wanted| names.take(wanted));
        assert_eq!(taken, ["a", "a-3", "a-2", "a-4", "b", "a-2-2"]);
    }
}

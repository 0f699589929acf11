//! Finds which of many texts a message contains, in any case.
//!
//! The fastest automaton, a DFA, takes 2.5 MB for the built-in rules. Most agents search few messages, so a compact
//! automaton is used until the amount of text justifies the DFA.

use aho_corasick::{AhoCorasick, AhoCorasickKind, BuildError};
use std::sync::{
    OnceLock,
    atomic::{AtomicUsize, Ordering},
};

const DFA_AFTER_BYTES: usize = 4 << 20;

pub struct Prefilter {
    texts: Vec<String>,
    compact: AhoCorasick,
    searched_bytes: AtomicUsize,
    fast: OnceLock<AhoCorasick>,
}

impl Prefilter {
    pub fn new(texts: Vec<String>) -> Result<Self, BuildError> {
        let compact = build(&texts, AhoCorasickKind::ContiguousNFA)?;
        Ok(Self { texts, compact, searched_bytes: AtomicUsize::new(0), fast: OnceLock::new() })
    }

    /// The index of the text at each occurrence. Occurrences may overlap.
    pub fn find_all(&self, message: &str) -> impl Iterator<Item = usize> {
        self.automaton_for(message).find_overlapping_iter(message).map(|found| found.pattern().as_usize())
    }

    fn automaton_for(&self, message: &str) -> &AhoCorasick {
        if self.fast.get().is_none()
            && self.searched_bytes.fetch_add(message.len(), Ordering::Relaxed) < DFA_AFTER_BYTES
        {
            return &self.compact;
        }
        self.fast.get_or_init(|| {
            build(&self.texts, AhoCorasickKind::DFA).unwrap_or_else(|_too_large| self.compact.clone())
        })
    }
}

fn build(texts: &[String], kind: AhoCorasickKind) -> Result<AhoCorasick, BuildError> {
    AhoCorasick::builder().ascii_case_insensitive(true).kind(Some(kind)).build(texts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dfa_is_built_late_and_finds_the_same() {
        let filter = Prefilter::new(["no space", "killed", "space left"].map(String::from).into()).unwrap();
        for has_dfa in [false, true] {
            assert_eq!(filter.find_all("No Space left").collect::<Vec<_>>(), [0, 2]);
            assert_eq!(filter.fast.get().is_some(), has_dfa);
            filter.searched_bytes.store(DFA_AFTER_BYTES, Ordering::Relaxed);
        }
    }
}

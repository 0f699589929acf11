//! Signs that other parts of the agent find, until the next measurement takes them.

use cluster_core::diagnosis::Sign;
use std::sync::{Arc, Mutex, PoisonError};

/// The most signs that wait; further ones are dropped.
const NOTES_MAX: usize = 64;

#[derive(Clone, Debug, Default)]
pub struct SignQueue(Arc<Mutex<Vec<Sign>>>);

impl SignQueue {
    pub fn add(&self, signs: Vec<Sign>) {
        let mut notes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let room = NOTES_MAX.saturating_sub(notes.len());
        notes.extend(signs.into_iter().take(room));
    }

    pub fn take(&self) -> Vec<Sign> {
        core::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

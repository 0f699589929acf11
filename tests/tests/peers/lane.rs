//! Limits how many tests of one kind run at the same time.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

/// For tests that mostly wait.
pub static LIGHT: Lane = Lane::with_places(3);
/// For tests whose programs keep a core busy, or that would fail beside such a program.
pub static HEAVY: Lane = Lane::with_places(1);

pub struct Lane {
    free_places: Mutex<usize>,
    freed: Condvar,
}

/// A place in a lane. Dropping it frees the place, also after a panic.
pub struct Place<'a>(&'a Lane);

impl Lane {
    const fn with_places(places: usize) -> Self {
        Self { free_places: Mutex::new(places), freed: Condvar::new() }
    }

    /// Waits for a free place.
    pub fn enter(&self) -> Place<'_> {
        let waited = self.freed.wait_while(self.free_places(), |free| *free == 0);
        *waited.unwrap_or_else(PoisonError::into_inner) -= 1;
        Place(self)
    }

    fn free_places(&self) -> MutexGuard<'_, usize> {
        self.free_places.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        *self.0.free_places() += 1;
        self.0.freed.notify_one();
    }
}

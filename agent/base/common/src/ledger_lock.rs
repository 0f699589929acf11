//! The lock under which the threads of an agent share the ledger.
//!
//! A waiting writer holds up new readers. A thread that locked the ledger a second time would therefore wait for the
//! writer, which waits for that thread, and the whole agent would hang. So a nested read uses the lock that its thread has.

use cluster_core::ledger::Ledger;
use std::{
    cell::Cell,
    ptr,
    sync::{RwLock, RwLockWriteGuard},
};

const NOT_POISONED: &str = "no writer of the ledger panics";

thread_local! {
    static READING: Cell<Option<Reading>> = const { Cell::new(None) };
}

/// A read that is in progress on this thread.
#[derive(Clone, Copy)]
struct Reading {
    lock: *const LedgerLock,
    ledger: *const Ledger,
}

/// Restores `READING` at the end of a read, also after a panic.
struct Restore(Option<Reading>);

impl Drop for Restore {
    fn drop(&mut self) {
        READING.set(self.0);
    }
}

#[derive(Debug)]
pub struct LedgerLock(RwLock<Ledger>);

impl LedgerLock {
    #[must_use]
    pub const fn new(ledger: Ledger) -> Self {
        Self(RwLock::new(ledger))
    }

    /// `reader` must not block. It may read the ledger again.
    pub fn read<R>(&self, reader: impl FnOnce(&Ledger) -> R) -> R {
        let guard;
        let ledger = match READING.get().filter(|outer| ptr::eq(outer.lock, self)) {
            // SAFETY: an outer call on this thread holds the lock, and restores `READING` before it releases the lock.
            Some(outer) => unsafe { &*outer.ledger },
            None => {
                guard = self.0.read().expect(NOT_POISONED);
                &*guard
            }
        };
        let _restore = Restore(READING.replace(Some(Reading { lock: self, ledger })));
        reader(ledger)
    }

    /// For long work, which would hold up the next entry and all other readers.
    pub fn copy(&self) -> Ledger {
        self.read(Ledger::clone)
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, Ledger> {
        self.0.write().expect(NOT_POISONED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{panic, sync::mpsc, thread, time::Duration};

    #[test]
    fn a_nested_read_does_not_wait_for_a_waiting_writer() {
        let (sender, results) = mpsc::channel();
        thread::spawn(move || {
            let lock = LedgerLock::new(Ledger::new());
            let index = || lock.read(|ledger| ledger.applied.index);
            let nested = thread::scope(|scope| {
                lock.read(|_| {
                    scope.spawn(|| lock.write().applied.index = 7);
                    while lock.0.try_read().is_ok() {
                        thread::yield_now();
                    }
                    index()
                })
            });
            sender.send([nested, index()]).unwrap();
        });
        assert_eq!(results.recv_timeout(Duration::from_secs(60)), Ok([0, 7]));
    }

    #[test]
    fn a_read_takes_the_lock_again_after_a_panic_and_for_another_ledger() {
        let (one, other) = (LedgerLock::new(Ledger::new()), LedgerLock::new(Ledger::new()));
        panic::catch_unwind(|| one.read(|_| panic!("a fault of the reader"))).unwrap_err();
        assert!(one.read(|_| one.0.try_write().is_err()));
        assert!(one.read(|_| other.read(|_| other.0.try_write().is_err())));
    }
}

//! Records when this voter last accepted a message of its leader.

use std::{
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    messages: Mutex<Messages>,
}

#[derive(Debug, Default)]
struct Messages {
    last: Option<Instant>,
    /// Messages that arrived until then no longer count, even if they are accepted later.
    forgotten_at: Option<Instant>,
}

impl LeaderContact {
    pub(crate) fn at(&self, at: Instant) {
        let mut messages = self.lock();
        if messages.forgotten_at.is_none_or(|forgotten| forgotten < at) {
            messages.last = messages.last.max(Some(at));
        }
    }

    /// Ends the leader's lease on this voter early.
    pub(crate) fn forget(&self) {
        *self.lock() = Messages { last: None, forgotten_at: Some(Instant::now()) };
    }

    pub(crate) fn ago(&self) -> Option<Duration> {
        self.lock().last.map(|at| at.elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, Messages> {
        self.messages.lock().expect("no holder of this lock panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_from_before_forget_no_longer_counts() {
        let (leader_contact, before) = (LeaderContact::default(), Instant::now());
        leader_contact.at(before);
        assert!(leader_contact.ago().is_some());
        leader_contact.forget();
        leader_contact.at(before);
        assert_eq!(leader_contact.ago(), None);
        leader_contact.at(Instant::now() + Duration::from_millis(1));
        assert!(leader_contact.ago().is_some());
    }
}

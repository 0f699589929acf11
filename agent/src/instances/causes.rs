//! What the last output of an instance means for what happens next: some causes make a restart useless.
//!
//! `cluster_core::diagnosis` decides. An instance that needs another workload starts again as soon as that serves.

use super::{Instances, Key};
use cluster_core::{
    diagnosis::advise,
    ids::{Generation, InstanceId},
    instance::{Advice, Cause, Event, Outcome},
    ledger::{self, LastWords, Ledger},
    time::Instant,
};

impl Instances {
    /// Completes the cause of the end that comes next, and tells the slot what that asks for.
    pub(super) fn advise(&mut self, now: Instant, key: &Key, outcome: &Outcome) {
        self.awaited.remove(key);
        if let Some(clue) = self.memory_clue(now, key, outcome) {
            self.last_words.clue = Some(clue);
        }
        let Some(wanted) = self.wanted.get(key) else { return };
        if !matches!(outcome, Outcome::Ran { cause: Cause::Exited, .. }) {
            return;
        }
        let signs = self.observed.borrow().signs.clone();
        let advice = advise(&wanted.spec, &self.last_words, &signs);
        if advice == Advice::Wait {
            let target = self.last_words.clue.as_ref().and_then(|clue| clue.target.clone());
            self.awaited.extend(target.map(|target| (key.clone(), target)));
        }
        self.step(now, key.clone(), Event::Advised(advice));
    }

    /// Starts the instances that waited for a workload that serves now.
    pub(super) fn wake_waiting(&mut self, now: Instant, ledger: &Ledger) {
        let serves = |(key, target): (&Key, &String)| {
            let needed = ledger.workload_at(target, &key.0)?;
            let workload = &ledger.workloads[needed];
            let mut placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
            placed
                .any(|placement| placement.serves_since(workload.spec_of(placement)).is_some())
                .then(|| key.clone())
        };
        let ready: Vec<Key> = self.awaited.iter().filter_map(serves).collect();
        for key in ready {
            self.awaited.remove(&key);
            self.step(now, key, Event::Ready);
        }
    }

    /// Reports the end of the output, if it has any. Comes before the report of the end.
    pub(super) fn report_last_words(&self, key: &Key, generation: Generation, instance: InstanceId) {
        if self.last_words != LastWords::default() {
            let words = ledger::Report::LastWords(Box::new(self.last_words.clone()));
            self.report(&key.0, key.1, generation, instance, words);
        }
    }
}

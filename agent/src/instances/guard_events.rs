//! Handles the starts and exits that guards report.

use super::Instances;
use cluster_core::{
    ids::InstanceId,
    instance::{Cause, Event, Outcome},
    ledger::LastWords,
    time::Instant,
};
use holdfast_guard::{client_files::ClientFiles, spec::GuardEvent};
use holdfast_workload::last_words;

impl Instances {
    pub fn guard(&mut self, now: Instant, event: GuardEvent) {
        match event {
            GuardEvent::Started { instance, pid, started_at, confinement } => {
                if !confinement.is_confined() {
                    self.unconfined.insert(instance);
                }
                self.running.insert(instance, started_at);
                self.pids.insert(instance, pid);
                // The server of a database waits for its orders.
                self.seen = self.seen.filter(|_| !self.is_database(instance));
                if let Some(key) = self.of_instance.get(&instance).cloned() {
                    self.step(now, key, Event::GuardStarted { instance, pid, started_at });
                }
            }
            GuardEvent::Ended { instance, mut outcome, confirmed, left, ended_at, mut last_lines } => {
                // A paused instance has done nothing since its pause began.
                self.ended_at = self.paused_since(now, instance).or(ended_at);

                if let Some(line) = last_lines.last_mut() {
                    ClientFiles::of(instance).restore_ids(line);
                }
                last_lines
                    .iter_mut()
                    .chain(outcome.reason_mut())
                    .for_each(|said| self.mask_secrets(instance, said));
                self.last_words = last_words::read(&last_lines, &outcome, &self.rules);
                let own_advice = self.advice_for_end(instance, &outcome);
                self.was_killed_at_stop = self.is_kill_at_stop(instance, &outcome);
                self.running.remove(&instance);
                self.serving.forget(instance);
                self.passed.remove(&instance);
                self.adopted.remove(&instance);
                self.pids.remove(&instance);
                if confirmed {
                    self.unreadable.remove(&instance);
                    self.unproven.remove(&instance);
                    self.unidentified_ended(instance);
                } else {
                    self.note_unproven(instance, left);
                }
                if let Some(key) = self.of_instance.get(&instance).cloned() {
                    if matches!(outcome, Outcome::Ran { cause: Cause::Deadline, .. }) {
                        self.cut_off.insert(key.clone());
                    }
                    match own_advice {
                        Some(advice) => self.step(now, key.clone(), Event::Advised(advice)),
                        None => self.advise(now, &key, &outcome),
                    }
                    self.step(now, key, Event::GuardEnded { instance, outcome, confirmed });
                } else if confirmed {
                    self.forget(instance);
                }
            }
        }
        (self.last_words, self.ended_at, self.was_killed_at_stop) = (LastWords::default(), None, false);
        self.update_care();
    }

    /// Remembers for people why an instance holds its slot although its guard has ended.
    fn note_unproven(&mut self, instance: InstanceId, left: String) {
        let left =
            if left.is_empty() { "nothing shows whether processes of it are left".to_owned() } else { left };
        let (name, index) = self.of_instance.get(&instance).cloned().unwrap_or_default();
        tracing::warn!(workload = name, index, %instance, left, "the end of an instance can't be proven");
        self.unproven.insert(instance, left);
    }
}

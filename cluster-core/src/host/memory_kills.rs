//! Reports the processes of running instances that the kernel has killed for lack of memory, and names such a kill as the
//! cause of a failure that follows.

use super::{Host, Key, Notice, Turn};
use crate::{
    ids::InstanceId,
    instance::{self, Exit, Outcome},
    ledger::{Cause, CheckSpec, Clue, Report, WorkloadSpec},
    text::catalogue::signs,
    time::Instant,
};
use core::time::Duration;

/// The least time between two reports about one instance. The second one has all kills since the first.
const REPORTS_APART: Duration = Duration::from_secs(30);
/// How long a kill explains a failure, beside the time that a check needs to notice it.
const EXPLAINS_FOR: Duration = Duration::from_secs(60);
/// How sure a kill makes the cause, in percent.
const CONFIDENCE: u8 = 96;

#[derive(Debug, Default)]
pub(super) struct Kills {
    seen: u32,
    seen_at: Option<Instant>,
    reported: u32,
    reported_at: Option<Instant>,
}

impl Kills {
    /// The number of kills to report now, if any.
    fn take_report(&mut self, now: Instant) -> Option<u32> {
        if self.seen == self.reported || self.reported_at.is_some_and(|at| now.since(at) < REPORTS_APART) {
            return None;
        }
        self.reported_at = Some(now);
        Some(self.seen - core::mem::replace(&mut self.reported, self.seen))
    }

    /// The cause of this exit, if the kernel has killed one of the instance's processes shortly before.
    pub fn clue(&self, now: Instant, key: &Key, spec: &WorkloadSpec, outcome: &Outcome) -> Option<Clue> {
        let fails_within_ms =
            |check: &CheckSpec| u64::from(check.failures) * check.interval_ms.max(check.timeout_ms);
        let noticed_within_ms = match outcome {
            Outcome::Ran { cause: instance::Cause::Exited, exit } if *exit != Exit::Code(0) => 0,
            // Last words are reported only if a failed check was the reason for the stop.
            Outcome::Ran { cause: instance::Cause::Stopped, .. } => {
                spec.checks.iter().map(fails_within_ms).max()?.saturating_add(spec.recovery.stop_timeout_ms)
            }
            _ => return None,
        };
        (now.since(self.seen_at?) < EXPLAINS_FOR + Duration::from_millis(noticed_within_ms)).then(|| Clue {
            cause: Cause::OutOfMemory,
            confidence: CONFIDENCE,
            summary: signs::INSTANCE_MEMORY_KILL.with(&[&format!("{}/{}", key.0, key.1)]),
            target: None,
        })
    }
}

impl Host {
    pub(super) fn note_memory_kills(&mut self, turn: &Turn<'_>, id: InstanceId, total: u32) {
        if let Some(instance) = self.instances.get_mut(&id).filter(|instance| total > instance.kills.seen) {
            instance.kills.seen = total;
            instance.kills.seen_at = Some(turn.now.raw);
        }
    }

    pub(super) fn report_memory_kills(&mut self, turn: &mut Turn<'_>) {
        let due = self
            .instances
            .iter_mut()
            .filter_map(|(id, instance)| Some((*id, instance.kills.take_report(turn.now.raw)?)));
        for (id, count) in due.collect::<Vec<_>>() {
            turn.note(self.key_of(id), id, Notice::MemoryKills(count));
            self.report_of(turn, id, Report::MemoryKills { count });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_that_follow_each_other_are_reported_together() {
        let mut kills = Kills::default();
        let mut report = |seen, ms| {
            kills.seen = seen;
            kills.take_report(Instant::from_millis(ms))
        };
        let reports =
            [report(0, 0), report(1, 1_000), report(2, 2_000), report(5, 31_000), report(5, 99_000)];
        assert_eq!(reports, [None, Some(1), None, Some(4), None]);
    }
}

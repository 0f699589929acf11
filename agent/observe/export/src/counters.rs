//! What was sent, waits and is lost, for metrics and `holdfast status`.

use cluster_core::{
    text::{
        Text,
        catalogue::{general, status},
    },
    time::WallTime,
};
use holdfast_common::size::size;
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::{sync::Notify, time::sleep};

/// For so long, a receiver that doesn't answer isn't worth a note: it may be restarting.
const TROUBLE_SHOWN_AFTER_MS: u64 = 10_000;
/// For so long after the latest loss, `holdfast status` shows it.
const LOSS_SHOWN_MS: u64 = 60 * 60 * 1_000;
/// The first loss is logged at once, those that soon follow together after this time.
const LOSSES_ADDED_FOR: Duration = Duration::from_secs(10);
/// After that, the log says at most so often that there are more.
const LOSSES_LOGGED_EVERY: Duration = Duration::from_secs(60);

/// Why records are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The receiver will never take them.
    Refused,
    /// They waited for so long that their place was needed for newer ones.
    Overwritten,
}

impl Reason {
    pub const ALL: [Self; 2] = [Self::Refused, Self::Overwritten];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Overwritten => "overwritten",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Numbers {
    pub sent: u64,
    pub lost: BTreeMap<Reason, u64>,
    /// Output that was overwritten before its lines were counted.
    pub lost_bytes: u64,
    /// Records, or bytes of output.
    pub waiting: u64,
    pub last_success: Option<WallTime>,
    /// Since when nothing can be sent, and why.
    pub trouble: Option<(WallTime, Text)>,
    /// The latest loss, and why.
    pub last_loss: Option<(WallTime, Text)>,
}

/// Numbers of one sender since the agent's start.
#[derive(Debug, Default)]
pub struct Counters {
    numbers: Mutex<Numbers>,
    /// Wakes `log_losses`.
    has_lost: Notify,
}

impl Counters {
    #[must_use]
    pub fn get(&self) -> Numbers {
        self.change(|numbers| numbers.clone())
    }

    pub fn change<R>(&self, f: impl FnOnce(&mut Numbers) -> R) -> R {
        f(&mut self.numbers.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// If nothing waits, there is no trouble either: another agent may send by now.
    pub fn set_waiting(&self, waiting: u64) {
        self.change(|numbers| {
            numbers.waiting = waiting;
            if waiting == 0 {
                numbers.trouble = None;
            }
        });
    }

    /// Counts lost records.
    pub fn add_loss(&self, now: WallTime, reason: Reason, records: u64, why: Text) {
        self.change(|numbers| {
            *numbers.lost.entry(reason).or_default() += records;
            numbers.last_loss = Some((now, why));
        });
        self.has_lost.notify_one();
    }

    /// The same for output whose lines weren't counted.
    pub fn add_lost_bytes(&self, now: WallTime, bytes: u64, why: Text) {
        self.change(|numbers| {
            numbers.lost_bytes += bytes;
            numbers.last_loss = Some((now, why));
        });
        self.has_lost.notify_one();
    }

    /// Logs losses for as long as the agent runs, without a line for each record. `export` is its name.
    pub async fn log_losses(&self, export: &str) {
        let mut logged = String::new();
        loop {
            self.has_lost.notified().await;
            for pause in [LOSSES_ADDED_FOR, LOSSES_LOGGED_EVERY] {
                if let Some((lost, why)) = self.unlogged_losses(&logged) {
                    tracing::warn!(
                        export,
                        lost_since_start = lost.as_str(),
                        why = why.as_str(),
                        "records are lost"
                    );
                    logged = lost.into();
                }
                sleep(pause).await;
            }
        }
    }

    /// What was lost, and the latest reason. `None` if that is what was logged last.
    fn unlogged_losses(&self, logged: &str) -> Option<(Text, Text)> {
        self.change(|numbers| {
            let (_, why) = numbers.last_loss.as_ref()?;
            Some((numbers.all_lost(), why.clone())).filter(|(lost, _)| lost != logged)
        })
    }
}

impl Numbers {
    /// Everything that was lost, such as `2 records and 3.0 MiB of output`.
    fn all_lost(&self) -> Text {
        let records = match self.lost.values().sum::<u64>() {
            0 => None,
            1 => Some(status::ONE_RECORD.text()),
            records => Some(status::RECORDS.with(&[&records])),
        };
        let output = (self.lost_bytes > 0).then(|| status::OUTPUT_BYTES.with(&[&size(self.lost_bytes)]));
        let lost: Vec<Text> = records.into_iter().chain(output).collect();
        general::AND.join(&lost)
    }

    /// Adds those of another sender of the same export.
    pub fn add(&mut self, other: Self) {
        self.sent += other.sent;
        for (reason, records) in other.lost {
            *self.lost.entry(reason).or_default() += records;
        }
        self.lost_bytes += other.lost_bytes;
        self.waiting += other.waiting;
        self.last_success = self.last_success.max(other.last_success);
        // The older trouble and the newer loss.
        self.trouble = [self.trouble.take(), other.trouble].into_iter().flatten().min();
        self.last_loss = [self.last_loss.take(), other.last_loss].into_iter().flatten().max();
    }

    /// Sentences for `holdfast status`. Of the export: its name, the node that sends, and the receiver.
    #[must_use]
    pub fn notes(&self, now: WallTime, (name, node): (&str, &str), target: &str) -> Vec<Text> {
        let mut notes = Vec::new();
        if let Some((since, why)) = &self.trouble
            && now.since_ms(*since) >= TROUBLE_SHOWN_AFTER_MS
        {
            let since = Text::duration(now.since_ms(*since));
            notes.push(status::EXPORT_FAILING.with(&[&name, &node, &target, &since, &why]));
        }
        if let Some((at, why)) = &self.last_loss
            && now.since_ms(*at) < LOSS_SHOWN_MS
        {
            let (lost, ago) = (self.all_lost(), Text::duration(now.since_ms(*at)));
            notes.push(status::EXPORT_LOSS.with(&[&name, &node, &lost, &ago, &why]));
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_ends_when_nothing_waits_any_more() {
        let counters = Counters::default();
        counters.change(|numbers| numbers.trouble = Some((WallTime(1), "it is closed".into())));
        counters.set_waiting(1);
        assert!(counters.get().trouble.is_some());
        counters.set_waiting(0);
        assert_eq!(counters.get().trouble, None);
    }

    #[test]
    fn the_log_says_how_many_records_were_lost_in_the_end() {
        let counters = Counters::default();
        let lose = || counters.add_loss(WallTime(1), Reason::Refused, 1, "too large".into());
        assert_eq!(counters.unlogged_losses(""), None);
        lose();
        assert_eq!(counters.unlogged_losses(""), Some(("1 record".into(), "too large".into())));
        (0..4).for_each(|_| lose());
        let all = counters.unlogged_losses("1 record");
        assert_eq!(all, Some(("5 records".into(), "too large".into())));
        assert_eq!(counters.unlogged_losses("5 records"), None);
    }

    #[test]
    fn notes_tell_of_both_senders_of_an_export() {
        let [cluster, output] = [Counters::default(), Counters::default()];
        cluster.change(|numbers| numbers.trouble = Some((WallTime(20_000), "it is closed".into())));
        output.change(|numbers| numbers.trouble = Some((WallTime(10_000), "it hangs".into())));
        output.add_lost_bytes(WallTime(30_000), 3 << 20, "it was overwritten".into());
        cluster.add_loss(WallTime(25_000), Reason::Refused, 2, "no".into());
        let mut both = cluster.get();
        both.add(output.get());
        assert_eq!(
            both.notes(WallTime(40_000), ("logs", "n1"), "a:1"),
            [
                "The export logs of n1 could send nothing to a:1 for 30 s: it hangs.",
                "The export logs of n1 has lost 2 records and 3.0 MiB of output since its agent's last start, the newest 10 s ago: it \
                 was overwritten."
            ]
        );
        assert_eq!(
            both.notes(WallTime(19_000), ("logs", "n1"), "a:1").len(),
            1,
            "a short trouble isn't worth a note"
        );
    }
}

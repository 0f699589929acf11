//! Turns scores into alarms, within a number of false alarms that the user accepts.

mod alarm;
mod bar;
#[cfg(test)]
mod tests;

use crate::Score;
use bar::Bar;
use std::collections::BTreeSet;

pub use alarm::{Alarm, AlarmChange, Member};

/// How many series one alarm names.
pub const MAX_MEMBERS: usize = 32;
/// How many alarms can last at the same time. While there are so many, no other starts.
pub const MAX_OPEN: usize = 16;
/// How many alarms that weren't needed are saved for worse times.
const MAX_SAVED: f64 = 3.0;
/// By how much rarer an anomaly has to be for each alarm that the budget lacks: 1 is ten times.
const RISE: f64 = 1.0;
/// The least score that counts.
const MIN_SCORE: f64 = 0.5;
/// Anomalies belong to one event if they begin within this time.
const EVENT_MS: i64 = 3_600_000;
/// What each further series adds to the rarity of an event, relative to the one before it in the order of rarity.
/// Series depend on each other, so they don't count in full.
const SUPPORT: f64 = 0.5;
/// An alarm ends when its series have been usual for so long.
const QUIET_MS: i64 = 1_800_000;
/// How many series are counted.
const MAX_SERIES: usize = 10_000;
/// How often a series may exceed the score of 0.5, before any was seen: once in 1,000 steps of 5 minutes.
const EVENTS_PER_DAY: f64 = 0.288;
const DAY_MS: f64 = 86_400_000.0;

/// How many false alarms are acceptable.
#[derive(Clone, Debug, PartialEq)]
pub struct BudgetSettings {
    /// The number of acceptable false alarms a day, for all `series` together.
    pub alarms_per_day: f64,
    /// How many series the cluster has. A `Budget` that sees only some of them takes its share.
    pub series: usize,
}

impl Default for BudgetSettings {
    /// One a week for the series that the `Budget` sees.
    fn default() -> BudgetSettings {
        BudgetSettings { alarms_per_day: 1.0 / 7.0, series: 0 }
    }
}

/// Decides which anomalies are alarms.
///
/// Anomalies that begin within an hour are one event. It is the rarer the more series take part. An event is an alarm
/// if it is rarer than what all series together show as often as the budget allows. If more alarms come nevertheless,
/// each has to be ten times rarer than the last, until time has paid for them. So the average rate stays within the
/// budget for any series, and something extreme still gets through.
#[derive(Clone, Debug)]
pub struct Budget<Id> {
    settings: BudgetSettings,
    /// The series seen so far, to know their share of the budget.
    series: BTreeSet<Id>,
    bar: Bar,
    /// How many alarms are left. Negative if there were too many.
    left: f64,
    last_ms: Option<i64>,
    /// The series of the current event, until it is an alarm.
    event: Vec<Member<Id>>,
    open: Vec<Alarm<Id>>,
}

impl<Id: Ord + Clone> Budget<Id> {
    #[must_use]
    pub fn new(settings: BudgetSettings) -> Budget<Id> {
        Budget {
            settings,
            series: BTreeSet::new(),
            bar: Bar::new(),
            left: 1.0,
            last_ms: None,
            event: Vec::new(),
            open: Vec::new(),
        }
    }

    /// Takes the score of one series. Scores of all series come in the order of their times, more or less.
    ///
    /// Returns one change at a time. If there are more, they follow with the next scores.
    pub fn observe(&mut self, series: &Id, at_ms: i64, score: &Score) -> Option<AlarmChange<Id>> {
        if self.series.len() < MAX_SERIES && !self.series.contains(series) {
            self.series.insert(series.clone());
        }
        self.refill(at_ms);
        let change = match score.kind {
            Some(kind) => {
                let member = Member {
                    series: series.clone(),
                    from_ms: at_ms,
                    score: score.score,
                    kind,
                    last_ms: at_ms,
                };
                self.unusual(at_ms, member)
            }
            None => None,
        };
        change.or_else(|| self.end(at_ms))
    }

    /// The score that an anomaly needs now to start an alarm.
    #[must_use]
    pub fn threshold(&self) -> f64 {
        Score::of_rarity(self.bar())
    }

    /// The acceptable alarms a day for the series seen here.
    fn per_day(&self) -> f64 {
        let all = self.settings.series.max(self.series.len()).max(1);
        self.settings.alarms_per_day * self.series.len().max(1) as f64 / all as f64
    }

    fn refill(&mut self, at_ms: i64) {
        let last = *self.last_ms.get_or_insert(at_ms);
        if at_ms > last {
            self.left = (self.left + (at_ms - last) as f64 / DAY_MS * self.per_day()).min(MAX_SAVED);
            self.last_ms = Some(at_ms);
        }
    }

    fn bar(&self) -> f64 {
        self.bar.height(self.per_day(), EVENTS_PER_DAY * self.series.len().max(1) as f64)
            + RISE * (1.0 - self.left).max(0.0)
    }

    fn unusual(&mut self, at_ms: i64, new: Member<Id>) -> Option<AlarmChange<Id>> {
        for alarm in &mut self.open {
            if let Some(known) = alarm.members.iter_mut().find(|member| member.series == new.series) {
                known.last_ms = at_ms;
                if new.score > known.score {
                    (known.score, known.kind) = (new.score, new.kind);
                }
                return None;
            }
        }
        if new.score < MIN_SCORE {
            return None;
        }
        let is_recent = |members: &[Member<Id>]| {
            members.first().is_some_and(|first| at_ms.saturating_sub(first.from_ms) < EVENT_MS)
        };
        if let Some(alarm) = self.open.iter_mut().find(|alarm| is_recent(&alarm.members)) {
            if alarm.members.len() == MAX_MEMBERS {
                return None;
            }
            alarm.members.push(new);
            alarm.score = Score::of_rarity(rarity(&alarm.members));
            return Some(AlarmChange::Joined(alarm.clone()));
        }
        let begins = !is_recent(&self.event);
        if begins {
            self.event.clear();
        }
        match self.event.iter().position(|member| member.series == new.series) {
            Some(place) if new.score > self.event[place].score => {
                self.event[place] = Member { from_ms: self.event[place].from_ms, ..new };
            }
            None if self.event.len() < MAX_MEMBERS => self.event.push(new),
            _ => return None,
        }
        let rarity = rarity(&self.event);
        let bar = self.bar();
        self.bar.learn(at_ms, rarity, begins);
        if rarity < bar || self.open.len() == MAX_OPEN {
            return None;
        }
        self.left -= 1.0;
        let members = std::mem::take(&mut self.event);
        let alarm =
            Alarm { from_ms: members[0].from_ms, to_ms: None, score: Score::of_rarity(rarity), members };
        self.open.push(alarm.clone());
        Some(AlarmChange::Started(alarm))
    }

    /// Ends an alarm whose series are all usual again.
    fn end(&mut self, at_ms: i64) -> Option<AlarmChange<Id>> {
        let lasts = |member: &Member<Id>| at_ms.saturating_sub(member.last_ms) < QUIET_MS;
        let place = self.open.iter().position(|alarm| !alarm.members.iter().any(lasts))?;
        let mut alarm = self.open.swap_remove(place);
        alarm.to_ms = alarm.members.iter().map(|member| member.last_ms).max();
        Some(AlarmChange::Ended(alarm))
    }
}

/// How rare an event is: as rare as its rarest series, and somewhat rarer for each other one.
fn rarity<Id>(members: &[Member<Id>]) -> f64 {
    let least = Score::rarity(MIN_SCORE);
    let mut above: Vec<f64> = members.iter().map(|member| Score::rarity(member.score) - least).collect();
    above.sort_by(|a, b| b.total_cmp(a));
    least + above.iter().rev().fold(0.0, |sum, above| above + SUPPORT * sum)
}

//! Notices what is unusual in the output of a program, as it is written.
//!
//! A template is new if the program hasn't written it before. A program that writes new ones all the time gives no
//! such notices.
//! A burst is judged by the busiest minutes of the same template, so that a job that writes much each hour or day is
//! usual. The benchmark `templates` prints how many notices public logs give.

use std::collections::{HashMap, HashSet};

use serde::Serialize;

use crate::{
    Level, Line,
    miner::{Limits, Miner, OTHER, TemplateId},
    multiline, secrets,
};

const MINUTE: i64 = 60_000;
/// The end of the year 9999.
const MAX_TIME: i64 = 253_402_300_799_999;
const HOUR: f64 = 60.0;

/// What a [`Watcher`] reports, and when.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// For how long a program is only learned, in milliseconds.
    pub warm_up_ms: i64,
    /// How many events in a minute can be a burst.
    pub min_burst: u32,
    /// How many times as many events as in its busiest minutes are a burst.
    pub burst_factor: f64,
    /// Templates that are kept.
    pub templates: usize,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings { warm_up_ms: 60 * MINUTE, min_burst: 20, burst_factor: 4.0, templates: 2048 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A template that the program didn't write before.
    New,
    /// Far more events of one template than usual.
    Burst,
    /// Far more errors than usual, of all templates.
    Errors,
}

/// Something unusual.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Notice {
    pub at_ms: i64,
    pub kind: Kind,
    /// The template, without secrets. Of [`Kind::Errors`], the one of the last error.
    pub template: String,
    pub level: Option<Level>,
    /// How many events the current minute has so far.
    pub count: u32,
    /// How many events an average minute has.
    pub usual: f64,
}

/// Events a minute, and what is usual.
#[derive(Clone, Debug, Default)]
struct Rate {
    /// The current minute, since the epoch.
    minute: i64,
    count: u32,
    /// Average of past minutes. Halves in half a day.
    usual: f64,
    /// The busiest past minutes. Halves in two days.
    peak: f64,
    /// Whether the current burst has been reported.
    reported: bool,
}

impl Rate {
    fn new(minute: i64) -> Rate {
        Rate { minute, ..Rate::default() }
    }

    /// Counts one event.
    fn add(&mut self, minute: i64) {
        if minute > self.minute {
            let idle = (minute - self.minute - 1) as f64;
            let count = f64::from(self.count);
            self.usual += (count - self.usual) * (1.0 - 0.5_f64.powf(1.0 / (12.0 * HOUR)));
            self.usual *= 0.5_f64.powf(idle / (12.0 * HOUR));
            self.peak = self.peak.max(count) * 0.5_f64.powf((idle + 1.0) / (48.0 * HOUR));
            // Quiet for a while: the next burst is another one.
            self.reported &= idle < 10.0 && count * 2.0 > self.peak;
            self.minute = minute;
            self.count = 0;
        }
        self.count = self.count.saturating_add(1);
    }

    /// Whether a burst begins with the last event.
    fn bursts(&mut self, settings: &Settings) -> bool {
        let begins = !self.reported
            && self.count >= settings.min_burst
            && f64::from(self.count) > self.peak * settings.burst_factor;
        self.reported |= begins;
        begins
    }

    /// Adds what was usual for another template that turned out to be the same.
    fn absorb(&mut self, other: &Rate) {
        self.usual += other.usual;
        self.peak += other.peak;
        self.count = self.count.saturating_add(if other.minute == self.minute { other.count } else { 0 });
        self.reported |= other.reported;
    }
}

/// Follows the events of one program.
pub struct Watcher {
    settings: Settings,
    miner: Miner,
    rates: HashMap<TemplateId, Rate>,
    errors: Rate,
    newest: TemplateId,
    /// `Miner::joins` when the rates were last joined.
    joins: u64,
    started_ms: Option<i64>,
    /// How many new templates came lately. Halves in an hour.
    novelty: f64,
    novelty_at: i64,
}

impl Default for Watcher {
    fn default() -> Watcher {
        Watcher::new(Settings::default())
    }
}

impl Watcher {
    pub fn new(settings: Settings) -> Watcher {
        let limits = Limits {
            templates: settings.templates,
            shapes: settings.templates * 8,
            old_ids: settings.templates,
        };
        Watcher {
            settings,
            miner: Miner::new(limits),
            rates: HashMap::new(),
            errors: Rate::default(),
            newest: OTHER,
            joins: 0,
            started_ms: None,
            novelty: 0.0,
            novelty_at: 0,
        }
    }

    /// Adds an event, with its header and continuation lines, at the time when it was read.
    pub fn add(&mut self, now_ms: i64, event: &str) -> Option<Notice> {
        let line = Line::parse(event.lines().next().unwrap_or_default());
        let now_ms = now_ms.clamp(0, MAX_TIME);
        let minute = now_ms / MINUTE;
        let started = *self.started_ms.get_or_insert(now_ms);
        let warm = now_ms - started >= self.settings.warm_up_ms;
        let exception = || event.lines().skip(1).find(|line| multiline::ends_trace(line));
        let message = match multiline::announces_trace(&line.message) {
            true => exception().unwrap_or(&line.message),
            false => &line.message,
        };
        let id = self.miner.add_at(message, Some(now_ms), line.level);
        let is_new = id > self.newest;
        self.newest = self.newest.max(id);
        if self.joins != self.miner.joins {
            self.join_rates();
        }
        let rate = self.rates.entry(id).or_insert_with(|| Rate::new(minute));
        rate.add(minute);
        let (bursts, count, usual) = (rate.bursts(&self.settings), rate.count, rate.usual);
        let is_error = line.level >= Some(Level::Error);
        let mut errors = false;
        if is_error {
            self.errors.add(minute);
            errors = self.errors.bursts(&self.settings);
        }
        let surprising = is_new && self.is_surprising(minute, is_error);
        let (kind, count, usual) = match () {
            () if !warm || id == OTHER => return None,
            () if surprising => (Kind::New, count, usual),
            () if bursts => (Kind::Burst, count, usual),
            () if errors => (Kind::Errors, self.errors.count, self.errors.usual),
            () => return None,
        };
        let template = self
            .miner
            .get(id)
            .map(|template| secrets::mask(&template.text()).into_owned())
            .unwrap_or_default();
        Some(Notice { at_ms: now_ms, kind, template, level: line.level, count, usual })
    }

    /// Joins the rates of templates that the miner joined. So there are never more rates than templates.
    fn join_rates(&mut self) {
        self.joins = self.miner.joins;
        let mut gone: Vec<_> =
            self.rates.keys().copied().filter(|&id| self.miner.current(id) != id).collect();
        gone.sort_unstable();
        for id in gone {
            let Some(rate) = self.rates.remove(&id) else { continue };
            let current = self.miner.current(id);
            self.rates.entry(current).or_insert_with(|| Rate::new(rate.minute)).absorb(&rate);
        }
        let live: HashSet<_> = self.miner.templates().map(|template| template.id).collect();
        self.rates.retain(|id, _| live.contains(id));
    }

    /// Whether a new template is worth a notice. It isn't for a program that writes new ones all the time.
    fn is_surprising(&mut self, minute: i64, is_error: bool) -> bool {
        self.novelty *= 0.5_f64.powf((minute - self.novelty_at).max(0) as f64 / HOUR);
        self.novelty_at = self.novelty_at.max(minute);
        let surprising = self.novelty < if is_error { 10.0 } else { 3.0 };
        self.novelty += 1.0;
        surprising
    }
}

#[cfg(test)]
#[path = "watch_tests.rs"]
mod tests;

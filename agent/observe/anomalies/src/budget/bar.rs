//! How rare an anomaly has to be for an alarm.

/// The rarity from which on events are counted: that of the least score that counts.
const BASE: f64 = 3.0;
/// How many events the assumptions are worth that hold before any was seen.
const PRIOR_EVENTS: f64 = 3.0;
/// In this time, events lose 63 % of their weight.
const MEMORY_DAYS: f64 = 60.0;
const DAY_MS: f64 = 86_400_000.0;

/// Learns how often events of which rarity occur, from all series together.
///
/// If the rarities of the single series were exact, ten times fewer events would exceed each next level. Real series
/// surprise more often. So both the number of events and how quickly they get rarer are measured.
#[derive(Clone, Debug)]
pub(super) struct Bar {
    days: f64,
    events: f64,
    /// By how much the events exceeded `BASE`, all together.
    excess: f64,
    /// The highest rarity of the current event.
    event: f64,
    last_ms: Option<i64>,
}

impl Bar {
    pub(super) fn new() -> Bar {
        Bar { days: 0.0, events: 0.0, excess: 0.0, event: BASE, last_ms: None }
    }

    /// The rarity that events exceed `per_day` times a day. `expected` is how often they should exceed `BASE`.
    pub(super) fn height(&self, per_day: f64, expected: f64) -> f64 {
        let events = self.events + PRIOR_EVENTS;
        let rate = events / (self.days + PRIOR_EVENTS / expected);
        let decline = events / (self.excess + PRIOR_EVENTS / std::f64::consts::LN_10);
        BASE + ((rate / per_day).ln() / decline).max(0.0)
    }

    /// Takes the rarity of the current event, which may have grown, or that of a new one.
    pub(super) fn learn(&mut self, at_ms: i64, rarity: f64, is_new: bool) {
        let last = self.last_ms.unwrap_or(at_ms);
        if at_ms > last {
            let days = (at_ms - last) as f64 / DAY_MS;
            let keep = (-days / MEMORY_DAYS).exp();
            self.days = self.days * keep + days;
            self.events *= keep;
            self.excess *= keep;
        }
        self.last_ms = Some(last.max(at_ms));
        if is_new {
            self.event = BASE;
            self.events += 1.0;
        }
        // An event that grows raises the bar that it has to pass. It does so by much while few others are known: a
        // young budget is careful.
        self.excess += (rarity - self.event).max(0.0);
        self.event = self.event.max(rarity);
    }
}

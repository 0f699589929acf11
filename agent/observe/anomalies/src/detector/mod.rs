//! Scores the values of one series as they come.
//!
//! Values are gathered into steps of 5 minutes, unless they come less often. The last step, the last 20 and the last
//! 240 are each compared with the usual level and with the same time on the days of the last week. Only what is unlike
//! all of these deviates. How much the last 48 steps vary is compared with the past, too. How rare a deviation is
//! follows from the largest ones of the same series so far.

mod history;
mod rarity;
mod recent;
mod score;
mod steps;
#[cfg(test)]
mod tests;

use history::History;
use rarity::Rarity;
use recent::Recent;
use steps::{Step, Steps};

pub use score::{Kind, Score};

/// What one series takes at most, in bytes.
pub const MAX_SERIES_BYTES: usize = 16 * 1024;

/// The lengths of the compared windows, in steps.
const SHORT: usize = 20;
const LONG: usize = 240;
const WINDOWS: [usize; 3] = [1, SHORT, LONG];
/// For each of the three windows, how precisely its times are kept, and how much earlier or later the same thing may
/// happen on another day. In steps.
const PRECISION: [(i64, i64); 3] = [(1, 4), (3, 3), (12, 36)];
/// A sudden change is one from the median of so many steps.
const SUDDEN: usize = 20;
/// An anomaly is named after a later property only if that one is so many times rarer.
const MUCH_RARER: f64 = 1.25;
/// The mean of so many steps tells whether an anomaly lasts.
const NOW: usize = 4;
/// A line is flat if it is for so many steps.
const CALM: usize = 48;
/// Scores are 0 until so many steps are known, and a day.
const WARM_UP: u32 = 200;
const DAY_MS: i64 = 86_400_000;
/// For so many steps an anomaly is known. In this time, only one that is rarer by the margin is news.
const NEWS_STEPS: u32 = 200;
const NEWS_MARGIN: f64 = 0.5;
/// How many known anomalies are kept. Each is rarer than the one before by the margin.
const MAX_NEWS: usize = 32;

/// The settings of a detector. The defaults serve all series.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {}

/// Scores the values of one series.
#[derive(Clone, Debug)]
pub struct Detector {
    steps: Steps,
    past: Option<Box<Past>>,
    /// The score of the last step. All values of a step share it.
    last: Score,
}

/// What is known of a series.
#[derive(Clone, Debug)]
struct Past {
    /// The first value. All others are kept relative to it, because they have 24 bits.
    origin: f64,
    since_ms: i64,
    last_ms: i64,
    step_ms: i64,
    steps: u32,
    recent: Recent,
    /// For each of the three windows.
    histories: [History; 3],
    /// One for each property that is compared.
    rarities: [Rarity; 6],
    /// The known anomalies: their step and how rare they are.
    news: Vec<(u32, f64)>,
}

/// One property of the last steps: what it is, and what was nearest to it in the past.
struct Property {
    kind: Kind,
    /// Of how many steps the value is the mean.
    steps: usize,
    value: f64,
    expected: f64,
}

impl Detector {
    #[must_use]
    pub fn new(_settings: Settings) -> Detector {
        Detector { steps: Steps::new(), past: None, last: Score::UNKNOWN }
    }

    /// Scores a value by the ones before it, then learns it.
    ///
    /// Values that aren't finite are ignored, and so are those from before the last one. Values that come more often
    /// than every 5 minutes get the score of the last whole 5 minutes.
    pub fn observe(&mut self, at_ms: i64, value: f64) -> Score {
        if !value.is_finite() {
            return self.last;
        }
        match self.steps.push(at_ms, value) {
            Step::Pending => {}
            Step::Restart => *self = Detector::new(Settings::default()),
            Step::Done { at_ms, value } => {
                let length = self.steps.length_ms().unwrap_or(0);
                let past = self.past.get_or_insert_with(|| Box::new(Past::new(at_ms, value, length)));
                self.last = past.step(at_ms, value);
            }
        }
        self.last
    }

    /// The memory that this series takes, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Detector>() + self.past.as_ref().map_or(0, |past| past.bytes())
    }
}

impl Past {
    fn new(at_ms: i64, origin: f64, step_ms: i64) -> Past {
        Past {
            origin,
            since_ms: at_ms,
            last_ms: at_ms,
            step_ms,
            steps: 0,
            recent: Recent::new(),
            histories: PRECISION.map(|(slot, tolerance)| History::new(slot * step_ms, tolerance * step_ms)),
            rarities: std::array::from_fn(|_| Rarity::new()),
            news: Vec::with_capacity(MAX_NEWS),
        }
    }

    fn step(&mut self, at_ms: i64, value: f64) -> Score {
        let value = (value - self.origin).clamp(f64::from(f32::MIN), f64::from(f32::MAX)) as f32;
        let sudden = self.recent.median(SUDDEN);
        self.recent.push(value, self.missing(at_ms));
        self.last_ms = at_ms;
        self.steps = self.steps.saturating_add(1);
        let means = [Some(f64::from(value)), self.recent.mean_in_time(SHORT), self.recent.mean_in_time(LONG)];
        let properties = self.properties(at_ms, means, sudden);
        for (history, mean) in self.histories.iter_mut().zip(means) {
            mean.into_iter().for_each(|mean| history.learn(at_ms, mean));
        }
        let (mut rarest, mut named, mut score) = (0.0f64, 0.0, None);
        for (property, rarity) in properties.into_iter().zip(&mut self.rarities) {
            let Some(property) = property else { continue };
            let size = (property.value - property.expected).abs();
            let rate = rarity.rate(size);
            // The first properties are the simplest to explain.
            if rate > MUCH_RARER * named || score.is_none() {
                (named, score) = (rate, Some((property, rarity.usual())));
            }
            rarest = rarest.max(rate);
            rarity.learn(size);
        }
        let known = self.steps > WARM_UP && at_ms - self.since_ms > DAY_MS;
        let Some((property, usual)) = score.filter(|_| known) else { return Score::UNKNOWN };
        let news = self.news(rarest);
        let is_flat = property.kind == Kind::FlatLine;
        let lasts = rarest > 0.0 && (is_flat || self.is_off(at_ms));
        let kind = (news > 0.0 || lasts).then_some(property.kind);
        // The deviation of a flat line is a spread. What people know are its values.
        let (property, usual) = if is_flat {
            (Property { value: f64::from(value), expected: self.recent.level(), ..property }, None)
        } else {
            (property, usual)
        };
        let expected = property.expected + self.origin;
        Score {
            score: news,
            kind,
            value: Some(property.value + self.origin),
            expected: Some(expected),
            usual_range: usual.map(|usual| (expected - usual, expected + usual)),
            after_ms: Some(
                at_ms.saturating_sub(self.recent.length(property.steps).saturating_mul(self.step_ms)),
            ),
        }
    }

    /// How many steps are missing since the last one. The interval may grow to twice the first one, so a pause has to be
    /// longer than that.
    fn missing(&self, at_ms: i64) -> u8 {
        let steps = (at_ms - self.last_ms + self.step_ms / 2) / self.step_ms.max(1);
        if steps > 2 { u8::try_from(steps - 1).unwrap_or(u8::MAX) } else { 0 }
    }

    /// Compares the means of the three windows with the past.
    fn properties(&self, at_ms: i64, means: [Option<f64>; 3], sudden: f64) -> [Option<Property>; 6] {
        let level = self.recent.level();
        let compare = |window: usize, usual: f64, kind: Kind| {
            let value = means[window]?;
            let other_day = self.histories[window].nearest(at_ms, value);
            let nearer = other_day.filter(|other_day| (value - other_day).abs() < (value - usual).abs());
            Some(Property { kind, steps: WINDOWS[window], value, expected: nearer.unwrap_or(usual) })
        };
        let other_day = means[1].and_then(|value| {
            let expected = self.histories[1].nearest(at_ms, value)?;
            Some(Property { kind: Kind::ChangedRhythm, steps: SHORT, value, expected })
        });
        let rises = means[0].is_some_and(|value| value > sudden);
        [
            compare(0, sudden, if rises { Kind::Spike } else { Kind::Drop }),
            means[1].map(|value| Property { kind: Kind::LevelShift, steps: SHORT, value, expected: level }),
            compare(1, level, Kind::ChangedRhythm),
            compare(2, level, Kind::ChangedRhythm),
            // Unlike the other days, even if the value itself is a usual one: what should happen now, doesn't.
            other_day,
            self.recent.calm(CALM).map(|value| Property {
                kind: Kind::FlatLine,
                steps: CALM,
                value,
                expected: 0.0,
            }),
        ]
    }

    /// Whether an anomaly lasts: the windows still contain it when the series is already back.
    fn is_off(&self, at_ms: i64) -> bool {
        let Some(now) = self.recent.mean(NOW) else { return false };
        let distance = (now - self.recent.level()).abs();
        let other_day =
            self.histories[0].nearest(at_ms, now).map_or(distance, |other_day| (now - other_day).abs());
        self.rarities[2].usual().is_some_and(|usual| distance.min(other_day) > usual)
    }

    /// The score of an anomaly: 0 if it is known already.
    fn news(&mut self, rarity: f64) -> f64 {
        self.news.retain(|(step, _)| step + NEWS_STEPS >= self.steps);
        let known = self.news.iter().map(|(_, rarity)| *rarity).fold(0.0, f64::max);
        if rarity < known + NEWS_MARGIN || self.news.len() == MAX_NEWS {
            return 0.0;
        }
        self.news.push((self.steps, rarity));
        Score::of_rarity(rarity)
    }

    fn bytes(&self) -> usize {
        size_of::<Past>()
            + self.recent.bytes()
            + self.histories.iter().map(History::bytes).sum::<usize>()
            + self.news.capacity() * size_of::<(u32, f64)>()
    }
}

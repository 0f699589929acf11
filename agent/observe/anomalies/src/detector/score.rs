//! What the detector says about a value.

use serde::Serialize;

/// The rarity that scores 0.5: one in 1,000 steps.
const HALF: f64 = 3.0;
/// Rarer than this is all the same.
const MAX_RARITY: f64 = 15.0;

/// How a value differs from what was expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// One value, or a few, far above the values before.
    Spike,
    /// One value, or a few, far below the values before.
    Drop,
    /// The values have moved to another level and stay there.
    LevelShift,
    /// The values differ from those of the same time on the days before.
    ChangedRhythm,
    /// The values have stopped varying.
    FlatLine,
}

/// The detector's answer to one value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Score {
    /// How surprising the value is, from 0 to 1. 0.5 is worth a look. Only news scores: while an anomaly lasts, its
    /// later values score 0 unless they are more extreme than those before.
    pub score: f64,
    /// The most unusual property of the value. `None` if all are usual.
    pub kind: Option<Kind>,
    /// What was compared: the value, or the mean of some time for anomalies that last. `None` while the detector knows
    /// too little.
    pub value: Option<f64>,
    /// The value expected from the past. `None` while the detector knows too little.
    pub expected: Option<f64>,
    /// The range that the series leaves only now and then. `None` while the detector knows too little.
    pub usual_range: Option<(f64, f64)>,
    /// The values after this time were compared. `None` while the detector knows too little.
    pub after_ms: Option<i64>,
}

impl Score {
    /// The answer while there is nothing to judge a value by.
    pub(crate) const UNKNOWN: Score =
        Score { score: 0.0, kind: None, value: None, expected: None, usual_range: None, after_ms: None };

    /// The score of what happens once in 10^`rarity` steps. No rarity reaches 1.
    pub(crate) fn of_rarity(rarity: f64) -> f64 {
        1.0 - (-rarity.clamp(0.0, MAX_RARITY) / HALF).exp2()
    }

    /// The inverse of [`Score::of_rarity`].
    pub(crate) fn rarity(score: f64) -> f64 {
        -HALF * (1.0 - score).log2()
    }

    /// Whether the series is outside of its usual behaviour, also after the first value that was news.
    #[must_use]
    pub fn is_unusual(&self) -> bool {
        self.kind.is_some()
    }
}

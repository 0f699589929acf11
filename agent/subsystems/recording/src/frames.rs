//! The frames of one node. Their number, and what one frame can have, are limited.

use cluster_core::{diagnosis::Sign, metrics::Unit, time::WallTime};
use holdfast_peer::recording::{Frame, LogCount, Value};
use std::collections::{BTreeMap, VecDeque};

/// The least interval of frames without signs.
const FRAME_EVERY_MS: u64 = 5_000;
/// All values are repeated after this time, for peers that begin in between.
const FULL_EVERY_MS: u64 = 60_000;
/// How long frames are kept, counted back from the newest one.
const KEPT_MS: u64 = 15 * 60 * 1_000;
/// The most frames of a node; the oldest are dropped.
const FRAMES_MAX: usize = 400;
/// The most values, signs and log counts of a frame; the rest is dropped.
const VALUES_MAX: usize = 64;
const SIGNS_MAX: usize = 16;
const LOGS_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct Frames {
    frames: VecDeque<Frame>,
    /// The values as the frames show them.
    shown: BTreeMap<(cluster_core::metrics::Metric, String), f32>,
    full_at: Option<WallTime>,
}

/// Whether a value changed by more than it usually varies.
fn is_news(unit: Unit, before: f32, now: f32) -> bool {
    let step: f32 = match unit {
        Unit::Percent => 3.0,
        Unit::Flag | Unit::Recent => 0.5,
        _ => 1.0,
    };
    (now - before).abs() >= step.max(before.abs() * 0.2)
}

/// Drops the rest and its memory: a message can have a million empty values.
fn limit<T>(list: &mut Vec<T>, most: usize) {
    list.truncate(most);
    list.shrink_to_fit();
}

impl Frames {
    pub fn record(&mut self, at: WallTime, values: Vec<Value>, signs: Vec<Sign>, logs: Vec<LogCount>) {
        let age = self.frames.back().map(|last| at.since_ms(last.at));
        if age.is_some_and(|age| age < FRAME_EVERY_MS) && signs.is_empty() {
            return;
        }
        let full = self.full_at.is_none_or(|last| at.since_ms(last) >= FULL_EVERY_MS);
        let shown = &self.shown;
        let is_shown = |value: &Value| {
            let before = shown.get(&(value.metric, value.of.clone()));
            full || before.is_none_or(|before| is_news(value.metric.unit(), *before, value.value))
        };
        let values: Vec<Value> = values.into_iter().filter(is_shown).collect();
        if full {
            self.full_at = Some(at);
            self.shown.clear();
        }
        self.shown.extend(values.iter().map(|value| ((value.metric, value.of.clone()), value.value)));
        let sequence = self.frames.back().map_or(1, |last| last.sequence + 1);
        self.keep(Frame { sequence, at, full, values, signs, logs });
    }

    /// Adds a frame, unless it is known already. A node that starts again begins with 1 again.
    pub fn keep(&mut self, mut frame: Frame) {
        let is_old = |last: &Frame| frame.sequence <= last.sequence && frame.at <= last.at;
        if self.frames.back().is_some_and(is_old) {
            return;
        }
        limit(&mut frame.values, VALUES_MAX);
        limit(&mut frame.signs, SIGNS_MAX);
        limit(&mut frame.logs, LOGS_MAX);
        let oldest = frame.at.0.saturating_sub(KEPT_MS);
        self.frames.push_back(frame);
        while self.frames.len() > FRAMES_MAX || self.frames.front().is_some_and(|first| first.at.0 < oldest) {
            self.frames.pop_front();
        }
    }

    /// Where a new peer begins: at the newest frame with all values, at least a minute back if there is one.
    pub fn begin_for_new_peer(&self) -> u64 {
        let newest = self.frames.back().map_or(0, |last| last.at.0);
        let mut full = self.frames.iter().rev().filter(|frame| frame.full);
        let back = |frame: &&Frame| newest.saturating_sub(frame.at.0) >= FULL_EVERY_MS / 2;
        full.clone().find(back).or_else(|| full.next_back()).map_or(0, |frame| frame.sequence)
    }

    pub fn starting_at(&self, sequence: u64, most: usize) -> Vec<Frame> {
        self.frames.iter().filter(|frame| frame.sequence >= sequence).take(most).cloned().collect()
    }

    pub fn all(&self) -> Vec<Frame> {
        self.frames.iter().cloned().collect()
    }

    pub fn through(&self) -> Option<WallTime> {
        self.frames.back().map(|frame| frame.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_dropped_of_a_frame_takes_no_memory() {
        let log = LogCount { source: String::new(), template: String::new(), count: 1 };
        let mut frames = Frames::default();
        frames.keep(Frame { sequence: 1, logs: vec![log; 100_000], ..Frame::default() });
        let kept = &frames.frames[0].logs;
        assert!(kept.len() == LOGS_MAX && kept.capacity() < 2 * LOGS_MAX, "{}", kept.capacity());
    }
}

//! Ranks the possible causes of one failure.

use crate::{
    ledger::{Cause, Diagnosis},
    text::{Text, catalogue::causes},
    time::WallTime,
};
use std::collections::BTreeMap;

/// Below this confidence no cause is named.
const NAMED_FROM: u8 = 50;
/// What a second, independent sign of the same cause adds, in percent.
const CONFIRMED: u8 = 5;
/// No verdict is more certain than this.
const MOST: u8 = 98;
/// Of two causes that are about as likely, the one that began first probably led to the other.
const ABOUT_AS_LIKELY: u8 = 10;

#[derive(Clone, Debug)]
pub struct Candidate {
    pub cause: Cause,
    /// In percent.
    pub confidence: u8,
    /// When it began.
    pub since: WallTime,
    /// As `Diagnosis::summary`.
    pub summary: Text,
}

#[derive(Debug, Default)]
pub struct Candidates(Vec<Candidate>);

impl Candidates {
    pub fn add(&mut self, cause: Cause, confidence: u8, since: WallTime, summary: Text) {
        self.0.push(Candidate { cause, confidence, since, summary });
    }

    /// The likeliest cause, and the others with their confidence. `None` if no cause is likely enough.
    pub fn rank(self) -> (Option<Candidate>, Vec<(Cause, u8)>) {
        let mut by_cause: BTreeMap<Cause, Candidate> = BTreeMap::new();
        for candidate in self.0 {
            let Some(known) = by_cause.get_mut(&candidate.cause) else {
                by_cause.insert(candidate.cause, candidate);
                continue;
            };
            let (least, since) =
                (known.confidence.min(candidate.confidence), known.since.min(candidate.since));
            if candidate.confidence > known.confidence {
                *known = candidate;
            }
            known.since = since;
            if least >= NAMED_FROM {
                known.confidence = known.confidence.saturating_add(CONFIRMED).min(MOST);
            }
        }
        let mut ranked: Vec<Candidate> = by_cause.into_values().collect();
        ranked.sort_by_key(|candidate| (core::cmp::Reverse(candidate.confidence), candidate.since));
        let Some(most) = ranked.first().map(|first| first.confidence) else { return (None, Vec::new()) };
        let near = ranked.iter().take_while(|candidate| candidate.confidence + ABOUT_AS_LIKELY >= most);
        let first = near.enumerate().min_by_key(|(i, candidate)| (candidate.since, *i)).map_or(0, |(i, _)| i);
        let best = ranked.remove(first);
        let others = |ranked: Vec<Candidate>| ranked.into_iter().map(|c| (c.cause, c.confidence)).collect();
        if best.confidence >= NAMED_FROM {
            return (Some(best), others(ranked));
        }
        ranked.insert(0, best);
        (None, others(ranked))
    }
}

impl Diagnosis {
    /// What is said if the evidence names no cause.
    #[must_use]
    pub fn unknown() -> Self {
        Self {
            cause: Cause::Unknown,
            confidence: 0,
            summary: causes::UNKNOWN.text(),
            recommended: Text::default(),
            normal: Text::default(),
            story: Vec::new(),
            others: Vec::new(),
        }
    }
}

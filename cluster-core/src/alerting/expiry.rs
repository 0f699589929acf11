//! Expiry: ends posted alerts that weren't extended in time.
//!
//! Not here: what a post contains, and when an extension is worth an entry (the agent that receives the post).

use crate::{
    ledger::{Body, Ledger},
    limits::{SENTENCE_BYTES, clip},
    text::catalogue::ends::EXPIRED,
    time::{Instant, WallTime},
};
use core::time::Duration;

/// A new leader waits this long before it ends alerts, since nothing could be extended while there was no leader.
/// Systems that post once a minute have posted again by then.
pub const EXPIRY_GRACE: Duration = Duration::from_secs(90);
/// Posts that extend an alert by no more than this aren't written. So each alert lasts this much longer.
pub const EXTENSION_WORTH_MS: u64 = 1_000;

#[derive(Debug)]
pub struct Expiry {
    from: Instant,
}

impl Expiry {
    /// `now` is when this node became the leader.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self { from: now + EXPIRY_GRACE }
    }

    /// The key of each expired alert, and the entry that ends it.
    #[must_use]
    pub fn step(&self, now: Instant, wall: WallTime, ledger: &Ledger) -> Vec<(String, Body)> {
        if now < self.from {
            return Vec::new();
        }
        let over = ledger.posted().filter(|(_, until)| until.0.saturating_add(EXTENSION_WORTH_MS) <= wall.0);
        over.map(|(alert, _)| {
            let dedup_key = alert.dedup_key.clone();
            let what = clip(&alert.summary, SENTENCE_BYTES - EXPIRED.with(&[&""]).len());
            let summary = EXPIRED.with(&[&what]);
            (dedup_key.clone(), Body::AlertEnded { dedup_key, summary })
        })
        .collect()
    }
}

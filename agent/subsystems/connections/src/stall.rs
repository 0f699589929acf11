//! Keeps a host that was frozen from resetting its connections too early.
//!
//! Its kernel has accepted requests meanwhile, and another host may have taken the address. After a short freeze the
//! address returns within a second, and the service can still answer these requests.

use std::time::Duration;
use tokio::time::Instant;

/// A longer time between two turns means that this process didn't run.
const STALL_FROM: Duration = Duration::from_millis(1_500);
const ADDRESS_RETURNS_WITHIN: Duration = Duration::from_millis(1_500);

#[derive(Debug, Default)]
pub(crate) struct StallWatch {
    last_turn: Option<Instant>,
}

impl StallWatch {
    /// How long the turn that is due now must wait. `is_regular`: the previous turn had addresses to watch, so this one
    /// was due soon after it.
    pub(crate) fn delay(&mut self, now: Instant, is_regular: bool) -> Duration {
        let has_stalled = is_regular && self.last_turn.is_some_and(|at| now.duration_since(at) > STALL_FROM);
        let delay = if has_stalled { ADDRESS_RETURNS_WITHIN } else { Duration::ZERO };
        self.last_turn = Some(now + delay);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_turn_after_a_stall_waits() {
        let (start, mut watch) = (Instant::now(), StallWatch::default());
        for (due_ms, is_regular, delay_ms) in
            [(0, false, 0), (60_000, false, 0), (60_500, true, 0), (63_500, true, 1_500), (65_500, true, 0)]
        {
            let delay = watch.delay(start + Duration::from_millis(due_ms), is_regular);
            assert_eq!(delay.as_millis(), delay_ms, "at {due_ms} ms");
        }
    }
}

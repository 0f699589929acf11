//! Watchdog: sends regular signs of life to an external monitor, which alerts people when they stop. A sign is sent
//! only while some channel works, so that a failure of alerting stops the signs. The ledger doesn't record them: after
//! a lost sign comes the next.
//!
//! Not here: confirming the leadership, and the request (the agent).

use crate::{
    alerting::Effect,
    ledger::{ChannelState, Ledger},
    limits::WATCHDOG_LEAST_MS,
    time::Instant,
};
use core::time::Duration;

#[derive(Debug, Default)]
pub struct Watchdog {
    /// When this leader sent the last sign.
    last: Option<Instant>,
}

impl Watchdog {
    pub fn step(&mut self, now: Instant, ledger: &Ledger, effects: &mut Vec<Effect>) {
        let Some(watchdog) = &ledger.alerting.watchdog else { return };
        let every = Duration::from_millis(watchdog.every_ms.max(WATCHDOG_LEAST_MS));
        if self.last.is_some_and(|last| now.since(last) < every) || !can_deliver(ledger) {
            return;
        }
        self.last = Some(now);
        effects.push(Effect::PingWatchdog(watchdog.clone()));
    }
}

/// Whether some channel works.
fn can_deliver(ledger: &Ledger) -> bool {
    let fails = |channel: &String| ledger.paces.get(channel).is_some_and(ChannelState::is_failing);
    ledger.alerting.channels.keys().any(|channel| !fails(channel))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ledger::{Channel, SecretRef},
        limits::CHANNEL_FAILURES_MAX,
    };

    fn watchdog_config(every_ms: u64) -> crate::ledger::Watchdog {
        crate::ledger::Watchdog { url: SecretRef::Env("PING".to_owned()), every_ms, proxy: None }
    }

    fn ledger_with_channels() -> Ledger {
        let mut ledger = Ledger::default();
        for name in ["chat", "mail"] {
            ledger.alerting.channels.insert(name.to_owned(), Channel::new("console", 5_000));
        }
        ledger.alerting.watchdog = Some(watchdog_config(60_000));
        ledger
    }

    fn fails(ledger: &mut Ledger, channel: &str, failed_in_a_row: u32) {
        ledger.paces.insert(channel.to_owned(), ChannelState { failed_in_a_row, ..ChannelState::default() });
    }

    /// The times at which a sign is sent, in seconds. `steps`: the times at which the state machine is stepped.
    fn signs(watchdog: &mut Watchdog, ledger: &Ledger, steps: core::ops::Range<u64>) -> Vec<u64> {
        let sends = |second: &u64| {
            let mut effects = Vec::new();
            watchdog.step(Instant::from_millis(second * 1_000), ledger, &mut effects);
            let configured = ledger.alerting.watchdog.as_ref();
            let expected = |e: &Effect| matches!(e, Effect::PingWatchdog(to) if Some(to) == configured);
            assert!(effects.iter().all(expected));
            !effects.is_empty()
        };
        steps.filter(sends).collect()
    }

    #[test]
    fn signs_are_regular_and_a_new_leader_sends_one_at_once() {
        let ledger = ledger_with_channels();
        assert_eq!(signs(&mut Watchdog::default(), &ledger, 7..200), [7, 67, 127, 187]);
        assert!(signs(&mut Watchdog::default(), &Ledger::default(), 7..200).is_empty());
    }

    #[test]
    fn an_interval_below_the_minimum_is_raised() {
        let mut ledger = ledger_with_channels();
        ledger.alerting.watchdog = Some(watchdog_config(10_000));
        assert_eq!(signs(&mut Watchdog::default(), &ledger, 0..50), [0, 15, 30, 45]);
    }

    #[test]
    fn no_signs_are_sent_while_every_channel_fails() {
        let (mut ledger, mut watchdog) = (ledger_with_channels(), Watchdog::default());
        fails(&mut ledger, "chat", CHANNEL_FAILURES_MAX);
        assert_eq!(signs(&mut watchdog, &ledger, 0..70), [0, 60], "mail works");
        fails(&mut ledger, "mail", CHANNEL_FAILURES_MAX);
        assert!(signs(&mut watchdog, &ledger, 70..500).is_empty());
        fails(&mut ledger, "mail", CHANNEL_FAILURES_MAX - 1);
        assert_eq!(signs(&mut watchdog, &ledger, 500..510), [500]);
        ledger.alerting.channels.clear();
        assert!(signs(&mut watchdog, &ledger, 510..700).is_empty(), "there is no channel");
    }
}

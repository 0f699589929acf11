//! Delivery state: what one channel knows of an alert. It is read from the ledger alone, so that every leader gets the
//! same result.

use crate::{
    ledger::{Alert, Notification, NotificationState, Phase},
    time::WallTime,
};

/// If all attempts at a notification failed, it is tried again after this long.
pub const FAILED_AGAIN_MS: u64 = 10 * 60 * 1_000;
/// An end that couldn't be delivered for this long is given up.
const END_GIVEN_UP_MS: u64 = 24 * 60 * 60 * 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// The alert fires, and the channel wasn't told.
    Unsent,
    /// A message that the alert fires is queued, for the first time or as a repetition.
    Sending,
    /// The alert fires, and the channel was told.
    Delivered,
    /// The alert fires, and all attempts to tell the channel failed.
    Missed,
    /// The alert ended. The channel was told that it fired, but not yet that it ended.
    EndDue,
    /// A message that the alert ended is queued.
    SendingEnd,
    /// There is nothing to send. An alert that ended before the channel was told is never sent there.
    Done,
}

impl DeliveryState {
    /// Whether the channel was told that the alert fires, or is about to be, and no message about its end is queued
    /// yet.
    #[must_use]
    pub const fn is_alive(self) -> bool {
        matches!(self, Self::Sending | Self::Delivered | Self::EndDue)
    }
}

#[must_use]
pub fn delivery_state(alert: &Alert, channel: &str, wall: WallTime) -> DeliveryState {
    let Some(firing) = alert.told(channel, Phase::Firing) else {
        return if alert.ends_at.is_none() { DeliveryState::Unsent } else { DeliveryState::Done };
    };
    match (firing.state, alert.ends_at) {
        (NotificationState::Pending, _) => DeliveryState::Sending,
        (_, None) if firing.may_be_delivered() => DeliveryState::Delivered,
        (_, None) => DeliveryState::Missed,
        (_, Some(_)) if !firing.may_be_delivered() || alert.is_continued(channel) => DeliveryState::Done,
        (_, Some(ends_at)) => match alert.told(channel, Phase::Resolved) {
            None => DeliveryState::EndDue,
            Some(end) if end.state == NotificationState::Pending => DeliveryState::SendingEnd,
            Some(end) if is_to_retry(end, ends_at, wall) => DeliveryState::EndDue,
            Some(_) => DeliveryState::Done,
        },
    }
}

/// Whether all attempts to report this end failed, and it is time to try again.
fn is_to_retry(end: &Notification, ends_at: WallTime, wall: WallTime) -> bool {
    let failed_at =
        end.settled_at.filter(|_| end.state == NotificationState::Failed && !end.may_be_delivered());
    failed_at.is_some_and(|at| wall.since_ms(at) >= FAILED_AGAIN_MS)
        && wall.since_ms(ends_at) < END_GIVEN_UP_MS
}

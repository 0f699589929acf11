//! Withdraws queued notifications that are outdated because their alert has changed, so that the last message that a
//! channel gets about an alert tells its true state.
//!
//! - An alert ends before a channel was notified that it fires: the firing notification is withdrawn. Nobody is called
//!   for an alert that is over.
//! - An alert fires again before a channel was notified of its end: for that channel it is the same alert, which
//!   continues. The new alert takes over the firing notification of the earlier one, and the earlier end isn't sent.
//!
//! A message isn't changed during an attempt. Its notifications are checked again when the result of the attempt is
//! known. In force from feature level 2 on. Queueing and results are in messages.rs.

use super::state::{Alert, Notification, NotificationState};
use crate::{
    ledger::{Ledger, Phase},
    text::{Text, catalogue::records},
    time::WallTime,
};
use std::collections::BTreeSet;

impl Ledger {
    /// Withdraws the queued firing notifications of alert `id` if it has ended. Called when it ends, and after each
    /// attempt to send them.
    pub(super) fn withdraw_waiting_firing(&mut self, now: WallTime, id: u64) {
        let Some(alert) = self.alerts.get(&id).filter(|alert| alert.ends_at.is_some()) else { return };
        for (channel, message) in pending_notifications(alert, Phase::Firing) {
            self.withdraw(now, (id, Phase::Firing), &channel, message, &records::RESOLVED_BEFORE_SENT.text());
        }
    }

    /// Makes the alert that fires with this key continue earlier ones: withdraws their queued resolved notifications,
    /// and takes over their firing ones. Called when the alert begins, and after each attempt to send a message about
    /// an earlier one.
    pub(super) fn continue_earlier_alert(&mut self, now: WallTime, dedup_key: &str) {
        let Some(id) = self.unended_alert(dedup_key) else { return };
        let earlier: Vec<u64> = self
            .alerts
            .range(..id)
            .filter(|(_, alert)| alert.dedup_key == dedup_key)
            .map(|(id, _)| *id)
            .collect();
        for earlier in earlier.into_iter().rev() {
            for (channel, message) in pending_notifications(&self.alerts[&earlier], Phase::Resolved) {
                self.withdraw(
                    now,
                    (earlier, Phase::Resolved),
                    &channel,
                    message,
                    &records::FIRED_AGAIN.text(),
                );
            }
            self.take_over(id, earlier);
        }
    }

    /// Checks these notifications again after an attempt to send them, because their alerts may have changed meanwhile.
    pub(super) fn recheck_notifications(&mut self, now: WallTime, told: &[(u64, Phase)]) {
        let mut keys = BTreeSet::new();
        for (id, _) in told {
            self.withdraw_waiting_firing(now, *id);
            keys.extend(self.alerts.get(id).map(|alert| alert.dedup_key.clone()));
        }
        let firing = self.alerts.values().filter(|alert| alert.ends_at.is_none());
        let again: Vec<String> =
            firing.filter(|alert| keys.contains(&alert.dedup_key)).map(|a| a.dedup_key.clone()).collect();
        for dedup_key in again {
            self.continue_earlier_alert(now, &dedup_key);
        }
    }

    /// Moves the firing notifications of `earlier` to alert `id`, for channels that weren't notified yet that `earlier`
    /// ended. Nothing is moved if alert `id` is more severe, so that channels are notified of it.
    fn take_over(&mut self, id: u64, earlier: u64) {
        let (before, now) = (&self.alerts[&earlier], &self.alerts[&id]);
        if now.severity > before.severity {
            return;
        }
        let known = |n: &&Notification| {
            n.phase == Phase::Firing
                && n.is_settled()
                && n.told_at.is_some()
                && !before.end_is_settled(&n.channel)
                && now.told(&n.channel, Phase::Firing).is_none()
        };
        let known: Vec<Notification> = before.notifications.iter().filter(known).cloned().collect();
        for mut told in known {
            let channel = told.channel.clone();
            let alert = self.alerts.get_mut(&earlier).expect("it was read above");
            alert.end_elsewhere(&channel);
            if told.incident == 0 {
                told.incident = earlier;
            }
            let alert = self.alerts.get_mut(&id).expect("it was read above");
            // The interval for repetitions begins now, so that the alert isn't repeated at once.
            told.settled_at = told.settled_at.max(Some(alert.starts_at));
            *alert.notification_or_new(&channel, Phase::Firing) = told;
        }
        self.continue_uncertain(id, earlier);
    }

    /// Nobody knows whether some channels were notified that `earlier` fires. Once they were notified of alert `id`, that
    /// one continues `earlier` there.
    fn continue_uncertain(&mut self, id: u64, earlier: u64) {
        let (before, now) = (&self.alerts[&earlier], &self.alerts[&id]);
        let continues = |n: &&Notification| {
            n.phase == Phase::Firing
                && n.is_settled()
                && n.may_be_delivered()
                && !before.end_is_settled(&n.channel)
                && now.told(&n.channel, Phase::Firing).is_some_and(|told| told.told_at.is_some())
        };
        let channels: Vec<String> =
            before.notifications.iter().filter(continues).map(|n| n.channel.clone()).collect();
        let alert = self.alerts.get_mut(&earlier).expect("it was read above");
        for channel in channels {
            alert.end_elsewhere(&channel);
        }
    }

    /// Removes one notification from a queued message, unless an attempt at the message is under way. If some
    /// recipients have accepted the message, the notification counts as sent, and the others don't get it any more.
    fn withdraw(&mut self, now: WallTime, told: (u64, Phase), channel: &str, message_id: u64, reason: &Text) {
        let Some(message) = self.messages.get_mut(&message_id).filter(|message| message.intent.is_none())
        else {
            return;
        };
        message.told.retain(|other| *other != told);
        let (uncertain, delivered) = (message.uncertain, message.is_partly_delivered());
        if message.told.is_empty() {
            self.messages.remove(&message_id);
        }
        let (id, phase) = told;
        let Some(alert) = self.alerts.get_mut(&id) else { return };
        if phase == Phase::Resolved && !uncertain {
            alert.notifications.retain(|n| n.channel != channel || n.phase != phase);
            return;
        }
        let shown = alert.notification_or_new(channel, phase);
        shown.uncertain |= uncertain;
        if delivered {
            (shown.sent_at, shown.settled_at) = (Some(now), Some(now));
            shown.told_at = shown.told_at.or(Some(now));
        } else {
            reason.clone_into(&mut shown.reason);
        }
        // A notification that may have been delivered counts as sent, so that the resolved one follows.
        let may_be_delivered = shown.told_at.is_some() || shown.uncertain;
        shown.state = if may_be_delivered { NotificationState::Sent } else { NotificationState::Suppressed };
    }
}

impl Alert {
    fn end_elsewhere(&mut self, channel: &str) {
        let end = self.notification_or_new(channel, Phase::Resolved);
        (end.state, end.message) = (NotificationState::Suppressed, 0);
        end.reason = records::FIRED_AGAIN.text();
    }

    /// Whether a later alert continues this one on the channel: it fired again before the channel was notified of its
    /// end.
    #[must_use]
    pub fn is_continued(&self, channel: &str) -> bool {
        self.notifications.iter().any(|n| {
            n.channel == channel
                && n.phase == Phase::Resolved
                && n.state == NotificationState::Suppressed
                && n.message == 0
        })
    }

    /// Whether the channel was notified that the alert ended, is about to be, or needn't be.
    #[must_use]
    pub fn end_is_settled(&self, channel: &str) -> bool {
        self.told(channel, Phase::Resolved).is_some() || self.is_continued(channel)
    }
}

/// Channels with a pending notification of this phase, each with the message that contains it.
fn pending_notifications(alert: &Alert, phase: Phase) -> Vec<(String, u64)> {
    let waits =
        |n: &&Notification| n.phase == phase && n.state == NotificationState::Pending && n.message != 0;
    alert.notifications.iter().filter(waits).map(|n| (n.channel.clone(), n.message)).collect()
}

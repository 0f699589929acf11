//! Queues messages, and records their attempts and results.
//!
//! Every attempt is committed before it is made. A message that can still be delivered is kept, unless it is outdated
//! or its channel is removed. What failed for good goes to the failover of the channel, if it has one. The leader
//! decides what to queue and when; the agent sends.
//!
//! On each channel the firing notification of an alert comes before the resolved one, and each is sent once: a second
//! proposal of the same is rejected, whichever leader makes it. There are two exceptions. A repetition notifies again,
//! and names the message that it repeats. A resolved notification is queued again after all attempts at it have failed.

use super::{
    config::Rate,
    state::{Alert, CHANNEL_FAILING, ChannelState, Intent, Message, Notification, NotificationState, Why},
};
use crate::{
    ids::NodeId,
    ledger::{
        Body, Feature, Ledger, Phase, Rejection, RejectionReason, Reply, SendOutcome,
        apply::{Entry, Outcome, reject},
    },
    limits::{
        FAILOVER_AFTER_MS, MESSAGE_ALERTS_MAX, MESSAGES_MAX, NOTIFICATION_ATTEMPTS_MAX, QUIET_MAX_MS,
        SEND_WITHIN_MAX_MS, SENTENCE_BYTES,
    },
    text::{Text, catalogue::records},
    time::WallTime,
};
use std::collections::{BTreeMap, BTreeSet};

impl Ledger {
    pub(in crate::ledger) fn message_queued(
        &mut self,
        entry: &Entry<'_>,
        channel: &str,
        told: &[(u64, Phase)],
        incident: u64,
        why: Why,
    ) -> Outcome {
        if !self.alerting.channels.contains_key(channel) {
            return Err(reject(RejectionReason::NotFound, format!("there is no channel \"{channel}\"")));
        }
        let once: BTreeSet<u64> = told.iter().map(|(alert, _)| *alert).collect();
        if !(1..=MESSAGE_ALERTS_MAX).contains(&told.len()) || once.len() < told.len() {
            let message = format!("a message tells 1 to {MESSAGE_ALERTS_MAX} alerts, each once");
            return Err(reject(RejectionReason::Invalid, message));
        }
        if !self.alerts.contains_key(&incident) {
            return Err(reject(
                RejectionReason::NotFound,
                format!("there is no alert {incident} to name an incident"),
            ));
        }
        if self.messages.len() >= MESSAGES_MAX {
            return Err(reject(
                RejectionReason::TooManyMessages,
                format!("{MESSAGES_MAX} messages wait to be sent"),
            ));
        }
        for (alert, phase) in told {
            self.check_notification(*alert, *phase, channel, why)?;
        }
        self.queue_message(entry, channel, told.to_vec(), incident, why);
        Ok(Reply::Done)
    }

    /// Checks that `channel` may be notified of this phase of the alert now.
    fn check_notification(&self, id: u64, phase: Phase, channel: &str, why: Why) -> Result<(), Rejection> {
        let alert = self
            .alerts
            .get(&id)
            .ok_or_else(|| reject(RejectionReason::NotFound, format!("there is no alert {id}")))?;
        let no = |reason, what: &str| Err(reject(reason, format!("alert {id} on {channel}: {what}")));
        if alert.is_about(channel) {
            return Err(reject(
                RejectionReason::Invalid,
                format!("alert {id} says that {channel} itself fails"),
            ));
        }
        let firing = alert.told(channel, Phase::Firing);
        if phase == Phase::Resolved && alert.is_continued(channel) {
            return no(RejectionReason::GoesOn, "it fires again, and its end isn't told");
        }
        let end_failed = |n: &Notification| n.state == NotificationState::Failed && !n.may_be_delivered();
        match (phase, why) {
            (Phase::Firing, Why::Repeat { of }) => match firing {
                Some(n) if n.is_settled() && n.message <= of && alert.ends_at.is_none() => Ok(()),
                _ => no(RejectionReason::Stale, "there is nothing to repeat, or it was repeated"),
            },
            (Phase::Firing, _) if firing.is_some() => {
                no(RejectionReason::AlreadyTold, "that it fires is told")
            }
            (Phase::Firing, _) if self.has(Feature::SupersededMessages) && alert.ends_at.is_some() => {
                no(RejectionReason::Over, "it doesn't fire any more")
            }
            (Phase::Firing, _) => Ok(()),
            (Phase::Resolved, _) if alert.ends_at.is_none() => no(RejectionReason::Invalid, "it still fires"),
            (Phase::Resolved, _)
                if alert
                    .told(channel, Phase::Resolved)
                    .is_some_and(|end| !(self.has(Feature::SupersededMessages) && end_failed(end))) =>
            {
                no(RejectionReason::AlreadyTold, "that it is over is told")
            }
            // The failover channel needn't have been notified that the alert fires: the failed channel was.
            (Phase::Resolved, Why::Failover) => Ok(()),
            (Phase::Resolved, _) => match firing {
                Some(n) if !n.is_settled() => no(RejectionReason::TooEarly, "that it fires comes first"),
                Some(n) if n.may_be_delivered() => Ok(()),
                _ => no(RejectionReason::NeverTold, "nobody there heard that it fired"),
            },
        }
    }

    fn queue_message(
        &mut self,
        entry: &Entry<'_>,
        channel: &str,
        told: Vec<(u64, Phase)>,
        incident: u64,
        why: Why,
    ) {
        let id = entry.id;
        for (alert, phase) in &told {
            let alert = self.alerts.get_mut(alert).expect("check_notification found it");
            let notification = alert.notification_or_new(channel, *phase);
            notification.state = NotificationState::Pending;
            (notification.message, notification.incident, notification.attempts) = (id, incident, 0);
            notification.reason = Text::default();
            notification.maybe_repeated = false;
        }
        let open = self.is_open(channel, incident);
        let message = Message {
            channel: channel.to_owned(),
            told,
            incident,
            why,
            open,
            queued_at: entry.now,
            attempts: 0,
            intent: None,
            reason: Text::default(),
            maybe_repeated: false,
            uncertain: false,
            recipients: BTreeMap::new(),
        };
        self.messages.insert(id, message);
    }

    /// Whether the incident is open on the channel: it was notified, or will be, that an alert of the incident fires,
    /// and the resolved notification isn't queued yet.
    fn is_open(&self, channel: &str, incident: u64) -> bool {
        self.alerts.values().any(|alert| {
            !alert.end_is_settled(channel)
                && alert.told(channel, Phase::Firing).is_some_and(|n| n.incident == incident && n.is_alive())
        })
    }

    pub(in crate::ledger) fn message_intended(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::MessageIntended { message: id, attempt, term, send_within_ms } = body else {
            unreachable!("dispatched by its variant")
        };
        if *send_within_ms > SEND_WITHIN_MAX_MS {
            let message =
                format!("an intent of {send_within_ms} ms reaches too far: {SEND_WITHIN_MAX_MS} ms at most");
            return Err(reject(RejectionReason::Invalid, message));
        }
        let message = self.messages.get(id).ok_or_else(|| unknown(*id))?;
        // Other alerts of the incident may have changed while the message waited.
        let open = self.is_open(&message.channel, message.incident);
        let message = self.messages.get_mut(id).ok_or_else(|| unknown(*id))?;
        if *attempt != message.attempts + 1 {
            let tried = message.attempts;
            return Err(reject(
                RejectionReason::Stale,
                format!("message {id}: {tried} attempts were made by now"),
            ));
        }
        if *attempt > NOTIFICATION_ATTEMPTS_MAX {
            let text = format!(
                "message {id}: all {NOTIFICATION_ATTEMPTS_MAX} attempts are used up; say that the last failed"
            );
            return Err(reject(RejectionReason::AttemptsUsedUp, text));
        }
        let channel = self.alerting.channels.get(&message.channel);
        if message.intent.is_some() {
            message.uncertain = true;
            message.maybe_repeated |= channel.is_some_and(|channel| !channel.is_keyed());
        }
        (message.attempts, message.open) = (*attempt, open);
        message.intent = Some(Intent { attempt: *attempt, term: *term, send_within_ms: *send_within_ms });
        let rates = channel.map(|channel| channel.rates()).unwrap_or_default();
        let pace = self.paces.entry(message.channel.clone()).or_default();
        let counted = rates.iter().map(|rate: &Rate| rate.messages as usize).max().unwrap_or(0);
        pace.attempts.push_back(entry.now);
        while pace.attempts.len() > counted {
            pace.attempts.pop_front();
        }
        self.update_notifications(*id);
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn message_done(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::MessageDone { message: id, attempt, by, outcome } = body else {
            unreachable!("dispatched by its variant")
        };
        let message = self.messages.get_mut(id).ok_or_else(|| unknown(*id))?;
        if message.intent.is_none_or(|intent| intent.attempt != *attempt) {
            return Err(reject(
                RejectionReason::Stale,
                format!("message {id}: attempt {attempt} isn't under way"),
            ));
        }
        message.intent = None;
        let told = message.told.clone();
        let pace = self.paces.entry(message.channel.clone()).or_default();
        let settled = match outcome {
            SendOutcome::Sent => {
                message.reason = Text::default();
                (pace.failed_in_a_row, pace.quiet_until) = (0, None);
                pace.refused = Text::default();
                Some(NotificationState::Sent)
            }
            SendOutcome::SentToSome { reason } => {
                message.reason = reason.clipped(SENTENCE_BYTES);
                (pace.failed_in_a_row, pace.quiet_until) = (0, None);
                pace.refused.clone_from(&message.reason);
                Some(NotificationState::Sent)
            }
            SendOutcome::Failed { reason, retry, after_ms, heard } => {
                message.uncertain |= *heard;
                message.reason = reason.clipped(SENTENCE_BYTES);
                if *retry {
                    pace.failed_in_a_row = pace.failed_in_a_row.saturating_add(1);
                }
                let quiet = after_ms.map(|ms| WallTime(entry.now.0.saturating_add(ms.min(QUIET_MAX_MS))));
                pace.quiet_until = pace.quiet_until.max(quiet);
                let again = *retry && message.attempts < NOTIFICATION_ATTEMPTS_MAX;
                (!again).then_some(NotificationState::Failed)
            }
            SendOutcome::Partial { recipients, reason, after_ms } => {
                message.record_recipients(recipients, reason, pace);
                let quiet = after_ms.map(|ms| WallTime(entry.now.0.saturating_add(ms.min(QUIET_MAX_MS))));
                pace.quiet_until = pace.quiet_until.max(quiet);
                match message.attempts >= NOTIFICATION_ATTEMPTS_MAX {
                    true if message.is_partly_delivered() => {
                        pace.refused.clone_from(&message.reason);
                        Some(NotificationState::Sent)
                    }
                    true => Some(NotificationState::Failed),
                    false => None,
                }
            }
        };
        let channel = message.channel.clone();
        self.update_notifications(*id);
        match settled {
            Some(state) => self.settle_message(entry, *id, state, *by),
            None => self.move_waiting_to_failover(entry, &channel, *by),
        }
        if self.has(Feature::SupersededMessages) {
            self.recheck_notifications(entry.now, &told);
        }
        Ok(Reply::Done)
    }

    /// Moves the messages that wait on a failing channel to its failover. Such a channel is tried with one message at a
    /// time, so the others would wait for long. The failover gets them as one message, because one entry queues one
    /// message. If the provider of the failover identifies incidents by key, that message has only alerts of one
    /// incident.
    fn move_waiting_to_failover(&mut self, entry: &Entry<'_>, channel: &str, by: NodeId) {
        let failing = self.paces.get(channel).is_some_and(ChannelState::is_failing);
        let to = self.alerting.channels.get(channel).and_then(|channel| channel.failover.clone());
        let Some(to) = to.filter(|_| failing) else { return };
        let keyed = self.alerting.channels.get(&to).is_some_and(|to| to.is_keyed());
        let waits = |(id, message): (&u64, &Message)| {
            let long = entry.now.since_ms(message.queued_at) >= FAILOVER_AFTER_MS;
            (message.channel == channel && message.intent.is_none() && long).then_some(*id)
        };
        let waiting: Vec<u64> = self.messages.iter().filter_map(waits).collect();
        let (mut told, mut incident) = (Vec::new(), None);
        for id in waiting {
            let Some(message) = self.messages.get_mut(&id) else { continue };
            let other_incident = *incident.get_or_insert(message.incident) != message.incident;
            if (keyed && other_incident) || told.len() + message.told.len() > MESSAGE_ALERTS_MAX {
                continue;
            }
            if message.reason.is_empty() {
                message.reason = records::CHANNEL_KEEPS_FAILING.text();
            }
            self.update_notifications(id);
            told.extend(self.settle_without_failover(entry, id, NotificationState::Failed, by, Some(&to)));
        }
        if let Some(incident) = incident.filter(|_| !told.is_empty()) {
            self.queue_message(entry, &to, told, incident, Why::Failover);
        }
    }

    /// Copies the state of the message to the notifications of its alerts.
    fn update_notifications(&mut self, id: u64) {
        let Some(message) = self.messages.get(&id) else { return };
        for_each_notification(&mut self.alerts, message, id, |notification| {
            notification.attempts = message.attempts;
            notification.reason.clone_from(&message.reason);
            notification.maybe_repeated = message.maybe_repeated;
            notification.uncertain |= message.uncertain;
        });
    }

    /// Settles a message. What failed goes to the failover.
    fn settle_message(&mut self, entry: &Entry<'_>, id: u64, state: NotificationState, by: NodeId) {
        let Some(message) = self.messages.get(&id) else { return };
        let incident = message.incident;
        let to = self.alerting.channels.get(&message.channel).and_then(|channel| channel.failover.clone());
        let to = to.filter(|_| state == NotificationState::Failed);
        let told = self.settle_without_failover(entry, id, state, by, to.as_deref());
        if let Some(to) = to.filter(|_| !told.is_empty()) {
            self.queue_message(entry, &to, told, incident, Why::Failover);
        }
    }

    /// Settles a message without queueing anything. Returns the notifications that channel `to` has to send instead.
    fn settle_without_failover(
        &mut self,
        entry: &Entry<'_>,
        id: u64,
        state: NotificationState,
        by: NodeId,
        to: Option<&str>,
    ) -> Vec<(u64, Phase)> {
        let Some(message) = self.messages.remove(&id) else { return Vec::new() };
        for_each_notification(&mut self.alerts, &message, id, |notification| {
            notification.state = state;
            notification.by = Some(by);
            notification.settled_at = Some(entry.now);
            if state == NotificationState::Sent {
                notification.sent_at = Some(entry.now);
                notification.told_at = notification.told_at.or(Some(entry.now));
            }
            if let Some(to) = to {
                notification.reason =
                    records::SENT_TO_FALLBACK.with(&[&notification.reason, &to]).clipped(SENTENCE_BYTES);
            }
        });
        let Some(to) = to else { return Vec::new() };
        let allowed = |(alert, phase): &(u64, Phase)| {
            self.check_notification(*alert, *phase, to, Why::Failover).is_ok()
        };
        message.told.into_iter().filter(allowed).collect()
    }

    /// Drops the messages of channels that were removed from the configuration. The result of an attempt under way
    /// stays unknown. If the channel is configured again, it gets the resolved notifications of alerts that it was, or
    /// may have been, notified of.
    pub(super) fn drop_messages_of_removed_channels(&mut self) {
        let gone = |channel: &String| !self.alerting.channels.contains_key(channel);
        let dropped: Vec<u64> =
            self.messages.iter().filter(|(_, m)| gone(&m.channel)).map(|(id, _)| *id).collect();
        self.paces.retain(|channel, _| self.alerting.channels.contains_key(channel));
        for id in dropped {
            let Some(message) = self.messages.remove(&id) else { continue };
            for_each_notification(&mut self.alerts, &message, id, |notification| {
                notification.uncertain |= message.intent.is_some();
                notification.state = match (notification.told_at, notification.uncertain) {
                    (Some(_), _) => NotificationState::Sent,
                    (None, true) => NotificationState::Failed,
                    (None, false) => NotificationState::Suppressed,
                };
                notification.reason = records::CHANNEL_REMOVED.text();
            });
        }
    }
}

impl Alert {
    /// Whether the alert says that this channel fails. Such an alert isn't sent to the channel.
    #[must_use]
    pub fn is_about(&self, channel: &str) -> bool {
        self.name == CHANNEL_FAILING && self.labels.get("channel").is_some_and(|failing| failing == channel)
    }

    /// The notification of this phase on `channel`, if a message with it was queued and not dropped.
    #[must_use]
    pub fn told(&self, channel: &str, phase: Phase) -> Option<&Notification> {
        let told = |n: &&Notification| n.channel == channel && n.phase == phase && n.is_told();
        self.notifications.iter().find(told)
    }

    pub(in crate::ledger) fn notification_or_new(
        &mut self,
        channel: &str,
        phase: Phase,
    ) -> &mut Notification {
        let at = self.notifications.iter().position(|n| n.channel == channel && n.phase == phase);
        let at = at.unwrap_or_else(|| {
            self.notifications.push(new_notification(channel, phase));
            self.notifications.len() - 1
        });
        &mut self.notifications[at]
    }
}

impl Notification {
    /// Whether a message contains or contained this notification. A pending one without a message was written by an
    /// older version, and doesn't count.
    #[must_use]
    pub fn is_told(&self) -> bool {
        self.state != NotificationState::Suppressed
            && (self.message != 0 || self.state != NotificationState::Pending)
    }

    /// Whether it was sent or has failed for good.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        matches!(self.state, NotificationState::Sent | NotificationState::Failed)
    }

    /// Whether it was delivered, or may have been.
    #[must_use]
    pub fn may_be_delivered(&self) -> bool {
        self.told_at.is_some() || self.sent_at.is_some() || self.uncertain
    }

    /// Whether it was delivered, may have been, or may still be.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.state == NotificationState::Pending || self.may_be_delivered()
    }
}

/// Calls `update` for each notification whose latest message is this one.
fn for_each_notification(
    alerts: &mut BTreeMap<u64, Alert>,
    message: &Message,
    id: u64,
    mut update: impl FnMut(&mut Notification),
) {
    for (alert, phase) in &message.told {
        let is_shown =
            |n: &&mut Notification| n.channel == message.channel && n.phase == *phase && n.message == id;
        let notifications = alerts.get_mut(alert).map(|alert| &mut alert.notifications);
        if let Some(notification) = notifications.and_then(|all| all.iter_mut().find(is_shown)) {
            update(notification);
        }
    }
}

fn unknown(message: u64) -> Rejection {
    reject(RejectionReason::NotFound, format!("there is no message {message} to be sent (any more)"))
}

fn new_notification(channel: &str, phase: Phase) -> Notification {
    Notification {
        channel: channel.to_owned(),
        phase,
        state: NotificationState::Suppressed,
        message: 0,
        incident: 0,
        told_at: None,
        attempts: 0,
        sent_at: None,
        settled_at: None,
        by: None,
        reason: Text::default(),
        maybe_repeated: false,
        uncertain: false,
    }
}

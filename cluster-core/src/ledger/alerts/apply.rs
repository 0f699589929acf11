//! Raises and ends alerts, and applies the alerting configuration. The leader decides when to raise an alert;
//! messages.rs handles the messages about it.

use super::{
    config::{AlertingConfig, LinkKey, Route},
    state::{Alert, Notification, NotificationState},
    validate_config,
};
use crate::{
    ledger::{
        Body, EventType, Feature, Ledger, Phase, Rejection, RejectionReason, Reply,
        apply::{Entry, Outcome, reject},
        validate,
    },
    limits::{ALERTS_MAX, DESCRIPTION_BYTES, FAILURE_ALERTS_MAX, NAME_BYTES, SENTENCE_BYTES, VALUE_BYTES},
    text::{
        Text,
        catalogue::{events, general},
    },
    time::WallTime,
};
use std::collections::BTreeSet;

/// How long an ended alert is kept if some channel has no notification for it: one may still be on its way into the
/// ledger.
const UNNOTIFIED_KEPT_MS: u64 = 10 * 60 * 1_000;

impl Ledger {
    pub(in crate::ledger) fn alerting_applied(
        &mut self,
        entry: &Entry<'_>,
        config: &AlertingConfig,
        link_key: Option<&LinkKey>,
    ) -> Outcome {
        self.check_no_restore()?;
        validate_config::alerting(config)?;
        self.update_channels_since(entry, config);
        self.clear_refusals(config);
        self.alerting = config.clone();
        // The first key stays, because a new one would invalidate the links that were sent. Without links no key is
        // kept, so applying a configuration without `ack_url` invalidates all links.
        let wanted = config.ack_url.is_some();
        self.link_key = self.link_key.take().or_else(|| link_key.cloned()).filter(|_| wanted);
        self.alerting_since = entry.now;
        self.drop_messages_of_removed_channels();
        let (channels, routes) = (config.channels.len(), config.routes.len());
        self.operator_event(entry, "alerting", events::ALERTING_APPLIED.with(&[&channels, &routes]));
        Ok(Reply::Done)
    }

    /// Updates `channels_since`: a channel keeps its time if the same alerts are routed to it as before.
    fn update_channels_since(&mut self, entry: &Entry<'_>, config: &AlertingConfig) {
        let since = |channel: &String| {
            let stays = self.alerting.channels.contains_key(channel)
                && routing_to(&self.alerting, channel) == routing_to(config, channel);
            (channel.clone(), if stays { self.channel_since(channel) } else { entry.now })
        };
        self.channels_since = config.channels.keys().map(since).collect();
    }

    /// Since when the current routing to this channel is in force.
    fn channel_since(&self, channel: &str) -> WallTime {
        self.channels_since.get(channel).copied().unwrap_or(self.alerting_since)
    }

    pub(in crate::ledger) fn alert_raised(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::AlertRaised { name, severity, dedup_key, failure, labels, summary, description } = body
        else {
            unreachable!("dispatched by its variant")
        };
        let alert = Alert {
            name: name.clone(),
            severity: *severity,
            dedup_key: dedup_key.clone(),
            failure: *failure,
            labels: labels.clone(),
            summary: summary.clipped(SENTENCE_BYTES),
            resolution: Text::default(),
            description: description.clipped(DESCRIPTION_BYTES),
            starts_at: entry.now,
            ends_at: None,
            notifications: Vec::new(),
            valid_until: None,
            posted_began_at: None,
            posted_ended_at: None,
            posted_runbook: None,
            has_own_incident_key: false,
        };
        self.insert_alert(entry, alert)?;
        let failure = failure.and_then(|failure| self.failures.get_mut(&failure));
        if let Some(failure) = failure.filter(|f| f.alerts.len() < FAILURE_ALERTS_MAX) {
            failure.alerts.push(entry.id);
        }
        Ok(Reply::Done)
    }

    /// Inserts a firing alert. Its id is the entry's index.
    pub(super) fn insert_alert(&mut self, entry: &Entry<'_>, mut alert: Alert) -> Result<(), Rejection> {
        let (name, dedup_key) = (&alert.name, &alert.dedup_key);
        validate::labels(&alert.labels)?;
        if name.len() > NAME_BYTES || dedup_key.is_empty() || dedup_key.len() > VALUE_BYTES {
            return Err(reject(
                RejectionReason::Invalid,
                "an alert's name or its dedup_key is too long, or it has none",
            ));
        }
        if let Some(id) = self.unended_alert(dedup_key) {
            return Err(reject(RejectionReason::Duplicate, format!("alert {id} is firing for {dedup_key}")));
        }
        self.make_room_for_alert()?;
        let id = entry.id;
        let fields = [("alert", id.to_string()), ("dedup_key", dedup_key.clone())];
        self.event(entry, EventType::AlertFiring, name, self.event_text(name, &alert.summary), &fields);
        let dedup_key = alert.dedup_key.clone();
        alert.has_own_incident_key =
            self.has(Feature::AlertRecurrence) && self.names_open_incident(&dedup_key);
        self.alerts.insert(id, alert);
        if self.has(Feature::AlertRecurrence) {
            self.continue_earlier_alert(entry.now, &dedup_key);
        }
        Ok(())
    }

    /// Whether some channel has an open incident that is named after an alert with this key.
    fn names_open_incident(&self, dedup_key: &str) -> bool {
        let is_open = |alert: &Alert, n: &Notification| {
            n.phase == Phase::Firing && n.is_told() && n.is_alive() && !alert.end_is_settled(&n.channel)
        };
        self.alerts.iter().any(|(id, alert)| {
            let open = alert.notifications.iter().filter(|n| is_open(alert, n));
            let mut incidents = open.map(|n| if n.incident == 0 { *id } else { n.incident });
            incidents.any(|id| self.alerts.get(&id).is_some_and(|lead| lead.dedup_key == dedup_key))
        })
    }

    /// The summary of an alert's event. From feature level 2 on the name isn't repeated if the alert's summary begins
    /// with it.
    fn event_text(&self, name: &str, summary: &Text) -> Text {
        let begins = summary.strip_prefix(name).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));
        if self.has(Feature::ReadableEvents) && begins {
            summary.to_owned()
        } else {
            general::DETAIL.with(&[&name, &summary])
        }
    }

    pub(super) fn unended_alert(&self, dedup_key: &str) -> Option<u64> {
        let firing = |alert: &Alert| alert.ends_at.is_none() && alert.dedup_key == dedup_key;
        self.alerts.iter().rev().find(|(_, alert)| firing(alert)).map(|(id, _)| *id)
    }

    /// How many more alerts can be raised now. At the limit this is 1 if an ended alert can be replaced, otherwise 0.
    #[must_use]
    pub fn room_for_alerts(&self) -> usize {
        match ALERTS_MAX.saturating_sub(self.alerts.len()) {
            0 => usize::from(self.replaceable_alert().is_some()),
            room => room,
        }
    }

    fn make_room_for_alert(&mut self) -> Result<(), Rejection> {
        if self.alerts.len() < ALERTS_MAX {
            return Ok(());
        }
        let Some(id) = self.replaceable_alert() else {
            let message = format!("{ALERTS_MAX} alerts are firing or unsent: no more can be raised");
            return Err(reject(RejectionReason::TooManyAlerts, message));
        };
        self.alerts.remove(&id);
        Ok(())
    }

    /// The oldest alert that has ended and is settled, and that no unsettled alert refers to as its incident.
    fn replaceable_alert(&self) -> Option<u64> {
        let named: BTreeSet<u64> = self
            .alerts
            .values()
            .filter(|alert| !self.is_settled(alert))
            .flat_map(|alert| alert.notifications.iter().map(|n| n.incident))
            .collect();
        let settled = |(id, alert): &(&u64, &Alert)| !named.contains(*id) && self.is_settled(alert);
        self.alerts.iter().find(settled).map(|(id, _)| *id)
    }

    /// Whether the alert has ended and needs no further notifications.
    fn is_settled(&self, alert: &Alert) -> bool {
        let Some(ends_at) = alert.ends_at else { return false };
        let needs_no_more = |n: &Notification| match n.phase {
            Phase::Firing if self.alerting.channels.contains_key(&n.channel) && n.may_be_delivered() => {
                alert.is_continued(&n.channel)
                    || alert.told(&n.channel, Phase::Resolved).is_some_and(Notification::is_settled)
            }
            _ => n.state != NotificationState::Pending,
        };
        let has_firing = |channel: &String| {
            alert.notifications.iter().any(|n| n.channel == *channel && n.phase == Phase::Firing)
        };
        let unnotified = !self.alerting.routes.is_empty() && !self.alerting.channels.keys().all(has_firing);
        alert.notifications.iter().all(needs_no_more)
            && !(unnotified && self.clock.since_ms(ends_at) < UNNOTIFIED_KEPT_MS)
    }

    pub(in crate::ledger) fn alert_ended(
        &mut self,
        entry: &Entry<'_>,
        dedup_key: &str,
        summary: &Text,
    ) -> Outcome {
        let id = self.unended_alert(dedup_key);
        let Some(alert) = id.and_then(|id| self.alerts.get_mut(&id)) else {
            return Err(reject(RejectionReason::NotFound, format!("no alert is firing for {dedup_key}")));
        };
        alert.ends_at = Some(entry.now);
        alert.resolution = summary.clipped(SENTENCE_BYTES);
        let name = alert.name.clone();
        let fields = [("alert", id.unwrap_or_default().to_string()), ("dedup_key", dedup_key.to_owned())];
        self.event(entry, EventType::AlertResolved, &name, self.event_text(&name, summary), &fields);
        if let Some(id) = id.filter(|_| self.has(Feature::SupersededMessages)) {
            self.withdraw_waiting_firing(entry.now, id);
        }
        Ok(Reply::Done)
    }
}

/// The part of the routing that decides which alerts reach a channel: each route up to the last one that names the
/// channel, and whether it does.
fn routing_to<'c>(config: &'c AlertingConfig, channel: &str) -> Vec<(Option<&'c String>, bool, bool)> {
    let names_channel = |route: &Route| route.channels.iter().any(|name| name == channel);
    let end = config.routes.iter().rposition(names_channel).map_or(0, |last| last + 1);
    config.routes[..end]
        .iter()
        .map(|route| (route.condition.as_ref(), route.go_on, names_channel(route)))
        .collect()
}

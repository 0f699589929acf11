//! Alerts and the state of their notifications.

use super::{ApiView, timestamp, unless_empty};
use cluster_core::ledger::{Alert, Notification, NotificationState, Phase};
use holdfast_config::convert::ToWire as _;
use holdfast_language::facts;
use holdfast_proto::v1;

/// How long after its alert has ended a failed notification still degrades the cluster's health.
const FAILED_NOTICE_MATTERS_MS: u64 = 3_600_000;

impl ApiView<'_> {
    #[must_use]
    pub fn alert(&self, id: u64, alert: &Alert) -> v1::Alert {
        v1::Alert {
            id: id.to_string(),
            alert: alert.name.clone(),
            severity: alert.severity.to_wire(),
            status: match alert.ends_at {
                None => v1::AlertStatus::Firing,
                Some(_) => v1::AlertStatus::Resolved,
            }
            .into(),
            dedup_key: alert.dedup_key.clone(),
            failure_id: alert.failure.map(|id| id.0),
            labels: alert.labels.clone().into_iter().collect(),
            summary: alert.summary.to_string(),
            summary_fact: facts::of(&alert.summary),
            starts_at: Some(timestamp(alert.shown_start())),
            ends_at: alert.ends_at.map(timestamp),
            notifications: alert.notifications.iter().map(|n| self.notification(n)).collect(),
            description: alert.description.to_string(),
            description_fact: facts::of(&alert.description),
        }
    }

    fn notification(&self, notification: &Notification) -> v1::Notification {
        v1::Notification {
            channel: notification.channel.clone(),
            status: match notification.phase {
                Phase::Firing => v1::AlertStatus::Firing,
                Phase::Resolved => v1::AlertStatus::Resolved,
            }
            .into(),
            state: match notification.state {
                NotificationState::Pending => v1::NotificationState::Pending,
                NotificationState::Sent => v1::NotificationState::Sent,
                NotificationState::Failed => v1::NotificationState::Failed,
                NotificationState::Suppressed => v1::NotificationState::Suppressed,
            }
            .into(),
            attempts: notification.attempts,
            sent_at: notification.sent_at.map(timestamp),
            by: notification.by.map(|id| self.name(id)),
            reason: unless_empty(&notification.reason),
            reason_fact: facts::of(&notification.reason),
            maybe_repeated: notification.maybe_repeated,
        }
    }

    pub(super) fn alerts_firing(&self) -> usize {
        self.ledger.alerts.values().filter(|a| a.ends_at.is_none()).count()
    }

    /// Notifications that weren't delivered: those that were given up, and those that have failed and are being
    /// retried.
    pub(super) fn notifications_failed(&self) -> Vec<(&Alert, &Notification)> {
        let matters = |alert: &Alert| {
            alert.ends_at.is_none_or(|end| self.ledger.clock.since_ms(end) < FAILED_NOTICE_MATTERS_MS)
        };
        let exists = |n: &Notification| self.ledger.alerting.channels.contains_key(&n.channel);
        let undelivered = |n: &Notification| match n.state {
            NotificationState::Failed => true,
            NotificationState::Pending => n.attempts > 0 && !n.reason.is_empty(),
            NotificationState::Sent | NotificationState::Suppressed => false,
        };
        let alerts = self.ledger.alerts.values().filter(|a| matters(a));
        alerts
            .flat_map(|a| a.notifications.iter().map(move |n| (a, n)))
            .filter(|(_, n)| exists(n) && undelivered(n))
            .collect()
    }
}

//! Reasons in the status about alerting: users' critical rules that fire, and channels that can't deliver.

use super::{
    ApiView,
    status::{Verdict, listed},
};
use cluster_core::{
    alerting::user_rules::is_user_rule_alert,
    ledger::{Notification, NotificationState, Severity},
    recovery::obstacles::why_unreadable,
    text::{
        Template, Text,
        catalogue::{general, secrets, status},
    },
};
use holdfast_proto::v1;
use std::collections::BTreeMap;

impl ApiView<'_> {
    /// Alerts that other systems post don't count: one about this cluster's health would keep itself firing.
    pub(super) fn check_rules(&self, verdict: &mut Verdict) {
        let mut by_rule: BTreeMap<&str, Vec<Text>> = BTreeMap::new();
        let firing = self.ledger.alerts.values().filter(|alert| alert.ends_at.is_none());
        for alert in firing.filter(|alert| alert.severity == Severity::Critical && is_user_rule_alert(alert))
        {
            by_rule.entry(&alert.name).or_default().push(alert.summary.clone());
        }
        for (rule, summaries) in by_rule {
            verdict.add(v1::Health::Degraded, status::RULE_FIRING.with(&[&rule, &listed(&summaries)]));
        }
    }

    /// Checks the secrets that the cluster stores. The leader reports files and variables in its notes.
    pub(super) fn check_channel_secrets(&self, verdict: &mut Verdict) {
        let Some(leader) = self.live.leader else { return };
        for (user, name) in self.ledger.alerting.secret_uses() {
            let Some(why) = why_unreadable(self.ledger, name, leader) else { continue };
            let text = match why.has(secrets::KEY_MISSING) {
                true => status::SECRET_UNREADABLE.with(&[&self.name(leader), &user, &why]),
                false => status::SECRET_MISSING.with(&[&user, &why]),
            };
            verdict.add(v1::Health::Degraded, text);
        }
    }

    pub(super) fn check_alerting(&self, verdict: &mut Verdict) {
        let mut of_channel: BTreeMap<&str, Vec<&Notification>> = BTreeMap::new();
        for (_, notice) in self.notifications_failed() {
            of_channel.entry(&notice.channel).or_default().push(notice);
        }
        for (channel, notices) in of_channel {
            let text = status::CHANNEL_FAILING.with(&[
                &channel,
                &delivery_counts(&notices),
                &notices
                    .iter()
                    .max_by_key(|notice| notice.message)
                    .map(|latest| latest.reason.clone())
                    .unwrap_or_default(),
            ]);
            verdict.add(v1::Health::Degraded, text);
        }
        if self.ledger.alerting.routes.iter().all(|route| route.channels.is_empty()) {
            let text = status::NO_ALERT_ROUTE.text();
            verdict.reasons.push(text);
        }
    }
}

fn delivery_counts(notices: &[&Notification]) -> Text {
    let given_up = notices.iter().filter(|notice| notice.state == NotificationState::Failed).count();
    let counted = |n: usize, one: Template<0>, many: Template<1>| match n {
        0 => None,
        1 => Some(one.text()),
        n => Some(many.with(&[&n])),
    };
    let waiting = counted(notices.len() - given_up, status::ONE_RETRIED, status::MANY_RETRIED);
    let given_up = counted(given_up, status::ONE_GIVEN_UP, status::MANY_GIVEN_UP);
    general::AND.join(&waiting.into_iter().chain(given_up).collect::<Vec<_>>())
}

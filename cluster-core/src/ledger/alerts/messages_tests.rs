//! Messages are queued once, sent with a limited number of attempts, and moved to the failover when a channel fails.

use super::tests::{alerting, ended, raised};
use crate::{
    ledger::tests::*,
    limits::{MESSAGE_ALERTS_MAX, NOTIFICATION_ATTEMPTS_MAX, QUIET_MAX_MS, SEND_WITHIN_MAX_MS},
};
use Phase::{Firing, Resolved};

/// A script with these channels and one firing alert, and the alert's id.
fn firing(channels: &[&str]) -> (Script, u64) {
    let mut script = Script::with(&["n1"]);
    script.ok(alerting(channels));
    script.ok(raised("node:n1"));
    let alert = script.ledger.applied.index;
    (script, alert)
}

fn failed(retry: bool) -> SendOutcome {
    SendOutcome::Failed { reason: "refused".into(), retry, after_ms: None, heard: false }
}

fn queued(channel: &str, alert: u64, phase: Phase, why: Why) -> Body {
    Body::MessageQueued { channel: channel.to_owned(), told: vec![(alert, phase)], incident: alert, why }
}

fn intended(message: u64, attempt: u32) -> Body {
    Body::MessageIntended { message, attempt, term: 1, send_within_ms: 5_000 }
}

fn done(message: u64, attempt: u32, outcome: SendOutcome) -> Body {
    Body::MessageDone { message, attempt, by: id("n1"), outcome }
}

impl Script {
    fn queue(&mut self, channel: &str, alert: u64, phase: Phase) -> u64 {
        self.ok(queued(channel, alert, phase, Why::First));
        self.ledger.applied.index
    }

    /// Queues a notification and sends it at the first attempt.
    fn send(&mut self, channel: &str, alert: u64, phase: Phase) {
        let message = self.queue(channel, alert, phase);
        self.ok(intended(message, 1));
        self.ok(done(message, 1, SendOutcome::Sent));
    }

    fn notification(&self, alert: u64, channel: &str, phase: Phase) -> &Notification {
        let all = &self.ledger.alerts[&alert].notifications;
        all.iter().find(|n| n.channel == channel && n.phase == phase).unwrap()
    }
}

#[test]
fn each_phase_of_an_alert_is_sent_once_and_in_order() {
    let (mut script, alert) = firing(&["hook"]);
    assert_eq!(script.refused(queued("hook", alert, Resolved, Why::First)), "INVALID");
    let message = script.queue("hook", alert, Firing);
    assert_eq!(script.refused(queued("hook", alert, Firing, Why::First)), "ALREADY_TOLD");
    script.ok(intended(message, 1));
    script.ok(ended("node:n1"));
    assert_eq!(script.refused(queued("hook", alert, Resolved, Why::First)), "TOO_EARLY");
    script.ok(done(message, 1, SendOutcome::Sent));
    let told = script.notification(alert, "hook", Firing);
    assert_eq!((told.state, told.by, told.incident), (NotificationState::Sent, Some(id("n1")), alert));
    assert_eq!(script.refused(intended(message, 2)), "NOT_FOUND");
    assert_eq!(script.refused(queued("hook", alert, Firing, Why::News)), "ALREADY_TOLD");
    script.send("hook", alert, Resolved);
    assert_eq!(script.refused(queued("hook", alert, Resolved, Why::First)), "ALREADY_TOLD");
    assert!(script.ledger.messages.is_empty());
}

#[test]
fn a_notification_is_withdrawn_if_the_alert_ends_before_an_attempt() {
    let (mut script, alert) = firing(&["hook"]);
    let message = script.queue("hook", alert, Firing);
    script.ok(ended("node:n1"));
    assert!(script.ledger.messages.is_empty());
    assert_eq!(script.notification(alert, "hook", Firing).state, NotificationState::Suppressed);
    assert_eq!(script.refused(intended(message, 1)), "NOT_FOUND");
    assert_eq!(script.refused(queued("hook", alert, Firing, Why::First)), "OVER");
}

#[test]
fn the_end_is_sent_if_the_firing_notification_may_have_been_delivered() {
    let (mut script, alert) = firing(&["hook"]);
    let message = script.queue("hook", alert, Firing);
    script.ok(intended(message, 1));
    script.ok(ended("node:n1"));
    let late = SendOutcome::Failed { reason: "no answer".into(), retry: true, after_ms: None, heard: true };
    script.ok(done(message, 1, late));
    assert!(script.ledger.messages.is_empty(), "the firing notification isn't sent any more");
    script.ok(queued("hook", alert, Resolved, Why::First));
}

#[test]
fn invalid_messages_are_rejected() {
    let (mut script, alert) = firing(&["hook"]);
    let mut refused = |channel: &str, told: Vec<(u64, Phase)>, incident| {
        script.refused(Body::MessageQueued { channel: channel.to_owned(), told, incident, why: Why::First })
    };
    assert_eq!(refused("nowhere", vec![(alert, Firing)], alert), "NOT_FOUND");
    assert_eq!(refused("hook", vec![(99, Firing)], alert), "NOT_FOUND");
    assert_eq!(refused("hook", vec![(alert, Firing)], 99), "NOT_FOUND");
    assert_eq!(refused("hook", vec![], alert), "INVALID");
    assert_eq!(refused("hook", vec![(alert, Firing), (alert, Firing)], alert), "INVALID");
    assert_eq!(
        refused("hook", (0..=MESSAGE_ALERTS_MAX as u64).map(|n| (n, Firing)).collect(), alert),
        "INVALID"
    );
    let message = script.queue("hook", alert, Firing);
    let send_within_ms = SEND_WITHIN_MAX_MS + 1;
    let far = Body::MessageIntended { message, attempt: 1, term: 1, send_within_ms };
    assert_eq!(script.refused(far), "INVALID");
}

#[test]
fn a_message_is_repeated_only_once_by_the_same_proposal() {
    let (mut script, alert) = firing(&["hook"]);
    script.send("hook", alert, Firing);
    let of = script.notification(alert, "hook", Firing).message;
    script.ok(queued("hook", alert, Firing, Why::Repeat { of }));
    let again = script.ledger.applied.index;
    assert_eq!(script.refused(queued("hook", alert, Firing, Why::Repeat { of })), "STALE");
    script.ok(intended(again, 1));
    script.ok(done(again, 1, SendOutcome::Sent));
    assert_eq!(script.refused(queued("hook", alert, Firing, Why::Repeat { of })), "STALE");
    script.ok(ended("node:n1"));
    assert_eq!(script.refused(queued("hook", alert, Firing, Why::Repeat { of: again })), "STALE");
}

#[test]
fn an_interrupted_attempt_is_repeated_and_marked_if_the_channel_has_no_key() {
    let (mut script, alert) = firing(&["hook", "screen"]);
    for channel in ["hook", "screen"] {
        let message = script.queue(channel, alert, Firing);
        script.ok(intended(message, 1));
        assert_eq!(script.refused(intended(message, 1)), "STALE");
        script.ok(intended(message, 2));
        assert_eq!(script.refused(done(message, 1, SendOutcome::Sent)), "STALE");
    }
    assert!(!script.notification(alert, "hook", Firing).maybe_repeated);
    assert!(script.notification(alert, "screen", Firing).maybe_repeated);
}

#[test]
fn a_failed_attempt_is_repeated_unmarked_until_the_attempts_are_used_up() {
    let (mut script, alert) = firing(&["screen"]);
    let message = script.queue("screen", alert, Firing);
    for attempt in 1..=NOTIFICATION_ATTEMPTS_MAX {
        assert_eq!(script.notification(alert, "screen", Firing).state, NotificationState::Pending);
        script.ok(intended(message, attempt));
        script.ok(done(message, attempt, failed(true)));
    }
    let told = script.notification(alert, "screen", Firing);
    assert_eq!(
        (told.state, told.maybe_repeated, told.reason.as_str()),
        (NotificationState::Failed, false, "refused")
    );
    assert_eq!(script.ledger.paces["screen"].failed_in_a_row, NOTIFICATION_ATTEMPTS_MAX);
}

#[test]
fn the_end_is_sent_only_to_channels_that_may_know_of_the_alert() {
    let (mut script, alert) = firing(&["hook", "screen"]);
    let never = script.queue("hook", alert, Firing);
    script.ok(intended(never, 1));
    script.ok(done(never, 1, failed(false)));
    let perhaps = script.queue("screen", alert, Firing);
    script.ok(intended(perhaps, 1));
    script.ok(intended(perhaps, 2));
    script.ok(done(perhaps, 2, failed(false)));
    script.ok(ended("node:n1"));
    assert_eq!(script.refused(queued("hook", alert, Resolved, Why::News)), "NEVER_TOLD");
    script.send("screen", alert, Resolved);
}

#[test]
fn interrupted_attempts_are_limited_too() {
    let (mut script, alert) = firing(&["hook"]);
    let message = script.queue("hook", alert, Firing);
    for attempt in 1..=NOTIFICATION_ATTEMPTS_MAX {
        script.ok(intended(message, attempt));
    }
    assert_eq!(script.refused(intended(message, NOTIFICATION_ATTEMPTS_MAX + 1)), "ATTEMPTS_USED_UP");
    script.ok(done(message, NOTIFICATION_ATTEMPTS_MAX, failed(true)));
    assert_eq!(script.notification(alert, "hook", Firing).state, NotificationState::Failed);
}

#[test]
fn a_message_that_failed_for_good_goes_to_the_failover_once() {
    let (mut script, alert) = firing(&["hook", "screen"]);
    let Body::AlertingApplied { mut config, .. } = alerting(&["hook", "screen"]) else { unreachable!() };
    config.channels.get_mut("hook").unwrap().failover = Some("screen".to_owned());
    script.ok(Body::AlertingApplied { config, link_key: None });
    let message = script.queue("hook", alert, Firing);
    script.ok(intended(message, 1));
    script.ok(done(message, 1, failed(false)));
    let handed_on = script.ledger.applied.index;
    let handed = &script.ledger.messages[&handed_on];
    assert_eq!(
        (handed.channel.as_str(), handed.why, &handed.told),
        ("screen", Why::Failover, &vec![(alert, Firing)])
    );
    assert_eq!(script.notification(alert, "hook", Firing).reason, "refused; screen is told instead");
    script.ok(intended(handed_on, 1));
    script.ok(done(handed_on, 1, SendOutcome::Sent));
    script.ok(ended("node:n1"));
    script.send("screen", alert, Resolved);
}

#[test]
fn a_failover_that_was_notified_already_gets_no_message() {
    let (mut script, alert) = firing(&["hook", "screen"]);
    let Body::AlertingApplied { mut config, .. } = alerting(&["hook", "screen"]) else { unreachable!() };
    config.channels.get_mut("hook").unwrap().failover = Some("screen".to_owned());
    script.ok(Body::AlertingApplied { config, link_key: None });
    script.send("screen", alert, Firing);
    let message = script.queue("hook", alert, Firing);
    script.ok(intended(message, 1));
    script.ok(done(message, 1, failed(false)));
    assert!(script.ledger.messages.is_empty());
}

#[test]
fn the_latest_results_of_a_channel_are_kept() {
    let (mut script, alert) = firing(&["hook"]);
    let Body::AlertingApplied { mut config, .. } = alerting(&["hook"]) else { unreachable!() };
    config.channels.get_mut("hook").unwrap().rate = Some(Rate { messages: 2, per_ms: 60_000 });
    script.ok(Body::AlertingApplied { config, link_key: None });
    let message = script.queue("hook", alert, Firing);
    for attempt in 1..=3 {
        script.ok(intended(message, attempt));
        let after_ms = (attempt == 2).then_some(u64::MAX);
        script.ok(done(
            message,
            attempt,
            SendOutcome::Failed { reason: "no".into(), retry: true, after_ms, heard: false },
        ));
    }
    let pace = &script.ledger.paces["hook"];
    assert_eq!((pace.attempts.len(), pace.failed_in_a_row), (2, 3));
    assert!(pace.quiet_until.unwrap().0 <= script.ledger.clock.0 + QUIET_MAX_MS);
    script.ok(intended(message, 4));
    script.ok(done(message, 4, SendOutcome::Sent));
    let pace = &script.ledger.paces["hook"];
    assert_eq!((pace.failed_in_a_row, pace.quiet_until), (0, None));
}

#[test]
fn the_end_is_sent_if_some_recipients_got_the_message() {
    let (mut script, alert) = firing(&["hook"]);
    let message = script.queue("hook", alert, Firing);
    script.ok(intended(message, 1));
    let reason = "4 of 5 numbers accepted".to_owned();
    script.ok(done(
        message,
        1,
        SendOutcome::Failed { reason: reason.into(), retry: false, after_ms: None, heard: true },
    ));
    let told = script.notification(alert, "hook", Firing);
    assert!(told.state == NotificationState::Failed && told.may_be_delivered());
    script.ok(ended("node:n1"));
    script.send("hook", alert, Resolved);
}

#[test]
fn whether_an_incident_is_open_is_determined_at_each_attempt() {
    let (mut script, first) = firing(&["hook"]);
    script.send("hook", first, Firing);
    script.ok(raised("node:n2"));
    let second = script.ledger.applied.index;
    let news = Body::MessageQueued {
        channel: "hook".into(),
        told: vec![(second, Firing)],
        incident: first,
        why: Why::News,
    };
    script.ok(news);
    let news = script.ledger.applied.index;
    script.ok(ended("node:n1"));
    let over = script.queue("hook", first, Resolved);
    assert!(script.ledger.messages[&over].open);
    script.ok(intended(news, 1));
    script.ok(done(news, 1, failed(false)));
    script.ok(intended(over, 1));
    assert!(!script.ledger.messages[&over].open, "the second alert was never delivered");
}

#[test]
fn the_messages_of_a_removed_channel_are_dropped() {
    let (mut script, alert) = firing(&["hook", "screen"]);
    let message = script.queue("hook", alert, Firing);
    script.queue("screen", alert, Firing);
    script.ok(intended(message, 1));
    script.ok(alerting(&["screen"]));
    let hook = script.notification(alert, "hook", Firing);
    assert_eq!((hook.state, hook.uncertain), (NotificationState::Failed, true));
    assert_eq!(script.notification(alert, "screen", Firing).state, NotificationState::Pending);
    assert_eq!(script.refused(intended(message, 2)), "NOT_FOUND");
    assert_eq!(script.refused(done(message, 1, SendOutcome::Sent)), "NOT_FOUND");
}

#[test]
fn a_channel_that_was_removed_and_added_again_gets_the_end_of_an_alert() {
    let (mut script, alert) = firing(&["hook"]);
    script.send("hook", alert, Firing);
    let of = script.notification(alert, "hook", Firing).message;
    script.ok(queued("hook", alert, Firing, Why::Repeat { of }));
    script.ok(alerting(&["screen"]));
    assert_eq!(script.notification(alert, "hook", Firing).state, NotificationState::Sent);
    script.ok(ended("node:n1"));
    script.ok(alerting(&["hook"]));
    script.send("hook", alert, Resolved);
}

#[test]
fn an_incident_is_open_while_one_of_its_alerts_fires() {
    let (mut script, first) = firing(&["hook"]);
    script.ok(raised("node:n2"));
    let second = script.ledger.applied.index;
    let both = vec![(first, Firing), (second, Firing)];
    script.ok(Body::MessageQueued { channel: "hook".into(), told: both, incident: first, why: Why::First });
    let message = script.ledger.applied.index;
    script.ok(intended(message, 1));
    script.ok(done(message, 1, SendOutcome::Sent));
    script.ok(ended("node:n1"));
    script.ok(ended("node:n2"));
    let over = |alert| Body::MessageQueued {
        channel: "hook".into(),
        told: vec![(alert, Resolved)],
        incident: first,
        why: Why::News,
    };
    script.ok(over(first));
    assert!(
        script.ledger.messages.last_key_value().unwrap().1.open,
        "the end of the second alert isn't queued yet"
    );
    script.ok(over(second));
    assert!(!script.ledger.messages.last_key_value().unwrap().1.open);
}

/// The outcome of an attempt after which these recipients need no further one.
fn partial(settled: &[(&str, &str)], reason: &str) -> SendOutcome {
    let recipients = settled.iter().map(|(name, why)| ((*name).to_owned(), (*why).to_owned())).collect();
    SendOutcome::Partial { recipients, reason: reason.into(), after_ms: None }
}

#[test]
fn settled_recipients_are_kept_and_the_channel_isnt_failing() {
    let (mut script, alert) = firing(&["mail"]);
    let message = script.queue("mail", alert, Firing);
    script.ok(intended(message, 1));
    script.ok(done(message, 1, partial(&[("a", ""), ("b", "550 no such user")], "c: 450 greylisted")));
    for attempt in 2..=5 {
        script.ok(intended(message, attempt));
        script.ok(done(message, attempt, partial(&[], "c: 450 greylisted")));
    }
    let waits = &script.ledger.messages[&message];
    let settled: Vec<(&str, &str)> = waits.recipients.iter().map(|(a, b)| (a.as_str(), b.as_str())).collect();
    assert_eq!(settled, [("a", ""), ("b", "550 no such user")]);
    assert_eq!(script.ledger.paces["mail"].failed_in_a_row, 0);
    let told = script.notification(alert, "mail", Firing);
    assert_eq!((told.state, told.reason.as_str()), (NotificationState::Pending, "c: 450 greylisted"));
    script.ok(intended(message, 6));
    script.ok(done(message, 6, SendOutcome::Sent));
    assert_eq!(script.notification(alert, "mail", Firing).state, NotificationState::Sent);
}

#[test]
fn a_message_that_some_recipients_refused_for_good_counts_as_sent_and_has_the_reason() {
    let (mut script, alert) = firing(&["mail"]);
    let message = script.queue("mail", alert, Firing);
    let reason = "1 of 2 accepted; not b: 550 no such user";
    let some = SendOutcome::SentToSome { reason: reason.into() };
    script.ok(intended(message, 1));
    script.ok(done(message, 1, some));
    let told = script.notification(alert, "mail", Firing);
    assert_eq!((told.state, told.reason.as_str()), (NotificationState::Sent, reason));
    assert!(told.sent_at.is_some() && script.ledger.messages.is_empty());
    assert_eq!(script.ledger.paces["mail"].refused, reason);
    script.ok(alerting(&["mail"]));
    assert_eq!(script.ledger.paces["mail"].refused, reason, "the same settings have the same recipients");
    script.ok(ended("node:n1"));
    script.send("mail", alert, Resolved);
    assert_eq!(script.ledger.paces["mail"].refused, "");
}

#[test]
fn a_message_counts_as_sent_though_one_recipient_never_accepts_it() {
    let (mut script, alert) = firing(&["mail"]);
    let message = script.queue("mail", alert, Firing);
    for attempt in 1..=NOTIFICATION_ATTEMPTS_MAX {
        script.ok(intended(message, attempt));
        script.ok(done(message, attempt, partial(&[("a", "")], "b: 450 greylisted")));
    }
    let told = script.notification(alert, "mail", Firing);
    assert_eq!((told.state, told.reason.as_str()), (NotificationState::Sent, "b: 450 greylisted"));
    assert_eq!(script.ledger.paces["mail"].refused, "b: 450 greylisted");
}

#[test]
fn a_channel_fails_if_no_recipient_accepts() {
    let (mut script, alert) = firing(&["mail"]);
    let message = script.queue("mail", alert, Firing);
    for attempt in 1..=3 {
        script.ok(intended(message, attempt));
        script.ok(done(message, attempt, partial(&[("a", "550 no such user")], "b: 450 greylisted")));
    }
    assert_eq!(script.ledger.paces["mail"].failed_in_a_row, 3);
    assert!(!script.notification(alert, "mail", Firing).may_be_delivered());
}

#[test]
fn the_end_is_sent_though_a_recipient_never_got_the_firing_notification() {
    let (mut script, first) = firing(&["mail"]);
    script.ok(raised("node:n2"));
    let second = script.ledger.applied.index;
    let both = vec![(first, Firing), (second, Firing)];
    script.ok(Body::MessageQueued { channel: "mail".into(), told: both, incident: first, why: Why::First });
    let message = script.ledger.applied.index;
    script.ok(intended(message, 1));
    script.ok(ended("node:n1"));
    assert_eq!(
        script.refused(queued("mail", first, Resolved, Why::News)),
        "TOO_EARLY",
        "an attempt is under way"
    );
    script.ok(done(message, 1, partial(&[("a", "")], "b: 450 greylisted")));
    assert_eq!(
        script.ledger.messages[&message].told,
        [(second, Firing)],
        "the firing notification for n1 is outdated"
    );
    script.send("mail", first, Resolved);
    script.ok(ended("node:n2"));
    assert!(script.ledger.messages.is_empty());
    script.send("mail", second, Resolved);
}

#[test]
fn a_partly_delivered_end_is_withdrawn_when_the_alert_fires_again() {
    let (mut script, alert) = firing(&["mail"]);
    script.send("mail", alert, Firing);
    script.ok(ended("node:n1"));
    let over = script.queue("mail", alert, Resolved);
    script.ok(intended(over, 1));
    script.ok(done(over, 1, partial(&[("a", "")], "b: 450 greylisted")));
    assert!(script.ledger.messages.contains_key(&over));
    script.ok(raised("node:n1"));
    assert!(script.ledger.messages.is_empty());
}

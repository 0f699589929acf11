//! Silences, and the recorded reasons why an alert isn't sent.

use super::tests::{alerting, ended, raised};
use crate::{
    ledger::tests::*,
    limits::{SILENCE_LISTED_MS, SILENCES_MAX},
};

fn silence(starts_at: u64, ends_at: u64) -> Silence {
    let matcher = Matcher { label: "node".to_owned(), op: MatchOp::Equal, value: "n1".to_owned() };
    Silence {
        matchers: vec![matcher],
        starts_at: WallTime(starts_at),
        ends_at: WallTime(ends_at),
        author: String::new(),
        comment: "new disks".to_owned(),
        is_ended: false,
    }
}

#[test]
fn a_silence_has_an_id_an_author_and_an_end() {
    let mut script = Script::new();
    let now = script.now_ms;
    let Reply::Silence(id) = script.ok(Body::SilenceAdded { silence: silence(now, now + 60_000) }) else {
        panic!("the reply has no id")
    };
    assert!(!script.ledger.silences[&id].author.is_empty());
    script.ok(Body::SilenceEnded { id });
    assert_eq!(script.ledger.silences[&id].ends_at, script.ledger.clock);
    assert_eq!(script.refused(Body::SilenceEnded { id }), "ENDED");
    assert_eq!(script.refused(Body::SilenceEnded { id: 99 }), "NOT_FOUND");
}

/// Otherwise it would hold back alerts again, for as long as the clock was ahead.
#[test]
fn an_ended_silence_stays_over_when_the_clock_is_set_back() {
    let mut script = Script::with(&["n1"]);
    let hour = 3_600_000;
    let now = script.now_ms;
    let add =
        |script: &mut Script| match script.ok(Body::SilenceAdded { silence: silence(now, now + 9 * hour) }) {
            Reply::Silence(id) => id,
            other => panic!("{other:?}"),
        };
    let (ended, lasting) = (add(&mut script), add(&mut script));
    script.now_ms = now + hour;
    script.ok(Body::SilenceEnded { id: ended });
    script.now_ms = now + 1_000;
    script.ok(Body::LeaderElected { node: id("n1") });
    assert_eq!(script.ledger.clock, WallTime(now + 1_000));
    assert_eq!(script.ledger.silences[&ended].ends_at, script.ledger.clock);
    assert_eq!(script.ledger.silences[&lasting].ends_at, WallTime(now + 9 * hour));
}

#[test]
fn an_ended_silence_is_listed_for_a_day_and_silences_are_limited() {
    let mut script = Script::new();
    let now = script.now_ms;
    for _ in 0..SILENCES_MAX {
        script.ok(Body::SilenceAdded { silence: silence(now, now + 60_000) });
    }
    let one_more = || Body::SilenceAdded { silence: silence(now, now + 3 * SILENCE_LISTED_MS) };
    assert_eq!(script.refused(one_more()), "TOO_MANY_SILENCES");
    script.now_ms += SILENCE_LISTED_MS + 60_000;
    script.ok(one_more());
    assert_eq!(script.ledger.silences.len(), 1);
}

#[test]
fn an_ended_silence_makes_room_for_a_new_one() {
    let mut script = Script::new();
    let now = script.now_ms;
    let later = || Body::SilenceAdded { silence: silence(now, now + SILENCE_LISTED_MS) };
    script.ok(later());
    script.ok(Body::SilenceAdded { silence: silence(now, now + 60_000) });
    let first_to_end = script.ledger.applied.index;
    for _ in 2..SILENCES_MAX {
        script.ok(Body::SilenceAdded { silence: silence(now, now + 120_000) });
    }
    assert_eq!(script.refused(later()), "TOO_MANY_SILENCES", "none has ended");
    script.now_ms += 120_000;
    script.ok(later());
    assert_eq!(script.ledger.silences.len(), SILENCES_MAX);
    assert!(!script.ledger.silences.contains_key(&first_to_end));
    for _ in 2..SILENCES_MAX {
        script.ok(later());
    }
    assert_eq!(script.refused(later()), "TOO_MANY_SILENCES", "all are active");
    let Some(id) = script.ledger.silences.keys().next().copied() else { panic!("there are many") };
    script.ok(Body::SilenceEnded { id });
    script.ok(later());
}

#[test]
fn a_silence_without_matchers_or_duration_is_rejected() {
    let mut script = Script::new();
    let now = script.now_ms;
    let mut bare = silence(now, now + 1_000);
    bare.matchers.clear();
    assert_eq!(script.refused(Body::SilenceAdded { silence: bare }), "INVALID");
    assert_eq!(script.refused(Body::SilenceAdded { silence: silence(now + 1_000, now) }), "INVALID");
    assert_eq!(script.refused(Body::SilenceAdded { silence: silence(0, 1) }), "INVALID");
}

#[test]
fn the_reason_for_muting_is_recorded_once_until_a_message_is_queued() {
    let mut script = Script::with(&["n1"]);
    script.ok(alerting(&["hook"]));
    script.ok(raised("node:n1"));
    let alert = script.ledger.applied.index;
    let muted = |reason: &str| Body::AlertsMuted {
        alerts: vec![alert],
        channels: vec!["hook".to_owned()],
        reason: reason.into(),
    };
    script.ok(muted("silence 12"));
    assert_eq!(script.refused(muted("silence 12")), "UNCHANGED");
    script.ok(muted("maintenance"));
    let told = |script: &Script| script.ledger.alerts[&alert].notifications[0].clone();
    assert_eq!(
        (told(&script).state, told(&script).reason.as_str()),
        (NotificationState::Suppressed, "maintenance")
    );
    let firing = vec![(alert, Phase::Firing)];
    script.ok(muted(""));
    assert!(script.ledger.alerts[&alert].notifications.is_empty(), "it isn't muted any more");
    assert_eq!(script.refused(muted("")), "UNCHANGED");
    script.ok(muted("maintenance"));
    script.ok(Body::MessageQueued { channel: "hook".into(), told: firing, incident: alert, why: Why::First });
    assert_eq!((told(&script).state, told(&script).reason.as_str()), (NotificationState::Pending, ""));
    assert_eq!(script.refused(muted("silence 12")), "UNCHANGED");
    script.ok(ended("node:n1"));
    assert_eq!(told(&script).state, NotificationState::Suppressed, "it was over before it could be told");
}

//! Scenarios: sending messages, with intents, attempts, answers that are late or missing, and leaders that are lost in
//! between.

use super::{super::*, after_loss, notification};
use crate::{
    alerting::delivery::outbox::{MAX_IN_FLIGHT, SEND_WITHIN},
    ledger::{NotificationState, Phase},
    recovery::harness::{Play, singleton},
};

#[test]
fn a_lost_leader_causes_at_most_one_repetition_and_no_loss() {
    // The leader is lost at every multiple of 10 ms: before and after the intent, while sending, and before the result.
    for after in (0..150).step_by(10) {
        let (mut play, _) = after_loss();
        play.answers_after.insert("hook".to_owned(), 60);
        while play.count("alert NodeDead") == 0 {
            play.run(10);
        }
        play.run(after);
        play.new_leader();
        let became = play.now;
        let before = play.told.len();
        play.run(30_000);
        let told = play.told.len();
        assert!((1..=2).contains(&told), "{after} ms after it was raised: {:?}", play.told);
        let cut_off = notification(&play, Phase::Firing).uncertain;
        assert!(told == 1 || cut_off, "a repetition is marked");
        if cut_off {
            let resent = play.trace.iter().rfind(|line| line.contains("send hook firing #2"));
            let at: u64 = resent.and_then(|line| line.split(' ').next()?.parse().ok()).expect("sent again");
            assert!(at >= became + 5_000, "the successor waits: {at}, leader since {became}");
        } else {
            assert!(before == told || told == 1);
        }
        assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Sent);
        assert_eq!(play.count("alert NodeDead"), 1);
    }
}

#[test]
fn nothing_is_sent_before_the_intent_is_committed() {
    let (mut play, _) = after_loss();
    while play.ledger.messages.is_empty() {
        play.run(10);
    }
    play.commits = false;
    play.run(4_000);
    assert!(play.told.is_empty());
    play.commits = true;
    play.run(1_100);
    assert_eq!(play.told.len(), 1);
}

#[test]
fn nothing_is_sent_if_the_intent_is_committed_too_late() {
    let (mut play, _) = after_loss();
    while play.ledger.messages.is_empty() {
        play.run(10);
    }
    play.commits = false;
    play.run(u64::try_from(SEND_WITHIN.as_millis()).expect("small") + 100);
    play.commits = true;
    play.run(1_000);
    assert_eq!(play.count("send hook firing #1"), 0);
    play.run(5_000);
    assert_eq!(play.count("send hook firing #2"), 1);
    assert_eq!(play.told.len(), 1);
}

#[test]
fn a_refusing_channel_is_tried_again_with_growing_delays_and_a_limit() {
    let (mut play, _) = after_loss();
    play.refuses.insert("hook".to_owned());
    play.run(20_000);
    let times: Vec<u64> = play
        .trace
        .iter()
        .filter(|line| line.contains("send hook"))
        .map(|line| line.split(' ').next().expect("a time").parse().expect("a number"))
        .collect();
    let waits: Vec<u64> = times.windows(2).map(|pair| (pair[1] - pair[0]) / 1_000).collect();
    assert_eq!(waits, [1, 2, 4, 8], "{times:?}");
    play.tick = 200;
    play.run(1_300_000);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Failed);
    assert_eq!(play.count("send hook"), 24);
}

#[test]
fn a_message_fails_if_the_sender_of_its_last_attempt_is_lost() {
    let (mut play, _) = after_loss();
    play.refuses.insert("hook".to_owned());
    play.tick = 200;
    while play.ledger.messages.values().next().is_none_or(|message| message.attempts < 24) {
        play.run(200);
    }
    play.tick = 10;
    let message = play.ledger.messages.values_mut().next().expect("a message");
    message.intent = Some(crate::ledger::Intent { attempt: 24, term: 1, send_within_ms: 5_000 });
    play.new_leader();
    play.run(4_900);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Pending);
    play.run(1_000);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Failed);
    assert_eq!(play.count("send hook firing #25"), 0);
}

#[test]
fn a_slow_channel_doesnt_delay_others() {
    let mut play = Play::new(&[""; 10]);
    play.channels(&["slow", "hook"]);
    play.answers_after.insert("slow".to_owned(), 4_000);
    play.apply((0..8).map(|i| singleton(&format!("job-{i}"))).collect());
    for i in 0..8 {
        play.broken.insert(format!("job-{i}"));
    }
    // An alert waits 2 s for its cause.
    play.run(4_000);
    let alerts = play.ledger.alerts.len();
    assert!(alerts >= 8, "{alerts}");
    let sent = |play: &Play, channel: &str| play.told.iter().filter(|told| told.starts_with(channel)).count();
    assert!(sent(&play, "hook firing") >= 8);
    assert_eq!(sent(&play, "slow firing"), MAX_IN_FLIGHT);
    play.run(3_000);
    assert_eq!(sent(&play, "slow firing"), 2 * MAX_IN_FLIGHT);
}

#[test]
fn resolved_is_sent_after_firing_even_if_firing_is_late() {
    let (mut play, host) = after_loss();
    play.answers_after.insert("hook".to_owned(), 3_000);
    while play.count("send hook") == 0 {
        play.run(10);
    }
    play.return_of(&host);
    play.run(2_000);
    assert_eq!(play.told.len(), 1, "the firing message isn't settled");
    play.run(2_000);
    assert_eq!(play.told.len(), 2);
    assert!(play.refused.is_empty(), "{:?}", play.refused);
}

#[test]
fn an_attempt_without_an_answer_is_given_up() {
    let (mut play, _) = after_loss();
    play.answers_after.insert("hook".to_owned(), 1_000_000);
    while play.count("send hook") == 0 {
        play.run(10);
    }
    play.answers_after.clear();
    play.run(5_500);
    assert_eq!(play.told.len(), 1);
    play.run(2_000);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Sent);
}

/// The channel `hook` has a time-out of 20 s, answers after 15 s, and was just sent the first message.
fn slow_hook() -> Play {
    let (mut play, _) = after_loss();
    let mut config = play.ledger.alerting.clone();
    config.channels.get_mut("hook").expect("the only channel").timeout_ms = 20_000;
    play.alerting(config);
    play.answers_after.insert("hook".to_owned(), 15_000);
    while play.count("send hook") == 0 {
        play.run(10);
    }
    play
}

#[test]
fn a_channel_with_a_longer_time_out_is_given_that_time() {
    let mut play = slow_hook();
    play.run(14_000);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Pending);
    play.run(2_000);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Sent);
    assert_eq!((play.told.len(), play.count("send hook firing #2")), (1, 0));
}

#[test]
fn a_new_leader_waits_for_the_longer_time_out_too() {
    let mut play = slow_hook();
    play.new_leader();
    play.run(19_500);
    assert_eq!(play.count("send hook firing #2"), 0, "the lost leader may still be sending");
    play.run(1_000);
    assert_eq!(play.count("send hook firing #2"), 1);
}

#[test]
fn a_new_leader_waits_for_a_late_intent_of_an_older_one() {
    let (mut play, _) = after_loss();
    while play.ledger.messages.is_empty() {
        play.run(10);
    }
    play.new_leader();
    play.run(20);
    let message = *play.ledger.messages.keys().next().expect("a message");
    let (attempt, term, send_within_ms) = (1, play.term - 1, 5_000);
    play.commit(Body::MessageIntended { message, attempt, term, send_within_ms });
    play.run(4_900);
    assert!(play.told.is_empty(), "{:?}", play.trace);
    play.run(1_000);
    assert_eq!((play.told.len(), play.count("send hook firing #2")), (1, 1));
}

#[test]
fn a_result_whose_entry_was_lost_is_proposed_again() {
    let (mut play, _) = after_loss();
    while play.count("send hook") == 0 {
        play.run(10);
    }
    play.commits = false;
    play.run(500);
    play.commits = true;
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Pending);
    play.run(1_500);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Sent);
    assert_eq!(play.told.len(), 1);
}

#[test]
fn a_late_answer_doesnt_count_for_the_next_attempt() {
    let (mut play, _) = after_loss();
    play.answers_after.insert("hook".to_owned(), 7_500);
    while play.count("send hook") == 0 {
        play.run(10);
    }
    let first = play.now;
    play.answers_after.insert("hook".to_owned(), 2_000);
    play.run(7_800);
    assert!(play.time_of("send hook firing #2") < first + 7_500);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Pending);
    play.run(2_000);
    assert_eq!(notification(&play, Phase::Firing).state, NotificationState::Sent);
    assert_eq!(play.told.len(), 2);
}

#[test]
fn a_failing_channel_gets_firing_alerts_before_ends() {
    let mut play = Play::new(&[""]);
    play.channels(&["hook"]);
    play.raise("Disk", "old", &[]);
    play.run(5_000);
    play.refuses.insert("hook".to_owned());
    play.raise("Disk", "new", &[]);
    play.run(10_000);
    play.end("old");
    play.run(100);
    play.refuses.clear();
    play.run(60_000);
    let told: Vec<&str> = play.told_to("hook").into_iter().filter(|told| !told.contains("hook")).collect();
    assert_eq!(told, ["firing old", "firing new", "resolved old"]);
}

#[test]
fn no_end_is_sent_after_an_uncertain_start_if_the_alert_fires_again() {
    let mut play = Play::new(&[""]);
    play.channels(&["hook"]);
    play.answers_too_late.insert("hook".to_owned());
    play.answers_after.insert("hook".to_owned(), 5_000);
    play.raise("Disk", "disk", &[]);
    play.run(7_000);
    play.end("disk");
    play.run(200);
    play.raise("Disk", "disk", &[]);
    play.run(20_000);
    play.answers_too_late.clear();
    play.run(100_000);
    assert!(play.told_to("hook").iter().all(|told| told.starts_with("firing")), "{:?}", play.told);
    play.end("disk");
    play.run(60_000);
    let ends = play.told_to("hook").into_iter().filter(|told| told.starts_with("resolved")).count();
    assert_eq!(ends, 1, "{:?}", play.told);
}

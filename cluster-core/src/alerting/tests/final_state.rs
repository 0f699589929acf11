//! Alerts begin, end and come back at random, while receivers fail and leaders crash. The last message that a channel
//! gets about an alert has its true state, and no channel gets the same state twice without need.

use super::crashes::Dice;
use crate::{
    ledger::{AlertingConfig, Channel, Phase, Route, Why},
    recovery::harness::{Got, Play},
};

const SEEDS: u64 = 24;
const STEPS: u64 = 40;
const KEYS: u64 = 4;
const CHANNELS: [(&str, &str); 5] = [
    ("hook", "webhook"),
    ("screen", "console"),
    ("chat", "slack"),
    ("pager", "pagerduty"),
    ("am", "alertmanager"),
];

fn fires(play: &Play, key: &str) -> bool {
    play.ledger.alerts.values().any(|alert| alert.dedup_key == key && alert.ends_at.is_none())
}

fn play(seed: u64) -> Play {
    let (mut play, mut dice) = (Play::new(&["", "", ""]), Dice(seed));
    let channels = CHANNELS.map(|(name, kind)| (name.to_owned(), Channel::new(kind, 5_000))).into();
    let all = CHANNELS.map(|(name, _)| name.to_owned()).to_vec();
    play.alerting(AlertingConfig { channels, routes: vec![Route::to(all)], ..AlertingConfig::default() });
    for (name, _) in CHANNELS {
        play.answers_after.insert(name.to_owned(), 10 + dice.roll(800));
    }
    for _ in 0..STEPS {
        let channel = CHANNELS[usize::try_from(dice.roll(5)).expect("small")].0.to_owned();
        let key = format!("disk {}", dice.roll(KEYS));
        match dice.roll(12) {
            0 => drop(play.refuses.insert(channel)),
            1 => drop(play.answers_too_late.insert(channel)),
            2 | 4 => {
                play.refuses.remove(&channel);
                play.answers_too_late.remove(&channel);
            }
            3 => play.new_leader(),
            _ if fires(&play, &key) => play.end(&key),
            _ => play.raise("Disk", &key, &[]),
        }
        play.run([10, 100, 700, 3_000, 12_000][usize::try_from(dice.roll(5)).expect("small")]);
    }
    play.refuses.clear();
    play.answers_too_late.clear();
    play.tick = 100;
    play.run(200_000);
    play
}

/// The messages that a channel got about a key, in order: the phase of each, and whether it may be repeated.
fn heard(play: &Play, channel: &str, key: &str) -> Vec<(Phase, bool)> {
    let of_it = |got: &Got| {
        let excused = got.message.maybe_repeated
            || got.message.uncertain
            || matches!(got.message.why, Why::Repeat { .. });
        let told = got.message.told.iter().filter(|(id, _)| play.ledger.alerts[id].dedup_key == key);
        // If a start may have arrived, its end is sent, too. If an end may have arrived, the next start is sent.
        let is_uncertain = |id: &u64, phase| {
            play.ledger.alerts[id].told(channel, phase).is_some_and(|notification| notification.uncertain)
        };
        let uncertain = |id: &u64| {
            let earlier = play.ledger.alerts.range(..id).rfind(|(_, alert)| alert.dedup_key == key);
            is_uncertain(id, Phase::Firing)
                || earlier.is_some_and(|(earlier, _)| is_uncertain(earlier, Phase::Resolved))
        };
        told.map(move |(id, phase)| (*phase, excused || uncertain(id))).collect::<Vec<_>>()
    };
    play.got.iter().filter(|got| got.message.channel == channel).flat_map(of_it).collect()
}

#[test]
#[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
fn the_last_message_about_an_alert_has_its_true_state() {
    let mut told = 0;
    for seed in 0..SEEDS {
        let play = play(seed);
        for (channel, _) in CHANNELS {
            for key in (0..KEYS).map(|n| format!("disk {n}")) {
                let heard = heard(&play, channel, &key);
                told += heard.len();
                let truth = if fires(&play, &key) { Phase::Firing } else { Phase::Resolved };
                let last = heard.last().map_or(Phase::Resolved, |(phase, _)| *phase);
                assert_eq!(
                    last,
                    truth,
                    "seed {seed}: {channel} on {key}: {heard:?}\n{}",
                    play.trace.join("\n")
                );
                for two in heard.windows(2) {
                    let again = two[0].0 == two[1].0;
                    assert!(!again || two[0].1 || two[1].1, "seed {seed}: {channel} on {key}: {heard:?}");
                }
            }
        }
        assert!(play.ledger.messages.is_empty(), "seed {seed}");
    }
    assert!(told > 400, "the scenarios cause enough messages: {told}");
}

//! Scenarios: alerts that share an incident, that come and go, or that don't fit into one message.

use super::{
    super::*,
    pipeline::{chat, config, play},
};
use crate::{
    ledger::{Phase, Severity},
    limits::MESSAGE_ALERTS_MAX,
    recovery::harness::Play,
};

fn raise(play: &mut Play, key: &str, severity: Severity) {
    play.commit(Body::AlertRaised {
        name: "Disk".to_owned(),
        severity,
        dedup_key: key.to_owned(),
        failure: None,
        labels: BTreeMap::new(),
        summary: key.into(),
        description: "".into(),
    });
}

fn fires(play: &Play, name: &str) -> bool {
    play.ledger.alerts.values().any(|alert| alert.name == name && alert.ends_at.is_none())
}

fn incidents(play: &Play) -> Vec<u64> {
    play.got.iter().map(|got| got.message.incident).collect()
}

#[test]
fn a_critical_alert_doesnt_join_the_incident_of_a_warning() {
    let mut play = play(config(&[("pager", "pagerduty")]));
    raise(&mut play, "slow", Severity::Warning);
    play.run(3_000);
    raise(&mut play, "down", Severity::Critical);
    let began = play.now;
    play.run(3_000);
    assert_eq!(play.told_to("pager"), ["firing slow", "firing down"]);
    assert_ne!(play.got[0].message.incident, play.got[1].message.incident);
    assert!(play.got[1].at < began + 1_500, "it doesn't wait for the interval of the other");
    play.end("slow");
    play.run(500);
    assert!(!play.got[2].message.open, "the warning's incident is closed by itself: {:?}", play.got[2]);
}

#[test]
fn alerts_that_begin_together_share_an_incident() {
    let mut play = play(config(&[("pager", "pagerduty")]));
    raise(&mut play, "a", Severity::Critical);
    play.run(5_000);
    raise(&mut play, "b", Severity::Warning);
    play.run(60_000);
    raise(&mut play, "c", Severity::Critical);
    play.run(20_000);
    assert_eq!(play.told_to("pager"), ["firing a", "firing b", "firing c"]);
    let incidents = incidents(&play);
    assert!(incidents[0] == incidents[1] && incidents[1] != incidents[2], "{incidents:?}");
}

#[test]
fn alerts_that_dont_fit_into_a_message_follow_at_once() {
    for kind in ["slack", "pagerduty"] {
        let mut config = config(&[("full", kind)]);
        config.routes[0].group_interval_ms = Some(60_000);
        let mut play = play(config);
        for n in 0..MESSAGE_ALERTS_MAX + 88 {
            raise(&mut play, &format!("disk {n}"), Severity::Warning);
        }
        play.run(5_000);
        let told: Vec<usize> = play.got.iter().map(|got| got.message.told.len()).collect();
        assert_eq!(told, [MESSAGE_ALERTS_MAX, 88], "{kind}");
        assert_eq!(incidents(&play)[0], incidents(&play)[1], "{kind}");
    }
}

#[test]
fn the_rest_of_a_burst_follows_soon() {
    let mut config = config(&[("chat", "slack")]);
    config.routes[0].group_interval_ms = Some(60_000);
    let mut play = play(config);
    for n in 0..30 {
        raise(&mut play, &format!("disk {n}"), Severity::Warning);
        play.run(50);
    }
    play.run(3_000);
    let told: usize = play.got.iter().map(|got| got.message.told.len()).sum();
    assert_eq!((play.got.len(), told), (2, 30));
    raise(&mut play, "later", Severity::Warning);
    play.run(30_000);
    assert_eq!(play.got.len(), 2, "it waits for the interval");
}

#[test]
fn a_group_is_repeated_in_one_message_also_while_another_alert_flaps() {
    let mut config = config(&[("chat", "slack")]);
    config.routes[0].repeat_ms = Some(20_000);
    config.routes[0].group_interval_ms = Some(2_000);
    let mut play = play(config);
    for key in ["a", "b", "c", "d", "e"] {
        play.raise("Disk", key, &[]);
        play.run(3_000);
    }
    let before = play.got.len();
    for _ in 0..7 {
        play.raise("Disk", "flaps", &[]);
        play.run(3_000);
        play.end("flaps");
        play.run(3_000);
    }
    let repeats = |key: &str| {
        let key = format!("firing {key}");
        play.told_to("chat")[before..].iter().filter(|told| told.split("; ").any(|one| one == key)).count()
    };
    assert!((2..=3).contains(&repeats("a")), "{:?}", play.told);
    assert_eq!((repeats("a"), repeats("a")), (repeats("b"), repeats("e")), "{:?}", play.told);
}

#[test]
fn an_alert_that_comes_and_goes_causes_few_messages() {
    for (name, kind) in [("chat", "slack"), ("hook", "webhook"), ("pager", "pagerduty")] {
        let mut play = play(config(&[(name, kind)]));
        for _ in 0..20 {
            play.raise("Disk", "flaps", &[]);
            play.run(3_000);
            play.end("flaps");
            play.run(3_000);
        }
        play.run(120_000);
        assert!(play.got.len() <= 4, "{kind}: {:?}", play.told);
        assert_eq!(play.got.last().expect("told").message.told[0].1, Phase::Resolved, "{kind}");
    }
}

#[test]
fn an_alert_that_fires_again_before_its_end_was_sent_continues() {
    let mut play = chat();
    play.raise("Disk", "stays", &[]);
    play.raise("Disk", "a", &[]);
    play.run(3_000);
    play.end("a");
    play.run(1_000);
    play.raise("Disk", "a", &[]);
    play.run(60_000);
    assert_eq!(play.told_to("chat").len(), 1, "{:?}", play.told);
    play.end("a");
    play.run(60_000);
    assert_eq!(play.told_to("chat")[1..], ["resolved a"]);
    assert!(play.refused.is_empty(), "{:?}", play.refused);
}

#[test]
fn a_node_that_comes_and_goes_is_soon_covered_by_one_alert() {
    for kind in ["slack", "webhook"] {
        let mut play = play(config(&[("told", kind)]));
        for _ in 0..15 {
            play.lose(&["n3"]);
            play.run(3_000);
            play.return_of("n3");
            play.run(4_000);
        }
        // Three deaths with their ends, and the quarantine.
        assert!(play.got.len() <= 7, "{kind}: {:?}", play.told);
        assert!(fires(&play, "Quarantined"), "{kind}");
        play.lose(&["n3"]);
        play.run(61_000);
        assert!(fires(&play, "NodeDead"), "{kind}: it stays away");
    }
}

#[test]
fn the_end_of_a_recurring_alert_has_the_id_of_its_first_message() {
    let mut play = Play::new(&[""]);
    play.channels(&["hook"]);
    play.raise("Disk", "disk", &[]);
    play.run(5_000);
    let first = *play.ledger.alerts.keys().next().expect("it fires");
    play.answers_after.insert("hook".to_owned(), 1_000);
    play.end("disk");
    play.raise("Disk", "disk", &[]);
    play.run(60_000);
    play.end("disk");
    let last = *play.ledger.alerts.keys().last().expect("it fired");
    assert_ne!(first, last);
    let of = |id| Notice::of(&play.ledger, id, Phase::Resolved, "n1", 1).expect("it ended");
    let told = of(last).as_first_told(&play.ledger, last, "hook");
    assert_eq!((told.id, told.starts_at), (first.to_string(), play.ledger.alerts[&first].starts_at));
    let elsewhere = of(last).as_first_told(&play.ledger, last, "pager");
    assert_eq!(elsewhere.id, last.to_string());
}

#[test]
fn a_critical_alert_that_comes_back_opens_its_own_incident() {
    let mut play = play(config(&[("pager", "pagerduty")]));
    for (first, second) in [("disk", "shop"), ("shop", "disk")] {
        raise(&mut play, first, Severity::Critical);
        raise(&mut play, second, Severity::Critical);
        play.run(20_000);
        play.end("shop");
        play.run(60_000);
        raise(&mut play, "shop", Severity::Critical);
        play.run(20_000);
        let keys: Vec<String> = play
            .got
            .iter()
            .filter(|got| got.message.told.iter().any(|(_, phase)| *phase == Phase::Firing))
            .map(|got| play.ledger.alerts[&got.message.incident].incident_key(got.message.incident))
            .collect();
        let last_two = &keys[keys.len() - 2..];
        assert_ne!(last_two[0], last_two[1], "it pages people again: {keys:?}");
        play.end("shop");
        play.end("disk");
        play.run(120_000);
        assert!(play.ledger.messages.is_empty());
    }
}

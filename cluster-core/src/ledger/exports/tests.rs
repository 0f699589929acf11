use crate::{
    ledger::tests::*,
    limits::{EVENTS_MAX, EXPORTS_MAX, NAME_BYTES},
};

fn advanced(name: &str, next: u64) -> Body {
    Body::ExportsAdvanced { next: [(name.to_owned(), next)].into() }
}

fn numbers(ledger: &Ledger, from: u64) -> Vec<u64> {
    ledger.events_from(from).map(|(number, _)| number).collect()
}

#[test]
fn an_event_keeps_its_number_when_older_ones_are_forgotten() {
    let mut script = Script::with(&["n1"]);
    let first = script.ledger.next_event();
    script.ok(Body::LeaderElected { node: id("n1") });
    assert_eq!(numbers(&script.ledger, first), [first]);
    let newest = script.ledger.events.back().cloned().unwrap();
    for _ in 0..EVENTS_MAX - 1 {
        script.ok(Body::LeaderElected { node: id("n1") });
    }
    assert_eq!(script.ledger.events_from(first).next(), Some((first, &*newest)));
    assert_eq!(script.ledger.next_event(), first + EVENTS_MAX as u64);
    assert_eq!(numbers(&script.ledger, 0).first(), Some(&first), "older ones are forgotten");
    assert_eq!(numbers(&script.ledger, u64::MAX), [0_u64; 0]);
}

#[test]
fn a_position_only_grows_up_to_the_newest_event() {
    let mut script = Script::with(&["n1", "n2"]);
    let end = script.ledger.next_event();
    let events = script.ledger.events.len();
    script.ok(advanced("logs", 1));
    script.ok(advanced("logs", 0));
    assert_eq!(script.ledger.exports["logs"], 1);
    script.ok(advanced("logs", end + 9));
    assert_eq!(script.ledger.exports["logs"], end);
    assert_eq!(script.ledger.events.len(), events, "it is no event itself");
    assert_eq!(script.refused(advanced("", 1)), "INVALID");
    assert_eq!(script.refused(advanced(&"x".repeat(NAME_BYTES + 1), 1)), "INVALID");
}

#[test]
fn the_positions_are_limited() {
    let mut script = Script::with(&["n1", "n2"]);
    script.ok(advanced("old", 1));
    for number in 0..EXPORTS_MAX {
        script.ok(advanced(&format!("e{number}"), 2));
    }
    assert_eq!(script.ledger.exports.len(), EXPORTS_MAX);
    assert!(!script.ledger.exports.contains_key("old"));
}

#[test]
fn level_1_counts_no_forgotten_events() {
    let mut script = Script::new();
    script.level = 1;
    script.ok(node_up("n1", 1, None));
    for _ in 0..EVENTS_MAX {
        script.ok(Body::LeaderElected { node: id("n1") });
    }
    assert_eq!(script.ledger.forgotten_events, 0);
}

//! Scenarios: which texts are stored with ids, and which may be translated.

use super::super::*;
use crate::{
    ledger::{AgentState, Phase},
    recovery::harness::{Play, singleton},
    text::{Part, Text, catalogue::alerts},
};

/// A cluster with one alert, about an agent that was down.
fn agent_was_down() -> Play {
    let mut play = Play::new(&[""; 5]);
    play.apply(vec![singleton("counter")]);
    play.run(200);
    play.agent_is("n3", AgentState::Stalled);
    play.run(10_500);
    play.agent_is("n3", AgentState::Up);
    play.run(1_000);
    play
}

#[test]
fn built_in_alerts_have_ids() {
    let play = agent_was_down();
    let alert = play.ledger.alerts.values().next().expect("an alert").clone();
    assert!(matches!(alert.summary.parts(), Some(Part::Template(id, _)) if id == alerts::AGENT_STALLED.id));
    assert!(alert.description.has_ids() && alert.resolution.has_ids());
}

#[test]
fn only_built_in_alerts_are_translated_by_their_wording() {
    let mut play = Play::new(&[""; 3]);
    for (name, expected) in [("NodeDead", Text::from("a is back")), ("Mine", Text::literal("b is back"))] {
        play.raise(name, &expected, &[]);
        let id = *play.ledger.alerts.keys().next_back().expect("an alert");
        let notice = Notice::of(&play.ledger, id, Phase::Firing, "n1", 1).expect("it fires");
        assert_eq!(notice.texts.expect("texts").summary, expected);
    }
}

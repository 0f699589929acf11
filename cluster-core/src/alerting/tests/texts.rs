//! Scenarios: which texts are stored with ids, and which may be translated.

use super::super::*;
use crate::{
    ledger::{AgentState, Phase, SavedContent},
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
fn built_in_alerts_have_ids_from_level_3_on() {
    let mut play = agent_was_down();
    let alert = play.ledger.alerts.values().next().expect("an alert").clone();
    assert!(matches!(alert.summary.parts(), Some(Part::Template(id, _)) if id == alerts::AGENT_STALLED.id));
    assert!(alert.description.has_ids() && alert.resolution.has_ids());

    let Alert { name, severity, dedup_key, failure, labels, summary, description, resolution, .. } = alert;
    let mut diagnosis = Box::new(ledger::Diagnosis::unknown());
    diagnosis.recommended = summary.clone();
    let bodies = [
        Body::AlertEnded { dedup_key: dedup_key.clone(), summary: resolution },
        Body::AlertRaised { name, severity, dedup_key, failure, labels, summary, description },
        Body::FailureDiagnosed { failure: crate::ids::FailureId(1), diagnosis },
    ];
    for body in &bodies {
        assert_eq!(play.ledger.with_storable_texts(body.clone()).needed_level(), 3);
    }
    play.ledger.level = 2;
    let levels = bodies.map(|body| play.ledger.with_storable_texts(body).needed_level());
    assert_eq!(levels, [1, 1, 2]);
}

#[test]
fn a_restore_at_level_2_has_no_ids() {
    let alerts = agent_was_down().ledger.alerts.iter().map(|(id, alert)| (*id, alert.clone())).collect();
    let mut content = SavedContent { alerts, ..SavedContent::default() };
    content.reduce_to_level_2();
    let alert = content.alerts.values().next().expect("an alert");
    assert!(!alert.summary.has_ids() && !alert.description.has_ids() && !alert.resolution.has_ids());
    assert_eq!(alert.resolution, "n3's agent is up again");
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

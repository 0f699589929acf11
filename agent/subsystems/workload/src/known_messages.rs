//! Puts what a rule for log messages has found into the terms of diagnoses.

use cluster_core::{ledger::Cause, text::Text};
use holdfast_logs::{known, secrets};

/// What a rule for messages names as the cause, in the terms of diagnoses.
pub fn cause(cause: known::Cause) -> Cause {
    match cause {
        known::Cause::OutOfMemory => Cause::OutOfMemory,
        known::Cause::DiskFull => Cause::DiskFull,
        known::Cause::DiskFailing => Cause::DiskFailing,
        known::Cause::Network => Cause::NetworkLossy,
        known::Cause::DependencyDown => Cause::DependencyDown,
        known::Cause::BadConfiguration | known::Cause::Permission | known::Cause::Certificate => {
            Cause::BadConfiguration
        }
        known::Cause::Crashed => Cause::WorkloadCrashed,
        known::Cause::Hung => Cause::WorkloadHung,
        known::Cause::ClockJump => Cause::ClockJump,
        known::Cause::Overloaded => Cause::Overloaded,
        known::Cause::Other => Cause::Unknown,
    }
}

/// A sentence, as a part of another one.
pub fn clause(sentence: &str) -> String {
    const BEGINNINGS: [&str; 9] = ["The ", "A ", "An ", "Its ", "It ", "No ", "Memory ", "Too ", "There "];
    let text = sentence.trim_end_matches('.');
    match text.chars().next() {
        Some(first) if BEGINNINGS.iter().any(|word| text.starts_with(word)) => {
            format!("{}{}", first.to_ascii_lowercase(), &text[1..])
        }
        _ => text.to_owned(),
    }
}

/// What a known message means, as a part of a sentence, and without secrets.
pub fn meaning(found: &known::Match<'_>) -> Text {
    let english = clause(&found.summary);
    let shown = |name: &&str| {
        let capture =
            found.captures.iter().find(|(other, value)| other == name && found.summary.contains(value));
        capture.map_or("", |(_, value)| value.as_str())
    };
    let text = match &found.built_in_names {
        Some(names) => Text::of_log_rule(english, found.rule, &names.iter().map(shown).collect::<Vec<_>>()),
        None => Text::literal(&english),
    };
    text.filtered(|text| secrets::mask(text).into_owned())
}

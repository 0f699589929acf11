//! Reads `[[route]]` with its `[[route.escalate]]`, and `[[inhibit]]`.

use super::{
    super::{document::Section, workload::time},
    channels, check_count, condition_at, labels, needed_condition, schedule_of,
};
use crate::mistakes::Mistakes;
use cluster_core::{
    ledger::{AlertingConfig, Escalation, Inhibit, Route},
    limits::{ALERTING_WAIT_MAX_MS, ESCALATIONS_MAX},
};

/// The minimum of `repeat`. People stop reading messages that are repeated more often.
const SHORTEST_REPEAT_MS: u64 = 1_000;
pub(super) const KEYS: [&str; 9] = [
    "match",
    "channels",
    "group_by",
    "group_wait",
    "group_interval",
    "repeat",
    "continue",
    "schedule",
    "escalate",
];
pub(super) const ESCALATION_KEYS: [&str; 3] = ["after", "channels", "schedule"];
pub(super) const INHIBIT_KEYS: [&str; 3] = ["source", "target", "equal"];

/// `config` has the channels and schedules that a route can name.
pub(super) fn read(section: &Section<'_>, config: &AlertingConfig, mistakes: &mut Mistakes) -> Route {
    mistakes.only(section, &KEYS);
    let wait = |key| time(section, key, 0..=ALERTING_WAIT_MAX_MS);
    let repeat = time(section, "repeat", SHORTEST_REPEAT_MS..=ALERTING_WAIT_MAX_MS);
    let escalations = mistakes.or_default(section.sections("escalate"));
    mistakes.or_default(check_count(section, "escalate", escalations.len(), ESCALATIONS_MAX));
    Route {
        condition: mistakes.or_default(condition_at(section, "match")),
        channels: match section.texts("channels") {
            // An empty list means that nobody is notified of these alerts.
            Ok(Some(none)) if none.is_empty() => none,
            _ => channels(section, config, mistakes),
        },
        group_by: mistakes.or_default(labels(section, "group_by")),
        group_wait_ms: mistakes.or_default(wait("group_wait")),
        group_interval_ms: mistakes.or_default(wait("group_interval")),
        repeat_ms: mistakes.or_default(repeat),
        go_on: mistakes.or_default(section.boolean("continue")).unwrap_or(false),
        schedule: mistakes.or_default(schedule_of(section, config)),
        escalations: escalations
            .iter()
            .take(ESCALATIONS_MAX)
            .map(|e| escalation(e, config, mistakes))
            .collect(),
    }
}

fn escalation(section: &Section<'_>, config: &AlertingConfig, mistakes: &mut Mistakes) -> Escalation {
    mistakes.only(section, &ESCALATION_KEYS);
    let after_ms = mistakes.or_default(time(section, "after", 0..=ALERTING_WAIT_MAX_MS));
    if !section.has("after") {
        mistakes.missing(section, "has no after; add after = \"15m\"");
    }
    Escalation {
        after_ms: after_ms.unwrap_or_default(),
        channels: channels(section, config, mistakes),
        schedule: mistakes.or_default(schedule_of(section, config)),
    }
}

pub(super) fn inhibit(section: &Section<'_>, mistakes: &mut Mistakes) -> Inhibit {
    mistakes.only(section, &INHIBIT_KEYS);
    Inhibit {
        source: needed_condition(section, "source", "alert == 'NodeDead'", mistakes),
        target: needed_condition(section, "target", "alert == 'WorkloadDown'", mistakes),
        equal: mistakes.or_default(labels(section, "equal")).unwrap_or_default(),
    }
}

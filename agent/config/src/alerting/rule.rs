//! Reads `[[rule]]`, which defines a user's own alert.

use super::{
    super::{
        document::{FileError, Section},
        names::check_name,
        workload::{one_of, time},
    },
    condition::check_rule_condition,
    link, short,
};
use crate::mistakes::Mistakes;
use cluster_core::{
    alerting::{RULE_LABELS_MAX, check_rule_name},
    ledger::{AlertingConfig, Over, Rule, Severity},
    limits::{ALERTING_WAIT_MAX_MS, DESCRIPTION_BYTES, NAME_BYTES, SENTENCE_BYTES, VALUE_BYTES},
};
use std::collections::BTreeMap;

pub(super) const KEYS: [&str; 9] =
    ["name", "over", "when", "for", "severity", "summary", "description", "labels", "runbook"];

/// `config` has the rules before this one.
pub(super) fn read(section: &Section<'_>, config: &AlertingConfig, mistakes: &mut Mistakes) -> Rule {
    mistakes.only(section, &KEYS);
    let name = mistakes.or_default(section.text("name"));
    match &name {
        Some(name) => mistakes.or_default(check_own_name(section, name, config)),
        None if section.has("name") => {}
        None => mistakes.missing(section, "has no name; add name = \"DiskFull\""),
    }
    let name = name.unwrap_or_default();
    let subjects = [("nodes", Over::Nodes), ("workloads", Over::Workloads)];
    let over = mistakes.or_default(one_of(section, "over", &subjects, &[]));
    if !section.has("over") {
        mistakes.missing(section, "has no over; add over = \"nodes\", or over = \"workloads\"");
    }
    let severities = Severity::ALL.map(|severity| (severity.name(), severity));
    let severity = mistakes.or_default(one_of(section, "severity", &severities, &[]));
    let summary = mistakes.or_default(short(section, "summary", SENTENCE_BYTES));
    Rule {
        over: over.unwrap_or(Over::Nodes),
        condition: condition(section, over, mistakes),
        for_ms: mistakes.or_default(time(section, "for", 0..=ALERTING_WAIT_MAX_MS)).unwrap_or(0),
        severity: severity.unwrap_or(Severity::Warning),
        summary: summary.unwrap_or_else(|| name.clone()),
        description: mistakes
            .or_default(short(section, "description", DESCRIPTION_BYTES))
            .unwrap_or_default(),
        labels: mistakes.or_default(labels(section)),
        runbook: mistakes.or_default(link(section, "runbook")),
        name,
    }
}

fn check_own_name(section: &Section<'_>, name: &str, config: &AlertingConfig) -> Result<(), FileError> {
    check_name(name).map_err(|why| section.bad("name", why))?;
    if config.rules.iter().any(|rule| rule.name == name) {
        return Err(section.bad("name", format!("there is a rule \"{name}\" above; choose another name")));
    }
    check_rule_name(name).map_err(|why| section.bad("name", why))
}

/// `over` is `None` if it is invalid. Then the condition isn't checked.
fn condition(section: &Section<'_>, over: Option<Over>, mistakes: &mut Mistakes) -> String {
    let Some(text) = mistakes.or_default(section.text("when")) else {
        if let Some(over) = over.filter(|_| !section.has("when")) {
            let like = match over {
                Over::Nodes => "labels.disk == 'ssd'",
                Over::Workloads => "running < desired",
            };
            mistakes.missing(section, format!("has no when; add when = \"{like}\""));
        }
        return String::new();
    };
    if let Some(Err(why)) = over.map(|over| check_rule_condition(&text, over)) {
        mistakes.add(section.bad("when", why));
    }
    text
}

fn labels(section: &Section<'_>) -> Result<BTreeMap<String, String>, FileError> {
    let labels = section.pairs("labels")?.unwrap_or_default();
    super::check_count(section, "labels", labels.len(), RULE_LABELS_MAX)?;
    let good = |key: &str, value: &str| (1..=NAME_BYTES).contains(&key.len()) && value.len() <= VALUE_BYTES;
    match labels.iter().find(|(key, value)| !good(key, value)) {
        None => Ok(labels),
        Some((key, _)) => {
            let what = format!(
                "\"{}\" isn't a valid label; names have 1 to {NAME_BYTES} bytes, values at most {VALUE_BYTES}",
                key.escape_debug()
            );
            Err(section.bad("labels", what))
        }
    }
}

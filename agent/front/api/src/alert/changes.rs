//! Which parts of the alerting configuration a request changes. Values are left out, because they may be secret.

use crate::request::action::{replacing, update_unless};
use cluster_core::ledger::{AlertingConfig, Rule};
use holdfast_proto::v1::{self, PlanAction};
use std::collections::{BTreeMap, BTreeSet};

/// The answer to a request that replaces `before` by `after`.
pub fn answer(before: &AlertingConfig, after: &AlertingConfig) -> v1::ApplyAlertingResponse {
    let is_first = *before == AlertingConfig::default() && before != after;
    let action = if is_first { PlanAction::Create } else { update_unless(before == after) };
    v1::ApplyAlertingResponse {
        channels: after.channels.keys().cloned().collect(),
        routes: u32::try_from(after.routes.len()).unwrap_or(u32::MAX),
        action: action.into(),
        changes: changes(before, after),
    }
}

fn changes(before: &AlertingConfig, after: &AlertingConfig) -> Vec<v1::AlertingChange> {
    let mut parts = named("channel", &before.channels, &after.channels);
    parts.extend(named("schedule", &before.schedules, &after.schedules));
    let (old_rules, new_rules) = (rules_by_name(before), rules_by_name(after));
    parts.extend(named("rule", &old_rules, &new_rules));
    let unnamed = [
        ("order of rules", update_unless(old_rules != new_rules || before.rules == after.rules)),
        ("route", listed(&before.routes, &after.routes)),
        ("inhibit", listed(&before.inhibits, &after.inhibits)),
        ("maintenance", listed(&before.maintenances, &after.maintenances)),
        ("watchdog", replacing(before.watchdog.as_ref(), after.watchdog.as_ref())),
        ("runbooks", replacing(before.runbooks.as_ref(), after.runbooks.as_ref())),
        ("ack_url", replacing(before.ack_url.as_ref(), after.ack_url.as_ref())),
        ("false_alarms_per_week", replacing(before.false_alarms_per_week, after.false_alarms_per_week)),
    ];
    parts.extend(unnamed.map(|(key, action)| (key.to_owned(), action)));
    let changed = parts.into_iter().filter(|(_, action)| *action != PlanAction::Unchanged);
    changed.map(|(part, action)| v1::AlertingChange { part, action: action.into() }).collect()
}

fn named<T: PartialEq>(
    key: &str,
    before: &BTreeMap<String, T>,
    after: &BTreeMap<String, T>,
) -> Vec<(String, PlanAction)> {
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let part = |name: &String| (format!("{key} {name}"), replacing(before.get(name), after.get(name)));
    names.into_iter().map(part).collect()
}

/// Tables without names are compared as one list.
fn listed<T: PartialEq>(before: &[T], after: &[T]) -> PlanAction {
    replacing((!before.is_empty()).then_some(before), (!after.is_empty()).then_some(after))
}

fn rules_by_name(config: &AlertingConfig) -> BTreeMap<String, Vec<&Rule>> {
    let mut rules = BTreeMap::<String, Vec<&Rule>>::new();
    for rule in &config.rules {
        rules.entry(rule.name.clone()).or_default().push(rule);
    }
    rules
}

//! Which values the variables of nodes and workloads can have, and whether any of them fulfil the condition of a rule.
//!
//! `alert check` reports conditions that never hold.

use super::{
    condition::Condition,
    expression::{Comparison, Constant},
    facts,
};
use crate::ledger::Over;
use cel::Value;
use std::collections::BTreeMap;

/// The most combinations of values that are tried.
const TRIED_MAX: usize = 4_096;

/// The words that a variable can be, if it is one of a few.
#[must_use]
pub fn words(over: Over, variable: &str) -> &'static [&'static str] {
    match (over, variable) {
        (Over::Nodes, "role") => &["member", "witness"],
        (Over::Nodes, "state") => &["alive", "suspect", "dead", "left"],
        (Over::Nodes, "scheduling") => &["eligible", "draining", "drained", "quarantined"],
        (Over::Nodes, "agent") => &["up", "stalled", "gone"],
        (Over::Workloads, "kind") => &["singleton", "replicas", "daemon", "once", "cron"],
        _ => &[],
    }
}

/// The greatest value of a variable, if there is one. A load can be above 100 % of the processors, and a workload uses
/// 100 % of each processor.
#[must_use]
pub fn greatest(over: Over, variable: &str) -> Option<i64> {
    match (over, variable) {
        (_, "load_percent" | "temperature_percent") | (Over::Workloads, "cpu_percent") => None,
        (_, "health_score") => Some(8),
        (_, name) => name.ends_with("_percent").then_some(100),
    }
}

/// Whether some node or workload can fulfil the condition. Returns true if that can't be determined.
#[must_use]
pub fn can_hold(condition: &Condition, over: Over) -> bool {
    let comparisons = condition.comparisons();
    if !comparisons.only_constants || !comparisons.labels.is_empty() {
        return true;
    }
    let mut values: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for variable in condition.variables() {
        if ["sick", "stopped"].contains(&variable.as_str()) {
            values.insert(variable, vec![Value::Bool(false), Value::Bool(true)]);
        }
    }
    for Comparison { variable, constant } in &comparisons.all {
        let known = values.entry(variable.clone()).or_default();
        match constant {
            Constant::Text(text) => {
                // A variable with any text can have this one, or another.
                match words(over, variable) {
                    [] => known.extend([text.clone(), format!("{text}?")].map(Value::from)),
                    words => known.extend(words.iter().map(|word| Value::from((*word).to_owned()))),
                }
            }
            Constant::Whole(number) => known.extend(around(over, variable, *number as f64)),
            Constant::Fraction(number) => {
                let Ok(number) = number.parse() else { return true };
                known.extend(around(over, variable, number));
            }
        }
    }
    let count = values.values().try_fold(1_usize, |count, values| count.checked_mul(values.len()));
    let Some(count) = count.filter(|count| *count <= TRIED_MAX) else { return true };
    (0..count).any(|mut number| {
        let mut facts = facts::sample(over);
        for (variable, values) in &values {
            let value = values[number % values.len()].clone();
            facts.context.add_variable_from_value(variable.clone(), value);
            number /= values.len();
        }
        !matches!(condition.holds(&facts), Ok(false))
    })
}

/// Possible values below, at and above a number with which a variable is compared.
fn around(over: Over, variable: &str, number: f64) -> impl Iterator<Item = Value> {
    let most = greatest(over, variable).map_or(f64::INFINITY, |most| most as f64);
    let near = [number - 0.5, number, number + 0.5].into_iter();
    near.map(move |value| Value::Float(value.clamp(0.0, most)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_beyond_all_values_never_holds() {
        let can = |over, text: &str| can_hold(&Condition::of_rule(text, over).unwrap(), over);
        for never in [
            "memory_percent > 100",
            "memory_percent > 90 && memory_percent < 80",
            "state == 'alive' && state == 'dead'",
            "health_score > 8",
            "load_percent < 0",
            "sick && !sick",
            "false",
        ] {
            assert!(!can(Over::Nodes, never), "{never}");
        }
        for possible in [
            "memory_percent >= 100",
            "memory_percent > 90 && memory_percent < 91",
            "load_percent > 300 || disk_percent > 99.5",
            "state == 'dead' && zone == 'a'",
            "state != 'alive' && !sick && name.startsWith('web')",
            "labels.disk != 'ssd' && memory_percent > 90",
            "memory_percent + disk_percent > 190",
            "predict(disk_percent, '4h') > 95",
            "sick || instances > 7",
            "true",
        ] {
            assert!(can(Over::Nodes, possible), "{possible}");
        }
        for possible in
            ["cpu_percent > 110", "running < desired", "metric('queue') > 100", "stopped", "kind == 'cron'"]
        {
            assert!(can(Over::Workloads, possible), "{possible}");
        }
    }
}

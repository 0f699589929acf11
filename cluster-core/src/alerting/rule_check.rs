//! Finds users' rules that can't fire in the cluster as it is: no node or workload matches them, or they need a metric
//! that no workload exports. What isn't known yet is no problem.
//!
//! Not here: conditions that hold in no cluster (`possible`), and why a page lacks a metric (the agent).

use super::{
    condition::{Condition, Facts},
    expression::Constant,
    facts, measured,
    selector::Selector,
};
use crate::{
    ids::NodeId,
    ledger::{InstanceState, Ledger, Over, Rule, Workload},
    nearest::nearest,
    text::{Text, ToText, catalogue::status},
};
use std::collections::{BTreeMap, BTreeSet};

/// Why the page of an instance has no series for a selector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Absence {
    /// A clause, such as "shop exports no metric queue".
    pub reason: Text,
    /// Whether the page has something similar. Then this workload is probably the one that the rule is for.
    pub is_near: bool,
}

/// What one node finds, by workload and variable.
pub type Absences = BTreeMap<(String, String), Absence>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleProblem {
    pub rule: String,
    /// The rule can still fire by another part of its condition.
    pub is_partial: bool,
    /// A clause.
    pub reason: Text,
}

impl ToText for RuleProblem {
    fn to_text(&self) -> Text {
        let Self { rule, reason, .. } = self;
        match self.is_partial {
            true => status::RULE_PARTLY_BLIND.with(&[&rule, &reason]),
            false => status::RULE_CANNOT_FIRE.with(&[&rule, &reason]),
        }
    }
}

/// Rules with their compiled conditions. Those that can't be compiled are left out: they are refused when applied.
#[derive(Debug, Default)]
pub struct RuleCheck(Vec<(Rule, Condition)>);

impl RuleCheck {
    #[must_use]
    pub fn new(rules: &[Rule]) -> Self {
        let compile =
            |rule: &Rule| Some((rule.clone(), Condition::of_rule(&rule.condition, rule.over).ok()?));
        Self(rules.iter().filter_map(compile).collect())
    }

    /// At most one problem for each rule.
    #[must_use]
    pub fn problems(&self, ledger: &Ledger, absences: &BTreeMap<NodeId, Absences>) -> Vec<RuleProblem> {
        let has_rules = |over| self.0.iter().any(|(rule, _)| rule.over == over);
        let workloads = ledger.listed_workloads().filter(|(_, w)| !w.deleted && has_rules(Over::Workloads));
        let workloads: Vec<(&str, &Workload, Facts)> =
            workloads.map(|(name, w)| (name.as_str(), w, facts::fixed_of_workload(name, w))).collect();
        let mut without_node: Vec<&(Rule, Condition)> =
            self.0.iter().filter(|(rule, _)| rule.over == Over::Nodes).collect();
        for node in ledger.nodes.values() {
            if without_node.is_empty() {
                break;
            }
            let facts = facts::fixed_of_node(node);
            without_node.retain(|(_, condition)| !may_hold(condition, &facts));
        }
        let problem = |(rule, condition): &(Rule, Condition)| {
            let (is_partial, reason) = match rule.over {
                Over::Nodes => {
                    let is_unmatched = without_node.iter().any(|(other, _)| other.name == rule.name);
                    (false, is_unmatched.then(|| no_node(ledger, condition))?)
                }
                Over::Workloads => check_workloads(condition, &workloads, absences)?,
            };
            Some(RuleProblem { rule: rule.name.clone(), is_partial, reason })
        };
        self.0.iter().filter_map(problem).collect()
    }
}

/// Whether the condition can hold for a subject of which only the fixed variables are known.
fn may_hold(condition: &Condition, facts: &Facts) -> bool {
    !matches!(condition.evaluate(facts), Ok(Some(false)))
}

fn no_node(ledger: &Ledger, condition: &Condition) -> Text {
    let values = |variable: &str| {
        let profiles = ledger.nodes.values().map(|node| &node.profile);
        let values = profiles.filter_map(|profile| match variable {
            "name" => Some(&profile.name),
            "zone" => Some(&profile.zone),
            _ => profile.labels.get(variable.strip_prefix("labels.")?),
        });
        values.map(String::as_str).collect()
    };
    with_similar(&status::RULE_MATCHES_NO_NODE.text(), condition, values)
}

/// Adds a name that is similar to one that the condition has and no subject has. `values`: those of a variable.
fn with_similar<'v>(reason: &Text, condition: &Condition, values: impl Fn(&str) -> Vec<&'v str>) -> Text {
    let similar = condition.comparisons().all.iter().find_map(|comparison| {
        let Constant::Text(text) = &comparison.constant else { return None };
        nearest(text, values(&comparison.variable).into_iter().filter(|value| !value.is_empty()))
            .filter(|near| *near != text.as_str())
    });
    similar.map_or_else(|| reason.to_owned(), |near| status::SIMILAR_NAME.with(&[&reason, &near]))
}

/// Whether the problem is partial, and its reason.
fn check_workloads(
    condition: &Condition,
    workloads: &[(&str, &Workload, Facts)],
    absences: &BTreeMap<NodeId, Absences>,
) -> Option<(bool, Text)> {
    let matching = workloads.iter().filter(|(_, _, facts)| may_hold(condition, facts));
    let matching: Vec<(&str, &Workload)> = matching.map(|(name, workload, _)| (*name, *workload)).collect();
    if matching.is_empty() {
        let names = |variable: &str| workloads.iter().filter(|_| variable == "name").map(|w| w.0).collect();
        return Some((false, with_similar(&status::RULE_MATCHES_NO_WORKLOAD.text(), condition, names)));
    }
    let absent = |variable: String| {
        let reason = why_absent(&measured::selector(&variable)?, &variable, &matching, absences)?;
        Some((variable, reason))
    };
    let absent: BTreeMap<String, Text> = condition.variables().into_iter().filter_map(absent).collect();
    let is_partial = !condition.needs_any(&absent.keys().map(String::as_str).collect());
    Some((is_partial, absent.into_values().next()?))
}

/// Why none of the workloads has a series for the selector. `None` if one has, or may have.
fn why_absent(
    selector: &Selector,
    variable: &str,
    workloads: &[(&str, &Workload)],
    absences: &BTreeMap<NodeId, Absences>,
) -> Option<Text> {
    let mut exporting = workloads.iter().filter(|(_, workload)| workload.spec.metrics.is_some()).peekable();
    if exporting.peek().is_none() {
        return Some(status::RULE_NEEDS_METRICS.with(&[&selector.to_string()]));
    }
    let mut best: Option<&Absence> = None;
    for (name, workload) in exporting.filter(|(_, workload)| !workload.stopped) {
        let (key, hosts) = (((*name).to_owned(), variable.to_owned()), hosts(workload));
        if hosts.is_empty() {
            return None;
        }
        for host in hosts {
            let absence = absences.get(&host)?.get(&key)?;
            if best.is_none_or(|best| absence.is_near && !best.is_near) {
                best = Some(absence);
            }
        }
    }
    best.map(|absence| absence.reason.clone())
}

/// The nodes on which instances of the workload run.
#[must_use]
pub fn hosts(workload: &Workload) -> BTreeSet<NodeId> {
    let placements = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    placements.filter(|placement| placement.state == InstanceState::Running).map(|p| p.node).collect()
}

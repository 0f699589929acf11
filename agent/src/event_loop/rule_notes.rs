//! The leader's sentences for `status` about rules that can't fire.

use cluster_core::{
    alerting::rule_check::{Absences, RuleCheck, RuleProblem},
    ids::NodeId,
    ledger::{Ledger, Rule},
    text::{Text, ToText, catalogue::status},
    time::Instant,
};
use std::{collections::BTreeMap, time::Duration};

const CHECK_EVERY: Duration = Duration::from_secs(5);
/// A problem is named once it has lasted for this long. Nodes may be joining, and workloads may be applied after rules.
const NAMED_AFTER: Duration = Duration::from_secs(10);
/// The most rules that are named. Further ones are counted.
const NAMED_MAX: usize = 8;

#[derive(Default)]
pub struct RuleNotes {
    rules: Vec<Rule>,
    check: RuleCheck,
    checked_at: Option<Instant>,
    /// Each with the time since which its rule has had a problem.
    problems: Vec<(Instant, RuleProblem)>,
}

impl RuleNotes {
    pub fn update(&mut self, now: Instant, ledger: &Ledger, absences: &BTreeMap<NodeId, Absences>) {
        if self.rules != ledger.alerting.rules {
            let (old, new) = (&self.rules, &ledger.alerting.rules);
            let is_unchanged = |name: &str| old.iter().any(|rule| rule.name == name && new.contains(rule));
            self.problems.retain(|(_, problem)| is_unchanged(&problem.rule));
            self.rules.clone_from(new);
            (self.check, self.checked_at) = (RuleCheck::new(new), None);
        }
        if self.checked_at.is_some_and(|at| now.since(at) < CHECK_EVERY) {
            return;
        }
        self.checked_at = Some(now);
        let with_time = |problem: RuleProblem| {
            let known = self.problems.iter().find(|(_, known)| known.rule == problem.rule);
            (known.map_or(now, |(since, _)| *since), problem)
        };
        self.problems = self.check.problems(ledger, absences).into_iter().map(with_time).collect();
    }

    pub fn notes(&self) -> Vec<Text> {
        let has_lasted = |since: Instant| self.checked_at.is_some_and(|at| at.since(since) >= NAMED_AFTER);
        let mut lasting = self.problems.iter().filter(|(since, _)| has_lasted(*since));
        let mut notes: Vec<Text> =
            lasting.by_ref().take(NAMED_MAX).map(|(_, problem)| problem.to_text()).collect();
        let more = lasting.count();
        if more > 0 {
            notes.push(status::MORE_RULES.with(&[&more]));
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{Over, Severity};

    #[test]
    fn a_problem_is_named_once_it_has_lasted_and_until_its_rule_changes() {
        let mut ledger = Ledger::new();
        ledger.alerting.rules.push(Rule {
            name: "Slow".to_owned(),
            over: Over::Workloads,
            condition: "name == 'shop'".to_owned(),
            for_ms: 0,
            severity: Severity::Warning,
            summary: String::new(),
            description: String::new(),
            labels: BTreeMap::new(),
            runbook: None,
        });
        let mut rules = RuleNotes::default();
        let mut notes = |seconds: u64, ledger: &Ledger| {
            rules.update(Instant::from_millis(seconds * 1_000), ledger, &BTreeMap::new());
            rules.notes()
        };
        assert!(notes(100, &ledger).is_empty() && notes(105, &ledger).is_empty());
        assert_eq!(notes(110, &ledger), ["Rule Slow can't fire now: no workload matches its condition."]);
        ledger.alerting.rules[0].condition = "name == 'mail'".to_owned();
        assert!(notes(111, &ledger).is_empty());
    }
}

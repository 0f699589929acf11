//! Finds the rules that can't fire, for `alert check` and `doctor`. The nodes that run workloads with metrics read
//! their pages for it, so that rules can be examined before they are applied.

use crate::request::{
    call::Call,
    leader::{Api, alert_service},
};
use cluster_core::{
    alerting::{
        measured,
        rule_check::{self, Absence, Absences, RuleCheck, RuleProblem},
    },
    ids::NodeId,
    ledger::{InstanceState, Ledger, Over, Rule, Severity},
    text::ToText,
};
use futures::future::join_all;
use holdfast_common::clock;
use holdfast_probes::Finding;
use holdfast_proto::v1;
use holdfast_workload::exported::{self, ANSWERS_WITHIN};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::timeout;

/// The most nodes that are asked. What the others export stays unknown.
const NODES_MAX: usize = 64;
/// A page that can't be read is no problem for this long after the start of its instance.
const STARTS_WITHIN_MS: u64 = 30_000;
/// How long another node may take beyond the reading of its pages.
const ROUND_TRIP: Duration = Duration::from_millis(500);

/// Answers `ExamineRules`.
pub async fn examine(api: &Api, call: &Call, request: v1::ExamineRulesRequest) -> v1::ExamineRulesResponse {
    let rules: Vec<Rule> = request.rules.into_iter().map(from_wire).collect();
    let mut answer = v1::ExamineRulesResponse::default();
    if request.only_here {
        let absent = |((workload, variable), Absence { reason, is_near })| v1::AbsentMetric {
            workload,
            variable,
            reason: reason.into(),
            near: is_near,
        };
        answer.absent_metrics = absent_here(api, &rules).await.into_iter().map(absent).collect();
    } else {
        let problem = |problem: RuleProblem| v1::RuleProblem {
            summary: problem.to_text().to_string(),
            rule: problem.rule,
        };
        answer.problems = problems(api, call, &rules).await.into_iter().map(problem).collect();
    }
    answer
}

/// What `doctor` says about the rules that are applied.
pub async fn findings(api: &Api, call: &Call) -> Vec<Finding> {
    let rules = api.backend.read(|ledger| ledger.alerting.rules.clone());
    let warning = |problem: &RuleProblem| {
        let advice = "Correct the rule or the workload; `holdfast alert check FILE` repeats the check.";
        Finding::warning(&format!("rule {}", problem.rule), problem.to_text().to_string(), advice)
    };
    match problems(api, call, &rules).await.as_slice() {
        [] if rules.is_empty() => Vec::new(),
        [] => vec![Finding::ok("rules", "No rule is known to lack its subjects or its metrics.")],
        problems => problems.iter().map(warning).collect(),
    }
}

async fn problems(api: &Api, call: &Call, rules: &[Rule]) -> Vec<RuleProblem> {
    // An agent that has just started may not have its ledger yet.
    if api.live().is_starting || api.backend.read(|ledger| ledger.nodes.is_empty()) {
        return Vec::new();
    }
    let needs_pages = !measured::selectors(rules).is_empty();
    let nodes = if needs_pages { api.backend.read(exporting_nodes) } else { BTreeSet::new() };
    let ask = |node| async move { Some((node, absent_on(api, call, node, rules).await?)) };
    let answers = join_all(nodes.into_iter().take(NODES_MAX).map(ask)).await;
    let absences: BTreeMap<NodeId, Absences> = answers.into_iter().flatten().collect();
    let check = RuleCheck::new(rules);
    api.backend.read(|ledger| check.problems(ledger, &absences))
}

fn exporting_nodes(ledger: &Ledger) -> BTreeSet<NodeId> {
    let exporting = ledger.workloads.values().filter(|workload| workload.spec.metrics.is_some());
    exporting.flat_map(rule_check::hosts).collect()
}

/// `None` if the node doesn't answer.
async fn absent_on(api: &Api, call: &Call, node: NodeId, rules: &[Rule]) -> Option<Absences> {
    if node == api.backend.identity.node {
        return Some(absent_here(api, rules).await);
    }
    let address = api.live().address_of(node, &api.backend.ledger)?;
    let mut service = alert_service(api.channel(&address).ok()?);
    let of_workloads = rules.iter().filter(|rule| rule.over == Over::Workloads).map(|rule| v1::Rule {
        over: v1::Over::Workloads.into(),
        condition: rule.condition.clone(),
        ..v1::Rule::default()
    });
    let request =
        call.forward_request(v1::ExamineRulesRequest { rules: of_workloads.collect(), only_here: true });
    let answer = timeout(ANSWERS_WITHIN + ROUND_TRIP, service.examine_rules(request)).await.ok()?.ok()?;
    let absence = |absent: v1::AbsentMetric| {
        ((absent.workload, absent.variable), Absence { reason: absent.reason.into(), is_near: absent.near })
    };
    Some(answer.into_inner().absent_metrics.into_iter().map(absence).collect())
}

async fn absent_here(api: &Api, rules: &[Rule]) -> Absences {
    let (me, now, selectors) = (api.backend.identity.node, clock::wall(), measured::selectors(rules));
    // The workload, its URL, and whether it has had time to start.
    let pages: Vec<(String, String, bool)> = api.backend.read(|ledger| {
        let pages = ledger.workloads.iter().filter_map(|(name, workload)| {
            let mut placements = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
            let placement = placements.find(|p| p.node == me && p.state == InstanceState::Running)?;
            let has_started = placement.started_at.is_some_and(|at| now.since_ms(at) >= STARTS_WITHIN_MS);
            Some((name.clone(), workload.spec_of(placement).metrics.as_ref()?.url.clone(), has_started))
        });
        pages.collect()
    });
    let read =
        pages.iter().map(|(name, url, has_started)| exported::examine(name, url, &selectors, *has_started));
    join_all(read).await.into_iter().flatten().collect()
}

/// The parts of a rule that decide whether it can fire.
fn from_wire(rule: v1::Rule) -> Rule {
    Rule {
        over: if rule.over() == v1::Over::Workloads { Over::Workloads } else { Over::Nodes },
        name: rule.name,
        condition: rule.condition,
        for_ms: 0,
        severity: Severity::Warning,
        summary: String::new(),
        description: String::new(),
        labels: BTreeMap::new(),
        runbook: None,
    }
}

//! The overview: how the cluster is, and what to do next.

use super::{
    alerts::AttendedAlert,
    failure_row,
    grid::Grid,
    next_step::{NextStep, next_step},
    paragraph,
};
use crate::{
    Frame, Language,
    condition::{Condition, Tone},
    format, sentence,
};
use holdfast_language::facts;
use holdfast_proto::v1::{Failure, GetStatusResponse, Health, Node, Workload};
use minijinja::{Value, context};
use std::collections::BTreeMap;

/// The most nodes of a zone that are shown one by one. Of larger zones, only those that need attention are.
const NODES: usize = 40;

/// `failures` and `alerts` are the most important ones of those that are open or fire. `left_out`: how many more alerts
/// of each name fire.
#[must_use]
pub fn overview(
    frame: &Frame<'_>,
    status: &GetStatusResponse,
    grid: &Grid,
    failures: &[Failure],
    alerts: &[AttendedAlert],
    left_out: &BTreeMap<String, usize>,
) -> String {
    let nodes: Vec<(&Node, Condition)> =
        status.nodes.iter().map(|n| (n, Condition::of(n.assess()))).collect();
    let workloads: Vec<(&Workload, Condition)> = status
        .workloads
        .iter()
        .map(|w| (w, Condition::of(w.assess()).if_led(status.leader.is_some())))
        .collect();
    let warnings = alerts.iter().filter(|alert| alert.needs_attention()).count() as u64;
    let alert_row = |(at, shown): (usize, &AttendedAlert)| {
        let name = &shown.alert.alert;
        let is_last = alerts[at + 1..].iter().all(|later| later.alert.alert != *name);
        context! { more => left_out.get(name).copied().filter(|_| is_last), ..shown.row() }
    };
    let next = next_step(status, failures, alerts, &nodes, &workloads);
    let content = context! {
        health => health(status.health(), warnings),
        headline => headline(frame.language, status, &nodes, &workloads, warnings, next.as_ref()),
        next => next.as_ref().map(NextStep::value),
        reasons => facts::texts(&status.reasons, &status.reasons_facts).iter().map(sentence::value).collect::<Value>(),
        leader => status.leader.as_deref(),
        voters => status.voters,
        voters_online => status.voters_online,
        drained => nodes.iter().filter(|(_, node)| ["drained", "draining"].contains(&node.word)).count(),
        zones => zones(&nodes),
        nodes => nodes.len(),
        grid => grid.value(status),
        maintenance_until => status.maintenance_until.as_ref().and_then(format::of_timestamp),
        workloads_all => workloads.len(),
        failures => failures.iter().map(failure_row).collect::<Value>(),
        failures_all => status.open_failures,
        alerts => alerts.iter().enumerate().map(alert_row).collect::<Value>(),
        alerts_all => status.alerts_firing,
    };
    frame.render("overview.html", content)
}

/// `warnings`: the number of firing alerts that are neither acknowledged nor silenced.
const fn health(health: Health, warnings: u64) -> &'static str {
    match health {
        Health::Healthy if warnings == 0 => "healthy",
        Health::Healthy | Health::Degraded => "degraded",
        Health::Critical | Health::Unspecified => "critical",
    }
}

/// Mentions alerts if the next step is about one, and not if the next step is about something else.
fn headline(
    language: Language,
    status: &GetStatusResponse,
    nodes: &[(&Node, Condition)],
    workloads: &[(&Workload, Condition)],
    warnings: u64,
    next: Option<&NextStep<'_>>,
) -> String {
    if status.leader.is_none() && status.health() == Health::Degraded {
        // The agent has only just started.
        return language.say("No leader is known yet.", "尚不知道主节点。", &[]);
    }
    if status.leader.is_none() {
        return language.say(
            "There is no leader: nothing is moved or changed until a majority of the voters is back.",
            "没有主节点：在多数投票节点恢复之前，不会迁移或更改任何内容。",
            &[],
        );
    }
    let counted = |conditions: &mut dyn Iterator<Item = &Condition>, words: &[&str]| {
        conditions.filter(|condition| words.contains(&condition.word)).count() as u64
    };
    let is_at_risk = |(workload, condition): &&(&Workload, Condition)| {
        condition.tone != Tone::Bad && Condition::of_protection(workload).tone == Tone::Bad
    };
    let at_risk = workloads.iter().filter(is_at_risk).count() as u64;
    let nodes = |words: &[&str]| counted(&mut nodes.iter().map(|(_, condition)| condition), words);
    let workloads = |words: &[&str]| counted(&mut workloads.iter().map(|(_, condition)| condition), words);
    let (down, dead) = (workloads(&["down"]), nodes(&["dead"]));
    let (lacking, failing) = (workloads(&["incomplete"]), workloads(&["unhealthy"]));
    let troubled = nodes(&["suspect", "agent gone", "agent stalled", "sick", "quarantined"]);
    let unsent = u64::from(status.notifications_failed);
    let facts = [
        (
            down,
            language.count(down, "{0} workload is down.", "{0} workloads are down.", "{0} 个工作负载中断。"),
        ),
        (dead, language.count(dead, "{0} host is lost.", "{0} hosts are lost.", "{0} 台主机失联。")),
        (
            lacking,
            language.count(
                lacking,
                "{0} workload lacks instances.",
                "{0} workloads lack instances.",
                "{0} 个工作负载实例不足。",
            ),
        ),
        (
            failing,
            language.count(
                failing,
                "{0} workload fails its checks.",
                "{0} workloads fail their checks.",
                "{0} 个工作负载未通过检查。",
            ),
        ),
        (
            at_risk,
            language.count(
                at_risk,
                "{0} workload is at risk.",
                "{0} workloads are at risk.",
                "{0} 个工作负载有风险。",
            ),
        ),
        (
            troubled,
            language.count(
                troubled,
                "{0} host has a problem.",
                "{0} hosts have a problem.",
                "{0} 台主机有问题。",
            ),
        ),
        (
            unsent,
            language.count(
                unsent,
                "{0} notification wasn't delivered.",
                "{0} notifications weren't delivered.",
                "{0} 条通知未送达。",
            ),
        ),
    ];
    let mut facts: Vec<String> =
        facts.into_iter().filter(|(count, _)| *count > 0).map(|(_, fact)| fact).collect();
    if next.map_or(facts.is_empty() && warnings > 0, |next| matches!(next, NextStep::Alert(_))) {
        // Without their number, as only the most important ones are known here.
        facts.push(match warnings {
            1 => language.say("An alert is firing.", "有告警正在触发。", &[]),
            _ => language.say("Alerts are firing.", "有多条告警正在触发。", &[]),
        });
    }
    match (facts.is_empty(), status.health()) {
        (false, _) => paragraph(language, &facts),
        (true, Health::Healthy) if next.is_none() => language.say("All is well.", "一切正常。", &[]),
        (true, _) => language.say("Something needs attention.", "有情况需要处理。", &[]),
    }
}

fn zones(nodes: &[(&Node, Condition)]) -> Vec<Value> {
    let mut zones: BTreeMap<&str, Vec<&(&Node, Condition)>> = BTreeMap::new();
    for node in nodes.iter().filter(|(_, condition)| condition.word != "left") {
        zones.entry(&node.0.zone).or_default().push(node);
    }
    let zone = |(name, mut nodes): (&str, Vec<&(&Node, Condition)>)| {
        nodes.sort_by_key(|(_, condition)| condition.tone);
        let is_fine = |condition: &Condition| matches!(condition.tone, Tone::Good | Tone::Off);
        let alive = nodes.iter().filter(|(_, condition)| is_fine(condition)).count();
        let is_small = nodes.len() <= NODES;
        let shown =
            nodes.iter().filter(|(_, condition)| is_small || condition.tone != Tone::Good).take(NODES);
        let shown: Vec<Value> = shown
            .map(|(node, condition)| {
                let condition = condition.value();
                context! { name => &node.name, leader => node.leader, voter => node.voter, condition }
            })
            .collect();
        context! { name, alive, all => nodes.len(), more => nodes.len() - shown.len(), nodes => shown }
    };
    zones.into_iter().map(zone).collect()
}

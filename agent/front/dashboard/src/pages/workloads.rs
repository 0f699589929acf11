//! The list of workloads, and the page of one.

use super::{
    FEW_ROWS, Page, ROWS, Search, failure_row,
    overview::{running, workload_row},
    value,
};
use crate::{Frame, condition::Condition, sentence};
use cluster_core::text::Text;
use holdfast_language::facts;
use holdfast_proto::v1::{
    Failure, Instance, Unplaced, VersionState, Workload, WorkloadKind, WorkloadVersion,
};
use minijinja::{Value, context};
use std::collections::BTreeSet;

/// The most answers of a name that are shown.
const ANSWERS: usize = 20;
/// A workload with more instances has a search for them.
const SEARCH_FROM: usize = 10;

pub(super) fn kind(workload: &Workload) -> Option<String> {
    let kind = workload.kind();
    let name = kind.as_str_name().trim_start_matches("WORKLOAD_KIND_").to_lowercase();
    (kind != WorkloadKind::Unspecified).then_some(name)
}

/// `search` finds parts of names, kinds, states and hosts, in English and as the page shows them.
#[must_use]
pub fn workloads(frame: &Frame<'_>, workloads: &[Workload], search: &str) -> String {
    let wanted = Search::new(search);
    let is_wanted = |(workload, condition): &(&Workload, Condition)| {
        let kind = kind(workload).unwrap_or_default();
        let places = workload.instances.iter().filter_map(|instance| instance.node.as_deref());
        let shown = [condition.word, &kind].map(|word| frame.language.word(word));
        let texts = [workload.name.as_str(), condition.word, &kind, &shown[0], &shown[1]];
        let texts: Vec<&str> = texts.into_iter().chain(places).collect();
        wanted.finds(&texts)
    };
    let mut found: Vec<(&Workload, Condition)> = workloads
        .iter()
        .map(|workload| (workload, Condition::of(workload.assess()).if_led(frame.has_leader)))
        .filter(is_wanted)
        .collect();
    found.sort_by_key(|(_, condition)| condition.tone);
    let page =
        Page::new(frame, found, ROWS).value(|(workload, condition)| workload_row(workload, *condition));
    let content = context! { page, search, all => workloads.len() };
    frame.render("workloads.html", content)
}

pub struct WorkloadPage<'a> {
    pub workload: &'a Workload,
    /// The first failures of its instances, and the number of all.
    pub failures: &'a [Failure],
    pub failure_count: usize,
    /// Finds instances and their checks, by index, state, host and details.
    pub search: &'a str,
    /// The nodes to which it may be moved.
    pub nodes: &'a [String],
    /// The instance whose output is shown.
    pub index: u32,
    /// The end of its output, or why there is none.
    pub output: Result<&'a str, &'a Text>,
}

/// The instances that the search finds, the worst first.
fn find_instances<'w>(
    frame: &Frame<'_>,
    workload: &'w Workload,
    search: &str,
) -> Vec<(&'w Instance, Condition)> {
    let wanted = Search::new(search);
    let condition = |instance: &Instance| {
        let condition = Condition::of(instance.assess());
        condition.if_led(frame.has_leader)
    };
    let is_wanted = |(instance, condition): &(&Instance, Condition)| {
        let (index, state) = (instance.index.to_string(), frame.language.word(condition.word));
        wanted.finds(&[&index, instance.node(), instance.detail(), condition.word, &state])
    };
    let mut found: Vec<_> =
        workload.instances.iter().map(|one| (one, condition(one))).filter(is_wanted).collect();
    found.sort_by_key(|(_, condition)| condition.tone);
    found
}

#[must_use]
pub fn workload(frame: &Frame<'_>, shown: &WorkloadPage<'_>) -> String {
    let workload = shown.workload;
    let instances = find_instances(frame, workload, shown.search);
    let indexes: BTreeSet<u32> = instances.iter().map(|(instance, _)| instance.index).collect();
    let instance = |(instance, condition): &(&Instance, Condition)| {
        // Usually this is the detail, too.
        let newest = instance.newest_data.as_ref().filter(|newest| newest.waits != instance.detail);
        let waits =
            newest.map(|newest| sentence::value(&facts::text(newest.waits(), newest.waits_fact.as_ref())));
        context! { condition => condition.value(), waits, ..value(*instance) }
    };
    let left = workload.instances.iter().flat_map(|one| one.left.iter().map(|left| (one.index, left)));
    let left = Page::named(frame, "left_page", left.collect(), FEW_ROWS);
    let checks = workload.checks.iter().enumerate();
    let mut checks: Vec<(usize, Condition)> = checks
        .filter(|(_, check)| shown.search.is_empty() || indexes.contains(&check.index))
        .map(|(at, check)| (at, Condition::of_check(check.state()).if_led(frame.has_leader)))
        .collect();
    checks.sort_by_key(|(_, condition)| condition.tone);
    let check = |(at, condition): &(usize, Condition)| context! { at => *at, condition => condition.value() };
    // The reasons for the first instance that waits. Those for the others are usually the same.
    let waiting = workload.placement.first().map(|first| first.index);
    let unplaced: Vec<&Unplaced> =
        workload.placement.iter().filter(|one| Some(one.index) == waiting).collect();
    // The newest first, but those that have failed last: people look for one that works.
    let (failed, others): (Vec<&WorkloadVersion>, Vec<&WorkloadVersion>) =
        workload.versions.iter().rev().partition(|version| version.state() == VersionState::RolledBack);
    let versions = others.into_iter().chain(failed).map(value);
    let condition = Condition::of(workload.assess()).if_led(frame.has_leader);
    let schedule = workload.spec.as_ref().and_then(|spec| spec.schedule.as_ref());
    let next_run = workload.next_run_at.as_ref().zip(schedule);
    let content = context! {
        next_run_in_zone => next_run.and_then(|(at, schedule)| holdfast_json::time_in_zone(at.seconds, &schedule.timezone)),
        condition => condition.value(),
        running => running(workload, condition),
        kind => kind(workload),
        instances => Page::new(frame, instances, FEW_ROWS).value(instance),
        search => shown.search,
        has_search => workload.instances.len() > SEARCH_FROM || !shown.search.is_empty(),
        unplaced => Page::named(frame, "nodes_page", unplaced, FEW_ROWS).value(|one| value(*one)),
        keeps_failing => workload.instances.iter().any(|instance| instance.keeps_failing),
        failure_count => shown.failure_count,
        answers => workload.dns_answers.iter().take(ANSWERS).collect::<Value>(),
        more_answers => workload.dns_answers.len().saturating_sub(ANSWERS),
        left => left.value(|(index, left)| context! { index => *index, ..value(*left) }),
        checks => Page::named(frame, "checks_page", checks, FEW_ROWS).value(check),
        versions => versions.collect::<Value>(),
        failures => shown.failures.iter().map(failure_row).collect::<Value>(),
        nodes => shown.nodes.iter().collect::<Value>(),
        index => shown.index,
        output => shown.output.ok(),
        no_output => shown.output.err().map(sentence::value),
        it => value(workload),
    };
    frame.render("workload.html", content)
}

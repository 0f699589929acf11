//! The list of workloads, and the page of one.

use super::{
    Search, failure_row,
    overview::{running, workload_row},
    page, value,
};
use crate::{Frame, condition::Condition};
use holdfast_proto::v1::{Check, Failure, Instance, VersionState, Workload, WorkloadKind, WorkloadVersion};
use minijinja::{Value, context};

/// The most answers of a name that are shown.
const ANSWERS: usize = 20;

pub(super) fn kind(workload: &Workload) -> Option<String> {
    let kind = workload.kind();
    let name = kind.as_str_name().trim_start_matches("WORKLOAD_KIND_").to_lowercase();
    (kind != WorkloadKind::Unspecified).then_some(name)
}

/// `search` finds parts of names, kinds, states and hosts, in English and as the page shows them.
#[must_use]
pub fn workloads(frame: &Frame<'_>, workloads: &[Workload], search: &str, number: usize) -> String {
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
        .map(|workload| (workload, Condition::of_workload(workload).if_led(frame.has_leader)))
        .filter(is_wanted)
        .collect();
    found.sort_by_key(|(_, condition)| condition.tone);
    let count = found.len();
    let (found, more) = page(found, number);
    let rows: Vec<Value> =
        found.iter().map(|(workload, condition)| workload_row(workload, *condition)).collect();
    let content = context! { workloads => rows, search, count, all => workloads.len(), number, more };
    frame.render("workloads.html", content)
}

pub struct WorkloadPage<'a> {
    pub workload: &'a Workload,
    /// Those of its instances, the newest first.
    pub failures: &'a [Failure],
    /// The nodes to which it may be moved.
    pub nodes: &'a [String],
    /// The instance whose output is shown.
    pub index: u32,
    /// The end of its output, or why there is none.
    pub output: Result<&'a str, &'a str>,
}

#[must_use]
pub fn workload(frame: &Frame<'_>, shown: &WorkloadPage<'_>) -> String {
    let workload = shown.workload;
    let instance = |instance: &Instance| {
        let condition = Condition::of_instance(instance.state());
        let condition = condition.if_led(frame.has_leader).value();
        // Usually this is the detail, too.
        let waits = instance.newest_data.as_ref().and_then(|newest| newest.waits.as_ref());
        let waits = waits.filter(|waits| instance.detail.as_ref() != Some(waits));
        context! { condition, waits, ..value(instance) }
    };
    let left = workload.instances.iter().flat_map(|instance| {
        instance.left.iter().map(|left| context! { index => instance.index, ..value(left) })
    });
    let check = |check: &Check| Condition::of_check(check.state()).if_led(frame.has_leader).value();
    // The newest first, but those that have failed last: people look for one that works.
    let (failed, others): (Vec<&WorkloadVersion>, Vec<&WorkloadVersion>) =
        workload.versions.iter().rev().partition(|version| version.state() == VersionState::RolledBack);
    let versions = others.into_iter().chain(failed).map(value);
    let condition = Condition::of_workload(workload).if_led(frame.has_leader);
    let schedule = workload.spec.as_ref().and_then(|spec| spec.schedule.as_ref());
    let next_run = workload.next_run_at.as_ref().zip(schedule);
    let content = context! {
        next_run_in_zone => next_run.and_then(|(at, schedule)| holdfast_json::time_in_zone(at.seconds, &schedule.timezone)),
        condition => condition.value(),
        running => running(workload, condition),
        kind => kind(workload),
        instances => workload.instances.iter().take(super::ROWS).map(instance).collect::<Value>(),
        answers => workload.dns_answers.iter().take(ANSWERS).collect::<Value>(),
        more_answers => workload.dns_answers.len().saturating_sub(ANSWERS),
        left => left.take(super::ROWS).collect::<Value>(),
        check_conditions => workload.checks.iter().take(super::ROWS).map(check).collect::<Value>(),
        versions => versions.collect::<Value>(),
        failures => shown.failures.iter().map(failure_row).collect::<Value>(),
        nodes => shown.nodes.iter().collect::<Value>(),
        index => shown.index,
        output => shown.output.ok(),
        no_output => shown.output.err(),
        it => value(workload),
    };
    frame.render("workload.html", content)
}

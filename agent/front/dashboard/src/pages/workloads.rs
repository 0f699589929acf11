//! The list of workloads, and the page of one.

use super::{
    FEW_ROWS, Page, ROWS, Search, failure_row,
    standings::{Room, Standings},
    value,
};
use crate::{
    Frame,
    condition::{Condition, Tone},
    sentence,
};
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
/// The most hosts of a workload that the list names.
const PLACES: usize = 4;
const ROOM: Room = Room { names: 20, reasons: FEW_ROWS, notes: FEW_ROWS };

fn kind(workload: &Workload) -> Option<String> {
    let kind = workload.kind();
    let name = kind.as_str_name().trim_start_matches("WORKLOAD_KIND_").to_lowercase();
    (kind != WorkloadKind::Unspecified).then_some(name)
}

/// The number of running instances, as far as it is known.
fn running(workload: &Workload, condition: Condition) -> Value {
    if condition.is_unknown() { Value::from("?") } else { Value::from(workload.steadily_running()) }
}

pub(super) fn workload_row(workload: &Workload, has_leader: bool) -> Value {
    let condition = Condition::of(workload.assess()).if_led(has_leader);
    let mut places: Vec<&str> = workload.instances.iter().filter_map(|i| i.node.as_deref()).collect();
    places.sort_unstable();
    places.dedup();
    context! {
        name => &workload.name,
        kind => kind(workload),
        desired => workload.desired,
        keeps_failing => workload.instances.iter().any(|instance| instance.keeps_failing),
        running => running(workload, condition),
        condition => condition.value(),
        protection => Condition::of_protection(workload).if_led(has_leader).value(),
        more => places.len().saturating_sub(PLACES),
        places => places.into_iter().take(PLACES).collect::<Value>(),
    }
}

/// The order of workloads in the list and in the grid.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    Down,
    AtRisk,
    Impaired,
    Suspended,
    HasNotes,
    Healthy,
    Off,
}

pub(super) fn urgency(workload: &Workload, has_leader: bool) -> Urgency {
    let condition = Condition::of(workload.assess()).if_led(has_leader);
    let has_notes = workload.protection.as_ref().is_some_and(|protection| !protection.notes.is_empty());
    let has_address_problem = workload.addresses.iter().any(|address| !address.problems.is_empty());
    match (condition.tone, Condition::of_protection(workload).tone) {
        (Tone::Bad, _) => Urgency::Down,
        (_, Tone::Bad) => Urgency::AtRisk,
        (Tone::Warn, _) => Urgency::Impaired,
        (Tone::Off, _) => Urgency::Off,
        (Tone::Good, _) if has_address_problem || backups_fail(workload) => Urgency::Impaired,
        (Tone::Good, Tone::Warn) => Urgency::Suspended,
        (Tone::Good, _) if has_notes => Urgency::HasNotes,
        (Tone::Good, _) => Urgency::Healthy,
    }
}

pub(super) fn backups_fail(workload: &Workload) -> bool {
    let archive = workload.database.as_ref().and_then(|database| database.archive.as_ref());
    archive.is_some_and(|archive| archive.problem.is_some())
        || workload.instances.iter().any(|instance| instance.backup_error.is_some())
}

/// `search` finds parts of names, kinds, states and hosts, in English and as the page shows them.
#[must_use]
pub fn workloads(frame: &Frame<'_>, workloads: &[Workload], search: &str) -> String {
    let wanted = Search::new(search);
    let is_wanted = |workload: &&Workload| {
        let condition = Condition::of(workload.assess()).if_led(frame.has_leader);
        let protection = Condition::of_protection(workload).if_led(frame.has_leader);
        let kind = kind(workload).unwrap_or_default();
        let places = workload.instances.iter().filter_map(|instance| instance.node.as_deref());
        let words = [condition.word, protection.word, &kind];
        let shown = words.map(|word| frame.language.word(word));
        let mut texts = vec![workload.name.as_str()];
        texts.extend(words.into_iter().chain(shown.iter().map(String::as_str)).chain(places));
        wanted.finds(&texts)
    };
    let mut found: Vec<&Workload> = workloads.iter().filter(is_wanted).collect();
    found.sort_by_cached_key(|workload| urgency(workload, frame.has_leader));
    let page = Page::new(frame, found, ROWS).value(|workload| workload_row(workload, frame.has_leader));
    let content = context! { page, search, all => workloads.len() };
    frame.render("workloads.html", content)
}

pub struct WorkloadPage<'a> {
    pub workload: &'a Workload,
    pub standings: &'a Standings,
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
    let rehearsals = workload.rehearsals.iter().flat_map(|known| &known.results);
    let content = context! {
        next_run_in_zone => next_run.and_then(|(at, schedule)| holdfast_json::time_in_zone(at.seconds, &schedule.timezone)),
        condition => condition.value(),
        running => running(workload, condition),
        kind => kind(workload),
        protection => Condition::of_protection(workload).if_led(frame.has_leader).value(),
        standings => shown.standings.value(workload, ROOM),
        rehearsals => rehearsals.map(|one| Condition::of_rehearsal(one).value()).collect::<Value>(),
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

//! What pages show, read from this agent's copy of the ledger. Nothing here waits.

use super::{alert_list, failure_list::worst_first, standings::Hosts};
use cluster_core::{
    availability::{By, uptime_by_day},
    ids::{FailureId, NodeId},
    ledger::{Alert, Ledger, NodeState, Scheduling, Subject},
    recovery::placement::is_candidate,
    text::repeats::EVENTS_LEAST,
    time::WallTime,
};
use holdfast_api::{
    alert::silence,
    backend::Backend,
    view::{self, ApiView},
    workload::moves,
};
use holdfast_common::clock;
use holdfast_dashboard::{
    Language,
    pages::{
        ALERT_LABELS, ALERT_RUNBOOK, ALERT_SUBJECT, AttendedAlert, Days, Grid, ROWS, Search, Standings,
        finds_event, repeat_key,
    },
};
use holdfast_proto::v1;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
};

/// Open failures and firing alerts on the overview.
const SUMMARY_ROWS: usize = 30;
/// Failures on the page of a node or a workload.
const RELATED: usize = 20;
/// The most events on a page, with those that are folded.
const EVENTS_MAX: usize = 5_000;
const DAY_MS: u64 = 86_400_000;

pub fn read<R>(backend: &Backend, f: impl FnOnce(&ApiView<'_>) -> R) -> R {
    let live = backend.live.borrow().clone();
    backend.read(|ledger| {
        f(&ApiView { ledger, live: &live, me: &backend.identity, now: clock::wall().max(ledger.clock) })
    })
}

/// Many open pages ask at the same moment. They get the same answer while nothing has changed.
#[derive(Default)]
pub struct OverviewCache(Mutex<Option<(State, Arc<Overview>)>>);

/// What the overview depends on. Ages on it are as old as a second.
#[derive(PartialEq, Eq)]
struct State {
    applied: u64,
    members: usize,
    leader: Option<NodeId>,
    second: u64,
}

impl OverviewCache {
    pub fn get(&self, backend: &Backend) -> Arc<Overview> {
        let live = backend.live.borrow().clone();
        let state = State {
            applied: backend.read(|ledger| ledger.applied.index),
            // Snapshots share the members until one changes.
            members: Arc::as_ptr(&live.members).addr(),
            leader: live.leader,
            second: clock::wall().0 / 1_000,
        };
        // The others wait meanwhile, instead of doing the same work.
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, overview)) = &*cached
            && *known == state
        {
            return Arc::clone(overview);
        }
        let overview = Arc::new(overview(backend));
        *cached = Some((state, Arc::clone(&overview)));
        overview
    }
}

pub struct Overview {
    pub status: v1::GetStatusResponse,
    pub grid: Grid,
    pub failures: Vec<v1::Failure>,
    pub alerts: Vec<AttendedAlert>,
    /// How many more alerts of each name fire.
    pub left_out: BTreeMap<String, usize>,
}

pub fn overview(backend: &Backend) -> Overview {
    let is_current = crate::follows_leader(backend);
    let silences = alert_list::silences_in_force(backend);
    read(backend, |view| {
        let open = worst_first(view.ledger.unended_failures());
        let (alerts, left_out) = alert_list::summary(view, &silences, SUMMARY_ROWS);
        let status = view.summary(is_current);
        let hosts = Hosts::new(view);
        Overview {
            grid: Grid::new(&status, |workload| hosts.standings(workload)),
            status,
            failures: open.iter().take(SUMMARY_ROWS).map(|(id, f)| view.failure(*id, f)).collect(),
            alerts,
            left_out,
        }
    })
}

/// The first failures that are about this subject, and the number of all.
fn related(view: &ApiView<'_>, is_about: impl Fn(&Subject) -> bool) -> (Vec<v1::Failure>, usize) {
    let failures = view.ledger.failures.iter().map(|(id, failure)| (*id, failure));
    let failures = worst_first(failures.filter(|(_, failure)| is_about(&failure.subject)));
    (failures.iter().take(RELATED).map(|(id, failure)| view.failure(*id, failure)).collect(), failures.len())
}

pub struct FailurePage {
    pub failure: v1::Failure,
    pub alerts: Vec<AttendedAlert>,
    /// The host on which it happened.
    pub node: Option<NodeId>,
}

pub fn failure(backend: &Backend, id: u64) -> Option<FailurePage> {
    read(backend, |view| {
        let failure = view.ledger.failures.get(&FailureId(id))?;
        let node = match &failure.subject {
            Subject::Node(node) => Some(*node),
            Subject::Workload(name, index) => {
                let placed =
                    || view.ledger.slot(name, *index)?.placement.as_ref().map(|placement| placement.node);
                failure.steps.iter().find_map(|step| step.from).or_else(placed)
            }
        };
        Some(FailurePage {
            failure: view.failure(FailureId(id), failure),
            alerts: failure.alerts.iter().filter_map(|id| alert_list::attended(view, *id, &[])).collect(),
            node,
        })
    })
}

pub struct NodePage {
    pub id: NodeId,
    pub node: v1::Node,
    pub failures: Vec<v1::Failure>,
    pub failure_count: usize,
    /// Its workloads that stop if it is drained.
    pub stopping: Vec<String>,
}

pub fn node(backend: &Backend, name: &str) -> Option<NodePage> {
    read(backend, |view| {
        let id = view.find_node(name)?;
        let (failures, failure_count) = related(view, |subject| *subject == Subject::Node(id));
        Some(NodePage { id, node: view.node(id), failures, failure_count, stopping: stopping(view, id) })
    })
}

/// The workloads that stop if this node is drained.
pub fn stopped_by_drain(backend: &Backend, name: &str) -> Vec<String> {
    read(backend, |view| view.find_node(name).map(|id| stopping(view, id)).unwrap_or_default())
}

/// The workloads of a node, if no other node gets work.
fn stopping(view: &ApiView<'_>, id: NodeId) -> Vec<String> {
    let mut nodes = view.ledger.nodes.iter();
    let has_other = nodes.any(|(other, node)| *other != id && is_candidate(node));
    if has_other { Vec::new() } else { view.node(id).workloads }
}

pub struct WorkloadPage {
    pub workload: v1::Workload,
    pub standings: Standings,
    pub failures: Vec<v1::Failure>,
    pub failure_count: usize,
    /// The nodes that get work.
    pub targets: Vec<String>,
}

pub fn workload(backend: &Backend, name: &str) -> Option<WorkloadPage> {
    read(backend, |view| {
        let workload = view.workload(name, view.ledger.workloads.get(name)?);
        let lacks = workload.running < workload.desired;
        let placement = if lacks { moves::unplaced(view.ledger, view.live, name) } else { Vec::new() };
        let gets_work = |node: &&cluster_core::ledger::Node| {
            node.state == NodeState::Alive && node.scheduling == Scheduling::Eligible
        };
        let targets = view.ledger.nodes.values().filter(gets_work).map(|node| node.profile.name.clone());
        let mut targets: Vec<String> = targets.collect();
        targets.sort_unstable();
        let (failures, failure_count) =
            related(view, |subject| matches!(subject, Subject::Workload(of, _) if of == name));
        let shown = |check: &v1::Check| v1::Check {
            target: holdfast_access::redaction::target_of_check(check),
            ..check.clone()
        };
        let checks = workload.checks.iter().map(shown).collect();
        Some(WorkloadPage {
            standings: Hosts::new(view).standings(&workload),
            workload: v1::Workload { placement, checks, ..workload },
            failures,
            failure_count,
            targets,
        })
    })
}

pub fn silences(backend: &Backend) -> Vec<v1::Silence> {
    read(backend, |view| {
        let silences = view.ledger.silences.iter().rev();
        silences.map(|(id, silence)| silence::to_wire(view, *id, silence)).collect()
    })
}

/// The newest events before the entry `before` that contain the text, and whether there are more.
pub fn events(
    backend: &Backend,
    is_audit: bool,
    search: &str,
    before: u64,
    language: Language,
) -> (Vec<v1::Event>, bool) {
    let (mut events, more) = find_events(backend, is_audit, search, before, language);
    backend.read(|ledger| {
        for event in &mut events {
            let Some((id, alert)) = alert_of(ledger, event) else { continue };
            event.fields.insert(ALERT_SUBJECT.to_owned(), alert_list::subject(ledger, alert));
            event.fields.extend(alert_list::runbook(ledger, id).map(|url| (ALERT_RUNBOOK.to_owned(), url)));
        }
    });
    (events, more)
}

fn alert_of<'l>(ledger: &'l Ledger, event: &v1::Event) -> Option<(u64, &'l Alert)> {
    let id = event.fields.get("alert")?.parse().ok()?;
    Some((id, ledger.alerts.get(&id)?))
}

fn find_events(
    backend: &Backend,
    is_audit: bool,
    search: &str,
    before: u64,
    language: Language,
) -> (Vec<v1::Event>, bool) {
    let words = Search::new(search);
    let is_earlier = |event: &v1::Event| event.index < before;
    if search.is_ascii() {
        let is_wanted =
            |event: &v1::Event| is_earlier(event) && finds_event(&words, Language::English, event);
        return backend.read(|ledger| whole_entries(newest(ledger, is_audit).filter(is_wanted)));
    }
    // The words may be those of the translation, which takes too long to keep the ledger locked meanwhile.
    let events: Vec<v1::Event> = backend.read(|ledger| newest(ledger, is_audit).filter(is_earlier).collect());
    whole_entries(events.into_iter().filter(|event| finds_event(&words, language, event)))
}

/// The events or the audit trail, the newest first.
fn newest(ledger: &Ledger, is_audit: bool) -> Box<dyn Iterator<Item = v1::Event> + '_> {
    let with_labels = |mut event: v1::Event| {
        let labels = alert_of(ledger, &event).map(|(_, alert)| alert_list::labels(alert));
        event.fields.extend(labels.map(|labels| (ALERT_LABELS.to_owned(), labels)));
        event
    };
    match is_audit {
        true => Box::new(ledger.access.audit.iter().rev().map(|record| view::audit(record))),
        false => Box::new(ledger.events.iter().rev().map(|event| view::event(event)).map(with_labels)),
    }
}

/// The first events, and whether there are more. A page ends with an entry of the ledger, as the next one begins with one.
fn whole_entries(events: impl Iterator<Item = v1::Event>) -> (Vec<v1::Event>, bool) {
    let (mut found, mut counts, mut rows) = (Vec::<v1::Event>::new(), BTreeMap::<String, usize>::new(), 0);
    for event in events {
        let is_full = rows >= ROWS || found.len() >= EVENTS_MAX;
        if is_full && found.last().is_some_and(|last| last.index != event.index) {
            return (found, true);
        }
        let count = counts.entry(repeat_key(&event)).or_default();
        *count += 1;
        // The page folds the others.
        rows += usize::from(*count < EVENTS_LEAST || event.r#type() == v1::EventType::Audit);
        found.push(event);
    }
    (found, false)
}

/// The start of the first of these days. They are whole days in UTC, of which today is the last one.
fn first_day(now: WallTime, days: u32) -> u64 {
    now.0 - now.0 % DAY_MS - u64::from(days.saturating_sub(1)) * DAY_MS
}

/// The availability since the first of these days.
pub fn availability(backend: &Backend, by: v1::AvailabilityBy, days: u32) -> Vec<v1::Availability> {
    read(backend, |view| view.availability(by, Some(WallTime(first_day(view.now, days)))))
}

/// The up-time of these subjects on each day.
pub fn days(
    backend: &Backend,
    by: v1::AvailabilityBy,
    days: u32,
    names: &BTreeSet<String>,
) -> BTreeMap<String, Days> {
    let kind = match by {
        v1::AvailabilityBy::Node => By::Node,
        v1::AvailabilityBy::Zone => By::Zone,
        v1::AvailabilityBy::Workload | v1::AvailabilityBy::Unspecified => By::Workload,
    };
    read(backend, |view| {
        let (now, first) = (view.now.0, first_day(view.now, days));
        let bounds: Vec<(WallTime, WallTime)> = (0..u64::from(days))
            .map(|day| first + day * DAY_MS)
            .map(|start| (WallTime(start), WallTime((start + DAY_MS).min(now))))
            .collect();
        let by_day = uptime_by_day(view.ledger, kind, names, &bounds);
        let date = |at: &WallTime| holdfast_notify::text::rfc3339(*at).chars().take(10).collect::<String>();
        let dates: Vec<String> = bounds.iter().map(|(from, _)| date(from)).collect();
        by_day.into_iter().map(|(name, up)| (name, dates.iter().cloned().zip(up).collect())).collect()
    })
}

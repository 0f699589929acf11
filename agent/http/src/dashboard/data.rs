//! What pages show, read from this agent's copy of the ledger. Nothing here waits.

use cluster_core::{
    alerting::Matching,
    availability::{By, uptime_by_day},
    ids::{FailureId, NodeId},
    ledger::{Alert, Failure, Ledger, Matcher, NodeState, Scheduling, Subject},
    recovery::placement::is_candidate,
    text::{Text, catalogue::general},
    time::WallTime,
};
use holdfast_api::{
    backend::Backend,
    moves, silence,
    view::{self, ApiView},
};
use holdfast_common::{clock, limits::LEDGER_BEHIND};
use holdfast_dashboard::{
    Language,
    pages::{AttendedAlert, ROWS, Record, Search, finds_event},
};
use holdfast_proto::v1;
use std::{
    cmp::Reverse,
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
};

/// Open failures and firing alerts on the overview.
const SUMMARY_ROWS: usize = 30;
/// Failures on the page of a node or a workload.
const RELATED: usize = 20;
/// The most nodes that a form offers.
const TARGETS: usize = 500;
/// The most subjects whose availability is shown day by day.
const RECORDS: usize = 200;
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
    pub failures: Vec<v1::Failure>,
    pub alerts: Vec<AttendedAlert>,
}

pub fn overview(backend: &Backend) -> Overview {
    let raft = backend.raft.view();
    let is_current = raft.committed.saturating_sub(raft.applied) <= LEDGER_BEHIND;
    let silences = silences_in_force(backend);
    read(backend, |view| {
        let mut open: Vec<(FailureId, &Failure)> = view.ledger.unended_failures().collect();
        // What isn't acknowledged comes first, and then what isn't a consequence of another failure.
        open.sort_by_key(|(id, f)| (f.acknowledged_at.is_some(), f.caused_by.is_some(), Reverse(*id)));
        let mut firing: Vec<(&u64, &Alert)> =
            view.ledger.alerts.iter().filter(|(_, alert)| alert.ends_at.is_none()).collect();
        firing.sort_by_key(|(id, alert)| Reverse((alert.severity, **id)));
        Overview {
            status: view.summary(is_current && view.live.leader.is_some()),
            failures: open.iter().take(SUMMARY_ROWS).map(|(id, f)| view.failure(*id, f)).collect(),
            alerts: firing
                .iter()
                .take(SUMMARY_ROWS)
                .map(|(id, a)| attended(view, **id, a, &silences))
                .collect(),
        }
    })
}

/// The silences in force. Their conditions are compiled while the ledger isn't locked, as that takes a while.
fn silences_in_force(backend: &Backend) -> Vec<(v1::Silence, Matching)> {
    let in_force: Vec<(v1::Silence, Vec<Matcher>)> = read(backend, |view| {
        let silences = view.ledger.silences.iter();
        let silences = silences.filter(|(_, s)| s.starts_at <= view.now && view.now < s.ends_at);
        silences.map(|(id, s)| (silence::to_wire(view, *id, s), s.matchers.clone())).collect()
    });
    let compiled =
        |(silence, matchers): (v1::Silence, Vec<Matcher>)| Some((silence, Matching::of(&matchers).ok()?));
    in_force.into_iter().filter_map(compiled).collect()
}

/// An alert with its acknowledgement and its silence.
fn attended(
    view: &ApiView<'_>,
    id: u64,
    alert: &Alert,
    silences: &[(v1::Silence, Matching)],
) -> AttendedAlert {
    let failure = alert.failure.and_then(|id| view.ledger.failures.get(&id));
    let fires = alert.ends_at.is_none();
    let silence = silences.iter().find(|(_, matching)| fires && matching.takes(alert));
    AttendedAlert {
        alert: view.alert(id, alert),
        acknowledged_by: failure.and_then(|failure| failure.acknowledged_by.clone()),
        silence: silence.map(|(silence, _)| silence.clone()),
    }
}

/// The stored form of the sentences in these failures and alerts, if the page translates them.
pub fn texts(
    backend: &Backend,
    language: Language,
    failures: &[v1::Failure],
    alerts: &[&v1::Alert],
) -> Vec<Text> {
    let mut texts = Vec::new();
    if language == Language::English {
        return texts;
    }
    read(backend, |view| {
        for id in failures.iter().map(|failure| FailureId(failure.id)) {
            let Some(failure) = view.ledger.failures.get(&id) else { continue };
            let found = view.cause_of(id, failure);
            texts.extend([general::SUBJECT.with(&[&failure.name, &found.summary]), found.recommended]);
        }
        for id in alerts.iter().filter_map(|alert| alert.id.parse::<u64>().ok()) {
            let Some(alert) = view.ledger.alerts.get(&id) else { continue };
            texts.extend([alert.translatable(&alert.summary), alert.translatable(&alert.description)]);
        }
    });
    texts
}

/// The failures of a page, the newest first, and whether there are more.
pub fn failures(backend: &Backend, only_open: bool, page: usize) -> (Vec<v1::Failure>, bool) {
    let skipped = page.saturating_sub(1).saturating_mul(ROWS);
    read(backend, |view| {
        let wanted = |(_, failure): &(&FailureId, &Failure)| !only_open || !failure.has_ended();
        let mut rest = view.ledger.failures.iter().rev().filter(wanted).skip(skipped);
        let shown = rest.by_ref().take(ROWS).map(|(id, failure)| view.failure(*id, failure)).collect();
        (shown, rest.next().is_some())
    })
}

/// The newest failures that are about this subject.
fn related(view: &ApiView<'_>, is_about: impl Fn(&Subject) -> bool) -> Vec<v1::Failure> {
    let failures = view.ledger.failures.iter().rev().filter(|(_, failure)| is_about(&failure.subject));
    failures.take(RELATED).map(|(id, failure)| view.failure(*id, failure)).collect()
}

pub struct FailurePage {
    pub failure: v1::Failure,
    pub alerts: Vec<v1::Alert>,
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
        let alerts = failure.alerts.iter().filter_map(|id| Some((*id, view.ledger.alerts.get(id)?)));
        Some(FailurePage {
            failure: view.failure(FailureId(id), failure),
            alerts: alerts.map(|(id, alert)| view.alert(id, alert)).collect(),
            node,
        })
    })
}

pub struct NodePage {
    pub id: NodeId,
    pub node: v1::Node,
    pub failures: Vec<v1::Failure>,
    /// Its workloads that stop if it is drained.
    pub stopping: Vec<String>,
}

pub fn node(backend: &Backend, name: &str) -> Option<NodePage> {
    read(backend, |view| {
        let id = view.find_node(name)?;
        let failures = related(view, |subject| *subject == Subject::Node(id));
        Some(NodePage { id, node: view.node(id), failures, stopping: stopping(view, id) })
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
    pub failures: Vec<v1::Failure>,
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
        let mut targets: Vec<String> = targets.take(TARGETS).collect();
        targets.sort_unstable();
        Some(WorkloadPage {
            workload: v1::Workload { placement, ..workload },
            failures: related(view, |subject| matches!(subject, Subject::Workload(of, _) if of == name)),
            targets,
        })
    })
}

/// The newest alerts of each state, the newest first.
pub fn alerts(backend: &Backend) -> Vec<AttendedAlert> {
    let silences = silences_in_force(backend);
    read(backend, |view| {
        let of_state = |fires: bool| {
            view.ledger
                .alerts
                .iter()
                .rev()
                .filter(move |(_, alert)| alert.ends_at.is_none() == fires)
                .take(ROWS)
        };
        let shown = of_state(true).chain(of_state(false));
        shown.map(|(id, alert)| attended(view, *id, alert, &silences)).collect()
    })
}

pub fn silences(backend: &Backend) -> Vec<v1::Silence> {
    read(backend, |view| {
        let silences = view.ledger.silences.iter().rev().take(ROWS);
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

/// The stored form of the events that repeat the summary of an alert, if the page translates them. Without it, a user's
/// words would be translated where they resemble a sentence of Holdfast.
pub fn event_texts(backend: &Backend, language: Language, events: &[v1::Event]) -> Vec<Text> {
    let text_of = |ledger: &Ledger, event: &v1::Event| {
        let alert = ledger.alerts.get(&event.fields.get("alert")?.parse().ok()?)?;
        let stored = [&alert.summary, &alert.resolution].map(|text| alert.translatable(text));
        let named = stored.clone().map(|text| general::DETAIL.with(&[&alert.name, &text]));
        stored.into_iter().chain(named).find(|text| text.as_str() == event.summary)
    };
    let translated = events.iter().filter(|_| language != Language::English);
    backend.read(|ledger| translated.filter_map(|event| text_of(ledger, event)).collect())
}

/// The events or the audit trail, the newest first.
fn newest(ledger: &Ledger, is_audit: bool) -> Box<dyn Iterator<Item = v1::Event> + '_> {
    match is_audit {
        true => Box::new(ledger.access.audit.iter().rev().map(|record| view::audit(record))),
        false => Box::new(ledger.events.iter().rev().map(|event| view::event(event))),
    }
}

/// The first events, and whether there are more. A page ends with an entry of the ledger, as the next one begins with one.
fn whole_entries(events: impl Iterator<Item = v1::Event>) -> (Vec<v1::Event>, bool) {
    let mut found: Vec<v1::Event> = Vec::new();
    for event in events {
        if found.len() >= ROWS && found.last().is_some_and(|last| last.index != event.index) {
            return (found, true);
        }
        found.push(event);
    }
    (found, false)
}

/// The availability since the first of these days, of the worst subjects also day by day.
pub fn availability(backend: &Backend, by: v1::AvailabilityBy, days: u32) -> Vec<Record> {
    let kind = match by {
        v1::AvailabilityBy::Node => By::Node,
        v1::AvailabilityBy::Zone => By::Zone,
        v1::AvailabilityBy::Workload | v1::AvailabilityBy::Unspecified => By::Workload,
    };
    read(backend, |view| {
        let now = view.now.0;
        // Whole days in UTC, of which today is the last one.
        let first = now - now % DAY_MS - u64::from(days.saturating_sub(1)) * DAY_MS;
        let bounds: Vec<(WallTime, WallTime)> = (0..u64::from(days))
            .map(|day| first + day * DAY_MS)
            .map(|start| (WallTime(start), WallTime((start + DAY_MS).min(now))))
            .collect();
        let mut whole = view.availability(by, Some(WallTime(first)));
        whole.sort_by(|a, b| a.uptime_ratio.total_cmp(&b.uptime_ratio));
        let name = |one: &v1::Availability| one.subject.as_ref().map(|s| s.name.clone()).unwrap_or_default();
        let names: BTreeSet<String> = whole.iter().take(RECORDS).map(name).collect();
        let by_day = uptime_by_day(view.ledger, kind, &names, &bounds);
        let date = |at: &WallTime| holdfast_notify::text::rfc3339(*at).chars().take(10).collect::<String>();
        let dates: Vec<String> = bounds.iter().map(|(from, _)| date(from)).collect();
        let record = |whole: v1::Availability| {
            let up = by_day.get(&name(&whole)).cloned().unwrap_or_default();
            Record { whole, days: dates.iter().cloned().zip(up).collect() }
        };
        whole.into_iter().map(record).collect()
    })
}

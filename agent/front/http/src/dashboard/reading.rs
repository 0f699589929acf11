//! The pages that show something.

use super::{alert_list, data, failure_list, page, visitor::Visitor};
use crate::{Agent, POINTER, text};
use axum::{
    extract::{FromRequestParts as _, Path, Query, Request, State},
    http::{StatusCode, header::ACCEPT},
    response::Response,
};
use cluster_core::text::{Text, catalogue::requests};
use holdfast_api::{backend::Backend, web::in_process::Client};
use holdfast_dashboard::{
    Frame,
    pages::{self, AlertFilter, FailureFilter, Message, NodePage, Period, SilenceForm, WorkloadPage},
};
use holdfast_proto::v1::{AvailabilityBy, GetNodeRecordingResponse};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The part of an instance's output that a page shows.
const OUTPUT_BYTES: u64 = 16 * 1024;
/// Another node may have the recording or the output. The page is shown without it after this time.
const FETCHED_WITHIN: Duration = Duration::from_secs(2);
const DAYS: [u32; 3] = [7, 30, 90];

type Parameters = Query<BTreeMap<String, String>>;

/// Makes a page beside the agent's own thread: in large clusters it takes a while. Without a page, there is no such
/// thing.
async fn show(
    agent: &Agent,
    visitor: Visitor,
    make: impl FnOnce(&Backend, &Frame<'_>) -> Option<String> + Send + 'static,
) -> Response {
    let backend = Arc::clone(&agent.backend);
    let made = tokio::task::spawn_blocking(move || {
        let html = make(&backend, &visitor.frame());
        match html {
            Some(html) => page(StatusCode::OK, html),
            None => visitor.message(StatusCode::NOT_FOUND, Message::NotFound, &[]),
        }
    });
    made.await.unwrap_or_else(|error| {
        tracing::error!(%error, "a page of the dashboard can't be made");
        text(StatusCode::INTERNAL_SERVER_ERROR, "the page can't be made; see the agent's log\n")
    })
}

/// For an address that nothing has.
pub async fn unknown(visitor: Visitor) -> Response {
    visitor.message(StatusCode::NOT_FOUND, Message::NotFound, &[])
}

fn number(query: &BTreeMap<String, String>, name: &str) -> Option<u64> {
    query.get(name)?.trim().parse().ok()
}

/// The words that the visitor searches for.
fn search(query: &BTreeMap<String, String>) -> &str {
    query.get("q").map_or("", String::as_str)
}

/// Programs that don't ask for HTML get a line of text.
pub async fn overview(State(agent): State<Agent>, request: Request) -> Response {
    let overview = agent.overview.clone();
    let accepted = request.headers().get_all(ACCEPT).into_iter().filter_map(|value| value.to_str().ok());
    if !accepted.into_iter().any(|value| value.contains("text/html")) {
        return text(StatusCode::OK, POINTER);
    }
    let (mut parts, _) = request.into_parts();
    let visitor = match Visitor::from_request_parts(&mut parts, &agent).await {
        Ok(visitor) => visitor,
        Err(refused) => return refused,
    };
    show(&agent, visitor, move |backend, frame| {
        let found = overview.get(backend);
        Some(pages::overview(
            frame,
            &found.status,
            &found.grid,
            &found.failures,
            &found.alerts,
            &found.left_out,
        ))
    })
    .await
}

pub async fn failures(State(agent): State<Agent>, visitor: Visitor, Query(query): Parameters) -> Response {
    show(&agent, visitor, move |backend, frame| {
        let subject =
            ["node", "workload"].into_iter().find_map(|kind| Some((kind, query.get(kind)?.as_str())));
        let filter = FailureFilter { search: search(&query), only_open: query.contains_key("open"), subject };
        let page = failure_list::page(backend, frame, filter);
        Some(pages::failures(frame, &page, filter))
    })
    .await
}

pub async fn failure(State(agent): State<Agent>, visitor: Visitor, Path(id): Path<String>) -> Response {
    let found = id.parse().ok().and_then(|id| data::failure(&agent.backend, id));
    let recording = match found.as_ref().and_then(|found| found.node) {
        Some(node) => Some(recording(&agent.backend, node).await),
        None => None,
    };
    show(&agent, visitor, move |_, frame| {
        let found = found?;
        Some(pages::failure(frame, &found.failure, &found.alerts, recording.as_ref()))
    })
    .await
}

async fn recording(backend: &Backend, node: cluster_core::ids::NodeId) -> GetNodeRecordingResponse {
    let Some(cluster) = backend.live.borrow().cluster else { return GetNodeRecordingResponse::default() };
    let found = tokio::time::timeout(FETCHED_WITHIN, backend.archive.find(cluster, node)).await;
    let (frames, kept_by) = found.unwrap_or_default();
    data::read(backend, |view| view.recording(node, &frames, &kept_by))
}

pub async fn nodes(State(agent): State<Agent>, visitor: Visitor, Query(query): Parameters) -> Response {
    show(&agent, visitor, move |backend, frame| {
        let nodes = data::read(backend, |view| view.nodes());
        Some(pages::nodes(frame, &nodes, search(&query), query.get("zone").map(String::as_str)))
    })
    .await
}

pub async fn node(State(agent): State<Agent>, visitor: Visitor, Path(name): Path<String>) -> Response {
    let found = data::node(&agent.backend, &name);
    let recording = match &found {
        Some(found) => recording(&agent.backend, found.id).await,
        None => GetNodeRecordingResponse::default(),
    };
    show(&agent, visitor, move |_, frame| {
        let found = found?;
        Some(pages::node(
            frame,
            &NodePage {
                node: &found.node,
                failures: &found.failures,
                failure_count: found.failure_count,
                recording: &recording,
                stopping: &found.stopping,
            },
        ))
    })
    .await
}

pub async fn workloads(State(agent): State<Agent>, visitor: Visitor, Query(query): Parameters) -> Response {
    show(&agent, visitor, move |backend, frame| {
        let workloads = data::read(backend, |view| {
            let mut workloads = view.workload_states();
            view.add_protection(&mut workloads);
            workloads
        });
        Some(pages::workloads(frame, &workloads, search(&query)))
    })
    .await
}

pub async fn workload(
    State(agent): State<Agent>,
    visitor: Visitor,
    Path(name): Path<String>,
    Query(query): Parameters,
) -> Response {
    let found = data::workload(&agent.backend, &name);
    let first = found.as_ref().and_then(|found| found.workload.instances.first()).map_or(0, |i| i.index);
    let index = number(&query, "index").and_then(|index| u32::try_from(index).ok()).unwrap_or(first);
    let output = match &found {
        Some(_) => {
            let client = Client::viewer(&agent.backend);
            let read = tokio::time::timeout(FETCHED_WITHIN, client.output(&name, index, OUTPUT_BYTES)).await;
            read.unwrap_or_else(|_| Err(requests::NODE_TIMEOUT.text()))
        }
        None => Err(Text::default()),
    };
    show(&agent, visitor, move |_, frame| {
        let found = found?;
        let page = WorkloadPage {
            workload: &found.workload,
            standings: &found.standings,
            failures: &found.failures,
            failure_count: found.failure_count,
            search: search(&query),
            nodes: &found.targets,
            index,
            output: output.as_deref(),
        };
        Some(pages::workload(frame, &page))
    })
    .await
}

pub async fn alerts(State(agent): State<Agent>, visitor: Visitor, Query(query): Parameters) -> Response {
    show(&agent, visitor, move |backend, frame| {
        let filter = AlertFilter {
            search: search(&query),
            only_ended: query.contains_key("ended"),
            id: number(&query, "id"),
        };
        let page = alert_list::page(backend, frame, filter);
        Some(pages::alerts(frame, &page, filter))
    })
    .await
}

/// Links to this page may suggest what to type.
pub async fn silences(State(agent): State<Agent>, visitor: Visitor, Query(query): Parameters) -> Response {
    show(&agent, visitor, move |backend, frame| {
        let [matchers, lasts, comment] =
            ["matchers", "lasts", "comment"].map(|name| query.get(name).map_or("", String::as_str));
        let form = SilenceForm { matchers, lasts, comment, error: None };
        Some(pages::silences(frame, &data::silences(backend), search(&query), &form))
    })
    .await
}

pub async fn availability(
    State(agent): State<Agent>,
    visitor: Visitor,
    Query(query): Parameters,
) -> Response {
    show(&agent, visitor, move |backend, frame| {
        let (by, of) = match query.get("by").map(String::as_str) {
            Some("node") => ("node", AvailabilityBy::Node),
            Some("zone") => ("zone", AvailabilityBy::Zone),
            _ => ("workload", AvailabilityBy::Workload),
        };
        let days =
            number(&query, "days").and_then(|days| DAYS.into_iter().find(|known| u64::from(*known) == days));
        let days = days.unwrap_or(30);
        let period = Period {
            by,
            days,
            target: query.get("target").map_or("", |target| target.trim()),
            search: search(&query),
        };
        let subjects = data::availability(backend, of, days);
        Some(pages::availability(frame, period, &subjects, |names| data::days(backend, of, days, names)))
    })
    .await
}

pub async fn events(State(agent): State<Agent>, visitor: Visitor, Query(query): Parameters) -> Response {
    show(&agent, visitor, move |backend, frame| {
        let (is_audit, search) = (query.contains_key("audit"), search(&query));
        let before = number(&query, "before").unwrap_or(u64::MAX);
        let (events, more) = data::events(backend, is_audit, search, before, frame.language);
        Some(pages::events(frame, &events, is_audit, search, more))
    })
    .await
}

//! The HTTP server: the dashboard, probes, `/metrics`, the list of agents for Prometheus, lists and checks for load
//! balancers, alerts that other systems post as to an Alertmanager, and the page behind acknowledgement links.
//!
//! The API of Holdfast uses gRPC (`holdfast_api`).

mod acknowledge;
mod alerts;
pub mod dashboard;
mod discovery;
mod export_alerts;
mod exports;
mod metrics;
pub mod posted;
mod routes;
mod sending;
pub mod settings;
mod site;
mod targets;
#[cfg(test)]
mod tests;

pub use site::HostNames;

use axum::{
    Extension, Router,
    extract::{ConnectInfo, DefaultBodyLimit, Request, State, connect_info::Connected},
    http::{
        HeaderMap, HeaderValue, StatusCode, Uri,
        header::{ACCEPT, CONTENT_TYPE, RETRY_AFTER},
    },
    middleware::{self, Next},
    response::{IntoResponse, Response},
    serve::{IncomingStream, Listener},
};
use cluster_core::time::span_of;
use futures::{Stream, StreamExt as _};
use holdfast_api::backend::Backend;
use holdfast_common::limits::{
    HTTP_BODY_BYTES, HTTP_DESCRIPTORS_SHARE, HTTP_REQUEST_TIMEOUT, LEDGER_BEHIND, LOOP_STALLED_AFTER,
    WEB_STREAMS,
};
use holdfast_config::AgentConfig;
use holdfast_node::pulse::Pulse;
use holdfast_transport::{
    acceptor::{self, Accepted, Security},
    admission::Connections,
    origin::{Origin, Proof},
    tls::{HTTP1, Tls},
};
use metrics::{MetricsPages, MetricsScope};
use routes::RouteNeeds;
use sending::SendLimit;
use std::{future::Future, io, net::SocketAddr, pin::Pin, sync::Arc};
use tokio::{
    net::TcpListener,
    sync::{Semaphore, watch},
    task::JoinSet,
};

const TEXT: &str = "text/plain; charset=utf-8";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const CLASSIC_METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";
const POINTER: &str = "Holdfast. HTTP has the dashboard at /, and /healthz /readyz /metrics /v1/targets /v1/discovery/traefik /v1/discovery/prometheus /v1/healthy/NAME /api/v2/alerts. For the rest, see `holdfast --help`.\n";

/// What other hosts may do.
#[derive(Clone, Debug, Default)]
pub struct HttpRules {
    /// Post alerts.
    pub alerts_from_anywhere: bool,
    /// Everything needs TLS.
    pub needs_tls: bool,
    /// Except for metrics, health checks and the lists for balancers.
    pub plain_metrics: bool,
    /// Where this server listens, if only this host reaches it.
    pub loopback: Option<SocketAddr>,
    pub names: Arc<HostNames>,
}

impl HttpRules {
    #[must_use]
    pub fn new(config: &AgentConfig, tls: Option<&Tls>) -> Self {
        Self {
            alerts_from_anywhere: config.listen.alerts,
            needs_tls: tls.is_some_and(Tls::is_managed),
            plain_metrics: config.listen.plain_http,
            loopback: Some(config.listen.http).filter(|address| address.ip().is_loopback()),
            names: Arc::new(settings::host_names(config)),
        }
    }
}

#[derive(Clone)]
struct Agent {
    backend: Arc<Backend>,
    pulse: Arc<Pulse>,
    rules: HttpRules,
    pages: Arc<MetricsPages>,
    lists: Arc<discovery::Lists>,
    overview: Arc<dashboard::OverviewCache>,
    /// One permit for each page of the dashboard that is kept current.
    streams: Arc<Semaphore>,
}

/// Starts the server on the current runtime, and the watch for exports that fail.
pub fn start(
    tasks: &mut JoinSet<()>,
    listener: TcpListener,
    security: Security,
    backend: Arc<Backend>,
    pulse: Arc<Pulse>,
    rules: HttpRules,
    mut stop: watch::Receiver<bool>,
) {
    if !backend.exports.is_empty() {
        tasks.spawn(export_alerts::watch(backend.clone()));
    }
    let stopped = async move {
        let _stopping = stop.changed().await;
    };
    let connections = backend.connections("listen.http", HTTP_DESCRIPTORS_SHARE);
    tasks.spawn(async move {
        if let Err(error) =
            serve(listener, connections, security, router(backend, pulse, rules), stopped).await
        {
            tracing::error!(%error, "the HTTP server ended");
        }
    });
}

fn router(backend: Arc<Backend>, pulse: Arc<Pulse>, rules: HttpRules) -> Router {
    let agent = Agent {
        backend,
        pulse,
        rules: rules.clone(),
        pages: Arc::default(),
        lists: Arc::default(),
        overview: Arc::default(),
        streams: Arc::new(Semaphore::new(WEB_STREAMS)),
    };
    let mut all = Router::new();
    for (at_once, routes) in routes::groups() {
        let mut group = Router::new();
        for (path, needs, handler) in routes {
            group = group.route(
                path,
                match needs {
                    RouteNeeds::Place => {
                        handler.route_layer(middleware::from_fn_with_state(agent.clone(), site::check))
                    }
                    RouteNeeds::Nothing | RouteNeeds::Login | RouteNeeds::Link => handler,
                },
            );
        }
        all = all.merge(
            group.route_layer(middleware::from_fn_with_state(Arc::new(Semaphore::new(at_once)), bounded)),
        );
    }
    let all = all.fallback(dashboard::unknown).layer(middleware::from_fn_with_state(rules, check_tls));
    all.layer(DefaultBodyLimit::max(HTTP_BODY_BYTES)).with_state(agent)
}

/// Refuses plain text from other hosts where TLS is needed.
async fn check_tls(State(rules): State<HttpRules>, request: Request, next: Next) -> Response {
    const OPEN: [&str; 6] = ["/metrics", "/v1/targets", "/healthz", "/readyz", "/-/healthy", "/-/ready"];
    const OPEN_BELOW: [&str; 2] = ["/v1/discovery/", "/v1/healthy/"];
    let is_plain =
        request.extensions().get::<Client>().is_some_and(|client| matches!(client.0.proof, Proof::PlainText));
    let path = request.uri().path();
    let is_open =
        rules.plain_metrics && (OPEN.contains(&path) || OPEN_BELOW.iter().any(|open| path.starts_with(open)));
    if rules.needs_tls && is_plain && !is_open {
        let more = "; plain_http = true in [listen] of this agent's file opens metrics and health checks, \
                    and the lists for balancers";
        let more = if rules.plain_metrics { "" } else { more };
        let sentence = format!(
            "this port speaks HTTPS: use https:// with the cluster's authority (`holdfast ca show`){more}\n"
        );
        return text(StatusCode::FORBIDDEN, sentence);
    }
    next.run(request).await
}

/// Serves until `stop` completes, and then finishes the requests in progress.
///
/// # Errors
///
/// The listener fails permanently.
async fn serve(
    listener: TcpListener,
    connections: Arc<Connections>,
    security: Security,
    router: Router,
    stop: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    let active = Arc::clone(&connections);
    let send = middleware::from_fn_with_state(SendLimit::new(Arc::clone(&connections)), send);
    let record_request = move |ConnectInfo(client): ConnectInfo<Client>, mut request: Request| {
        active.requested(client.0.connection, false);
        request.extensions_mut().insert(client);
        std::future::ready(request)
    };
    let router = router.layer(send).layer(middleware::map_request(record_request));
    let incoming = Incoming(Box::pin(acceptor::tcp(listener, connections, security, HTTP1)));
    let service = router.into_make_service_with_connect_info::<Client>();
    axum::serve(incoming, service).with_graceful_shutdown(stop).await
}

async fn send(
    State(sending): State<Arc<SendLimit>>,
    Extension(client): Extension<Client>,
    request: Request,
    next: Next,
) -> Response {
    sending.limit(client.0.connection, next.run(request).await)
}

/// Where a request comes from.
#[derive(Clone)]
struct Client(Origin);

impl Connected<IncomingStream<'_, Incoming>> for Client {
    fn connect_info(stream: IncomingStream<'_, Incoming>) -> Self {
        Self(stream.remote_addr().clone())
    }
}

/// The accepted connections.
struct Incoming(Pin<Box<dyn Stream<Item = Accepted> + Send>>);

impl Listener for Incoming {
    type Io = Accepted;
    type Addr = Origin;

    async fn accept(&mut self) -> (Accepted, Origin) {
        match self.0.next().await {
            Some(accepted) => {
                let origin = accepted.origin().clone();
                (accepted, origin)
            }
            // It never ends while the listener is open.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<Origin> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Limits the number of concurrent requests, and the time of each.
async fn bounded(State(slots): State<Arc<Semaphore>>, request: Request, next: Next) -> Response {
    let Ok(_slot) = slots.try_acquire() else {
        let refused = text(StatusCode::SERVICE_UNAVAILABLE, "too many requests at once; ask less often\n");
        return ([(RETRY_AFTER, "1")], refused).into_response();
    };
    match tokio::time::timeout(HTTP_REQUEST_TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => text(StatusCode::SERVICE_UNAVAILABLE, "the request timed out; try again\n"),
    }
}

async fn healthz(State(agent): State<Agent>) -> Response {
    let age = agent.pulse.age();
    if age < LOOP_STALLED_AFTER {
        return text(StatusCode::OK, "ok\n");
    }
    let sentence = format!("the agent's main loop hasn't run for {}; restart the agent\n", span_of(age));
    text(StatusCode::SERVICE_UNAVAILABLE, sentence)
}

async fn readyz(State(agent): State<Agent>) -> Response {
    match not_ready(&agent.backend) {
        None => text(StatusCode::OK, "ready\n"),
        Some(sentence) => text(StatusCode::SERVICE_UNAVAILABLE, sentence),
    }
}

fn not_ready(backend: &Backend) -> Option<String> {
    let me = &backend.identity.name;
    if backend.live.borrow().leader.is_none() {
        return Some(format!("{me} knows no leader; see `holdfast status`\n"));
    }
    if backend.read(|ledger| ledger.cluster.is_none()) {
        return Some(format!("{me} waits for the ledger from the leader\n"));
    }
    let raft = backend.raft.view();
    let behind = raft.committed.saturating_sub(raft.applied);
    (behind > LEDGER_BEHIND).then(|| format!("{me} is {behind} entries behind the ledger and catches up\n"))
}

/// Whether this agent's state counts as current on pages, for which the leader isn't asked.
fn follows_leader(backend: &Backend) -> bool {
    let live = backend.live.borrow().clone();
    let raft = backend.raft.view();
    let is_behind = raft.committed.saturating_sub(raft.applied) > LEDGER_BEHIND;
    live.is_leader || (live.leader.is_some() && live.refusal.is_none() && !is_behind)
}

/// Answers in OpenMetrics if the client accepts it, and otherwise in Prometheus's text format.
async fn metrics(State(agent): State<Agent>, uri: Uri, headers: HeaderMap) -> Response {
    let scope = match MetricsScope::parse(uri.query()) {
        Ok(scope) => scope,
        Err(sentence) => return text(StatusCode::BAD_REQUEST, sentence),
    };
    let accepts_open_metrics =
        |value: &HeaderValue| value.to_str().is_ok_and(|text| text.contains("application/openmetrics-text"));
    let open = headers.get_all(ACCEPT).iter().any(accepts_open_metrics);
    let kind = if open { OPEN_METRICS } else { CLASSIC_METRICS };
    match agent.pages.get(&agent.backend, scope, open).await {
        Ok(page) => ([(CONTENT_TYPE, kind)], page).into_response(),
        Err(cause) => {
            text(StatusCode::INTERNAL_SERVER_ERROR, format!("the metrics can't be created: {cause}\n"))
        }
    }
}

fn text(status: StatusCode, body: impl Into<String>) -> Response {
    (status, [(CONTENT_TYPE, TEXT)], body.into()).into_response()
}

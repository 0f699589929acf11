//! The agent's servers, its signal handling, and the background tasks that measure, report and clean up.

use super::{
    AgentError, agent_stop, host_stop, input::Input, propose::Proposer, replica::Replica, threads::Runtimes,
};
use crate::{
    access::{gate::AccessGate, local_socket},
    host_metrics::{DISKS_EVERY, Disks, HostMetrics, HostMonitor, SENSE_EVERY},
    http,
    shared::{Identity, LogReader, Shared},
    wire::peer_server::{FOLLOW_METHOD, URGENT_METHODS},
    workload::{deleted_logs, supervisor::Supervisor},
};
use cluster_core::{ledger::Ledger, membership::Sickness};
use futures::{Stream, future::BoxFuture};

use holdfast_common::{
    children,
    limits::{DELETED_LOGS_EVERY, HTTP_DESCRIPTORS_SHARE},
};
use holdfast_guard::logs::From;
use holdfast_transport::{
    acceptor::{self, Accepted, Security, Sorted},
    admission::{self, Connections},
    first_request::Methods,
    offload::Offload,
    tls::Tls,
};
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::TcpListener,
    runtime::Handle,
    signal::unix::{SignalKind, signal},
    sync::{mpsc, watch},
    task::JoinSet,
};
use tonic::service::Routes;

/// The most connections to the socket for local users.
const LOCAL_CONNECTIONS: usize = 256;
/// A disk that takes longer for a few bytes counts as hanging.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// Opens a port whose connections `runtime` accepts.
pub async fn bind(
    key: &'static str,
    address: SocketAddr,
    runtime: &Handle,
) -> Result<TcpListener, AgentError> {
    let listener = runtime.spawn(TcpListener::bind(address)).await.map_err(io::Error::other).flatten();
    listener.map_err(|cause| AgentError::Listen { key, address: address.to_string(), cause })
}

/// The gRPC services, what decides on their requests, and where they run.
pub struct Api {
    pub routes: Routes,
    pub gate: Arc<AccessGate>,
    pub stop: watch::Receiver<bool>,
    pub runtimes: Runtimes,
}

/// Serves agents and clients on one port. Agents are served by the calling runtime, which also handles the requests that
/// must be answered in time, and clients by another one.
pub fn grpc(
    tasks: &mut JoinSet<()>,
    listener: TcpListener,
    tls: Option<&Tls>,
    api: &Api,
    connections: Arc<Connections>,
) {
    let security = tls.map_or(Security::PlainText, |tls| Security::Tls(tls.clone()));
    let (sorted, accepting) = (connections.clone(), api.runtimes.connections.clone());
    let Sorted { sorting, agents, clients } = acceptor::sorted(
        listener,
        sorted,
        security,
        Methods::new(&[URGENT_METHODS, &[FOLLOW_METHOD]].concat()),
    );
    tasks.spawn_on(sorting, &accepting);
    let offload = Offload { own: URGENT_METHODS, others: api.runtimes.requests.clone() };
    tasks.spawn(serve(agents, api, connections.clone(), Some(offload)));
    tasks.spawn_on(serve(clients, api, connections, None), &api.runtimes.requests);
}

/// Serves the users of this host, who need no certificate here. Without the socket, they use the port.
pub fn local(tasks: &mut JoinSet<()>, port: u16, api: &Api) {
    let _served_there = api.runtimes.requests.enter();
    let path = local_socket::path(port);
    let listener = match local_socket::listen(&path) {
        Ok(listener) => listener,
        Err(error) => {
            return tracing::debug!(path = %path.display(), %error, "there is no socket for local users");
        }
    };
    let connections = Connections::new("the local socket", LOCAL_CONNECTIONS, Box::new(|_| false));
    let incoming = acceptor::unix(listener, connections.clone());
    tasks.spawn(serve(incoming, api, connections, None));
    let mut stop = api.stop.clone();
    tasks.spawn(async move {
        let _stopping = stop.changed().await;
        let _gone = std::fs::remove_file(path);
    });
}

fn serve<I: Stream<Item = Accepted> + Send + 'static>(
    incoming: I,
    api: &Api,
    connections: Arc<Connections>,
    offload: Option<Offload>,
) -> impl Future<Output = ()> + Send + use<I> {
    let mut stop = api.stop.clone();
    let stopped = async move {
        let _stopping = stop.changed().await;
    };
    let (routes, gate) = (api.routes.clone(), api.gate.clone());
    async move {
        let serving =
            holdfast_transport::server::serve(incoming, routes, gate, connections, offload, stopped);
        if let Err(error) = serving.await {
            tracing::error!(error, "a gRPC server ended");
        }
    }
}

/// Limits the connections to a port. Members whose addresses are host names are known as agents only after their first
/// request as such.
pub fn connections(port: &'static str, share: usize, shared: &Shared) -> Arc<Connections> {
    let live = shared.live.clone();
    let is_peer = move |remote: IpAddr| {
        let at = |address: &str| address.parse::<SocketAddr>().is_ok_and(|a| a.ip() == remote.to_canonical());
        live.borrow().members.values().any(|member| at(&member.address))
    };
    Connections::new(port, admission::limit(share), Box::new(is_peer))
}

pub fn http(
    tasks: &mut JoinSet<()>,
    listener: TcpListener,
    security: Security,
    shared: Arc<Shared>,
    pulse: Arc<http::Pulse>,
    rules: http::Rules,
    mut stop: watch::Receiver<bool>,
) {
    let stopped = async move {
        let _stopping = stop.changed().await;
    };
    tasks.spawn(async move {
        let connections = connections("listen.http", HTTP_DESCRIPTORS_SHARE, &shared);
        let router = http::router(shared, pulse, rules);
        if let Err(error) = http::serve(listener, connections, security, router, stopped).await {
            tracing::error!(%error, "the HTTP server ended");
        }
    });
}

/// Waits for orphans that have ended, such as the processes of killed guards. The kernel makes them children of this
/// process.
pub fn orphans(tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        let Ok(mut ended) = signal(SignalKind::child()) else { return };
        // An agent that replaced itself has the children of the one before.
        children::reap_orphans();
        while ended.recv().await.is_some() {
            children::reap_orphans();
        }
    });
}

/// Ends the agent at SIGTERM or SIGINT. Guards and workloads go on. If they can't outlive the agent, they are stopped
/// gracefully first; a second signal doesn't wait for that.
pub fn signals(
    tasks: &mut JoinSet<()>,
    stop: watch::Sender<bool>,
    dev: bool,
    inputs: mpsc::Sender<Input>,
    proposer: Arc<Proposer>,
    identity: Identity,
) {
    tasks.spawn(async move {
        let (Ok(mut term), Ok(mut int)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
        else {
            tracing::error!("can't handle signals; only SIGKILL ends the agent");
            return;
        };
        tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
        if host_stop::must_stop_workloads(dev).await {
            tracing::info!("stopping; what runs on this node is moved or stopped first");
            let _stopping = inputs.send(Input::HostStops { is_patient: !dev }).await;
            tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
        } else {
            agent_stop::announce(&proposer, &identity).await;
        }
        tracing::info!("stopping; what runs on this node goes on under its guards");
        stop.send_replace(true);
    });
}

/// Measures this host at intervals, and passes the results to the event loop. A disk that hangs delays only the next
/// measurement, and is reported.
pub async fn host_metrics(mut senses: HostMonitor, inputs: mpsc::Sender<Input>) {
    let mut last = HostMetrics::default();
    loop {
        tokio::time::sleep(SENSE_EVERY).await;
        let mut looking = tokio::task::spawn_blocking(move || {
            let sensed = senses.measure();
            (senses, sensed)
        });
        let looked = loop {
            match tokio::time::timeout(HANGS_AFTER, &mut looking).await {
                Ok(looked) => break looked,
                Err(_) => {
                    let why = "the disk of data_dir doesn't answer".to_owned();
                    let sick = Some(Sickness { why, stuck: true });
                    let hangs = HostMetrics { pressure: None, sick, ..last.clone() };
                    if inputs.send(Input::HostMetrics(hangs)).await.is_err() {
                        return;
                    }
                }
            }
        };
        let Ok((kept, sensed)) = looked else { return };
        (senses, last) = (kept, sensed.clone());
        if inputs.send(Input::HostMetrics(sensed)).await.is_err() {
            return;
        }
    }
}

/// Removes the output of workloads that were deleted a while ago, at intervals.
pub async fn remove_old_logs(guards: PathBuf, replica: Arc<Replica>) {
    loop {
        tokio::time::sleep(DELETED_LOGS_EVERY).await;
        // An agent that doesn't know its cluster's workloads yet can't say what was deleted.
        let names = |ledger: &Ledger| {
            ledger.cluster.is_some().then(|| ledger.workloads.keys().cloned().collect::<BTreeSet<_>>())
        };
        let Some(names) = replica.read(names) else { continue };
        let (guards, now) = (guards.clone(), std::time::SystemTime::now());
        let remove = move || deleted_logs::remove_old(&guards, now, |name| names.contains(name));
        match tokio::task::spawn_blocking(remove).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the output of deleted workloads can't be removed"),
            Err(_) => return,
        }
    }
}

/// Measures how full the disks are, at intervals. A disk that never answers blocks only this task.
pub async fn watch_disks(mut disks: Disks) {
    loop {
        let looked = tokio::task::spawn_blocking(move || {
            disks.measure();
            disks
        });
        let Ok(kept) = looked.await else { return };
        disks = kept;
        tokio::time::sleep(DISKS_EVERY).await;
    }
}

/// The output of the instances on this node.
pub struct Logs {
    supervisor: Arc<Supervisor>,
    replica: Arc<Replica>,
}

impl Logs {
    pub const fn new(supervisor: Arc<Supervisor>, replica: Arc<Replica>) -> Self {
        Self { supervisor, replica }
    }
}

impl LogReader for Logs {
    fn tail(
        &self,
        workload: &str,
        index: u32,
        tail_bytes: u64,
    ) -> BoxFuture<'_, Result<(Vec<u8>, u64), String>> {
        let workload = workload.to_owned();
        Box::pin(async move { self.read(&workload, index, From::Tail(tail_bytes)).await })
    }

    fn after(
        &self,
        workload: &str,
        index: u32,
        offset: u64,
    ) -> BoxFuture<'_, Result<(Vec<u8>, u64), String>> {
        let workload = workload.to_owned();
        Box::pin(async move { self.read(&workload, index, From::Offset(offset)).await })
    }
}

impl Logs {
    async fn read(&self, workload: &str, index: u32, from: From) -> Result<(Vec<u8>, u64), String> {
        // A client that follows the output of a deleted workload gets the rest of it.
        let created_at = |ledger: &Ledger| ledger.workloads.get(workload).map(|known| known.created_at);
        let created_at = self.replica.read(created_at);
        let read = self.supervisor.logs(workload, index, created_at, from, usize::MAX);
        let chunk = read.await.map_err(|error| error.to_string())?;
        let next = chunk.offset + chunk.bytes.len() as u64;
        Ok((chunk.bytes, next))
    }
}

//! The requests of the demo to its cluster, through the public API.

use super::{
    error::DemoError,
    hosts::{Hosts, quoted},
    sources::ServiceClient,
};
use cluster_core::any_error::{AnyError, Context as _, bail, format_err};
use holdfast_cli::client::CliClient;
use holdfast_config::{alerting, workload};
use holdfast_proto::v1::{
    AlertStatus, ApplyWorkloadsRequest, GetStatusRequest, GetStatusResponse, Health, InstanceState,
    ListAlertsRequest, Node, NodeState, NotificationState,
};
use std::{future::Future, time::Duration};
use tokio::time::{Instant, sleep};

const POLL_EVERY: Duration = Duration::from_millis(25);

/// Calls `check` repeatedly until it returns `Ok`, or fails after `limit`.
pub async fn until<T, F: Future<Output = Result<T, AnyError>>>(
    what: &str,
    limit: Duration,
    mut check: impl FnMut() -> F,
) -> Result<T, DemoError> {
    let give_up = Instant::now() + limit;
    loop {
        match check().await {
            Ok(found) => return Ok(found),
            Err(detail) if Instant::now() >= give_up => {
                let detail = format!(" ({detail})");
                return Err(DemoError::TimedOut { what: what.to_owned(), limit, detail });
            }
            Err(_) => sleep(POLL_EVERY).await,
        }
    }
}

/// Returns the cluster's status if a leader confirms that all `nodes` are alive and registered in the ledger.
pub async fn status_if_founded(
    address: &str,
    nodes: usize,
) -> Result<(CliClient, GetStatusResponse), AnyError> {
    let client = CliClient::connect(address, None, None).await?;
    let status = status(&client).await?;
    // A node gets its lease when it registers.
    let has_joined = |node: &&Node| node.state() == NodeState::Alive && node.lease_epoch != 0;
    let joined = status.nodes.iter().filter(has_joined).count();
    match (&status.leader, status.consistent) {
        (Some(_), true) if joined == nodes => Ok((client, status)),
        (Some(_), true) => Err(format_err!("{joined} of {nodes} agents have joined")),
        _ => Err(format_err!("there is no leader")),
    }
}

/// Checks that the leader calls the cluster healthy.
pub async fn check_health(client: &CliClient) -> Result<(), AnyError> {
    let status = status(client).await?;
    if status.consistent && status.health() == Health::Healthy {
        Ok(())
    } else {
        Err(AnyError::msg(status.reasons.join(" ")))
    }
}

async fn status(client: &CliClient) -> Result<GetStatusResponse, AnyError> {
    client.get_status(GetStatusRequest {}).await.map_err(AnyError::from)
}

/// Applies the sample services and the channel for alerts. Their files stay in the demo's directory, so that the user
/// can read them.
pub async fn apply(
    client: &CliClient,
    hosts: &Hosts,
    receiver_port: u16,
    secret: &str,
    limit: Duration,
) -> Result<(), DemoError> {
    let secret_file = hosts.root.join("alerts.secret");
    hosts.write(&secret_file, secret)?;
    let alerts = format!(
        "[channel.demo]\ntype = \"webhook\"\nurl = \"http://127.0.0.1:{receiver_port}/\"\nsecret = {{ file = {} }}\n\n\
         [[route]]\nchannels = [\"demo\"]\n",
        quoted(&secret_file)
    );
    let alerts_file = hosts.root.join("alerts.toml");
    hosts.write(&alerts_file, &alerts)?;
    let mut alerting = alerting::parse(&alerts_file.display().to_string(), &alerts)?;
    alerting.request_id = request_id();
    let workloads = workloads(hosts);
    let workloads_file = hosts.root.join("workloads.toml");
    hosts.write(&workloads_file, &workloads)?;
    let specs = workload::parse(&workloads_file.display().to_string(), &workloads)?;
    let request =
        ApplyWorkloadsRequest { specs, request_id: request_id(), ..ApplyWorkloadsRequest::default() };
    // Requests are repeated, because the leader may change at any time. The request's id makes sure that it is applied
    // once.
    let apply = || async { client.apply_alerting(alerting.clone()).await.map_err(AnyError::from) };
    until("the alerting configuration to be accepted", limit, apply).await?;
    let apply = || async { client.apply_workloads(request.clone()).await.map_err(AnyError::from) };
    until("the workloads to be accepted", limit, apply).await?;
    Ok(())
}

fn workloads(hosts: &Hosts) -> String {
    let (exe, stamps, replicas) = (quoted(&hosts.exe), quoted(&hosts.stamps()), super::REPLICAS);
    let (counter, web) = (hosts.counter_port, hosts.web_port);
    format!(
        "[workload.counter]\nkind = \"singleton\"\nports = {{ http = {counter} }}\n\n\
         [workload.counter.exec]\ncommand = [{exe}, \"demo-service\", \"{counter}\", {stamps}]\n\n\
         # Replica i listens on port {web} + i.\n\
         [workload.web]\nkind = \"replicas\"\nreplicas = {replicas}\n\n\
         [workload.web.exec]\ncommand = [{exe}, \"demo-service\", \"{web}\"]\n"
    )
}

fn request_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

/// Where the services run.
#[derive(Clone, Debug)]
pub struct Placement {
    pub counter: String,
    pub web: Vec<String>,
}

/// Returns where the services run, if all of them run and answer.
pub async fn find_placement(
    client: &CliClient,
    hosts: &Hosts,
    service_client: &ServiceClient,
) -> Result<Placement, AnyError> {
    let status = status(client).await?;
    let running = |name: &str| -> Vec<String> {
        let instances = status.workloads.iter().filter(|w| w.name == name).flat_map(|w| &w.instances);
        let running = instances.filter(|i| i.state() == InstanceState::Running);
        let mut nodes: Vec<String> = running.filter_map(|i| i.node.clone()).collect();
        nodes.sort_unstable();
        nodes
    };
    let (counter, web) = (running("counter"), running("web"));
    if counter.len() != 1 || web.len() != usize::from(super::REPLICAS) {
        bail!("{} instances of counter and {} of web run", counter.len(), web.len());
    }
    for port in std::iter::once(hosts.counter_port).chain((0..super::REPLICAS).map(|i| hosts.web_port + i)) {
        service_client.ask(port).await.with_context(|| format!("no answer on port {port}"))?;
    }
    Ok(Placement { counter: counter[0].clone(), web })
}

/// Checks in the ledger that there is one alert about the victim, that it is resolved, and that both notifications were
/// sent.
pub async fn check_alert(client: &CliClient, victim: &str) -> Result<(), AnyError> {
    let request = ListAlertsRequest { page_size: 0, page_token: String::new() };
    let answer = client.list_alerts(request).await?;
    let is_it = |alert: &holdfast_proto::v1::Alert| {
        alert.alert == "NodeDead" && alert.labels.get("node").is_some_and(|node| node == victim)
    };
    let found: Vec<_> = answer.alerts.iter().filter(|alert| is_it(alert)).collect();
    let [alert] = found.as_slice() else {
        bail!("the ledger has {} alerts about {victim}, not one", found.len());
    };
    let unsent = alert.notifications.iter().filter(|n| n.state() != NotificationState::Sent).count();
    match (alert.status(), alert.notifications.len(), unsent) {
        (AlertStatus::Resolved, 2, 0) => Ok(()),
        (status, all, unsent) => {
            Err(format_err!("its alert is {status:?} with {unsent} of {all} notifications unsent"))
        }
    }
}

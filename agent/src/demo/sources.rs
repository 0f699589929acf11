//! Collects observations: the events of the surviving agents, the received alerts, and the answers of the service.

use super::{
    error::DemoError,
    receiver::Delivered,
    story::{Answer, Observation},
    timeline::now_ms,
};
use futures::StreamExt as _;
use holdfast_cli::client::CliClient;
use holdfast_proto::v1::WatchEventsRequest;
use std::time::Duration;
use tokio::{sync::mpsc, task::JoinSet, time::sleep};

/// The number of observations that can wait to be processed. If the queue is full, senders wait.
pub const OBSERVATION_QUEUE: usize = 4_096;
/// Between two requests to the service.
const ASK_EVERY: Duration = Duration::from_millis(20);
/// The time limit of a request. On one machine an answer takes a millisecond.
const ASK_LIMIT: Duration = Duration::from_millis(300);
/// Between two attempts to follow an agent's events.
const FOLLOW_AGAIN: Duration = Duration::from_millis(100);

/// Follows one agent's events until `tasks` ends.
pub fn follow(tasks: &mut JoinSet<()>, client: CliClient, sender: mpsc::Sender<Observation>) {
    tasks.spawn(async move {
        loop {
            let request = WatchEventsRequest { after_index: 0, since: None, follow: true, audit: false };
            if let Ok(stream) = client.watch_events(request).await {
                let mut stream = std::pin::pin!(stream);
                while let Some(Ok(item)) = stream.next().await {
                    let Some(event) = item.event else { continue };
                    if sender.send(Observation::Event(Box::new(event))).await.is_err() {
                        return;
                    }
                }
            }
            sleep(FOLLOW_AGAIN).await;
        }
    });
}

/// Passes on the results of the receiver, with the time of their arrival.
pub fn relay(
    tasks: &mut JoinSet<()>,
    mut alerts: mpsc::Receiver<Delivered>,
    sender: mpsc::Sender<Observation>,
) {
    tasks.spawn(async move {
        while let Some(delivered) = alerts.recv().await {
            if sender.send(Observation::Delivered { at_ms: now_ms(), delivered }).await.is_err() {
                return;
            }
        }
    });
}

/// Asks the singleton repeatedly which instance it is, until `tasks` ends.
pub fn poll_service(
    tasks: &mut JoinSet<()>,
    service_client: ServiceClient,
    port: u16,
    sender: mpsc::Sender<Observation>,
) {
    tasks.spawn(async move {
        loop {
            if let Some(answer) = service_client.ask(port).await
                && sender.send(Observation::Answered { at_ms: now_ms(), answer }).await.is_err()
            {
                return;
            }
            sleep(ASK_EVERY).await;
        }
    });
}

/// A client of the sample services.
#[derive(Clone)]
pub struct ServiceClient(reqwest::Client);

impl ServiceClient {
    pub fn new() -> Result<Self, DemoError> {
        // It may already be installed, which doesn't matter. It isn't used, because nothing here uses TLS.
        let _installed = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let client = reqwest::Client::builder()
            .no_proxy()
            .tls_certs_only([])
            .timeout(ASK_LIMIT)
            .pool_max_idle_per_host(0)
            .build();
        let failed = |e| DemoError::Machine { what: "make an HTTP client", cause: std::io::Error::other(e) };
        client.map(Self).map_err(failed)
    }

    /// `None` if there is no answer.
    pub async fn ask(&self, port: u16) -> Option<Answer> {
        let response = self.0.get(format!("http://127.0.0.1:{port}/")).send().await.ok()?;
        response.json().await.ok()
    }
}

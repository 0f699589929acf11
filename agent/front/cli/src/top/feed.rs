//! Asks the agent for the cluster's state, about once a second.

use crate::{
    client::{CliClient, ClientError, STATUS_LIMIT},
    error::CliError,
    session::Session,
};
use holdfast_proto::v1::{
    Alert, AlertStatus, Failure, GetStatusRequest, GetStatusResponse, ListAlertsRequest, ListFailuresRequest,
};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The pause between two requests.
const PAUSE: Duration = Duration::from_secs(1);
/// In a large cluster the pause is this many times as long as an answer takes, so that the agents have little work.
const PAUSES_PER_ANSWER: u32 = 9;
/// The maximum number of pages in which firing alerts are searched, since resolved ones are listed, too.
const ALERT_PAGES: usize = 4;

/// What the agent answered.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub status: GetStatusResponse,
    /// The open failures. `None` if the agent didn't list them in time.
    pub failures: Option<Vec<Failure>>,
    /// The firing alerts. `None` if the agent didn't list them in time.
    pub alerts: Option<Vec<Alert>>,
}

pub enum Answer {
    Snapshot(Box<Snapshot>),
    /// A new connection was made.
    Connected,
    /// Why there is no new snapshot.
    Failed(String),
}

/// Sends answers until nobody receives them.
pub async fn follow(session: &Session, client: CliClient, news: mpsc::Sender<Answer>) {
    let mut connected = Some(client);
    loop {
        let asked_at = Instant::now();
        let answer = match &connected {
            Some(client) => fetch(client).await.map(|snapshot| Answer::Snapshot(Box::new(snapshot))),
            None => session.connect().await.map(|client| {
                connected = Some(client);
                Answer::Connected
            }),
        };
        let is_connected = matches!(answer, Ok(Answer::Connected));
        let answer = answer.unwrap_or_else(|error| {
            if !matches!(error, CliError::Client(ClientError::Refused { .. })) {
                connected = None;
            }
            Answer::Failed(error.to_string())
        });
        if news.send(answer).await.is_err() {
            return;
        }
        if !is_connected {
            tokio::time::sleep(PAUSE.max(asked_at.elapsed() * PAUSES_PER_ANSWER)).await;
        }
    }
}

async fn fetch(client: &CliClient) -> Result<Snapshot, CliError> {
    let status = client.get_status(GetStatusRequest {}).await?;
    let failures = match status.open_failures {
        0 => Some(Vec::new()),
        _ => in_time(failures(client)).await,
    };
    let alerts = match status.alerts_firing {
        0 => Some(Vec::new()),
        firing => in_time(alerts(client, firing)).await,
    };
    Ok(Snapshot { status, failures, alerts })
}

async fn in_time<T>(answer: impl Future<Output = Result<T, ClientError>>) -> Option<T> {
    tokio::time::timeout(STATUS_LIMIT, answer).await.ok()?.ok()
}

/// The newest open failures, as many as fit into one answer.
async fn failures(client: &CliClient) -> Result<Vec<Failure>, ClientError> {
    let request = ListFailuresRequest { open: true, ..ListFailuresRequest::default() };
    client.list_failures(request).await.map(|answer| answer.failures)
}

async fn alerts(client: &CliClient, firing: u32) -> Result<Vec<Alert>, ClientError> {
    let firing = usize::try_from(firing).unwrap_or(usize::MAX);
    let (mut found, mut page_token) = (Vec::new(), String::new());
    for _ in 0..ALERT_PAGES {
        let page = client.list_alerts(ListAlertsRequest { page_size: 0, page_token }).await?;
        found.extend(page.alerts.into_iter().filter(|alert| alert.status() == AlertStatus::Firing));
        page_token = page.next_page_token;
        if page_token.is_empty() || found.len() >= firing {
            break;
        }
    }
    Ok(found)
}

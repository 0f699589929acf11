//! Implements `alert test`: sends an alert named Test and its resolution through one channel, whatever the routes are.
//!
//! Each test is a new critical alert, so that a paging system opens an incident for it and pages. The resolution closes
//! that incident, even if the client that requested the test has disconnected.

use super::{MessageContent, SendError, channel::TYPES, send};
use cluster_core::{
    alerting::{NOTICE_VERSION, Notice, NoticeTexts},
    any_error::{AnyError, bail, format_err},
    ledger::{Channel, Phase, Severity},
    text::{
        Text,
        catalogue::{alerts, ends, general},
    },
};
use futures::future::BoxFuture;
use holdfast_common::{clock, ledger_lock::LedgerLock};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, timeout_at},
};

/// The time limit of a test, since a person waits for the answer.
const TEST_WITHIN: Duration = Duration::from_secs(8);
/// How long the incident of a test stays open.
const OPEN_FOR: Duration = Duration::from_secs(3);
/// The time limit of an attempt to send the resolution.
const END_WITHIN: Duration = Duration::from_secs(5);
/// The waits between the attempts to send the resolution.
const END_AGAIN_AFTER: [Duration; 4] =
    [Duration::from_secs(1), Duration::from_secs(5), Duration::from_secs(15), Duration::from_secs(60)];

/// What real alerts contain, and what receivers may refuse or change: a domain name, an address, a path with asterisks,
/// and a link. The name and the address are reserved for examples.
const INSTANCE: &str = "test.example.com:9100";
const SAMPLES: &str = "host=test.example.com address=192.0.2.5 path=/srv/*/cache/* user=<db_read_only>\n\
                       https://example.com/graph?from=now-1h&to=now";

/// Sends a test alert and its end through one channel, and returns what came back. The leader's `alert test` uses it.
pub trait ChannelTester: Send + Sync {
    fn test(&self, channel: String) -> BoxFuture<'_, Result<String, AnyError>>;
}

pub struct Tester {
    /// The name of this node.
    name: String,
    ledger: Arc<LedgerLock>,
    /// The term of the leader.
    term: Box<dyn Fn() -> u64 + Send + Sync>,
}

impl Tester {
    #[must_use]
    pub fn new(name: &str, ledger: Arc<LedgerLock>, term: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self { name: name.to_owned(), ledger, term: Box::new(term) }
    }

    fn notice(&self, channel: &str) -> Notice {
        let now = clock::wall();
        let cluster = self.ledger.read(|ledger| ledger.cluster.clone());
        // Two tests in the same millisecond are different alerts, too.
        let test = format!("{}-{:04x}", now.0, rand::random::<u16>());
        let summary = alerts::TEST.with(&[&channel]);
        let description = general::LINES.join(&[alerts::TEST_DETAILS.text(), Text::literal(SAMPLES)]);
        Notice {
            id: format!("test-{test}"),
            version: NOTICE_VERSION,
            status: Phase::Firing,
            alert: "Test".to_owned(),
            severity: Severity::Critical,
            dedup_key: format!("Test/{channel}/{test}"),
            cluster: cluster.as_ref().map(|c| c.name.clone()).unwrap_or_default(),
            cluster_id: cluster.map(|c| c.id).unwrap_or_default(),
            leader: self.name.clone(),
            term: (self.term)(),
            // Alertmanager identifies an alert by its labels alone.
            labels: BTreeMap::from([
                ("channel".to_owned(), channel.to_owned()),
                ("instance".to_owned(), INSTANCE.to_owned()),
                ("test".to_owned(), test),
            ]),
            summary: summary.to_string(),
            description: description.to_string(),
            texts: Some(NoticeTexts { summary, description }),
            failure_id: None,
            starts_at: now,
            ends_at: None,
            runbook: None,
            ack_url: None,
        }
    }
}

impl ChannelTester for Tester {
    fn test(&self, channel: String) -> BoxFuture<'_, Result<String, AnyError>> {
        Box::pin(async move {
            let found = self.ledger.read(|ledger| ledger.alerting.channels.get(&channel).cloned());
            let Some(found) = found else {
                bail!("there is no channel \"{channel}\"");
            };
            let until = Instant::now() + TEST_WITHIN;
            let notice = self.notice(&channel);
            let key = notice.dedup_key.clone();
            // This task ends when its only attempt times out. The task that sends the resolution has limits of its own.
            let beginning = tokio::spawn(send_firing(found, notice));
            let (words, end) = match beginning.await {
                Ok(begun) => begun.map_err(|refused| AnyError::msg(refused.reason))?,
                Err(cause) => bail!("the test failed: {cause}"),
            };
            let sent = format!("a critical alert \"Test\" with the key {key}");
            match timeout_at(until, end).await {
                Ok(Ok(Ok(over))) => {
                    Ok(format!("{sent}, answered {words}; and its resolution, answered {over}"))
                }
                Ok(Ok(Err(refused))) => Err(format_err!(
                    "it accepted {sent}, but not its resolution, so close the incident there by hand: {}",
                    refused.reason
                )),
                Ok(Err(cause)) => {
                    Err(format_err!("it accepted {sent}, and sending its resolution failed: {cause}"))
                }
                Err(_) => Ok(format!("{sent}, answered {words}; its resolution is still being sent")),
            }
        })
    }
}

type End = JoinHandle<Result<String, SendError>>;

/// Sends the firing alert, and starts the task that sends its resolution.
async fn send_firing(channel: Channel, notice: Notice) -> Result<(String, End), SendError> {
    let refused = match reached(send(&channel, MessageContent::alone(notice.clone()), TEST_WITHIN).await) {
        // The task ends after its last attempt.
        Ok(words) => return Ok((words, tokio::spawn(send_resolution(channel, notice, &END_AGAIN_AFTER)))),
        Err(refused) => refused,
    };
    if refused.heard {
        tokio::spawn(send_resolution(channel, notice, &END_AGAIN_AFTER));
    } else if refused.retry && channel.is_keyed() {
        // Without an answer in time, an incident may still have been opened.
        tokio::spawn(send_resolution(channel, notice, &[]));
    }
    Err(refused)
}

/// Counts a message that only some recipients accepted as delivered. The returned text names the others.
fn reached(sent: Result<String, SendError>) -> Result<String, SendError> {
    match sent {
        Err(refused) if refused.reached_some() => Ok(refused.reason.into()),
        sent => sent,
    }
}

/// Sends the resolution. Tries again after each of the waits in `again_after` while the error is temporary.
async fn send_resolution(
    channel: Channel,
    notice: Notice,
    again_after: &'static [Duration],
) -> Result<String, SendError> {
    // An incident that is closed at once pages nobody.
    let pages = TYPES.iter().any(|known| known.name == channel.kind && known.opens_incidents);
    if pages && !again_after.is_empty() {
        sleep(OPEN_FOR).await;
    }
    let firing = notice.message_id();
    let texts =
        notice.texts.map(|texts| NoticeTexts { summary: ends::MARKED_OVER.with(&[&texts.summary]), ..texts });
    let over = Notice {
        status: Phase::Resolved,
        summary: ends::MARKED_OVER.with(&[&notice.summary]).to_string(),
        texts,
        ends_at: Some(clock::wall()),
        ..notice
    };
    let telling = MessageContent { answers: vec![firing], ..MessageContent::alone(over) };
    let mut outcome = send(&channel, telling.clone(), END_WITHIN).await;
    for wait in again_after {
        let Err(refused) = &outcome else { break };
        if !refused.retry {
            break;
        }
        let settled = refused.settled.clone();
        sleep(refused.after.unwrap_or(*wait).min(END_AGAIN_AFTER[3])).await;
        outcome = send(&channel, MessageContent { settled, ..telling.clone() }, END_WITHIN).await;
    }
    reached(outcome)
        .inspect_err(|refused| tracing::info!(%refused, "the resolution of a test alert wasn't sent"))
}

#[cfg(test)]
#[path = "tester_tests.rs"]
mod tests;

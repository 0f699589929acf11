//! The alert channels. `send` sends a message once and returns the receiver's answer.
//!
//! cluster-core's `alerting` decides what is sent, through which channels and how often.

pub mod body;
pub mod channel;
pub mod channel_type;
pub mod link;
pub mod message;
pub mod network;
pub mod preview;
pub mod recipients;
pub mod secret;
pub mod sender;
pub mod settings;
pub mod sign;
#[cfg(test)]
mod test_server;
mod tester;
pub mod text;
pub mod watchdog;
pub mod wording;

pub use tester::{ChannelTester, Tester};

use channel_type::{Attempt, Sender};
use cluster_core::{
    alerting::Notice,
    ledger::{Channel, SendOutcome},
    text::{
        Text, ToText,
        catalogue::{delivery, general},
    },
};
use holdfast_common::clock;
use message::{Message, Style};
use recipients::SettledRecipients;
use secret::SecretValue;
use std::time::{Duration, Instant};

/// A failed attempt: not all recipients are known to have the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct SendError {
    pub reason: Text,
    /// Whether another attempt may succeed.
    pub retry: bool,
    /// How long the provider asks to wait. Earlier attempts, of other messages too, fail or extend the wait.
    pub after: Option<Duration>,
    /// Recipients may have the message, so its resolution must be sent, too.
    pub heard: bool,
    /// In a channel with several recipients, those that the next attempt leaves out.
    pub settled: SettledRecipients,
}

impl ToText for SendError {
    fn to_text(&self) -> Text {
        self.reason.clone()
    }
}

impl SendError {
    fn permanent(reason: impl Into<Text>) -> Self {
        Self {
            reason: reason.into(),
            retry: false,
            after: None,
            heard: false,
            settled: SettledRecipients::new(),
        }
    }

    fn temporary(reason: impl Into<Text>) -> Self {
        Self { retry: true, ..Self::permanent(reason) }
    }

    fn no_answer(from: &str, within: Duration) -> Self {
        Self::temporary(delivery::TIMEOUT.with(&[&from, &format!("{:.1}", within.as_secs_f64())]))
    }

    /// Whether at least one of several recipients accepted the message.
    fn reached_some(&self) -> bool {
        self.settled.values().any(String::is_empty)
    }

    /// Puts the source of the error, or what it is about, before the reason.
    fn with_source(self, source: &str) -> Self {
        Self { reason: general::SUBJECT.with(&[&source, &self.reason]), ..self }
    }

    /// A temporary error that allows no attempt before `after` has passed.
    fn wait(reason: impl Into<Text>, after: Duration) -> Self {
        Self { after: Some(after), ..Self::temporary(reason) }
    }
}

/// The content of a message, before its texts are rendered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageContent {
    /// The same for each attempt.
    pub id: String,
    /// Identifies the incident to providers.
    pub key: String,
    /// Never empty.
    pub notices: Vec<Notice>,
    /// Another alert of the incident, which isn't in `notices`, still fires.
    pub open: bool,
    pub maybe_repeated: bool,
    pub is_escalation: bool,
    /// The ids of earlier messages about these alerts.
    pub answers: Vec<String>,
    /// The recipients that need no further attempt.
    pub settled: SettledRecipients,
}

impl MessageContent {
    /// A message about a single alert.
    #[must_use]
    pub fn alone(notice: Notice) -> Self {
        let (id, key) = (notice.message_id(), notice.dedup_key.clone());
        Self {
            id,
            key,
            notices: vec![notice],
            open: false,
            maybe_repeated: false,
            is_escalation: false,
            answers: Vec::new(),
            settled: SettledRecipients::new(),
        }
    }
}

/// Sends a message once, within the shorter of the channel's timeout and `within`. Returns the receiver's answer.
///
/// # Errors
/// The receiver refused the message or didn't answer. A retry has the same message id.
pub async fn send(channel: &Channel, telling: MessageContent, within: Duration) -> Result<String, SendError> {
    let limit = Duration::from_millis(channel.timeout_ms).min(within);
    let began = Instant::now();
    let read = async { Ok((sender::sender(channel).await?, sender::proxy(channel).await?)) };
    let (sender, proxy) = match tokio::time::timeout(limit, read).await {
        Ok(read) => read?,
        Err(_) => {
            return Err(SendError::temporary(
                "the channel's secret can't be read on this host: reading it timed out",
            ));
        }
    };
    let MessageContent { id, key, notices, open, maybe_repeated, is_escalation, answers, settled } = telling;
    let mut message = Message::new(id, key, notices, open, maybe_repeated);
    message.is_escalation = is_escalation;
    compose(&mut message, channel, &*sender);
    (message.answers, message.settled) = (answers, settled);
    deliver(&*sender, proxy.as_ref(), &message, limit.saturating_sub(began.elapsed())).await
}

/// Writes the texts of a message in the channel's language, time zone and markup, and within its limits.
fn compose(message: &mut Message, channel: &Channel, sender: &dyn Sender) {
    let style = Style { dialect: sender.dialect(), ..sender::style(channel) };
    wording::translation::translate(&mut message.notices, style.language);
    message.zone = sender::zone(channel);
    wording::words::write(message, &style, sender.room_bytes());
    sender.fit(message, &style);
}

/// Sends `message` once. Returns the receiver's answer. `proxy` is the channel's own.
async fn deliver(
    sender: &dyn Sender,
    proxy: Option<&SecretValue>,
    message: &Message,
    within: Duration,
) -> Result<String, SendError> {
    let attempt = Attempt { message, proxy, now: clock::wall(), within };
    match tokio::time::timeout(within, sender.deliver(attempt)).await {
        Ok(result) => result,
        // The message may have arrived. Then its resolution must be sent, too.
        Err(_) => Err(SendError { heard: true, ..SendError::no_answer(&sender.target(), within) }),
    }
}

/// The result of an attempt, as the ledger records it.
#[must_use]
pub fn outcome(sent: &Result<String, SendError>) -> SendOutcome {
    let after_ms =
        |refused: &SendError| refused.after.map(|after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
    match sent {
        Ok(_) => SendOutcome::Sent,
        Err(refused) if refused.reached_some() && !refused.retry => {
            SendOutcome::SentToSome { reason: refused.reason.clone() }
        }
        Err(refused) if refused.retry && !refused.settled.is_empty() => SendOutcome::Partial {
            recipients: refused.settled.clone(),
            reason: refused.reason.clone(),
            after_ms: after_ms(refused),
        },
        Err(refused) => SendOutcome::Failed {
            reason: refused.reason.clone(),
            retry: refused.retry,
            after_ms: after_ms(refused),
            heard: refused.heard,
        },
    }
}

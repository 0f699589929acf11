//! Sends alert messages while this agent leads: builds them from the ledger, and sends them through their channels.
//!
//! `cluster_core::alerting` decides what is sent, where and when, and `notify` implements the channels.

use super::LeaderTasks;
use crate::input::Input;
use cluster_core::{
    alerting::{self, Notice},
    ledger::{Channel, Ledger, Message, Phase, SendOutcome, Watchdog, Why},
    text::catalogue::delivery,
    time::Instant,
};
use holdfast_consensus::Consensus;
use holdfast_notify::{MessageContent, link, watchdog};
use std::{collections::BTreeMap, time::Duration};

/// The time limit of a post that repeats firing alerts. The next one is due in a minute.
const KEEP_TIMEOUT: Duration = Duration::from_secs(5);
/// An attempt isn't started with less time than this.
const LEAST_TO_SEND: Duration = Duration::from_millis(100);
/// The time limit of a request to the watchdog.
const SIGN_TIMEOUT: Duration = Duration::from_secs(5);

impl LeaderTasks {
    /// Sends a message once a quorum has confirmed this leader. Exactly one `Input::Sent` comes back in any case.
    pub(super) fn send(&self, now: Instant, ledger: &Ledger, message: u64, attempt: u32, deadline: Instant) {
        let telling = self.build_message(ledger, message);
        let (consensus, inputs, term) =
            (self.context.consensus.clone(), self.context.inputs.clone(), self.term);
        let time_left = deadline.since(now);
        self.context.requests.spawn(async move {
            let outcome = match telling {
                Some((to, telling)) => confirmed_send(&consensus, term, &to, telling, time_left).await,
                None => SendOutcome::Failed {
                    reason: "its alerts or its channel are gone".into(),
                    retry: false,
                    after_ms: None,
                    heard: false,
                },
            };
            let _stopping = inputs.send(Input::Sent { message, attempt, outcome }).await;
        });
    }

    /// The content of a message in the ledger, and its channel.
    fn build_message(&self, ledger: &Ledger, id: u64) -> Option<(Channel, MessageContent)> {
        let message = ledger.messages.get(&id)?;
        let to = ledger.alerting.channels.get(&message.channel)?.clone();
        let notice = |(alert, phase): &(u64, Phase)| self.notice(ledger, *alert, *phase, &message.channel);
        let told = message.told.iter().filter_map(notice);
        let mut notices: Vec<Notice> = told.collect();
        link::add(ledger, &message.channel, message.queued_at, &mut notices);
        let key = match ledger.alerts.get(&message.incident) {
            Some(incident) if to.is_keyed() => incident.incident_key(message.incident),
            Some(incident) => incident.dedup_key.clone(),
            None => notices.first()?.dedup_key.clone(),
        };
        let (open, maybe_repeated) = (message.open, message.maybe_repeated);
        let id = alerting::message_id(ledger, id);
        let answers = fired_messages(ledger, message);
        let settled = message.recipients.clone();
        let is_escalation = message.why == Why::Escalation;
        let telling =
            MessageContent { id, key, notices, open, maybe_repeated, is_escalation, answers, settled };
        (!telling.notices.is_empty()).then_some((to, telling))
    }

    fn notice(&self, ledger: &Ledger, alert: u64, phase: Phase, channel: &str) -> Option<Notice> {
        let notice = Notice::of(ledger, alert, phase, &self.context.identity.name, self.term)?;
        Some(notice.as_first_told(ledger, alert, channel).dated_if_old(ledger, alert))
    }

    /// Posts again that these alerts are firing. The outcome doesn't matter, because the next post follows in a minute.
    pub(super) fn keep(&self, ledger: &Ledger, channel: &str, alerts: &[u64]) {
        let Some(to) = ledger.alerting.channels.get(channel).cloned() else { return };
        let mut notices: Vec<Notice> =
            alerts.iter().filter_map(|id| self.notice(ledger, *id, Phase::Firing, channel)).collect();
        if notices.is_empty() {
            return;
        }
        link::add(ledger, channel, ledger.clock, &mut notices);
        let (consensus, term, channel) = (self.context.consensus.clone(), self.term, channel.to_owned());
        let telling = MessageContent {
            id: "keep".into(),
            key: "keep".into(),
            notices,
            open: false,
            maybe_repeated: false,
            is_escalation: false,
            answers: Vec::new(),
            settled: BTreeMap::new(),
        };
        // Ends with its timeout. At most one for each channel and minute.
        self.context.requests.spawn(async move {
            let sent = confirmed_send(&consensus, term, &to, telling, KEEP_TIMEOUT).await;
            if let SendOutcome::Failed { reason, .. } = sent {
                tracing::debug!(channel, reason = reason.as_str(), "can't repeat the firing alerts");
            }
        });
    }

    /// Requests the watchdog's URL once. A failure isn't repeated: the next request follows, or the watchdog notices
    /// that none arrives.
    pub(super) fn sign_of_life(&self, to: Watchdog) {
        let (consensus, term) = (self.context.consensus.clone(), self.term);
        // Ends with its timeout, which is shorter than the shortest interval.
        self.context.requests.spawn(async move {
            if !matches!(consensus.confirm_leader().await, Ok(confirmed) if confirmed == term) {
                return;
            }
            if let Err(refused) = watchdog::ping(&to, SIGN_TIMEOUT).await {
                tracing::warn!(%refused, "can't reach the watchdog");
            }
        });
    }
}

/// The messages that reported the now resolved alerts as firing on the same channel.
fn fired_messages(ledger: &Ledger, message: &Message) -> Vec<String> {
    let over = message.told.iter().filter(|(_, phase)| *phase == Phase::Resolved);
    let fired = over.filter_map(|(alert, _)| ledger.alerts.get(alert)?.told(&message.channel, Phase::Firing));
    let mut messages: Vec<u64> = fired.map(|n| n.message).collect();
    messages.sort_unstable();
    messages.dedup();
    messages.into_iter().map(|id| alerting::message_id(ledger, id)).collect()
}

/// Sends a message if a quorum confirms this leader. A deposed leader learns it here and sends nothing. All of it ends
/// within `time_left`.
async fn confirmed_send(
    consensus: &Consensus,
    term: u64,
    to: &Channel,
    telling: MessageContent,
    time_left: Duration,
) -> SendOutcome {
    let began = std::time::Instant::now();
    let unsent = |why: &str| SendOutcome::Failed {
        reason: delivery::NOTHING_SENT.with(&[&why]),
        retry: true,
        after_ms: None,
        heard: false,
    };
    match tokio::time::timeout(time_left, consensus.confirm_leader()).await {
        // `holdfast_notify::send` has its own limit, so that its error names a provider that doesn't answer.
        Ok(Ok(confirmed)) if confirmed == term => {
            let left = time_left.saturating_sub(began.elapsed());
            if left < LEAST_TO_SEND {
                return unsent("it took too long to confirm that this agent still leads");
            }
            holdfast_notify::outcome(&holdfast_notify::send(to, telling, left).await)
        }
        Ok(_) => unsent("this agent doesn't lead any more"),
        Err(_) => unsent("no majority said in time that this agent still leads"),
    }
}

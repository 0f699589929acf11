//! The replicated state of alerting: alerts, their notifications, queued messages and silences. The rules are in
//! apply.rs, messages.rs and silences.rs; the configuration is in config.rs.

use crate::{
    ids::{FailureId, NodeId},
    ledger::{Phase, is_default},
    limits::CHANNEL_FAILURES_MAX,
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    Info,
    Warning,
    Critical,
}

impl Severity {
    pub const ALL: [Self; 3] = [Self::Info, Self::Warning, Self::Critical];

    /// As users write and read it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Name of the built-in alert for a failing channel. It isn't sent to that channel, which its label `channel` names.
pub const CHANNEL_FAILING: &str = "ChannelFailing";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    pub name: String,
    pub severity: Severity,
    pub dedup_key: String,
    pub failure: Option<FailureId>,
    pub labels: BTreeMap<String, String>,
    #[serde(serialize_with = "crate::text::with_ids")]
    pub summary: Text,
    /// Summary of the end; empty while the alert fires.
    #[serde(serialize_with = "crate::text::with_ids")]
    pub resolution: Text,
    #[serde(serialize_with = "crate::text::with_ids")]
    pub description: Text,
    pub starts_at: WallTime,
    pub ends_at: Option<WallTime>,
    pub notifications: Vec<Notification>,
    /// For posted alerts: the leader ends the alert then, unless it is extended.
    #[serde(default)]
    pub valid_until: Option<WallTime>,
    /// For posted alerts: start and end by the clock of the system that posts the alert, if the posts say so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub posted_began_at: Option<WallTime>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub posted_ended_at: Option<WallTime>,
    /// Where a posted alert's own system says what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub posted_runbook: Option<String>,
    /// When it began, an open incident was named after an earlier alert with the same key, so its own incident needs
    /// another name.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_own_incident_key: bool,
}

impl Alert {
    /// The key of the incident that is named after this alert, whose id is `id`. Paging services know it by that.
    #[must_use]
    pub fn incident_key(&self, id: u64) -> String {
        if self.has_own_incident_key { format!("{}#{id}", self.dedup_key) } else { self.dedup_key.clone() }
    }

    /// The start that users and other programs see: that of the posting system, unless it is later than the ledger's.
    /// Rules and sort orders use `starts_at`.
    #[must_use]
    pub fn shown_start(&self) -> WallTime {
        self.posted_began_at.map_or(self.starts_at, |began_at| began_at.min(self.starts_at))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotificationState {
    Pending,
    Sent,
    Failed,
    Suppressed,
}

/// The notification of one channel about one phase of an alert. It copies the state of the latest message that contains
/// it. If there is no message, `reason` tells why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    pub channel: String,
    pub phase: Phase,
    pub state: NotificationState,
    pub attempts: u32,
    /// The latest message that contains it; zero before the first.
    #[serde(default)]
    pub message: u64,
    /// The alert whose id and key identify the incident of that message.
    #[serde(default)]
    pub incident: u64,
    /// When it was first delivered. Repetitions don't change it.
    #[serde(default)]
    pub told_at: Option<WallTime>,
    pub sent_at: Option<WallTime>,
    /// When its latest message was settled, delivered or not.
    #[serde(default)]
    pub settled_at: Option<WallTime>,
    pub by: Option<NodeId>,
    pub reason: Text,
    /// An attempt was interrupted, and the channel has no key by which the provider recognises a repetition.
    pub maybe_repeated: bool,
    /// It may have been delivered: the result of an attempt never became known, or some recipients have it.
    pub uncertain: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    pub attempt: u32,
    pub term: u64,
    pub send_within_ms: u64,
}

/// A message to a channel about one or more alerts. Kept until it is settled. Its id is the index of its entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub channel: String,
    /// The alerts in the message and their phases, the main one first; never empty.
    pub told: Vec<(u64, Phase)>,
    /// The alert whose id and key identify the incident to providers.
    pub incident: u64,
    pub why: Why,
    /// Whether an alert of this incident still fires for the channel after this message.
    pub open: bool,
    pub queued_at: WallTime,
    pub attempts: u32,
    /// The attempt under way: its intent is committed, its result is not.
    pub intent: Option<Intent>,
    /// Why the last attempt failed.
    pub reason: Text,
    /// An attempt was interrupted, and the channel has no key by which the provider recognises a repetition.
    pub maybe_repeated: bool,
    /// It may have been delivered: the result of an attempt never became known, or some recipients have it.
    pub uncertain: bool,
    /// Recipients that need no further attempt. The value is empty if the recipient accepted the message, else it tells
    /// why the recipient refused it for good.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub recipients: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Why {
    /// The first message about an incident on the channel.
    First,
    /// A change in an incident that the channel was notified of.
    News,
    /// A repetition for alerts that still fire. `of` is the latest message on the channel about any of them.
    Repeat { of: u64 },
    /// Nobody acknowledged it in time.
    Escalation,
    /// Another channel failed to deliver it.
    Failover,
    /// Several groups in one message, because the rate limits of the channel allow no more messages.
    Digest,
}

/// Results and times of the latest attempts on a channel. They are kept when the leader changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelState {
    /// Times of the latest attempts, oldest first: as many as the rate limits need.
    pub attempts: VecDeque<WallTime>,
    pub failed_in_a_row: u32,
    /// The provider wants no attempts until then.
    pub quiet_until: Option<WallTime>,
    /// Answers of recipients that refused the last delivered message for good, while others accepted it. Feature level
    /// 2.
    #[serde(default, skip_serializing_if = "Text::is_empty")]
    pub refused: Text,
}

impl ChannelState {
    /// Whether so many attempts in a row failed that the channel counts as failing.
    #[must_use]
    pub const fn is_failing(&self) -> bool {
        self.failed_in_a_row >= CHANNEL_FAILURES_MAX
    }
}

/// Alerts that match all matchers aren't sent from `starts_at` to `ends_at`. The id is the index of the entry that
/// added it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    pub matchers: Vec<Matcher>,
    pub starts_at: WallTime,
    pub ends_at: WallTime,
    pub author: String,
    pub comment: String,
    /// Whether it was ended before its time. It stays over if the clock is set back. Set from feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_ended: bool,
}

/// A condition on one label of an alert. `alert` (or `alertname`) and `severity` can be used like labels. A missing
/// label counts as empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Matcher {
    pub label: String,
    pub op: MatchOp,
    /// For `Matches` and `MatchesNot`: a regular expression that must match the whole value.
    pub value: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MatchOp {
    Equal,
    NotEqual,
    Matches,
    MatchesNot,
}

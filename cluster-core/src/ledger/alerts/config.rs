//! The alerting configuration that an operator applied: channels, routes, rules, and what mutes alerts.
//!
//! The ledger limits the length of a condition; the leader evaluates it. Alerts, messages and silences are in
//! state.rs.

use super::state::Severity;
use crate::time::WallTime;
use serde::{Deserialize, Serialize};
use std::{borrow::Cow, collections::BTreeMap};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertingConfig {
    pub channels: BTreeMap<String, Channel>,
    pub routes: Vec<Route>,
    #[serde(default)]
    pub inhibits: Vec<Inhibit>,
    /// By name. Routes, escalations, maintenances and other schedules refer to them.
    #[serde(default)]
    pub schedules: BTreeMap<String, Schedule>,
    #[serde(default)]
    pub maintenances: Vec<Maintenance>,
    #[serde(default)]
    pub rules: Vec<Rule>,
    /// Base URL of the runbook links. The link of an alert is this, "/", and the alert's name.
    #[serde(default)]
    pub runbooks: Option<String>,
    #[serde(default)]
    pub watchdog: Option<Watchdog>,
    /// URL at which people reach an agent's HTTP address. It is the base of the links for acknowledging failures;
    /// without it there are none.
    #[serde(default)]
    pub ack_url: Option<String>,
    /// How many alerts about unusual values the whole cluster may raise in a week although nothing is wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub false_alarms_per_week: Option<u32>,
}

impl AlertingConfig {
    /// The false alarms per week that are allowed for each kind of unusual values: half of them for what nodes find
    /// unusual about themselves, half for what the leader finds by comparing replicas.
    #[must_use]
    pub fn false_alarms_of_each_kind(&self) -> f64 {
        f64::from(self.false_alarms_per_week.unwrap_or(1)) / 2.0
    }

    /// The lowest feature level at which agents support the whole configuration.
    #[must_use]
    pub fn needed_level(&self) -> u16 {
        let traits = self.channels.values().filter_map(|channel| channel.traits.as_ref());
        traits.map(|traits| traits.level).fold(crate::ledger::OLDEST_LEVEL, u16::max)
    }
}

/// The key that signs the links for acknowledging failures. It is random, belongs to one cluster, and is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkKey(pub [u8; 32]);

impl core::fmt::Debug for LinkKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("LinkKey(hidden)")
    }
}

/// An external service that the leader calls regularly. It notifies people when the calls stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watchdog {
    /// It often contains a token, so it is handled like a secret.
    pub url: SecretRef,
    pub every_ms: u64,
    /// As the channel setting `proxy`. Feature level 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<SecretRef>,
}

/// A channel for messages. The agent interprets the kind and the settings; the ledger limits their sizes. Secrets are
/// normally references to files or variables of the sending host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    /// The `type` in the alerting file.
    pub kind: String,
    pub settings: BTreeMap<String, Setting>,
    pub timeout_ms: u64,
    pub language: Option<String>,
    /// The user's template for the text of messages.
    pub template: Option<String>,
    /// Replaces the rate limits of the kind.
    #[serde(default)]
    pub rate: Option<Rate>,
    /// The channel that gets messages that this one failed to deliver.
    #[serde(default)]
    pub failover: Option<String>,
    /// `None` for a channel that was applied at feature level 1. Feature level 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traits: Option<ChannelTraits>,
}

/// What the ledger must know of a channel's type. The agent that applies the channel stores it, because agents of
/// different versions, which know different types, must apply the same entries to the same state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelTraits {
    /// The provider recognises a repeated message by its key.
    pub keyed: bool,
    /// Alerts that fire together share a message, unless a route says otherwise.
    pub grouped: bool,
    /// Messages have room for a link.
    pub links: bool,
    pub rates: Vec<Rate>,
    /// The feature level from which on agents can send through the channel.
    pub level: u16,
}

/// At most `messages` attempts in any period of `per_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    pub messages: u32,
    pub per_ms: u64,
}

impl Channel {
    /// A channel without settings.
    #[must_use]
    pub fn new(kind: &str, timeout_ms: u64) -> Self {
        Self {
            kind: kind.to_owned(),
            settings: BTreeMap::new(),
            timeout_ms,
            language: None,
            template: None,
            rate: None,
            failover: None,
            traits: None,
        }
    }

    fn traits(&self) -> Cow<'_, ChannelTraits> {
        match &self.traits {
            Some(stored) => Cow::Borrowed(stored),
            None => Cow::Owned(ChannelTraits::of_first_release(&self.kind)),
        }
    }

    /// Whether the provider recognises a repeated message.
    #[must_use]
    pub fn is_keyed(&self) -> bool {
        self.traits().keyed
    }

    /// Whether alerts that fire together share a message, unless a route says otherwise. True for channels that people
    /// read.
    #[must_use]
    pub fn is_grouped(&self) -> bool {
        self.traits().grouped
    }

    /// Whether its messages have room for a link.
    #[must_use]
    pub fn has_room_for_links(&self) -> bool {
        self.traits().links
    }

    /// All rate limits of the channel: its own, or those of its type.
    #[must_use]
    pub fn rates(&self) -> Vec<Rate> {
        self.rate.map_or_else(|| self.traits().rates.clone(), |own| vec![own])
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Setting {
    Text(String),
    Texts(Vec<String>),
    Pairs(BTreeMap<String, String>),
    Secret(SecretRef),
    Flag(bool),
    Number(u64),
}

/// Where the sending host reads a secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecretRef {
    File(String),
    Env(String),
    /// The secret itself, from the applied file. It is stored in the ledger, but never printed.
    Inline(String),
    /// The secret of this name that the cluster stores. From feature level 4 on.
    Cluster(String),
}

impl core::fmt::Debug for SecretRef {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::File(path) => write!(f, "file {path}"),
            Self::Env(name) => write!(f, "env {name}"),
            Self::Cluster(name) => write!(f, "secret {name}"),
            Self::Inline(_) => f.write_str("inline (hidden)"),
        }
    }
}

/// Sends matching alerts to these channels. An alert takes the first route that matches it; after one with `go_on`
/// later routes are tried, too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// A CEL expression on the alert. `None` matches all alerts.
    #[serde(default)]
    pub condition: Option<String>,
    pub channels: Vec<String>,
    /// Labels (also `alert`, `severity`) whose values a group shares; an empty list makes one group of all.
    #[serde(default)]
    pub group_by: Option<Vec<String>>,
    #[serde(default)]
    pub group_wait_ms: Option<u64>,
    #[serde(default)]
    pub group_interval_ms: Option<u64>,
    #[serde(default)]
    pub repeat_ms: Option<u64>,
    /// Later routes are tried, too.
    #[serde(default)]
    pub go_on: bool,
    /// Outside of this schedule no new alerts are sent.
    #[serde(default)]
    pub schedule: Option<String>,
    #[serde(default)]
    pub escalations: Vec<Escalation>,
}

impl Route {
    /// A route for all alerts to these channels, with defaults for everything else.
    #[must_use]
    pub fn to(channels: Vec<String>) -> Self {
        Self { channels, ..Self::default() }
    }
}

/// Further channels for alerts that nobody acknowledges in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Escalation {
    /// Counted from when the alert was first delivered.
    pub after_ms: u64,
    pub channels: Vec<String>,
    pub schedule: Option<String>,
}

/// While an alert that matches `source` fires, alerts that match `target` and have equal values of the labels `equal`
/// aren't sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inhibit {
    pub source: String,
    pub target: String,
    pub equal: Vec<String>,
}

/// Hours on some days. The schedule is active when all given conditions hold. Ranges of days, months and years include
/// both ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// An IANA name, such as `Asia/Shanghai`.
    pub timezone: String,
    /// Weekdays on which the hours begin. Empty: all.
    pub days: Vec<Weekday>,
    /// Minute of the day, 0 to 1,440.
    pub from_minute: u16,
    /// Minute of the day, not included. If it isn't after `from_minute`, it is on the next day.
    pub to_minute: u16,
    /// Further hours on the same days, as `from_minute` and `to_minute`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_hours: Vec<(u16, u16)>,
    /// Days of the month on which the hours begin. Empty: all. -1 is the last day of the month.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub days_of_month: Vec<(i8, i8)>,
    /// January is 1. Empty: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub months: Vec<(u8, u8)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub years: Vec<(u16, u16)>,
    /// Other schedules. If there are any, at least one must be active.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub any_of: Vec<String>,
    /// Other schedules. None of them may be active.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub except: Vec<String>,
}

impl Schedule {
    /// Whether it refers to other schedules. Other schedules can't refer to such a one.
    #[must_use]
    pub fn is_combined(&self) -> bool {
        !self.any_of.is_empty() || !self.except.is_empty()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Weekday {
    Monday,
    Tuesday,
    Wednesday,
    Thursday,
    Friday,
    Saturday,
    Sunday,
}

/// Planned work: matching alerts aren't sent while it lasts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// A CEL expression on the alert. `None` matches all alerts.
    pub condition: Option<String>,
    pub schedule: Option<String>,
    pub from: Option<WallTime>,
    pub until: Option<WallTime>,
    pub comment: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Over {
    Nodes,
    Workloads,
}

/// A user-defined alert. It fires for each node or workload for which `condition` has held for `for_ms`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Name of the alert.
    pub name: String,
    pub over: Over,
    pub condition: String,
    pub for_ms: u64,
    pub severity: Severity,
    pub summary: String,
    pub description: String,
    pub labels: BTreeMap<String, String>,
    /// Replaces the link under `runbooks`.
    pub runbook: Option<String>,
}

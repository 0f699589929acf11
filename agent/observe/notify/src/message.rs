//! A message: one or more notices that a channel sends together, with the texts for people.
//!
//! cluster-core decides which notices are sent together, and when. `words` writes the texts.

use super::{
    recipients::SettledRecipients,
    sign,
    wording::{markdown::Dialect, zone::Zone},
};
use cluster_core::{
    alerting::{NOTICE_VERSION, Notice, NoticeTexts},
    ids::{ClusterId, FailureId},
    ledger::{Phase, Severity},
    text::catalogue::{alerts, general},
    time::WallTime,
};
use std::{cmp::Reverse, collections::BTreeMap};

pub use holdfast_language::Language;

/// The language, template and Markdown of a channel's texts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Style {
    pub language: Language,
    /// A user's template, which replaces the default text and Markdown.
    pub template: Option<String>,
    pub dialect: Dialect,
}

/// The texts of a message for people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Words {
    /// One line.
    pub title: String,
    pub text: String,
    /// The text for chats that search it for mentions. Nothing in an alert can mention people here.
    pub chat: String,
    /// The text for receivers that interpret HTML in it. Nothing in an alert is a tag here.
    pub tagless: String,
    pub markdown: String,
    pub html: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Unique to this message, and the same for each attempt.
    pub id: String,
    /// Identifies the incident. All messages about it have the same key.
    pub key: String,
    pub status: Phase,
    pub severity: Severity,
    pub cluster: String,
    /// Never empty.
    pub notices: Vec<Notice>,
    pub words: Words,
    /// The zone of the times in the texts.
    pub zone: Zone,
    /// An earlier attempt may have delivered the message.
    pub maybe_repeated: bool,
    /// It is sent because the alerts weren't acknowledged in time.
    pub is_escalation: bool,
    /// The ids of earlier messages about these alerts.
    pub answers: Vec<String>,
    /// The recipients that need no further attempt.
    pub settled: SettledRecipients,
}

impl Message {
    /// Builds a message. It is firing while one of `notices` is, or while another alert of the incident is (`open`).
    /// Its severity is the highest of `notices`. It has no texts yet.
    ///
    /// # Panics
    /// `notices` is empty.
    #[must_use]
    pub fn new(id: String, key: String, notices: Vec<Notice>, open: bool, maybe_repeated: bool) -> Self {
        let first = notices.first().expect("a message has at least one notice");
        let mut message = Self {
            id,
            key,
            status: Phase::Firing,
            severity: notices.iter().map(|notice| notice.severity).max().unwrap_or(first.severity),
            cluster: first.cluster.clone(),
            notices,
            words: Words::default(),
            zone: Zone::default(),
            maybe_repeated,
            is_escalation: false,
            answers: Vec::new(),
            settled: SettledRecipients::new(),
        };
        if !open {
            message.status = message.shown_status();
        }
        message
    }

    /// The status that the texts show: firing if one of `notices` is. `status` is that of the incident, in which other
    /// alerts may still fire.
    #[must_use]
    pub fn shown_status(&self) -> Phase {
        let fires = self.notices.iter().any(|notice| notice.status == Phase::Firing);
        if fires { Phase::Firing } else { Phase::Resolved }
    }

    /// The notices with the status that the title shows, the most severe first.
    #[must_use]
    pub fn alike(&self) -> Vec<&Notice> {
        let shown = self.shown_status();
        self.worst_first().into_iter().filter(|notice| notice.status == shown).collect()
    }

    /// The firing notices before the resolved ones, and each by severity. Outages come first, so that good news
    /// about one node doesn't hide bad news about another.
    #[must_use]
    pub fn worst_first(&self) -> Vec<&Notice> {
        let mut notices: Vec<&Notice> = self.notices.iter().collect();
        notices.sort_by_key(|notice| {
            (
                notice.status != Phase::Firing,
                !notice.is_loss_with_outage(),
                Reverse(notice.severity),
                notice.is_death_without_outage(),
            )
        });
        notices
    }

    /// Whether the message reports only resolved alerts while others of the incident still fire. Nobody has to be paged
    /// for it.
    #[must_use]
    pub fn is_partial_resolution(&self) -> bool {
        self.status == Phase::Firing && self.shown_status() == Phase::Resolved
    }

    /// The notice that represents the message: the one with the incident's key if it is included, otherwise the first.
    #[must_use]
    pub fn lead(&self) -> &Notice {
        self.notices.iter().find(|notice| notice.dedup_key == self.key).unwrap_or(&self.notices[0])
    }

    /// The incident's key for receivers that several clusters share: 64 hexadecimal digits, which fit every provider's
    /// limits and URLs.
    #[must_use]
    pub fn identity(&self) -> String {
        sign::sha256_hex(format!("{}\n{}", self.notices[0].cluster_id, self.key))
    }

    /// The earliest start.
    #[must_use]
    pub fn starts_at(&self) -> WallTime {
        self.notices.iter().map(|notice| notice.starts_at).min().unwrap_or_default()
    }

    /// The labels that all notices have in common.
    #[must_use]
    pub fn labels(&self) -> BTreeMap<&str, &str> {
        let common = |(name, value): &(&String, &String)| {
            self.notices.iter().all(|notice| notice.labels.get(*name) == Some(value))
        };
        let first = self.notices[0].labels.iter();
        first.filter(common).map(|(name, value)| (name.as_str(), value.as_str())).collect()
    }
}

/// An example of a message about one alert.
#[must_use]
pub fn sample(status: Phase) -> Message {
    let summary =
        alerts::NODE_DEAD_SERVICES_UP.with(&[&"web-1", &alerts::MOVED.with(&[&"checkout", &"web-2"])]);
    let description = alerts::LAST_SEEN.with(&[&"web-1", &general::SECONDS.with(&[&"1.1"])]);
    let notice = Notice {
        id: "1".to_owned(),
        version: NOTICE_VERSION,
        status,
        alert: "NodeDead".to_owned(),
        severity: Severity::Critical,
        dedup_key: "NodeDead/web-1".to_owned(),
        cluster: "shop".to_owned(),
        cluster_id: ClusterId(1),
        leader: "web-2".to_owned(),
        term: 1,
        labels: BTreeMap::from([("node".to_owned(), "web-1".to_owned())]),
        summary: summary.to_string(),
        description: description.to_string(),
        texts: Some(NoticeTexts { summary, description }),
        failure_id: Some(FailureId(1)),
        starts_at: WallTime(1_700_000_000_000),
        ends_at: (status == Phase::Resolved).then_some(WallTime(1_700_000_060_000)),
        runbook: None,
        ack_url: None,
    };
    Message {
        id: notice.message_id(),
        key: notice.dedup_key.clone(),
        status,
        severity: notice.severity,
        cluster: notice.cluster.clone(),
        notices: vec![notice],
        words: Words::default(),
        zone: Zone::default(),
        maybe_repeated: false,
        is_escalation: false,
        answers: Vec::new(),
        settled: BTreeMap::new(),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::wording::words;
    use cluster_core::ids::{ClusterId, FailureId};

    pub fn notice(node: u32) -> Notice {
        Notice {
            id: (16 + node).to_string(),
            version: 1,
            status: Phase::Firing,
            alert: "NodeDead".into(),
            severity: Severity::Critical,
            dedup_key: format!("NodeDead/n{node}"),
            cluster: "shop".into(),
            cluster_id: ClusterId(5),
            leader: "n2".into(),
            term: 3,
            labels: BTreeMap::from([("node".into(), format!("n{node}")), ("zone".into(), "rack-a".into())]),
            summary: format!("n{node} is dead: checkout moved to n2"),
            description: "n was last seen 1.13 s before it was declared.\nby n1 <n2> & n3".into(),
            texts: None,
            failure_id: Some(FailureId(12)),
            starts_at: WallTime(1_700_000_000_123),
            ends_at: None,
            runbook: None,
            ack_url: None,
        }
    }

    pub fn resolved(node: u32) -> Notice {
        let ends_at = Some(WallTime(1_700_000_009_000));
        Notice { status: Phase::Resolved, summary: format!("n{node} is back"), ends_at, ..notice(node) }
    }

    /// A message about these notices, in English and with plenty of room.
    pub fn message(notices: Vec<Notice>) -> Message {
        let (id, key) = (notices[0].message_id(), notices[0].dedup_key.clone());
        let mut message = Message::new(id, key, notices, false, false);
        words::write(&mut message, &Style::default(), 16_000);
        message
    }

    #[test]
    fn group_has_the_highest_severity_and_the_earliest_start() {
        let mild = Notice { severity: Severity::Info, starts_at: WallTime(5), ..resolved(2) };
        let mixed = message(vec![mild.clone(), notice(1)]);
        assert_eq!((mixed.status, mixed.severity), (Phase::Firing, Severity::Critical));
        assert_eq!(mixed.starts_at(), WallTime(5));
        assert_eq!(mixed.labels(), BTreeMap::from([("zone", "rack-a")]));
        assert_eq!(message(vec![mild]).status, Phase::Resolved);
    }

    #[test]
    fn open_incident_is_firing_while_the_texts_say_resolved() {
        let (id, key, notices) = ("m".to_owned(), "k".to_owned(), vec![resolved(1)]);
        let mut open = Message::new(id, key, notices, true, false);
        words::write(&mut open, &Style::default(), 16_000);
        assert_eq!(
            (open.status, open.shown_status(), open.is_partial_resolution()),
            (Phase::Firing, Phase::Resolved, true)
        );
        assert!(open.words.title.to_lowercase().contains("resolved"), "{}", open.words.title);
    }

    #[test]
    fn identity_depends_only_on_incident_and_cluster() {
        // printf '0000000000000005\nNodeDead/n1' | sha256sum
        let expected = "b936d8e689085c4efad53a15dd281f6406c01120a3f9f34ae50b6188d33282d4";
        assert_eq!(message(vec![notice(1)]).identity(), expected);
        let later = Notice { leader: "n3".into(), term: 9, ..resolved(1) };
        assert_eq!(message(vec![later]).identity(), expected);
        let elsewhere = Notice { cluster_id: ClusterId(6), ..notice(1) };
        assert_ne!(message(vec![elsewhere]).identity(), expected);
    }
}

//! Alarms, and what becomes of them.

use crate::Kind;

/// One incident: the anomalies of one or more series that began at about the same time.
#[derive(Clone, Debug, PartialEq)]
pub struct Alarm<Id> {
    pub from_ms: i64,
    /// `None` while it lasts.
    pub to_ms: Option<i64>,
    /// How unusual the incident is, with all its series.
    pub score: f64,
    /// The series that take part, in the order in which they became unusual. At most
    /// [`MAX_MEMBERS`](super::MAX_MEMBERS).
    pub members: Vec<Member<Id>>,
}

impl<Id> Alarm<Id> {
    /// The most unusual series: the one to name in a headline. The first one can be there by chance.
    #[must_use]
    pub fn rarest(&self) -> Option<&Member<Id>> {
        self.members.iter().max_by(|a, b| a.score.total_cmp(&b.score))
    }
}

/// A series that takes part in an alarm.
#[derive(Clone, Debug, PartialEq)]
pub struct Member<Id> {
    pub series: Id,
    pub from_ms: i64,
    /// Its highest score so far, and the kind of that anomaly.
    pub score: f64,
    pub kind: Kind,
    /// When it was unusual for the last time.
    pub last_ms: i64,
}

/// What has become of an alarm.
#[derive(Clone, Debug, PartialEq)]
pub enum AlarmChange<Id> {
    Started(Alarm<Id>),
    /// Another series takes part.
    Joined(Alarm<Id>),
    Ended(Alarm<Id>),
}

//! The audit trail: the changes that people and programs asked for.
//!
//! Its room is limited. So that nobody can push out what was done before, a flood of requests displaces only itself: a
//! series, which is all records with the same actor, method, result and day, keeps its first and its last records.

use super::state::{AuditRecord, Caller};
use crate::{
    ledger::{
        Event, EventType, Feature, Ledger, Reply,
        apply::{Entry, Outcome},
        shared::Shared,
    },
    limits::{ACCESS_NAME_BYTES, AUDIT_MAX, AUDIT_MAX_AT_LEVEL_2, clip},
    text::Text,
    time::WallTime,
};
use std::collections::{BTreeMap, VecDeque};

const DAY_MS: u64 = 24 * 3_600_000;
/// A series is never thinned out to fewer records.
const SERIES_MIN: usize = 20;
/// Records of this age are forgotten before any series is thinned out.
const OLD_MS: u64 = 366 * DAY_MS;
/// How many records are left after room was made. Making room reads all records, so it is done seldom.
const AFTER_MAKING_ROOM: usize = AUDIT_MAX - AUDIT_MAX / 10;

/// A token is this, and then at least so many characters.
const TOKEN_PREFIX: &str = "hf1_";
const TOKEN_CHARACTERS_MIN: usize = 48;

type Trail = VecDeque<Shared<AuditRecord>>;

impl Ledger {
    /// An action that changes nothing else in the ledger, such as a drill.
    pub(in crate::ledger) fn action_recorded(
        &mut self,
        entry: &Entry<'_>,
        subject: &str,
        summary: &Text,
    ) -> Outcome {
        self.operator_event(entry, &clip(subject, ACCESS_NAME_BYTES), summary.to_owned());
        Ok(Reply::Done)
    }

    /// Masks tokens that were given by mistake in the place of a name. Every viewer reads events and the audit trail.
    pub(in crate::ledger) fn without_tokens(&self, text: &str) -> String {
        if !self.has(Feature::MaskedTokens) || !text.contains(TOKEN_PREFIX) {
            return text.to_owned();
        }
        let mut parts = text.split(TOKEN_PREFIX);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |text, part| {
            let rest = part.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "-_".contains(c));
            match part.len() - rest.len() >= TOKEN_CHARACTERS_MIN {
                true => format!("{text}{TOKEN_PREFIX}***{rest}"),
                false => format!("{text}{TOKEN_PREFIX}{part}"),
            }
        })
    }

    /// Records the entry that has just been applied.
    pub(in crate::ledger) fn audit(&mut self, entry: &Entry<'_>, caller: &Caller, reply: &Reply) {
        let rejected = match reply {
            Reply::Rejected(why) => Some(why.message.clone()),
            _ => None,
        };
        let own = self.events.iter().rev().take_while(|event| event.index == entry.id && rejected.is_none());
        let first = self.events.len() - own.count();
        let record = |event: Option<&Shared<Event>>| {
            let (subject, summary) =
                event.map(|e| (e.subject.clone(), e.summary.clone())).unwrap_or_default();
            let (actor, caller, rejected) = (entry.actor.to_owned(), caller.clone(), rejected.clone());
            let (index, time) = (entry.id, entry.now);
            Shared::from(AuditRecord { index, time, actor, caller, subject, summary, rejected, left_out: 0 })
        };
        let last = self.events.range(first..).next_back();
        if !self.has(Feature::FullAuditTrail) {
            if self.access.audit.len() >= AUDIT_MAX_AT_LEVEL_2 {
                self.access.audit.pop_front();
            }
            return self.access.audit.push_back(record(last));
        }
        // The other events are consequences, such as the end of a failure.
        let is_change = |kind| matches!(kind, EventType::OperatorAction | EventType::WorkloadApplied);
        let changes = self.events.range(first..).filter(|event| is_change(event.kind));
        let mut records: Vec<_> = changes.map(|event| record(Some(event))).collect();
        if records.is_empty() {
            records.push(record(last));
        }
        self.access.audit.extend(records);
        if self.access.audit.len() > AUDIT_MAX {
            make_room(&mut self.access.audit, entry.now);
        }
        // Exports send events, and not the audit trail.
        let (role, address, method) = (caller.role.name(), &caller.address, &caller.method);
        let author = [("actor", entry.actor), ("role", role), ("address", address), ("method", method)];
        for event in self.events.range_mut(first..) {
            event.fields.extend(author.map(|(key, value)| (key.to_owned(), value.to_owned())));
            event.fields.extend(caller.token.clone().map(|id| ("token".to_owned(), id)));
        }
    }
}

fn make_room(trail: &mut Trail, now: WallTime) {
    while trail.len() > AFTER_MAKING_ROOM && trail.front().is_some_and(|old| now.since_ms(old.time) > OLD_MS)
    {
        trail.pop_front();
    }
    thin_out(trail);
    trail.drain(..trail.len().saturating_sub(AFTER_MAKING_ROOM));
}

/// Takes the middle out of the longest series, until there is room or all are short.
fn thin_out(trail: &mut Trail) {
    let mut by_key: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, record) in trail.iter().enumerate() {
        let key = (record.time.0 / DAY_MS, &record.actor, &record.caller.method, record.rejected.is_some());
        by_key.entry(key).or_default().push(at);
    }
    let series: Vec<Vec<usize>> = by_key.into_values().collect();
    let fits =
        |length: usize| series.iter().map(|one| one.len().min(length)).sum::<usize>() <= AFTER_MAKING_ROOM;
    let longer: Vec<usize> = (SERIES_MIN + 1..=trail.len()).collect();
    let length = SERIES_MIN + longer.partition_point(|length| fits(*length));
    let mut is_kept = vec![true; trail.len()];
    for one in series.iter().filter(|one| one.len() > length) {
        let (first, rest) = one.split_at(length / 2);
        let middle = &rest[..one.len() - length];
        let left_out: u64 = middle.iter().map(|at| 1 + trail[*at].left_out).sum();
        trail[first[first.len() - 1]].left_out += left_out;
        middle.iter().for_each(|at| is_kept[*at] = false);
    }
    let mut is_kept = is_kept.into_iter();
    trail.retain(|_| is_kept.next().unwrap_or(true));
}

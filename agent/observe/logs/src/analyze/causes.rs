//! Counts the known causes in a file.

use std::cmp::Reverse;

use super::report::{KnownCause, format_time};
use crate::known::Match;

/// Messages about one incident come within this time and these lines: the kernel lists all processes before a kill.
const INCIDENT_MS: i64 = 10_000;
const INCIDENT_LINES: u64 = 20_000;

#[derive(Default)]
pub(super) struct Causes {
    /// Each with the time of its last message.
    found: Vec<(KnownCause, Option<i64>)>,
    incident: Option<Incident>,
}

/// What several messages report together, as far as it is known.
struct Incident {
    name: String,
    /// The rules that matched so far, by their order.
    rules: Vec<usize>,
    /// The process that it happened to.
    pid: Option<String>,
    line: u64,
    at: Option<i64>,
    /// By the first of the rules.
    cause: KnownCause,
}

impl Causes {
    /// Adds what a rule says about the event at this line and time.
    pub fn add(&mut self, found: &Match<'_>, line: u64, at: Option<i64>) {
        let cause = KnownCause::new(found, line, at);
        let Some(name) = found.incident else { return self.count(cause, at) };
        let pid = found.captures.iter().find(|(name, _)| *name == "pid").map(|(_, pid)| pid.clone());
        if let Some(incident) = &mut self.incident
            && incident.includes(found, pid.as_deref(), line, at)
        {
            if incident.rules.iter().all(|&rule| found.order < rule) {
                let first = &incident.cause;
                incident.cause =
                    KnownCause { first_line: first.first_line, first_at: first.first_at.clone(), ..cause };
            }
            incident.rules.push(found.order);
            incident.pid = incident.pid.take().or(pid);
            return;
        }
        self.end_incident();
        let name = name.to_owned();
        self.incident = Some(Incident { name, rules: vec![found.order], pid, line, at, cause });
    }

    /// All causes, the most severe first.
    pub fn finish(mut self) -> Vec<KnownCause> {
        self.end_incident();
        let causes = self.found.into_iter().map(|(cause, last_at)| {
            let last_at = last_at.and_then(format_time);
            KnownCause { last_at, ..cause }
        });
        let mut causes: Vec<_> = causes.collect();
        causes.sort_by_key(|cause| (Reverse(cause.severity), Reverse(cause.count), cause.first_line));
        causes
    }

    fn end_incident(&mut self) {
        if let Some(incident) = self.incident.take() {
            self.count(incident.cause, incident.at);
        }
    }

    fn count(&mut self, cause: KnownCause, at: Option<i64>) {
        match self.found.iter_mut().find(|(known, _)| known.rule == cause.rule) {
            Some((known, last_at)) => {
                known.count += 1;
                *last_at = at.max(*last_at);
            }
            None => self.found.push((cause, at)),
        }
    }
}

impl Incident {
    fn includes(&self, found: &Match<'_>, pid: Option<&str>, line: u64, at: Option<i64>) -> bool {
        let is_near = line - self.line <= INCIDENT_LINES
            && self.at.zip(at).is_none_or(|(first, at)| (at - first).abs() <= INCIDENT_MS);
        let is_same = self.pid.as_deref().zip(pid).is_none_or(|(own, pid)| own == pid);
        // An earlier rule that matches again belongs to the next incident, but one rule may match several messages in a
        // row, or those before the process is known.
        let repeats = self.rules.contains(&found.order) && self.rules.last() != Some(&found.order);
        let is_new = !repeats || self.pid.is_none();
        found.incident == Some(&*self.name) && is_near && is_same && is_new
    }
}

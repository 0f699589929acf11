//! Converts what nodes record about themselves between wire and core types.
//!
//! A metric or cause that this build doesn't know is left out: a newer agent may know more.

use crate::convert::Unknown;
use cluster_core::{
    alerting::rule_check::{Absence, Absences},
    diagnosis::{Sign, SignKind},
    ids::{ClusterId, NodeId},
    ledger::Cause,
    limits::{SENTENCE_BYTES, clip},
    metrics::{Metric, Scope},
    recovery::Facts,
    text::Text,
    time::WallTime,
};
use holdfast_proto::internal as pb;

/// Frames in one heartbeat. A peer that is new gets the last minute within a few heartbeats.
pub const FRAMES_AT_ONCE: usize = 4;
/// The most signs that a node tells the leader at a time, and the most values for rules.
pub const SIGNS_MAX: usize = 32;
pub const FACTS_MAX: usize = 1_024;

/// What a node finds out about itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observation {
    /// Those that last, and those that ended within the last minute.
    pub signs: Vec<Sign>,
    /// What users' rules need.
    pub facts: Facts,
    /// What they need and workloads don't export.
    pub absences: Absences,
}

impl Observation {
    /// Whether there is nothing to tell.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.signs.is_empty() && self.facts.is_empty() && self.absences.is_empty()
    }
}

/// The worst value of a metric on a node.
#[derive(Clone, Debug, PartialEq)]
pub struct Value {
    pub metric: Metric,
    /// Its device, mount point or interface, if there are several.
    pub of: String,
    pub value: f32,
}

/// How often an instance wrote lines of one form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogCount {
    /// The instance, or the file.
    pub source: String,
    pub template: String,
    pub count: u32,
}

/// What a node measured and found out since its last frame.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Frame {
    pub sequence: u64,
    pub at: WallTime,
    /// It has all values, and not only those that changed noticeably.
    pub full: bool,
    pub values: Vec<Value>,
    /// Signs that began or ended.
    pub signs: Vec<Sign>,
    pub logs: Vec<LogCount>,
}

/// The longest text of a sign or log line; the rest is cut off.
const TEXT_BYTES: usize = SENTENCE_BYTES / 4;
/// The longest reason why a metric is absent.
const REASON_BYTES: usize = SENTENCE_BYTES / 2;

pub fn frame_to_wire(frame: &Frame) -> pb::Frame {
    let reading = |value: &Value| pb::Reading {
        metric: value.metric.name().to_owned(),
        of: value.of.clone(),
        value: value.value,
    };
    let log = |log: &LogCount| pb::LogCount {
        source: log.source.clone(),
        template: log.template.clone(),
        count: log.count,
    };
    pb::Frame {
        sequence: frame.sequence,
        at_ms: frame.at.0,
        full: frame.full,
        readings: frame.values.iter().map(reading).collect(),
        signs: frame.signs.iter().map(sign_to_wire).collect(),
        logs: frame.logs.iter().map(log).collect(),
    }
}

pub fn frame_from_wire(frame: pb::Frame) -> Frame {
    let value = |reading: pb::Reading| {
        let metric = Metric::find(Scope::Host, &reading.metric)?;
        let of = clip(&reading.of, TEXT_BYTES);
        reading.value.is_finite().then_some(Value { metric, of, value: reading.value })
    };
    let log = |log: pb::LogCount| LogCount {
        source: clip(&log.source, TEXT_BYTES),
        template: clip(&log.template, TEXT_BYTES),
        count: log.count,
    };
    Frame {
        sequence: frame.sequence,
        at: WallTime(frame.at_ms),
        full: frame.full,
        values: frame.readings.into_iter().filter_map(value).collect(),
        signs: frame.signs.iter().filter_map(|sign| sign_from_wire(sign).ok()).collect(),
        logs: frame.logs.into_iter().map(log).collect(),
    }
}

pub fn sign_to_wire(sign: &Sign) -> pb::Sign {
    pb::Sign {
        kind: match sign.kind {
            SignKind::Trouble => 0,
            SignKind::Unusual => 1,
            SignKind::Note => 2,
        },
        at_ms: sign.at.0,
        until_ms: sign.until.map_or(0, |until| until.0.max(1)),
        cause: sign.cause.word().to_owned(),
        weight: sign.weight.into(),
        subject: clip(&sign.subject, TEXT_BYTES),
        text: clip(&sign.text, TEXT_BYTES),
        text_ids: sign.text.clipped(TEXT_BYTES).encoded().to_owned(),
    }
}

pub fn sign_from_wire(sign: &pb::Sign) -> Result<Sign, Unknown> {
    Ok(Sign {
        kind: match sign.kind {
            0 => SignKind::Trouble,
            1 => SignKind::Unusual,
            2 => SignKind::Note,
            number => return Err(Unknown { what: "kind of sign", number }),
        },
        at: WallTime(sign.at_ms),
        until: (sign.until_ms != 0).then_some(WallTime(sign.until_ms)),
        cause: Cause::of_word(&sign.cause).unwrap_or_default(),
        weight: u8::try_from(sign.weight).unwrap_or(100).min(100),
        subject: clip(&sign.subject, TEXT_BYTES),
        text: Text::from_encoded(sign.text.clone(), sign.text_ids.clone()).clipped(TEXT_BYTES),
    })
}

pub fn observation_to_wire(
    cluster: ClusterId,
    from: NodeId,
    to: NodeId,
    observation: &Observation,
) -> pb::ObserveRequest {
    let fact = |((workload, name), value): (&(String, String), &f64)| pb::Fact {
        workload: workload.clone(),
        name: name.clone(),
        value: *value,
    };
    let absence = |((workload, variable), absence): (&(String, String), &Absence)| pb::Absence {
        workload: workload.clone(),
        variable: variable.clone(),
        reason: clip(&absence.reason, REASON_BYTES),
        reason_ids: absence.reason.clipped(REASON_BYTES).encoded().to_owned(),
        near: absence.is_near,
    };
    pb::ObserveRequest {
        cluster_id: cluster.0,
        from: from.0,
        to: to.0,
        signs: observation.signs.iter().map(sign_to_wire).collect(),
        facts: observation.facts.iter().map(fact).collect(),
        absences: observation.absences.iter().take(FACTS_MAX).map(absence).collect(),
    }
}

pub fn observation_from_wire(request: pb::ObserveRequest) -> Observation {
    let fact = |fact: pb::Fact| {
        let key = (clip(&fact.workload, TEXT_BYTES), clip(&fact.name, TEXT_BYTES));
        fact.value.is_finite().then_some((key, fact.value))
    };
    let absence = |absence: pb::Absence| {
        let key = (clip(&absence.workload, TEXT_BYTES), clip(&absence.variable, TEXT_BYTES));
        (
            key,
            Absence {
                reason: Text::from_encoded(absence.reason, absence.reason_ids).clipped(REASON_BYTES),
                is_near: absence.near,
            },
        )
    };
    Observation {
        signs: request.signs.iter().take(SIGNS_MAX).filter_map(|sign| sign_from_wire(sign).ok()).collect(),
        facts: request.facts.into_iter().take(FACTS_MAX).filter_map(fact).collect(),
        absences: request.absences.into_iter().take(FACTS_MAX).map(absence).collect(),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn frame() -> Frame {
        let sign = Sign {
            kind: SignKind::Unusual,
            at: WallTime(5),
            until: Some(WallTime(9)),
            cause: Cause::DiskFull,
            weight: 88,
            subject: "/srv".to_owned(),
            text: "/srv has no space left".into(),
        };
        let log = LogCount { source: "web/0".to_owned(), template: "GET <*>".to_owned(), count: 7 };
        let value = Value { metric: Metric::Disk, of: "/srv".to_owned(), value: 99.5 };
        Frame {
            sequence: 3,
            at: WallTime(10),
            full: true,
            values: vec![value],
            signs: vec![sign],
            logs: vec![log],
        }
    }

    #[test]
    fn frames_round_trip_and_leave_out_what_isnt_known() {
        assert_eq!(frame_from_wire(frame_to_wire(&frame())), frame());
        let mut newer = frame_to_wire(&frame());
        newer.readings.push(pb::Reading { metric: "quarks_percent".to_owned(), ..pb::Reading::default() });
        newer.signs.push(pb::Sign { kind: 9, ..pb::Sign::default() });
        assert_eq!(frame_from_wire(newer), frame());
    }
}

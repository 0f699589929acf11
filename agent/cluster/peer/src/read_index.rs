//! The question up to which entry an agent must have applied the log before it answers reads, and the leader's answer.

use crate::calls::{PeerError, client, timed, within};
use cluster_core::{
    ids::{ClusterId, LeaseEpoch, NodeId},
    text::Text,
};
use holdfast_language::facts;
use holdfast_proto::internal as pb;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tonic::transport::Channel;

/// What only the leader knows besides the ledger, as in its cluster snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderReport {
    /// Random. Another report has another number.
    pub number: u64,
    pub leader: NodeId,
    pub term: u64,
    pub lease_remaining: BTreeMap<LeaseEpoch, Duration>,
    pub safe_in: BTreeMap<LeaseEpoch, Duration>,
    pub notes: Vec<Text>,
    pub unreached: Vec<Unreached>,
}

/// A living member that an agent can't reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreached {
    pub node: NodeId,
    /// A sentence with the cause.
    pub why: Text,
    /// Whether the certificate or the clock of one of both hosts is the cause.
    pub by_tls: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadIndexAnswer {
    pub index: u64,
    /// `None` if it has the number that the caller knows.
    pub report: Option<Arc<LeaderReport>>,
    /// The remaining time of a drill.
    pub drill: Option<Duration>,
}

/// Asks the leader. `known_report`: the number of its last report that this agent has, or 0.
pub async fn ask(
    channel: Channel,
    cluster: ClusterId,
    leader: NodeId,
    known_report: u64,
    timeout: Duration,
) -> Result<ReadIndexAnswer, PeerError> {
    let request = pb::ReadIndexRequest { cluster_id: cluster.0, to: leader.0, known_report };
    let answer = within(timeout, client(channel).read_index(timed(request, timeout))).await?;
    Ok(from_wire(leader, answer))
}

fn with_ids(notes: Vec<String>, ids: Vec<String>) -> Vec<Text> {
    let mut ids = ids.into_iter();
    notes.into_iter().map(|note| Text::from_encoded(note, ids.next().unwrap_or_default())).collect()
}

fn from_wire(leader: NodeId, answer: pb::ReadIndexResponse) -> ReadIndexAnswer {
    let pb::ReadIndexResponse { index, report, drill_ms } = answer;
    let times = |times: BTreeMap<u64, u64>| {
        times.into_iter().map(|(epoch, ms)| (LeaseEpoch(epoch), Duration::from_millis(ms))).collect()
    };
    let unreached = |member: pb::UnreachedMember| {
        let pb::UnreachedMember { node, why, why_ids, by_tls } = member;
        Unreached { node: NodeId(node), why: Text::from_encoded(why, why_ids), by_tls }
    };
    let report = report.map(|report| {
        Arc::new(LeaderReport {
            number: report.number,
            leader,
            term: report.term,
            lease_remaining: times(report.lease_remaining_ms),
            safe_in: times(report.safe_in_ms),
            notes: with_ids(report.notes, report.notes_ids),
            unreached: report.unreached.into_iter().map(unreached).collect(),
        })
    });
    ReadIndexAnswer { index, report, drill: (drill_ms != 0).then(|| Duration::from_millis(drill_ms)) }
}

#[must_use]
pub fn to_wire(answer: ReadIndexAnswer) -> pb::ReadIndexResponse {
    let ReadIndexAnswer { index, report, drill } = answer;
    let millis = |time: &Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let unreached = |member: &Unreached| {
        let Unreached { node, why, by_tls } = member;
        pb::UnreachedMember {
            node: node.0,
            why: why.to_string(),
            why_ids: why.encoded().to_owned(),
            by_tls: *by_tls,
        }
    };
    let report = report.map(|report| pb::LeaderReport {
        number: report.number,
        term: report.term,
        lease_remaining_ms: report
            .lease_remaining
            .iter()
            .map(|(epoch, time)| (epoch.0, millis(time)))
            .collect(),
        safe_in_ms: report.safe_in.iter().map(|(epoch, time)| (epoch.0, millis(time))).collect(),
        notes: facts::sentences(&report.notes),
        notes_ids: report.notes.iter().map(|note| note.encoded().to_owned()).collect(),
        unreached: report.unreached.iter().map(unreached).collect(),
    });
    pb::ReadIndexResponse {
        index,
        report,
        drill_ms: drill.as_ref().map_or(0, millis).max(u64::from(drill.is_some())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_the_same_after_the_wire() {
        let times = |epoch, ms| [(LeaseEpoch(epoch), Duration::from_millis(ms))].into();
        let report = LeaderReport {
            number: 7,
            leader: NodeId(3),
            term: 4,
            lease_remaining: times(5, 1_900),
            safe_in: times(6, 0),
            notes: vec!["a note".into()],
            unreached: vec![Unreached { node: NodeId(9), why: "no route".into(), by_tls: true }],
        };
        let drill = Some(Duration::from_secs(3));
        let answer = ReadIndexAnswer { index: 8, report: Some(Arc::new(report)), drill };
        assert_eq!(from_wire(NodeId(3), to_wire(answer.clone())), answer);
        let short = ReadIndexAnswer::default();
        assert_eq!(from_wire(NodeId(3), to_wire(short.clone())), short);
    }
}

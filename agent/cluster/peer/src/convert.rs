//! Converts heartbeats, lease renewals and their answers between wire and core types.
//!
//! A message with a state, kind or verdict that this build doesn't know is rejected as a whole.

use crate::recording::{FRAMES_AT_ONCE, Frame, frame_from_wire, frame_to_wire};
use cluster_core::{
    ids::{BootId, ClusterId, Incarnation, LeaseEpoch, LogId, NodeId, SessionId, ViewEpoch},
    lease::{Account, Groups, Refusal, Renewal, RenewalAnswer, RenewalVerdict, VoterConfig},
    ledger::Role,
    membership::{
        Exchange, Heartbeat, MemberRecord, MemberState, SICK_BYTES, Sickness, VITALS_MAX, Vitals, VitalsOf,
    },
    text::Text,
};
use holdfast_proto::internal as pb;
use std::time::Duration;

/// A heartbeat, with the sender's cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Beat {
    /// `None` while the sender belongs to no cluster.
    pub cluster: Option<ClusterId>,
    pub cluster_name: String,
    pub heartbeat: Heartbeat,
    /// The voter's lease acknowledgements. Only sent from a voter to the leader.
    pub account: Option<Account>,
    /// The sender's newest frames, for a few of its peers.
    pub recording: Vec<Frame>,
}

/// A message has a number that this build doesn't know. The sender has another version, or is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message has an unknown {what} ({number}); update the older of the two agents")]
pub struct Unknown {
    pub(super) what: &'static str,
    pub(super) number: u32,
}

pub(super) fn micros(d: Duration) -> u64 {
    u64::try_from(d.as_micros()).unwrap_or(u64::MAX)
}

pub fn beat_to_wire(beat: &Beat) -> pb::Heartbeat {
    let h = &beat.heartbeat;
    pb::Heartbeat {
        cluster_id: beat.cluster.map_or(0, |c| c.0),
        cluster_name: beat.cluster_name.clone(),
        from: h.from.0,
        session: h.session.0,
        incarnation: h.incarnation.0,
        sequence: h.seq,
        health: u32::from(h.health),
        exchange: match h.exchange {
            Exchange::Deltas => 0,
            Exchange::Ask => 1,
            Exchange::Answer => 2,
        },
        deltas: h.deltas.iter().map(record_to_wire).collect(),
        vitals: h.vitals.iter().map(vitals_to_wire).collect(),
        view_epoch: h.view.0,
        report: None,
        asks_key: None,
        key: None,
        account: beat.account.as_ref().map(account_to_wire),
        recording: beat.recording.iter().map(frame_to_wire).collect(),
    }
}

pub fn beat_from_wire(w: pb::Heartbeat) -> Result<Beat, Unknown> {
    let exchange = match w.exchange {
        0 => Exchange::Deltas,
        1 => Exchange::Ask,
        2 => Exchange::Answer,
        number => return Err(Unknown { what: "kind of exchange", number }),
    };
    let heartbeat = Heartbeat {
        from: NodeId(w.from),
        session: SessionId(w.session),
        incarnation: Incarnation(w.incarnation),
        seq: w.sequence,
        health: u8::try_from(w.health).unwrap_or(u8::MAX),
        view: ViewEpoch(w.view_epoch),
        exchange,
        deltas: w.deltas.into_iter().map(record_from_wire).collect::<Result<_, _>>()?,
        vitals: w.vitals.into_iter().take(VITALS_MAX).map(vitals_from_wire).collect(),
    };
    Ok(Beat {
        cluster: (w.cluster_id != 0).then_some(ClusterId(w.cluster_id)),
        cluster_name: w.cluster_name,
        heartbeat,
        account: w.account.as_ref().map(account_from_wire),
        recording: w.recording.into_iter().take(FRAMES_AT_ONCE).map(frame_from_wire).collect(),
    })
}

pub(super) fn account_to_wire(account: &Account) -> pb::Account {
    let age = |(epoch, age): &(LeaseEpoch, Duration)| pb::AckAge { epoch: epoch.0, age_us: micros(*age) };
    pb::Account { upto: account.upto, ages: account.ages.iter().map(age).collect() }
}

pub fn account_from_wire(w: &pb::Account) -> Account {
    let age = |a: &pb::AckAge| (LeaseEpoch(a.epoch), Duration::from_micros(a.age_us));
    Account { upto: w.upto, ages: w.ages.iter().map(age).collect() }
}

fn vitals_to_wire(of: &VitalsOf) -> pb::Vitals {
    let v = of.vitals;
    pb::Vitals {
        node: of.node.0,
        incarnation: of.incarnation.0,
        revision: of.revision,
        load: v.load.into(),
        memory: v.memory.into(),
        cpu_pressure: v.cpu_pressure.into(),
        memory_pressure: v.memory_pressure.into(),
        io_pressure: v.io_pressure.into(),
        health: v.health.into(),
        disk: v.disk.into(),
        certificate_ends: v.certificate_ends,
    }
}

fn vitals_from_wire(w: pb::Vitals) -> VitalsOf {
    let short = |n: u32| u16::try_from(n).unwrap_or(u16::MAX);
    VitalsOf {
        node: NodeId(w.node),
        incarnation: Incarnation(w.incarnation),
        revision: w.revision,
        vitals: Vitals {
            load: short(w.load),
            memory: short(w.memory),
            cpu_pressure: short(w.cpu_pressure),
            memory_pressure: short(w.memory_pressure),
            io_pressure: short(w.io_pressure),
            health: u8::try_from(w.health).unwrap_or(u8::MAX),
            disk: short(w.disk),
            certificate_ends: w.certificate_ends,
        },
    }
}

pub(super) fn record_to_wire(r: &MemberRecord) -> pb::Record {
    pb::Record {
        node: r.node.0,
        name: r.name.clone(),
        address: r.address.clone(),
        http: r.http.clone(),
        zone: r.zone.clone(),
        role: role_number(r.role),
        incarnation: r.incarnation.0,
        state: match r.state {
            MemberState::Alive => 0,
            MemberState::Suspect => 1,
            MemberState::Dead => 2,
            MemberState::Left => 3,
        },
        version: r.version.clone(),
        session: r.session.0,
        revision: r.revision,
        sick: r.sick.as_ref().map(|sick| sick.why.to_string()),
        sick_ids: r.sick.as_ref().map(|sick| sick.why.encoded().to_owned()).unwrap_or_default(),
        stuck: r.sick.as_ref().is_some_and(|sick| sick.stuck),
    }
}

pub(super) fn record_from_wire(w: pb::Record) -> Result<MemberRecord, Unknown> {
    Ok(MemberRecord {
        node: NodeId(w.node),
        incarnation: Incarnation(w.incarnation),
        state: match w.state {
            0 => MemberState::Alive,
            1 => MemberState::Suspect,
            2 => MemberState::Dead,
            3 => MemberState::Left,
            number => return Err(Unknown { what: "state of a member", number }),
        },
        session: SessionId(w.session),
        revision: w.revision,
        sick: w.sick.map(|why| Sickness {
            why: Text::from_encoded(why, w.sick_ids).clipped(SICK_BYTES),
            stuck: w.stuck,
        }),
        name: w.name,
        address: w.address,
        http: w.http,
        zone: w.zone,
        role: role_of(w.role),
        version: w.version,
    })
}

pub fn renewal_to_wire(cluster: ClusterId, r: &Renewal) -> pb::Renewal {
    pb::Renewal {
        cluster_id: cluster.0,
        node: r.node.0,
        epoch: r.epoch.0,
        boot: r.boot.0,
        session: r.session.0,
        nonce: r.nonce,
        config_term: r.voter_config.term,
        config_index: r.voter_config.index,
        lease_ms: r.lease_ms,
    }
}

pub fn renewal_from_wire(w: &pb::Renewal) -> Renewal {
    Renewal {
        node: NodeId(w.node),
        epoch: LeaseEpoch(w.epoch),
        boot: BootId(w.boot),
        session: SessionId(w.session),
        nonce: w.nonce,
        voter_config: LogId { term: w.config_term, index: w.config_index },
        lease_ms: w.lease_ms,
    }
}

pub fn groups_to_wire(groups: &Groups) -> Vec<pb::VoterGroup> {
    groups.iter().map(|group| pb::VoterGroup { nodes: group.iter().map(|node| node.0).collect() }).collect()
}

pub fn groups_from_wire(groups: &[pb::VoterGroup]) -> Groups {
    groups.iter().map(|group| group.nodes.iter().copied().map(NodeId).collect()).collect()
}

pub fn answer_to_wire(a: &RenewalAnswer) -> pb::RenewalAnswer {
    let (verdict, config) = match &a.verdict {
        RenewalVerdict::Acked => (0, LogId::default()),
        RenewalVerdict::Refused(Refusal::Revoked) => (1, LogId::default()),
        RenewalVerdict::Refused(Refusal::NotCurrent) => (2, LogId::default()),
        RenewalVerdict::Refused(Refusal::OtherVoters(config)) => (3, config.at),
        RenewalVerdict::Refused(Refusal::Recovering) => (4, LogId::default()),
    };
    pb::RenewalAnswer {
        nonce: a.nonce,
        session: a.session.0,
        verdict,
        config_term: config.term,
        config_index: config.index,
        voter: a.voter.0,
        epoch: 0,
        voters: match &a.verdict {
            RenewalVerdict::Refused(Refusal::OtherVoters(config)) => groups_to_wire(&config.groups),
            _ => Vec::new(),
        },
    }
}

pub fn answer_from_wire(w: &pb::RenewalAnswer) -> Result<RenewalAnswer, Unknown> {
    let at = LogId { term: w.config_term, index: w.config_index };
    let verdict = match w.verdict {
        0 => RenewalVerdict::Acked,
        1 => RenewalVerdict::Refused(Refusal::Revoked),
        2 => RenewalVerdict::Refused(Refusal::NotCurrent),
        3 => {
            let groups = groups_from_wire(&w.voters);
            RenewalVerdict::Refused(Refusal::OtherVoters(VoterConfig { at, groups }))
        }
        4 => RenewalVerdict::Refused(Refusal::Recovering),
        number => return Err(Unknown { what: "verdict on a renewal", number }),
    };
    Ok(RenewalAnswer { voter: NodeId(w.voter), session: SessionId(w.session), nonce: w.nonce, verdict })
}

pub(super) const fn role_number(role: Role) -> u32 {
    match role {
        Role::Member => 0,
        Role::Witness => 1,
    }
}

pub(super) const fn role_of(number: u32) -> Role {
    if number == 1 { Role::Witness } else { Role::Member }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use cluster_core::ledger::Role;

    pub fn beat() -> Beat {
        let record = MemberRecord {
            node: NodeId(1),
            incarnation: Incarnation(2),
            state: MemberState::Suspect,
            session: SessionId(3),
            revision: 4,
            sick: Some(Sickness { why: "its disk hangs".into(), stuck: true }),
            name: "n1".into(),
            address: "n1:7400".into(),
            http: Some("n1:7401".into()),
            zone: "a".into(),
            role: Role::Witness,
            version: "0.1.0".into(),
        };
        Beat {
            cluster: Some(ClusterId(9)),
            cluster_name: "shop".into(),
            heartbeat: Heartbeat {
                from: NodeId(4),
                session: SessionId(5),
                incarnation: Incarnation(6),
                seq: 7,
                health: 8,
                view: ViewEpoch(9),
                exchange: Exchange::Answer,
                deltas: vec![record],
                vitals: vec![VitalsOf {
                    node: NodeId(1),
                    incarnation: Incarnation(2),
                    revision: 3,
                    vitals: Vitals {
                        load: 1,
                        memory: 2,
                        cpu_pressure: 3,
                        memory_pressure: 4,
                        io_pressure: 5,
                        health: 6,
                        disk: 7,
                        certificate_ends: Some(8),
                    },
                }],
            },
            account: Some(Account { upto: 14, ages: vec![(LeaseEpoch(12), Duration::from_micros(13))] }),
            recording: vec![crate::recording::tests::frame()],
        }
    }

    #[test]
    fn heartbeat_round_trips() {
        assert_eq!(beat_from_wire(beat_to_wire(&beat())), Ok(beat()));
    }

    #[test]
    fn unknown_numbers_are_refused() {
        let mut wire = beat_to_wire(&beat());
        wire.deltas[0].state = 4;
        assert!(beat_from_wire(wire).is_err());
        let mut wire = beat_to_wire(&beat());
        wire.exchange = 3;
        assert!(beat_from_wire(wire).is_err());
    }

    #[test]
    fn renewals_and_verdicts_round_trip() {
        let renewal = Renewal {
            node: NodeId(1),
            epoch: LeaseEpoch(2),
            boot: BootId(3),
            session: SessionId(4),
            nonce: 5,
            voter_config: LogId { term: 6, index: 7 },
            lease_ms: 8,
        };
        assert_eq!(renewal_from_wire(&renewal_to_wire(ClusterId(1), &renewal)), renewal);
        let refusals = [
            Refusal::Revoked,
            Refusal::NotCurrent,
            Refusal::OtherVoters(VoterConfig {
                at: LogId { term: 1, index: 2 },
                groups: vec![[NodeId(1), NodeId(2)].into(), [NodeId(3)].into()],
            }),
            Refusal::Recovering,
        ];
        for verdict in refusals.map(RenewalVerdict::Refused).into_iter().chain([RenewalVerdict::Acked]) {
            let answer = RenewalAnswer { voter: NodeId(1), session: SessionId(2), nonce: 3, verdict };
            assert_eq!(answer_from_wire(&answer_to_wire(&answer)), Ok(answer));
        }
    }
}

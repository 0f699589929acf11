//! Datagrams to keepers, and the packets between a keeper and its agent.

use super::{
    Target,
    cluster::{Cluster, LEADER},
};
use crate::sim::genesis::first_boot;
use cluster_core::{
    ids::{BootId, ClusterId, LeaseEpoch, LogId, NodeId, SessionId},
    lease::{
        Acknowledgements, Effect, Event, Fact, Grant, Holder, Refusal, Renewal, RenewalAnswer,
        RenewalVerdict, VoterConfig,
    },
    time::{Clocks, Instant},
    timing::LAN,
};
use core::time::Duration;
use holdfast_guard::keeper::{
    datagram::{Header, Kind, Message, open, peek, seal, seal_body},
    protocol::{ToAgent, ToKeeper},
    secret::KeeperSecret,
};

pub const DATAGRAM: Target = Target { name: "datagram", run: datagram, examples };

const PEER: NodeId = NodeId(2);
const KINDS: [Kind; 5] =
    [Kind::Probe, Kind::ProbeAnswer, Kind::Renewal, Kind::RenewalAnswer, Kind::UnknownKey];
const PACKET_HEADER_BYTES: usize = 4;
/// Where the renewal begins in a `ToAgent::Relay`, after the voter and the time.
const RELAYED_AT: usize = PACKET_HEADER_BYTES + 16;

/// The bytes are a datagram, a packet, and the kind and body of a datagram that is sealed correctly.
pub fn datagram(data: &[u8]) {
    let secret = KeeperSecret::new([7; 32]);
    let key = secret.key_for(PEER, LEADER);
    let (_, _) = (peek(data), open(&key, data));
    let (_, _) = (ToKeeper::decode(data), ToAgent::decode(data));
    let Some((kind, body)) = data.split_first() else { return };
    let kind = KINDS[usize::from(*kind) % KINDS.len()];
    let sealed = seal_body(&key, &Header { kind, from: PEER, to: LEADER, key_id: secret.id() }, body);
    if let Ok((_, message)) = open(&key, &sealed) {
        receive(message);
    }
}

fn receive(message: Message) {
    match message {
        Message::Probe { .. } | Message::ProbeAnswer { .. } => {}
        Message::Renewal { renewal, .. } => {
            let now = Instant::from_millis(1_000_000);
            let (ledger, mut acknowledgements) = (Cluster::new().ledger, Acknowledgements::new(now));
            acknowledgements.step(now, Fact::Installed { ledger: &ledger });
            acknowledgements.step(now, Fact::Opened);
            for renewal in [renewal, as_current(renewal, &ledger)] {
                let _ = acknowledgements.renew(now, &renewal);
                let _ = acknowledgements.remaining(now);
                let _ = acknowledgements.account(now);
            }
        }
        Message::RenewalAnswer(answer) => take_answer(&answer),
    }
}

/// Passes the answer to a node that asks for its lease: as it is, and as the answer to its last renewal.
fn take_answer(answer: &RenewalAnswer) {
    let now = Clocks::default().after(Duration::from_secs(1_000));
    let mut holder = Holder::new(LEADER, BootId(1), answer.session, LAN);
    let (epoch, voter_config) = (LeaseEpoch(1), LogId { term: 1, index: 1 });
    let grant = Grant { epoch, voters: vec![[LEADER, answer.voter].into()], voter_config, lease: LAN.lease };
    let mut effects = Vec::new();
    for event in [Event::Granted(grant), Event::Wanted(true), Event::Tick] {
        holder.step(now, event, &mut effects);
    }
    let sent = effects.iter().find_map(|effect| match effect {
        Effect::Renew { renewal, .. } => Some(renewal.nonce),
        _ => None,
    });
    for nonce in [Some(answer.nonce), sent].into_iter().flatten() {
        let (voter, session) = (answer.voter, answer.session);
        let event = match answer.verdict.clone() {
            RenewalVerdict::Acked => Event::Ack { voter, session, nonce },
            RenewalVerdict::Refused(reason) => Event::Refused { voter, session, nonce, reason },
        };
        holder.step(now, event, &mut effects);
        holder.step(now, Event::Tick, &mut effects);
    }
}

/// The renewal as the node would send it that holds the lease.
fn as_current(renewal: Renewal, ledger: &cluster_core::ledger::Ledger) -> Renewal {
    let node = &ledger.nodes[&PEER];
    let voter_config = LogId::default();
    Renewal { node: PEER, epoch: node.epoch, boot: first_boot(PEER), voter_config, ..renewal }
}

fn examples() -> Vec<Vec<u8>> {
    let (session, nonce) = (SessionId(4), 5);
    let renewal = Renewal {
        node: PEER,
        epoch: LeaseEpoch(4),
        boot: first_boot(PEER),
        session,
        nonce,
        voter_config: LogId::default(),
        lease_ms: 2_000,
    };
    let at = LogId { term: 8, index: 9 };
    let groups = vec![[NodeId(1), NodeId(2)].into(), [NodeId(3)].into()];
    let verdicts = [
        RenewalVerdict::Acked,
        RenewalVerdict::Refused(Refusal::Revoked),
        RenewalVerdict::Refused(Refusal::OtherVoters(VoterConfig { at, groups })),
    ];
    let answers = verdicts.map(|verdict| RenewalAnswer { voter: PEER, session, nonce, verdict });
    let relay = ToAgent::Relay { voter: PEER, at: Instant::from_millis(1), renewal }.encode();
    let secret = KeeperSecret::new([7; 32]);
    let message = Message::Renewal { cluster: ClusterId(7), renewal };
    // Packets encode renewals and answers as datagrams do.
    let body = |kind: u8, packet: &[u8], at: usize| [&[kind], &packet[at..]].concat();
    let mut examples = vec![
        seal(&secret.key_for(PEER, LEADER), secret.id(), PEER, LEADER, &message),
        [&[0][..], &9_u64.to_le_bytes()].concat(),
        [&[1][..], &9_u64.to_le_bytes(), &[2]].concat(),
        body(2, &relay, RELAYED_AT - 8),
        relay,
    ];
    for answer in answers {
        let packet = ToKeeper::VoterAnswer(answer).encode();
        examples.extend([body(3, &packet, PACKET_HEADER_BYTES), packet]);
    }
    examples
}

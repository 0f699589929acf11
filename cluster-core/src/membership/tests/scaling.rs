//! Tests that what an agent sends and keeps doesn't grow with the cluster.

use super::super::{lab::record, *};
use crate::{ids::ViewEpoch, ledger::NodeState, timing::LAN};
use core::mem::size_of;

fn id(n: u64) -> NodeId {
    NodeId(n.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn member(n: u64) -> MemberRecord {
    MemberRecord { node: id(n), name: format!("web-{n:05}.example"), ..record(n as usize, 1, n + 1_000) }
}

fn committed_view(count: u64) -> Arc<CommittedView> {
    let member =
        |r: MemberRecord| ViewMember { zone: "zone-a".into(), ..ViewMember::of(&r, NodeState::Alive) };
    let members = (1..=count).map(super::scaling::member).map(member).collect();
    Arc::new(CommittedView::of(View { epoch: ViewEpoch(1), members }))
}

/// Approximate size of the heartbeat in protobuf, with gRPC's frame and the ids of cluster and sender.
fn size_bytes(h: &Heartbeat) -> usize {
    60 + h.deltas.iter().map(|r| r.size_bytes() + 2).sum::<usize>() + h.vitals.len() * 36
}

/// Bytes per second that an agent sends in a cluster of `count` members that all publish vitals. If `news` isn't zero,
/// members also refute all the time.
fn bytes_per_second(count: u64, news: u64) -> u64 {
    let committed_view = committed_view(count);
    let mut me = Membership::new(member(1), LAN, Instant::ZERO, 7);
    let mut effects = Vec::new();
    me.step(Instant::ZERO, Event::View(Arc::clone(&committed_view)), &mut effects);
    let peers: Vec<NodeId> = committed_view.watchers(id(1)).to_vec();
    peers.iter().for_each(|&peer| me.step(Instant::ZERO, Event::StreamOpened { peer }, &mut effects));
    effects.clear();
    let (mut bytes, seconds) = (0, 60);
    let mut random = Rng::new(1);
    for tick in 0..seconds * 20 {
        let now = Instant::from_millis(tick * 50 + 50);
        if tick % 8 == 0 {
            me.step(
                now,
                Event::Vitals(Vitals { load: (tick % 1_000) as u16, ..Vitals::default() }),
                &mut effects,
            );
            for (i, &peer) in peers.iter().enumerate() {
                let vitals = VitalsOf {
                    node: id(2 + random.next() % (count - 1)),
                    incarnation: Incarnation(1),
                    revision: tick,
                    vitals: Vitals::default(),
                };
                let refuted = (i == 0 && tick % 16 == 0).then(|| 2 + random.next() % (count - 1));
                let refuted = refuted
                    .filter(|_| news > 0)
                    .map(|n| MemberRecord { incarnation: Incarnation(2 + tick), ..member(n) });
                let heartbeat = Heartbeat {
                    from: peer,
                    session: SessionId(1),
                    incarnation: Incarnation(1),
                    seq: tick + 1,
                    health: 0,
                    view: ViewEpoch(1),
                    exchange: if tick % 100 == 0 { Exchange::Ask } else { Exchange::Deltas },
                    deltas: refuted.into_iter().collect(),
                    vitals: vec![vitals; 2],
                };
                me.step(now, Event::Heartbeat(heartbeat), &mut effects);
            }
        }
        me.step(now, Event::Tick, &mut effects);
        for effect in effects.drain(..) {
            if let Effect::Send { heartbeat, .. } = effect {
                bytes += size_bytes(&heartbeat) as u64;
            }
        }
    }
    bytes / seconds
}

#[test]
fn an_agent_sends_less_than_four_kilobytes_a_second_at_any_size() {
    let (hundred, ten_thousand) = (bytes_per_second(100, 0), bytes_per_second(10_000, 0));
    assert!(hundred > 1_500, "heartbeats and vitals: {hundred}");
    assert!(hundred <= 4_000 && ten_thousand <= 4_000, "{hundred} and {ten_thousand} bytes a second");
    assert!(ten_thousand * 10 <= hundred * 13, "{hundred} and {ten_thousand} bytes a second");
}

#[test]
fn news_costs_the_same_at_any_size() {
    let (hundred, ten_thousand) = (bytes_per_second(100, 1), bytes_per_second(10_000, 1));
    assert!(ten_thousand * 10 <= hundred * 13, "{hundred} and {ten_thousand} bytes a second");
}

/// A table of 10,000 members consists of the shared view and nothing else.
#[test]
fn tables_of_ten_thousand_members_share_one_view() {
    let committed_view = committed_view(10_000);
    let mut tables: Vec<Membership> = (1..=100)
        .map(|n| {
            let mut members = Membership::new(member(n), LAN, Instant::ZERO, n);
            members.step(Instant::ZERO, Event::View(Arc::clone(&committed_view)), &mut Vec::new());
            members
        })
        .collect();
    assert_eq!(Arc::strong_count(&committed_view), 101);
    assert!(size_of::<Membership>() < 2_048, "{}", size_of::<Membership>());
    let one = &mut tables[0];
    assert_eq!(one.members().count(), 10_000);
    assert_eq!(one.table.news().len(), 0, "no record goes beyond the view, not even its own");
    let suspect = MemberRecord { state: MemberState::Suspect, ..member(77) };
    one.merge(Instant::ZERO, id(1), &suspect, &mut Vec::new());
    one.merge(Instant::ZERO, id(1), &member(78), &mut Vec::new());
    assert_eq!(one.table.news().len(), 1);
    assert_eq!(one.members().count(), 10_000);
    assert_eq!(one.member(id(77)).map(|m| m.record.state), Some(MemberState::Suspect));
}

#[test]
fn a_quiet_exchange_is_empty_and_one_with_a_newcomer_is_not() {
    let committed_view = committed_view(1_000);
    let mut me = Membership::new(member(1), LAN, Instant::ZERO, 7);
    let mut effects = Vec::new();
    me.step(Instant::ZERO, Event::View(Arc::clone(&committed_view)), &mut effects);
    let mut answer = |view: u64| {
        let (peer, mut effects) = (committed_view.watchers(id(1))[0], Vec::new());
        let now = Instant::from_millis(view * 10_000 + 10);
        me.step(now, Event::StreamOpened { peer }, &mut effects);
        effects.clear();
        let heartbeat = Heartbeat {
            from: peer,
            session: SessionId(1),
            incarnation: Incarnation(1),
            seq: 10 - view,
            health: 0,
            view: ViewEpoch(view),
            exchange: Exchange::Ask,
            deltas: vec![],
            vitals: vec![],
        };
        // A new session each time, so that each heartbeat counts.
        me.step(now, Event::Heartbeat(Heartbeat { session: SessionId(view + 5), ..heartbeat }), &mut effects);
        (1..12).for_each(|i| me.step(now + Duration::from_millis(50 * i), Event::Tick, &mut effects));
        let to_it = |e: &Effect| match e {
            Effect::Send { to, heartbeat } if *to == peer => Some(heartbeat.deltas.len()),
            _ => None,
        };
        effects.iter().filter_map(to_it).max().unwrap_or(0)
    };
    assert_eq!(answer(0), FULL_MAX.min(1_000), "it has no view: it gets everything");
    assert_eq!(answer(1), 0, "it has the same view");
    assert_eq!(answer(2), EXCHANGE_MAX, "it has another view: it gets a random part");
}

#[test]
fn all_members_learn_that_a_node_is_sick() {
    let mut lab = super::super::lab::Lab::formed(30, 1);
    lab.run_to(5_000);
    lab.member(4, Event::Sick(Some(Sickness { why: "its disk is full".repeat(20).into(), stuck: true })));
    lab.run_to(8_000);
    let seen = |lab: &super::super::lab::Lab, host: usize| {
        lab.hosts[host].members.member(super::super::lab::id(4)).and_then(|m| m.record.sick.clone())
    };
    assert!((0..30).all(|h| seen(&lab, h).is_some_and(|sick| sick.why.len() == SICK_BYTES && sick.stuck)));
    lab.member(4, Event::Sick(None));
    lab.run_to(11_000);
    assert!((0..30).all(|h| seen(&lab, h).is_none()));
}

#[test]
fn vitals_reach_all_members() {
    let mut lab = super::super::lab::Lab::formed(20, 1);
    for host in 0..20 {
        lab.member(host, Event::Vitals(Vitals { load: host as u16, ..Vitals::default() }));
    }
    lab.run_to(20_000);
    let known = (1..20).filter(|h| {
        let load = lab.hosts[0].members.vitals(super::super::lab::id(*h)).map(|v| v.load);
        load == Some(*h as u16)
    });
    assert_eq!(known.count(), 19);
}

#[test]
fn vitals_of_an_earlier_incarnation_are_ignored() {
    let mut lab = super::super::lab::Lab::formed(3, 5);
    lab.member(2, Event::Vitals(Vitals { load: 7, ..Vitals::default() }));
    lab.run_to(12_000);
    let known = |lab: &super::super::lab::Lab| {
        lab.hosts[0].members.all_vitals().any(|(node, _)| node == super::super::lab::id(2))
    };
    assert!(known(&lab));
    lab.view
        .members
        .iter_mut()
        .filter(|m| m.node == super::super::lab::id(2))
        .for_each(|m| m.incarnation.0 += 5);
    lab.publish();
    lab.run_to(12_010);
    assert!(!known(&lab), "the vitals are older than the committed incarnation");
}

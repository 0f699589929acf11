//! Tests of single state machines, for rules whose violation the other hosts of the lab would make up for.

use super::super::{lab::*, *};
use crate::{ids::ViewEpoch, timing::LAN};
use phi_accrual::PhiAccrual;

fn at(ms: u64) -> Instant {
    Instant::from_millis(ms)
}

/// Heartbeats that come at these gaps, then silence: after how long is it suspicious?
fn suspected_after(gaps: &[u64]) -> u64 {
    let mut now = 0;
    let mut phi_accrual = PhiAccrual::new(at(now), &LAN);
    for (seq, gap) in gaps.iter().cycle().take(200).enumerate() {
        now += gap;
        phi_accrual.record_contact(at(now), SessionId(1), seq as u64 + 1, &LAN);
    }
    phi_accrual.suspicious_at().since(at(now)).as_millis().try_into().unwrap()
}

#[test]
fn history_decides_between_floor_and_ceiling() {
    assert_eq!(suspected_after(&[400]), 650, "steady: the floor");
    let rough = suspected_after(&[300, 400, 500, 400]);
    assert!((700..800).contains(&rough), "{rough}");
    assert_eq!(suspected_after(&[100, 900]), 1_000, "never later than the ceiling");
    assert_eq!(suspected_after(&[20]), 650, "never sooner than the floor");
}

#[test]
fn a_repeated_heartbeat_is_no_sign_of_life() {
    let mut phi_accrual = PhiAccrual::new(at(0), &LAN);
    assert!(phi_accrual.record_contact(at(100), SessionId(1), 7, &LAN));
    assert!(!phi_accrual.record_contact(at(1_600), SessionId(1), 7, &LAN));
    assert!(phi_accrual.suspicious_at() <= at(1_600));
}

#[test]
fn a_stall_is_counted_once_and_noise_not_at_all() {
    let mut health = LocalHealth::new(&LAN, at(0));
    assert_eq!(health.observe(at(120)), Duration::ZERO);
    assert_eq!(health.observe(at(620)), Duration::from_millis(450));
    assert_eq!(health.late(at(620), Duration::from_millis(400)), Duration::ZERO);
    assert_eq!(health.late(at(670), Duration::from_millis(200)), Duration::from_millis(50));
    assert_eq!(health.score(), 2);
}

/// Whether the health is bad after a minute with a stall of `slept_ms` every `every_ms`, and the worst score of that
/// minute.
fn after_a_minute_of(slept_ms: u64, every_ms: u64) -> (bool, u8) {
    let (mut health, mut now, mut worst) = (LocalHealth::new(&LAN, at(0)), 0, 0);
    while now < 60_000 {
        let sleeps = now % every_ms + 50 >= every_ms;
        now += if sleeps { 50 + slept_ms } else { 50 };
        let _slept = health.observe(at(now));
        worst = health.score().max(worst);
    }
    (health.is_bad(), worst)
}

#[test]
fn rare_stalls_are_tolerated_and_frequent_ones_are_not() {
    // Stalls of 100 or 200 ms now and then happen on every busy host.
    assert_eq!(after_a_minute_of(200, 4_000), (false, 1));
    assert!(!after_a_minute_of(120, 3_000).0);
    assert!(after_a_minute_of(200, 400).0);
    assert!(after_a_minute_of(900, 1_800).0);
}

#[test]
fn news_is_sent_three_times() {
    let mut table = Table::default();
    let mut gossip = Gossip::default();
    (0..20).for_each(|host| _ = table.merge(&record(host, 1, 1)));
    (0..20).for_each(|host| gossip.announce(id(host)));
    let told: Vec<usize> = (0..40).map(|_| gossip.round(&table).len()).collect();
    assert!(told.iter().all(|n| *n <= DELTAS_MAX));
    assert_eq!(told.iter().sum::<usize>(), 20 * 3);
}

fn heartbeat(seq: u64) -> Heartbeat {
    Heartbeat {
        from: id(1),
        session: SessionId(101),
        incarnation: Incarnation(1),
        seq,
        health: 0,
        view: ViewEpoch(0),
        exchange: Exchange::Deltas,
        deltas: Vec::new(),
        vitals: Vec::new(),
    }
}

/// When this agent tries a new connection to a peer whose stream never opens and whose agent answers each time.
fn dials_over_a_minute(mut after: impl FnMut(&mut Membership, Instant)) -> Vec<u64> {
    let mut me = Membership::new(record(0, 1, 100), LAN, at(0), 1);
    me.step(at(0), Event::Hello(Hello { record: record(1, 1, 101), members: Vec::new() }), &mut Vec::new());
    let mut asked = Vec::new();
    for ms in (50..60_000).step_by(50) {
        let mut effects = Vec::new();
        me.step(at(ms), Event::Tick, &mut effects);
        if effects.iter().any(|e| matches!(e, Effect::Dial { .. })) {
            asked.push(ms);
            let answered = Event::Dialled { peer: id(1), outcome: DialOutcome::Answered };
            me.step(at(ms), answered, &mut Vec::new());
        }
        after(&mut me, at(ms));
    }
    asked
}

#[test]
fn inquiries_become_rarer_only_for_a_peer_that_never_sent_a_heartbeat() {
    let gaps = |asked: &[u64]| asked.windows(2).map(|w| w[1] - w[0]).collect::<Vec<_>>();
    let never = dials_over_a_minute(|_, _| {});
    assert_eq!(never[0], 3_000, "its stream gets time to open");
    let never = gaps(&never);
    assert!(never[0] < 1_000 && never.windows(2).all(|w| w[0] <= w[1]), "{never:?}");
    assert!(never.last().is_some_and(|gap| (2_600..4_500).contains(gap)), "{never:?}");
    let once = gaps(&dials_over_a_minute(|me, now| {
        if now == at(50) {
            me.step(now, Event::StreamOpened { peer: id(1) }, &mut Vec::new());
            me.step(now, Event::Heartbeat(heartbeat(1)), &mut Vec::new());
        }
    }));
    assert!(once.len() > 40 && once.iter().all(|gap| *gap <= 1_100), "{once:?}");
}

/// Ends the peer's stream and makes a new session of it known, from which no heartbeat comes.
fn restarts(me: &mut Membership, ms: u64) {
    let begun = Hello { record: record(1, 2, 201), members: Vec::new() };
    me.step(at(ms), Event::StreamEnded { peer: id(1) }, &mut Vec::new());
    me.step(at(ms), Event::Hello(begun), &mut Vec::new());
}

#[test]
fn inquiries_into_a_restarted_peer_dont_become_rarer() {
    let asked = dials_over_a_minute(|me, now| {
        if now == at(50) {
            me.step(now, Event::StreamOpened { peer: id(1) }, &mut Vec::new());
            me.step(now, Event::Heartbeat(heartbeat(1)), &mut Vec::new());
            restarts(me, 50);
        }
    });
    assert!(asked.len() > 40 && asked.windows(2).all(|w| w[1] - w[0] <= 1_400), "{asked:?}");
}

#[test]
fn a_poll_about_a_restarted_peer_is_answered_once_its_silence_counts() {
    let mut me = Membership::new(record(0, 1, 100), LAN, at(0), 1);
    me.step(at(0), Event::Hello(Hello { record: record(1, 1, 101), members: Vec::new() }), &mut Vec::new());
    me.step(at(0), Event::StreamOpened { peer: id(1) }, &mut Vec::new());
    me.step(at(10), Event::Heartbeat(heartbeat(1)), &mut Vec::new());
    restarts(&mut me, 1_000);
    let mut hears = |ms| {
        (ms - 500..ms).step_by(50).for_each(|ms| me.step(at(ms), Event::Tick, &mut Vec::new()));
        let mut effects = Vec::new();
        me.step(at(ms), Event::Polled { by: id(2), subject: id(1) }, &mut effects);
        effects
            .iter()
            .find_map(|e| if let Effect::AnswerPoll { hears, .. } = e { Some(*hears) } else { None })
    };
    assert_eq!(hears(1_600), None, "its stream may still open");
    assert_eq!(hears(2_100), Some(false));
}

fn sends(effects: &[Effect], peer: NodeId) -> Vec<&Heartbeat> {
    let to_peer = |e| match e {
        &Effect::Send { to, ref heartbeat } if to == peer => Some(heartbeat),
        _ => None,
    };
    effects.iter().filter_map(to_peer).collect()
}

#[test]
fn a_dead_member_gets_its_own_record_until_it_refutes() {
    let mut lab = Lab::formed(3, 1);
    lab.run_to(5_000);
    lab.power_off(2);
    lab.run_to(60_000);
    let (now, mut effects) = (lab.now, Vec::new());
    lab.hosts[0].members.step(now, Event::StreamOpened { peer: id(2) }, &mut effects);
    assert_eq!(sends(&effects, id(2))[0].exchange, Exchange::Ask, "a new stream begins with a full exchange");
    let has_record =
        |h: &&Heartbeat| h.deltas.iter().any(|r| r.node == id(2) && r.state == MemberState::Dead);
    effects.clear();
    for ms in (50..30_000).step_by(50) {
        lab.hosts[0].members.step(now + Duration::from_millis(ms), Event::Tick, &mut effects);
    }
    let to_it: Vec<&Heartbeat> = sends(&effects, id(2));
    assert!(to_it.len() > 60 && to_it.iter().all(has_record), "each of {} has the record", to_it.len());
}

#[test]
fn a_reopened_stream_leaves_no_finding() {
    let mut lab = Lab::formed(3, 1);
    lab.run_to(5_000);
    lab.break_streams(2, true);
    lab.run_to(8_000);
    assert_eq!(lab.findings(0), "");
}

#[test]
fn a_split_cluster_without_seeds_reunites_through_its_dead_members() {
    let mut lab = Lab::formed(4, 1);
    (0..4).for_each(|host| lab.member(host, Event::Seeds(vec![])));
    lab.run_to(5_000);
    lab.lower_dials = true;
    lab.split(&[3]);
    lab.run_to(30_000);
    assert_eq!(lab.list(0), "n1 alive, n2 alive, n3 alive, n4 dead");
    lab.cuts.clear();
    lab.run_to(45_000);
    assert_eq!(lab.list(0), "n1 alive, n2 alive, n3 alive, n4 alive");
}

/// The leader's own stalls don't count against a node that only other observers reach.
#[test]
fn a_leader_that_was_paused_waits_for_its_observers() {
    let mut lab = Lab::formed(5, 1);
    lab.run_to(10_000);
    lab.cuts.extend([(3, 0), (0, 3)]);
    for round in 1..6 {
        lab.run_to(10_100 + round * 6_000);
        lab.pause(0, 3_000);
    }
    lab.run_to(50_000);
    assert_eq!(lab.declarations(), []);
}

#[test]
fn a_peer_that_isnt_watched_has_no_silence() {
    // The stream that a joiner dialled may stay after the joiner got its links elsewhere.
    let mut members = Membership::new(record(0, 1, 1), LAN, at(0), 1);
    let mut effects = Vec::new();
    let member = |host| ViewMember::of(&record(host, 1, 1), crate::ledger::NodeState::Alive);
    let view = View { epoch: ViewEpoch(1), members: (0..40).map(member).collect() };
    members.step(at(0), Event::View(Arc::new(CommittedView::of(view))), &mut effects);
    let stranger =
        (1..40).map(id).find(|n| members.silence(at(0), *n).is_none()).expect("not all are watched");
    members.step(at(10), Event::StreamOpened { peer: stranger }, &mut effects);
    assert_eq!(members.silence(at(60_000), stranger), None);
}

#[test]
fn sequence_numbers_go_on_over_a_reopened_stream() {
    let mut members = Membership::new(record(0, 1, 1), LAN, at(0), 1);
    let mut effects = Vec::new();
    for ms in 0..10 {
        members.step(at(ms), Event::StreamOpened { peer: id(1) }, &mut effects);
        members.step(at(ms), Event::StreamEnded { peer: id(1) }, &mut effects);
    }
    let numbers: Vec<u64> = sends(&effects, id(1)).iter().map(|h| h.seq).collect();
    assert_eq!(numbers, (1..=10).collect::<Vec<_>>());
}

#[test]
fn an_outage_doesnt_raise_the_tolerance() {
    let mut phi_accrual = PhiAccrual::new(at(0), &LAN);
    let receive = |phi_accrual: &mut PhiAccrual, ms: u64, seq| {
        phi_accrual.record_contact(at(ms), SessionId(1), seq, &LAN);
        phi_accrual.suspicious_at().since(at(ms)).as_millis()
    };
    receive(&mut phi_accrual, 0, 1);
    assert_eq!(receive(&mut phi_accrual, 20_000, 2), 650);
    assert_eq!(receive(&mut phi_accrual, 20_900, 3), 1_000, "a late heartbeat raises it");
}

/// Runs ten seconds with a peer that sends a heartbeat every 400 ms, while the caller comes only when something is due.
/// `announces`: the caller announces its sleep. Returns the number of heartbeats sent and the health score.
fn ten_seconds(announces: bool) -> (usize, u8) {
    let mut me = Membership::new(record(0, 1, 100), LAN, at(0), 1);
    let mut effects = Vec::new();
    me.step(at(0), Event::Hello(Hello { record: record(1, 1, 101), members: Vec::new() }), &mut effects);
    me.step(at(0), Event::StreamOpened { peer: id(1) }, &mut effects);
    let (mut now, mut received) = (at(0), 0);
    while now < at(10_000) {
        let (soonest, latest) = (now + Duration::from_millis(50), now + Duration::from_millis(250));
        let next = me.next_tick().unwrap_or(latest).clamp(soonest, latest);
        if announces {
            me.step(now, Event::Rest(next), &mut effects);
        }
        let next_heartbeat = at(received * 400 + 400);
        now = next.min(next_heartbeat);
        if now == next_heartbeat {
            received += 1;
            me.step(now, Event::Heartbeat(heartbeat(received)), &mut effects);
        }
        me.step(now, Event::Tick, &mut effects);
    }
    assert!(me.report(now).findings.is_empty());
    let Some(Effect::Send { heartbeat, .. }) = effects.iter().rfind(|e| matches!(e, Effect::Send { .. }))
    else {
        panic!("no heartbeat was sent")
    };
    (sends(&effects, id(1)).len(), heartbeat.health)
}

#[test]
fn an_announced_sleep_delays_no_heartbeat_and_is_no_stall() {
    let (sent, health) = ten_seconds(true);
    assert!((24..=28).contains(&sent) && health == 0, "{sent} sent, {health}");
    assert!(ten_seconds(false).1 > 0, "without the announcement a step is due each tick");
}

#[test]
fn replies_carry_the_vitals_of_all_members_and_of_no_unknown_node() {
    let mut me = Membership::new(record(0, 1, 100), LAN, at(0), 1);
    let (mut effects, mut received) = (Vec::new(), 0);
    let members = (2..52).map(|host| record(host, 1, 1)).collect();
    me.step(at(0), Event::Hello(Hello { record: record(1, 1, 101), members }), &mut effects);
    me.step(at(0), Event::StreamOpened { peer: id(1) }, &mut effects);
    let of = |host| VitalsOf {
        node: id(host),
        incarnation: Incarnation(1),
        revision: 1,
        vitals: Vitals::default(),
    };
    for ms in (0..60_000).step_by(25) {
        if ms % 250 == 0 {
            me.step(at(ms), Event::Tick, &mut effects);
            me.step(at(ms), Event::Rest(at(ms + 250)), &mut effects);
        }
        if ms % 400 == 125 {
            received += 1;
            let vitals =
                if received < 30 { vec![of(2 * received), of(2 * received + 1)] } else { Vec::new() };
            let another = Heartbeat { from: id(2), vitals, ..heartbeat(received as u64) };
            me.step(at(ms), Event::Heartbeat(another), &mut effects);
            me.step(at(ms), Event::Heartbeat(heartbeat(received as u64)), &mut effects);
        }
    }
    let told = sends(&effects, id(1)).into_iter().flat_map(|h| h.vitals.iter().map(|of| of.node));
    assert_eq!(told.collect::<Vec<_>>(), (2..52).map(id).collect::<Vec<_>>());
}

#[test]
fn a_link_isnt_suspicious_before_its_stream_could_open() {
    let mut phi_accrual = PhiAccrual::new(at(0), &LAN);
    assert!(!phi_accrual.wanted(at(0), &LAN) && !phi_accrual.established());
    assert_eq!(phi_accrual.suspicious_at(), at(3_000), "both ends dialled, and a ceiling passed");
    assert!(!phi_accrual.is_long_silent(at(3_950), &LAN) && phi_accrual.is_long_silent(at(4_000), &LAN));
    phi_accrual.opened(at(500), &LAN);
    assert_eq!(phi_accrual.suspicious_at(), at(1_500), "the stream is open and silent");
    phi_accrual.record_contact(at(600), SessionId(1), 1, &LAN);
    assert!(phi_accrual.established() && phi_accrual.is_long_silent(at(2_600), &LAN));
    phi_accrual.start_session(at(5_000), &LAN);
    assert_eq!(
        (phi_accrual.suspicious_at(), phi_accrual.established()),
        (at(6_000), true),
        "a new session after earlier heartbeats"
    );
    phi_accrual.closed(at(5_100));
    phi_accrual.wanted(at(9_000), &LAN);
    assert_eq!((phi_accrual.suspicious_at(), phi_accrual.established()), (at(12_000), false), "wanted anew");
}

#[test]
fn a_suspect_member_is_checked_before_its_stream_opens() {
    let is_checked = |suspected: bool| {
        let (mut me, mut effects) = (Membership::new(record(0, 1, 100), LAN, at(0), 1), Vec::new());
        for host in [1, 2] {
            let hello = Hello { record: record(host, 1, 100 + host as u64), members: Vec::new() };
            me.step(at(0), Event::Hello(hello), &mut effects);
        }
        me.step(at(0), Event::StreamOpened { peer: id(2) }, &mut effects);
        let suspect = MemberRecord { state: MemberState::Suspect, ..record(1, 1, 101) };
        let deltas = suspected.then_some(suspect).into_iter().collect();
        let gossip = Heartbeat { from: id(2), session: SessionId(102), deltas, ..heartbeat(1) };
        me.step(at(300), Event::Heartbeat(gossip), &mut effects);
        effects.clear();
        for ms in (350..700).step_by(50) {
            me.step(at(ms), Event::Tick, &mut effects);
        }
        effects.iter().any(|e| matches!(e, Effect::ProbeBurst { peer, .. } if *peer == id(1)))
    };
    assert!(is_checked(true) && !is_checked(false));
}

#[test]
fn a_node_that_moves_dials_its_peers_and_all_learn_its_address() {
    let mut lab = Lab::formed(5, 3);
    lab.run_to(10_000);
    let (mut alone, mut effects) = (lab.hosts[3].members.clone(), Vec::new());
    alone.step(Instant::ZERO + Duration::from_secs(10), Event::Moved("10.0.1.4:7400".into()), &mut effects);
    assert_eq!(effects.iter().filter(|effect| matches!(effect, Effect::Reconnect { .. })).count(), 4);
    assert!(effects.contains(&Effect::Refuted { incarnation: alone.me().incarnation }), "it is stored");

    lab.member(3, Event::Moved("10.0.1.4:7400".into()));
    lab.run_to(11_500);
    for host in 0..5 {
        assert_eq!(lab.hosts[host].members.member(id(3)).unwrap().record.address, "10.0.1.4:7400");
        assert_eq!(lab.list(host), super::ALL_ALIVE);
    }
}

#[test]
fn a_node_that_has_just_moved_blames_no_silent_peer() {
    let mut lab = Lab::formed(5, 3);
    lab.run_to(10_000);
    let at = |ms| Instant::ZERO + Duration::from_millis(ms);
    let first_probe_at = |address: &str| {
        let (mut alone, mut effects) = (lab.hosts[3].members.clone(), Vec::new());
        alone.step(at(10_000), Event::Moved(address.into()), &mut effects);
        (10_000..20_000).step_by(50).find(|ms| {
            alone.step(at(*ms), Event::Tick, &mut effects);
            effects.iter().any(|effect| matches!(effect, Effect::ProbeBurst { .. }))
        })
    };
    assert_eq!(first_probe_at("10.0.1.4:7400"), Some(15_000));
    assert!(first_probe_at(&lab.hosts[3].members.me().address).is_some_and(|ms| ms < 12_000));
}

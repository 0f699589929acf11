//! Tests of `Holder`: scripts, and a comparison with a naive model.

use super::*;
use proptest::prelude::*;

const LEASE: u64 = 2_000;

fn at(ms: u64) -> Clocks {
    Clocks { boot: Instant::from_millis(ms), raw: Instant::from_millis(ms) }
}

fn groups(of: &[&[u64]]) -> Groups {
    of.iter().map(|g| g.iter().map(|v| NodeId(*v)).collect()).collect()
}

fn grant(epoch: u64, config: u64, voters: Groups) -> Grant {
    let voter_config = LogId { term: 1, index: config };
    Grant { epoch: LeaseEpoch(epoch), voters, voter_config, lease: Duration::from_millis(LEASE) }
}

fn holder() -> Holder {
    Holder::new(NodeId(9), BootId(1), SessionId(5), crate::timing::LAN)
}

/// The effects as text. A round is shown once, by its number.
fn show(effects: &[Effect]) -> String {
    let mut words: Vec<String> = Vec::new();
    for effect in effects {
        words.push(match effect {
            Effect::Renew { renewal, .. } => format!("round {}", round_of(renewal.nonce)),
            Effect::Extend { epoch, deadline } => format!("extend {epoch} to {}", deadline.boot.as_millis()),
            Effect::Expired { epoch } => format!("expired {epoch}"),
            Effect::Revoked { epoch } => format!("revoked {epoch}"),
        });
    }
    words.dedup();
    words.join(", ")
}

fn event(words: &[&str]) -> Event {
    let number = |i: usize| words[i].parse::<u64>().expect("a number");
    let session = SessionId(5);
    match words[0] {
        "grant" => Event::Granted(grant(number(1), number(2), groups(&[&[1, 2, 3]]))),
        "joint" => Event::Granted(grant(number(1), number(2), groups(&[&[1, 2, 3], &[3, 4, 5]]))),
        "length" => Event::Granted(Grant {
            lease: Duration::from_millis(number(1)),
            ..grant(7, 1, groups(&[&[1, 2, 3]]))
        }),
        "withdrawn" => Event::Withdrawn,
        "wanted" => Event::Wanted(true),
        "idle" => Event::Wanted(false),
        "tick" => Event::Tick,
        "ack" => Event::Ack { voter: NodeId(number(1)), session, nonce: nonce_of(number(2), false) },
        "stranger" => {
            Event::Ack { voter: NodeId(number(1)), session: SessionId(4), nonce: nonce_of(number(2), false) }
        }
        "revoked" => Event::Refused {
            voter: NodeId(number(1)),
            session,
            nonce: nonce_of(number(2), false),
            reason: Refusal::Revoked,
        },
        // The voter names the configuration 1, of the voters 1 to 3, or 4, of the voters 3 to 5.
        "names" => {
            let at = LogId { term: 1, index: number(3) };
            let voters = if at.index == 4 { [3, 4, 5] } else { [1, 2, 3] };
            let reason = Refusal::OtherVoters(VoterConfig { at, groups: groups(&[&voters]) });
            Event::Refused { voter: NodeId(number(1)), session, nonce: nonce_of(number(2), false), reason }
        }
        other => panic!("unknown event {other}"),
    }
}

/// Plays lines of "MILLISECOND EVENT… -> EFFECTS", and asserts that the effects match.
fn check(script: &str) {
    let mut holder = holder();
    for line in script.lines().map(str::trim).filter(|l| !l.is_empty()) {
        let (input, expected) = line.split_once("->").unwrap_or((line, ""));
        let words: Vec<&str> = input.split_whitespace().collect();
        let mut effects = Vec::new();
        holder.step(at(words[0].parse().expect("a time")), event(&words[1..]), &mut effects);
        assert_eq!(show(&effects), expected.trim(), "at: {line}");
    }
}

#[test]
fn the_deadline_counts_from_the_sending_that_a_majority_acknowledged() {
    check(
        "0 grant 7 1
         10 wanted -> round 1
         30 ack 1 1
         60 ack 2 1 -> extend 7 to 2010
         61 ack 3 1
         609 tick
         610 tick -> round 2
         615 ack 3 2
         616 ack 1 2 -> extend 7 to 2610",
    );
}

#[test]
fn an_answer_counts_only_for_the_length_that_was_asked_for() {
    check(
        "0 length 2000
         0 wanted -> round 1
         1 ack 1 1
         10 length 8000 -> round 2
         11 ack 2 1
         12 ack 2 2
         13 ack 3 2 -> extend 7 to 8010",
    );
}

#[test]
fn renewals_are_hurried_while_the_newest_majority_is_old() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         49 tick
         50 tick -> round 2
         51 ack 1 2
         52 ack 2 2 -> extend 7 to 2050
         649 tick
         650 tick -> round 3
         799 tick
         800 tick -> round 4
         850 tick -> round 5",
    );
}

/// Steps the holder at `ms`, and returns the voters that the round went to. The `answering` voters acknowledge it 1 ms
/// later.
fn asked(holder: &mut Holder, ms: u64, event: Event, answering: &[u64]) -> Vec<u64> {
    let mut effects = Vec::new();
    holder.step(at(ms), event, &mut effects);
    let mut voters = Vec::new();
    for effect in effects {
        let Effect::Renew { voter, renewal } = effect else { continue };
        if answering.contains(&voter.0) {
            let ack = Event::Ack { voter, session: SessionId(5), nonce: renewal.nonce };
            holder.step(at(ms + 1), ack, &mut Vec::new());
        }
        voters.push(voter.0);
    }
    voters.sort_unstable();
    voters
}

#[test]
fn a_normal_round_goes_to_a_majority_without_the_leader() {
    let mut holder = holder();
    let all = [1, 2, 3, 4, 5];
    asked(&mut holder, 0, Event::Granted(grant(7, 1, groups(&[&all]))), &[]);
    asked(&mut holder, 0, Event::Led(NodeId(1)), &[]);
    assert_eq!(asked(&mut holder, 0, Event::Wanted(true), &all), all);
    // Sorted by 9 ^ voter, the voters are 1, 3, 2, 5, 4.
    assert_eq!(asked(&mut holder, 600, Event::Tick, &all), [2, 3, 5]);
    asked(&mut holder, 700, Event::Led(NodeId(3)), &[]);
    assert_eq!(asked(&mut holder, 1_200, Event::Tick, &[1, 2]), [1, 2, 5]);
    // Voter 5 fell silent. All voters that didn't answer are asked, and then another one in its place.
    let without_it = [1, 2, 3, 4];
    assert_eq!(asked(&mut holder, 1_350, Event::Tick, &without_it), [3, 4, 5]);
    // The majority's oldest acknowledgement is of the round before that one, so the next round is late by itself.
    assert_eq!(asked(&mut holder, 1_950, Event::Tick, &without_it), all);
    for round in 2..12 {
        assert_eq!(asked(&mut holder, 1_350 + round * 600, Event::Tick, &without_it), [1, 2, 4]);
    }
    // Voter 5 is back, which only a round to all voters can show.
    assert_eq!(asked(&mut holder, 8_550, Event::Tick, &all), all);
    assert_eq!(asked(&mut holder, 9_150, Event::Tick, &all), [1, 2, 5]);
}

#[test]
fn all_voters_are_asked_when_one_is_dead_and_the_others_are_slow() {
    let mut holder = holder();
    let all = [1, 2, 3];
    asked(&mut holder, 0, Event::Granted(grant(7, 1, groups(&[&all]))), &[]);
    asked(&mut holder, 0, Event::Wanted(true), &all);
    // Sorted by 9 ^ voter, the voters are 1, 3, 2. The first is dead, and the others take longer than a hurried round.
    assert_eq!(asked(&mut holder, 600, Event::Tick, &[]), [1, 3]);
    for ms in (750..1_150).step_by(50) {
        assert_eq!(asked(&mut holder, ms, Event::Tick, &[]), all, "at {ms} ms");
    }
}

#[test]
fn joint_voters_are_asked_for_a_majority_of_each_group() {
    let mut holder = holder();
    let joint = groups(&[&[1, 2, 3], &[3, 4, 6]]);
    let all = [1, 2, 3, 4, 6];
    asked(&mut holder, 0, Event::Granted(grant(7, 1, joint.clone())), &[]);
    asked(&mut holder, 0, Event::Wanted(true), &all);
    let some = asked(&mut holder, 600, Event::Tick, &all);
    assert!(some.len() < all.len() && is_majority(&joint, |v| some.contains(&v.0)), "{some:?}");
}

#[test]
fn late_duplicate_and_foreign_answers_change_nothing() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         50 tick -> round 2
         60 ack 1 2
         61 ack 1 2
         62 ack 1 1
         63 stranger 2 2
         64 ack 8 2
         65 ack 2 9
         66 ack 2 1 -> extend 7 to 2000
         67 ack 2 2 -> extend 7 to 2050
         68 ack 3 1",
    );
}

#[test]
fn the_lease_expires_once_and_returns_with_the_voters() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         1 ack 1 1
         2 ack 2 1 -> extend 7 to 2000
         3 idle
         1999 tick
         2000 tick -> expired 7
         2001 tick
         2002 wanted -> round 2
         2003 ack 1 2
         2004 ack 2 2 -> extend 7 to 4002",
    );
}

#[test]
fn an_answer_that_comes_after_its_own_deadline_extends_nothing() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         1 ack 1 1
         2 idle
         2000 ack 2 1",
    );
}

#[test]
fn refusals_of_a_majority_are_reported_once_and_end_nothing_yet() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         1 ack 1 1
         2 ack 2 1 -> extend 7 to 2000
         600 tick -> round 2
         601 revoked 1 2
         602 revoked 3 2 -> revoked 7
         603 revoked 2 2
         760 tick -> round 3
         761 revoked 1 3
         762 ack 2 3
         763 ack 3 3 -> extend 7 to 2760",
    );
}

#[test]
fn a_new_epoch_starts_without_acknowledgements() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         1 ack 1 1
         2 ack 2 1 -> extend 7 to 2000
         100 grant 8 1 -> round 2
         101 ack 1 1
         102 ack 2 1
         103 ack 1 2
         104 ack 2 2 -> extend 8 to 2100
         105 withdrawn
         5000 tick",
    );
}

#[test]
fn joint_voters_need_both_majorities_and_old_answers_do_not_count() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         1 ack 1 1
         2 names 2 1 4
         3 joint 7 4 -> round 2
         4 ack 2 1
         5 ack 1 2
         6 ack 2 2
         7 ack 4 2
         8 ack 3 2 -> extend 7 to 2003",
    );
}

/// The agent may be frozen, so the holder learns the new voters from those that refuse.
#[test]
fn the_voters_that_enough_refusals_name_are_asked() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         1 ack 1 1
         2 ack 2 1 -> extend 7 to 2000
         3 names 1 1 4
         4 names 3 1 4 -> round 2
         5 ack 3 2
         6 ack 1 2
         7 ack 4 2 -> extend 7 to 2004
         8 grant 7 1",
    );
}

#[test]
fn voters_whose_configuration_was_removed_from_the_log_are_left_again() {
    check(
        "0 grant 7 1
         0 wanted -> round 1
         1 names 2 1 4
         2 names 3 1 4 -> round 2
         3 names 3 2 1
         4 names 4 2 1 -> round 3
         5 names 2 3 4
         6 ack 1 3
         7 ack 3 3 -> extend 7 to 2004",
    );
}

#[test]
fn renewals_say_when_no_acknowledgements_arrived_for_a_lease_time() {
    let (mut holder, mut effects) = (holder(), Vec::new());
    // Whether each renewal of this step reports that there is no lease.
    let mut step = |ms: u64, event: Event| -> Vec<bool> {
        effects.clear();
        holder.step(at(ms), event, &mut effects);
        let lapsed = |effect: &Effect| match effect {
            Effect::Renew { renewal, .. } => Some(renewal.is_lapsed()),
            _ => None,
        };
        let mut said: Vec<bool> = effects.iter().filter_map(lapsed).collect();
        said.dedup();
        said
    };
    let ack = |voter, round| Event::Ack {
        voter: NodeId(voter),
        session: SessionId(5),
        nonce: nonce_of(round, false),
    };
    step(0, Event::Granted(grant(7, 1, groups(&[&[1, 2, 3]]))));
    assert_eq!(step(10_000, Event::Wanted(true)), [false], "it only begins to ask");
    assert_eq!(step(11_900, Event::Tick), [false]);
    assert_eq!(step(12_000, Event::Tick), [true]);
    step(12_001, ack(1, 3));
    step(12_001, ack(2, 3));
    assert_eq!(step(13_000, Event::Tick), [false], "round 3 was acknowledged");
    assert_eq!(step(13_999, Event::Tick), [false]);
    assert_eq!(step(14_100, Event::Tick), [true]);
    step(14_101, Event::Wanted(false));
    assert_eq!(step(60_000, Event::Wanted(true)), [false], "a pause is no loss");
}

#[test]
fn nonces_increase_whatever_their_flag() {
    let nonces = [(1, false), (2, true), (3, false), (4, false), (5, true)].map(|(r, l)| nonce_of(r, l));
    assert!(nonces.is_sorted_by(|a, b| a < b));
    assert_eq!(nonces.map(round_of), [1, 2, 3, 4, 5]);
}

#[test]
fn either_clock_ends_the_lease() {
    let mut holder = holder();
    let mut effects = Vec::new();
    holder.step(at(0), Event::Granted(grant(7, 1, groups(&[&[1]]))), &mut effects);
    holder.step(at(0), Event::Wanted(true), &mut effects);
    holder.step(
        at(1),
        Event::Ack { voter: NodeId(1), session: SessionId(5), nonce: nonce_of(1, false) },
        &mut effects,
    );
    let suspended = Clocks { boot: Instant::from_millis(2_000), raw: Instant::from_millis(2) };
    assert!(holder.deadline(at(2)).is_some());
    assert!(holder.deadline(suspended).is_none());
    effects.clear();
    holder.step(suspended, Event::Wanted(false), &mut effects);
    assert_eq!(show(&effects), "expired 7");
}

proptest! {
    /// The naive model keeps every date and every answer, and tries each date.
    #[test]
    fn the_deadline_agrees_with_a_naive_model(
        steps in prop::collection::vec((1u64..120, 1u64..7, 0u64..5, any::<bool>()), 1..70),
        joint in any::<bool>(),
    ) {
        let voters = if joint { groups(&[&[1, 2, 3], &[3, 4, 5, 6]]) } else { groups(&[&[1, 2, 3, 4, 5]]) };
        let mut holder = holder();
        let mut effects = Vec::new();
        holder.step(at(0), Event::Granted(grant(7, 1, voters.clone())), &mut effects);
        holder.step(at(0), Event::Wanted(true), &mut effects);
        let mut now = 0;
        let mut sent: BTreeMap<u64, u64> = BTreeMap::from([(1, 0)]);
        let mut answers: BTreeSet<(u64, u64)> = BTreeSet::new();
        for (gap, voter, back, answered) in steps {
            now += gap;
            effects.clear();
            let round = sent.len() as u64 - (back % sent.len() as u64);
            if answered && round > 0 {
                let live = sent.get(&round).is_some_and(|s| s + LEASE > now);
                if live {
                    answers.insert((round, voter));
                }
                let ack = Event::Ack { voter: NodeId(voter), session: SessionId(5), nonce: nonce_of(round, false) };
                holder.step(at(now), ack, &mut effects);
            } else {
                holder.step(at(now), Event::Tick, &mut effects);
            }
            for effect in &effects {
                if let Effect::Renew { renewal, .. } = effect {
                    sent.insert(round_of(renewal.nonce), now);
                }
            }
            // A date counts when half of each group answered it or a later one.
            let counts = |date: u64| voters.iter().all(|g| {
                let who = g.iter().filter(|v| answers.iter().any(|(n, a)| a == &v.0 && sent[n] >= date));
                who.count() * 2 >= g.len()
            });
            let newest = sent.values().copied().filter(|d| counts(*d)).max();
            let model = newest.map(|d| d + LEASE).filter(|d| *d > now);
            prop_assert_eq!(holder.deadline(at(now)).map(|d| d.boot.as_millis()), model);
        }
    }
}

//! Deliberate bugs, each with a scenario in which it nearly always breaks a promise. They prove that the checkers find
//! anything: most seeds must find the bug, and none may break a promise without it.
//!
//! Not here: what a bug changes (`Break`), the checkers, and random scenarios (`scenario::random`).

use super::{Break, Fault, Options, Plan, alerts, run};
use crate::sim::{check::Violation, rng::Rng};
use core::{ops::Range, time::Duration};

/// One deliberate bug, and the scenario that shows it.
#[derive(Debug)]
pub struct Mistake {
    pub put_back: Break,
    /// The scenario's name, for people.
    pub scenario: &'static str,
    /// The promise that it breaks.
    pub promise: &'static str,
    options: fn(u64) -> Options,
}

pub const MISTAKES: [Mistake; 5] = [
    Mistake {
        put_back: Break::NoLocalHealth,
        scenario: "overloaded",
        promise: "what is healthy stays up",
        options: |seed| small(seed, overloaded),
    },
    Mistake {
        put_back: Break::HEqualsOne,
        scenario: "hard of hearing",
        promise: "what is healthy stays up",
        options: |seed| small(seed, hard_of_hearing),
    },
    Mistake {
        put_back: Break::NoRefutation,
        scenario: "flicker",
        promise: "all agree",
        options: |seed| small(seed, flicker),
    },
    Mistake {
        put_back: Break::NoGroupWaits,
        scenario: "many lost at once",
        promise: "one failure, one alert",
        options: many_lost,
    },
    Mistake {
        put_back: Break::NoMemory,
        scenario: "a new leader during an outage",
        promise: "one failure, one alert",
        options: new_leader_during_outage,
    },
];

/// The results of some seeds, in their order.
#[derive(Clone, Debug, Default)]
pub struct Tried {
    /// The seeds that break the bug's promise with the bug.
    pub found: Vec<(u64, Violation)>,
    /// The seeds that break any promise without the bug.
    pub unsound: Vec<(u64, Violation)>,
}

/// So few nodes that all watch each other. Five of a node's nine observers decide.
const NODES: u32 = 10;
const VOTERS: u32 = 3;
/// When the faults begin: the cluster has settled by then.
const SETTLED: Duration = Duration::from_secs(10);
/// The time after the last fault, in which half-connected nodes return.
const CALM: Duration = Duration::from_secs(60);

impl Mistake {
    fn play(&self, seed: u64, put_back: Break, trace: bool) -> Option<Violation> {
        run(&Options { put_back, trace, ..(self.options)(seed) }).violation
    }

    /// Runs each of these seeds with and without the bug. `trace` prints the events of the runs with it.
    #[must_use]
    pub fn search(&self, seeds: Range<u64>, trace: bool) -> Tried {
        let mut tried = Tried::default();
        for seed in seeds {
            let with = self.play(seed, self.put_back, trace).filter(|v| v.promise == self.promise);
            tried.found.extend(with.map(|violation| (seed, violation)));
            let without = self.play(seed, Break::Nothing, false);
            tried.unsound.extend(without.map(|violation| (seed, violation)));
        }
        tried
    }
}

fn small(seed: u64, plan: fn(&mut Rng) -> Plan) -> Options {
    let plan = plan(&mut Rng::new(seed ^ 0xbad));
    let lasts = plan.iter().map(|(at, _)| *at).max().unwrap_or_default() + CALM;
    Options { seed, nodes: NODES, voters: VOTERS, lasts, plan, ..Options::default() }
}

/// Three of twelve nodes are lost, and two leaders fail.
fn many_lost(seed: u64) -> Options {
    alerts::options(12, 3, alerts::By::Power, Duration::from_secs(60), seed)
}

/// The same, with an election after the alert was sent and before the nodes return. One of two nodes leads by then.
fn new_leader_during_outage(seed: u64) -> Options {
    let mut options = many_lost(seed);
    for (node, at) in [(1, Duration::from_secs(45)), (2, Duration::from_secs(55))] {
        options.plan.push((at, Fault::Pause(node, 3_000)));
    }
    options
}

fn not_a_voter(rng: &mut Rng) -> u32 {
    u32::try_from(rng.between(VOTERS.into(), NODES.into())).expect("few")
}

/// Twice, all nodes except the voters are paused together, as on an overloaded machine. One of them resumes later than
/// the others. With the bug, the others blame it for the silence during their own pause, and its death is decided
/// before its keeper is heard.
fn overloaded(rng: &mut Rng) -> Plan {
    let mut plan = Plan::new();
    for at in [SETTLED, SETTLED + Duration::from_secs(15)] {
        let (slept, last) = (rng.between(1_200, 1_900), not_a_voter(rng));
        for node in VOTERS..NODES {
            let longer = if node == last { rng.between(800, 2_000) } else { rng.between(0, 20) };
            plan.push((at, Fault::Pause(node, slept + longer)));
        }
    }
    plan
}

/// One node receives nothing for some seconds, so it reports all others as gone.
fn hard_of_hearing(rng: &mut Rng) -> Plan {
    let (node, until) = (not_a_voter(rng), SETTLED + rng.ms(3_000, 8_000));
    vec![(SETTLED, Fault::Deaf(node, true)), (until, Fault::Deaf(node, false))]
}

/// The nodes are silent one after the other, each for so short a time that some suspect it, but too few to declare it
/// dead.
fn flicker(rng: &mut Rng) -> Plan {
    let mut plan = Plan::new();
    let mut at = SETTLED;
    for node in VOTERS..NODES {
        plan.push((at, Fault::Mute(node, true)));
        plan.push((at + rng.ms(600, 900), Fault::Mute(node, false)));
        at += Duration::from_secs(4);
    }
    plan
}

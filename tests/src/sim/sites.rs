//! Two sites with two hosts each, and a witness in a third: every way to cut the lines between them, with each site leading.
//!
//! After the loss of one line or one site, a database and a volume must accept writes again soon. In all cases, the usual
//! checkers watch the data, and the protection must return with the lines.

use super::{
    Options, agent,
    check::Violation,
    genesis,
    net::Links,
    raft::RaftMsg,
    rng::Rng,
    world::{Setup, World},
};
use cluster_core::{
    ids::NodeId,
    ledger::{NodeProfile, Role},
    protection::Survey,
};
use core::{ops::Range, time::Duration};

const SITES: [&str; 3] = ["a", "b", "c"];
const WITNESS_SITE: &str = "c";
/// In both directions: the line of each pair of sites comes twice in a row.
const DIRECTIONS: [(&str, &str); 6] =
    [("a", "b"), ("b", "a"), ("a", "c"), ("c", "a"), ("b", "c"), ("c", "b")];
const RESUMES_WITHIN: Duration = Duration::from_secs(10);
const CUT_FOR: Duration = Duration::from_secs(15);
const SETTLES_WITHIN: Duration = Duration::from_secs(60);
const TRANSFERS_MAX: usize = 5;
const TRANSFER_WITHIN: Duration = Duration::from_secs(2);
const OBSERVE_EVERY: Duration = Duration::from_millis(100);

const fn site_of(node: NodeId) -> &'static str {
    SITES[(node.0 as usize - 1) / 2]
}

fn hosts_in(site: &str) -> impl Iterator<Item = NodeId> {
    genesis::nodes().into_iter().filter(move |node| site_of(*node) == site)
}

pub(super) fn profile(node: NodeId) -> NodeProfile {
    let role = if site_of(node) == WITNESS_SITE { Role::Witness } else { Role::Member };
    NodeProfile { zone: site_of(node).to_owned(), role, ..agent::profile(node) }
}

#[derive(Clone, Debug)]
pub struct Partition {
    pub leading_site: &'static str,
    /// No packet gets from the first site to the second.
    pub cut: Vec<(&'static str, &'static str)>,
    pub copies: u32,
}

impl Partition {
    #[must_use]
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for choice in 1..1_u32 << DIRECTIONS.len() {
            let chosen = DIRECTIONS.into_iter().enumerate().filter(|(bit, _)| choice >> bit & 1 == 1);
            let cut: Vec<_> = chosen.map(|(_, direction)| direction).collect();
            for leading_site in SITES {
                all.extend([2, 3].map(|copies| Self { leading_site, cut: cut.clone(), copies }));
            }
        }
        all
    }

    /// How many of the three lines are cut in at least one direction.
    #[must_use]
    pub fn broken_lines(&self) -> usize {
        DIRECTIONS.chunks(2).filter(|line| line.iter().any(|direction| self.cut.contains(direction))).count()
    }

    /// Whether one site reaches both others, or one site is cut off completely. The simulated network still delivers the
    /// reports of a site that can only send, which TCP wouldn't, and their accusations delay the decisions.
    fn has_time_limit(&self) -> bool {
        self.broken_lines() == 1 || (self.broken_lines() == 2 && self.cut.len() == 4)
    }

    fn links(&self) -> Links {
        let mut links = Links::new();
        for (from, to) in &self.cut {
            links.extend(hosts_in(from).flat_map(|from| hosts_in(to).map(move |to| (from, to))));
        }
        links
    }

    /// # Errors
    /// The promise that was broken.
    pub fn play(&self, seed: u64, trace: bool) -> Result<(), Violation> {
        let options = Options { database: true, volume: true, sites: true, trace, ..Options::default() };
        let setup = Setup { votes: genesis::nodes().len(), servers: self.copies, strict: false };
        let mut world = World::without_faults(seed, options, setup, &mut Rng::new(seed));
        world.expect("each site may be lost", World::survives_loss_of_each_site)?;
        world.lead_from(self.leading_site)?;

        world.trace(|| format!("{self:?} begins"));
        world.net.cut(self.links());
        let pause = world.longest_pause_of_writes(CUT_FOR);
        if pause > RESUMES_WITHIN && self.has_time_limit() {
            let what = format!("writes have paused for {pause:?}");
            world.fail::<()>(Err(Violation { promise: "partial partitions end", what }));
        }

        world.heal();
        world.expect("each site may be lost again", World::survives_loss_of_each_site)
    }
}

/// Plays one partition for each seed, in the order of `Partition::all`. Returns whether all promises were kept.
#[must_use]
pub fn command(seeds: Range<u64>, trace: bool) -> bool {
    let all = Partition::all();
    let mut broken = 0;
    for seed in seeds.clone() {
        let partition = &all[seed as usize % all.len()];
        if let Err(violation) = partition.play(seed, trace) {
            println!("cargo sim --partitions --seed {seed}   # {partition:?}: {violation}");
            broken += 1;
        }
    }
    println!("{} seeds, {broken} broken; {} seeds in a row play all partitions", seeds.count(), all.len());
    broken == 0
}

impl World {
    fn expect(&mut self, promise: &'static str, condition: impl Fn(&Self) -> bool) -> Result<(), Violation> {
        if !self.reaches_within(SETTLES_WITHIN, condition) {
            self.fail::<()>(Err(Violation { promise, what: format!("not within {SETTLES_WITHIN:?}") }));
        }
        self.violation.clone().map_or(Ok(()), Err)
    }

    fn pause_of_writes(&self) -> Duration {
        self.now.since(self.database.confirmed_at.min(self.volumes[0].flushed_at))
    }

    fn longest_pause_of_writes(&mut self, length: Duration) -> Duration {
        let mut longest = Duration::ZERO;
        let end = self.now + length;
        while self.now < end && self.violation.is_none() {
            self.run_until(self.now + OBSERVE_EVERY);
            longest = longest.max(self.pause_of_writes());
        }
        longest
    }

    /// Whether both workloads write, and their protection covers all sites.
    fn survives_loss_of_each_site(&self) -> bool {
        let Some(leader) = self.leading_agent() else { return false };
        let survey = Survey::new(&leader.ledger, [].into()).with_voters(leader.raft.voters().groups.clone());
        self.pause_of_writes() < Duration::from_secs(1)
            && leader.ledger.listed_workloads().all(|(_, workload)| {
                let losses = survey.zone_losses(workload, &survey.protection(workload));
                losses.len() == SITES.len() && losses.iter().all(|loss| loss.problem.is_none())
            })
    }

    fn lead_from(&mut self, site: &'static str) -> Result<(), Violation> {
        let leads =
            |world: &Self| world.leading_agent().is_some_and(|leader| site_of(leader.identity.node) == site);
        let next = hosts_in(site).next().expect("each site has a host");
        // The host loses the election if an entry is still on its way there.
        for _ in 0..TRANSFERS_MAX {
            let Some(leader) = self.leading_agent().filter(|_| !leads(self)) else { break };
            let take_over = agent::Msg::Raft(RaftMsg::TakeOver { term: leader.raft.term() });
            self.send(leader.identity.node, next, take_over);
            self.run_until(self.now + TRANSFER_WITHIN);
        }
        self.expect("the chosen site leads", leads)
    }
}

//! Compares what the cluster claims with what clients see: its health all the time, and its protection at the end of a run.
//!
//! The observation draws no random number and queues no event, so it doesn't change what a seed does.

use super::{
    check::{self, NOTICED_WITHIN, Violation},
    volume,
    world::World,
};
use cluster_core::{
    ids::NodeId,
    ledger::Body,
    protection::{State, Survey},
    recovery::relations::host_of,
};
use core::time::Duration;
use std::collections::BTreeSet;

const OBSERVE_EVERY: Duration = Duration::from_secs(1);
const FAILS_OVER_WITHIN: Duration = Duration::from_secs(30);
/// One of this many seeds ends with a start that hangs, and the others with a lost host.
const HANG_EVERY: u64 = 10;

impl World {
    pub(super) fn observe_health(&mut self) {
        if self.now.since(self.health_observed_at) >= OBSERVE_EVERY {
            self.health_observed_at = self.now;
            let unnoticed = self.unnoticed_outages();
            let checked = self.honest_health.observe(self.now, unnoticed);
            self.fail(checked);
        }
    }

    fn unnoticed_outages(&self) -> Vec<String> {
        let Some(leader) = self.leading_agent().filter(|_| self.looks_healthy()) else { return Vec::new() };
        let ledger = &leader.ledger;
        let wanted = ledger
            .listed_workloads()
            .filter(|(name, workload)| workload.desired() > 0 && !ledger.maintenance.covers(name));
        wanted.map(|(name, _)| name).filter(|name| !self.answers_clients(name)).cloned().collect()
    }

    fn looks_healthy(&self) -> bool {
        self.leading_agent().is_some_and(|leader| {
            check::looks_healthy(&leader.ledger, self.hosts[&leader.identity.node].clock.wall(self.now))
        })
    }

    fn answers_clients(&self, name: &str) -> bool {
        match name {
            crate::database::NAME => self.now.since(self.database.confirmed_at) < OBSERVE_EVERY,
            _ if let Some(which) = volume::position(name) => {
                self.now.since(self.volumes[which].flushed_at) < OBSERVE_EVERY
            }
            _ => {
                let mut guards = self.hosts.values().flat_map(|host| host.guards.values());
                guards.any(|guard| guard.key.0 == name && guard.running && !guard.is_frozen)
            }
        }
    }

    /// Adds one last fault to a cluster that has recovered.
    pub(super) fn test_claims(&mut self, seed: u64) {
        let name = match (self.options.volume, self.options.database) {
            (true, _) => volume::SERVICE,
            (false, true) => crate::database::NAME,
            (false, false) => "one",
        };
        if seed.is_multiple_of(HANG_EVERY) && name != crate::database::NAME {
            self.hang_in_restart(name);
        } else if let Some(host) = self.host_if_protected(name) {
            self.expect_failover(name, host);
        }
    }

    /// `observe_health` judges the result.
    fn hang_in_restart(&mut self, name: &'static str) {
        self.trace(|| format!("{name} is restarted, and its start hangs"));
        self.hangs_at_start = Some(name);
        self.order(Body::WorkloadRestarted { name: name.to_owned() });
        self.reaches_within(2 * NOTICED_WITHIN, |world| !world.looks_healthy());
    }

    fn host_if_protected(&self, name: &str) -> Option<NodeId> {
        let leader = self.leading_agent()?;
        let workload = leader.ledger.workloads.get(name)?;
        let survey =
            Survey::new(&leader.ledger, BTreeSet::new()).with_voters(leader.raft.voters().groups.clone());
        host_of(&leader.ledger, workload).filter(|_| survey.protection(workload).state == State::Protected)
    }

    /// The checkers of commits and flushes notice if the next host lacks any.
    fn expect_failover(&mut self, name: &str, host: NodeId) {
        self.stats.protected_losses += 1;
        let mut followers = self.options.services_with_volumes().get(1..).unwrap_or_default().to_vec();
        // A late order may have begun a maintenance after the faults, which suspends only that member's protection.
        followers
            .retain(|one| self.leading_agent().is_none_or(|leader| !leader.ledger.maintenance.covers(one)));
        self.switch_off(host);
        // The last answer of the lost host must not count.
        self.run_until(self.now + OBSERVE_EVERY);
        let all_answer = |world: &Self| followers.iter().chain([&name]).all(|one| world.answers_clients(one));
        if !self.reaches_within(FAILS_OVER_WITHIN, all_answer) {
            let what = format!("{name} or a follower gives no answer since n{} was switched off", host.0);
            self.fail::<()>(Err(Violation { promise: "a protected workload fails over", what }));
        }
    }

    pub(super) fn reaches_within(&mut self, limit: Duration, condition: impl Fn(&Self) -> bool) -> bool {
        (0..limit.as_secs()).any(|_| {
            self.run_until(self.now + Duration::from_secs(1));
            condition(self)
        })
    }
}

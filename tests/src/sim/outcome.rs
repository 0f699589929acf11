//! Runs one simulation from its seed to its outcome: the faults, the time to recover, and the verdict.

use super::{
    Break, Options,
    agent::Agent,
    chaos::Later,
    check::{self, Violation},
    volume,
    world::{Event, World},
};
use cluster_core::{
    ids::{Generation, LogId, NodeId},
    lease::LONG_LEASE,
    ledger::{Subject, volume_name},
    time::Instant,
};
use core::time::Duration;

/// From the end of a lease: a second to start an instance, and five for which it must run until its failure is closed.
const RECORD_CLOSED_WITHIN: Duration = Duration::from_secs(6);
/// When the first change of the profile is ordered. The workloads run by then.
const FIRST_PROFILE_CHANGE: Duration = Duration::from_secs(3);
/// The time for a change of the profile that the faults have held up.
const LAST_PROFILE_CHANGE_WITHIN: Duration = Duration::from_secs(25);

/// Counts what happened in a run, to show whether a set of seeds covers the critical cases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub events: u64,
    pub starts: u64,
    pub moves: u64,
    pub revocations: u64,
    pub elections: u64,
    /// Changes of the voters that were completed.
    pub voter_changes: u64,
    pub agent_crashes: u64,
    pub host_crashes: u64,
    /// Agents that restarted with another profile.
    pub profile_restarts: u64,
    /// Voters that restarted while a revocation was in some log and not yet safe.
    pub voters_restarted_in_revocation: u64,
    /// Instances that started on a host with the page of another epoch.
    pub starts_beside_old_pages: u64,
    /// Frozen instances that went on.
    pub thaws: u64,
    /// Long leases that were revoked.
    pub long_revocations: u64,
    /// Database servers that began to accept writes.
    pub promotions: u64,
    pub confirmed_records: u64,
    /// Data disks that vanished or returned.
    pub disk_swaps: u64,
    /// Of the volume.
    pub mounts: u64,
    pub flushes: u64,
    /// Hosts that were switched off under a protected workload.
    pub protected_losses: u64,
}

/// The outcome of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub seed: u64,
    pub violation: Option<Violation>,
    /// Equal for equal traces.
    pub hash: u64,
    pub stats: Stats,
}

/// Runs one simulation.
#[must_use]
pub fn run(seed: u64, options: &Options) -> Outcome {
    let mut world = World::new(seed, *options);
    if options.profiles {
        world.after(FIRST_PROFILE_CHANGE, Event::Later(Later::ChangeProfile));
        world.options.calm += LAST_PROFILE_CHANGE_WITHIN;
    }
    let end = Instant::ZERO + world.options.trouble + world.options.calm;
    world.run_until(end);
    if world.violation.is_none() && world.awaits_long_lease() {
        // A long lease that was revoked late must still run out.
        world.run_until(end + LONG_LEASE + options.calm);
    }
    if world.violation.is_none() && (options.database || options.volume) && world.verdict(&[]).is_err() {
        // A stop that an agent has held during the faults may have arrived after the last start.
        world.heal();
        world.run_until(world.now + options.calm);
    }
    if world.violation.is_none()
        && let Some(node) = world.host_with_hidden_commits()
    {
        // Waiting is right here. The fault ends when an operator mounts the right disk.
        world.reboot_with_other_disk(node);
        world.run_until(world.now + options.calm);
    }
    if world.violation.is_none() {
        world.violation = world.final_verdict().err();
    }
    if world.violation.is_none() && options.put_back == Break::Nothing {
        world.test_claims(seed);
    }
    world.stats.starts = world.at_most_once.starts;
    Outcome { seed, violation: world.violation, hash: world.hash, stats: world.stats }
}

impl World {
    fn awaits_long_lease(&self) -> bool {
        let ledgers = self.hosts.values().filter_map(|host| Some(&host.agent.as_ref()?.ledger));
        ledgers
            .flat_map(|ledger| &ledger.revocations)
            .any(|(epoch, r)| epoch.is_long() && r.safe_at.is_none())
    }

    pub(super) fn leading_agent(&self) -> Option<&Agent> {
        self.hosts.values().filter_map(|host| host.agent.as_ref()).find(|agent| agent.raft.leads())
    }

    /// Everything must run now. If a long lease has only just expired, the records of instances with such a lease are
    /// judged once the leader has observed them for long enough.
    fn final_verdict(&mut self) -> Result<(), Violation> {
        let closed_by = self.long_lease_expired_at.map(|at| at + RECORD_CLOSED_WITHIN);
        if let Some(closed_by) = closed_by.filter(|at| *at > self.now) {
            self.let_last_entry_spread();
            self.verdict(&self.instances_with_long_lease())?;
            self.run_until(closed_by.max(self.now));
        }
        self.let_last_entry_spread();
        self.violation.clone().map_or_else(|| self.verdict(&[]), Err)
    }

    /// A calm cluster still writes, such as the delay of a standby. The other nodes learn of a commit a moment later.
    fn let_last_entry_spread(&mut self) {
        const STEP: Duration = Duration::from_millis(100);
        const STEPS_MAX: u32 = 10;
        let began = self.now;
        for step in 1..=STEPS_MAX {
            let mut applied =
                self.hosts.values().filter_map(|host| Some(host.agent.as_ref()?.ledger.applied.index));
            let first = applied.next();
            if self.violation.is_some() || applied.all(|index| Some(index) == first) {
                return;
            }
            self.run_until(began + STEP * step);
        }
    }

    /// Includes those that have waited for such a lease. Their workload may have changed to the short one meanwhile.
    fn instances_with_long_lease(&self) -> Vec<Subject> {
        let mut instances = self.placed_after_long_lease.clone();
        for (name, workload) in self.leading_agent().into_iter().flat_map(|leader| &leader.ledger.workloads) {
            for (index, slot) in &workload.slots {
                if slot.placement.as_ref().is_some_and(|placed| placed.epoch.is_long()) {
                    instances.push(Subject::Workload(name.clone(), *index));
                }
            }
        }
        instances
    }

    /// Checks the final state, after some time without faults. The failure records of `observed` may be open.
    fn verdict(&self, observed: &[Subject]) -> Result<(), Violation> {
        let Some(leader) = self.leading_agent() else {
            return Err(Violation { promise: "it ends", what: "there is no leader".to_owned() });
        };
        let runs = |node: NodeId, name: &str, index: u32, generation: Generation| {
            let mut guards = self.hosts[&node].guards.values().filter(|g| g.running && !g.is_frozen);
            guards.any(|g| g.key == (name.to_owned(), index) && g.placement.generation == generation)
        };
        if self.options.database {
            check::database_recovers(
                &leader.ledger,
                crate::database::NAME,
                self.now.since(self.database.confirmed_at),
            )?;
        }
        for (name, volume) in self.options.services_with_volumes().iter().zip(&self.volumes) {
            check::database_recovers(&leader.ledger, &volume_name(name), self.now.since(volume.flushed_at))?;
        }
        if self.options.group {
            check::group_is_together(&leader.ledger, volume::SERVICE)?;
        }
        self.check_profile()?;
        check::it_ends(&leader.ledger, observed, runs)?;
        let running = self.hosts.values().flat_map(|host| host.guards.values()).count();
        check::nothing_is_left(&leader.ledger, running)?;
        check::has_wanted_voters(&leader.ledger, &leader.raft.voters().groups)?;
        for host in self.hosts.values() {
            let Some(agent) = &host.agent else { continue };
            let has =
                |at: LogId| at.index <= agent.ledger.applied.index && agent.raft.log.id_at(at.index) == at;
            self.acknowledged.at_the_end(host.id, has)?;
        }
        Ok(())
    }
}

//! Hosts: starts agents, boots hosts, and starts, steps and ends guards.
//!
//! Not here: the queue and the network (world.rs), and the rules of a guard (guard.rs).

use super::{
    Break,
    agent::{Agent, Input, ProcessIdentity},
    chaos::Later,
    check::Violation,
    clock::Clock,
    genesis,
    guard::{FREEZE_FOR, Guard},
    runner::GuardNews,
    volume,
    world::{Event, TICK, World, ran},
};
use cluster_core::{
    ids::{BootId, InstanceId, NodeId, SessionId},
    instance::{Cause, Outcome as Ending},
    ledger::service_of_volume,
};
use core::time::Duration;
use std::collections::BTreeSet;

/// The time between two reads of a guard's page, in milliseconds: from, to.
const GUARD_LOOKS_MS: (u64, u64) = (10, 60);
/// How late the kernel and the scheduler may be with a kill, in microseconds: less than the time between the timer and
/// the deadline.
const KILL_LATE_US: u64 = 95_000;

impl World {
    pub(super) fn start_agent(&mut self, id: NodeId, boots: u64) {
        let session = SessionId(self.rng.next());
        let everyone = genesis::nodes();
        let host = self.host(id);
        if !host.up || host.boots != boots || host.agent.is_some() {
            return;
        }
        host.life += 1;
        host.paused = false;
        host.inbox.clear();
        host.dials.clear();
        let (life, replay, boot) = (host.life, host.replay, host.boot);
        let live: BTreeSet<InstanceId> = host.guards.keys().copied().collect();
        let running = host.guards.iter().filter(|(_, g)| g.running).map(|(instance, _)| *instance);
        let running: Vec<InstanceId> = running.collect();
        let identity = ProcessIdentity { node: id, boot, session, everyone };
        let mut out = Vec::new();
        let agent = self.with_env(id, &mut out, |env| Agent::start(identity, &live, env));
        self.host(id).agent = Some(agent);
        self.trace(|| format!("n{} agent starts, reads its log for {} ms", id.0, replay.as_millis()));
        self.carry_out(id, out);
        self.after(replay, Event::Local { host: id, life, input: Input::Replayed });
        self.after(TICK, Event::Tick { host: id, life });
        // A new agent asks each guard for its state, since the earlier agent may have ended before it recorded the last
        // change.
        for instance in running {
            self.notify_agent(id, GuardNews::Started { instance });
        }
    }

    pub(super) fn boot(&mut self, id: NodeId) {
        let mut rng = self.rng.clone();
        let (now, boot) = (self.now, BootId(self.rng.next()));
        let host = self.host(id);
        host.up = true;
        host.boot = boot;
        host.disk.stored.is_of_this_boot = false;
        host.clock = Clock::new(&mut rng, now, Duration::from_secs(1));
        let boots = host.boots;
        self.trace(|| format!("n{} boots", id.0));
        let wait = self.rng.ms(50, 500);
        self.after(wait, Event::StartAgent { host: id, boots });
    }

    pub(super) fn resume(&mut self, id: NodeId) {
        let host = self.host(id);
        host.guards_stopped = false;
        if !core::mem::take(&mut host.paused) {
            return;
        }
        let inbox = core::mem::take(&mut host.inbox);
        self.trace(|| format!("n{} resumes", id.0));
        for input in inbox {
            self.give(id, input);
        }
    }

    pub(super) fn spawn_guard(&mut self, id: NodeId, instance: InstanceId) {
        let host = self.host(id);
        let Some(file) = host.disk.guards.get(&instance) else { return };
        let guard = Guard::new(file, host.boot);
        host.guards.insert(instance, guard);
        let takes = self.rng.ms(1, 30);
        self.after(takes, Event::GuardStart { host: id, instance });
    }

    pub(super) fn guard_start(&mut self, id: NodeId, instance: InstanceId) {
        self.read_page(id, instance);
        let host = self.hosts.get_mut(&id).expect("one of the five");
        let clocks = host.clock.read(self.now);
        let Some(guard) = host.guards.get_mut(&instance) else { return };
        if !guard.has_time(clocks) {
            self.guard_ends(id, instance, ran(Cause::Deadline));
            return;
        }
        if self.hangs_at_start == Some(guard.key.0.as_str()) {
            return;
        }
        if volume::position(&guard.key.0).is_some_and(|which| !self.volumes[which].admit(id, instance)) {
            return self.guard_ends(id, instance, Ending::StartFailed("the volume isn't mounted".into()));
        }
        guard.running = true;
        let (key, placement) = (guard.key.clone(), guard.placement);
        let beside = host.disk.pages.keys().any(|e| *e != placement.epoch);
        self.stats.starts_beside_old_pages += u64::from(beside);
        self.trace(|| format!("n{} starts {} {}, generation {}", id.0, key.0, key.1, placement.generation));
        self.executes(id, instance);
        if key.0 == crate::database::NAME {
            self.database.start_server(id, instance);
        } else if let Some(which) = service_of_volume(&key.0).and_then(volume::position) {
            self.volumes[which].start_server(id, instance);
        }
        self.notify_agent(id, GuardNews::Started { instance });
    }

    /// The workload begins to execute: it was started or thawed.
    fn executes(&mut self, id: NodeId, instance: InstanceId) {
        let Guard { key, placement, is_exclusive, .. } = self.host(id).guards[&instance].clone();
        let checked =
            self.at_most_once.started(self.now, (&key.0, is_exclusive), instance, id, placement.generation);
        self.fail(checked);
    }

    /// Freezes or thaws the workload if that is due. Returns whether the guard goes on to set its timer now.
    fn pause_if_due(&mut self, id: NodeId, instance: InstanceId) -> bool {
        let (now, put_back) = (self.now, self.options.put_back);
        let host = self.host(id);
        let clocks = host.clock.read(now);
        let Some(guard) = host.guards.get_mut(&instance) else { return false };
        if guard.must_freeze(clocks) {
            guard.is_frozen = true;
            guard.armed += 1;
            let (armed, name) = (guard.armed, guard.key.0.clone());
            self.after(FREEZE_FOR, Event::GuardKill { host: id, instance, armed });
            self.at_most_once.ended(&name, instance);
            self.trace(|| format!("n{} freezes {name}", id.0));
            return false;
        }
        if !guard.is_frozen || !guard.may_thaw(&host.disk, clocks, put_back) {
            return !guard.is_frozen;
        }
        guard.is_frozen = false;
        self.stats.thaws += 1;
        self.executes(id, instance);
        let is_stopped = self.rng.percent(20);
        if is_stopped {
            // The worst moment: the host's processes are stopped right after the thaw.
            self.after(Duration::from_micros(1), Event::Later(Later::Stop(id)));
        }
        !(is_stopped && put_back == Break::ThawBeforeTimer)
    }

    /// The keeper revokes the pages of former epochs, and a guard ends the pause that waits for one of them.
    fn end_useless_pause(&mut self, id: NodeId, instance: InstanceId) {
        let host = self.hosts.get_mut(&id).expect("one of the five");
        let Some(guard) = host.guards.get(&instance).filter(|guard| guard.is_frozen && !host.guards_stopped)
        else {
            return;
        };
        let (epoch, clocks) = (guard.placement.epoch, host.clock.read(self.now));
        if self.options.put_back != Break::KeepsFormerPages {
            let expired = host.disk.former_pages.take_expired(clocks, |page| page.deadline);
            host.disk.revoked_pages.extend(expired.iter().map(|page| page.epoch));
        }
        if host.disk.revoked_pages.contains(&epoch) {
            self.guard_ends(id, instance, ran(Cause::Deadline));
        } else if host.disk.kept_epoch > epoch
            && host.disk.pages.get(&epoch).is_some_and(|page| page.deadline.is_over(clocks))
        {
            let what = format!("{} on n{} waits for the lease {epoch}, which is replaced", guard.key.0, id.0);
            self.violation.get_or_insert(Violation { promise: "no useless pause", what });
        }
    }

    pub(super) fn read_page(&mut self, id: NodeId, instance: InstanceId) {
        self.end_useless_pause(id, instance);
        if !self.host(id).guards_stopped && self.pause_if_due(id, instance) {
            self.arm_timer(id, instance);
        }
        if self.host(id).guards.contains_key(&instance) {
            let again = self.rng.ms(GUARD_LOOKS_MS.0, GUARD_LOOKS_MS.1);
            self.after(again, Event::GuardLook { host: id, instance });
        }
    }

    /// Sets the guard's timer, if its page has a new deadline.
    pub(super) fn arm_timer(&mut self, id: NodeId, instance: InstanceId) {
        let (now, put_back) = (self.now, self.options.put_back);
        let host = self.host(id);
        let clocks = host.clock.read(now);
        let Some(guard) = host.guards.get_mut(&instance) else { return };
        if let Some(kill_at) = guard.look(&host.disk, clocks, put_back) {
            let armed = guard.armed;
            let left = host.clock.until_boot(now, kill_at);
            let late = self.rng.us(0, KILL_LATE_US);
            self.after(left + late, Event::GuardKill { host: id, instance, armed });
        }
    }

    /// Ends a guard together with its process tree.
    pub(super) fn guard_ends(&mut self, id: NodeId, instance: InstanceId, outcome: Ending) {
        let Some(guard) = self.host(id).guards.remove(&instance) else { return };
        self.database.remove_server(instance);
        self.leave_volumes(instance);
        if guard.running {
            self.at_most_once.ended(&guard.key.0, instance);
            self.trace(|| {
                format!(
                    "n{} ends {} generation {}: {outcome:?}",
                    id.0, guard.key.0, guard.placement.generation
                )
            });
        }
        self.notify_agent(id, GuardNews::Ended { instance, outcome });
    }

    fn notify_agent(&mut self, id: NodeId, news: GuardNews) {
        let life = self.host(id).life;
        let takes = self.rng.us(100, 5_000);
        self.after(takes, Event::Local { host: id, life, input: Input::Guard(news) });
    }
}

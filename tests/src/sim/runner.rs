//! Carries out the effects of the real `Host`, as `agent/src/instances` does.
//!
//! Not here: guards and the processes of workloads, which the world simulates (guard.rs).

use super::{
    Break,
    agent::{Agent, Env, Out, ProcessIdentity},
};
use cluster_core::{
    host::{
        Effect, Event, Exited, Findings, Found, Host, Installed, Key, Now, Observed, Process, RecordedEnd,
        Setup, StartFacts, Stored,
    },
    ids::{InstanceId, LeaseEpoch},
    instance::{Cause, Outcome, Placement},
    ledger::{Body, Report, ServerReport},
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A guard's state file.
#[derive(Clone, Debug)]
pub struct GuardFile {
    pub key: Key,
    pub placement: Placement,
    pub is_exclusive: bool,
}

/// What a guard or its server tells the agent.
#[derive(Clone, Debug)]
pub enum GuardNews {
    Started { instance: InstanceId },
    Ended { instance: InstanceId, outcome: Outcome },
    Server { instance: InstanceId, report: Box<ServerReport> },
}

#[derive(Debug)]
pub struct Runner {
    host: Host,
    /// The position of the last ledger that the host has got.
    seen: u64,
    reports: Vec<Body>,
}

impl Runner {
    /// Adopts the guards of earlier processes. A guard that isn't in `live` has exited together with its process tree.
    #[must_use]
    pub fn start(identity: &ProcessIdentity, live: &BTreeSet<InstanceId>, env: &mut Env<'_>) -> Self {
        let ends = if env.put_back == Break::ForgetsEndedGenerations {
            BTreeMap::new()
        } else {
            env.disk.ended.clone()
        };
        let host = Host::new(Setup {
            node: identity.node,
            seed: env.rng.next(),
            ends,
            stored: env.disk.stored.clone(),
        });
        let mut runner = Self { host, seen: 0, reports: Vec::new() };
        runner.step(
            Event::Observed(Observed::Findings(Findings { through: u64::MAX, ..Findings::default() })),
            env,
        );
        for (instance, GuardFile { key, placement, .. }) in env.disk.guards.clone() {
            let pauses_without = Some(placement.epoch).filter(|epoch| epoch.is_short());
            runner.step(
                Event::Found(
                    instance,
                    Found::InSlot { key, placement, pauses_without, may_run_elsewhere: false },
                ),
                env,
            );
            if !live.contains(&instance) {
                runner.news(GuardNews::Ended { instance, outcome: super::world::ran(Cause::GuardLost) }, env);
            }
        }
        runner
    }

    pub fn news(&mut self, news: GuardNews, env: &mut Env<'_>) {
        let event = match news {
            GuardNews::Started { instance } => {
                Event::Started(instance, Process { pid: 1, started_at: env.wall, is_confined: true })
            }
            GuardNews::Ended { instance, outcome } => {
                Event::Exited(instance, Box::new(Exited::with(outcome)))
            }
            GuardNews::Server { instance, report } => Event::Server(instance, report),
        };
        self.step(event, env);
    }

    pub fn step(&mut self, event: Event<'_>, env: &mut Env<'_>) {
        let mut answers = VecDeque::new();
        let mut next = Some(event);
        while let Some(event) = next {
            let mut effects = Vec::new();
            self.host.step(Now { raw: env.clocks.raw, wall: env.wall }, event, &mut effects);
            for effect in effects {
                answers.extend(self.carry_out(effect, env));
            }
            next = answers.pop_front();
        }
    }

    fn carry_out(&mut self, effect: Effect, env: &mut Env<'_>) -> Option<Event<'static>> {
        match effect {
            Effect::Reviewed => {
                env.disk.stored = Stored {
                    is_of_this_boot: true,
                    rules: self.host.rules(),
                    wanted: self.host.wanted().clone(),
                };
            }
            Effect::Examine { instance, .. } => {
                let volume = self
                    .host
                    .wanted_of(instance)
                    .and_then(|wanted| super::volume::position(&wanted.spec.name));
                let facts = StartFacts {
                    is_driver_examined: true,
                    is_volume_mounted: volume.is_some_and(|which| env.are_volumes_mounted[which]),
                    ..StartFacts::default()
                };
                return Some(Event::Examined(instance, facts));
            }
            Effect::Install { instance, .. } => {
                return Some(Event::Installed(instance, Ok(Installed::default())));
            }
            Effect::Launch(launch) => {
                let is_exclusive = self.host.wanted_of(launch.instance)?.spec.runs_once();
                env.disk.guards.insert(
                    launch.instance,
                    GuardFile { key: launch.key, placement: launch.placement, is_exclusive },
                );
                env.out.push(Out::StartGuard { instance: launch.instance });
            }
            Effect::Stop { instance, .. } | Effect::Kill(instance) => {
                env.out.push(Out::StopGuard { instance })
            }
            Effect::Forget(instance) => drop(env.disk.guards.remove(&instance)),
            Effect::Servers(orders) => env.out.push(Out::Servers(orders)),
            Effect::Report(body) => {
                record_end(&body, env);
                self.reports.push(*body);
            }
            // The simulated workloads have no checks, clients, files or addresses, and their state files stay readable.
            Effect::AwaitReadiness { .. }
            | Effect::Reload { .. }
            | Effect::SetStop { .. }
            | Effect::Identify(..)
            | Effect::Supervise
            | Effect::ResetChecks(_)
            | Effect::ResetClient(_)
            | Effect::Investigate(_)
            | Effect::Addresses(_)
            | Effect::Notice { .. } => {}
        }
        None
    }
}

fn record_end(body: &Body, env: &mut Env<'_>) {
    if let Body::InstanceReported { workload, index, generation, report, .. } = body
        && matches!(report, Report::Ended { .. } | Report::GaveUp { .. } | Report::Completed)
    {
        let end = env.disk.ended.entry((workload.clone(), *index)).or_default();
        *end = RecordedEnd { generation: *generation, is_completed: *report == Report::Completed }.max(*end);
    }
}

impl Agent {
    /// Gives the host the ledger, and the epochs under which instances may start. Sends its reports.
    pub(super) fn update_host(&mut self, held: BTreeSet<LeaseEpoch>, env: &mut Env<'_>) {
        let (runner, ledger) = (&mut self.runner, &self.ledger);
        let is_current = ledger.nodes[&self.identity.node].session == self.identity.session;
        runner.step(Event::Leases(held), env);
        if is_current || env.put_back == Break::ForgetsEndedGenerations {
            if core::mem::replace(&mut runner.seen, ledger.applied.index) != ledger.applied.index {
                runner.step(Event::Ledger(ledger), env);
            } else if runner.host.servers_are_due(env.clocks.raw) {
                runner.step(Event::ServersDue(ledger), env);
            }
        }
        runner.step(Event::Leaderless(self.raft.leader.is_none()), env);
        for body in core::mem::take(&mut runner.reports) {
            self.submit(body, env);
        }
    }
}

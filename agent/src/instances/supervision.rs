//! Watches the instances that run: their health checks, readiness, metrics, output and use of resources.

use super::guards::Guards;
use cluster_core::{
    host::{Host, Key, Supervised},
    ids::InstanceId,
    ledger::Kind,
};
use holdfast_common::clock;
use holdfast_guard::{
    cgroup::{Cgroup, EngineGroup},
    client_files::ClientFiles,
    state::{Phase, State},
};
use holdfast_observation::{Followed, KillCounter, investigator::Suspect};
use holdfast_workload::{
    exported::{Scrapes, Source},
    health_checks::{CheckSubject, HealthChecks, Process},
    readiness::Clients,
};
use std::{collections::BTreeMap, path::PathBuf};
use tokio::sync::{mpsc, watch};

/// The memory kills of an instance that is older when this agent finds it were reported by an earlier agent.
const NEW_FOR_MS: u64 = 5_000;

pub(super) struct Supervision {
    pub checks: HealthChecks,
    pub clients: Clients,
    pub scrapes: Scrapes,
    pub followed: watch::Sender<Vec<Followed>>,
    pub suspects: mpsc::Sender<Suspect>,
    pub kills: BTreeMap<InstanceId, KillCounter>,
}

impl Supervision {
    pub fn update(&mut self, host: &Host, guards: &Guards) {
        self.update_checks(host, guards);
        let source_of = |one: Supervised<'_>| {
            let url = one.wanted?.spec.metrics.as_ref()?.url.clone();
            Some((one.instance, Source { workload: one.key.0.clone(), url }))
        };
        self.scrapes.set(host.supervised().filter(|one| one.is_running).filter_map(source_of).collect());

        self.kills.retain(|instance, _| host.key_of(*instance).is_some());
        let followed: Vec<Followed> = host.supervised().filter_map(|one| self.follow(one, guards)).collect();
        self.followed.send_if_modified(|known| std::mem::replace(known, followed) != *known);

        self.clients.retain(|instance| host.key_of(instance).is_some());
        for Supervised { instance, wanted, .. } in host.supervised() {
            self.clients.set(
                instance,
                || ClientFiles::of(instance),
                wanted.map(|wanted| (&wanted.spec.recovery).into()),
            );
        }
        self.pass_maintenance(host);
    }

    pub fn pass_maintenance(&mut self, host: &Host) {
        host.supervised().for_each(|one| self.clients.set_maintenance(one.instance, one.is_in_maintenance));
    }

    fn update_checks(&mut self, host: &Host, guards: &Guards) {
        let checked = host.supervised().filter(|one| one.is_checked);
        let checked: Vec<_> = checked.filter_map(|one| Some((one, Process::of(one.wanted?)))).collect();
        let subjects = checked.iter().filter_map(|(one, process)| {
            let spec = &one.wanted?.spec;
            let subject = CheckSubject {
                started_at: one.process?.started_at,
                checks: spec.all_checks().cloned().collect(),
                process,
                target: guards.target(one.instance, spec),
            };
            Some((one.instance, subject))
        });
        self.checks.set(&subjects.collect());
    }

    fn follow(&mut self, one: Supervised<'_>, guards: &Guards) -> Option<Followed> {
        let pid = one.process?.pid;
        let state = guards.supervisor.started(one.instance);
        let directory = |path: &String| Some(EngineGroup::find(path)?.measured()?.path().to_owned());
        let new_counter = || state.as_deref().map(counter_of).unwrap_or_default();
        Some(Followed {
            instance: one.instance,
            workload: one.key.0.clone(),
            index: one.key.1,
            pid,
            outside: state.iter().flat_map(|state| &state.spec.outside).filter_map(directory).collect(),
            compared: one
                .wanted
                .is_some_and(|wanted| wanted.spec.kind == Kind::Replicas && wanted.spec.replicas >= 3),
            memory_kills: self.kills.entry(one.instance).or_insert_with(new_counter).clone(),
        })
    }

    /// The instances of which the kernel has killed processes, with the number.
    pub fn memory_kills(&self) -> Vec<(InstanceId, u32)> {
        let totals = self.kills.iter().map(|(instance, counter)| (*instance, counter.total()));
        totals.filter(|(_, total)| *total > 0).collect()
    }

    pub fn investigate(&self, (workload, index): Key) {
        let _full = self.suspects.try_send(Suspect { workload, index });
    }
}

fn counter_of(State { spec, confinement, phase, .. }: &State) -> KillCounter {
    let cgroups = if spec.outside.is_empty() {
        confinement
            .iter()
            .flat_map(|tree| tree.cgroup.iter().chain(&tree.limits))
            .map(PathBuf::from)
            .collect()
    } else {
        let both =
            spec.outside.iter().flat_map(|path| [Cgroup::below_root(path), Cgroup::of_memory_v1(path)]);
        both.flatten().map(|cgroup| cgroup.path().to_owned()).collect()
    };
    let is_young = matches!(phase, Phase::Running { started_at, .. } if clock::host_wall().since_ms(*started_at) < NEW_FOR_MS);
    // A unit that is taken over has an older cgroup.
    KillCounter::new(cgroups, is_young && !spec.origin.in_journal)
}

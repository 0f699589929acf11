//! What this node does for the instances that run on it: health checks, and snapshots of their data.

use super::{Instances, Wanted};
use cluster_core::{
    ids::InstanceId,
    instance::Event,
    ledger::{self, Body, READY_CHECK, Report},
    text::catalogue::{backups, records},
    time::{Instant, WallTime},
};
use holdfast_backup::Settings;
use holdfast_guard::{cgroup::EngineGroup, sys::OWN_PROGRAM};
use holdfast_observation::{Followed, investigator::Suspect};
use holdfast_workload::{
    backups::{Data, DataEvent, DataNews},
    drivers,
    exec_check::{Runner, Target},
    health_checks::{CheckSubject, Checked},
};
use std::time::Duration;

impl Instances {
    /// Reports a changed health check. An instance whose check fails is stopped, and its end counts as a failure.
    pub fn checked(&mut self, now: Instant, checked: Checked) {
        let Checked { instance, check, passing, mut output, starting, passed_at } = checked;
        if self.paused.contains_key(&instance) {
            return;
        }
        self.note_passed(instance, &check, passing);
        self.mask_secrets(instance, &mut output);
        let is_excused = !passing && !starting && self.is_excused(instance);
        if is_excused {
            self.excused.insert(instance);
        }
        let why = records::CHECK_FAILED.with(&[&check, &output]);
        let ago = |at: tokio::time::Instant| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let passed_ms_ago = passed_at.filter(|_| !passing).map(ago);
        // A mistake in a new check would otherwise stop all instances at once. If it goes on failing, the change is taken
        // back.
        let of_slot = self.of_instance.get(&instance).and_then(|key| self.wanted.get(key));
        let is_tried = of_slot.is_some_and(|wanted| wanted.tried.contains(&check));
        let restarts = check == READY_CHECK
            || of_slot
                .is_none_or(|wanted| wanted.spec.checks.iter().any(|known| known.probe.to_string() == check));
        let starting = starting || is_excused || is_tried && !passing;
        let report = Report::Checked { check, passing, output, starting, passed_ms_ago };
        let Some(key) = self.report_of(instance, report) else { return };
        if !passing && !starting && restarts {
            tracing::warn!(workload = key.0, index = key.1, %instance, why = why.as_str(), "the instance is unhealthy");
            let suspect = Suspect { workload: key.0.clone(), index: key.1 };
            let _full = self.suspects.try_send(suspect);
            self.serving.note_unhealthy(instance);
            self.step(now, key, Event::Unhealthy { instance, why });
            self.update_care();
        } else if passing && !self.serving.is_healthy(instance) {
            self.update_serving();
            self.order_addresses();
        }
    }

    /// Reports a new snapshot, or why there is none, and what an instance has started from.
    pub fn data_news(&mut self, DataNews { instance, event }: DataNews) {
        let report = match event {
            DataEvent::BackedUp(Ok(Some(newest)), order) => {
                Report::BackedUp { newest: Box::new(newest), order }
            }
            DataEvent::BackedUp(Ok(None), order) if !self.follows_data() => {
                Report::BackupFailed { reason: backups::DIRECTORY_EMPTY.text(), order }
            }
            DataEvent::BackedUp(Ok(None), _) => return self.report_no_data(instance),
            DataEvent::BackedUp(Err(reason), order) => {
                tracing::warn!(%instance, reason = reason.as_str(), "an instance has no new snapshot");
                Report::BackupFailed { reason, order }
            }
            DataEvent::StartedFrom(taken_at) => Report::StartedFrom { taken_at },
            DataEvent::Found(newest) if self.follows_data() => {
                Report::SnapshotFound { newest: Box::new(newest) }
            }
            DataEvent::Found(newest) => Report::BackedUp { newest: Box::new(newest), order: None },
            DataEvent::StartedEmpty => Report::StartedEmpty,
            DataEvent::Links(links) => Report::DataLinks { links },
        };
        self.report_of(instance, report);
    }

    /// Reports that the instance hasn't written anything yet, so that no snapshot is needed.
    fn report_no_data(&self, instance: InstanceId) {
        let Some((workload, index)) = self.of_instance.get(&instance).cloned() else { return };
        let generation =
            self.slots.get(&(workload.clone(), index)).and_then(|slot| slot.generation_of(instance));
        let Some(generation) = generation else { return };
        let node = self.identity.node;
        let body = Body::DataSaved { workload, index, node, generation, snapshot: None, error: None };
        let _full = self.reports.try_send(body);
    }

    /// Sends a report about an instance that is still placed here. Returns its slot.
    pub(super) fn report_of(&self, instance: InstanceId, report: ledger::Report) -> Option<super::Key> {
        let key = self.of_instance.get(&instance)?.clone();
        let generation = self.slots.get(&key)?.generation_of(instance)?;
        self.report(&key.0, key.1, generation, instance, report);
        Some(key)
    }

    /// Cares for the instances that run and aren't being stopped, as their workloads ask for it now.
    pub(super) fn update_care(&mut self) {
        let Self { of_instance, wanted, running, paused, unchecked, checks, supervisor, .. } = self;
        let checks_of = |(instance, started_at): (&InstanceId, &WallTime)| {
            let Wanted { spec, process, .. } = wanted.get(of_instance.get(instance)?)?;
            let runner = holdfast_workload::drivers::runtime(&spec.driver).runner();
            let target =
                supervisor.started(*instance).map(|state| Target { exe: OWN_PROGRAM.into(), state, runner });
            Some((
                *instance,
                CheckSubject {
                    started_at: *started_at,
                    checks: spec.all_checks().cloned().collect(),
                    process,
                    target,
                },
            ))
        };
        let active = running
            .iter()
            .filter(|(instance, _)| !paused.contains_key(instance) && !unchecked.contains(instance));
        checks.set(&active.filter_map(checks_of).collect());
        let data = self.running.keys().filter_map(|id| Some((*id, self.data_of(*id)?))).collect();
        self.backups.set(data);
        let source = |id: &InstanceId| {
            let spec = &self.wanted.get(self.of_instance.get(id)?)?.spec;
            let url = spec.metrics.as_ref()?.url.clone();
            Some(holdfast_workload::exported::Source { workload: spec.name.clone(), url })
        };
        let sources = self.running.keys().filter_map(|id| Some((*id, source(id)?))).collect();
        self.scrapes.set(sources);
        self.update_followed();
        self.update_readiness();
        self.update_serving();
        self.order_addresses();
    }

    /// Sets the instances whose output and use of resources are observed.
    fn update_followed(&mut self) {
        let followed = |(instance, (workload, index)): (&InstanceId, &super::Key)| {
            let pid = *self.pids.get(instance)?;
            let spec = self.wanted.get(&(workload.clone(), *index)).map(|wanted| &wanted.spec);
            let outside = self.outside.get(instance).into_iter().flatten();
            let directory = |path: &String| Some(EngineGroup::find(path)?.measured()?.path().to_owned());
            Some(Followed {
                instance: *instance,
                workload: workload.clone(),
                index: *index,
                pid,
                outside: outside.filter_map(directory).collect(),
                compared: spec.is_some_and(|spec| spec.kind == ledger::Kind::Replicas && spec.replicas >= 3),
                memory_kills: self
                    .memory_kills
                    .counter(*instance, self.supervisor.started(*instance).as_deref()),
            })
        };
        let all: Vec<Followed> = self.of_instance.iter().filter_map(followed).collect();
        self.followed.send_if_modified(|known| {
            let changed = *known != all;
            if changed {
                *known = all;
            }
            changed
        });
    }

    fn data_of(&self, instance: InstanceId) -> Option<(Data, Option<WallTime>)> {
        if let Some(of_database) = self.servers.snapshots.get(&instance) {
            return Some(of_database.clone());
        }
        let key = self.of_instance.get(&instance)?;
        let generation = self.slots.get(key)?.generation_of(instance)?;
        let Wanted { spec, restore, order, data, process, .. } = self.wanted.get(key)?;
        let mut settings = Settings { generation, ..data.clone()? };
        // Its hooks get the variables of the instance.
        settings.env.clone_from(&process.env);
        settings.env.extend(
            self.supervisor.started(instance).iter().flat_map(|state| state.spec.instance_variables()),
        );
        let data = Data {
            settings,
            variables: drivers::store_variables(spec),
            every: Duration::from_millis(spec.storage.snapshots()?.backup.every_ms),
            restored: restore.is_some(),
            reports_start: self.follows_data(),
        };
        Some((data, *order))
    }
}

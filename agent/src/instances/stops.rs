//! Stops instances, tells their guards about the last snapshot, and removes what is left of them.

use super::{Instances, Key, desired::instances_here};
use cluster_core::{ids::InstanceId, ledger::Ledger, time::Instant};
use holdfast_common::files;
use holdfast_guard::spec::StopMethod;
use holdfast_workload::drivers;
use std::time::Duration;

/// How long a stop waits for the file with the settings of its last snapshot.
const STOP_FILE_WITHIN: Duration = Duration::from_secs(2);

impl Instances {
    /// Tells the guards of processes how they are stopped by now. A change of that restarts no instance.
    pub(super) fn update_stop_settings(&self, ledger: &Ledger) {
        for (name, index, placement) in instances_here(ledger, self.identity.node) {
            // An instance that waits for its replacement keeps the settings that it has.
            let current = ledger.workloads.get(name).filter(|workload| !workload.is_outdated(placement));
            let Some(spec) = current
                .map(|workload| &workload.spec)
                .filter(|spec| spec.driver.capabilities().runs_host_command)
            else {
                continue;
            };
            let key = (name.to_owned(), index);
            let live = self.slots.get(&key).and_then(|slot| slot.live_placement());
            let Some(live) = live.filter(|live| live.generation == placement.generation) else { continue };
            // The signal of another version may be meant for another program.
            let method = (live.version == placement.version).then(|| StopMethod::of(&spec.recovery));
            let timeout = Duration::from_millis(spec.recovery.stop_timeout_ms);
            for (instance, _) in self.of_instance.iter().filter(|(_, of)| **of == key) {
                let _not_started = self.supervisor.set_stop(*instance, method, timeout);
            }
        }
    }

    pub(super) fn stop_instance(&mut self, now: Instant, key: &Key, instance: InstanceId) {
        if self.cancel_deferred(now, instance) {
            return;
        }
        self.running.remove(&instance);
        // The client process of an engine needs a little longer than the service.
        let wanted =
            self.wanted.get(key).filter(|wanted| wanted.spec.driver.capabilities().runs_host_command);
        let timeout = wanted.map(|wanted| Duration::from_millis(wanted.spec.recovery.stop_timeout_ms));
        let timeout = self.supervisor.stop_timeout(instance).or(timeout);
        let supervisor = self.supervisor.clone();
        let stop = move || {
            let stopped = match timeout {
                Some(timeout) => supervisor.stop(instance, timeout),
                None => supervisor.stop_with_default_timeout(instance),
            };
            if let Err(error) = stopped {
                tracing::error!(%instance, %error, "can't stop an instance");
            }
        };
        let Some(text) = self.last_snapshot_settings(key, instance) else { return stop() };
        let file = drivers::stop_file(self.supervisor.dir(), instance);
        tokio::spawn(async move {
            let write = tokio::task::spawn_blocking(move || files::replace(&file, &[&text]));
            // A disk that hangs must not keep the instance running.
            if !matches!(tokio::time::timeout(STOP_FILE_WITHIN, write).await, Ok(Ok(Ok(())))) {
                tracing::warn!(%instance, "the last snapshot has the settings of the instance's start");
            }
            stop();
        });
    }

    /// The content of `Settings::stop_file`, if the instance has data. It is empty if the successor goes on with the same
    /// directory.
    fn last_snapshot_settings(&self, key: &Key, instance: InstanceId) -> Option<Vec<u8>> {
        let wanted = self.wanted.get(key)?;
        let data = wanted.data.as_ref()?;
        // At earlier feature levels the path may have changed in place, and an earlier agent may have started it.
        let keeps_path =
            self.data_paths.get(&instance).map_or(self.follows_data(), |path| *path == data.path);
        if wanted.stays && keeps_path { Some(Vec::new()) } else { serde_json::to_vec(data).ok() }
    }

    pub(super) fn forget(&mut self, instance: InstanceId) {
        self.data_paths.remove(&instance);
        self.serving.forget(instance);
        self.may_pause.remove(&instance);
        self.memory_kills.forget(instance);
        self.of_instance.remove(&instance);
        self.outside.remove(&instance);
        self.unconfined.remove(&instance);
        let supervisor = self.supervisor.clone();
        let stop_file = drivers::stop_file(supervisor.dir(), instance);
        // Not awaited, but bounded: one small removal for each instance that ended.
        tokio::spawn(async move {
            let _none = tokio::fs::remove_file(stop_file).await;
            if let Err(error) = supervisor.forget(instance).await {
                tracing::debug!(%instance, %error, "can't remove the files of an ended instance");
            }
        });
    }
}

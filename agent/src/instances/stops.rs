//! Stops instances, tells their guards about the last snapshot, and removes what is left of them.

use super::{Instances, Key};
use cluster_core::{ids::InstanceId, ledger::Driver, time::Instant};
use holdfast_common::files;
use holdfast_workload::drivers;
use std::time::Duration;

/// How long a stop waits for the file with the settings of its last snapshot.
const STOP_FILE_WITHIN: Duration = Duration::from_secs(2);

impl Instances {
    pub(super) fn stop_instance(&mut self, now: Instant, key: &Key, instance: InstanceId) {
        if self.cancel_deferred(now, instance) {
            return;
        }
        self.running.remove(&instance);
        // The client process of an engine needs a little longer than the service.
        let wanted = self.wanted.get(key).filter(|wanted| wanted.spec.driver == Driver::Exec);
        let timeout = wanted.map(|wanted| wanted.spec.recovery.stop_timeout_ms);
        let supervisor = self.supervisor.clone();
        let stop = move || {
            let stopped = match timeout {
                Some(ms) => supervisor.stop(instance, Duration::from_millis(ms)),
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
        self.may_pause.remove(&instance);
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

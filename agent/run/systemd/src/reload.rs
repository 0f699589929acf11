//! Makes a running unit read its configuration again.

use crate::manager::{Manager, SystemdError, removed_job};
use cluster_core::text::catalogue::files;
use futures::StreamExt as _;

/// Sends the signal to the main process. Without one, does what `systemctl reload` does, and waits for the result.
pub async fn reload(unit: &str, signal: Option<i32>) -> Result<(), SystemdError> {
    let manager = Manager::connect(None).await?;
    let loaded = manager.find(unit).await?;
    // The new files may include a drop-in.
    if manager.unit_property(&loaded, "NeedDaemonReload").await? {
        manager.reload().await?;
    }
    if let Some(signal) = signal {
        return manager.signal_main_process(unit, signal).await;
    }
    if !manager.unit_property::<bool>(&loaded, "CanReload").await? {
        return Err(SystemdError::Unit(files::UNIT_CANNOT_RELOAD.with(&[&unit])));
    }
    let [_, mut ended_jobs] = manager.watch(&loaded).await?;
    let job = manager.reload_unit(unit).await?;
    while let Some(Ok(message)) = ended_jobs.next().await {
        match removed_job(&message).filter(|(ended, _)| *ended == job) {
            Some((_, result)) if result == "done" => return Ok(()),
            Some((_, result)) => {
                return Err(SystemdError::Unit(files::UNIT_NOT_RELOADED.with(&[&unit, &result])));
            }
            None => {}
        }
    }
    Err(SystemdError::Unreachable("the connection was closed during the reload".into()))
}

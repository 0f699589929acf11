//! Removes the container of an ended instance from its engine, and then the closed control group.
//!
//! As long as a start could still be queued in the engine, the group must stay: it is closed, so the start fails.

use super::blocking;
use crate::host_shutdown::systemd_is_stopping;
use cluster_core::ids::InstanceId;
use holdfast_guard::outside;
use std::time::Duration;

/// An engine that answers again after a stop carries out queued requests within this time.
const QUEUE_TIME: Duration = Duration::from_secs(60);
/// Pause before the next attempt while the engine doesn't answer.
const TRY_AGAIN: Duration = Duration::from_secs(10);

/// Returns once neither the container nor its group is left.
pub(super) async fn release(instance: InstanceId, groups: &[String]) {
    if !groups.iter().any(|group| group.starts_with("/holdfast")) {
        return;
    }
    let discarded = async {
        discard(instance).await;
        tokio::time::sleep(QUEUE_TIME).await;
        discard(instance).await;
    };
    tokio::select! {
        () = discarded => {}
        () = kill_late_starts(groups) => {}
    }
    loop {
        let paths = groups.to_vec();
        match blocking(move || outside::remove(&paths)).await {
            Ok(()) => return,
            Err(error) => tracing::warn!(%instance, %error, "can't remove the control group of a container"),
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}

/// Never returns.
async fn kill_late_starts(groups: &[String]) {
    loop {
        tokio::time::sleep(TRY_AGAIN).await;
        let paths = groups.to_vec();
        if let Err(error) = blocking(move || outside::kill_late_starts(&paths)).await {
            tracing::debug!(%error, "can't kill a late start of a container");
        }
    }
}

/// During a shutdown, this is left to the next boot. Some versions of Docker, such as that of Debian 12, never start
/// again if they are stopped while they remove a network.
async fn discard(instance: InstanceId) {
    loop {
        if !systemd_is_stopping().await {
            let Err(error) = holdfast_docker::discard(None, &instance.to_string()).await else { return };
            tracing::debug!(%instance, %error, "can't remove the container of an ended instance yet");
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}

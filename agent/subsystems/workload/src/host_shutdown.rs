//! Finds out whether the host is shutting down.

use holdfast_process::Kill;
use std::{path::Path, process::Command, time::Duration};
use tokio::time::timeout;

/// How long systemd may take to answer whether the host is stopping.
const SYSTEMD_ANSWERS_WITHIN: Duration = Duration::from_secs(3);

/// False if that isn't known.
pub async fn systemd_is_stopping() -> bool {
    if !Path::new("/run/systemd/system").exists() {
        return false;
    }
    let mut asked = Command::new("systemctl");
    asked.arg("is-system-running");
    match timeout(SYSTEMD_ANSWERS_WITHIN, holdfast_process::output(asked, Kill::Process)).await {
        Ok(Ok(answer)) => answer.stdout.trim_ascii() == b"stopping",
        Ok(Err(error)) => {
            tracing::warn!(%error, "can't run systemctl, so a shutdown of the host isn't detected");
            false
        }
        Err(_) => {
            tracing::warn!("systemd didn't answer whether the host is stopping");
            false
        }
    }
}

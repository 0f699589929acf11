//! Waits for the exit of a process that needn't be a child of this agent.

use holdfast_common::kernel::ProcessHandle;
use std::time::Duration;
use tokio::io::{Interest, unix::AsyncFd};

/// Returns once the process has exited: at once with a pidfd, and otherwise within `check_every`.
pub(super) async fn exit_of(process: &ProcessHandle, check_every: Duration) {
    // SAFETY: the borrowed descriptor stays open and unchanged for as long as it is registered.
    let register = |pidfd| unsafe { AsyncFd::register_with_interest(pidfd, Interest::READABLE) }.ok();
    if let Some(pidfd) = process.pidfd().and_then(register) {
        let _checked_below = pidfd.readable().await;
    }
    while !process.has_exited() {
        tokio::time::sleep(check_every).await;
    }
}

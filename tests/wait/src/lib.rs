//! Lets a test wait for a condition, and fails the test if the condition doesn't come true.

use std::time::{Duration, Instant};

/// Long enough for a busy machine. No test measures speed with it.
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Blocks until the condition holds. `what` describes the condition in the message of a failure.
#[track_caller]
pub fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert_in_time(what, began);
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Like [`until`], while other tasks of the runtime continue.
pub async fn until_async(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert_in_time(what, began);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[track_caller]
fn assert_in_time(what: &str, began: Instant) {
    assert!(began.elapsed() < TIMEOUT, "{what}: not within {TIMEOUT:?}");
}

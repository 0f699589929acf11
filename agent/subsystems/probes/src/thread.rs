//! Runs work that may hang in a thread of its own. A pool of threads would fill up with those that never return.

use cluster_core::any_error::{AnyError, Context as _, format_err};
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::oneshot;

/// Threads that may run at the same time, hanging ones included; more aren't started.
const THREADS_MAX: usize = 64;

static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// Counts a running thread.
struct Place;

impl Place {
    fn take() -> Option<Self> {
        let taken = RUNNING.fetch_add(1, Ordering::Relaxed);
        let place = Self;
        (taken < THREADS_MAX).then_some(place)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        RUNNING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns the result of `work`, or why it couldn't be run. If the caller gives up, the thread ends by itself.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, AnyError> {
    let place = Place::take().context("earlier probes still hang")?;
    let (done, result) = oneshot::channel();
    let thread = std::thread::Builder::new().name("holdfast-probe".to_owned());
    let started = thread.spawn(move || {
        let _place = place;
        let _gave_up = done.send(work());
    });
    started.context("no thread can be started")?;
    result.await.map_err(|_| format_err!("the probe panicked"))
}

//! Reads the host's log files in a thread of their own, so that a mount that hangs doesn't stop the measurements.

use crate::stream::Output;
use cluster_core::time::WallTime;
use std::{sync::mpsc, thread, time::Duration};

/// What takes longer to read is added to a later measurement.
const WAIT_MAX: Duration = Duration::from_millis(200);

/// The thread exits when this is dropped, or with the process if a file hangs.
pub struct FileThread {
    requests: mpsc::SyncSender<WallTime>,
    results: mpsc::Receiver<Output>,
}

impl FileThread {
    pub fn start(mut read: impl FnMut(WallTime, &mut Output) + Send + 'static) -> Self {
        let (requests, requested) = mpsc::sync_channel(1);
        let (finished, results) = mpsc::channel();
        let serve = move || {
            requested.into_iter().try_for_each(|at| {
                let mut output = Output::default();
                read(at, &mut output);
                finished.send(output).ok()
            })
        };
        if let Err(error) = thread::Builder::new().name("log-files".to_owned()).spawn(serve) {
            tracing::warn!(%error, "log files aren't read: no thread can be started");
        }
        Self { requests, results }
    }

    pub fn observe(&self, at: WallTime, output: &mut Output) {
        let mut results: Vec<Output> = self.results.try_iter().collect();
        if self.requests.try_send(at).is_ok() {
            results.extend(self.results.recv_timeout(WAIT_MAX));
        }
        for result in results {
            output.signs.extend(result.signs);
            output.logs.extend(result.logs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock_jumps;

    #[test]
    fn a_read_that_hangs_blocks_no_measurement_and_is_delivered_later() {
        let (release, released) = mpsc::channel::<()>();
        let thread = FileThread::start(move |at, output| {
            released.recv().unwrap_err();
            output.signs.push(clock_jumps::sign(at, 5_000));
        });
        let mut output = Output::default();
        for second in 1..=3 {
            thread.observe(WallTime(second * 1_000), &mut output);
        }
        assert!(output.signs.is_empty());
        drop(release);
        while output.signs.is_empty() {
            thread.observe(WallTime(9_000), &mut output);
        }
        assert_eq!(output.signs[0].at, WallTime(1_000));
    }
}

//! Measures disks and sensors in a thread of their own: a device that hangs blocks only that thread, and is noticed by
//! that.

use holdfast_metrics::{Devices, Readings, Roots};
use std::{
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// A disk that fills up is to be noticed within a few seconds.
const EVERY: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct State {
    /// The last measurement, until it is taken.
    readings: Option<Readings>,
    /// Since when a measurement lasts.
    begun: Option<Instant>,
    ended: bool,
}

/// The thread ends when this is dropped, or with the process if a device hangs.
pub struct DeviceThread(Arc<Mutex<State>>);

impl DeviceThread {
    pub fn start(roots: &Roots, directories: Vec<PathBuf>) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let (shared, mut devices) = (state.clone(), Devices::new(roots, directories));
        let measure = move || {
            let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
            loop {
                lock().begun = Some(Instant::now());
                let readings = devices.sample();
                {
                    let mut state = lock();
                    (state.readings, state.begun) = (Some(readings), None);
                    if state.ended {
                        return;
                    }
                }
                thread::sleep(EVERY);
            }
        };
        if let Err(error) = thread::Builder::new().name("devices".to_owned()).spawn(measure) {
            tracing::warn!(%error, "disks and sensors aren't measured: no thread can be started");
        }
        Self(state)
    }

    /// The newest measurement, if there is a new one, and how long the present one has lasted.
    pub fn take(&self) -> (Option<Readings>, Duration) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        (state.readings.take(), state.begun.map(|begun| begun.elapsed()).unwrap_or_default())
    }
}

impl Drop for DeviceThread {
    fn drop(&mut self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).ended = true;
    }
}

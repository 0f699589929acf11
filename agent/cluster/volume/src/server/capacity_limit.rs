//! Measures how far an image could grow, so that a restore that can't fit is refused before the service stops.

use super::job::Job;
use crate::{error::Context as _, host, image::DATA_OFFSET};
use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

const MEASURE_EVERY: Duration = Duration::from_secs(10);
/// Each change is an entry of the ledger, so one of less than this part isn't reported.
const PRECISION: u64 = 16;

#[derive(Default)]
pub struct CapacityLimit {
    measurement: Job<u64>,
    measured_at: Option<Instant>,
    bytes: u64,
}

impl CapacityLimit {
    /// Zero until it is known.
    pub fn of(&mut self, image: PathBuf) -> u64 {
        let measure = move || {
            let capacity = fs::metadata(&image).at("measure", &image)?.len().saturating_sub(DATA_OFFSET);
            Ok(capacity + host::spare_bytes(&image)?)
        };
        if self.measured_at.is_none_or(|at| at.elapsed() >= MEASURE_EVERY)
            && let Some(bytes) = self.measurement.poll(measure)
        {
            self.measured_at = Some(Instant::now());
            if bytes.abs_diff(self.bytes) > self.bytes / PRECISION {
                self.bytes = bytes;
            }
        }
        self.bytes
    }
}

//! Notices when the scratch file system runs short. An overlay copies a whole file before the first write, and removes a copy that
//! doesn't fit, so the space is free again when the service fails.

use holdfast_common::mounts::volume::free_bytes;
use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

const MEASURE_EVERY: Duration = Duration::from_millis(10);
const SHORT_BELOW_BYTES: u64 = 64 << 20;

pub struct Space(Arc<AtomicBool>);

impl Space {
    pub fn watch(scratch: &Path) -> Self {
        let (scratch, is_short) = (scratch.to_owned(), Arc::new(AtomicBool::new(false)));
        let space = Self(is_short.clone());
        thread::spawn(move || {
            while !free_bytes(&scratch).is_ok_and(|free| free < SHORT_BELOW_BYTES) {
                thread::sleep(MEASURE_EVERY);
            }
            is_short.store(true, Ordering::Relaxed);
        });
        space
    }

    pub fn has_run_short(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

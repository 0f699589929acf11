//! Compares several files with their copies at once, because the service is stopped meanwhile.

use crate::{
    Context as _, Entry, Error,
    contents::{Buffers, Files, threads_max},
};
use std::{
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
};

/// Each file takes three descriptors.
pub const BATCH_FILES: usize = 64;

pub struct Comparison {
    pub source: Entry,
    pub target: PathBuf,
    pub files: Files,
}

/// Only the calling thread uses `is_cancelled`.
pub fn make_all_equal(batch: &[Comparison], is_cancelled: &dyn Fn() -> bool) -> Result<(), Error> {
    let (next, has_failed) = (AtomicUsize::new(0), AtomicBool::new(false));
    let work = |is_cancelled: &dyn Fn() -> bool| {
        let mut buffers = Buffers::new();
        while !has_failed.load(Ordering::Relaxed)
            && let Some(Comparison { source, files, .. }) = batch.get(next.fetch_add(1, Ordering::Relaxed))
        {
            files
                .make_equal(source.metadata.len(), &mut buffers, is_cancelled)
                .inspect_err(|_| has_failed.store(true, Ordering::Relaxed))
                .at("copy", &source.shown)?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        // The other threads do the work of one that can't be started.
        let spawn = |_| thread::Builder::new().spawn_scoped(scope, || work(&|| false)).ok();
        let helpers: Vec<_> = (1..threads_max().min(batch.len())).filter_map(spawn).collect();
        work(is_cancelled)?;
        helpers
            .into_iter()
            .try_for_each(|helper| helper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

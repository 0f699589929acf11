//! The open files of the whole host, from `/proc/sys/fs/file-nr`.

use super::Source;
use crate::{Readings, Roots, kernel_file::KernelFile, text::percent};
use cluster_core::metrics::Metric;
use std::time::Instant;

pub struct Files(KernelFile);

impl Files {
    pub fn new(roots: &Roots) -> Self {
        Self(KernelFile::new(roots.proc.join("sys/fs/file-nr")))
    }
}

impl Source for Files {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        out.add(Metric::OpenFiles, self.0.read(now).and_then(parse));
    }
}

/// The numbers are those of allocated files, free ones among them, and the limit.
fn parse(text: &str) -> Option<f64> {
    let mut numbers = text.split_ascii_whitespace().map(str::parse::<u64>);
    let mut next = || numbers.next()?.ok();
    let (allocated, free, limit) = (next()?, next()?, next()?);
    percent(allocated.saturating_sub(free), limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_files_are_not_open() {
        assert_eq!(parse("60\t10\t200\n"), Some(25.0));
        assert_eq!(parse("60\t10\n"), None);
    }
}

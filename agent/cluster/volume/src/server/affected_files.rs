//! Adds the names of the affected files to the result of a comparison.

use super::job::Job;
use crate::{control::IoReport, filesystem::ext4, say};
use cluster_core::ledger::Verification;
use std::path::PathBuf;

#[derive(Default)]
pub struct AffectedFiles {
    lookup: Job<(u64, Vec<String>)>,
    /// With the order of their comparison.
    found: Option<(u64, Vec<String>)>,
}

impl AffectedFiles {
    /// The comparison counts as unfinished until its files are known. `device` has the file system.
    pub fn complete(&mut self, report: &IoReport, device: PathBuf) -> Option<Verification> {
        let mut verification = report.verification.clone()?;
        let order = verification.order;
        let Some(findings) = verification.findings.as_mut().filter(|_| !report.differing_samples.is_empty())
        else {
            return Some(verification);
        };
        if let Some((_, files)) = self.found.as_ref().filter(|(of, _)| *of == order) {
            findings.files.clone_from(files);
            return Some(verification);
        }
        let blocks = report.differing_samples.clone();
        self.found = self.lookup.poll(move || {
            let files = ext4::files_with_blocks(&device, &blocks).inspect_err(|error| say(error));
            Ok((order, files.unwrap_or_default()))
        });
        Some(Verification { order, percent: 90, ..Verification::default() })
    }
}

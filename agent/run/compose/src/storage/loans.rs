//! Lets a project use a directory of another workload only while that directory has the live files.

use super::{Adoption, Storage, check_below, read_record};
use crate::{
    Error,
    project::{Loan, Project, Source, overlap, place_of},
};
use holdfast_common::mounts::{self, volume::is_device};
use holdfast_mirror::{Context as _, marks};
use std::{fs, path::Path};

/// The bare mount point of a lender that was deleted isn't replicated.
pub(super) fn check_mounted(loan: &Loan) -> Result<(), Error> {
    let is_mounted =
        mounts::sources_at(&mounts::resolve(&loan.data)).last().is_some_and(|source| is_device(source));
    if is_mounted { Ok(()) } else { Err(missing(loan)) }
}

fn missing(loan: &Loan) -> Error {
    Error::LoanMissing { path: loan.root.display().to_string(), lender: loan.lender.clone() }
}

pub(super) fn provide(loan: &Loan) -> Result<(), Error> {
    // A lender that is no Compose project has no record, and lends only its whole directories.
    let record = read_record(&loan.data)?;
    if let Adoption::GivenBack { node, .. } = record.adoption {
        return Err(Error::LenderGivenBack { lender: loan.lender.clone(), node });
    }
    // The last pass of a copy, and the files of an image, would replace what a borrower has written before.
    let place = loan.root.strip_prefix(&loan.data).map(|place| place.to_string_lossy()).unwrap_or_default();
    let is_there = |path: &String| overlap(path, &place);
    let is_filled =
        place.is_empty() || (record.used.iter().any(is_there) && !record.copying.iter().any(is_there));
    // The lender may keep the source in another place now, and has only kept the former one.
    let original = loan.original();
    let mut of_original =
        record.last_use.mounts.iter().filter(|mount| original.is_some() && mount.source == original);
    if of_original.any(|mount| !is_there(&mount.path)) {
        return Err(Error::LoanMoved { source_name: loan.source.to_string(), lender: loan.lender.clone() });
    }
    if !is_filled || !loan.root.exists() {
        return Err(missing(loan));
    }
    check_below(&loan.root.canonicalize().at("read", &loan.root)?, &loan.path)?;
    if !loan.path.exists() {
        fs::create_dir_all(&loan.path).at("create", &loan.path)?;
    }
    Ok(())
}

impl Storage {
    pub(super) fn note_loans(&mut self, project: &Project) {
        let loan = |loan: &Loan| (loan.source.clone(), loan.lender.clone());
        self.record.borrowed = project.loans.values().map(loan).collect();
    }

    /// After both were deleted, a former borrower would begin with an empty directory of its own, or with an original that its
    /// lender hasn't brought up to date.
    pub(super) fn check_former_loans(&self, project: &Project) -> Result<(), Error> {
        let lacks_files = |source: &Source| {
            let is_outdated = matches!(source, Source::Path(path) if Path::new(path).ancestors().any(|above| marks::copied_to(above).is_some()));
            place_of(&project.sources, source).is_some_and(|place| {
                !self.was_used(&place)
                    && (is_outdated || !project.imports.keys().any(|path| overlap(path, &place)))
            })
        };
        match self.record.borrowed.iter().find(|(source, _)| lacks_files(source)) {
            Some((source, lender)) => {
                Err(Error::FormerLoan { source_name: source.to_string(), lender: lender.clone() })
            }
            None => Ok(()),
        }
    }
}

//! Lets a project use a directory of another workload only while that directory has the live files.

use super::{Adoption, read_record};
use crate::{
    Error,
    project::{Loan, overlap},
};
use holdfast_mirror::Context as _;
use std::fs;

pub(super) fn provide(loan: &Loan) -> Result<(), Error> {
    let lender = loan.lender.clone();
    // A lender that is no Compose project has no record, and lends only its whole directories.
    let record = read_record(&loan.data)?;
    if let Adoption::GivenBack { node, .. } = record.adoption {
        return Err(Error::LenderGivenBack { lender, node });
    }
    // The last pass of a copy, and the files of an image, would replace what a borrower has written before.
    let place = loan.root.strip_prefix(&loan.data).map(|place| place.to_string_lossy()).unwrap_or_default();
    let is_there = |path: &String| overlap(path, &place);
    let is_filled =
        place.is_empty() || (record.used.iter().any(is_there) && !record.copying.iter().any(is_there));
    if !is_filled || !loan.root.exists() {
        return Err(Error::LoanMissing { path: loan.root.display().to_string(), lender });
    }
    if !loan.path.exists() {
        fs::create_dir_all(&loan.path).at("create", &loan.path)?;
    }
    Ok(())
}

//! Keeps a restored snapshot from being replaced by the host's files.
//!
//! A snapshot brings its own record, in which later imports and choices are still to be carried out. So the root of the data,
//! which a restore into a volume leaves in place, has a mark of those that are done.

use super::{Adoption, Storage};
use crate::{
    Error, checksum,
    project::{Import, Project},
};
use holdfast_mirror::marks;
use serde_json::json;

impl Storage {
    pub(super) fn save_as_carried_out(&mut self, project: &Project) -> Result<(), Error> {
        let orders = checksum_of_orders(project);
        self.record.carried_out = Some(orders.clone());
        self.save()?;
        marks::set_carried_out(&self.root, &orders);
        Ok(())
    }

    /// Updates a record that is older than the mark.
    pub(super) fn notice_restore(&mut self, project: &Project) {
        let orders = Some(checksum_of_orders(project));
        let is_given_back =
            matches!(&self.record.adoption, Adoption::GivenBack { id, .. } if *id == project.id);
        if self.record.carried_out == orders || marks::carried_out(&self.root) != orders || is_given_back {
            return;
        }
        self.record.carried_out = orders;
        self.record.replaced.extend(project.imports.values().flat_map(Import::ids));
        self.record.replaced.extend(project.decision.iter().map(|decision| decision.id.clone()));
        self.record.adoption = Adoption::Done { id: project.id.clone() };
        self.record.returned.clear();
        self.record.last_use.is_restored = !self.record.last_use.is_unknown();
    }
}

fn checksum_of_orders(project: &Project) -> String {
    checksum(json!([project.id, project.imports, project.decision]).to_string().as_bytes())
}

//! Prepares a restored directory for the server of a database.

use super::owners::change_owner;
use crate::{DataError, DatabaseFiles, directory::walk::walk};
use holdfast_common::user::User;
use std::{fs, io, path::Path};

impl DatabaseFiles {
    pub(crate) fn prepare(&self, restored: &Path) -> Result<(), DataError> {
        for file in self.excluded.iter().map(|name| restored.join(name)) {
            if let Err(error) = fs::remove_file(&file)
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(DataError::io("remove", file)(error));
            }
        }
        let unknown = || DataError::Settings(format!("there is no user {:?} on this host", self.owner));
        let owner = User::find(&self.owner).ok_or_else(unknown)?;
        walk(restored)
            .try_for_each(|entry| change_owner(&entry?, owner.uid, owner.gid))
            .map_err(DataError::io("change the owner of", restored))
    }
}

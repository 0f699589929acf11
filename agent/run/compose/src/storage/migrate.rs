//! Handles the record of a project's data as release 0.3 has written it, until the project's next start completes it.

use super::Storage;
use crate::{
    Error,
    project::{HOST, Project, is_within},
};

impl Storage {
    /// Release 0.3 has recorded only which paths of hosts the project had. One that is replicated now must be copied in.
    pub(super) fn check_paths_without_last_use(&self, project: &Project) -> Result<(), Error> {
        let lacks_files = |path: &str| {
            !self.was_used(path) && !project.imports.keys().any(|imported| is_within(path, imported))
        };
        for path in project.data_paths().into_iter().filter(|path| is_within(path, HOST) && lacks_files(path))
        {
            let source = &path[HOST.len()..];
            if self.record.host_paths.iter().any(|former| is_within(former, source)) {
                return Err(Error::HostPathNotCopied(source.to_owned()));
            }
        }
        Ok(())
    }
}

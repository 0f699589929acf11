//! Creates the directory of a database in its repository. The server can't, because it doesn't run as root.

use cluster_core::{database::duty::Orders, ledger::ServerSpec};
use holdfast_common::{mounts, user::User};
use holdfast_database::{postgresql::archive_directory, protocol::DOWNLOAD_OWNER};
use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt as _, chown},
    path::{Path, PathBuf},
};

/// The directory to create. One that has had backups isn't created again, because its disk may only be unmounted.
pub fn missing_directory(workload: &str, orders: &Orders) -> Option<PathBuf> {
    let ServerSpec::Postgresql(spec) = &orders.spec else { return None };
    let starts_over = orders.archive.backup.is_some_and(|order| order.starts_over);
    archive_directory(&spec.archive.as_ref()?.to, workload)
        .filter(|_| !orders.archive.had_backups || starts_over)
}

/// Blocks on the repository. The server reports what follows from a failure.
pub fn create(dir: &Path) {
    let create = || {
        let user = User::find(DOWNLOAD_OWNER).ok_or(io::ErrorKind::NotFound)?;
        fs::DirBuilder::new().mode(0o750).create(dir)?;
        // A file server may not let root give it away. The database's user then has to create it.
        chown(dir, Some(user.uid), Some(user.gid)).or_else(|_| fs::remove_dir(dir))
    };
    if mounts::missing(&mounts::resolve(dir)).is_none()
        && let Err(error) = create()
        && error.kind() != io::ErrorKind::AlreadyExists
    {
        tracing::debug!(dir = %dir.display(), %error, "can't create the directory of an archive");
    }
}

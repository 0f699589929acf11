//! What the server of a database can't do for its archive, because it doesn't run as root: read the password and the
//! agent's credentials, and create its directory in the repository.

use cluster_core::{database::duty::Orders, ledger::Secret};
use holdfast_common::{mounts, private::secret_directory, user::User};
use holdfast_database::{
    postgresql::{ARCHIVE_VARIABLES, archive_directory},
    protocol::{DOWNLOAD_OWNER, RepositoryAccess},
};
use holdfast_guard::guard::read_secret;
use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt as _, chown},
    path::{Path, PathBuf},
};

/// Blocks on the disk.
pub fn read(to: &str, password: Option<&Secret>) -> RepositoryAccess {
    let needed = ARCHIVE_VARIABLES.into_iter().filter(|_| !to.starts_with('/'));
    RepositoryAccess {
        password: password
            .map(|secret| read_secret(&secret_directory::resolved(secret)).map_err(String::from)),
        variables: needed.filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?))).collect(),
    }
}

/// The directory to create. One that has had backups isn't created again, because its disk may only be unmounted.
pub fn missing_directory(workload: &str, orders: &Orders) -> Option<PathBuf> {
    let starts_over = orders.archive.backup.is_some_and(|order| order.starts_over);
    archive_directory(&orders.spec.archive.as_ref()?.to, workload)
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

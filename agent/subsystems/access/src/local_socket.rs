//! The Unix socket for the users of this host. Its directory belongs to root, so nobody else can take its place.

use std::{io, os::unix::fs::PermissionsExt as _, path::Path};
use tokio::net::UnixListener;

pub use holdfast_common::local_socket::path;

/// Listens for all users. Fails if another agent has the socket, as where the agents of a test share a file system.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
        // Whatever the umask is, or was when it was made.
        if let Err(error) = std::fs::set_permissions(directory, std::fs::Permissions::from_mode(0o755)) {
            tracing::debug!(%error, "the permissions of the socket's directory stay as they are");
        }
    }
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    // Left over from an agent that was killed.
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    // The gate decides what each user may do.
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o666))?;
    Ok(listener)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};
    use tokio::net::UnixStream;

    #[tokio::test]
    async fn a_socket_that_is_left_over_is_replaced_and_one_in_use_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run/7400.sock");
        std::fs::create_dir(dir.path().join("run")).unwrap();
        std::fs::set_permissions(dir.path().join("run"), std::fs::Permissions::from_mode(0o700)).unwrap();
        let first = listen(&path).unwrap();
        assert_eq!(listen(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(first);
        let begun = Instant::now();
        let _second = loop {
            match listen(&path) {
                // A process that another test starts holds a copy of the socket until its program runs.
                Err(error)
                    if error.kind() == io::ErrorKind::AddrInUse
                        && begun.elapsed() < Duration::from_secs(10) =>
                {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                second => break second.unwrap(),
            }
        };
        UnixStream::connect(&path).await.unwrap();
        let mode = std::fs::metadata(dir.path().join("run")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755, "other users must reach the socket");
    }
}

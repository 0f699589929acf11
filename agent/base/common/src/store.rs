//! Which texts name a place for backups.

/// Stores that restic knows, beside directories and those with the S3 protocol. The rest of the text is as in its manual.
pub const OF_RESTIC: [&str; 8] = ["s3:", "sftp:", "rest:", "b2:", "azure:", "gs:", "swift:", "rclone:"];

/// Whether the text is an absolute path or begins like the address of a store.
#[must_use]
pub fn is_store(to: &str) -> bool {
    let schemes = OF_RESTIC.iter().chain(&["http://", "https://"]);
    to.starts_with('/') || schemes.into_iter().any(|scheme| to.starts_with(scheme) && to.len() > scheme.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_addresses_of_stores_are_told_from_others() {
        for to in ["/mnt/backup", "s3://bucket/a", "https://minio/b", "sftp:me@host:/srv", "rclone:far:x"] {
            assert!(is_store(to), "{to}");
        }
        for to in ["", "backup", "ftp://host/x", "s3:", "S4://b"] {
            assert!(!is_store(to), "{to}");
        }
    }
}

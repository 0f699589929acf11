//! Where the snapshots of a workload are, in restic's notation.

use super::{locks::POLL, process::kill};
use crate::DataError;
use cluster_core::text::{
    Text, ToText,
    catalogue::{backups, general},
};
use holdfast_common::mounts;
use holdfast_common::store::OF_RESTIC;
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

const AMAZON: &str = "https://s3.amazonaws.com";
/// Variables of Amazon's own tools for the address of another store.
const ENDPOINT_VARIABLES: [&str; 2] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];

/// Displayed without user names and passwords.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Repository {
    /// A directory below `root`, which must exist.
    Directory { root: PathBuf, path: PathBuf },
    /// Anything else, in restic's notation.
    Store(String),
}

impl Repository {
    /// The repository of a workload below `to`.
    pub fn find(to: &str, workload: &str) -> Result<Self, DataError> {
        let endpoint = || {
            let named = ENDPOINT_VARIABLES.into_iter().find_map(|name| env::var(name).ok());
            named.filter(|url| !url.is_empty()).unwrap_or_else(|| AMAZON.to_owned())
        };
        Self::parse(to, workload, endpoint)
    }

    fn parse(to: &str, workload: &str, endpoint: impl FnOnce() -> String) -> Result<Self, DataError> {
        if to.starts_with('/') {
            let root = PathBuf::from(to);
            return Ok(Self::Directory { path: root.join(workload), root });
        }
        let base = to.trim_end_matches('/');
        let store = if let Some(rest) = to.strip_prefix("s3://") {
            let rest = rest.trim_end_matches('/');
            let (first, below) = rest.split_once('/').unwrap_or((rest, ""));
            if first.contains(':') && !below.is_empty() {
                format!("s3:https://{rest}")
            } else if first.is_empty() || first.contains(':') {
                return Err(DataError::Settings(format!("{to:?} names no bucket")));
            } else {
                format!("s3:{}/{rest}", endpoint().trim_end_matches('/'))
            }
        } else if base.starts_with("http://") || base.starts_with("https://") {
            format!("s3:{base}")
        } else if OF_RESTIC.iter().any(|scheme| base.starts_with(scheme)) {
            base.to_owned()
        } else {
            let what = format!("{to:?} is neither an absolute path nor a store such as s3://BUCKET/PREFIX");
            return Err(DataError::Settings(what));
        };
        Ok(Self::Store(format!("{store}/{workload}")))
    }

    /// As restic expects it.
    pub fn location(&self) -> String {
        match self {
            Self::Directory { path, .. } => path.to_string_lossy().into_owned(),
            Self::Store(store) => store.clone(),
        }
    }

    /// Finds a directory that isn't there, isn't mounted, or doesn't answer. It would look like one without snapshots.
    pub fn check_mounted(&self, limit: Duration) -> Result<(), DataError> {
        let Self::Directory { root, path } = self else { return Ok(()) };
        let unreachable = |cause| DataError::Unreachable { repository: self.to_text(), cause };
        if !answers(root, limit) {
            let cause = backups::DISK_SILENT.with(&[&root.display(), &limit]);
            return Err(unreachable(cause));
        }
        fs::read_dir(root).map_err(|error| unreachable(general::DETAIL.with(&[&root.display(), &error])))?;
        match mounts::missing(path) {
            Some(point) => Err(unreachable(backups::FSTAB_NOT_MOUNTED.with(&[&point.display()]))),
            None => Ok(()),
        }
    }
}

/// Whether a directory can be opened in time, or can't be opened at all. A process that waits for a network file system
/// may not end, even if it is killed. So a child tries it first. This also makes an automounter mount it.
fn answers(dir: &Path, limit: Duration) -> bool {
    let mut list = Command::new("ls");
    list.arg("-d").arg(dir.join(".")).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let Ok(mut child) = list.spawn() else { return true };
    let until = Instant::now() + limit;
    while matches!(child.try_wait(), Ok(None)) {
        if Instant::now() >= until {
            kill(child);
            return false;
        }
        thread::sleep(POLL);
    }
    true
}

impl ToText for Repository {
    fn to_text(&self) -> Text {
        backups::REPOSITORY.with(&[&without_credentials(&self.location())])
    }
}

/// Removes `USER:PASSWORD@` from each URL in the text.
#[must_use]
pub fn without_credentials(text: &str) -> String {
    let mut parts = text.split("://");
    let mut clean = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let authority = part.find(|c: char| c == '/' || c == '"' || c.is_whitespace()).unwrap_or(part.len());
        let host = part[..authority].rfind('@').map_or(0, |at| at + 1);
        clean.push_str("://");
        clean.push_str(&part[host..]);
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(to: &str) -> String {
        Repository::parse(to, "web", || AMAZON.to_owned()).unwrap().location()
    }

    #[test]
    fn stores_are_written_in_restics_notation() {
        assert_eq!(location("/mnt/backup/"), "/mnt/backup/web");
        assert_eq!(location("/mnt/a:b c"), "/mnt/a:b c/web");
        assert_eq!(location("s3://bucket/prefix/"), "s3:https://s3.amazonaws.com/bucket/prefix/web");
        assert_eq!(location("s3://bucket"), "s3:https://s3.amazonaws.com/bucket/web");
        assert_eq!(location("s3://minio:9000/bucket/prefix"), "s3:https://minio:9000/bucket/prefix/web");
        assert_eq!(location("http://minio:9000/bucket"), "s3:http://minio:9000/bucket/web");
        assert_eq!(location("sftp:backup@host:/srv"), "sftp:backup@host:/srv/web");
        let other = Repository::parse("s3://b/p", "web", || "http://127.0.0.1:9000/".to_owned()).unwrap();
        assert_eq!(other.location(), "s3:http://127.0.0.1:9000/b/p/web");
        for wrong in ["backup", "-r", "", "s3://", "s3://host:9000", "ftp://host/x"] {
            assert!(Repository::parse(wrong, "web", String::new).is_err(), "{wrong}");
        }
    }

    #[test]
    fn messages_have_no_credentials() {
        let text = "Get \"https://me:pa@ss@host/x@y\": no; rest:http://u:p@h";
        assert_eq!(without_credentials(text), "Get \"https://host/x@y\": no; rest:http://h");
    }
}

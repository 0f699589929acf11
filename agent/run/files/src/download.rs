//! Downloads files by URL, and keeps them by their SHA-256.

use crate::{Store, digest};
use cluster_core::text::Text;
use holdfast_notify::network::http::root_cause;
use reqwest::{Client, StatusCode};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Seek as _},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::{io::AsyncWriteExt as _, task::spawn_blocking};

const DOWNLOADS: &str = "downloads";
const DOWNLOAD_BYTES: u64 = 4 << 30;
/// A download leaves this much free, because the ledger is on the same disk.
const FREE_BYTES_MIN: u64 = 256 << 20;
const CONNECT_WITHIN: Duration = Duration::from_secs(10);
const SILENT_FOR: Duration = Duration::from_secs(60);

/// No message has the URL, which may contain a password.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    #[error("{0}")]
    Network(Text),
    #[error("the server answers {0}")]
    Status(StatusCode),
    #[error("its SHA-256 is {0}, not the one in the workload's file")]
    Checksum(String),
    #[error("it is larger than {} GiB", DOWNLOAD_BYTES >> 30)]
    TooLarge,
    #[error("it would leave less than {} MiB free in data_dir", FREE_BYTES_MIN >> 20)]
    NoSpace,
    #[error(transparent)]
    Disk(#[from] io::Error),
}

impl From<reqwest::Error> for DownloadError {
    fn from(error: reqwest::Error) -> Self {
        Self::Network(root_cause(&error.without_url()))
    }
}

impl DownloadError {
    /// Whether another attempt in a moment may succeed.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Network(_)) || matches!(self, Self::Status(status) if status.is_server_error())
    }
}

impl Store {
    /// Returns once the file is complete, verified and durable.
    pub async fn download(self: &Arc<Self>, url: &str, sha256: &str) -> Result<(), DownloadError> {
        let (store, name) = (self.clone(), format!("{sha256}.part"));
        let prepare = move || -> Result<_, DownloadError> {
            let part = store.prepare(DOWNLOADS, &name)?;
            let disk = rustix::fs::statvfs(&store.directory).map_err(io::Error::from)?;
            Ok((client()?, part, disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(FREE_BYTES_MIN)))
        };
        let (client, part, room) = spawn_blocking(prepare).await.map_err(io::Error::other)??;
        let result = match receive(&client, url, &part, room).await {
            Ok(found) if found == sha256 => {
                return Ok(tokio::fs::rename(part, self.path_in(DOWNLOADS, sha256)).await?);
            }
            Ok(found) => Err(DownloadError::Checksum(found)),
            Err(error) => Err(error),
        };
        let _maybe_absent = tokio::fs::remove_file(part).await;
        result
    }

    /// Deletes all downloads but these, and returns those of them that are complete. Blocks on the disk.
    #[must_use]
    pub fn retain_downloads(&self, needed: &BTreeSet<String>) -> BTreeSet<String> {
        let mut complete = BTreeSet::new();
        for entry in fs::read_dir(self.directory.join(DOWNLOADS)).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if needed.contains(&name) {
                complete.insert(name);
            } else if !needed.contains(name.trim_end_matches(".part")) {
                let _tried_again = fs::remove_file(entry.path());
            }
        }
        complete
    }

    /// A copy that was damaged on the disk is deleted, so that it is downloaded again.
    pub(crate) fn open_download(&self, sha256: &str) -> io::Result<File> {
        let path = self.path_in(DOWNLOADS, sha256);
        let mut file = File::open(&path)?;
        if digest::of_reader(&file)? != sha256 {
            fs::remove_file(path)?;
            return Err(io::Error::other("its download was damaged, and is repeated"));
        }
        file.rewind()?;
        Ok(file)
    }
}

/// Follows redirects, and uses the proxy of the agent's environment.
fn client() -> reqwest::Result<Client> {
    let _installed_already = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let builder =
        || Client::builder().user_agent("holdfast").connect_timeout(CONNECT_WITHIN).read_timeout(SILENT_FOR);
    // A host without any certificates can still use plain HTTP.
    builder().build().or_else(|_| builder().tls_certs_only([]).build())
}

/// Returns the SHA-256 of what it has written.
async fn receive(client: &Client, url: &str, path: &Path, room: u64) -> Result<String, DownloadError> {
    let check = |bytes: u64| match bytes {
        _ if bytes > DOWNLOAD_BYTES => Err(DownloadError::TooLarge),
        _ if bytes > room => Err(DownloadError::NoSpace),
        _ => Ok(()),
    };
    let mut answer = client.get(url).send().await?;
    if !answer.status().is_success() {
        return Err(DownloadError::Status(answer.status()));
    }
    check(answer.content_length().unwrap_or_default())?;
    let mut file = tokio::fs::File::create(path).await?;
    let mut hash = Sha256::new();
    let mut received = 0;
    while let Some(chunk) = answer.chunk().await? {
        received += chunk.len() as u64;
        check(received)?;
        hash.update(&chunk);
        file.write_all(&chunk).await?;
    }
    file.flush().await?;
    file.sync_all().await?;
    Ok(digest::finish(hash))
}

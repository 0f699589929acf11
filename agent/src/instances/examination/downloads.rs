//! Downloads the large files of workloads before this host needs them, a few at a time.

use cluster_core::{
    ledger::{FileSource, WorkloadSpec},
    text::{Text, catalogue::files},
};
use holdfast_files::{DownloadError, Store};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep},
};

const AT_ONCE: usize = 2;
/// The pauses after temporary errors, before a download counts as failed.
const QUICK_RETRIES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];
/// The pause after a failure. It doubles each time.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(600);

struct Failure {
    error: DownloadError,
    at: Instant,
    pause: Duration,
}

/// All maps are by checksum.
pub struct Downloads {
    store: Arc<Store>,
    turns: Arc<Semaphore>,
    tasks: JoinSet<(String, Result<(), DownloadError>)>,
    running: BTreeMap<String, AbortHandle>,
    failures: BTreeMap<String, Failure>,
}

impl Downloads {
    pub fn new(store: Arc<Store>) -> Self {
        Self {
            store,
            turns: Arc::new(Semaphore::new(AT_ONCE)),
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            failures: BTreeMap::new(),
        }
    }

    /// Cancels and deletes all other downloads. Returns those that are complete.
    pub async fn retain(&mut self, needed: BTreeSet<String>) -> BTreeSet<String> {
        self.running.extract_if(.., |sum, _| !needed.contains(sum)).for_each(|(_, task)| task.abort());
        self.failures.retain(|sum, _| needed.contains(sum));
        let store = self.store.clone();
        tokio::task::spawn_blocking(move || store.retain_downloads(&needed)).await.unwrap_or_default()
    }

    /// A new version may have another URL for the same file.
    pub fn forget_failures(&mut self, spec: &WorkloadSpec) {
        for sum in spec.files.values().filter_map(|file| file.sha256()) {
            if self.failures.remove(sum).is_some() {
                self.running.remove(sum).inspect(AbortHandle::abort);
            }
        }
    }

    /// Starts the downloads that are due. Returns why one has failed.
    pub fn start_missing(&mut self, spec: &WorkloadSpec, complete: &BTreeSet<String>) -> Option<Text> {
        let mut failed = None;
        for (path, file) in &spec.files {
            let FileSource::Download { url, sha256 } = &file.source else { continue };
            if complete.contains(sha256) {
                continue;
            }
            let failure = self.failures.get(sha256);
            failed = failed
                .or(failure.map(|failure| files::NOT_DOWNLOADED.with(&[path, &failure.error.to_string()])));
            if !self.running.contains_key(sha256)
                && failure.is_none_or(|failure| failure.at.elapsed() >= failure.pause)
            {
                let task = download(self.store.clone(), self.turns.clone(), url.clone(), sha256.clone());
                self.running.insert(sha256.clone(), self.tasks.spawn(task));
            }
        }
        failed
    }

    /// Waits for the end of a download, and returns its checksum. `None` if none is under way.
    pub async fn next_finished(&mut self) -> Option<String> {
        loop {
            let Ok((sum, result)) = self.tasks.join_next().await? else { continue };
            self.running.remove(&sum);
            let pause =
                self.failures.remove(&sum).map_or(PAUSE_MIN, |earlier| (earlier.pause * 2).min(PAUSE_MAX));
            if let Err(error) = result {
                self.failures.insert(sum.clone(), Failure { error, at: Instant::now(), pause });
            }
            return Some(sum);
        }
    }
}

async fn download(
    store: Arc<Store>,
    turns: Arc<Semaphore>,
    url: String,
    sha256: String,
) -> (String, Result<(), DownloadError>) {
    let _turn = turns.acquire().await;
    let mut result = store.download(&url, &sha256).await;
    for pause in QUICK_RETRIES {
        if result.as_ref().is_err_and(DownloadError::is_temporary) {
            sleep(pause).await;
            result = store.download(&url, &sha256).await;
        }
    }
    (sha256, result)
}

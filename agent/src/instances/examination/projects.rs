//! Pulls or copies the images of Compose projects before this host needs them, and finds out why its engine couldn't start one.

use super::images::{copy_missing, why_unusable};
use cluster_core::{
    ledger::{ComposeSpec, PinnedImage, WorkloadSpec},
    text::Text,
};
use holdfast_docker::{
    inventory::await_removal,
    project::{HostState, examine_host},
};
use holdfast_guard::sys::OWN_PROGRAM;
use holdfast_node::LocalNode;
use holdfast_workload::preparations::download;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::{Instant, sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

/// Unused images can be pruned. The engine sends an event for that, so this interval is only a fallback.
const EXAMINE_EVERY: Duration = Duration::from_secs(120);
/// The shortest pause. It also applies while something is missing, which a person may be providing.
const RETRY_EVERY: Duration = Duration::from_secs(5);
/// The pause after a failed pull. It doubles each time.
const PULL_PAUSE_MIN: Duration = Duration::from_secs(10);
const PULL_PAUSE_MAX: Duration = Duration::from_secs(600);
/// The same if other hosts provide images. They limit no requests, and one that has an image may return at any time.
const COPY_PAUSE_MAX: Duration = Duration::from_secs(40);
const PULLS_AT_ONCE: usize = 2;

struct Watched {
    project: ComposeSpec,
    problem: watch::Receiver<Option<Text>>,
    _task: AbortOnDropHandle<()>,
}

pub struct Projects {
    local: LocalNode,
    watched: BTreeMap<String, Watched>,
    pulls: Arc<Semaphore>,
    changed: Arc<Notify>,
}

impl Projects {
    pub fn new(local: LocalNode) -> Self {
        Self {
            local,
            watched: BTreeMap::new(),
            pulls: Arc::new(Semaphore::new(PULLS_AT_ONCE)),
            changed: Arc::default(),
        }
    }

    /// Watches the workload if it is a project that this host may have to start. Returns why it couldn't.
    pub fn watch(&mut self, spec: &WorkloadSpec, may_start_here: bool) -> Option<Text> {
        let Some(project) = spec.compose().filter(|_| may_start_here) else {
            self.watched.remove(&spec.name);
            return None;
        };
        if self.watched.get(&spec.name).is_none_or(|watched| watched.project != *project) {
            let (found, problem) = watch::channel(None);
            let task = tokio::spawn(keep_ready(
                self.local.clone(),
                spec.name.clone(),
                project.clone(),
                self.pulls.clone(),
                found,
                self.changed.clone(),
            ));
            let watched = Watched { project: project.clone(), problem, _task: AbortOnDropHandle::new(task) };
            self.watched.insert(spec.name.clone(), watched);
        }
        self.watched[&spec.name].problem.borrow().clone()
    }

    pub fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.watched.retain(|name, _| exists(name));
    }

    /// Waits until the problem of a project has changed, and returns all projects.
    pub async fn next_change(&self) -> Vec<String> {
        self.changed.notified().await;
        self.watched.keys().cloned().collect()
    }
}

/// An engine that doesn't answer changes nothing: it may just be restarting.
async fn keep_ready(
    local: LocalNode,
    workload: String,
    project: ComposeSpec,
    pulls: Arc<Semaphore>,
    found: watch::Sender<Option<Text>>,
    changed: Arc<Notify>,
) {
    let local_images: Vec<PinnedImage> = project.local_images().cloned().collect();
    let (mut pull_at, mut pull_pause) = (Instant::now(), PULL_PAUSE_MIN);
    loop {
        let examined_at = SystemTime::now();
        let state = examine_host(&project).await;
        let problem = match &state {
            Ok(HostState::Ready) => why_unusable(&local, &local_images).await,
            Ok(HostState::Unfit(why)) => Some(why.clone()),
            Ok(HostState::LacksImages) if Instant::now() >= pull_at => {
                let _turn = pulls.acquire().await;
                let copied = copy(&local, &workload, &local_images).await;
                let pause_max = if copied.is_ok() { PULL_PAUSE_MAX } else { COPY_PAUSE_MAX };
                let pulled =
                    pull(project.images.values().filter(|image| !image.is_local()).cloned().collect()).await;
                let error = copied.and(pulled).err();
                pull_at = Instant::now() + pull_pause;
                pull_pause = if error.is_some() { (pull_pause * 2).min(pause_max) } else { PULL_PAUSE_MIN };
                error
            }
            Ok(HostState::LacksImages) | Err(_) => found.borrow().clone(),
        };
        if found.send_replace(problem.clone()) != problem {
            changed.notify_one();
        }
        sleep(RETRY_EVERY).await;
        if matches!(state, Ok(HostState::Ready)) {
            // The pause after an earlier failure must not hide the next removal.
            pull_at = Instant::now();
            pull_pause = PULL_PAUSE_MIN;
            let _removed_or_due = timeout(EXAMINE_EVERY, await_removal(examined_at)).await;
        }
    }
}

/// The containerd image store gives each image a digest, so a registry may have such an image after all.
async fn copy(local: &LocalNode, workload: &str, images: &[PinnedImage]) -> Result<(), Text> {
    for image in images.iter().filter(|image| image.digest.is_some()) {
        let _other_hosts_have_it = pull(vec![image.clone()]).await;
    }
    copy_missing(local, workload, images).await
}

async fn pull(project_images: Vec<PinnedImage>) -> Result<(), Text> {
    if project_images.is_empty() {
        return Ok(());
    }
    let settings = holdfast_docker::Settings { project_images, ..Default::default() };
    download(OWN_PROGRAM.as_ref(), &settings).await
}

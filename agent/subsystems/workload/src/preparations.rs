//! Gets this node ready for instances that are about to move here, while they still run elsewhere: downloads the image,
//! and checks that the snapshots can be read and that the user who will own the data exists.

use crate::{
    abilities::Abilities,
    backups, child,
    data::{self, Here},
    drivers,
};
use cluster_core::{
    database::volume::Volume,
    ids::Generation,
    ledger::{Body, Ledger, Mark, Readiness, WorkloadSpec},
    text::{Text, ToText},
    time::WallTime,
};
use holdfast_backup::Settings;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

const DOWNLOAD_AGAIN: std::time::Duration = std::time::Duration::from_secs(300);

/// Workload, index and version, and the time of the order. The same may be ordered again.
type Key = (String, u32, u64, WallTime);

pub struct Preparations {
    exe: PathBuf,
    reports: mpsc::Sender<Body>,
    running: BTreeMap<Key, AbortOnDropHandle<()>>,
    /// By the name of the image.
    standby_images: BTreeMap<String, AbortOnDropHandle<()>>,
}

impl Preparations {
    #[must_use]
    pub const fn new(exe: PathBuf, reports: mpsc::Sender<Body>) -> Self {
        Self { exe, reports, running: BTreeMap::new(), standby_images: BTreeMap::new() }
    }

    /// A service must not wait for its image when it fails over to this node's copy of its volume.
    fn download_for_standbys(&mut self, ledger: &Ledger, here: Here<'_>, abilities: &Abilities) {
        let volumes = Volume::all(ledger).filter(|volume| volume.copies.workload.has_copy_on(here.node));
        let wanted: Vec<_> = volumes
            .filter_map(|volume| drivers::image_settings(&volume.service()?.spec, abilities).ok()?)
            // Those of projects come with the examination of the host.
            .filter(|settings| settings.project_images.is_empty())
            .collect();
        self.standby_images.retain(|image, _| wanted.iter().any(|settings| settings.image == *image));
        for settings in wanted {
            let (exe, image) = (self.exe.clone(), settings.image.clone());
            let work = async move {
                while let Err(error) = download(&exe, &settings).await {
                    tracing::warn!(image = settings.image, %error, "can't download an image for a failover");
                    tokio::time::sleep(DOWNLOAD_AGAIN).await;
                }
            };
            self.standby_images.entry(image).or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(work)));
        }
    }

    /// Begins what the ledger orders this node to prepare, and ends what it no longer orders.
    pub fn update(&mut self, ledger: &Ledger, here: Here<'_>, abilities: &Abilities) {
        self.download_for_standbys(ledger, here, abilities);
        let mut wanted = BTreeMap::new();
        for (name, workload) in ledger.workloads.marked(Mark::Unsettled) {
            for (index, slot) in &workload.slots {
                let order = slot.preparation.as_ref();
                if let Some(order) = order.filter(|o| o.node == here.node && o.state == Readiness::Waits) {
                    wanted.insert((name.to_owned(), *index, order.version, order.since), workload);
                }
            }
        }
        self.running.retain(|key, _| wanted.contains_key(key));
        for (key, workload) in wanted {
            if self.running.contains_key(&key) {
                continue;
            }
            let spec = &workload.spec;
            let settings = data::settings(ledger, workload, spec, key.1, Generation(0), here);
            let work = prepare(self.exe.clone(), spec.clone(), settings, abilities.clone());
            let (reports, node, (workload, index, version, _)) =
                (self.reports.clone(), here.node, key.clone());
            let task = tokio::spawn(async move {
                let error = work.await.err();
                // If the agent is stopping, the next one does it again.
                let _stopping = reports.send(Body::Prepared { workload, index, version, node, error }).await;
            });
            self.running.insert(key, AbortOnDropHandle::new(task));
        }
    }
}

async fn prepare(
    exe: PathBuf,
    spec: WorkloadSpec,
    settings: Option<Settings>,
    abilities: Abilities,
) -> Result<(), Text> {
    if let Some(settings) = drivers::image_settings(&spec, &abilities)? {
        download(&exe, &settings).await?;
    }
    let Some(settings) = settings else { return Ok(()) };
    if spec.driver.capabilities().runs_host_command {
        check_user(settings.clone()).await?;
    }
    let found = backups::list(&exe, &settings).await?;
    match settings.missing_snapshot(found.iter().map(|found| found.taken_at)) {
        Some(newest) => Err(backups::lacks(&settings, newest).into()),
        None => Ok(()),
    }
}

async fn check_user(settings: Settings) -> Result<(), Text> {
    // A directory service may be slow.
    let found = tokio::task::spawn_blocking(move || settings.find_user()).await;
    found.map_err(|error| error.to_string())?.map(drop).map_err(|error| error.to_text())
}

/// Pulls the missing images in a child process.
pub async fn download(exe: &Path, settings: &holdfast_docker::Settings) -> Result<(), Text> {
    let text = serde_json::to_string(settings).map_err(|error| error.to_string())?;
    let mut prepare = Command::new(exe);
    prepare.arg("docker-prepare").env(holdfast_docker::VARIABLE, text);
    child::output(prepare).await.map(drop)
}

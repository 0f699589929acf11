//! The images of Compose projects that no registry has. This host keeps those of all versions that it has, and gets those
//! of the present version from other agents.

use cluster_core::{
    ids::NodeId,
    ledger::{Ledger, PinnedImage},
    text::{
        Text, ToText as _,
        catalogue::{compose, general},
    },
};
use futures::TryStreamExt as _;
use holdfast_docker::{Error, kept::KeptImages};
use holdfast_node::LocalNode;
use holdfast_peer::images::{WantedImage, fetch};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, OnceLock},
    time::{Duration, SystemTime},
};
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

/// The engine sends an event for each change, so this interval is only a fallback.
const EXAMINE_EVERY: Duration = Duration::from_secs(120);
const EXAMINE_PAUSE: Duration = Duration::from_secs(1);
const ENGINE_RETRY: Duration = Duration::from_secs(5);
/// The pauses before a copy counts as failed. Another host may not know the new version yet.
const QUICK_RETRIES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];
/// The most hosts that are asked in one attempt, apart from the image's origin.
const SOURCES_MAX: usize = 4;

/// Whether the engine has an image, by its id. Images that it wasn't asked about yet are missing.
type Presence = BTreeMap<String, bool>;

pub struct LocalImages {
    cluster_name: String,
    presence: watch::Sender<Presence>,
    changes: watch::Receiver<Presence>,
    /// The wanted images, and the task that keeps them. Nothing is released before the ledger is known.
    keeping: Option<(BTreeSet<PinnedImage>, AbortOnDropHandle<()>)>,
}

impl LocalImages {
    pub fn new(cluster_name: String) -> Self {
        let (presence, changes) = watch::channel(Presence::new());
        Self { cluster_name, presence, changes, keeping: None }
    }

    /// Releases all other images. Returns the ids of those that this host has. What it has `reported` stays valid until
    /// the engine answers.
    pub fn retain(&mut self, wanted: BTreeSet<PinnedImage>, reported: &BTreeSet<String>) -> Vec<String> {
        let presence = self.presence.borrow().clone();
        let is_here = |id: &String| presence.get(id).copied().unwrap_or_else(|| reported.contains(id));
        let here = wanted.iter().filter_map(|image| image.id.clone()).filter(is_here).collect();
        if self.keeping.as_ref().is_none_or(|(known, _)| *known != wanted) {
            let images = wanted.iter().cloned().collect();
            let task = tokio::spawn(keep(self.cluster_name.clone(), images, self.presence.clone()));
            self.keeping = Some((wanted, AbortOnDropHandle::new(task)));
        }
        here
    }

    /// Waits until the engine has got or lost an image.
    pub async fn changed(&mut self) -> Option<()> {
        self.changes.changed().await.ok()
    }
}

async fn keep(cluster_name: String, images: Vec<PinnedImage>, found: watch::Sender<Presence>) {
    while let Err(error) = follow_engine(&cluster_name, &images, &found).await {
        tracing::debug!(%error, "can't keep or release the images of projects");
        sleep(if images.is_empty() { EXAMINE_EVERY } else { ENGINE_RETRY }).await;
    }
}

/// Returns once there is nothing to keep or release.
async fn follow_engine(
    cluster_name: &str,
    images: &[PinnedImage],
    found: &watch::Sender<Presence>,
) -> Result<(), Error> {
    let Some(engine) = KeptImages::open(cluster_name).await? else {
        return if images.is_empty() { Ok(()) } else { Err(Error::NoDocker) };
    };
    loop {
        let examined_at = SystemTime::now();
        let mut presence = Presence::new();
        for image in images {
            // A host that can't protect the image can still start it.
            if let Err(error) = engine.keep(image).await {
                tracing::debug!(image = image.name, %error, "can't protect an image from pruning");
            }
            presence.insert(image.id.clone().unwrap_or_default(), engine.has(image).await?);
        }
        found.send_if_modified(|known| core::mem::replace(known, presence) != *known);
        if engine.release_others(images).await? && images.is_empty() {
            return Ok(());
        }
        sleep(EXAMINE_PAUSE).await;
        let _changed_or_due = timeout(EXAMINE_EVERY, engine.await_change(examined_at)).await;
    }
}

/// Gets those of these images that the engine lacks.
pub async fn copy_missing(local: &LocalNode, workload: &str, images: &[PinnedImage]) -> Result<(), Text> {
    let engine = KeptImages::open(&local.identity.cluster_name).await.map_err(|error| error.to_text())?;
    let engine = engine.ok_or_else(|| compose::NEEDS_DOCKER.text())?;
    for image in images {
        let mut pauses = QUICK_RETRIES.into_iter();
        while !engine.has(image).await.map_err(|error| error.to_text())? {
            let Err(why) = copy(local, &engine, workload, image).await else { break };
            sleep(pauses.next().ok_or(why)?).await;
        }
    }
    Ok(())
}

/// Why this host can't run one of these images. `None` also if the engine doesn't answer.
pub async fn why_unusable(local: &LocalNode, images: &[PinnedImage]) -> Option<Text> {
    images.first()?;
    let engine = KeptImages::open(&local.identity.cluster_name).await.ok()??;
    for image in images {
        if let Some(why) = engine.why_unusable(image).await.ok()? {
            return Some(why);
        }
    }
    None
}

async fn copy(
    local: &LocalNode,
    engine: &KeptImages,
    workload: &str,
    image: &PinnedImage,
) -> Result<(), Text> {
    let mut failure = None;
    for (source, name) in local.read(|ledger| sources(ledger, image, local.identity.node)) {
        let Err(why) = copy_from(local, engine, source, workload, image).await else {
            tracing::info!(workload, image = image.name, from = name, "an image was copied to this host");
            return Ok(());
        };
        failure.get_or_insert_with(|| {
            compose::IMAGE_COPY_FAILED.with(&[&image.name, &general::DETAIL.with(&[&name, &why])])
        });
    }
    Err(failure.unwrap_or_else(|| {
        compose::IMAGE_NOWHERE.with(&[&image.name, &image.origin.as_deref().unwrap_or_default()])
    }))
}

/// The hosts that report to have the image, and its origin, which may be a host that examines nothing.
fn sources(ledger: &Ledger, image: &PinnedImage, me: NodeId) -> Vec<(NodeId, String)> {
    let others = || ledger.nodes.iter().filter(|(id, node)| **id != me && node.is_there());
    let holders = others().filter(|(_, node)| node.has_image(image)).take(SOURCES_MAX);
    let origin = others()
        .find(|(_, node)| image.origin.as_ref() == Some(&node.profile.name) && !node.has_image(image));
    holders.chain(origin).map(|(id, node)| (*id, node.profile.name.clone())).collect()
}

async fn copy_from(
    local: &LocalNode,
    engine: &KeptImages,
    source: NodeId,
    workload: &str,
    image: &PinnedImage,
) -> Result<(), Text> {
    let live = local.live.borrow().clone();
    let (address, cluster) =
        live.address_of(source, &local.ledger).zip(live.cluster).ok_or("its address isn't known")?;
    // A connection of its own, so that neither heartbeats nor the requests of clients wait behind the archive.
    let peers = local.client_peers.on(Handle::current());
    let channel = peers.channel(&address).map_err(|error| error.to_string())?;
    let wanted = WantedImage { workload: workload.to_owned(), id: image.id.clone().unwrap_or_default() };
    let archive = fetch(channel, cluster, local.identity.node, source, wanted)
        .await
        .map_err(|error| error.to_string())?;
    // The engine would only say that its input has ended.
    let interruption = Arc::new(OnceLock::new());
    let noted = interruption.clone();
    let archive = archive.map_err(move |error| io::Error::other(noted.get_or_init(|| error).clone()));
    let loaded = engine.load(image, archive).await;
    loaded
        .map_err(|error| interruption.get().map_or_else(|| error.to_text(), |cause| cause.to_string().into()))
}

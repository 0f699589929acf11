//! Sends a container image to a host that needs it for a project.

use cluster_core::{
    ledger::{Ledger, PinnedImage},
    text::{ToText as _, catalogue::compose},
};
use futures::StreamExt as _;
use holdfast_docker::kept::KeptImages;
use holdfast_peer::{
    images::{Archive, WantedImage},
    refused::Refused,
};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// For each, the engine needs room for a temporary copy of the image.
const SENT_AT_ONCE: usize = 2;

pub struct Images(Arc<Semaphore>);

/// An agent hands out no other image of its engine.
pub fn recorded(ledger: &Ledger, wanted: &WantedImage) -> Option<PinnedImage> {
    let mut images = ledger.workloads.get(&wanted.workload)?.local_images();
    images.find(|image| image.id.as_ref() == Some(&wanted.id)).cloned()
}

impl Images {
    pub fn new() -> Self {
        Self(Arc::new(Semaphore::new(SENT_AT_ONCE)))
    }

    pub async fn archive(&self, cluster_name: &str, image: &PinnedImage) -> Result<Archive, Refused> {
        let turn = self.0.clone().acquire_owned().await;
        let unavailable = |error: holdfast_docker::Error| Refused::Unavailable(error.to_text());
        let engine = KeptImages::open(cluster_name).await.map_err(unavailable)?;
        let engine = engine.ok_or_else(|| Refused::No(compose::NEEDS_DOCKER.text()))?;
        let parts = engine.archive(image).await.map_err(unavailable)?.map(move |part| {
            let _ends_with_the_stream = &turn;
            part.map_err(Refused::Unavailable)
        });
        Ok(parts.boxed())
    }
}

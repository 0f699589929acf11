//! Gives the engine of a rehearsal what the workloads expect of the host's engine: images, and networks that exist already.

use crate::{
    discard,
    engine::connect,
    error::Error,
    image,
    kept::ARCHIVE_WITHIN,
    project::{SERVICE_LABEL, images, networks},
    settings::Settings,
};
use bollard::{
    Docker,
    query_parameters::{ExportImagesOptions, ImportImageOptions},
};
use cluster_core::ledger::{DockerSpec, PinnedImage, Pull};
use futures::{TryStreamExt as _, stream};
use holdfast_compose::networks::Network;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read as _, Write as _},
    path::Path,
};

const PART_BYTES: u64 = 1 << 20;
/// Each engine has these.
const BUILT_IN_NETWORKS: [&str; 3] = ["bridge", "host", "none"];

/// What one workload expects.
pub struct Needs {
    pub images: Vec<PinnedImage>,
    pub networks: Vec<String>,
}

impl Needs {
    #[must_use]
    pub fn of_container(container: &DockerSpec) -> Self {
        Self { images: vec![image_of(container)], networks: container.network.iter().cloned().collect() }
    }
}

/// A rehearsal doesn't replace the image that the host has.
fn image_of(container: &DockerSpec) -> PinnedImage {
    let pull = if container.pull == Pull::Never { Pull::Never } else { Pull::Missing };
    PinnedImage { name: container.image.clone(), pull, ..PinnedImage::default() }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Supplies {
    /// With their ids in the host's engine.
    images: Vec<(PinnedImage, String)>,
    networks: Vec<Network>,
    pub has_containerd_store: bool,
}

impl Supplies {
    /// Pulls the images that the host lacks, as a failover would.
    pub async fn add(&mut self, socket: &Path, needs: Needs) -> Result<(), Error> {
        let docker = open(socket).await?;
        for wanted in needs.images {
            let settings = Settings { image: wanted.name.clone(), pull: wanted.pull, ..Settings::default() };
            if !wanted.is_pinned() {
                image::provide(&docker, &settings).await?;
            }
            let found = images::provide(&docker, &settings, &wanted).await?;
            self.images.push((wanted, found.id.unwrap_or_default()));
        }
        for name in needs.networks.iter().filter(|name| !BUILT_IN_NETWORKS.contains(&name.as_str())) {
            if self.networks.iter().all(|known| known.name != *name) {
                self.networks.extend(networks::find(&docker, name).await?);
            }
        }
        Ok(())
    }

    /// Writes the images to an archive.
    pub async fn export(&mut self, socket: &Path, archive: &Path) -> Result<(), Error> {
        let docker = open(socket).await?;
        let about_store = docker.info().await?.driver_status.unwrap_or_default();
        self.has_containerd_store =
            about_store.iter().flatten().any(|text| text.starts_with("io.containerd."));
        let ids = Vec::from_iter(BTreeSet::from_iter(self.images.iter().map(|(_, id)| id.as_str())));
        let mut file = File::create(archive)?;
        let mut parts = std::pin::pin!(docker.export_images(&ids, None::<ExportImagesOptions>));
        while let Some(part) = parts.try_next().await? {
            file.write_all(&part)?;
        }
        Ok(())
    }

    /// `socket` is that of the sandbox's engine. Each network becomes a bridge, because the sandbox has no other interface.
    pub async fn install(&self, socket: &Path, archive: &Path) -> Result<(), Error> {
        let (docker, file) = (open(socket).await?, File::open(archive)?);
        let parts = stream::iter(std::iter::from_fn(move || {
            let mut part = Vec::new();
            let read: io::Result<usize> = (&file).take(PART_BYTES).read_to_end(&mut part);
            read.map(|length| (length > 0).then(|| part.into())).transpose()
        }));
        let options = ImportImageOptions { quiet: true, ..Default::default() };
        docker.import_image_stream(options, parts, None).try_for_each(|_| async { Ok(()) }).await?;
        for network in &self.networks {
            let bridge = Network { driver: None, driver_opts: [].into(), ..network.clone() };
            docker.create_network(networks::request(bridge)).await?;
        }
        Ok(())
    }

    #[must_use]
    pub fn id_of(&self, image: &PinnedImage) -> Option<&str> {
        self.images.iter().find(|(known, _)| known == image).map(|(_, id)| id.as_str())
    }

    #[must_use]
    pub fn id_of_container(&self, container: &DockerSpec) -> Option<&str> {
        self.id_of(&image_of(container))
    }
}

/// All names by which the engine's containers find each other, in lower case.
pub async fn container_names(socket: &Path) -> Result<BTreeSet<String>, Error> {
    let docker = open(socket).await?;
    let mut names = Vec::new();
    for id in discard::containers(&docker, &[]).await?.into_iter().filter_map(|container| container.id) {
        let found = docker.inspect_container(&id, None).await?;
        let config = found.config.unwrap_or_default();
        let networks = found.network_settings.and_then(|settings| settings.networks).unwrap_or_default();
        names.extend(found.name.into_iter().chain(config.hostname));
        names.extend(config.labels.and_then(|mut labels| labels.remove(SERVICE_LABEL)));
        names.extend(networks.into_values().filter_map(|network| network.aliases).flatten());
    }
    Ok(names.iter().map(|name| name.trim_start_matches('/').to_ascii_lowercase()).collect())
}

async fn open(socket: &Path) -> Result<Docker, Error> {
    Ok(connect(socket).await.map_err(Error::Engine)?.with_timeout(ARCHIVE_WITHIN))
}

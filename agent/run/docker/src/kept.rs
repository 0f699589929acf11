//! Keeps the images that no registry has in the engine, and reads and loads their archives for a copy between hosts.
//!
//! A tag keeps an image from `docker image prune` after a new build has taken its name. A container that never starts keeps
//! it from `docker image prune --all`. Both have the cluster's name, because an engine may serve several clusters.

use crate::{
    client::delete,
    discard,
    engine::{connect, find_socket},
    error::{Error, has_status, reason},
    project::images,
};
use bollard::{
    Docker,
    models::{ContainerCreateBody, HostConfig, ImageInspect},
    query_parameters::{
        CreateContainerOptions, EventsOptions, ExportImageOptions, ImportImageOptions, ListImagesOptions,
        RemoveImageOptions, TagImageOptions,
    },
};
use cluster_core::{
    ledger::PinnedImage,
    text::{Text, catalogue::compose},
};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use holdfast_compose::plain_name;
use std::{
    collections::{BTreeSet, HashMap},
    io,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

const NAMESPACE: &str = "holdfast-kept";
/// Of the container that keeps an image: the repository and the tag of that image.
const REPOSITORY_LABEL: &str = "holdfast.kept.repository";
const TAG_LABEL: &str = "holdfast.kept.tag";
const CLUSTER_BYTES: usize = 63;
/// As the engine abbreviates ids.
const NAME_DIGITS: usize = 12;
/// The engine answers only when it has read or written the whole image.
pub(crate) const ARCHIVE_WITHIN: Duration = Duration::from_hours(12);

/// The digits of the recorded id. An engine with another image store gives the same image another id.
fn tag_of(image: &PinnedImage) -> &str {
    image.id.as_deref().unwrap_or_default().trim_start_matches("sha256:")
}

pub(crate) fn is_kept(found: &ImageInspect) -> bool {
    found
        .repo_tags
        .iter()
        .flatten()
        .any(|tag| tag.split_once('/').is_some_and(|(first, _)| first == NAMESPACE))
}

/// The copy of this image, whatever its id is in this engine.
pub(crate) async fn find_copy(docker: &Docker, image: &PinnedImage) -> Result<Option<ImageInspect>, Error> {
    let Some(tag) = tags(docker, &format!("{NAMESPACE}/*:{}", tag_of(image))).await?.pop() else {
        return Ok(None);
    };
    let found = images::inspect(docker, &tag).await?;
    Ok(found.filter(|found| images::content_of(found) == image.content))
}

/// The tags of the images that match. An image may have further ones.
async fn tags(docker: &Docker, pattern: &str) -> Result<Vec<String>, Error> {
    let filters = HashMap::from([("reference".to_owned(), vec![pattern.to_owned()])]);
    let found =
        docker.list_images(Some(ListImagesOptions { filters: Some(filters), ..Default::default() })).await?;
    Ok(found.into_iter().flat_map(|image| image.repo_tags).filter(|tag| tag.starts_with(NAMESPACE)).collect())
}

/// The images that this host's engine keeps for a cluster.
pub struct KeptImages {
    docker: Docker,
    repository: String,
}

impl KeptImages {
    /// `None` on a host without an engine.
    pub async fn open(cluster: &str) -> Result<Option<Self>, Error> {
        let socket = find_socket();
        if !socket.exists() {
            return Ok(None);
        }
        let cluster = Some(plain_name(cluster, CLUSTER_BYTES)).filter(|name| !name.is_empty());
        let repository = format!("{NAMESPACE}/{}", cluster.as_deref().unwrap_or("cluster"));
        Ok(Some(Self { docker: connect(&socket).await.map_err(Error::Engine)?, repository }))
    }

    pub async fn has(&self, image: &PinnedImage) -> Result<bool, Error> {
        Ok(images::find(&self.docker, image).await?.is_some())
    }

    fn reference(&self, image: &PinnedImage) -> String {
        format!("{}:{}", self.repository, tag_of(image))
    }

    /// `None` if the engine doesn't have the image.
    async fn tag(&self, image: &PinnedImage) -> Result<Option<ImageInspect>, Error> {
        let Some(found) = images::find(&self.docker, image).await? else { return Ok(None) };
        if !found.repo_tags.iter().flatten().any(|tag| *tag == self.reference(image)) {
            let options =
                TagImageOptions { repo: Some(self.repository.clone()), tag: Some(tag_of(image).to_owned()) };
            self.docker.tag_image(found.id.as_deref().unwrap_or_default(), Some(options)).await?;
        }
        Ok(Some(found))
    }

    /// Does nothing if the engine doesn't have the image.
    pub async fn keep(&self, image: &PinnedImage) -> Result<(), Error> {
        let Some(found) = self.tag(image).await? else { return Ok(()) };
        let own_labels = [(REPOSITORY_LABEL, self.repository.as_str()), (TAG_LABEL, tag_of(image))];
        let filter = own_labels.map(|(key, value)| format!("{key}={value}"));
        if !discard::containers(&self.docker, &filter).await?.is_empty() {
            return Ok(());
        }
        let config = found.config.unwrap_or_default();
        // With the labels of an image that Compose has built, the container would count as one of that project.
        let mut labels: HashMap<String, String> =
            config.labels.into_iter().flatten().map(|(key, _)| (key, String::new())).collect();
        labels.extend(own_labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
        // Otherwise the engine would create a volume for each, and fill it.
        let tmpfs = config.volumes.into_iter().flatten().map(|path| (path, String::new())).collect();
        let container = ContainerCreateBody {
            image: Some(self.reference(image)),
            entrypoint: Some(vec!["never-started".to_owned()]),
            labels: Some(labels),
            host_config: Some(HostConfig {
                tmpfs: Some(tmpfs),
                network_mode: Some("none".to_owned()),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        };
        let digits: String = tag_of(image).chars().take(NAME_DIGITS).collect();
        let name = format!("{}-{digits}", self.repository.replace('/', "-"));
        let options = CreateContainerOptions { name: Some(name), ..Default::default() };
        Ok(self.docker.create_container(Some(options), container).await.map(drop)?)
    }

    /// The engine deletes a released image unless it has another name. Returns false while a container still uses one.
    pub async fn release_others(&self, wanted: &[PinnedImage]) -> Result<bool, Error> {
        let wanted: BTreeSet<&str> = wanted.iter().map(tag_of).collect();
        let filter = [format!("{REPOSITORY_LABEL}={}", self.repository)];
        for container in discard::containers(&self.docker, &filter).await? {
            let tag = container.labels.as_ref().and_then(|labels| labels.get(TAG_LABEL));
            if let Some(id) =
                container.id.as_ref().filter(|_| tag.is_some_and(|tag| !wanted.contains(tag.as_str())))
            {
                delete(&self.docker, id).await?;
            }
        }
        let mut is_complete = true;
        for reference in tags(&self.docker, &self.repository).await? {
            let Some((repository, tag)) = reference.split_once(':') else { continue };
            if repository != self.repository || wanted.contains(tag) {
                continue;
            }
            match self.docker.remove_image(&reference, None::<RemoveImageOptions>, None).await {
                Err(error) if has_status(&error, 409) => is_complete = false,
                Err(error) if !has_status(&error, 404) => return Err(error.into()),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(is_complete)
    }

    /// Why this host can't run the image, although it has it.
    pub async fn why_unusable(&self, image: &PinnedImage) -> Result<Option<Text>, Error> {
        // With `platform`, the file asks for an emulator.
        let found = images::find(&self.docker, image).await?.filter(|_| image.platform.is_none());
        let Some(theirs) = found.and_then(|found| found.architecture) else { return Ok(None) };
        let own = self.docker.version().await?.arch.unwrap_or_default();
        let runs =
            theirs == own || matches!((own.as_str(), theirs.as_str()), ("amd64", "386") | ("arm64", "arm"));
        Ok((!runs).then(|| compose::OTHER_ARCHITECTURE.with(&[&image.name, &theirs, &own])))
    }

    /// The archive has only Holdfast's tag, so that loading it takes no name from another image.
    pub async fn archive(
        self,
        image: &PinnedImage,
    ) -> Result<impl Stream<Item = Result<Vec<u8>, Text>> + Send + use<>, Error> {
        self.tag(image).await?.ok_or_else(|| Error::ImageNotCopied(image.name.clone()))?;
        let reference = self.reference(image);
        let parts =
            self.docker.with_timeout(ARCHIVE_WITHIN).export_image(&reference, None::<ExportImageOptions>);
        Ok(parts.map(|part| part.map(Vec::from).map_err(|error| reason(&error))))
    }

    /// The engine keeps nothing of an archive that ends early.
    pub async fn load(
        &self,
        image: &PinnedImage,
        archive: impl Stream<Item = io::Result<Vec<u8>>> + Send + 'static,
    ) -> Result<(), Error> {
        let docker = self.docker.clone().with_timeout(ARCHIVE_WITHIN);
        let options = ImportImageOptions { quiet: true, ..Default::default() };
        let progress = docker.import_image_stream(options, archive.map_ok(Into::into), None);
        progress.try_for_each(|_| async { Ok(()) }).await?;
        if self.has(image).await? { Ok(()) } else { Err(Error::ImageNotCopied(image.name.clone())) }
    }

    /// Returns when images have changed or a container was removed after `since`, or the engine is unreachable.
    pub async fn await_change(&self, since: SystemTime) {
        let filters = HashMap::from([
            ("type".to_owned(), ["image", "container"].map(str::to_owned).to_vec()),
            (
                "event".to_owned(),
                ["load", "pull", "tag", "untag", "delete", "destroy"].map(str::to_owned).to_vec(),
            ),
        ]);
        let since = since.duration_since(UNIX_EPOCH).ok();
        let since = since.map(|time| format!("{}.{:09}", time.as_secs(), time.subsec_nanos()));
        let mut events =
            self.docker.events(Some(EventsOptions { since, until: None, filters: Some(filters) }));
        let _event_or_error = events.next().await;
    }
}

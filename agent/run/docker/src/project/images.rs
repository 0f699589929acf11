//! Finds and pulls the recorded images of a project.

use crate::{
    error::{Error, has_status},
    image, kept,
    settings::Settings,
};
use bollard::{Docker, models::ImageInspect, query_parameters::InspectImageOptions};
use cluster_core::ledger::{PinnedImage, Pull};
use holdfast_compose::{checksum, plan::LocalImage};
use serde_json::json;
use std::collections::BTreeSet;

/// `None` if the engine has no image with this name, digest or id.
pub async fn inspect(docker: &Docker, reference: &str) -> Result<Option<ImageInspect>, Error> {
    match docker.inspect_image(reference, None::<InspectImageOptions>).await {
        Err(error) if has_status(&error, 404) => Ok(None),
        found => Ok(Some(found?)),
    }
}

pub async fn find(docker: &Docker, pinned: &PinnedImage) -> Result<Option<ImageInspect>, Error> {
    let by_name = (!pinned.is_pinned()).then(|| pinned.name.clone());
    for reference in pinned.id.clone().into_iter().chain(by_digest(pinned)).chain(by_name) {
        if let Some(found) = inspect(docker, &reference).await? {
            return Ok(Some(found));
        }
    }
    // Another build may differ in what the checksum of its content leaves out, such as its health check.
    if pinned.is_local() {
        return kept::find_copy(docker, pinned).await;
    }
    let named = inspect(docker, &pinned.name).await?;
    Ok(named.filter(|named| pinned.content.is_some() && content_of(named) == pinned.content))
}

/// Leaves out when and by which engine the image was made.
pub fn content_of(found: &ImageInspect) -> Option<String> {
    let (layers, config) =
        (found.root_fs.as_ref()?.layers.as_ref()?, found.config.clone().unwrap_or_default());
    let lists = [config.env, config.cmd, config.entrypoint].map(Option::unwrap_or_default);
    let texts = [config.user, config.working_dir].map(Option::unwrap_or_default);
    let volumes = BTreeSet::from_iter(config.volumes.unwrap_or_default());
    Some(checksum(json!([layers, lists, texts, volumes]).to_string().as_bytes()))
}

pub async fn provide(
    docker: &Docker,
    settings: &Settings,
    pinned: &PinnedImage,
) -> Result<ImageInspect, Error> {
    if let Some(found) = find(docker, pinned).await? {
        return Ok(found);
    }
    let (platform, missing) = (pinned.platform.as_deref(), || Error::ImageNotHere(pinned.name.clone()));
    match by_digest(pinned) {
        None if pinned.is_local() => return Err(Error::ImageNotCopied(pinned.name.clone())),
        _ if pinned.pull == Pull::Never => {}
        Some(reference) => image::pull(docker, settings, &reference, platform).await?,
        None if pinned.id.is_none() => image::pull(docker, settings, &pinned.name, platform).await?,
        // It may have been pushed since. A pull mustn't take the name from an image that this host has.
        None if inspect(docker, &pinned.name).await?.is_none() => {
            image::pull(docker, settings, &pinned.name, platform).await.map_err(|_| missing())?;
        }
        None => {}
    }
    find(docker, pinned).await?.ok_or_else(missing)
}

fn by_digest(pinned: &PinnedImage) -> Option<String> {
    Some(format!("{}@{}", image::reference(&pinned.name).0, pinned.digest.as_ref()?))
}

/// The digest that the image has in the repository of `name`.
pub fn digest_of(found: &ImageInspect, name: &str) -> Option<String> {
    let mut known = found.repo_digests.iter().flatten().filter_map(|entry| entry.split_once('@'));
    let (_, digest) = known.find(|(repository, _)| short(repository) == short(image::reference(name).0))?;
    Some(digest.to_owned())
}

/// The engine leaves out Docker Hub and its library.
fn short(name: &str) -> &str {
    name.trim_start_matches("index.").trim_start_matches("docker.io/").trim_start_matches("library/")
}

pub fn describe(found: &ImageInspect, name: &str) -> LocalImage {
    let id = found.id.clone().unwrap_or_default();
    let (repository, tag) = image::reference(name);
    let has_name =
        found.repo_tags.iter().flatten().any(|known| short(known) == format!("{}:{tag}", short(repository)));
    let config = found.config.clone().unwrap_or_default();
    LocalImage {
        // The next build takes the name, while a rollback may still create containers of this image.
        reference: if has_name && !kept::is_kept(found) { name.to_owned() } else { id.clone() },
        id,
        volumes: config.volumes.unwrap_or_default(),
        exposes_dns: config.exposed_ports.iter().flatten().any(|port| port.starts_with("53/")),
    }
}

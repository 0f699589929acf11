//! Asks the engine what it has for a project. Changes nothing.

use super::{
    edited::{self, EditedSource},
    images,
    mount_users::MountUsers,
    original::{self, Original},
    survey, volumes,
};
use crate::{
    engine::{connect, engine, find_socket},
    error::{Error, has_status, reason},
    image, registry,
};
use bollard::{Docker, errors::Error as EngineError, models::HealthStatusEnum};
use cluster_core::{
    ledger::{ComposeSpec, FoundDirectory, PinnedImage, Pull},
    text::{Text, catalogue::compose},
};
use futures::future::try_join_all;
use holdfast_compose::{checksum, project::Access, storage::space_for, translate::Nature};
use holdfast_mirror::marks;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::timeout;

const REGISTRY_WITHIN: Duration = Duration::from_secs(15);

/// What `apply` asks. The fields are those of `ExamineProjectRequest`.
pub struct Question {
    pub workload: String,
    pub file: String,
    pub project: String,
    pub images: Vec<PinnedImage>,
    pub paths: Vec<String>,
    pub volumes: Vec<String>,
    pub networks: Vec<String>,
    pub surveyed: Vec<String>,
    pub originals: BTreeMap<String, String>,
}

#[derive(Default)]
pub struct Findings {
    /// Each with the reason why the registry gave no digest.
    pub images: Vec<(PinnedImage, Option<Text>)>,
    pub project: String,
    pub containers: Vec<ExistingContainer>,
    pub paths: BTreeMap<String, ExistingSource>,
    pub volumes: BTreeMap<String, ExistingSource>,
    /// The settings of each, as JSON.
    pub networks: BTreeMap<String, String>,
    pub surveyed: BTreeMap<String, Nature>,
    pub edits: BTreeMap<String, EditedSource>,
}

/// The fields are those of `ExaminedSource`.
#[derive(Default)]
pub struct ExistingSource {
    pub bytes: u64,
    pub writer: Option<String>,
    pub copied_to: Option<String>,
    pub remote: bool,
    pub given_back_by: Option<String>,
    pub new_files: u64,
    /// In seconds since 1970.
    pub modified_s: i64,
    /// Set for a directory.
    pub access: Option<Access>,
}

/// The fields are those of `ExaminedContainer`.
pub struct ExistingContainer {
    pub service: String,
    pub running: bool,
    pub unhealthy: bool,
    pub hostname: String,
    pub volumes: BTreeMap<String, String>,
    pub binds: BTreeMap<String, String>,
    pub image: String,
    pub variables: Vec<String>,
    pub published_ports: Vec<u32>,
}

pub async fn examine(question: Question) -> Result<Findings, Error> {
    let docker = connect_to_engine().await?;
    let mut findings = Findings::default();
    for name in question.networks {
        if let Some(found) = super::networks::find(&docker, &name).await? {
            findings.networks.insert(name, serde_json::json!(found).to_string());
        }
    }
    let mut originals = Vec::new();
    if !question.project.is_empty() {
        findings.project = original::project_of(&docker, &question.file).await?.unwrap_or(question.project);
        originals = original::find(&docker, &findings.project).await?;
    }
    findings.containers = originals.iter().map(describe).collect();
    findings.images =
        try_join_all(question.images.into_iter().map(|image| pin(&docker, image, &originals))).await?;
    let users =
        MountUsers::find(&docker, &question.workload, &Vec::from_iter(originals.iter().map(Original::id)))
            .await?;
    let source = async |path: PathBuf| {
        // The workload itself still has the part of a directory that it has copied in.
        let of_parent = marks::copied_with_parent_to(&path).filter(|other| *other != question.workload);
        let (writer, found) = (users.writer_of(&path), measure(path).await?);
        Ok::<_, Error>(ExistingSource { writer, copied_to: found.copied_to.clone().or(of_parent), ..found })
    };
    for path in question.paths.into_iter().filter(|path| Path::new(path).exists()) {
        findings.paths.insert(path.clone(), source(path.into()).await?);
    }
    let of_containers = findings.containers.iter().flat_map(|container| container.volumes.values().cloned());
    for name in question.volumes.into_iter().chain(of_containers).collect::<BTreeSet<_>>() {
        let volume = match docker.inspect_volume(&name).await {
            Err(error) if has_status(&error, 404) => continue,
            found => found?,
        };
        let mut found = match volumes::directory_of(&volume).filter(|directory| directory.exists()) {
            Some(directory) => source(directory).await?,
            None => ExistingSource { remote: true, ..ExistingSource::default() },
        };
        found.writer = found.writer.or_else(|| users.writer_of(Path::new(&volume.mountpoint)));
        findings.volumes.insert(name, found);
    }
    for name in question.surveyed {
        findings.surveyed.insert(name.clone(), survey::nature_of(&docker, &name).await?);
    }
    for (name, live) in question.originals {
        let found = edited::search(&docker, &users, &question.workload, &name, &live).await?;
        findings.edits.extend(found.map(|found| (name, found)));
    }
    Ok(findings)
}

async fn connect_to_engine() -> Result<Docker, Error> {
    let socket = Some(find_socket()).filter(|socket| socket.exists()).ok_or(Error::NoDocker)?;
    connect(&socket).await.map_err(Error::Engine)
}

/// Leaves out the volumes whose files aren't in a directory of this host.
pub async fn directories_of_volumes(names: &[String]) -> Result<Vec<PathBuf>, Error> {
    let docker = connect_to_engine().await?;
    let found = try_join_all(names.iter().map(|name| docker.inspect_volume(name))).await?;
    Ok(found.iter().filter_map(volumes::directory_of).collect())
}

fn describe(original: &Original) -> ExistingContainer {
    let (found, config) = (&original.0, original.0.config.clone().unwrap_or_default());
    let health = found.state.as_ref().and_then(|state| state.health.as_ref()?.status);
    let mounts = || found.mounts.iter().flatten();
    let binds = mounts().filter(|mount| mount.name.is_none()).filter_map(|mount| {
        let source = mount.source.as_ref().filter(|source| !source.is_empty())?;
        let real = Path::new(source)
            .canonicalize()
            .map_or_else(|_| source.clone(), |real| real.display().to_string());
        Some((mount.destination.clone()?, real))
    });
    let bindings = found.host_config.iter().flat_map(|host| host.port_bindings.iter().flatten());
    ExistingContainer {
        service: original.service().to_owned(),
        running: original.runs(),
        unhealthy: original.runs() && health == Some(HealthStatusEnum::UNHEALTHY),
        hostname: config.hostname.unwrap_or_default(),
        volumes: mounts().filter_map(|mount| mount.destination.clone().zip(mount.name.clone())).collect(),
        binds: binds.collect(),
        image: config.image.unwrap_or_default(),
        variables: config.env.iter().flatten().map(|variable| checksum(variable.as_bytes())).collect(),
        published_ports: bindings.filter_map(|(port, _)| port.split('/').next()?.parse().ok()).collect(),
    }
}

async fn measure(path: PathBuf) -> Result<ExistingSource, Error> {
    let measure = move || {
        let mut found = FoundDirectory::default();
        marks::survey(&path, &mut found).map_err(io::Error::other)?;
        let about = path.metadata()?;
        io::Result::Ok(ExistingSource {
            access: about.is_dir().then(|| Access {
                mode: about.mode() & 0o7777,
                user: about.uid(),
                group: about.gid(),
            }),
            bytes: space_for(found.summary),
            copied_to: marks::copied_to(&path),
            given_back_by: marks::given_back_by(&path),
            new_files: found.new_files,
            modified_s: found.summary.modified_s,
            ..ExistingSource::default()
        })
    };
    Ok(tokio::task::spawn_blocking(measure).await.map_err(io::Error::other)??)
}

/// Chooses the image that `docker compose up` would use. An adoption keeps the image of the running container.
async fn pin(
    docker: &Docker,
    image: PinnedImage,
    originals: &[Original],
) -> Result<(PinnedImage, Option<Text>), Error> {
    let has_name = |original: &&Original| {
        original.0.config.as_ref().is_some_and(|config| config.image.as_ref() == Some(&image.name))
    };
    let in_use = originals.iter().find(has_name).and_then(|original| original.0.image.as_deref());
    let local = images::inspect(docker, in_use.unwrap_or(&image.name)).await?;
    let mut problem = None;
    if let Some((_, digest)) = image.name.split_once('@') {
        return Ok((
            PinnedImage { digest: Some(digest.to_owned()), id: local.and_then(|found| found.id), ..image },
            None,
        ));
    }
    if image.pull != Pull::Never && in_use.is_none() && (local.is_none() || image.pull == Pull::Always) {
        match ask_registry(docker, &image.name).await {
            Ok(digest) => return Ok((PinnedImage { digest, ..image }, None)),
            Err(error) => problem = Some(reason(&error)),
        }
    }
    let digest = local.as_ref().and_then(|found| images::digest_of(found, &image.name));
    let content = local.as_ref().and_then(images::content_of);
    Ok((PinnedImage { digest, content, id: local.and_then(|found| found.id), ..image }, problem))
}

async fn ask_registry(docker: &Docker, name: &str) -> Result<Option<String>, EngineError> {
    let docker = docker.clone().with_request_modifier(image::encode_for_urls);
    let asked =
        timeout(REGISTRY_WITHIN, docker.inspect_registry_image(name, registry::credentials(None, name)))
            .await;
    Ok(asked.unwrap_or(Err(EngineError::RequestTimeoutError))?.descriptor.digest)
}

/// Whether this host's engine could start a project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostState {
    Ready,
    LacksImages,
    Unfit(Text),
}

/// Fails if the engine doesn't answer.
pub async fn examine_host(project: &ComposeSpec) -> Result<HostState, Error> {
    let engine = engine(None).await.map_err(Error::Engine)?;
    if engine.name == "Podman" {
        return Ok(HostState::Unfit(compose::NEEDS_DOCKER.text()));
    }
    let docker = connect(&engine.socket).await.map_err(Error::Engine)?;
    for network in project.external_networks.iter().filter(|name| !project.networks.contains(name)) {
        match docker.inspect_network(network, None).await {
            Err(error) if has_status(&error, 404) => {
                return Ok(HostState::Unfit(compose::NETWORK_MISSING.with(&[network])));
            }
            found => drop(found?),
        }
    }
    for image in project.images.values() {
        if images::find(&docker, image).await?.is_none() {
            return Ok(HostState::LacksImages);
        }
    }
    Ok(HostState::Ready)
}

/// The same for all processes of a host, and for no other.
#[must_use]
pub fn host_identity() -> String {
    let boot = holdfast_common::clock::boot_id().map(|boot| boot.to_string()).unwrap_or_default();
    format!("{} {boot}", rustix::system::uname().nodename().to_string_lossy())
}

//! One version of a project, as the cluster stores it in a secret. Every later release must read this format.

mod paths;

pub use paths::{
    ANONYMOUS, HOST, Installation, Source, anonymous_path, is_within, normal_path, overlap, place_of,
};

use crate::{Error, image_reference, packing};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use cluster_core::{
    any_error::AnyError,
    ledger::{FileSource, PinnedImage, WorkloadSpec},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The newest format, which only a project with `as_compose` has.
pub const VERSION: u32 = 2;
pub const FIRST_VERSION: u32 = 1;
/// The key in a service's definition that changes when edits are carried over, so that the service is replaced.
pub const EDITS_KEY: &str = "x-holdfast-edits";

/// A part of a Compose file that Holdfast passes on.
pub type Definition = Map<String, Value>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Project {
    pub version: u32,
    /// Compose's name of the project.
    pub name: String,
    /// Chosen when the workload is created, and the same in all of its versions.
    pub id: String,
    pub services: BTreeMap<String, Service>,
    pub networks: BTreeMap<String, Definition>,
    /// The volumes that the engine provides from elsewhere, such as NFS.
    pub volumes: BTreeMap<String, Definition>,
    pub host_paths: BTreeSet<String>,
    /// By their paths, which are those that they have in the data if a service may write them.
    pub files: BTreeMap<String, File>,
    /// Where Compose would have the content of each path in the data, also of those that earlier versions had.
    pub sources: BTreeMap<String, Source>,
    /// What is copied in once, by its path in the data.
    pub imports: BTreeMap<String, Import>,
    pub original: Option<Original>,
    /// Values that are masked in the output of the services.
    pub hidden: BTreeSet<String>,
    pub limits: Limits,
    /// The last `--replace-data` or `--keep-data` that the operator has given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decision: Option<Decision>,
    /// The node on which the first `apply` has looked for the project's containers and data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_on: Option<String>,
    /// The `files` whose `uid`, `gid` and `mode` in the Compose file are ignored, as they were before the adoption.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ignored_access: BTreeSet<String>,
    /// Its names, mounts and restart rules are those of Compose, and not those of release 0.3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub as_compose: bool,
    /// The directories of the host whose content needn't move. Each host creates those that it lacks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub created_paths: BTreeSet<String>,
    /// The external volumes that aren't replicated, by name. Each host creates those that it lacks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub created_volumes: BTreeMap<String, VolumeOptions>,
    /// The absolute paths and external volumes that can't be replicated. A later `apply` doesn't examine them again, so that
    /// a missing mount isn't taken for an empty directory.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub foreign: BTreeMap<String, Foreign>,
    /// The owners and modes of the sources that had no files to copy in, by their paths in the data.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub empty_sources: BTreeMap<String, Access>,
    /// The last order to carry edits over, for each path in the data.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub edited: BTreeMap<String, EditedOriginal>,
    /// By the names of their sources. A relative path has the place that it would have in the data, whatever the checkout.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub loans: BTreeMap<String, Loan>,
}

/// A source that the services get from the volume of another workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    pub lender: String,
    pub source: Source,
    /// The lender's `data.path`.
    pub data: PathBuf,
    /// What the lender provides. `path` is that, or lies in it.
    pub root: PathBuf,
    pub path: PathBuf,
}

impl Loan {
    /// The source that the lender has copied in, and would give back. `None` if the project mounts live files by their path.
    #[must_use]
    pub fn original(&self) -> Option<Source> {
        let depth = self.path.strip_prefix(&self.root).ok()?.iter().count();
        match &self.source {
            Source::Path(path) if Path::new(path) == self.path => None,
            Source::Path(path) => {
                Some(Source::Path(Path::new(path).ancestors().nth(depth)?.display().to_string()))
            }
            Source::Volume(_) => Some(self.source.clone()),
        }
    }
}

/// The `driver_opts` of a volume with the driver `local`.
pub type VolumeOptions = BTreeMap<String, String>;

/// Why a source isn't data of this project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Foreign {
    /// A socket, a pipe or a device.
    Special,
    /// A path on a network file system.
    NetworkPath,
    NetworkVolume(VolumeOptions),
    /// A volume of a plugin, or on a device.
    OtherVolume,
}

/// A directory or file of a host that was edited after it had been copied in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditedOriginal {
    /// Random. Each order is carried out once.
    pub id: String,
    pub node: String,
    pub path: String,
}

/// An operator's choice is valid once, so that neither a later version nor a restored ledger repeats it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// Random.
    pub id: String,
    pub choice: Choice,
}

/// Whose data the operator wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Choice {
    #[default]
    Newest,
    /// `--replace-data`.
    Host,
    /// `--keep-data`.
    Workload,
}

impl Choice {
    #[must_use]
    pub fn is_open(&self) -> bool {
        *self == Self::Newest
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub definition: Definition,
    pub image: PinnedImage,
    pub replicas: u32,
    /// Exit code 0 is the end of its work.
    pub completes: bool,
    pub depends_on: BTreeMap<String, Dependency>,
    /// The mounts that Holdfast provides, by their paths in the container. The others are in `definition`.
    pub mounts: BTreeMap<String, Mount>,
    /// For each port that the ledger assigns, the positions in the `ports` of `definition` that get it.
    pub assigned_ports: BTreeMap<String, Vec<usize>>,
    /// Only with `Project::as_compose`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_name: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub condition: Condition,
    pub coupling: Coupling,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    Started,
    Healthy,
    Completed,
}

/// What happens to a service when its dependency changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Coupling {
    None,
    /// It is replaced with its dependency.
    Update,
    /// It uses a namespace of its dependency, so it is also restarted with it.
    Namespace,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub kind: MountKind,
    /// In the data, or in `Project::files`.
    pub path: String,
    pub subpath: Option<String>,
    pub read_only: bool,
    /// `z` or `Z`.
    pub selinux: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MountKind {
    /// In the data. While it is empty, it gets the files that the image has at its place.
    Volume,
    /// In the data.
    Data,
    /// A file of the version that lives in the data, because a service may write it.
    WritableFile,
    /// A file of the version, or a directory with such files.
    ReadOnlyFiles,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    pub content: Content,
    pub mode: u32,
    pub user: u32,
    pub group: u32,
}

/// The owner and the mode of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    pub mode: u32,
    pub user: u32,
    pub group: u32,
}

impl File {
    #[must_use]
    pub const fn access(&self) -> Access {
        Access { mode: self.mode, user: self.user, group: self.group }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    Directory,
    /// It is one of the workload's files, and has this checksum.
    Installed(String),
    /// It is one of the workload's files, and has the value of this secret of the cluster.
    Secret(String),
    /// It is a part of the project, and so of its secret. In Base64.
    Inline(String),
}

impl Content {
    /// Release 0.4 has stored the same file in another way.
    #[must_use]
    pub fn is_same_as(&self, newer: &Self) -> bool {
        self == newer
            || matches!(newer, Self::Inline(encoded) if BASE64_STANDARD.decode(encoded).is_ok_and(|bytes| self.is(&bytes)))
    }

    /// False if the content is unknown here.
    #[must_use]
    pub fn is(&self, bytes: &[u8]) -> bool {
        match self {
            Self::Installed(sum) => *sum == crate::checksum(bytes),
            Self::Inline(encoded) => *encoded == BASE64_STANDARD.encode(bytes),
            Self::Directory | Self::Secret(_) => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    pub node: String,
    pub source: Source,
    /// A random id if the source is newer than what the data may have at this path. It is then copied in once more.
    pub replaces: Option<String>,
    /// A random id if `apply` has said that the source is copied in, but couldn't see the data. A start fails if the data has
    /// other files at this path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub announced: Option<String>,
}

impl Import {
    /// It is copied in only if no service has had its path.
    #[must_use]
    pub const fn new(node: String, source: Source) -> Self {
        Self { node, source, replaces: None, announced: None }
    }

    /// The ids that the data records once it has got the source.
    pub fn ids(&self) -> impl Iterator<Item = String> {
        self.replaces.clone().into_iter().chain(self.announced.clone())
    }
}

/// The containers that the project had before Holdfast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Original {
    pub node: String,
    /// They ran at `apply`, so they must be stopped even if an earlier workload has adopted them.
    pub runs: bool,
    /// By service. Some programs find their data by the host name.
    pub hostnames: BTreeMap<String, String>,
}

/// Those of the workload, which apply to each service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub restart_attempts: u32,
    pub restart_window_ms: u64,
    pub backoff_min_ms: u64,
    pub backoff_max_ms: u64,
    pub healthy_within_ms: u64,
}

impl Limits {
    #[must_use]
    pub const fn of(spec: &WorkloadSpec) -> Self {
        Self {
            restart_attempts: spec.recovery.restart_attempts,
            restart_window_ms: spec.recovery.restart_window_ms,
            backoff_min_ms: spec.recovery.backoff_min_ms,
            backoff_max_ms: spec.recovery.backoff_max_ms,
            healthy_within_ms: spec.update.healthy_within_ms,
        }
    }
}

impl Mount {
    /// A writable mount of the whole path.
    #[must_use]
    pub const fn new(kind: MountKind, path: String) -> Self {
        Self { kind, path, subpath: None, read_only: false, selinux: None }
    }

    /// Whether the service may write there, other than to a file of the version.
    #[must_use]
    pub const fn is_written(&self) -> bool {
        matches!(self.kind, MountKind::Volume | MountKind::Data) && !self.read_only
    }
}

impl Service {
    /// Whether Holdfast or the engine mounts anything at this path of its containers.
    #[must_use]
    pub fn has_mount_at(&self, target: &str) -> bool {
        self.mounts.contains_key(target) || self.list("volumes").any(|passed| passed["target"] == target)
    }

    /// The paths of the host that it may write, by their paths in the container.
    #[must_use]
    pub fn written_host_paths(&self) -> BTreeMap<&str, &str> {
        let binds =
            self.list("volumes").filter(|mount| mount["type"] == "bind" && mount["read_only"] != true);
        binds.filter_map(|mount| mount["target"].as_str().zip(mount["source"].as_str())).collect()
    }

    /// The entries of a list in `definition`, such as `ports`.
    pub fn list(&self, key: &str) -> impl Iterator<Item = &Value> {
        self.definition.get(key).and_then(Value::as_array).into_iter().flatten()
    }
}

/// Where a workload has its encoded [`Project`]. `None` for another driver.
#[must_use]
pub fn definition_of(spec: &WorkloadSpec) -> Option<&FileSource> {
    spec.compose()?;
    Some(&spec.files.get(Installation::of(&spec.name).project().to_str()?)?.source)
}

impl Project {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are strings")
    }

    /// The value of the project's secret. Fails with the reason why the project is too large for one.
    pub fn pack(&self) -> Result<Vec<u8>, AnyError> {
        packing::pack(self.encode(), self.as_compose)
    }

    /// Reads the result of `encode` or `pack`.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        decode_versioned("the project", &packing::unpack(bytes)?, VERSION)
    }

    /// Whether the services get this source from their host, and not from the data.
    #[must_use]
    pub fn mounts_from_host(&self, source: &Source) -> bool {
        match source {
            Source::Path(path) => self.host_paths.iter().any(|known| normal_path(known) == normal_path(path)),
            Source::Volume(name) => self.created_volumes.contains_key(name),
        }
    }

    /// The contents of the files that are stored in the project itself, by their keys in `files`.
    #[must_use]
    pub fn inline_files(&self) -> BTreeMap<&str, Vec<u8>> {
        let inline = self.files.iter().filter_map(|(path, file)| match &file.content {
            Content::Inline(encoded) => Some((path.as_str(), BASE64_STANDARD.decode(encoded).ok()?)),
            Content::Directory | Content::Installed(_) | Content::Secret(_) => None,
        });
        inline.collect()
    }

    /// The paths in the data that the services mount, apart from the volumes of their images.
    #[must_use]
    pub fn data_paths(&self) -> BTreeSet<&str> {
        let mounts = self.services.values().flat_map(|service| service.mounts.values());
        mounts
            .filter(|mount| mount.kind != MountKind::ReadOnlyFiles)
            .map(|mount| mount.path.as_str())
            .collect()
    }

    /// Whether the services get this source from the data.
    #[must_use]
    pub fn replicates(&self, source: &Source) -> bool {
        let place = place_of(&self.sources, source);
        place.is_some_and(|place| self.data_paths().iter().any(|path| is_within(&place, path)))
    }

    /// Whether a service may write the data at this path.
    #[must_use]
    pub fn writes(&self, path: &str) -> bool {
        let mut mounts = self.services.values().flat_map(|service| service.mounts.values());
        mounts.any(|mount| !mount.read_only && (is_within(path, &mount.path) || is_within(&mount.path, path)))
    }

    /// The names that a service of an earlier version may have now. If its own name is gone, it may have been renamed to any
    /// new service that has the same image, whatever the tag.
    pub fn names_for(&self, service: &str, image: &str, existed: impl Fn(&str) -> bool) -> Vec<&str> {
        if let Some((name, _)) = self.services.get_key_value(service) {
            return vec![name];
        }
        let (repository, _) = image_reference(image);
        let similar =
            self.services.iter().filter(|(_, other)| image_reference(&other.image.name).0 == repository);
        similar.map(|(name, _)| name.as_str()).filter(|name| !existed(name)).collect()
    }

    /// These services, and those that must be replaced with them.
    #[must_use]
    pub fn with_coupled(&self, mut services: BTreeSet<String>) -> BTreeSet<String> {
        for name in self.start_order().into_iter().flatten() {
            let mut dependencies = self.services[name].depends_on.iter();
            if dependencies.any(|(other, how)| how.coupling != Coupling::None && services.contains(other)) {
                services.insert(name.to_owned());
            }
        }
        services
    }

    /// Groups of services, each of which depends only on earlier groups. Compose refuses cycles.
    #[must_use]
    pub fn start_order(&self) -> Vec<Vec<&str>> {
        let mut left: BTreeSet<&str> = self.services.keys().map(String::as_str).collect();
        let mut groups = Vec::new();
        while !left.is_empty() {
            let is_free =
                |name: &&str| self.services[*name].depends_on.keys().all(|on| !left.contains(on.as_str()));
            let free: Vec<&str> = left.iter().copied().filter(is_free).collect();
            let group = if free.is_empty() { left.iter().copied().collect() } else { free };
            left.retain(|name| !group.contains(name));
            groups.push(group);
        }
        groups
    }

    /// Whether a second set of the project's networks would collide with the first.
    #[must_use]
    pub fn has_fixed_networks(&self) -> bool {
        self.networks.values().any(|network| {
            network.contains_key("driver_opts")
                || network.get("ipam").is_some_and(|ipam| ipam["config"].is_array())
        })
    }
}

/// The messages of the parser aren't quoted, because they may contain values.
pub(crate) fn decode_versioned<T: serde::de::DeserializeOwned>(
    what: &str,
    bytes: &[u8],
    version: u32,
) -> Result<T, Error> {
    #[derive(Deserialize)]
    struct Versioned {
        version: u32,
    }
    let unreadable = |why: &str| Error::Format { what: what.to_owned(), why: why.to_owned() };
    let damaged = |_| unreadable("it is damaged, or wasn't written by Holdfast");
    if serde_json::from_slice::<Versioned>(bytes).map_err(damaged)?.version > version {
        return Err(unreadable("a newer release has written it; upgrade this host"));
    }
    serde_json::from_slice(bytes).map_err(damaged)
}

//! Makes the complete Compose file for one instance on one host. No I/O, apart from `Version::load`.

use crate::{
    Error, checksum, config, mask,
    networks::Network,
    plain_name,
    project::{
        Content, Definition, Installation, Mount, MountKind, Project, Service, anonymous_path, is_within,
    },
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_mirror::Context as _;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

/// The directory in the data with the read-only files. `/run` often forbids executing them.
pub const CONFIGURATION: &str = "configuration";
const HOSTNAME_BYTES: usize = 63;
const DNS_PORT: u64 = 53;

/// A project with the contents of its files.
#[derive(Clone, Debug, Default)]
pub struct Version {
    pub project: Project,
    pub contents: BTreeMap<String, Vec<u8>>,
}

impl Version {
    pub fn load(installation: &Installation) -> Result<Self, Error> {
        let read = |path: PathBuf| fs::read(&path).at("read", &path);
        let mut project = Project::decode(&read(installation.project())?)?;
        let mut contents = BTreeMap::new();
        for (path, file) in &project.files {
            let content = match &file.content {
                Content::Directory => Vec::new(),
                Content::Installed(_) | Content::Secret(_) => read(installation.file(path))?,
                Content::Inline(encoded) => BASE64_STANDARD
                    .decode(encoded)
                    .map_err(|error| Error::Format { what: path.clone(), why: error.to_string() })?,
            };
            contents.insert(path.clone(), content);
        }
        let secrets = contents.iter().filter(|(path, _)| is_within(path, "secrets"));
        project.hidden.extend(secrets.flat_map(|(_, content)| mask::lines_of_secret(content)));
        Ok(Self { project, contents })
    }

    /// Changes with the contents, modes and owners of the files at or below this path.
    fn checksum_of(&self, path: &str) -> String {
        let files = self.project.files.iter().filter(|(inner, _)| is_within(inner, path));
        let described = files.map(|(inner, file)| json!([inner, file, checksum(&self.contents[inner])]));
        checksum(described.collect::<Value>().to_string().as_bytes())
    }

    /// Whether the files are kept off the disk.
    fn is_in_memory(&self, path: &str) -> bool {
        let files =
            || self.project.files.iter().filter(|(inner, _)| is_within(inner, path)).map(|(_, file)| file);
        files().any(|file| matches!(file.content, Content::Inline(_) | Content::Secret(_)))
            && files().all(|file| file.content == Content::Directory || file.mode & 0o111 == 0)
    }
}

/// What the instance and its host add to a project.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// Compose reuses what has the same name, so this has the instance's id.
    pub name: String,
    pub node: String,
    pub labels: BTreeMap<String, String>,
    pub cgroup_parent: Option<String>,
    pub data: PathBuf,
    /// A private directory in memory.
    pub memory: PathBuf,
    pub ports: BTreeMap<String, u16>,
    /// Where containers ask for the cluster's names.
    pub name_server: Option<Ipv4Addr>,
    /// The `logging` of a service that has none.
    pub logging: Value,
    /// The host has another installation with the project's name, whose networks the services must not join.
    pub has_namesake: bool,
    /// Other projects look for these networks, so they keep their names in any case.
    pub joined_networks: BTreeSet<String>,
}

/// An image that the engine has.
#[derive(Clone, Debug, Default)]
pub struct LocalImage {
    pub id: String,
    /// Its name if that means the same image, and otherwise its id.
    pub reference: String,
    pub volumes: Vec<String>,
    pub exposes_dns: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub version: Version,
    pub node: String,
    pub services: BTreeMap<String, PlannedService>,
    /// Those that keep their names, by their keys. They must exist before the containers are created.
    pub networks: BTreeMap<String, Network>,
    /// The input of `docker compose create`.
    pub file: Value,
}

#[derive(Clone, Debug, Default)]
pub struct PlannedService {
    pub image_id: String,
    /// By their paths in the container.
    pub mounts: BTreeMap<String, PlacedMount>,
    pub uses_name_server: bool,
    /// Changes whenever the containers must be replaced.
    fingerprint: String,
}

#[derive(Clone, Debug)]
pub struct PlacedMount {
    pub mount: Mount,
    /// On the host.
    pub source: PathBuf,
}

impl PlannedService {
    pub fn data_paths(&self) -> impl Iterator<Item = &String> {
        let mounts = self.mounts.values().map(|placed| &placed.mount);
        mounts.filter(|mount| mount.kind != MountKind::ReadOnlyFiles).map(|mount| &mount.path)
    }
}

impl Plan {
    /// Whether `next` has a service with another image or command, or a new service.
    #[must_use]
    pub fn changes_code(&self, next: &Self) -> bool {
        next.services.keys().any(|name| self.code_of(name) != next.code_of(name))
    }

    fn code_of(&self, name: &str) -> Option<(&str, [Option<&Value>; 2])> {
        let definition = &self.version.project.services.get(name)?.definition;
        Some((&self.services.get(name)?.image_id, ["entrypoint", "command"].map(|key| definition.get(key))))
    }

    /// The paths on the host of the data that the services mount.
    #[must_use]
    pub fn writable_sources(&self) -> BTreeSet<PathBuf> {
        let mounts = self.services.values().flat_map(|service| service.mounts.values());
        mounts
            .filter(|placed| placed.mount.kind != MountKind::ReadOnlyFiles)
            .map(|placed| placed.source.clone())
            .collect()
    }

    /// `images` has each service.
    #[must_use]
    pub fn new(version: Version, site: &Site, images: &BTreeMap<String, LocalImage>) -> Self {
        let project = &version.project;
        let mut planned = BTreeMap::new();
        let mut definitions = BTreeMap::new();
        // A service comes after those whose volumes it uses.
        for name in project.start_order().into_iter().flatten() {
            let (service, image) = (&project.services[name], &images[name]);
            let mounts = with_volumes_of_image(name, service, image, &planned);
            let mounts =
                mounts.into_iter().map(|(target, mount)| (target, place(mount, &version, site))).collect();
            let uses_name_server = site.name_server.is_some() && suits_name_server(project, service, image);
            let mut plan =
                PlannedService { image_id: image.id.clone(), mounts, uses_name_server, ..Default::default() };
            let mut definition = define(name, project, &plan, site);
            plan.fingerprint = fingerprint(&version, service, &definition, image);
            definition["image"] = image.reference.as_str().into();
            planned.insert(name.to_owned(), plan);
            definitions.insert(name, definition);
        }
        let named = project.named_networks().into_iter();
        let named: BTreeMap<String, Network> = named
            .filter(|(key, network)| {
                let is_private =
                    project.has_default_name(key, network) && !site.joined_networks.contains(&network.name);
                !(site.has_namesake && is_private)
            })
            .map(|(key, network)| (key.to_owned(), network))
            .collect();
        let networks = project.networks.iter().map(|(key, definition)| {
            let network = match named.get(key) {
                Some(network) => json!({ "name": network.name, "external": true }),
                None => define_network(definition.clone(), site),
            };
            (key.clone(), network)
        });
        let networks: Value = networks.collect();
        let file = json!({ "name": site.name, "services": definitions, "networks": networks, "volumes": project.volumes });
        Self {
            file: config::escaped(file),
            services: planned,
            networks: named,
            version,
            node: site.node.clone(),
        }
    }

    /// The paths in the data that the services mount, including the volumes of their images.
    pub fn data_paths(&self) -> impl Iterator<Item = &String> {
        self.services.values().flat_map(PlannedService::data_paths)
    }

    /// The services whose containers are created or removed when `next` replaces this plan.
    #[must_use]
    pub fn changed_by(&self, next: &Self) -> BTreeSet<String> {
        let fingerprint =
            |plan: &Self, name: &String| plan.services.get(name).map(|service| service.fingerprint.clone());
        let names = self.services.keys().chain(next.services.keys());
        let changed = names.filter(|name| fingerprint(self, name) != fingerprint(next, name));
        next.version.project.with_coupled(changed.cloned().collect())
    }
}

/// The engine would give each `VOLUME` of the image an anonymous volume on its host.
fn with_volumes_of_image(
    name: &str,
    service: &Service,
    image: &LocalImage,
    earlier: &BTreeMap<String, PlannedService>,
) -> BTreeMap<String, Mount> {
    let before_colon =
        |entry: &'_ Value| entry.as_str().and_then(|text| text.split(':').next()).map(str::to_owned);
    let providers = service.list("volumes_from").filter_map(|entry| earlier.get(&before_colon(entry)?));
    let mounted: Vec<String> = service
        .list("volumes")
        .filter_map(|mount| mount["target"].as_str().map(str::to_owned))
        .chain(service.list("tmpfs").filter_map(before_colon))
        .chain(providers.flat_map(|provider| provider.mounts.keys().cloned()))
        .chain(service.mounts.keys().cloned())
        .collect();
    let is_free = |target: &&String| {
        service.replicas == 1 && mounted.iter().all(|other| Path::new(other) != Path::new(target))
    };
    let mut mounts = service.mounts.clone();
    for target in image.volumes.iter().filter(is_free) {
        let path = anonymous_path(name, target);
        let mount = Mount::new(MountKind::Volume, path);
        mounts.insert(format!("/{}", target.trim_matches('/')), mount);
    }
    mounts
}

/// Read-only files get a new place with each change, so that the containers of the earlier version keep theirs.
fn place(mount: Mount, version: &Version, site: &Site) -> PlacedMount {
    let source = match (mount.kind, &mount.subpath) {
        (MountKind::ReadOnlyFiles, _) if version.is_in_memory(&mount.path) => {
            site.memory.join(CONFIGURATION).join(version.checksum_of(&mount.path))
        }
        (MountKind::ReadOnlyFiles, _) => site.data.join(CONFIGURATION).join(version.checksum_of(&mount.path)),
        (_, Some(subpath)) => site.data.join(&mount.path).join(subpath),
        (_, None) => site.data.join(&mount.path),
    };
    PlacedMount { mount, source }
}

/// Unless it is external, it belongs to the instance, and has the instance's id in its name.
fn define_network(mut definition: Definition, site: &Site) -> Value {
    if definition.get("external").is_some_and(|external| external == true) {
        return definition.into();
    }
    definition.remove("name");
    let mut network = definition.into();
    add_labels(&mut network, site);
    network
}

fn networks_of(service: &Service) -> impl Iterator<Item = &String> {
    service
        .definition
        .get("networks")
        .and_then(Value::as_object)
        .into_iter()
        .flat_map(|networks| networks.keys())
}

/// The relay needs port 53 in an ordinary container on the project's own bridges, and must not open an internal network.
fn suits_name_server(project: &Project, service: &Service, image: &LocalImage) -> bool {
    let networks = || networks_of(service).filter_map(|key| project.networks.get(key));
    !["dns", "network_mode", "runtime"].iter().any(|key| service.definition.contains_key(*key))
        && !image.exposes_dns
        && service.list("ports").all(|port| port["target"] != DNS_PORT)
        && networks().all(|network| {
            !network.contains_key("external") && network.get("driver").is_none_or(|driver| driver == "bridge")
        })
        && networks().any(|network| network.get("internal").is_none_or(|internal| internal != true))
}

/// The service as Compose gets it, without its image.
fn define(name: &str, project: &Project, plan: &PlannedService, site: &Site) -> Value {
    let service = &project.services[name];
    let mut definition = Value::from(service.definition.clone());
    // The engine must never start a container by itself, because it knows nothing of the lease.
    definition["restart"] = "no".into();
    definition["pull_policy"] = "never".into();
    definition["deploy"]["replicas"] = service.replicas.into();
    add_labels(&mut definition, site);
    if let Some(parent) = &site.cgroup_parent {
        definition["cgroup_parent"] = parent.as_str().into();
    }
    if !service.definition.contains_key("logging") {
        definition["logging"] = site.logging.clone();
    }
    if let Some(server) = site.name_server.filter(|_| plan.uses_name_server) {
        definition["dns"] = json!([server]);
    }
    if let Some(hostname) = stable_hostname(name, project) {
        definition["hostname"] = hostname.into();
    }
    for (port, positions) in &service.assigned_ports {
        let Some(number) = site.ports.get(port) else { continue };
        for position in positions {
            if let Some(entry) = definition["ports"].get_mut(position) {
                entry["published"] = number.to_string().into();
            }
        }
    }
    let passed = definition.get("volumes").and_then(Value::as_array).into_iter().flatten().cloned();
    definition["volumes"] = passed.chain(plan.mounts.iter().map(bind)).collect();
    definition
}

/// The engine's default is the container's id, which changes with each instance. Some programs would lose their data.
fn stable_hostname(name: &str, project: &Project) -> Option<String> {
    let service = &project.services[name];
    let has_own = ["hostname", "network_mode", "uts"].iter().any(|key| service.definition.contains_key(*key));
    let original = project.original.as_ref().and_then(|original| original.hostnames.get(name)).cloned();
    (!has_own && service.replicas == 1).then(|| original.unwrap_or_else(|| plain_name(name, HOSTNAME_BYTES)))
}

/// Compose relabels only binds that may create their source.
fn bind((target, PlacedMount { mount, source }): (&String, &PlacedMount)) -> Value {
    let options = match &mount.selinux {
        Some(label) => json!({ "create_host_path": true, "selinux": label }),
        None => json!({ "create_host_path": false }),
    };
    let source = source.to_string_lossy();
    json!({ "type": "bind", "source": source, "target": target, "read_only": mount.read_only, "bind": options })
}

fn add_labels(definition: &mut Value, site: &Site) {
    for (key, value) in &site.labels {
        definition["labels"][key] = value.as_str().into();
    }
}

fn fingerprint(version: &Version, service: &Service, definition: &Value, image: &LocalImage) -> String {
    let project = &version.project;
    // What was recorded of an external network matters only on a host that lacks it.
    let relevant = |network: &Definition| match network.get("external") {
        Some(external) if external == true => json!(network.get("name")),
        _ => json!(network),
    };
    let networks: Vec<_> = networks_of(service).map(|key| project.networks.get(key).map(relevant)).collect();
    let writable = service.mounts.values().filter(|mount| mount.kind == MountKind::WritableFile);
    let files: Vec<String> = writable.map(|mount| version.checksum_of(&mount.path)).collect();
    checksum(json!([definition, image.id, networks, files, service.container_name]).to_string().as_bytes())
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;

//! Decides about the sources outside the project: absolute paths and external volumes. Those with data are replicated.

use super::{Translator, fields, items, overview::Treatment, system, text, without_extensions};
use crate::{
    config::Config,
    project::{Foreign, Mount, MountKind, Service, Source, VolumeOptions, is_within, normal_path, place_of},
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

const ENGINE_SOCKETS: [&str; 3] = ["docker.sock", "podman.sock", "containerd.sock"];
const SOCKET_DIRECTORIES: [&str; 3] = ["/run", "/var/run", "/run/containerd"];
/// Each host has its own content here, which nobody expects to move.
const OF_EACH_HOST: [&str; 7] =
    ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/proc", "/sys", "/dev", "/lib/modules"];

/// What a host has at a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Nature {
    Missing,
    Directory,
    File,
    Foreign(Foreign),
    /// It is below this mount point, which is in `/etc/fstab` and isn't mounted.
    NotMounted(String),
    /// A network file system is mounted at this path in it.
    ContainsNetworkMount(String),
}

/// Why an absolute path isn't replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exemption {
    /// The project has the rules of release 0.3.
    EarlierRules,
    EngineSocket,
    InDataDirectory,
    Ignored,
    OfSystem,
    OnNetwork,
    OnlyRead,
}

/// One mount of a source.
struct Use<'c> {
    source: Source,
    target: &'c str,
    is_writable: bool,
}

pub(super) fn is_relative(config: &Config, service: &str, mount: &Value) -> bool {
    let mut written = items(&config.unresolved["services"][service]["volumes"]);
    let written =
        written.find(|other| other["target"] == mount["target"]).map(|other| text(&other["source"]));
    mount["type"] == "bind" && written.is_some_and(|source| !source.starts_with(['/', '~']))
}

fn uses(config: &Config) -> Vec<Use<'_>> {
    let mut found = Vec::new();
    for (name, service) in fields(&config.resolved["services"]) {
        for mount in items(&service["volumes"]) {
            let written = text(&mount["source"]);
            let volume = &config.resolved["volumes"][written];
            let source = match text(&mount["type"]) {
                "bind" if !is_relative(config, name, mount) => path_source(&normal_path(written)),
                "volume" if volume["external"] == true => Source::Volume(text(&volume["name"]).to_owned()),
                _ => continue,
            };
            found.push(Use {
                source,
                target: text(&mount["target"]),
                is_writable: mount["read_only"] != true,
            });
        }
    }
    found
}

/// The absolute paths and external volumes of a project, by their names.
#[must_use]
pub fn outside_sources(config: &Config) -> BTreeMap<String, Source> {
    uses(config).into_iter().map(|one| (one.source.name().to_owned(), one.source)).collect()
}

pub(super) fn path_source(path: &Path) -> Source {
    Source::Path(path.display().to_string())
}

/// Whether a mount of this path gives a container the socket of an engine.
#[must_use]
pub fn is_engine_socket(path: &Path) -> bool {
    ENGINE_SOCKETS.iter().any(|socket| path.ends_with(socket))
        || SOCKET_DIRECTORIES.iter().any(|directory| path == Path::new(directory))
}

/// What the services do with the sources outside the project.
#[derive(Default)]
pub(super) struct Outside {
    sources: BTreeMap<String, Usage>,
    /// The absolute paths that aren't replicated.
    exemptions: BTreeMap<PathBuf, Exemption>,
}

#[derive(Clone, Copy)]
struct Usage {
    is_written: bool,
    is_ignored: bool,
}

impl Outside {
    /// `data.ignore` may have the path on the host, or the path in each container that may write the source.
    pub(super) fn new(config: &Config, ignored: &[String]) -> Self {
        let is_listed = |path: &str| ignored.iter().any(|entry| is_within(path, entry));
        let all = uses(config);
        let usage = |source: &Source| {
            let of_source = || all.iter().filter(|one| one.source == *source);
            let is_written = of_source().any(|one| one.is_writable);
            let mut deciding = of_source().filter(|one| one.is_writable == is_written);
            Usage {
                is_written,
                is_ignored: is_listed(source.name()) || deciding.all(|one| is_listed(one.target)),
            }
        };
        let sources = all.iter().map(|one| (one.source.name().to_owned(), usage(&one.source))).collect();
        Self { sources, exemptions: BTreeMap::new() }
    }

    pub(super) fn is_exempt(&self, path: &Path) -> bool {
        self.exemptions.contains_key(path)
    }
}

impl Translator<'_> {
    /// Adds the absolute paths that are replicated to `is_written`, which has the relative ones.
    pub(super) fn add_absolute_binds(&mut self, is_written: &mut BTreeMap<PathBuf, bool>) {
        // A directory comes before what is in it.
        let paths: BTreeMap<PathBuf, Usage> = (self.outside.sources.iter())
            .filter(|(name, _)| name.starts_with('/') && !self.result.project.loans.contains_key(*name))
            .map(|(name, usage)| (name.into(), *usage))
            .collect();
        for (path, usage) in paths {
            let is_in_data = self.is_replicated_now(&path_source(&path))
                || is_written.iter().any(|(outer, written)| *written && path.starts_with(outer));
            if let Some(exemption) = self.exemption(&path, usage, is_in_data) {
                self.outside.exemptions.insert(path, exemption);
                continue;
            }
            self.check_copyable(&path_source(&path));
            *is_written.entry(path).or_default() |= usage.is_written;
        }
    }

    /// `is_in_data`: the host's files are outdated, or will be, so every service needs those in the data.
    fn exemption(&self, path: &Path, usage: Usage, is_in_data: bool) -> Option<Exemption> {
        let data_path = Path::new(&self.options.data_path);
        let foreign = self.foreign(&path_source(path));
        let is_socket =
            path.extension().is_some_and(|extension| extension == "sock" || extension == "socket");
        Some(if is_engine_socket(path) {
            Exemption::EngineSocket
        } else if path.starts_with(data_path) {
            Exemption::InDataDirectory
        } else if !self.options.as_compose {
            Exemption::EarlierRules
        } else if foreign == Some(&Foreign::NetworkPath) {
            Exemption::OnNetwork
        } else if usage.is_ignored && usage.is_written {
            Exemption::Ignored
        } else if is_in_data {
            return None;
        } else if foreign.is_some() || is_socket || system::owns(path, self.options.home.as_deref()) {
            Exemption::OfSystem
        } else if !usage.is_written {
            Exemption::OnlyRead
        } else {
            return None;
        })
    }

    fn foreign(&self, source: &Source) -> Option<&Foreign> {
        match self.options.natures.get(source.name()) {
            Some(Nature::Foreign(foreign)) => Some(foreign),
            _ => None,
        }
    }

    /// Whether the present version has this source in its data.
    pub(super) fn is_replicated_now(&self, source: &Source) -> bool {
        let place = place_of(&self.options.sources, source);
        place.is_some_and(|place| self.options.data_paths.iter().any(|path| is_within(&place, path)))
    }

    fn check_copyable(&mut self, source: &Source) {
        let why = match self.options.natures.get(source.name()) {
            Some(Nature::NotMounted(point)) => format!("{point} isn't mounted; mount it first"),
            Some(Nature::ContainsNetworkMount(point)) => format!(
                "it contains the network mount {point}; mount its other directories one by one, or list it in --ignore"
            ),
            _ if is_within(&self.options.data_path, source.name()) => {
                "it contains data.path; choose another data.path, or list it in --ignore".to_owned()
            }
            _ => return,
        };
        self.refuse(format!("{source} can't be replicated, because {why}"));
    }

    /// Returns false if the external volume is passed to the engine instead.
    pub(super) fn replicates_external(&mut self, key: &str, volume: &Value) -> bool {
        let name = text(&volume["name"]);
        if !self.options.as_compose {
            self.refuse(format!(
                "volume {key} is external, so it wouldn't move; add --as-compose, or replace `external: true` by \
                 `name: {name}`, and Holdfast copies it in"
            ));
            return false;
        }
        let source = Source::Volume(name.to_owned());
        let foreign = self.foreign(&source).cloned();
        let (treatment, options) = match &foreign {
            Some(Foreign::NetworkVolume(options)) => (Treatment::NetworkVolume, Some(options.clone())),
            Some(_) => (Treatment::OtherVolume, None),
            None if self.outside.sources[name].is_ignored => (Treatment::Ignored, Some(VolumeOptions::new())),
            None => {
                self.check_copyable(&source);
                return true;
            }
        };
        self.list(treatment, format!("volume {key}"));
        if treatment == Treatment::Ignored {
            self.result.shared.insert(name.to_owned());
        }
        let project = &mut self.result.project;
        project.foreign.extend(foreign.map(|foreign| (name.to_owned(), foreign)));
        project.created_volumes.extend(options.map(|options| (name.to_owned(), options)));
        project.volumes.insert(key.to_owned(), without_extensions(volume));
        false
    }

    /// Handles an absolute path that the service `name` gets from its host.
    pub(super) fn host_path(&mut self, name: &str, source: &str) {
        let path = normal_path(source);
        let Some(&exemption) = self.outside.exemptions.get(&path) else { return };
        let normal = path_source(&path);
        if let Some(foreign) = self.foreign(&normal).cloned() {
            self.result.project.foreign.insert(normal.name().to_owned(), foreign);
        }
        let treatment = match exemption {
            Exemption::EngineSocket => return self.engine_socket(name, source),
            Exemption::InDataDirectory => return self.list(Treatment::Replicated, source.to_owned()),
            _ if OF_EACH_HOST.iter().any(|own| path.starts_with(own)) => return,
            Exemption::EarlierRules => Treatment::NotReplicated,
            Exemption::Ignored => Treatment::Ignored,
            Exemption::OfSystem => Treatment::OfSystem,
            Exemption::OnNetwork => Treatment::NetworkPath,
            Exemption::OnlyRead => Treatment::ReadFromHost,
        };
        self.list(treatment, source.to_owned());
        self.result.project.host_paths.insert(source.to_owned());
        if exemption == Exemption::Ignored {
            self.result.shared.insert(normal.name().to_owned());
        }
        let may_be_empty = exemption == Exemption::Ignored
            || (exemption == Exemption::OfSystem && system::is_volatile(&path));
        let is_directory =
            matches!(self.options.natures.get(normal.name()), Some(Nature::Directory | Nature::Missing));
        if may_be_empty && is_directory && self.outside.sources[normal.name()].is_written {
            self.result.project.created_paths.insert(source.to_owned());
            // Projects meet at a socket in such a directory.
            if system::is_in_volatile(&path) {
                self.result.shared.insert(normal.name().to_owned());
            }
        }
    }

    fn engine_socket(&mut self, name: &str, source: &str) {
        if self.options.allow_engine_socket {
            self.warn(format!(
                "service {name} mounts {source}: containers that it starts don't move, and outlive the lease, and it \
                 can't find the project's containers by the label com.docker.compose.project"
            ));
        } else {
            self.refuse(format!(
                "service {name} mounts {source}: containers that it starts through the engine could run on two hosts; \
                 remove the mount, or accept that with --allow-engine-socket"
            ));
        }
    }

    /// A service that mounts a directory of the host, for example to back it up, must see the live files of the replicated
    /// directories in it, and not their originals.
    pub(super) fn mount_replicated_parts(&mut self, passed: &[Value], service: &mut Service) {
        for mount in passed.iter().filter(|mount| mount["type"] == "bind") {
            let outer = normal_path(text(&mount["source"]));
            if !matches!(self.outside.exemptions.get(&outer), Some(Exemption::OnlyRead | Exemption::Ignored))
            {
                continue;
            }
            for (path, source) in self.result.sources.clone() {
                let Ok(rest) = Path::new(source.name()).strip_prefix(&outer) else { continue };
                let target = Path::new(text(&mount["target"])).join(rest).components().collect::<PathBuf>();
                let target = target.display().to_string();
                if service.mounts.contains_key(&target)
                    || passed.iter().any(|other| other["target"] == target)
                {
                    continue;
                }
                if self.is_file(&source) {
                    self.warn(format!(
                        "{} has only the original of the replicated file {source}",
                        outer.display()
                    ));
                    continue;
                }
                let read_only = mount["read_only"] == true;
                service.mounts.insert(target, Mount { read_only, ..Mount::new(MountKind::Data, path) });
                // The engine can't create a mount point in a read-only mount.
                self.result.project.created_paths.insert(source.name().to_owned());
            }
        }
    }

    fn is_file(&self, source: &Source) -> bool {
        self.options.natures.get(source.name()) == Some(&Nature::File) || Path::new(source.name()).is_file()
    }
}

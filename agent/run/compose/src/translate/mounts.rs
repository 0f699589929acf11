//! Decides for each mount whether it is replicated, is a part of the version, or stays on its host.

use super::{Translator, fields, items, text, without_extensions};
use crate::project::{Mount, MountKind, Service, Source, anonymous_path, place_of};
use cluster_core::text::catalogue::volumes;
use holdfast_common::mounts::database_file;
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

/// What becomes of each source that is written as a relative path, by its absolute path.
pub(super) type Binds = BTreeMap<PathBuf, (MountKind, String)>;

impl Translator<'_> {
    /// Services that mount the same source must share it, so all binds are decided together.
    pub(super) fn relative_binds(&mut self) -> Binds {
        let mut is_written: BTreeMap<PathBuf, bool> = BTreeMap::new();
        for (name, service) in fields(&self.config.resolved["services"]) {
            for mount in items(&service["volumes"]).filter(|mount| self.is_relative(name, mount)) {
                *is_written.entry(text(&mount["source"]).into()).or_default() |= mount["read_only"] != true;
            }
        }
        // A directory comes before what is in it.
        let mut binds = Binds::new();
        for (source, is_writable) in &is_written {
            let origin = Source::Path(source.display().to_string());
            let path = self.known_place(&origin).unwrap_or_else(|| self.path_in_data(source));
            let is_in_data =
                binds.iter().any(|(outer, (kind, _))| source.starts_with(outer) && *kind == MountKind::Data);
            let has_writer =
                is_written.iter().any(|(inner, writable)| *writable && inner.starts_with(source));
            let kind = if is_in_data {
                MountKind::Data
            } else if *is_writable && self.add_writable_file(source, &path) {
                MountKind::WritableFile
            } else if !has_writer && self.add_read_only_files(source, &path) {
                MountKind::ReadOnlyFiles
            } else {
                MountKind::Data
            };
            if !is_in_data {
                self.note_bind(source, kind);
                if kind != MountKind::ReadOnlyFiles {
                    self.add_source(&path, origin);
                }
            }
            binds.insert(source.clone(), (kind, path));
        }
        binds
    }

    fn known_place(&self, source: &Source) -> Option<String> {
        place_of(&self.options.sources, source).or_else(|| place_of(&self.result.sources, source))
    }

    fn add_source(&mut self, path: &str, source: Source) {
        if let Some(other) =
            self.result.sources.insert(path.to_owned(), source.clone()).filter(|other| *other != source)
        {
            self.refuse(format!(
                "{source} would get the data of {other}; give the new one another name in the file"
            ));
        }
    }

    fn is_relative(&self, service: &str, mount: &Value) -> bool {
        let mut written = items(&self.config.unresolved["services"][service]["volumes"]);
        let written =
            written.find(|other| other["target"] == mount["target"]).map(|other| text(&other["source"]));
        mount["type"] == "bind" && written.is_some_and(|source| !source.starts_with(['/', '~']))
    }

    /// How many levels the source lies above the project's directory, and its path from there.
    fn relative<'p>(&self, source: &'p Path) -> (usize, &'p Path) {
        let mut ancestors = self.config.directory.ancestors().enumerate();
        ancestors
            .find_map(|(up, ancestor)| Some((up, source.strip_prefix(ancestor).ok()?)))
            .unwrap_or((0, source))
    }

    /// It doesn't depend on where the project's directory is.
    fn path_in_data(&self, source: &Path) -> String {
        let path = match self.relative(source) {
            (0, rest) => format!("project/{}", rest.display()),
            (up, rest) => format!("parent-{up}/{}", rest.display()),
        };
        path.trim_end_matches('/').to_owned()
    }

    fn note_bind(&mut self, source: &Path, kind: MountKind) {
        let (up, rest) = self.relative(source);
        let shown = format!("{}{}", if up == 0 { "./".to_owned() } else { "../".repeat(up) }, rest.display());
        self.note(match kind {
            MountKind::ReadOnlyFiles => format!("{shown} is a part of the version; apply again after you edit it"),
            MountKind::WritableFile => format!("{shown} is replicated, and is replaced if you edit it and apply again"),
            MountKind::Data | MountKind::Volume if source.exists() => format!(
                "{shown} is replicated; later edits here have no effect, unless it is small and mounted with `:ro`"
            ),
            MountKind::Data | MountKind::Volume => format!("{shown} is replicated"),
        });
    }

    pub(super) fn mounts(&mut self, name: &str, written: &Value, binds: &Binds, service: &mut Service) {
        self.warn_of_mounted_databases(name, written);
        let mut passed = Vec::new();
        for mount in items(&written["volumes"]) {
            let (source, target) = (text(&mount["source"]), text(&mount["target"]));
            if !target.starts_with('/') {
                self.refuse(format!(
                    "service {name}: {target} is no absolute path; Compose takes a volume's name of one letter for a drive"
                ));
            }
            let provided = match text(&mount["type"]) {
                "volume" if source.is_empty() => self.anonymous_volume(name, target, service.replicas),
                "volume" => self.named_volume(source),
                "bind" if self.is_relative(name, mount) => binds.get(Path::new(source)).cloned(),
                "bind" => {
                    self.host_path(name, source);
                    None
                }
                "tmpfs" => None,
                other => {
                    self.refuse(format!(
                        "service {name}: a mount of the type `{other}` isn't supported; use a volume"
                    ));
                    None
                }
            };
            let Some((kind, path)) = provided else {
                passed.push(mount.clone());
                continue;
            };
            let provided = Mount {
                kind: if mount["volume"]["nocopy"] == true { MountKind::Data } else { kind },
                path,
                subpath: mount["volume"]["subpath"].as_str().map(str::to_owned),
                read_only: mount["read_only"] == true,
                selinux: mount["bind"]["selinux"].as_str().map(str::to_owned),
            };
            service.mounts.insert(target.to_owned(), provided);
        }
        if !passed.is_empty() {
            service.definition.insert("volumes".to_owned(), passed.into());
        }
    }

    fn warn_of_mounted_databases(&mut self, name: &str, written: &Value) {
        let writable =
            items(&written["volumes"]).filter(|mount| mount["read_only"] != true && mount["type"] != "tmpfs");
        let mounts: Vec<_> = writable.map(|mount| (text(&mount["source"]), text(&mount["target"]))).collect();
        for source in database_file::mounted_alone(&mounts) {
            self.warn(format!("service {name}: {}", volumes::DATABASE_MOUNTED_AS_FILE.with(&[&source])));
        }
    }

    fn anonymous_volume(&mut self, name: &str, target: &str, replicas: u32) -> Option<(MountKind, String)> {
        if replicas > 1 {
            self.warn(format!(
                "service {name}: {target} isn't replicated, because each replica has its own; name a volume"
            ));
            return None;
        }
        self.note(format!("{target} of service {name} is replicated"));
        Some((MountKind::Volume, anonymous_path(name, target)))
    }

    fn named_volume(&mut self, key: &str) -> Option<(MountKind, String)> {
        let volume = &self.config.resolved["volumes"][key];
        if volume["external"] == true {
            self.refuse(format!(
                "volume {key} is external, so it wouldn't move; replace `external: true` by `name: {}`, and Holdfast \
                 copies it in",
                text(&volume["name"])
            ));
            return None;
        }
        let options = &volume["driver_opts"];
        if fields(options).next().is_some() || !["", "local"].contains(&text(&volume["driver"])) {
            if text(&options["o"]).split(',').any(|option| option.ends_with("bind")) {
                self.result.project.host_paths.insert(text(&options["device"]).to_owned());
            }
            self.warn(format!(
                "volume {key} isn't replicated, so each host must reach its storage; remove `driver` and `driver_opts` to \
                 replicate it"
            ));
            self.result.project.volumes.insert(key.to_owned(), without_extensions(volume));
            return None;
        }
        let source = Source::Volume(text(&volume["name"]).to_owned());
        let path = self.known_place(&source).unwrap_or_else(|| format!("volumes/{key}"));
        if self.options.sources.get(&path).is_some_and(|earlier| *earlier != source) {
            self.warn(format!(
                "volume {key} keeps its data, although its `name` has changed; for other data, change its key"
            ));
        }
        self.add_source(&path, source);
        self.note(format!("volume {key} is replicated"));
        Some((MountKind::Volume, path))
    }

    fn host_path(&mut self, name: &str, source: &str) {
        let path = Path::new(source);
        let is_socket = ENGINE_SOCKETS.iter().any(|socket| path.ends_with(socket))
            || SOCKET_DIRECTORIES.iter().any(|directory| path == Path::new(directory));
        if is_socket && !self.options.allow_engine_socket {
            self.refuse(format!(
                "service {name} mounts {source}: containers that it starts through the engine could run on two hosts; \
                 remove the mount, or accept that with --allow-engine-socket"
            ));
        } else if is_socket {
            self.warn(format!(
                "service {name} mounts {source}: containers that it starts don't move, and outlive the lease"
            ));
        } else if path.starts_with(&self.options.data_path) {
            self.note(format!("{source} is replicated, because it is in the data directory"));
        } else if !OF_EACH_HOST.iter().any(|own| path.starts_with(own)) {
            self.warn(format!(
                "{source} stays on its host, and a host without it can't take over; write it as a relative path to \
                 replicate it"
            ));
            self.result.project.host_paths.insert(source.to_owned());
        }
    }
}

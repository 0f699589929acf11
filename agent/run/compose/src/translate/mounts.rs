//! Decides for each mount whether it is replicated, is a part of the version, or stays on its host.

use super::{
    Translator, fields, items,
    loans::live_mount,
    outside::{is_relative, path_source},
    overview::Treatment,
    text, without_extensions,
};
use crate::project::{HOST, Mount, MountKind, Service, Source, anonymous_path, normal_path, place_of};
use cluster_core::text::catalogue::volumes;
use holdfast_common::mounts::database_file;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// What becomes of each path that Holdfast provides, by its absolute path.
pub(super) type Binds = BTreeMap<PathBuf, (MountKind, String)>;

impl Translator<'_> {
    /// Services that mount the same source must share it, so all binds are decided together.
    pub(super) fn binds(&mut self) -> Binds {
        let mut is_written: BTreeMap<PathBuf, bool> = BTreeMap::new();
        for (name, service) in fields(&self.config.resolved["services"]) {
            let is_own = |mount: &&Value| {
                is_relative(self.config, name, mount) && self.loan_for(name, mount).is_none()
            };
            for mount in items(&service["volumes"]).filter(is_own) {
                *is_written.entry(text(&mount["source"]).into()).or_default() |= mount["read_only"] != true;
            }
        }
        let relative: BTreeSet<PathBuf> = is_written.keys().cloned().collect();
        self.add_absolute_binds(&mut is_written);
        // A directory comes before what is in it.
        let mut binds = Binds::new();
        for (source, is_writable) in &is_written {
            let (origin, is_relative) = (path_source(source), relative.contains(source));
            let path = self.known_place(&origin).unwrap_or_else(|| match is_relative {
                true => self.path_in_data(source),
                false => format!("{HOST}{}", source.display()),
            });
            let is_in_data =
                binds.iter().any(|(outer, (kind, _))| source.starts_with(outer) && *kind == MountKind::Data);
            let has_writer =
                is_written.iter().any(|(inner, writable)| *writable && inner.starts_with(source));
            // The machine that applies the project may have other files at an absolute path, so those are never in the version.
            let kind = if is_in_data || !is_relative {
                MountKind::Data
            } else if *is_writable && self.add_writable_file(source, &path) {
                MountKind::WritableFile
            } else if !has_writer && self.add_read_only_files(source, &path) {
                MountKind::ReadOnlyFiles
            } else {
                MountKind::Data
            };
            if !is_in_data {
                if self.options.as_compose && !self.options.data_paths.contains(&path) {
                    self.check_new_parent(&origin);
                }
                if is_relative {
                    self.list_relative(source, kind);
                } else {
                    self.list(Treatment::Replicated, origin.to_string());
                }
                if kind != MountKind::ReadOnlyFiles {
                    self.add_source(&path, origin);
                }
            }
            binds.insert(source.clone(), (kind, path));
        }
        binds
    }

    /// A copy of the parent would have the outdated original of a directory that is replicated already.
    fn check_new_parent(&mut self, parent: &Source) {
        if self.is_replicated_now(parent) {
            return;
        }
        let is_replicated_part = |source: &&Source| {
            Path::new(source.name()).starts_with(parent.name()) && self.is_replicated_now(source)
        };
        if let Some(part) = self.options.sources.values().find(is_replicated_part) {
            self.refuse(format!(
                "{parent} can't be copied in, because it has only the original of {part}; mount its other directories \
                 one by one, or give the project back and apply it again"
            ));
        }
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

    /// How many levels the source lies above the project's directory, and its path from there.
    fn relative<'p>(&self, source: &'p Path) -> (usize, &'p Path) {
        let mut ancestors = self.config.directory.ancestors().enumerate();
        ancestors
            .find_map(|(up, ancestor)| Some((up, source.strip_prefix(ancestor).ok()?)))
            .unwrap_or((0, source))
    }

    /// It doesn't depend on where the project's directory is.
    pub(super) fn path_in_data(&self, source: &Path) -> String {
        let path = match self.relative(source) {
            (0, rest) => format!("project/{}", rest.display()),
            (up, rest) => format!("parent-{up}/{}", rest.display()),
        };
        path.trim_end_matches('/').to_owned()
    }

    fn list_relative(&mut self, source: &Path, kind: MountKind) {
        let (up, rest) = self.relative(source);
        let shown = format!("{}{}", if up == 0 { "./".to_owned() } else { "../".repeat(up) }, rest.display());
        let treatment = match kind {
            MountKind::ReadOnlyFiles => Treatment::InVersion,
            MountKind::WritableFile => Treatment::WritableFile,
            MountKind::Data | MountKind::Volume => Treatment::Replicated,
        };
        self.list(treatment, shown);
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
            if let Some(loan) = self.loan_for(name, mount) {
                passed.push(live_mount(loan, mount));
                continue;
            }
            let provided = match text(&mount["type"]) {
                "volume" if source.is_empty() => self.anonymous_volume(name, target, service.replicas),
                "volume" => self.named_volume(source),
                "bind" if is_relative(self.config, name, mount) => binds.get(Path::new(source)).cloned(),
                "bind" if self.outside.is_exempt(&normal_path(source)) => {
                    self.host_path(name, source);
                    None
                }
                "bind" => binds.get(&normal_path(source)).cloned(),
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
        self.mount_replicated_parts(&passed, service);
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
        self.list(Treatment::Replicated, format!("{target} of service {name}"));
        Some((MountKind::Volume, anonymous_path(name, target)))
    }

    fn named_volume(&mut self, key: &str) -> Option<(MountKind, String)> {
        let volume = &self.config.resolved["volumes"][key];
        if volume["external"] == true && !self.replicates_external(key, volume) {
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
        self.list(Treatment::Replicated, format!("volume {key}"));
        Some((MountKind::Volume, path))
    }
}

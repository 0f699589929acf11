//! The facts about one running service.

use super::{
    Directory, Doubt, Error, Reason, paths,
    processes::{Host, Usage},
};
use crate::{
    packages::{Installed, Packages},
    service::{Service, lists},
};
use holdfast_common::mounts::{self, database_file};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// These pass requests on to the programs that write the files of a site.
const WEB_SERVERS: &str = "caddy haproxy lighttpd nginx traefik";
/// These servers log each connection that doesn't log in, so their own client checks them.
const CHECKS: [(&str, &str); 2] = [("mariadbd", "/usr/bin/mariadb-admin"), ("mysqld", "/usr/bin/mysqladmin")];
/// Of NFS, SMB in three versions, Ceph, FUSE and tmpfs.
const UNFIT_FILE_SYSTEMS: [u32; 7] =
    [0x6969, 0x517b, 0xff53_4d42, 0xfe53_4d42, 0x00c3_6400, 0x6573_5546, 0x0102_1994];

#[derive(Debug, Default)]
pub struct Unit {
    pub name: String,
    /// The units that systemd starts before it.
    pub after: BTreeSet<String>,
    pub usage: Usage,
    pub is_web_server: bool,
    pub directories: BTreeSet<Directory>,
    pub scratch: BTreeSet<PathBuf>,
    /// The paths in its configuration, without symbolic links.
    pub mentions: BTreeSet<PathBuf>,
    /// The directories of packaged applications that it serves.
    pub applications: BTreeSet<PathBuf>,
    pub packages: BTreeSet<String>,
    /// The files that it needs, and that no package provides.
    pub staying: BTreeSet<PathBuf>,
    pub check: Option<Vec<String>>,
    pub doubts: Vec<Doubt>,
}

impl Unit {
    pub async fn examine(name: &str, host: &Host, packages: &mut Packages) -> Result<Self, Error> {
        let definition = holdfast_systemd::definition(name).await?;
        let usage = host.usage_of(&holdfast_systemd::cgroup(name).await?);
        if usage.processes == 0 {
            return Err(Error::NotRunning(name.to_owned()));
        }
        let service = Service::of_definition(&definition.name.clone(), definition);
        let mut unit = Self::new(&service, usage);
        let mut configuration = service.configuration();
        let installed = packages.of(service.packaged_files()).await;
        configuration.extend(unit.add_packages(installed));
        let loaded =
            unit.usage.modules.iter().chain(&unit.usage.programs).map(|file| vec![file.clone()]).collect();
        unit.packages.extend(packages.of(loaded).await.unwrap_or_default().packages.into_keys());

        // A configuration may name an application, whose package has more configuration.
        let mut known = BTreeSet::new();
        while let Some(root) = configuration.pop_first() {
            if !known.insert(root.clone()) {
                continue;
            }
            for (path, file) in unit.read_configuration(&root) {
                configuration.extend(paths::configuration_directory(&path));
                if let Some(application) = paths::installed_application(&path)
                    && unit.applications.insert(application.clone())
                {
                    let installed = packages.of_directory(&application).await;
                    if installed.as_ref().is_some_and(|installed| installed.packages.is_empty()) {
                        unit.staying.insert(application);
                    }
                    configuration.extend(unit.add_packages(installed));
                }
                unit.add_data(&path, Reason::NamedIn(file));
                unit.staying.extend(paths::is_local_file(&path).then(|| path.clone()));
                unit.mentions.insert(path);
            }
        }
        if known.contains(Path::new("/etc/php")) {
            unit.add_data(Path::new(paths::PHP_SESSIONS), Reason::Sessions);
        }
        Ok(unit)
    }

    fn new(service: &Service, usage: Usage) -> Self {
        let definition = &service.definition;
        let programs = || {
            let all =
                definition.programs.iter().map(Path::new).chain(usage.programs.iter().map(PathBuf::as_path));
            all.filter_map(|program| program.file_name()?.to_str())
        };
        let check = CHECKS.into_iter().find(|(server, client)| {
            programs().any(|program| program == *server) && Path::new(client).exists()
        });
        let mut unit = Self {
            name: definition.name.clone(),
            after: definition.after.iter().cloned().collect(),
            is_web_server: programs().any(|program| lists(WEB_SERVERS, program)),
            check: check.map(|(_, client)| vec![client.to_owned(), "ping".to_owned()]),
            ..Self::default()
        };
        for file in &usage.written {
            let is_database =
                database_file::head(file).is_ok_and(|head| database_file::is_database(file, &head));
            unit.add_data(file, if is_database { Reason::Database } else { Reason::Written });
        }
        for path in usage
            .working_directories
            .iter()
            .chain(&definition.created_paths)
            .chain(&definition.writable_paths)
        {
            unit.add_data(path, Reason::OfUnit);
        }
        let command_line = definition.programs.iter().chain(&definition.arguments);
        for path in command_line.flat_map(|word| paths::paths_in(word)) {
            unit.add_data(&path, Reason::NamedIn(definition.unit_file.clone()));
        }
        let is_bound =
            |address: &&std::net::SocketAddr| !(address.ip().is_unspecified() || address.ip().is_loopback());
        for &address in usage.tcp.iter().chain(&usage.udp).filter(is_bound) {
            unit.doubts.push(Doubt::BoundAddress { unit: unit.name.clone(), address });
        }
        Self { usage, ..unit }
    }

    /// Returns their configuration.
    fn add_packages(&mut self, installed: Option<Installed>) -> BTreeSet<PathBuf> {
        let Some(installed) = installed else {
            self.doubts.push(Doubt::UnknownPackages(self.name.clone()));
            return BTreeSet::new();
        };
        self.packages.extend(installed.packages.into_keys());
        for directory in installed.state {
            self.add_data(&directory, Reason::OfPackage);
            if lists(paths::SCRATCH, &directory.to_string_lossy()) {
                self.scratch.insert(directory);
            }
        }
        installed.configuration
    }

    /// Returns the paths that these files name or link to, each with one such file.
    fn read_configuration(&mut self, root: &Path) -> BTreeMap<PathBuf, PathBuf> {
        let directory = paths::configuration_directory(root);
        if let Some(directory) = &directory {
            self.add(directory.clone(), Reason::ConfigurationOf(self.name.clone()));
        }
        let mut mentions = BTreeMap::new();
        for (file, about) in paths::walk(&mounts::resolve(root)) {
            let is_own_file =
                file.starts_with("/etc") && !file.starts_with("/etc/default") && about.is_file();
            if paths::is_local_file(&file) || (directory.is_none() && is_own_file && file == root) {
                self.staying.insert(file.clone());
            }
            // Holdfast's own drop-in is no part of the service.
            if file.file_name().is_some_and(|name| name.to_string_lossy().contains("holdfast")) {
                continue;
            }
            let mut named = paths::paths_in(&paths::text_of(&file));
            named.extend(about.is_symlink().then(|| file.clone()));
            for path in named {
                mentions.entry(mounts::resolve(&path)).or_insert_with(|| file.clone());
            }
        }
        mentions
    }

    /// `path` is a directory, or a file that needn't exist yet.
    fn add_data(&mut self, path: &Path, reason: Reason) {
        let path = mounts::resolve(path);
        let directory = if path.is_dir() { Some(path.as_path()) } else { path.parent() };
        if let Some(found) = directory.and_then(paths::data_around).filter(|found| found.is_dir()) {
            self.add(found, reason);
        }
    }

    fn add(&mut self, path: PathBuf, reason: Reason) {
        let is_unfit = rustix::fs::statfs(&path).is_ok_and(|about| {
            UNFIT_FILE_SYSTEMS.iter().any(|kind| i128::from(*kind) == i128::from(about.f_type))
        });
        let nested = mounts::mounted().into_iter().find(|point| point.starts_with(&path) && *point != path);
        match is_unfit.then(|| mounts::point_of(&path)).or(nested) {
            Some(point) => self.doubts.push(Doubt::Mounted { directory: path, point }),
            None => drop(self.directories.insert(Directory { reason, path })),
        }
    }
}

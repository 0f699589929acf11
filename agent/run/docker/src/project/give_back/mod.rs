//! Returns a project to Docker Compose on this host: copies its data into Compose's own volumes and directories.

mod exchange;

use super::{
    caveats::Caveat, images, mount_users::MountUsers, names, original, unused_sources::UnusedSources, volumes,
};
use crate::{
    client::delete,
    engine::{connect, find_socket},
    error::Error,
    image,
};
use bollard::{Docker, models::MountPoint, query_parameters::TagImageOptions};
use cluster_core::text::catalogue::relations;
use exchange::{
    check_replaceable, check_space, definitions_of, keep_definitions, put_in_place, remove_staged, staging,
};
use holdfast_compose::{
    Error as ProjectError,
    config::Request,
    program::{self, Program},
    project::{Content, File, MountKind, Project, Source, VolumeOptions, anonymous_path, is_within},
    storage::{Storage, is_empty, sync},
    translate::outside_sources,
};
use holdfast_mirror::{Context as _, Mirror, Pass};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const COMPOSE_WITHIN: Duration = Duration::from_secs(900);

pub struct GiveBack {
    program: Program,
    project: Project,
    workload: String,
    data: PathBuf,
    /// The directories in the data, by where Compose's containers mount them from.
    sources: BTreeMap<PathBuf, PathBuf>,
    /// Those that Compose has created. The project may have older containers, too.
    services: BTreeSet<String>,
    /// The files that Compose reads.
    definitions: Vec<PathBuf>,
    /// Whether Compose had containers of the project on this host before.
    had_containers: bool,
    mirror: Mirror,
    pub caveats: Vec<Caveat>,
}

impl GiveBack {
    /// Has Compose create its containers without starting them. The workload may still run. `addresses` are its own.
    pub async fn prepare(
        request: &Request,
        project: Project,
        workload: &str,
        data: &Path,
        addresses: &[IpAddr],
    ) -> Result<Self, Error> {
        let docker = connect(&find_socket()).await.map_err(Error::Engine)?;
        Storage::open(data)?.check_not_given_back(&project, workload)?;
        let earlier = original::find(&docker, &project.name).await?;
        if earlier.iter().any(original::Original::runs) {
            return Err(Error::OriginalRuns(project.name));
        }
        name_images(&docker, &project).await?;
        names::release(&docker, workload).await?;
        let prepared =
            Self::create_containers(&docker, request, project.clone(), workload, data, &earlier, addresses)
                .await;
        if prepared.is_err() {
            undo(&docker, &project, workload, !earlier.is_empty()).await;
        }
        prepared
    }

    /// Undoes `prepare` and `copy`.
    pub async fn abandon(&self) {
        self.sources.keys().for_each(|destination| remove_staged(destination));
        if let Ok(docker) = connect(&find_socket()).await {
            undo(&docker, &self.project, &self.workload, self.had_containers).await;
        }
    }

    async fn create_containers(
        docker: &Docker,
        request: &Request,
        project: Project,
        workload: &str,
        data: &Path,
        earlier: &[original::Original],
        addresses: &[IpAddr],
    ) -> Result<Self, Error> {
        let program = Program::find()?;
        provide_external_volumes(docker, request, &program, &project).await?;
        run(request.command(&program), &["create", "--force-recreate", "--no-build", "--pull=never"]).await?;
        let mut found = BTreeMap::new();
        // The containers of services that the files no longer have are still there.
        let mut created = original::find(docker, &project.name).await?;
        created.retain(|container| earlier.iter().all(|old| old.id() != container.id()));
        for container in &created {
            check_ports(container, addresses)?;
            for mount in container.0.mounts.iter().flatten() {
                check_read_only_source(&project, container.service(), mount)?;
                let place = place_in_data(&project, container.service(), mount);
                let Some((path, destination)) = place.zip(mount.source.as_ref()) else { continue };
                let destination = match &mount.name {
                    Some(name) if data.join(&path).exists() => {
                        volumes::directory_of(&docker.inspect_volume(name).await?).ok_or_else(|| {
                            io::Error::other(format!("Docker's volume {name} isn't on this host's disks"))
                        })?
                    }
                    _ => destination.into(),
                };
                let destination = fs::canonicalize(&destination).unwrap_or(destination);
                found.extend(
                    Some(data.join(path))
                        .filter(|source| source.exists())
                        .map(|source| (destination, source)),
                );
            }
        }
        // A directory comes before what is in it.
        let mut sources = BTreeMap::new();
        let users = MountUsers::find(docker, workload, &[]).await?;
        for (destination, source) in found {
            if let Some(container) = users.writer_of(&destination) {
                return Err(Error::PathInUse(container, destination));
            }
            if !sources.values().any(|outer: &PathBuf| source.starts_with(outer)) {
                sources.insert(destination, source);
            }
        }
        check_complete(
            &project,
            data,
            &Vec::from_iter(created.iter().map(original::Original::service)),
            &sources,
        )?;
        let mounts = created.iter().flat_map(|container| container.0.mounts.iter().flatten());
        let mounted = mounts.filter_map(|mount| mount.source.as_ref());
        let mounted = mounted.map(|source| holdfast_common::mounts::resolve(Path::new(source))).collect();
        let unused = UnusedSources { project: &project, workload, data, mounted, users: &users };
        let left_behind = unused.add_to(docker, &mut sources).await?;
        sources.keys().try_for_each(|destination| check_replaceable(destination))?;
        check_space(&sources)?;
        let services: BTreeSet<String> =
            created.iter().map(|container| container.service().to_owned()).collect();
        let mut caveats = Caveat::of_destinations(docker, &project, data, &sources, &users).await?;
        caveats.extend(left_behind.iter().map(|source| Caveat::LeftBehind(source.to_string())));
        caveats.extend(unused.anonymous_volumes(&sources)?.into_iter().map(Caveat::LeftBehind));
        let old = earlier.iter().filter(|old| names::is_set_aside(old) && !services.contains(old.service()));
        caveats.extend(old.map(|old| Caveat::OldContainer(old.name().to_owned())));
        Ok(Self {
            program,
            project,
            workload: workload.to_owned(),
            data: data.to_owned(),
            sources,
            services,
            definitions: definitions_of(request),
            had_containers: !earlier.is_empty(),
            mirror: Mirror::default(),
            caveats,
        })
    }

    /// Makes the copies, each beside its destination, while the workload may still run. Blocks.
    pub fn copy(&mut self) -> Result<(), ProjectError> {
        self.make_pass(Pass::Early)
    }

    fn make_pass(&mut self, pass: Pass) -> Result<(), ProjectError> {
        for (destination, source) in &self.sources {
            destination.parent().map_or(Ok(()), fs::create_dir_all).at("create", destination)?;
            self.mirror.copy(pass, source, &staging(destination), &|| false)?;
            sync(&staging(destination))?;
        }
        Ok(())
    }

    /// Makes the last pass, and puts the copies in place. The workload must be stopped. Returns what they have replaced.
    pub fn finish(&mut self, node: &str) -> Result<Vec<PathBuf>, ProjectError> {
        self.make_pass(Pass::Last)?;
        let mut kept = Vec::new();
        for destination in self.sources.keys() {
            let written = keep_definitions(&self.definitions, destination)?;
            self.caveats.extend(written.into_iter().map(Caveat::WrittenDefinition));
        }
        for destination in self.sources.keys() {
            kept.extend(put_in_place(destination, &self.definitions, &self.workload)?);
        }
        let destinations = self.sources.iter().filter_map(|(destination, source)| {
            Some((source.strip_prefix(&self.data).ok()?.to_str()?.to_owned(), destination.clone()))
        });
        Storage::open(&self.data)?.note_given_back(&self.project, node, &Vec::from_iter(destinations))?;
        Ok(kept)
    }

    /// The files in the project's directory may have been replaced, so Compose gets none.
    pub async fn start(&self) -> Result<(), Error> {
        let docker = connect(&find_socket()).await.map_err(Error::Engine)?;
        let created = original::find(&docker, &self.project.name).await?;
        let is_needed = |one: &&original::Original| self.project.services.contains_key(one.service());
        if created.iter().filter(is_needed).any(names::is_set_aside) {
            let why =
                "the workload has restarted meanwhile, and has taken the containers out of their networks";
            return Err(io::Error::other(why).into());
        }
        let mut command = self.program.command();
        command.current_dir("/").arg(format!("--project-name={}", self.project.name));
        // Without a name, Compose would start all containers of the project.
        if self.services.is_empty() {
            return Ok(());
        }
        run(
            command,
            &Vec::from_iter(["start", "--"].into_iter().chain(self.services.iter().map(String::as_str))),
        )
        .await
    }
}

/// Gives the containers of the workload their names again, which Compose's new containers have taken. On a host that had none,
/// `apply` would take those for another installation, so they are removed.
async fn undo(docker: &Docker, project: &Project, workload: &str, had_containers: bool) {
    if !had_containers {
        for created in original::find(docker, &project.name).await.iter().flatten().filter(|one| !one.runs())
        {
            let _is_set_aside_instead = delete(docker, created.id()).await;
        }
    }
    names::give(docker, project, workload, true).await;
}

/// Where the data has the files for a mount of one of Compose's containers.
fn place_in_data(project: &Project, service: &str, mount: &MountPoint) -> Option<String> {
    let target = mount.destination.as_ref()?;
    let anonymous = anonymous_path(service, target);
    // The files may have a service again that the present version lacks. `UnusedSources` finds its named sources.
    let Some(service) = project.services.get(service) else {
        return mount.name.as_deref().is_some_and(volumes::is_anonymous).then_some(anonymous);
    };
    match service.mounts.get(target) {
        Some(known) => (known.kind != MountKind::ReadOnlyFiles).then(|| known.path.clone()),
        // The data may still have an anonymous volume of an earlier version at that place.
        None => (!service.has_mount_at(target)).then_some(anonymous),
    }
}

/// Read-only files are a part of the version, and aren't given back. The engine would mount an empty directory in their place.
fn check_read_only_source(project: &Project, service: &str, mount: &MountPoint) -> Result<(), ProjectError> {
    let known = || project.services.get(service)?.mounts.get(mount.destination.as_ref()?);
    let Some((known, source)) = known().zip(mount.source.as_deref().map(Path::new)) else { return Ok(()) };
    let is_file =
        |(path, file): (&String, &File)| is_within(path, &known.path) && file.content != Content::Directory;
    if known.kind == MountKind::ReadOnlyFiles && project.files.iter().any(is_file) && is_empty(source)? {
        let why = format!(
            "service {service} reads files there, which this host lacks; copy them from where you applied them"
        );
        return Ok(Err(io::Error::other(why)).at("mount", source)?);
    }
    Ok(())
}

/// The files may have been edited since they were applied. `created` has the services that Compose has now.
fn check_complete(
    project: &Project,
    data: &Path,
    created: &[&str],
    sources: &BTreeMap<PathBuf, PathBuf>,
) -> Result<(), Error> {
    for (name, service) in project.services.iter().filter(|(_, service)| service.replicas > 0) {
        // The project doesn't list the volumes that an image declares.
        let anonymous = data.join(anonymous_path(name, ""));
        if anonymous.exists() && !created.contains(&name.as_str()) {
            return Err(Error::NoDestination {
                service: name.clone(),
                target: anonymous.display().to_string(),
            });
        }
        for (target, mount) in
            service.mounts.iter().filter(|(_, mount)| mount.kind != MountKind::ReadOnlyFiles)
        {
            let path = data.join(&mount.path);
            if path.exists() && !sources.values().any(|source| path.starts_with(source)) {
                return Err(Error::NoDestination { service: name.clone(), target: target.clone() });
            }
        }
    }
    Ok(())
}

/// Compose refuses an external volume that is missing, and only the host of the adoption has the replicated ones.
async fn provide_external_volumes(
    docker: &Docker,
    request: &Request,
    program: &Program,
    project: &Project,
) -> Result<(), Error> {
    for source in outside_sources(&request.read(program).await?).values() {
        if matches!(source, Source::Volume(_)) && project.sources.values().any(|known| known == source) {
            volumes::provide(docker, source.name(), &VolumeOptions::new()).await?;
        }
    }
    for (name, options) in &project.created_volumes {
        volumes::provide(docker, name, options).await?;
    }
    Ok(())
}

/// Compose uses the names of images, which must mean what has written the data.
async fn name_images(docker: &Docker, project: &Project) -> Result<(), Error> {
    for pinned in project.services.values().map(|service| &service.image) {
        let missing = || Error::ImageNotHere(pinned.name.clone());
        let id = images::find(docker, pinned).await?.and_then(|found| found.id).ok_or_else(missing)?;
        match images::inspect(docker, &pinned.name).await? {
            Some(named) if named.id.as_ref() == Some(&id) => {}
            // This host has imported the same archive.
            Some(named) if pinned.content.is_some() && images::content_of(&named) == pinned.content => {}
            Some(_) => return Err(Error::OtherImage { name: pinned.name.clone(), id }),
            None => {
                let (repository, tag) = image::reference(&pinned.name);
                let options =
                    TagImageOptions { repo: Some(repository.to_owned()), tag: Some(tag.to_owned()) };
                docker.tag_image(&id, Some(options)).await?;
            }
        }
    }
    Ok(())
}

async fn run(mut command: Command, words: &[&str]) -> Result<(), Error> {
    command
        .env("DOCKER_HOST", format!("unix://{}", find_socket().display()))
        .arg("--progress=quiet")
        .args(words);
    Ok(program::run(command, words[0], b"", COMPOSE_WITHIN).await.map(drop)?)
}

/// The container couldn't start once the workload's addresses are gone.
fn check_ports(container: &original::Original, addresses: &[IpAddr]) -> Result<(), Error> {
    let ports = container.0.host_config.iter().flat_map(|host| host.port_bindings.iter().flatten());
    let bindings = ports.flat_map(|(_, bindings)| bindings.iter().flatten());
    let mut bound = bindings.filter_map(|binding| binding.host_ip.as_ref()?.parse::<IpAddr>().ok());
    match bound.find(|ip| addresses.contains(ip)) {
        Some(ip) => Err(Error::Network(relations::PORT_ON_ADDRESS.with(&[&container.service(), &ip]))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_compose::project::{Mount, Service};

    #[test]
    fn read_only_files_must_be_on_this_host() {
        let place = tempfile::tempdir().unwrap();
        let mount = Mount::new(MountKind::ReadOnlyFiles, "project/site".into());
        let service = Service { mounts: [("/site".into(), mount)].into(), ..Service::default() };
        let mut project = Project { services: [("app".into(), service)].into(), ..Project::default() };
        let source = Some(place.path().display().to_string());
        let created = MountPoint { source, destination: Some("/site".into()), ..MountPoint::default() };
        assert!(check_read_only_source(&project, "app", &created).is_ok(), "it was applied empty");
        let index = File { content: Content::Inline(String::new()), mode: 0o644, user: 0, group: 0 };
        project.files.insert("project/site/index".into(), index);
        assert!(check_read_only_source(&project, "app", &created).is_err());
        fs::write(place.path().join("index"), "edited").unwrap();
        assert!(check_read_only_source(&project, "app", &created).is_ok());
    }

    #[test]
    fn all_data_needs_a_destination() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("db")).unwrap();
        let mount = Mount::new(MountKind::Volume, "db".into());
        let service = Service { replicas: 1, mounts: [("/db".into(), mount)].into(), ..Service::default() };
        let project = Project { services: [("app".into(), service)].into(), ..Project::default() };
        let check = |path| {
            check_complete(&project, data.path(), &[], &[("/srv".into(), data.path().join(path))].into())
        };
        assert!(check("db").is_ok());
        assert!(matches!(check("other"), Err(Error::NoDestination { .. })));
        fs::create_dir_all(data.path().join(anonymous_path("app", "/cache"))).unwrap();
        assert!(matches!(check("db"), Err(Error::NoDestination { .. })));
    }
}

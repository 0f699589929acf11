//! Returns a project to Docker Compose on this host: copies its data into Compose's own volumes and directories.

use super::{
    caveats::Caveat, images, names, original, unused_sources::UnusedSources, volumes, writers::Writers,
};
use crate::{
    engine::{connect, find_socket},
    error::Error,
    image,
};
use bollard::{Docker, query_parameters::TagImageOptions};
use cluster_core::text::catalogue::relations;
use holdfast_compose::{
    Error as ProjectError,
    config::Request,
    program::{self, Program},
    project::{MountKind, Project, Source, VolumeOptions, anonymous_path},
    storage::{Storage, is_empty, keep_aside, sync},
    translate::outside_sources,
};
use holdfast_mirror::{Context as _, Entry, marks, mirror};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::IpAddr,
    os::unix::fs::{MetadataExt as _, chown},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const COMPOSE_WITHIN: Duration = Duration::from_secs(900);
/// A mount point can't be renamed, so its new and its former content get directories in it, whose names begin with this.
const IN_MOUNT_POINT: &str = ".holdfast";

const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yaml",
    "docker-compose.override.yml",
];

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
            names::give(&docker, &project, workload, true).await;
        }
        prepared
    }

    /// Gives the containers of the workload their names again, which Compose's new containers have taken.
    pub async fn abandon(&self) {
        if let Ok(docker) = connect(&find_socket()).await {
            names::give(&docker, &self.project, &self.workload, true).await;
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
            let Some(service) = project.services.get(container.service()) else { continue };
            for mount in container.0.mounts.iter().flatten() {
                let Some((target, destination)) = mount.destination.as_ref().zip(mount.source.as_ref())
                else {
                    continue;
                };
                let path = match service.mounts.get(target) {
                    Some(known) if known.kind == MountKind::ReadOnlyFiles => continue,
                    Some(known) => known.path.clone(),
                    // The data may still have an anonymous volume of an earlier version at that place.
                    None if service.has_mount_at(target) => continue,
                    None => anonymous_path(container.service(), target),
                };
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
        let writers = Writers::find(docker, workload, &[]).await?;
        for (destination, source) in found {
            if let Some(container) = writers.of(&destination) {
                return Err(Error::PathInUse(container, destination));
            }
            if !sources.values().any(|outer: &PathBuf| source.starts_with(outer)) {
                check_replaceable(&destination)?;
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
        let unused = UnusedSources { project: &project, workload, data, mounted, writers: &writers };
        let left_behind = unused.add_to(docker, &mut sources).await?;
        let services: BTreeSet<String> =
            created.iter().map(|container| container.service().to_owned()).collect();
        let mut caveats = Caveat::of_destinations(docker, &project, data, &sources, &writers).await?;
        caveats.extend(left_behind.into_iter().map(Caveat::LeftBehind));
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
            caveats,
        })
    }

    /// One pass of the copies, each beside its destination. Blocks.
    pub fn copy(&self) -> Result<(), ProjectError> {
        for (destination, source) in &self.sources {
            destination.parent().map_or(Ok(()), fs::create_dir_all).at("create", destination)?;
            mirror(source, &staging(destination), &|| false)?;
            sync(&staging(destination))?;
        }
        Ok(())
    }

    /// Makes the last pass, and puts the copies in place. The workload must be stopped. Returns what they have replaced.
    pub fn finish(&self, node: &str) -> Result<Vec<PathBuf>, ProjectError> {
        self.copy()?;
        let mut kept = Vec::new();
        for destination in self.sources.keys() {
            keep_definitions(&self.definitions, destination)?;
        }
        for destination in self.sources.keys() {
            // The operator's shell would follow the project's directory to its new name.
            let is_project_directory = self.definitions.iter().any(|file| file.starts_with(destination));
            if (is_mount_point(destination) || is_project_directory) && destination.is_dir() {
                kept.extend(exchange_content(destination, &staging(destination))?);
                marks::set_given_back(destination, &self.workload);
                continue;
            }
            // Only an empty directory can be removed like this.
            if fs::remove_dir(destination).is_err() && destination.exists() {
                kept.push(keep_aside(destination)?);
            }
            marks::set_given_back(&staging(destination), &self.workload);
            fs::rename(staging(destination), destination).at("rename", destination)?;
            holdfast_common::files::sync_parent(destination)
                .map_err(io::Error::other)
                .at("sync", destination)?;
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

/// Compose reads an override file and `.env` by itself, so these are listed even if they don't exist.
fn definitions_of(request: &Request) -> Vec<PathBuf> {
    let entries = fs::read_dir(request.directory()).into_iter().flatten().flatten();
    let found = entries
        .filter(|entry| marks::is_definition(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path());
    let implied = OVERRIDE_FILES.iter().chain(&[".env"]).map(|name| request.directory().join(name));
    request.files.iter().chain(&request.env_files).cloned().chain(found).chain(implied).collect()
}

/// A project that mounts its own directory has its Compose files in the data, as they were at the adoption.
fn keep_definitions(definitions: &[PathBuf], destination: &Path) -> Result<(), ProjectError> {
    let staging = staging(destination);
    for file in definitions.iter().filter(|file| *file != destination) {
        let Ok(copy) = file.strip_prefix(destination).map(|rest| staging.join(rest)) else { continue };
        let directory = copy.parent().unwrap_or(&staging);
        // A service may have replaced a directory by a link.
        let is_inside =
            directory.ancestors().take_while(|above| *above != staging).all(|above| !above.is_symlink());
        if is_inside && file.is_file() {
            fs::create_dir_all(directory).at("create", directory)?;
            mirror(file, &copy, &|| false)?;
            sync(&copy)?;
        } else if is_inside && copy.is_file() && OVERRIDE_FILES.iter().any(|name| copy.ends_with(name)) {
            keep_aside(&copy)?;
        }
    }
    Ok(())
}

/// A subvolume or a dataset counts, too.
fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|about| about.dev());
    holdfast_common::mounts::is_mount_point(path).unwrap_or(false)
        || (path.is_dir() && path.parent().and_then(device) != device(path))
}

fn check_replaceable(destination: &Path) -> Result<(), ProjectError> {
    if is_mount_point(destination) && !destination.is_dir() {
        return Ok(Err(io::Error::other("it is a mount point; unmount it")).at("replace", destination)?);
    }
    Ok(())
}

/// On the file system of the destination.
fn staging(destination: &Path) -> PathBuf {
    if is_mount_point(destination) {
        staging_inside(destination)
    } else {
        destination.with_added_extension("holdfast-copy")
    }
}

fn staging_inside(mount_point: &Path) -> PathBuf {
    mount_point.join(format!("{IN_MOUNT_POINT}-copy"))
}

/// Replaces the entries of a directory by those of its staged copy. Returns where the former ones are, if it had any.
fn exchange_content(directory: &Path, staged: &Path) -> Result<Option<PathBuf>, ProjectError> {
    let is_inside = staged.starts_with(directory);
    let move_entries = |from: &Path, to: &Path| -> Result<(), ProjectError> {
        for name in Entry::existing(from)?.names()? {
            // Earlier give-backs have kept these, and an adoption may have copied them in.
            if !is_inside || !name.to_string_lossy().starts_with(IN_MOUNT_POINT) {
                fs::rename(from.join(&name), to.join(&name)).at("rename", &from.join(&name))?;
            }
        }
        Ok(())
    };
    let former =
        if is_inside { directory.join(IN_MOUNT_POINT) } else { directory.with_added_extension("holdfast") };
    fs::create_dir_all(&former).at("create", &former)?;
    // An interrupted give-back has left its files here.
    if !is_empty(&former)? {
        keep_aside(&former)?;
        fs::create_dir(&former).at("create", &former)?;
    }
    move_entries(directory, &former)?;
    let kept = if fs::remove_dir(&former).is_ok() { None } else { Some(keep_aside(&former)?) };
    move_entries(staged, directory)?;
    let about = fs::metadata(staged).at("read", staged)?;
    chown(directory, Some(about.uid()), Some(about.gid()))
        .and_then(|()| fs::set_permissions(directory, about.permissions()))
        .at("set the owner and mode of", directory)?;
    fs::remove_dir_all(staged).at("remove", staged)?;
    sync(directory)?;
    Ok(kept)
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
    fn all_data_needs_a_destination() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("db")).unwrap();
        let mount = Mount {
            kind: MountKind::Volume,
            path: "db".into(),
            subpath: None,
            read_only: false,
            selinux: None,
        };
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

    #[test]
    fn the_content_of_a_mount_point_is_exchanged_and_kept() {
        let disk = tempfile::tempdir().unwrap();
        let (disk, staged) = (disk.path(), staging_inside(disk.path()));
        fs::write(disk.join("table"), "1").unwrap();
        for (number, text) in [(1, "2"), (2, "3")] {
            fs::create_dir(&staged).unwrap();
            fs::write(staged.join("table"), text).unwrap();
            let kept = exchange_content(disk, &staged).unwrap().unwrap();
            assert_eq!(fs::read_to_string(disk.join("table")).unwrap(), text);
            assert_eq!(fs::read_to_string(kept.join("table")).unwrap(), number.to_string());
            assert_eq!(fs::read_dir(disk).unwrap().count(), number + 1);
        }
    }

    #[test]
    fn a_project_directory_stays_the_same_directory() {
        let place = tempfile::tempdir().unwrap();
        let project = place.path().join("bot");
        for (directory, text) in [(&project, "old"), (&staging(&project), "new")] {
            fs::create_dir(directory).unwrap();
            fs::write(directory.join(".holdfast.toml"), text).unwrap();
        }
        let inode = fs::metadata(&project).unwrap().ino();
        let kept = exchange_content(&project, &staging(&project)).unwrap().unwrap();
        let read = |directory: &PathBuf| fs::read_to_string(directory.join(".holdfast.toml")).unwrap();
        assert_eq!([&project, &kept].map(read), ["new", "old"]);
        assert!(fs::metadata(&project).unwrap().ino() == inode && !kept.starts_with(&project));
    }

    #[test]
    fn the_present_compose_file_replaces_that_of_the_adoption() {
        let place = tempfile::tempdir().unwrap();
        let project = place.path().join("bot");
        let names = ["compose.yaml", "compose.override.yaml", "notes"];
        for (directory, text) in [(&project, "present"), (&staging(&project), "of the adoption")] {
            fs::create_dir(directory).unwrap();
            names.iter().for_each(|name| fs::write(directory.join(name), text).unwrap());
        }
        let deleted = staging(&project).join("compose.override.yml");
        fs::write(&deleted, "of the adoption").unwrap();
        let request = Request { files: vec![project.join("compose.yaml")], ..Request::default() };
        keep_definitions(&definitions_of(&request), &project).unwrap();
        let read = |name| fs::read_to_string(staging(&project).join(name)).unwrap();
        assert_eq!(names.map(read), ["present", "present", "of the adoption"]);
        assert!(!deleted.exists());
    }
}

//! Provides everything that the containers of a plan need, and has Compose create them. It starts none.

use super::{ProjectSettings, containers::Containers, images, networks, original};
use crate::{
    client::{delete, socket},
    container::{LABEL, LOG_FILE_SIZE, LOG_FILES, WORKLOAD_LABEL},
    discard,
    error::Error,
    names::{self, NameService},
    output::say,
};
use bollard::{
    Docker,
    models::{ContainerCreateBody, HostConfig, Mount, MountType, VolumeCreateRequest},
    query_parameters::{CreateContainerOptions, InspectImageOptions, RemoveVolumeOptions},
};
use cluster_core::{ledger::PinnedImage, text::ToText as _};
use holdfast_common::mounts::volume::SpaceRequests;
use holdfast_compose::{
    Error as ProjectError,
    mask::Mask,
    networks::NETWORK_LABEL,
    plan::{Plan, Site, Version},
    program::{self, Program},
    project::Project,
    storage::{Seed, Storage, is_empty},
};
use holdfast_mirror::Pass;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    io,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::sync::OnceCell;

/// Creating a container may copy its whole image.
const CREATE_WITHIN: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub struct Provider {
    pub containers: Containers,
    pub(super) settings: Arc<ProjectSettings>,
    site: Arc<Site>,
    /// Found once, because all services of an instance must be in the same networks.
    has_namesake: Arc<OnceCell<bool>>,
    storage: Arc<Mutex<Storage>>,
}

impl Provider {
    pub fn new(settings: &ProjectSettings, docker: &Docker) -> Result<Self, Error> {
        let (client, storage) = (&settings.client, Storage::open(&settings.data)?);
        let files =
            client.files.as_ref().ok_or_else(|| io::Error::other("/run/holdfast can't be written"))?;
        let mut labels = client.labels.clone();
        labels.extend([
            (LABEL.to_owned(), "true".to_owned()),
            (WORKLOAD_LABEL.to_owned(), settings.workload.clone()),
        ]);
        let site = Site {
            name: client.name.clone(),
            node: settings.node.clone(),
            labels,
            cgroup_parent: client.cgroup_parent.clone(),
            data: storage.root().to_owned(),
            memory: files.directory().to_owned(),
            ports: settings.ports.clone(),
            name_server: NameService::of_project(client).map(|_| names::SERVER),
            logging: json!({ "driver": "json-file", "options": { "max-size": LOG_FILE_SIZE, "max-file": LOG_FILES } }),
            has_namesake: false,
            joined_networks: settings.other_networks.joined.clone(),
        };
        Ok(Self {
            containers: Containers::new(docker.clone(), client.clone()),
            settings: Arc::new(settings.clone()),
            site: Arc::new(site),
            has_namesake: Arc::default(),
            storage: Arc::new(Mutex::new(storage)),
        })
    }

    pub(super) const fn docker(&self) -> &Docker {
        &self.containers.docker
    }

    /// A long copy mustn't hold up the output and the name service of running containers.
    pub(super) async fn with_storage<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Storage) -> Result<T, ProjectError> + Send + 'static,
    ) -> Result<T, Error> {
        let storage = self.storage.clone();
        let work = move || work(&mut storage.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(tokio::task::spawn_blocking(work).await.map_err(io::Error::other)??)
    }

    pub async fn prepare(&self) -> Result<(), Error> {
        let plan = self.plan().await?;
        if self.awaits_adoption(&plan.version.project).await? {
            say("copying the data of the running project");
        }
        self.copy_in(Pass::Early, &plan.version.project).await
    }

    /// The plan of a new instance, with the data in its places.
    pub async fn plan(&self) -> Result<Arc<Plan>, Error> {
        let plan = self.load_plan().await?;
        self.continue_last_use(&plan).await?;
        self.make_room(&plan.version.project).await.map(|()| plan)
    }

    /// Checks whatever can be checked before any service is stopped.
    pub async fn plan_update(&self) -> Result<Arc<Plan>, Error> {
        let plan = self.load_plan().await?;
        let checked = plan.clone();
        self.with_storage(move |storage| storage.check_succession(&checked)).await?;
        self.make_room(&plan.version.project).await?;
        self.check(&plan).await?;
        self.provide_host_paths(&plan).await.map(|()| plan)
    }

    pub async fn continue_last_use(&self, plan: &Arc<Plan>) -> Result<(), Error> {
        let plan = plan.clone();
        self.with_storage(move |storage| storage.continue_last_use(&plan)).await
    }

    pub async fn confirm(&self, plan: &Arc<Plan>) {
        let plan = plan.clone();
        if let Err(error) = self.with_storage(move |storage| storage.confirm(&plan)).await {
            say(&error.to_string());
        }
    }

    /// Reads the installed version, and provides its images.
    async fn load_plan(&self) -> Result<Arc<Plan>, Error> {
        let version = Version::load(&self.settings.installation)?;
        let mut local = BTreeMap::new();
        for (name, service) in &version.project.services {
            let pinned = self.pinned(&service.image).await?;
            let found = images::provide(self.docker(), &self.settings.client, &pinned).await?;
            if let Some(digest) = images::digest_of(&found, &pinned.name).filter(|_| !pinned.is_pinned()) {
                let name = pinned.name.clone();
                self.with_storage(move |storage| {
                    storage.note_digest(&name, digest);
                    Ok(())
                })
                .await?;
            }
            local.insert(name.clone(), images::describe(&found, &pinned.name));
        }
        let has_namesake =
            *self.has_namesake.get_or_try_init(|| self.find_namesake(&version.project)).await?;
        Ok(Arc::new(Plan::new(version, &Site { has_namesake, ..Site::clone(&self.site) }, &local)))
    }

    fn has_originals(&self, project: &Project) -> bool {
        project.original.as_ref().is_some_and(|original| original.node == self.settings.node)
    }

    /// Whether this host has containers of another installation with the project's name.
    async fn find_namesake(&self, project: &Project) -> Result<bool, Error> {
        if !project.as_compose || self.has_originals(project) {
            return Ok(false);
        }
        let found =
            !original::find(self.docker(), &project.name).await?.iter().all(super::names::is_set_aside);
        if found {
            say(&format!(
                "this host has another project named {}, so the default networks that no other project joins get other names",
                project.name
            ));
        }
        Ok(found)
    }

    /// An image that wasn't recorded at `apply` stays what it was at its first start.
    async fn pinned(&self, image: &PinnedImage) -> Result<PinnedImage, Error> {
        let mut image = image.clone();
        self.with_storage(move |storage| {
            if !image.is_pinned() {
                image.digest = storage.digest_of(&image.name);
            }
            Ok(image)
        })
        .await
    }

    /// Creates all containers of a new instance. Returns the services that start without data.
    pub async fn create_all(&self, plan: &Arc<Plan>) -> Result<BTreeSet<String>, Error> {
        let project = &plan.version.project;
        discard::remove_labelled(self.docker(), &format!("{WORKLOAD_LABEL}={}", self.settings.workload))
            .await?;
        self.save_edits_before_start(plan).await?;
        self.remove_other_files(None).await?;
        self.provide_host_paths(plan).await?;
        if self.awaits_adoption(project).await? {
            return self.adopt(plan).await;
        }
        if self.has_originals(project)
            && original::find(self.docker(), &project.name).await?.iter().any(original::Original::runs)
        {
            return Err(Error::OriginalRuns(project.name.clone()));
        }
        let fresh = self.create(plan, &plan.services.keys().cloned().collect()).await?;
        self.commit(plan).await.map(|()| fresh)
    }

    /// The original containers run until the new ones exist, and run again if anything fails before those may write.
    async fn adopt(&self, plan: &Arc<Plan>) -> Result<BTreeSet<String>, Error> {
        let (project, all) = (&plan.version.project, plan.services.keys().cloned().collect());
        if project.has_fixed_networks() {
            self.check(plan).await?;
        } else {
            self.provide_mounts(plan, &all).await?;
            self.create_missing(plan).await?;
        }
        // `prepare` was another process, so this one doesn't know yet which files are equal.
        self.copy_in(Pass::Early, project).await?;
        let originals = original::find(self.docker(), &project.name).await?;
        say("stopping the original containers, and copying what they have written since");
        let takeover = async {
            original::stop(self.docker(), &originals, project).await?;
            if project.has_fixed_networks() && !project.as_compose {
                original::remove_networks(self.docker(), &project.name).await?;
            }
            let fresh = self.create(plan, &all).await?;
            original::disable_restarts(self.docker(), &originals).await?;
            self.commit(plan).await.map(|()| fresh)
        };
        let error = match takeover.await {
            Ok(fresh) => return Ok(fresh),
            Err(error) => error,
        };
        original::resume(self.docker(), &originals, project).await;
        let (project, why) = (project.clone(), error.to_text());
        self.with_storage(move |storage| storage.note_failed_adoption(&project, &why)).await?;
        Err(error)
    }

    async fn awaits_adoption(&self, project: &Project) -> Result<bool, Error> {
        let project = project.clone();
        self.with_storage(move |storage| Ok(storage.awaits_adoption(&project))).await
    }

    /// Creates the containers of these services, which mustn't exist. Returns those that start without data.
    pub async fn create(
        &self,
        plan: &Arc<Plan>,
        services: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        self.copy_in(Pass::Last, &plan.version.project).await?;
        self.carry_edits(&plan.version.project).await?;
        let fresh = self.provide_mounts(plan, services).await?;
        let (planned, services) = (plan.clone(), services.clone());
        for seed in self.with_storage(move |storage| Ok(storage.seeds(&planned, &services))).await? {
            self.seed(seed).await?;
        }
        self.create_missing(plan).await.map(|()| fresh)
    }

    async fn provide_mounts(
        &self,
        plan: &Arc<Plan>,
        services: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        let (plan, services) = (plan.clone(), services.clone());
        self.with_storage(move |storage| storage.provide_mounts(&plan, &services)).await
    }

    async fn provide_host_paths(&self, plan: &Arc<Plan>) -> Result<(), Error> {
        for (name, options) in &plan.version.project.created_volumes {
            super::volumes::provide(self.docker(), name, options).await?;
        }
        let plan = plan.clone();
        self.with_storage(move |storage| storage.provide_host_paths(&plan.version.project)).await
    }

    pub async fn commit(&self, plan: &Arc<Plan>) -> Result<(), Error> {
        let (project, committed) = (&plan.version.project, plan.clone());
        let copied = self.pending_imports(project).await?;
        self.with_storage(move |storage| storage.commit(&committed)).await?;
        self.mark_originals(project, &copied).await;
        self.give_names(project).await;
        Ok(())
    }

    async fn give_names(&self, project: &Project) {
        super::names::give(self.docker(), project, &self.settings.workload, self.has_originals(project))
            .await;
    }

    /// Creates the containers again that someone has removed.
    pub async fn replace_missing(&self, plan: &Plan) -> Result<(), Error> {
        self.create_missing(plan).await?;
        self.give_names(&plan.version.project).await;
        Ok(())
    }

    pub async fn check_networks(&self, present: &Plan, next: &Plan) -> Result<(), Error> {
        networks::check_changes(self.docker(), present, next, &self.settings.workload).await
    }

    /// Saves and reports what was changed on this host in the read-only files of `plan`.
    pub async fn save_edits(&self, plan: &Arc<Plan>) -> Result<(), Error> {
        let plan = plan.clone();
        self.with_storage(move |storage| {
            for edit in storage.save_edits(&plan)? {
                say(&format!(
                    "{} was changed outside Holdfast, and a start overwrites it; the change is saved as {}",
                    edit.path.display(),
                    edit.copy.display()
                ));
            }
            Ok(())
        })
        .await
    }

    /// As `save_edits`, but a failure is only logged.
    pub async fn try_save_edits(&self, plan: &Arc<Plan>) {
        if let Err(error) = self.save_edits(plan).await {
            say(&format!("can't save the changes of read-only files: {error}"));
        }
    }

    /// The last instance may have been killed. An edit that can't be copied mustn't prevent the start.
    async fn save_edits_before_start(&self, plan: &Arc<Plan>) -> Result<(), Error> {
        if let Err(error) = self.save_edits(plan).await {
            let kept = self.with_storage(|storage| storage.keep_read_only_files()).await?;
            say(&format!("{error}; the earlier read-only files are kept in {}", kept.display()));
        }
        Ok(())
    }

    pub async fn remove_other_files(&self, plan: Option<Arc<Plan>>) -> Result<(), Error> {
        let site = self.site.clone();
        self.with_storage(move |storage| storage.remove_other_files(plan.as_deref(), &site.memory)).await
    }

    /// Only the engine knows how large the files are. If they don't fit, the volume gets room for the whole image.
    async fn seed(&self, seed: Seed) -> Result<(), Error> {
        let Err(error) = self.try_seed(seed.clone()).await else { return Ok(()) };
        let Some(volume) = SpaceRequests::of_mount(&self.site.data) else { return Err(error) };
        let image = self.docker().inspect_image(&seed.image_id, None::<InspectImageOptions>).await?;
        let bytes = image.size.unwrap_or_default().unsigned_abs();
        let directory = seed.directory.clone();
        let is_untouched = self.with_storage(move |storage| {
            volume.make_room(storage.root(), bytes);
            is_empty(&directory)
        });
        if is_untouched.await? { self.try_seed(seed).await } else { Err(error) }
    }

    async fn try_seed(&self, seed: Seed) -> Result<(), Error> {
        let begun = seed.clone();
        let Some(directory) = self.with_storage(move |storage| storage.begin_seed(&begun)).await? else {
            return Ok(());
        };
        self.copy_from_image(&seed, &directory).await?;
        self.with_storage(move |storage| storage.finish_seed(&seed, &directory)).await
    }

    /// The engine fills an empty volume when it creates a container. The services themselves get plain binds: a volume would
    /// leave a mount in the engine's directory, which keeps the data's file system busy while the engine hangs.
    async fn copy_from_image(&self, seed: &Seed, directory: &Path) -> Result<(), Error> {
        let name = format!("{}-seed", self.site.name);
        let labels: HashMap<String, String> = self.site.labels.clone().into_iter().collect();
        let options = [("type", "none"), ("o", "bind"), ("device", &directory.to_string_lossy())];
        let volume = VolumeCreateRequest {
            name: Some(name.clone()),
            driver_opts: Some(options.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
            labels: Some(labels.clone()),
            ..VolumeCreateRequest::default()
        };
        let mount = Mount {
            typ: Some(MountType::VOLUME),
            source: Some(name.clone()),
            target: Some(seed.target.clone()),
            ..Mount::default()
        };
        let container = ContainerCreateBody {
            image: Some(seed.image_id.clone()),
            entrypoint: Some(vec!["never-started".to_owned()]),
            labels: Some(labels),
            host_config: Some(HostConfig { mounts: Some(vec![mount]), ..HostConfig::default() }),
            ..ContainerCreateBody::default()
        };
        self.docker().create_volume(volume).await?;
        let created = self
            .docker()
            .clone()
            .with_timeout(CREATE_WITHIN)
            .create_container(None::<CreateContainerOptions>, container)
            .await;
        if let Ok(created) = &created {
            delete(self.docker(), &created.id).await?;
        }
        self.docker().remove_volume(&name, None::<RemoveVolumeOptions>).await?;
        Ok(created.map(drop)?)
    }

    /// Removes the networks that `next` defines in another way. Their containers must be gone.
    pub async fn remove_changed_networks(&self, plan: &Plan, next: &Plan) -> Result<(), Error> {
        let networks = plan.version.project.networks.iter();
        for (key, _) in
            networks.filter(|(key, network)| next.version.project.networks.get(*key) != Some(network))
        {
            let labels = [self.containers.labels(), vec![format!("{NETWORK_LABEL}={key}")]].concat();
            discard::remove_networks(self.docker(), &labels).await?;
        }
        Ok(())
    }

    /// The host's Compose may be older than the one that has read the project.
    async fn check(&self, plan: &Plan) -> Result<(), Error> {
        self.compose(plan, &["config", "--quiet"]).await
    }

    async fn create_missing(&self, plan: &Plan) -> Result<(), Error> {
        let installation = &self.settings.installation.0;
        let lock = installation.parent().unwrap_or(installation);
        networks::provide(self.docker(), plan, lock, &self.settings.other_networks).await?;
        self.compose(plan, &["create", "--no-recreate", "--no-build"]).await
    }

    /// The file has passwords, so Compose gets it as its input.
    async fn compose(&self, plan: &Plan, words: &[&str]) -> Result<(), Error> {
        let mut command = Program::find()?.command();
        command.env("DOCKER_HOST", format!("unix://{}", socket(&self.settings.client).display()));
        command.current_dir(&self.site.memory).args(["--progress=quiet", "--file=-"]).args(words);
        match program::run(command, words[0], plan.file.to_string().as_bytes(), CREATE_WITHIN).await {
            Err(ProjectError::Program { command, why }) => Err(ProjectError::Program {
                command,
                why: Mask::new(&plan.version.project.hidden).text(&why),
            }
            .into()),
            result => Ok(result.map(drop)?),
        }
    }
}

//! Makes the workload of a project from its files, its options, and the version that the cluster has.

use super::{
    ComposeArgs, ROLLBACK_KEEPS_DATA, adoption, age,
    directories::Directories,
    edits, images, imports, invalid, is_own_file, loans,
    outside::Outside,
    sharing, sources, spec, stop_estimate,
    stored::{NewSecret, Stored},
};
use crate::{
    client::{CliClient, request_ids},
    error::CliError,
    text::clean,
    workload::state,
};
use cluster_core::{
    ledger::{AddressSpec, ComposeSource, Driver, FileSource, Kind, Storage, VolumeSpec, WorkloadSpec},
    limits::NAME_BYTES,
};
use holdfast_compose::{
    config::Request,
    differences, listing, plain_name,
    program::Program,
    project::{Limits, Project},
    translate::{Options, Translation, outside_sources, translate},
};
use holdfast_config::workload::{compose::data_path, message::from_wire};
use holdfast_proto::v1::{self, NodeState, Role};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

const USUAL_COPIES: u32 = 3;

pub struct Draft {
    spec: WorkloadSpec,
    request: Request,
    /// See `Options::named_profiles`.
    named_profiles: Vec<String>,
    allow_engine_socket: bool,
    stored: Option<Stored>,
    /// False if the project's own name was taken.
    is_named: bool,
}

pub struct Completed {
    pub spec: WorkloadSpec,
    /// `None` if the project is unchanged, and in a dry run.
    pub new_secret: Option<NewSecret>,
    pub notes: Vec<String>,
    pub is_dry_run: bool,
    /// These two are as in `imports::Planned`.
    pub replaces_data: bool,
    pub is_unproven: bool,
}

/// Absolute, and without links in the directory, as Compose records it.
pub fn absolute(path: impl AsRef<Path>) -> Result<PathBuf, CliError> {
    let path = path.as_ref();
    let unreadable = |error| invalid(format!("{} can't be read: {error}", path.display()));
    let whole = std::path::absolute(path).map_err(unreadable)?;
    whole.metadata().map_err(unreadable)?;
    let directory = whole.parent().unwrap_or(&whole).canonicalize().map_err(unreadable)?;
    Ok(directory.join(whole.file_name().unwrap_or_default()))
}

pub fn all_absolute(paths: &[impl AsRef<Path>]) -> Result<Vec<PathBuf>, CliError> {
    paths.iter().map(absolute).collect()
}

/// The name that a project gets without `--name`.
pub async fn default_name(request: &Request) -> Result<String, CliError> {
    let name = request.project_name(&Program::find().map_err(invalid)?).await.map_err(invalid)?;
    Ok(plain_name(&name, NAME_BYTES))
}

/// Gives `request` the options of the stored version that it lacks.
pub fn keep_options(request: &mut Request, source: &ComposeSource) -> Result<(), CliError> {
    if request.profiles.is_empty() {
        request.profiles.clone_from(&source.profiles);
    }
    if request.env_files.is_empty() {
        let files: Vec<PathBuf> =
            source.env_files.iter().map(|file| request.directory().join(file)).collect();
        request.env_files = all_absolute(&files)?;
    }
    Ok(())
}

impl Draft {
    pub async fn of_workload(client: &CliClient, spec: WorkloadSpec) -> Result<Self, CliError> {
        let source = spec.compose().map(|project| project.source.clone()).unwrap_or_default();
        let (files, env_files) = (all_absolute(&source.files)?, all_absolute(&source.env_files)?);
        let request = Request { files, env_files, profiles: source.profiles.clone(), name: None };
        let stored = Stored::read(client, &spec.name).await?;
        Ok(Self {
            spec,
            request,
            named_profiles: source.profiles,
            allow_engine_socket: source.allow_engine_socket,
            stored,
            is_named: true,
        })
    }

    pub async fn of_arguments(
        client: &CliClient,
        files: &[PathBuf],
        args: &ComposeArgs,
    ) -> Result<Self, CliError> {
        let (files, env_files) = (all_absolute(files)?, all_absolute(&args.env_file)?);
        let mut request = Request { files, env_files, profiles: args.profile.clone(), name: None };
        let name = match &args.name {
            Some(name) => name.clone(),
            None => default_name(&request).await?,
        };
        let stored = Stored::read(client, &name).await?;
        let mut spec = match &stored {
            Some(stored) => present_spec(stored)?,
            None => WorkloadSpec::new(&name, Kind::Singleton, &[]),
        };
        let source = spec.compose().map(|project| project.source.clone()).unwrap_or_default();
        keep_options(&mut request, &source)?;
        if !args.address.is_empty() {
            let known = std::mem::take(&mut spec.addresses);
            let address = |ip| {
                known.iter().find(|known| known.ip == ip).cloned().unwrap_or_else(|| AddressSpec::new(ip))
            };
            spec.addresses = args.address.iter().copied().map(address).collect();
        }
        if spec.data_directory().is_none() || args.copies.is_some() {
            let volume = add_volume(client, &mut spec).await;
            volume.copies = args.copies.unwrap_or(volume.copies);
        }
        if let Some((volume, from)) = spec.storage.volume_mut().zip(args.from.clone()) {
            volume.from = Some(from);
        }
        if let Some(partner) = &args.with {
            spec.placement.with = Some(partner.clone()).filter(|name| !name.is_empty());
        }
        if !args.ignore.is_empty() {
            spec.ignored_paths.clone_from(&args.ignore);
        }
        let allow_engine_socket = args.allow_engine_socket || source.allow_engine_socket;
        Ok(Self {
            spec,
            request,
            named_profiles: args.profile.clone(),
            allow_engine_socket,
            stored,
            is_named: args.name.is_some(),
        })
    }

    /// `workloads` are those of the cluster, and those that this command has completed so far.
    pub async fn complete(
        mut self,
        client: &CliClient,
        args: &ComposeArgs,
        workloads: &[v1::WorkloadSpec],
        dry_run: bool,
    ) -> Result<Completed, CliError> {
        let program = Program::find().map_err(invalid)?;
        if self.spec.data_directory().is_none() {
            add_volume(client, &mut self.spec).await;
        }
        let stored = self.stored.take();
        let (secret, earlier) = stored.as_ref().and_then(|stored| stored.project.clone()).unzip();
        let from = self.spec.storage.volume().and_then(|volume| volume.from.clone());
        let name = match &earlier {
            Some(earlier) => earlier.name.clone(),
            // The name of a directory may have no character that Compose accepts.
            None => self.request.project_name(&program).await.unwrap_or_else(|_| self.spec.name.clone()),
        };
        let site = adoption::Site::find(client, from, &self.request, name, earlier.is_none()).await?;
        self.request.name = Some(site.project.clone());
        let config = self.request.read(&program).await.map_err(invalid)?;
        let shell = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        holdfast_compose::shell::check(&self.request, &program, &config, shell.collect())
            .await
            .map_err(invalid)?;
        let data_node = stored.as_ref().and_then(|stored| stored.data_node());
        let mut options = self.options(args, earlier.as_ref(), &site);
        let mut outside = Outside::default();
        if options.as_compose {
            options.offers = loans::offers(&config, &self.spec.name, workloads);
            outside.sources = outside_sources(&config);
            let nodes = Vec::from_iter(data_node.into_iter().chain([site.node()]));
            options.natures = outside.survey(client, &nodes, earlier.as_ref()).await?;
        }
        let mut translation = translate(&config, &options);
        self.check_identity(&mut translation, earlier.as_ref(), &site);
        self.check_refusals(&translation, dry_run)?;
        let mut found = site.examine(client, &self.spec.name, &translation, earlier.as_ref(), args).await?;
        let unbuilt = images::unbuilt(&config, &translation, earlier.as_ref(), &found);
        if !unbuilt.is_empty() && !dry_run {
            images::build(&self.request, &program, &translation.project, &unbuilt).await?;
            found = site.examine(client, &self.spec.name, &translation, earlier.as_ref(), args).await?;
        }
        let image = match earlier {
            Some(_) => None,
            None => age::newest_image(client, &self.spec.name).await?,
        };
        let target = age::Target {
            workload: &self.spec.name,
            earlier: earlier.as_ref(),
            node: data_node,
            image,
            choice: args.choice(),
            exchanged: sources::exchanged(&translation, earlier.as_ref()).into_values().collect(),
        };
        let renamed = sources::renamed(&translation, &target, &found);
        if !renamed.is_empty() {
            options.sources.extend(renamed.clone());
            translation = translate(&config, &options);
            translation
                .notes
                .extend(renamed.values().map(|source| format!("{source} was renamed, and keeps its data")));
        }
        super::networks::complete(client, &mut translation, &self.spec.name, earlier.as_ref(), &found.node)
            .await?;
        images::pin(&mut translation, earlier.as_ref(), args.pull, &found);
        site.adopt(&mut translation, &target, &found);
        outside.examine_data_node(client, &translation, &target).await?;
        outside.check_presence(&mut translation, &options, &target, site.source_node().is_some());
        loans::compare_care(&mut translation, &self.spec.storage, workloads);
        let services = loans::images_of(&config);
        sharing::check(
            &mut translation,
            earlier.as_ref(),
            &self.spec.name,
            &services,
            workloads,
            &|source| outside.has(source),
        );
        let places = imports::examine_places(client, &translation, &target, &options.data_path).await?;
        let imports::Planned { bytes: imported_bytes, mut replaces_data, is_unproven } =
            imports::plan(&mut translation, &target, &site, &found, &outside, &places);
        replaces_data |=
            super::small_files::check(&mut translation, &target, site.source_node(), &options.data_path);
        super::elsewhere::check(client, &mut translation, &target, &found, workloads).await?;
        edits::plan(client, &mut translation, &target, site.source_node(), &options.data_path).await;
        translation.project.id =
            earlier.as_ref().map_or_else(request_ids::first, |earlier| earlier.id.clone());
        translation.project.limits = Limits::of(&self.spec);
        imports::record_choice(&mut translation.project, &target);
        let value = translation.project.pack().unwrap_or_else(|why| {
            translation.refusals.push(why.to_string());
            Vec::new()
        });
        let origin = imports::origin(&translation.project, &target, &self.spec);
        loans::check_new(client, &mut translation, earlier.as_ref(), &site, data_node.or(origin.as_deref()))
            .await?;
        self.check_refusals(&translation, dry_run)?;
        self.plan_volume(stored.as_ref(), origin, imported_bytes);
        let (source, new_secret) = match secret.filter(|_| earlier.as_ref() == Some(&translation.project)) {
            Some(unchanged) => (FileSource::Secret(unchanged), None),
            // The hosts would miss a secret that isn't stored.
            None if dry_run => (FileSource::Content(Vec::new().into()), None),
            None => {
                let secret = NewSecret::new(&self.spec.name, value);
                (FileSource::Secret(secret.name.clone()), Some(secret))
            }
        };
        let mut notes = self.notes(&translation, earlier.as_ref(), dry_run);
        if dry_run && earlier.is_none() {
            notes.extend(stop_estimate::note(client, &translation.project).await);
        }
        let spec = self.into_spec(translation, source);
        super::networks::check_ports(&spec, workloads)?;
        Ok(Completed { spec, new_secret, notes, is_dry_run: dry_run, replaces_data, is_unproven })
    }

    /// Without `natures` and `offers`, for which the cluster must be asked.
    fn options(&self, args: &ComposeArgs, earlier: Option<&Project>, site: &adoption::Site) -> Options {
        let new = Project { as_compose: true, ..Project::default() };
        let present = earlier.unwrap_or(&new);
        Options {
            as_compose: args.as_compose || present.as_compose,
            allow_engine_socket: self.allow_engine_socket,
            addresses: self.spec.addresses.iter().map(|address| address.ip).collect(),
            data_path: self.spec.data_directory().unwrap_or_default().to_owned(),
            named_profiles: self.named_profiles.clone(),
            sources: present.sources.clone(),
            is_adoption: earlier.is_none() && site.has_containers(),
            ignored_access: present.ignored_access.clone(),
            data_paths: present.data_paths().into_iter().map(str::to_owned).collect(),
            ignored_paths: self.spec.ignored_paths.clone(),
            natures: BTreeMap::new(),
            home: std::env::home_dir(),
            offers: Vec::new(),
            loans: present.loans.clone(),
        }
    }

    /// Many projects are in a directory with a name like `docker`, and a test installation is named like the real one.
    fn check_identity(
        &self,
        translation: &mut Translation,
        earlier: Option<&Project>,
        site: &adoption::Site,
    ) {
        let Some(earlier) = earlier.filter(|_| !self.is_named) else { return };
        let (name, services) = (&self.spec.name, &translation.project.services);
        let sign = if earlier.services.keys().all(|name| !services.contains_key(name)) {
            format!("the workload {name} has none of these services")
        } else if let Some(node) = site.node_of_other_installation(earlier) {
            format!("{node} has containers of its own, which the workload {name} hasn't adopted")
        } else {
            return;
        };
        translation.refusals.push(format!(
            "{sign}, so this is probably another project; choose a name with --name, or replace the workload with --name {name}"
        ));
    }

    fn check_refusals(&self, translation: &Translation, dry_run: bool) -> Result<(), CliError> {
        if translation.refusals.is_empty() {
            return Ok(());
        }
        let refusals = translation.refusals.iter().map(|refusal| format!("error: {refusal}"));
        let notes = translation.overview.iter().chain(&translation.notes).filter(|_| dry_run).cloned();
        let lines = listing::join_similar(&Vec::from_iter(notes.chain(refusals)));
        let lines: String = lines.into_iter().map(|line| format!("\n  {}", clean(&line))).collect();
        let file = clean(&self.request.files[0].to_string_lossy()).into_owned();
        Err(CliError::InvalidFiles(format!("{file} can't be applied as it is:{lines}")))
    }

    /// A new volume begins on the host that has the data, with room for it.
    fn plan_volume(&mut self, stored: Option<&Stored>, origin: Option<String>, imported_bytes: u64) {
        let present = stored.and_then(|stored| stored.workload.spec.as_ref()?.data.as_ref());
        let Some(volume) = self.spec.storage.volume_mut() else { return };
        match present {
            Some(present) => {
                volume.from = volume.from.take().or_else(|| present.from.clone());
                volume.expected_bytes = present.expected_bytes();
            }
            None => {
                volume.from = origin.or(volume.from.take());
                volume.expected_bytes = imported_bytes;
            }
        }
    }

    fn notes(&self, translation: &Translation, earlier: Option<&Project>, dry_run: bool) -> Vec<String> {
        let overview = translation.overview.iter().filter(|_| dry_run || earlier.is_none());
        let mut notes: Vec<String> = overview.chain(&translation.notes).cloned().collect();
        if self.spec.addresses.is_empty() && !translation.ports.is_empty() {
            notes.push(
                "warning: it has no address, so its ports move to another host's address; add --address"
                    .to_owned(),
            );
        }
        if earlier.is_none() && translation.project.imports.is_empty() && self.spec.storage.backup().is_some()
        {
            notes.push(
                "if no host has its data but its repository has snapshots, it begins with the newest one, which lacks all \
                 later writes, also those of Compose after a give-back"
                    .to_owned(),
            );
        }
        let mut notes = listing::join_similar(&notes);
        let changes =
            earlier.map(|earlier| differences::between(earlier, &translation.project)).unwrap_or_default();
        if !changes.is_empty() {
            notes.extend(changes);
            let of_data =
                earlier.iter().flat_map(|earlier| differences::of_data(earlier, &translation.project));
            notes.extend(listing::join_similar(&Vec::from_iter(of_data)));
            notes.push(ROLLBACK_KEEPS_DATA.to_owned());
        }
        notes
    }

    fn into_spec(self, translation: Translation, project_file: FileSource) -> WorkloadSpec {
        let Self { spec, request, allow_engine_socket, .. } = self;
        let relative = |paths: &[PathBuf]| -> Vec<String> {
            paths
                .iter()
                .map(|path| path.strip_prefix(request.directory()).unwrap_or(path).display().to_string())
                .collect()
        };
        let source = ComposeSource {
            files: relative(&request.files),
            env_files: relative(&request.env_files),
            profiles: request.profiles.clone(),
            allow_engine_socket,
        };
        let directories = Directories::of(&translation);
        let mut spec = spec::complete(spec, source, translation, project_file);
        if let Driver::Compose(project) = &mut spec.driver {
            directories.add_to(project);
        }
        spec
    }
}

/// The settings that a Compose file on the command line leaves as they are.
fn present_spec(stored: &Stored) -> Result<WorkloadSpec, CliError> {
    let known = stored.workload.spec.clone().unwrap_or_default();
    let name = &known.name;
    if known.compose.is_none() {
        return Err(invalid(format!(
            "the workload {name} is no Compose project; choose another name with --name"
        )));
    }
    if known.files.keys().any(|path| !is_own_file(&known, path)) {
        return Err(invalid(format!(
            "the workload {name} has `files` of its own; apply its workload file instead"
        )));
    }
    let mut spec = from_wire(&known).map_err(invalid)?;
    spec.files.clear();
    spec.ports.clear();
    spec.port_protocols.clear();
    Ok(spec)
}

/// Returns the workload's volume, which gets the defaults if it is new.
async fn add_volume<'s>(client: &CliClient, spec: &'s mut WorkloadSpec) -> &'s mut VolumeSpec {
    let nodes = state::nodes(client).await;
    let hosts =
        nodes.iter().filter(|node| node.role() != Role::Witness && node.state() != NodeState::Left).count();
    let copies =
        if hosts < USUAL_COPIES as usize && hosts > 0 { *VolumeSpec::COPIES.start() } else { USUAL_COPIES };
    let path = spec.data_directory().map_or_else(|| data_path(&spec.name), str::to_owned);
    if !spec.storage.has_volume() {
        let snapshots = spec.storage.snapshots().cloned().map(Box::new);
        spec.storage = Storage::Volume { volume: Box::new(VolumeSpec::new(&path, copies)), snapshots };
    }
    spec.storage.volume_mut().expect("a project is no database")
}

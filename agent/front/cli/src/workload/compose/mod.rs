//! Compose projects on the command line. `apply` has Docker Compose read each one, stores it as a secret, and completes
//! the workload that runs it.

mod adoption;
mod age;
pub(super) mod directories;
mod draft;
mod edits;
mod elsewhere;
pub(super) mod give_back;
mod images;
mod imports;
mod loans;
mod mismatch;
mod networks;
mod outside;
mod sharing;
pub(super) mod show;
mod small_files;
mod sources;
mod spec;
mod stop_estimate;
mod stored;

use crate::{
    client::CliClient,
    error::{CliError, failure},
};
use clap::Args;
use draft::{Completed, Draft};
use holdfast_compose::project::{Choice, Installation};
use holdfast_config::workload::{
    is_name,
    message::{from_wire, to_wire},
    not_a_name,
};
use holdfast_proto::v1::{PlanAction, PlannedChange, WorkloadSpec};
use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

pub const ROLLBACK_KEEPS_DATA: &str =
    "a rollback brings the earlier services back, but doesn't undo changes to the data, such as a migration";

#[derive(Clone, Debug, Default, Args, PartialEq, Eq)]
#[command(next_help_heading = "Options for a Compose file (those left out keep their values)")]
pub struct ComposeArgs {
    /// The name of the workload (default: that of the project)
    #[arg(long)]
    pub name: Option<String>,
    /// An address that moves with the project; its published ports are reached there
    #[arg(long, value_name = "IP")]
    pub address: Vec<IpAddr>,
    /// How many hosts keep its data (default: 3, or 2 in a smaller cluster)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..=5))]
    pub copies: Option<u32>,
    /// The workload on whose host the project runs (placement.with); an empty name ends that
    #[arg(long, value_name = "NAME")]
    pub with: Option<String>,
    /// The node whose containers and volumes are adopted (default: this host)
    #[arg(long, value_name = "NODE")]
    pub from: Option<String>,
    /// A path in the containers, or a mounted absolute path, whose content needn't move (data.ignore); repeat it for each path
    #[arg(long, value_name = "PATH")]
    pub ignore: Vec<String>,
    /// Also run the services of this profile
    #[arg(long)]
    pub profile: Vec<String>,
    /// Read variables from this file instead of .env
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Let services mount the engine's socket, although what they start through it could run on two hosts
    #[arg(long)]
    pub allow_engine_socket: bool,
    /// Give a project of release 0.3 the names, mounts and restart rules that Compose would; this restarts it
    #[arg(long)]
    pub as_compose: bool,
    /// Record the newest image for each tag, instead of keeping the recorded one
    #[arg(long)]
    pub pull: bool,
    /// Use the host's volumes and directories, although Holdfast has newer data of them, which is kept; also for workload files
    #[arg(long)]
    pub replace_data: bool,
    /// Use the data that Holdfast has of the project's volumes and directories, although other data is newer, which is kept
    #[arg(long, conflicts_with = "replace_data")]
    pub keep_data: bool,
}

impl ComposeArgs {
    const fn choice(&self) -> Choice {
        match (self.replace_data, self.keep_data) {
            (true, _) => Choice::Host,
            (false, true) => Choice::Workload,
            (false, false) => Choice::Newest,
        }
    }

    pub fn check(&self, compose_files: &[PathBuf]) -> Result<(), CliError> {
        if compose_files.is_empty()
            && *self
                != (Self {
                    as_compose: self.as_compose,
                    pull: self.pull,
                    replace_data: self.replace_data,
                    keep_data: self.keep_data,
                    ..Self::default()
                })
        {
            let what = "options such as --name, --address and --copies are for a Compose file (*.yaml); a workload file has keys for them";
            return Err(CliError::Usage(what.to_owned()));
        }
        match self.name.as_deref().filter(|name| !is_name(name) || name.starts_with('-')) {
            Some(name) => Err(CliError::Usage(format!("--name: {}", not_a_name(name)))),
            None => Ok(()),
        }
    }
}

pub fn is_compose_file(path: &Path) -> bool {
    let is_yaml = |extension: &std::ffi::OsStr| {
        extension.eq_ignore_ascii_case("yaml") || extension.eq_ignore_ascii_case("yml")
    };
    path.extension().is_some_and(is_yaml) && !path.is_dir()
}

/// Whether `apply` has added this file to the workload of a project.
pub fn is_own_file(spec: &WorkloadSpec, path: &str) -> bool {
    spec.compose.is_some() && Path::new(path).starts_with(Installation::of(&spec.name).0)
}

/// The projects of one `apply`.
pub struct Projects(Vec<Completed>);

/// Completes the projects among `specs`, and adds the one of `files`.
pub async fn complete(
    client: &CliClient,
    files: &[PathBuf],
    args: &ComposeArgs,
    dry_run: bool,
    specs: &mut Vec<WorkloadSpec>,
) -> Result<Projects, CliError> {
    let mut projects = Vec::new();
    let mut workloads = Vec::new();
    if !files.is_empty() || specs.iter().any(|spec| spec.compose.is_some()) {
        let present = super::all(client).await?.into_iter().filter(|workload| !workload.deleted);
        workloads.extend(present.filter_map(|workload| workload.spec));
    }
    for message in specs.iter_mut().filter(|message| message.compose.is_some()) {
        let spec = from_wire(message).map_err(|error| CliError::InvalidFiles(error.to_string()))?;
        let completed =
            Draft::of_workload(client, spec).await?.complete(client, args, &workloads, dry_run).await?;
        *message = to_wire(&completed.spec);
        workloads.retain(|known| known.name != message.name);
        workloads.push(message.clone());
        projects.push(completed);
    }
    if !files.is_empty() {
        let completed = Draft::of_arguments(client, files, args)
            .await?
            .complete(client, args, &workloads, dry_run)
            .await?;
        specs.push(to_wire(&completed.spec));
        projects.push(completed);
    }
    if args.keep_data && projects.is_empty() {
        return Err(CliError::Usage(
            "--keep-data is for Compose projects; for other workloads, see `holdfast data choose`".to_owned(),
        ));
    }
    // The agent decides about other workloads.
    if args.replace_data
        && projects.len() == specs.len()
        && projects.iter().all(|project| !project.replaces_data)
    {
        return Err(failure!(
            BadInput,
            "--replace-data would have no effect, so nothing was applied. To use this host's files instead of the data that a \
             workload has, delete the workload first"
        ));
    }
    Ok(Projects(projects))
}

impl Projects {
    /// Must come before the workloads are applied.
    pub async fn store(&self, client: &CliClient) -> Result<(), CliError> {
        for secret in self.0.iter().filter_map(|project| project.new_secret.as_ref()) {
            secret.store(client).await?;
        }
        Ok(())
    }

    pub fn with_unproven_imports(&self) -> Vec<String> {
        self.0.iter().filter(|project| project.is_unproven).map(|project| project.spec.name.clone()).collect()
    }

    pub fn add_notes(&self, changes: &mut [PlannedChange]) {
        for project in &self.0 {
            let Some(change) = changes.iter_mut().find(|change| change.workload == project.spec.name) else {
                continue;
            };
            let is_shown = |note: &&String| {
                project.is_dry_run || change.action() != PlanAction::Unchanged || note.starts_with("warning")
            };
            let notes: Vec<String> = project.notes.iter().filter(is_shown).cloned().collect();
            change.notes.splice(0..0, notes);
        }
    }

    pub async fn delete_unused_secrets(&self, client: &CliClient) {
        if !self.0.is_empty() {
            stored::delete_unused(client).await;
        }
    }
}

fn invalid(error: impl std::fmt::Display) -> CliError {
    CliError::InvalidFiles(crate::text::clean(&error.to_string()).into_owned())
}

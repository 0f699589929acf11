//! `holdfast workload give-back`: returns a project with its present data to Docker Compose on this host.

use super::{
    draft::{all_absolute, default_name, keep_options},
    invalid, loans,
    stored::{Stored, data_node},
};
use crate::{
    client::CliClient,
    error::{CliError, failure},
    session::Session,
    text::{clean, or_dash},
    workload::stop,
};
use clap::Args;
use cluster_core::any_error::{AnyError, format_err};
use holdfast_compose::{config::Request, project::Project, storage::Storage};
use holdfast_config::workload::message::from_wire;
use holdfast_docker::project::{GiveBack, host_identity};
use holdfast_proto::v1::{ExamineProjectRequest, PlanAction, StopWorkloadRequest, Workload};
use std::path::{Path, PathBuf};

#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct GiveBackArgs {
    /// The Compose files with which Docker runs the project from now on
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The name of the workload (default: that of the project)
    #[arg(long)]
    pub name: Option<String>,
}

pub async fn run(session: &Session, client: &CliClient, args: GiveBackArgs) -> Result<(), CliError> {
    let mut request = Request { files: all_absolute(&args.files)?, ..Request::default() };
    let name = match args.name {
        Some(name) => name,
        None => default_name(&request).await?,
    };
    let shown = or_dash(&name);
    let Some(Stored { workload, project: Some((_, project)) }) = Stored::read(client, &name).await? else {
        return Err(CliError::NotFound(format!(
            "no Compose project is named {shown}; give its name with --name"
        )));
    };
    let spec = from_wire(&workload.spec.clone().unwrap_or_default()).map_err(invalid)?;
    keep_options(&mut request, &spec.compose().map(|project| project.source.clone()).unwrap_or_default())?;
    request.name = Some(project.name.clone());
    loans::check_give_back(client, &name, spec.lenders()).await?;
    let node = check_host(client, &workload).await?;
    loans::check_returned(client, &node, &project.loans).await?;
    let unchanged = |error: &dyn std::fmt::Display| {
        failure!(NotDone, "{shown} wasn't given back: {}", clean(&error.to_string()))
    };
    let incomplete =
        |why: AnyError| failure!(DataAtRisk, "{shown} wasn't given back: {}", clean(&format!("{why}")));
    let data = Path::new(spec.data_directory().unwrap_or_default());
    check_data(&workload, &project, data).map_err(incomplete)?;
    let addresses = Vec::from_iter(spec.addresses.iter().map(|address| address.ip));
    let mut give_back = GiveBack::prepare(&request, project.clone(), &name, data, &addresses)
        .await
        .map_err(|error| unchanged(&error))?;
    // A borrower may have been started during the first pass.
    let copied = match give_back.copy() {
        Ok(()) => loans::check_give_back(client, &name, spec.lenders()).await,
        Err(error) => Err(unchanged(&error)),
    };
    if let Err(error) = copied {
        give_back.abandon().await;
        return Err(error);
    }

    let mut way_back = format!("`holdfast workload start {shown}`");
    if workload.volume.is_none() {
        // Other hosts refuse the snapshot of this stop.
        way_back = format!("{way_back} and then `holdfast backup now {shown}`");
    }
    eprintln!("holdfast: stopping {shown}. If this command is interrupted, repeat it, or run {way_back}");
    let storage = Storage::open(data).map_err(|error| unchanged(&error))?;
    if workload.volume.is_none() {
        storage.note_begun_give_back(&node).map_err(|error| unchanged(&error))?;
    }
    let stopping = client.stop_workload(StopWorkloadRequest { name: name.clone(), accept_loss: false }).await;
    let stopping = stopping.inspect_err(|_| drop(storage.forget_begun_give_back()))?;
    let (stopped, _) = stop::wait_until_ended(client, stopping.workload.unwrap_or_default()).await?;
    let is_here = stopped.volume.is_none() || data_node(&stopped).is_some_and(|now| now == node);
    let resume =
        |why: &dyn std::fmt::Display| unchanged(&format!("{why}; to start it again, run {way_back}"));
    if !stopped.stopped || !stop::has_ended(&stopped) || !is_here {
        return Err(resume(&"it has moved, or hasn't stopped"));
    }
    // An `apply` or a restore may have come during the first pass.
    if stopped.spec != workload.spec {
        return Err(resume(&"it has been changed meanwhile"));
    }
    check_data(&stopped, &project, data).map_err(incomplete)?;
    for kept in give_back.finish(&node).map_err(|error| resume(&error))? {
        eprintln!("holdfast: the earlier files are kept in {}", clean(&kept.to_string_lossy()));
    }
    for caveat in &give_back.caveats {
        eprintln!("holdfast: warning: {}", clean(&caveat.to_string()));
    }
    eprintln!(
        "holdfast: the data is given back. If this command is interrupted now, run `docker compose up -d`"
    );
    give_back.start().await.map_err(|error| {
        failure!(
            PartlyDone,
            "the data was given back, but {}; run `docker compose up -d --force-recreate`",
            clean(&error.to_string())
        )
    })?;
    if give_back.caveats.iter().any(|caveat| caveat.leaves_data()) {
        return Err(failure!(
            PartlyDone,
            "Docker Compose runs the project now, but some of its data wasn't given back. Follow the warnings above \
             before you delete {shown}"
        ));
    }
    session.acted(
        PlanAction::Update,
        &format!("Docker Compose runs the project on {} now, without the workload's address. Remove the stopped workload with: holdfast workload delete {shown}", or_dash(&node)),
    )
}

/// Fails unless the data is that of the present version. An incomplete copy must never replace its original.
fn check_data(workload: &Workload, project: &Project, data: &Path) -> Result<(), AnyError> {
    let name = or_dash(&workload.name);
    let why = if workload.instances.iter().any(|instance| instance.awaits_restore) {
        "its data isn't restored yet"
    } else if Storage::open(data)?.awaits_start(project) {
        "its data doesn't have the changes of the last `apply` yet"
    } else {
        return Ok(());
    };
    Err(match workload.stopped {
        true => format_err!("{why}; first run `holdfast workload start {name}`"),
        false => format_err!(
            "{why}; wait until it runs. If it can't start, undo an update by applying the earlier files, and an \
             adoption with `holdfast workload delete {name}`"
        ),
    })
}

/// Returns the name of this host's node, if that has the data.
async fn check_host(client: &CliClient, workload: &Workload) -> Result<String, CliError> {
    let name = or_dash(&workload.name);
    let node = data_node(workload)
        .ok_or_else(|| failure!(WrongState, "no host has the data of {name} mounted; start it first"))?;
    let found =
        client.examine_project(ExamineProjectRequest { node: node.to_owned(), ..Default::default() }).await?;
    if found.host != host_identity() {
        return Err(failure!(
            WrongHost,
            "{name} is on {}; run this command there as root, or first move it here with `holdfast workload migrate {name} --to NODE`",
            or_dash(node)
        ));
    }
    Ok(node.to_owned())
}

//! `holdfast workload restart` and `reload`, and the wait until either has reached all instances.

use super::{
    progress::Progress,
    state, stop,
    wait::{POLL, limit, wait_for_start},
};
use crate::{
    client::CliClient,
    error::{CliError, failure},
    session::Session,
    text::or_dash,
};
use holdfast_proto::v1::{
    Instance, InstanceState, PlanAction, ReloadWorkloadRequest, RestartWorkloadRequest, Workload,
    WorkloadKind,
};
use std::time::Instant;

/// The wait gives up once a new instance was restarted this often.
const RESTARTS_AWAITED: u32 = 2;

pub async fn restart(
    session: &Session,
    client: &CliClient,
    name: String,
    waits: bool,
) -> Result<(), CliError> {
    let answer = client.restart_workload(RestartWorkloadRequest { name, generation: None }).await?;
    let nodes = state::nodes(client).await;
    let text = |w: &Workload| {
        if let Some(text) = state::not_restarted(w) {
            return text;
        }
        let missing = state::missing(w, &nodes).map_or_else(String::new, |text| text + "\n");
        let place = match w.kind() {
            WorkloadKind::Daemon => "each stays on its node",
            _ if w.database.is_some() => "the primary is switched before its turn",
            _ => "each may move to another node",
        };
        format!("{} is restarting, one instance at a time; {place}.\n{missing}", or_dash(&w.name))
    };
    answer.workload.iter().for_each(stop::warn_of_lost_nodes);
    let workload = answer.workload.unwrap_or_default();
    let action = state::not_restarted(&workload).map_or(PlanAction::Update, |_| PlanAction::Unchanged);
    session.changed(&workload, action, text)?;
    match workload.kind() {
        _ if !waits || action == PlanAction::Unchanged => Ok(()),
        WorkloadKind::Once => wait_for_start(client, &workload).await,
        _ => wait(client, &workload.name).await,
    }
}

pub async fn reload(session: &Session, client: &CliClient, name: String) -> Result<(), CliError> {
    let workload = client.reload_workload(ReloadWorkloadRequest { name }).await?.workload.unwrap_or_default();
    session.changed(&workload, PlanAction::Update, |workload| {
        format!("{} is reloading.\n", or_dash(&workload.name))
    })?;
    wait(client, &workload.name).await
}

/// Waits until no instance of a service is still to be restarted or reloaded, and all are healthy.
pub async fn wait(client: &CliClient, name: &str) -> Result<(), CliError> {
    let (began, shown) = (Instant::now(), or_dash(name));
    let mut progress = Progress::new(name);
    let mut has_waited = false;
    loop {
        let workload = client.follow_workload(name).await?;
        if let Some(what) = state::interruption(&workload) {
            return if has_waited { Err(failure!(Superseded, "{shown} {what}")) } else { Ok(()) };
        }
        if matches!(workload.kind(), WorkloadKind::Once | WorkloadKind::Cron) {
            return Ok(());
        }
        if let Some(failed) = workload
            .instances
            .iter()
            .find(|instance| instance.reload_error.is_some() && !instance.awaits_restart)
        {
            return Err(failure!(
                NotDone,
                "the reload of {shown} failed on {}, which keeps its earlier files: {}",
                or_dash(failed.node()),
                or_dash(failed.reload_error())
            ));
        }
        let is_due = |instance: &&Instance| instance.awaits_restart || instance.awaits_reload;
        let due = workload.instances.iter().filter(is_due).count();
        let just_started = progress.observe(&workload);
        if due == 0 && workload.healthy >= workload.desired && just_started.is_none() {
            eprintln!("{shown} is healthy");
            return Ok(());
        }
        if due > 0 && workload.maintenance_until.is_some() {
            let end = crate::maintenance::how_to_end(&workload.name);
            return Err(failure!(
                WrongState,
                "{shown} is in maintenance, and continues when that ends ({end})"
            ));
        }
        let status = just_started.filter(|_| due == 0).unwrap_or_else(|| {
            format!(
                "{} of {} instances of {shown} are healthy, and {due} wait for their turn",
                workload.healthy, workload.desired
            )
        });
        let keeps_failing = workload.instances.iter().any(|instance| {
            instance.keeps_failing && instance.restarts >= RESTARTS_AWAITED && !is_due(&instance)
        });
        let is_halted = workload.maintenance_until.is_some()
            && workload.instances.iter().any(|instance| instance.state() == InstanceState::Failed);
        if keeps_failing || is_halted || began.elapsed() > limit(&workload) {
            return Err(progress.give_up(client, &workload, status).await);
        }
        progress.report(client, &workload, &status).await;
        has_waited = true;
        tokio::time::sleep(POLL).await;
    }
}

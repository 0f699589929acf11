//! `holdfast workload stop`: waits until the instances have ended, and says if the newest data is only on one node.

use crate::{
    client::CliClient,
    error::{CliError, Reason, failure},
    session::Session,
    text::{or_dash, span},
};
use clap::Args;
use holdfast_config::workload::message;
use holdfast_proto::v1::{GetNodeRequest, StopWorkloadRequest, Workload};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// How often the command polls the workload.
const POLL: Duration = Duration::from_millis(100);
/// How much longer than the workload may need the command waits for a stop.
const GRACE: Duration = Duration::from_secs(15);
/// How long a node has to report the last snapshot after the end of the instance.
const SAVED_WITHIN: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct StopArgs {
    pub workload: String,
    /// If the last snapshot fails, the next start may be without what was written after the newest one
    #[arg(long)]
    pub accept_loss: bool,
    /// Don't wait until its instances have ended
    #[arg(long)]
    pub no_wait: bool,
}

pub async fn stop(session: &Session, client: &CliClient, args: StopArgs) -> Result<u8, CliError> {
    let StopArgs { workload, accept_loss, no_wait } = args;
    let answer = client.stop_workload(StopWorkloadRequest { name: workload, accept_loss }).await?;
    let (action, mut workload) = (answer.action(), answer.workload.unwrap_or_default());
    let name = workload.name.clone();
    let ordered = |error: CliError| match error {
        CliError::Client(error) => failure!(
            ContactLost,
            "{} will stop, but this command can't follow it any more: {error}",
            or_dash(&name)
        ),
        other => other,
    };
    let mut unreachable = unreachable(client, &workload).await.map_err(ordered)?;
    if !no_wait && unreachable.is_empty() {
        (workload, unreachable) = wait_until_ended(client, workload).await.map_err(ordered)?;
        if !accept_loss && unreachable.is_empty() {
            workload = wait_until_saved(client, workload).await.map_err(ordered)?;
        }
    }
    if !workload.stopped {
        return Err(failure!(Superseded, "{} was started again meanwhile", or_dash(&name)));
    }
    let text = |w: &Workload| match (unreachable.is_empty(), has_ended(w)) {
        (true, true) => format!("{} is stopped, and stays stopped.\n", or_dash(&w.name)),
        (true, false) => format!("{} is stopping, and stays stopped.\n", or_dash(&w.name)),
        (false, _) => format!("{} will stop, and stays stopped.\n", or_dash(&w.name)),
    };
    session.changed(&workload, action, text)?;
    if !unreachable.is_empty() {
        return Err(failure!(
            PartlyDone,
            "{} may still be running: {}; holdfast workload show {0} shows when it has ended",
            or_dash(&workload.name),
            unreachable.join(", ")
        ));
    }
    match unsaved(&workload) {
        Some(what) if !no_wait && !accept_loss => Err(CliError::Failed(Reason::DataAtRisk, what)),
        _ => Ok(0),
    }
}

pub(super) fn has_ended(workload: &Workload) -> bool {
    workload.instances.iter().all(|instance| instance.node.is_none()) && workload.away.is_empty()
}

/// How long the slowest instance may take to end. Its unit or its image may allow more than the workload's file.
pub fn stops_within_ms(workload: &Workload) -> u64 {
    let spec = workload.spec.as_ref().and_then(|spec| message::from_wire(spec).ok());
    let reported =
        workload.instances.iter().filter_map(|instance| instance.stop_timeout_ms).max().unwrap_or(0);
    spec.map_or(reported, |spec| {
        spec.stops_within_ms().saturating_add(reported.saturating_sub(spec.recovery.stop_timeout_ms))
    })
}

/// Waits until all instances of a stopped workload have ended. Returns earlier if the workload is started again, or if
/// a node gets no commands.
pub(super) async fn wait_until_ended(
    client: &CliClient,
    mut workload: Workload,
) -> Result<(Workload, Vec<String>), CliError> {
    let mut limit = GRACE;
    let began = Instant::now();
    while !has_ended(&workload) && workload.stopped {
        limit = limit.max(GRACE + Duration::from_millis(stops_within_ms(&workload)));
        // If the agent doesn't answer now, the workload is asked for with more patience.
        let nodes = unreachable(client, &workload).await.unwrap_or_default();
        if !nodes.is_empty() {
            return Ok((workload, nodes));
        }
        if began.elapsed() > limit {
            return Err(failure!(
                Unfinished,
                "{} may still be running after {}; holdfast workload show {0} shows when it has ended",
                or_dash(&workload.name),
                span(u64::try_from(limit.as_millis()).unwrap_or(u64::MAX))
            ));
        }
        tokio::time::sleep(POLL).await;
        workload = client.follow_workload(&workload.name).await?;
    }
    Ok((workload, Vec::new()))
}

/// Waits until the cluster knows that the last snapshots have all data, or for a short while.
pub async fn wait_until_saved(client: &CliClient, mut workload: Workload) -> Result<Workload, CliError> {
    let began = Instant::now();
    while workload.stopped && !is_saved(&workload) && began.elapsed() < SAVED_WITHIN {
        tokio::time::sleep(POLL).await;
        workload = client.follow_workload(&workload.name).await?;
    }
    Ok(workload)
}

fn is_saved(workload: &Workload) -> bool {
    workload.instances.iter().all(|instance| instance.newest_data.is_none())
}

/// Where the newest data is, if the last snapshot of a stopped instance failed.
pub fn unsaved(workload: &Workload) -> Option<String> {
    let name = or_dash(&workload.name);
    let instances = workload.instances.iter().filter(|instance| instance.node.is_none());
    let mut unsaved = instances.filter_map(|i| i.newest_data.as_ref().zip(i.backup_error.as_ref()));
    let (newest, why) = unsaved.next()?;
    let (node, why) = (or_dash(&newest.node), or_dash(why));
    Some(format!(
        "the newest data of {name} is only on {node}, because the last snapshot failed: {why}. {name} will start on \
         {node} again, or elsewhere once {node} has saved the data"
    ))
}

/// The nodes that were lost with instances of the workload that may run on.
pub fn out_of_reach(workload: &Workload) -> Vec<String> {
    let nodes: BTreeSet<&String> =
        workload.away.iter().filter(|away| !away.reachable).map(|away| &away.node).collect();
    nodes.into_iter().map(|node| format!("{} can't be reached", or_dash(node))).collect()
}

/// Tells which instances a change of the workload doesn't reach for now.
pub fn warn_of_lost_nodes(workload: &Workload) {
    let nodes = out_of_reach(workload);
    if !nodes.is_empty() {
        let (name, nodes) = (or_dash(&workload.name), nodes.join(", "));
        eprintln!("holdfast: {name} may still be running: {nodes}; this takes effect there once it is back");
    }
}

/// The nodes that still have instances of the workload but get no commands to stop them, and why.
async fn unreachable(client: &CliClient, workload: &Workload) -> Result<Vec<String>, CliError> {
    let mut nodes: Vec<&String> = workload.instances.iter().filter_map(|i| i.node.as_ref()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let mut found = out_of_reach(workload);
    for node in nodes {
        let answer = client.get_node(GetNodeRequest { node: node.clone() }).await?;
        let why = answer.node.and_then(|node| node.unreachable);
        found.extend(why.map(|why| format!("{} gets no commands ({})", or_dash(node), or_dash(&why))));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Instance, NewestData};

    #[test]
    fn data_that_only_one_node_has_is_reported() {
        let newest_data = Some(NewestData { node: "n2".into(), ..NewestData::default() });
        let failed =
            Instance { newest_data, backup_error: Some("the store is full".into()), ..Instance::default() };
        let workload = |instance| Workload {
            name: "shop".into(),
            stopped: true,
            instances: vec![instance],
            ..Workload::default()
        };
        assert_eq!(
            unsaved(&workload(failed.clone())).unwrap(),
            "the newest data of shop is only on n2, because the last snapshot failed: the store is full. shop will start \
             on n2 again, or elsewhere once n2 has saved the data"
        );
        assert!(!is_saved(&workload(failed.clone())));
        // The error is of an earlier snapshot.
        let saved = workload(Instance { newest_data: None, ..failed });
        assert!(is_saved(&saved));
        assert_eq!(unsaved(&saved), None);
    }
}

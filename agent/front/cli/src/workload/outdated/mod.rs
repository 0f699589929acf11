//! `holdfast workload restart --outdated`: restarts the instances that still run replaced files, one at a time.

mod plan;

use super::{
    progress::Progress,
    state,
    steady::STEADY_FOR,
    wait::{POLL, limit},
};
use crate::{
    client::CliClient,
    error::{CliError, failure},
    node,
    session::Session,
    text::{clean, count},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use holdfast_proto::v1::{
    ExamineNodeRequest, Node, NodeProbe, OutdatedInstance, ProbeResult, RestartWorkloadRequest, Workload,
};
use plan::{Step, Turn};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

const SCANS_AT_ONCE: usize = 16;

pub async fn restart(session: &Session, client: &CliClient, dry_run: bool) -> Result<(), CliError> {
    let nodes = node::all(client).await?;
    let scans = stream::iter(&nodes).map(|node| scan(client, node));
    let mut notes: Vec<String> = scans.buffered(SCANS_AT_ONCE).try_concat().await?;
    let workloads = super::all(client).await?;
    let held = workloads.iter().filter(|workload| plan::is_held_by_maintenance(workload));
    notes.extend(held.map(|workload| {
        let end = crate::maintenance::how_to_end(&workload.name);
        format!("{} is outdated, but is skipped until its maintenance ends ({end}).", workload.name)
    }));
    notes.iter().for_each(|note| eprintln!("{}", clean(note)));

    let planned = plan::steps(&workloads);
    let steps = if dry_run { planned } else { carry_out(client, &planned).await? };
    let instances: Vec<OutdatedInstance> = steps.iter().map(|step| step.instance.clone()).collect();
    session.answer_list("instances", &instances, |_| match steps.len() {
        0 => "No instance to restart.\n".to_owned(),
        _ if dry_run => steps.iter().map(|step| format!("Would restart {}\n", describe_step(step))).collect(),
        restarted => format!("Restarted {}.\n", count(restarted as u64, "instance")),
    })?;
    if dry_run && let Some(why) = plan::obstacle(&nodes, &workloads) {
        eprintln!("Nothing would be restarted while {}.", clean(&why));
    }
    Ok(())
}

/// Has the node report its outdated instances now. Returns what this command can't fix there. Fails if
/// one of the instances wouldn't start again.
async fn scan(client: &CliClient, node: &Node) -> Result<Vec<String>, CliError> {
    let name = &node.name;
    if !plan::is_online(node) {
        return Ok(Vec::from_iter(
            plan::is_missing(node).then(|| format!("{name} isn't online, and wasn't examined.")),
        ));
    }
    let answer = client
        .examine_node(ExamineNodeRequest { node: node.id.clone(), only_outdated: true, only_packages: None })
        .await?;
    let note = |probe: &NodeProbe| format!("{name}: {} {}", probe.found, probe.advice());
    match answer.probes.iter().find(|probe| probe.result() == ProbeResult::Failed) {
        Some(failed) => Err(failure!(CannotStart, "{} Nothing was restarted.", clean(&note(failed)))),
        None => Ok(answer.probes.iter().map(note).collect()),
    }
}

/// Returns the steps that were needed. Each is chosen from the present state, because a restart may switch a primary or
/// replace other instances.
async fn carry_out(client: &CliClient, planned: &[Step]) -> Result<Vec<Step>, CliError> {
    let mut left: BTreeSet<u64> = planned.iter().map(|step| step.instance.generation).collect();
    let mut done = Vec::new();
    loop {
        let workloads = super::all(client).await?;
        let next = plan::steps(&workloads).into_iter().find(|step| left.remove(&step.instance.generation));
        let Some(step) = next else { return Ok(done) };
        if let Some(why) = plan::obstacle(&node::all(client).await?, &workloads) {
            return Err(failure!(
                WrongState,
                "no instance is restarted while {}; see `holdfast status`. Fix that, or put the service into \
                 maintenance or drain the node, and then run this command again",
                clean(&why)
            ));
        }
        eprintln!("Restarting {}", describe_step(&step));
        let old = &step.instance;
        client
            .restart_workload(RestartWorkloadRequest {
                name: old.workload.clone(),
                generation: Some(old.generation),
            })
            .await?;
        await_successor(client, old).await?;
        done.push(step);
    }
}

/// Waits until the instance is replaced, and all services have been healthy for `STEADY_FOR`.
async fn await_successor(client: &CliClient, old: &OutdatedInstance) -> Result<(), CliError> {
    let began = Instant::now();
    let mut progress = Progress::new(&old.workload);
    let mut steady_since = began;
    let mut last_run = None;
    loop {
        tokio::time::sleep(POLL).await;
        let workload = client.follow_workload(&old.workload).await?;
        if let Some(what) = state::interruption(&workload) {
            return Err(failure!(Superseded, "{} {what}", clean(&old.workload)));
        }
        progress.observe(&workload);
        let instance = workload.instances.iter().find(|instance| instance.index == old.index);
        let run = instance.and_then(|instance| instance.id.clone());
        let obstacle = if instance.is_some_and(|instance| instance.generation == Some(old.generation)) {
            Some(format!("{} {} hasn't stopped yet", old.workload, old.index))
        } else {
            plan::obstacle(&node::all(client).await?, &super::all(client).await?)
        };
        if obstacle.is_some() || run != last_run {
            steady_since = Instant::now();
            last_run = run;
        } else if steady_since.elapsed() >= STEADY_FOR {
            return Ok(());
        }
        let stop_timeout =
            Duration::from_millis(instance.and_then(|one| one.stop_timeout_ms).unwrap_or_default());
        let status = obstacle.as_deref().map(|why| clean(why).to_string());
        if instance.is_some_and(|one| one.keeps_failing) || began.elapsed() > limit(&workload) + stop_timeout
        {
            eprintln!("No further instance is restarted.");
            let status = status.unwrap_or_else(|| "the new instance doesn't keep running".to_owned());
            return Err(progress.give_up(client, &workload, status).await);
        }
        if let Some(status) = status {
            progress.report(client, &workload, &status).await;
        }
    }
}

fn describe_step(step: &Step) -> String {
    let OutdatedInstance { workload, index, node, files, .. } = &step.instance;
    let role = match step.turn {
        Turn::Standby => " (standby)",
        Turn::Primary => " (primary)",
        Turn::Service => "",
    };
    clean(&format!("{workload} {index} on {node}{role}: {}", files.join(", "))).to_string()
}

/// The lines for `workload show`.
pub fn describe(workload: &Workload) -> impl Iterator<Item = (&'static str, String)> {
    let line = |outdated: &OutdatedInstance| {
        let OutdatedInstance { workload, index, node, files, .. } = outdated;
        let whose = if outdated.wrapper { "Holdfast's wrapper of " } else { "" };
        let what = if outdated.can_wait {
            "an earlier build of Holdfast until its next start".to_owned()
        } else {
            format!("the replaced {}; run `holdfast workload restart --outdated`", files.join(", "))
        };
        ("Outdated", clean(&format!("{whose}{workload} {index} on {node} runs {what}")).to_string())
    };
    workload.outdated.iter().map(line)
}

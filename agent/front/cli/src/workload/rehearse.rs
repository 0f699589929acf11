//! `holdfast workload rehearse`, and what other commands say of rehearsals.

use crate::{
    client::CliClient,
    error::{CliError, failure},
    session::{Session, print},
    text::{RenderContext, absolute, ago, or_dash, span},
};
use clap::Args;
use holdfast_proto::v1::{Rehearsal, RehearsalResult, RehearseWorkloadRequest, Workload};
use std::{fmt::Write as _, time::Duration};

const POLL: Duration = Duration::from_millis(200);
/// As `backup list` shows the id of a snapshot.
const SNAPSHOT_DIGITS: usize = 8;

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct RehearseArgs {
    pub workload: String,
    /// Rehearse only on this standby
    #[arg(long, value_name = "NODE")]
    pub on: Option<String>,
    /// Start the service from this snapshot instead, on one host
    #[arg(long, value_name = "ID")]
    pub snapshot: Option<String>,
    /// Rehearse nothing, and stop counting failed rehearsals against the standbys
    #[arg(long, conflicts_with = "snapshot")]
    pub forget: bool,
}

/// The exit code is 0 only if the rehearsal has passed on each host.
pub async fn run(session: &Session, client: &CliClient, args: RehearseArgs) -> Result<u8, CliError> {
    let RehearseArgs { workload: name, on, snapshot, forget } = args;
    let place = on.as_deref().map(|node| format!(" on {}", or_dash(node))).unwrap_or_default();
    let request = RehearseWorkloadRequest { name: name.clone(), node: on, snapshot, forget };
    let mut workload = client.rehearse_workload(request).await?.workload.unwrap_or_default();
    if forget {
        session.answer(&workload, |_| {
            format!("The failed rehearsals of {}{place} no longer count.\n", or_dash(&name))
        })?;
        return Ok(0);
    }
    let ordered = workload.rehearsals.clone().unwrap_or_default();
    // The first hosts, or all, may have answered already.
    let order = ordered.order.or(ordered.results.iter().map(|result| result.order).max()).unwrap_or_default();
    let mut reported: Vec<Rehearsal> = Vec::new();
    loop {
        let known = workload.rehearsals.clone().unwrap_or_default();
        let is_over = known.order != Some(order);
        for result in known.results.into_iter().filter(|result| result.order == order) {
            // A later host may show that the service doesn't need what it has missed.
            let is_final = is_over || result.result() != RehearsalResult::Inconclusive;
            if is_final && reported.iter().all(|earlier| earlier.node != result.node) {
                if !session.json() {
                    print(&report(&result))?;
                }
                reported.push(result);
            }
        }
        if is_over {
            break;
        }
        tokio::time::sleep(POLL).await;
        workload = client.follow_workload(&name).await?;
    }
    session.answer(&workload, |_| String::new())?;
    let has_reported = |node: &String| reported.iter().any(|result| result.node == *node);
    if reported.is_empty() || !ordered.waiting_nodes.iter().all(has_reported) {
        return Err(failure!(
            Superseded,
            "the rehearsal was replaced by another one, or the workload has changed; run it again"
        ));
    }
    Ok(u8::from(reported.iter().any(|result| result.result() != RehearsalResult::Passed)))
}

fn report(result: &Rehearsal) -> String {
    let mut text = format!("{}  {}\n", or_dash(&result.node), summary(result));
    for line in &result.last_lines {
        let _infallible = writeln!(text, "    | {}", or_dash(line));
    }
    text
}

fn summary(result: &Rehearsal) -> String {
    let word = match result.result() {
        RehearsalResult::Passed => {
            let data = result.data_at.as_ref().map(|at| format!(", with the data of {}", absolute(at)));
            return format!(
                "passed: healthy after {}{}",
                span(result.healthy_after_ms()),
                data.unwrap_or_default()
            );
        }
        RehearsalResult::Failed => "failed",
        RehearsalResult::Refused => "refused",
        RehearsalResult::Inconclusive | RehearsalResult::Unspecified => "inconclusive",
    };
    format!("{word}: {}", or_dash(result.reason()))
}

/// The lines of `workload show`.
pub fn describe(workload: &Workload, view: RenderContext) -> Vec<(&'static str, String)> {
    let every = workload.spec.as_ref().and_then(|spec| spec.rehearse_every_ms);
    let mut lines =
        Vec::from_iter(every.map(|ms| ("Rehearsal", format!("every {} on each standby", span(ms)))));
    let Some(known) = &workload.rehearsals else { return lines };
    lines.extend(
        known.waiting_nodes.first().map(|node| ("Rehearsal", format!("under way on {}", or_dash(node)))),
    );
    for result in &known.results {
        let snapshot =
            result.snapshot.as_ref().map(|id| format!("snapshot {:.SNAPSHOT_DIGITS$} on ", or_dash(id)));
        let (node, when) = (or_dash(&result.node), ago(result.ended_at.as_ref(), view));
        lines.push((
            "Rehearsal",
            format!("{}{node}, {when}, {}", snapshot.unwrap_or_default(), summary(result)),
        ));
        lines.extend(result.last_lines.iter().map(|line| ("", format!("| {}", or_dash(line)))));
    }
    lines
}

//! The command `holdfast drill`.

mod scenario;
pub(super) mod simulate;

use super::{
    confirm,
    error::CliError,
    session::{Session, print},
    table::Table,
    text::{NOTHING, RenderContext, clean, count, millis, or_dash, span},
};
use crate::client::{CliClient, ClientError};
use clap::Args;
use cluster_core::any_error::format_err;
use holdfast_config::duration::milliseconds;
use holdfast_proto::v1::{
    Drill, DrillState, DrilledInstance, EndDrillRequest, FaultKind, GetDrillRequest, GetStatusRequest,
    PlanAction, SimulateRequest, StartDrillRequest,
};
use std::{
    collections::BTreeSet,
    path::PathBuf,
    time::{Duration, Instant},
};
use tokio::signal::unix::{SignalKind, signal};

const POLL_EVERY: Duration = Duration::from_millis(500);
/// How long to wait after the end until the nodes are back and the last instance serves.
const SETTLES_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct DrillArgs {
    /// What is lost: lines like "node web-2 lost"; - reads standard input
    #[arg(value_name = "FILE", required_unless_present = "undo")]
    pub file: Option<PathBuf>,
    /// After this time everything is undone; at most 30m
    #[arg(long = "for", value_name = "TIME", default_value = "2m")]
    pub lasts: String,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// Begin even if services would stay away until the end
    #[arg(long)]
    pub force: bool,
    /// End the drill that is under way
    #[arg(long, conflicts_with_all = ["file", "yes", "force"])]
    pub undo: bool,
}

pub async fn run(session: &Session, args: DrillArgs) -> Result<u8, CliError> {
    let Some(file) = args.file.filter(|_| !args.undo) else { return undo(session).await };
    let duration_ms =
        milliseconds(&args.lasts).map_err(|error| CliError::Usage(format!("--for: {error}")))?;
    let faults = scenario::faults(&file).await?;
    let client = session.connect().await?;
    let with_file = |error| scenario::with_file(&file, error);
    let forecast = client.simulate(SimulateRequest { faults: faults.clone() }).await.map_err(with_file)?;
    if !session.json() {
        print(&format!("{}\n", scenario::forecast(&forecast, session.view)))?;
    }
    // A drill that is refused needs no confirmation: the agent says why.
    let refused = !forecast.majority || (!args.force && forecast.interruptions.iter().any(|one| one.outage));
    if !args.yes && !refused {
        ask(&client, &args.lasts).await?;
    }
    // From here on, Ctrl-C undoes the drill.
    let handle =
        |kind| signal(kind).map_err(|error| CliError::Other(format_err!("can't handle signals: {error}")));
    let (mut interrupt, mut terminate) = (handle(SignalKind::interrupt())?, handle(SignalKind::terminate())?);
    let request = StartDrillRequest { faults, duration_ms, force: args.force };
    let started = client.start_drill(request).await.map_err(with_file)?;
    let mut drill = started.drill.unwrap_or_default();
    let quiet = session.json();
    if !quiet {
        print(&format!("The drill has begun. It ends within {}; Ctrl-C ends it now.\n", args.lasts))?;
    }
    let mut shown = BTreeSet::new();
    let mut ended_at = None;
    loop {
        tokio::select! {
            () = tokio::time::sleep(POLL_EVERY) => {}
            _ = interrupt.recv() => end(&client, quiet).await?,
            _ = terminate.recv() => end(&client, quiet).await?,
        }
        match client.get_drill(GetDrillRequest { id: drill.id.clone() }).await {
            Ok(answer) => drill = answer.drill.unwrap_or_default(),
            // The agent may be busy with the loss itself. The drill ends in any case.
            Err(ClientError::NoAnswer { .. }) if !is_over(&drill, session) => continue,
            Err(error) => return Err(error.into()),
        }
        if !quiet {
            for line in progress(&drill).into_iter().filter(|line| shown.insert(line.clone())) {
                print(&format!("{line}\n"))?;
            }
        }
        if drill.state() == DrillState::Ended {
            let since = *ended_at.get_or_insert_with(Instant::now);
            if is_settled(&drill) || since.elapsed() >= SETTLES_WITHIN {
                break;
            }
        }
    }
    session.answer(&drill, |drill| report(drill, session.view))?;
    Ok(u8::from(!are_back(&drill)))
}

async fn undo(session: &Session) -> Result<u8, CliError> {
    let answer = session.connect().await?.end_drill(EndDrillRequest {}).await?;
    let sentence = if answer.ended {
        "The drill is over. Its nodes return within seconds: see holdfast node list."
    } else {
        "No drill is under way."
    };
    session.acted(if answer.ended { PlanAction::Update } else { PlanAction::Unchanged }, sentence)?;
    Ok(0)
}

async fn end(client: &CliClient, quiet: bool) -> Result<(), CliError> {
    client.end_drill(EndDrillRequest {}).await?;
    if quiet { Ok(()) } else { print("The drill is being undone.\n") }
}

/// Asks for the name of the cluster, so that nobody drills the wrong one.
async fn ask(client: &CliClient, lasts: &str) -> Result<(), CliError> {
    let cluster = client.get_status(GetStatusRequest {}).await?.cluster;
    let question = format!("This happens for real, for {lasts}.");
    let begins = confirm::type_name(&question, &cluster, "a drill interrupts services").await?;
    if begins { Ok(()) } else { Err(CliError::Declined("the drill wasn't begun".into())) }
}

fn is_over(drill: &Drill, session: &Session) -> bool {
    let slack = i64::try_from(SETTLES_WITHIN.as_millis()).unwrap_or(i64::MAX);
    let now = session.view.now_ms.max(RenderContext::of_this_terminal().now_ms);
    drill.ends_at.as_ref().is_some_and(|at| now > millis(at).saturating_add(slack))
}

fn are_back(drill: &Drill) -> bool {
    drill.nodes.iter().all(|node| node.back)
}

/// Whether all nodes are back, and every instance serves that should.
fn is_settled(drill: &Drill) -> bool {
    let serves =
        |one: &DrilledInstance| one.away_ms.is_some() || (one.to.is_none() && one.predicted_to.is_none());
    are_back(drill) && drill.instances.iter().all(serves)
}

/// What is known so far, in sentences that don't change any more.
fn progress(drill: &Drill) -> Vec<String> {
    let detected = drill.nodes.iter().filter_map(|node| {
        Some(format!("{} was declared dead after {}.", or_dash(&node.node), span(node.detected_after_ms?)))
    });
    let moved = drill.instances.iter().filter_map(|one| {
        let (to, away) = (one.to.as_ref()?, span(one.away_ms?));
        Some(format!(
            "{} {} serves on {}; it was away for {away}.",
            or_dash(&one.workload),
            one.index,
            or_dash(to)
        ))
    });
    detected.chain(moved).collect()
}

fn report(drill: &Drill, view: RenderContext) -> String {
    let mut out = String::from("\nThe drill is over.\n\n");
    let mut nodes = Table::new(&["NODE", "WAS", "DETECTED AFTER", "NOW"]);
    for node in &drill.nodes {
        nodes.row([
            or_dash(&node.node).into(),
            if node.kind() == FaultKind::Drained { "drained" } else { "lost" }.into(),
            node.detected_after_ms.map_or_else(|| NOTHING.into(), span).into(),
            if node.back { "back" } else { "not back yet" }.into(),
        ]);
    }
    out.push_str(&nodes.render(0, view.color));
    if drill.instances.is_empty() {
        out.push_str("\nNo instance was interrupted.\n");
        return out;
    }
    let mut instances = Table::new(&["INSTANCE", "FROM", "TO", "AWAY FOR", "PREDICTED"]);
    for one in &drill.instances {
        let away = |ms: Option<u64>| ms.map_or_else(|| NOTHING.to_owned(), span);
        instances.row([
            format!("{} {}", or_dash(&one.workload), one.index).into(),
            or_dash(&one.from).into(),
            one.to.as_deref().map_or_else(|| NOTHING.into(), or_dash).into(),
            away(one.away_ms).into(),
            away(one.predicted_away_ms).into(),
        ]);
    }
    out.push_str(&format!("\n{}\n", instances.render(0, view.color)));
    if drill.differences.is_empty() {
        out.push_str("The simulation was right.\n");
    } else {
        let wrong = u64::try_from(drill.differences.len()).unwrap_or(u64::MAX);
        out.push_str(&format!("The simulation was wrong about {}:\n", count(wrong, "instance")));
        out.extend(drill.differences.iter().map(|line| format!("  {}\n", clean(line))));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::DrilledNode;

    #[test]
    fn the_report_compares_with_the_prediction() {
        let node = DrilledNode {
            node: "n2".into(),
            kind: FaultKind::Lost.into(),
            detected_after_ms: Some(1_180),
            back: true,
        };
        let web = DrilledInstance {
            workload: "web".into(),
            from: "n2".into(),
            to: Some("n3".into()),
            away_ms: Some(2_100),
            predicted_to: Some("n3".into()),
            predicted_away_ms: Some(2_230),
            ..Default::default()
        };
        let drill = Drill { nodes: vec![node], instances: vec![web], ..Default::default() };
        assert!(is_settled(&drill));
        assert_eq!(
            report(&drill, RenderContext { now_ms: 0, color: false }),
            "
The drill is over.

NODE  WAS   DETECTED AFTER  NOW
n2    lost  1.18 s          back

INSTANCE  FROM  TO  AWAY FOR  PREDICTED
web 0     n2    n3  2.10 s    2.23 s

The simulation was right.
"
        );
    }
}

//! `holdfast status`: shows the cluster's health, and first what needs attention.
//!
//! The answering agent judges the health.

mod brief;

use super::{
    error::{CliError, EXIT_NO_AGENT, EXIT_USAGE},
    failure,
    node::{self, node_row},
    session::Session,
    table::Table,
    text::{RenderContext, Tone, clean, count, or_dash},
    workload::{
        addresses::{has_clients, name_leads_to},
        show::{self, workload_row},
    },
};
use crate::client::{CliClient, STATUS_LIMIT};
use clap::Args;
use cluster_core::any_error::format_err;
use holdfast_proto::v1::{
    Failure, GetStatusRequest, GetStatusResponse, Health, ListFailuresRequest, Node, NodeState, Scheduling,
};
use std::time::Duration;
use tokio::time::timeout;

/// The maximum number of rows of a table. If there are more, those that need attention come first, and the rest is
/// counted.
const ROWS: usize = 50;

#[derive(Clone, Copy, Debug, Default, Args, PartialEq, Eq)]
pub struct StatusArgs {
    /// Only the health and its reasons; with --json also the state of each node and workload, on one line
    #[arg(long)]
    pub brief: bool,
}

/// The time limit of `--brief`. Zabbix ends a command after 3 s, and then doesn't see that no agent answers.
const BRIEF_WITHIN: Duration = Duration::from_millis(2_500);

pub async fn run(session: &Session, args: StatusArgs) -> Result<u8, CliError> {
    let within = if args.brief { BRIEF_WITHIN } else { Duration::MAX };
    let late = |_| Err(CliError::Other(format_err!("no agent answered within {} s", within.as_secs_f64())));
    let (status, failures) = match timeout(within, fetch(session, args)).await.unwrap_or_else(late) {
        Ok(answer) => answer,
        // The usual exit code of an error would mean "degraded" here.
        Err(e) if e.exit_code() == EXIT_USAGE => return Err(e),
        Err(e) => {
            // Nothing on standard output, also with `--json`: programs that poll take any object there for a status.
            eprintln!("holdfast: {}", session.explain(e));
            return Ok(EXIT_NO_AGENT);
        }
    };
    if args.brief {
        brief::print(session, &status, summary(&status, session.view))?;
    } else {
        session.answer(&status, |status| render(status, &failures, session.view))?;
    }
    Ok(exit_code(&status))
}

async fn fetch(session: &Session, args: StatusArgs) -> Result<(GetStatusResponse, Vec<Failure>), CliError> {
    let client = session.connect().await?;
    let status = client.get_status(GetStatusRequest {}).await?;
    let failures = match status.open_failures > 0 && status.consistent && !session.json() && !args.brief {
        true => open_failures(&client).await,
        false => Vec::new(),
    };
    Ok((status, failures))
}

/// The first page of the open failures. Without an answer, the status is shown without them.
async fn open_failures(client: &CliClient) -> Vec<Failure> {
    let request = ListFailuresRequest { open: true, ..ListFailuresRequest::default() };
    match timeout(STATUS_LIMIT, client.list_failures(request)).await {
        Ok(Ok(answer)) => answer.failures,
        _ => Vec::new(),
    }
}

fn exit_code(status: &GetStatusResponse) -> u8 {
    match (status.health(), &status.leader) {
        (_, None) => 2,
        (Health::Healthy, _) => 0,
        (Health::Degraded, _) => 1,
        (Health::Critical | Health::Unspecified, _) => 2,
    }
}

/// The health, and what needs attention.
fn summary(status: &GetStatusResponse, view: RenderContext) -> String {
    let (word, tone) = health_word(status);
    let mut out = format!("{}  {}\n", tone.paint(word, view.color), consensus(status));
    let sentences = sentences(status);
    if !sentences.is_empty() {
        out.push('\n');
        for sentence in sentences {
            out.push_str(&format!("  {}\n", clean(&sentence)));
        }
    }
    out
}

fn render(status: &GetStatusResponse, failures: &[Failure], view: RenderContext) -> String {
    let mut out = summary(status, view);
    out.push_str(&nodes(status, view));
    out.push_str(&workloads(status, view));
    out.push_str(&names(status, view));
    if !failures.is_empty() {
        out.push_str(&format!("\n{}\n", Tone::Heading.paint("Open failures", view.color)));
        let shown = &failures[..failures.len().min(ROWS)];
        out.push_str(&failure::table(shown, view).render(2, view.color));
        let all = usize::try_from(status.open_failures).unwrap_or(usize::MAX).max(failures.len());
        out.push_str(&remaining_rows(all - shown.len(), "holdfast failure list --open"));
        out.push_str(&format!("  Details of one: holdfast failure show {}\n", failures[0].id));
    }
    out
}

pub fn health_word(status: &GetStatusResponse) -> (&'static str, Tone) {
    match status.health() {
        Health::Healthy => ("HEALTHY", Tone::Good),
        Health::Degraded => ("DEGRADED", Tone::Warn),
        Health::Critical => ("CRITICAL", Tone::Bad),
        Health::Unspecified => ("UNKNOWN", Tone::Bad),
    }
}

/// The cluster's name, its leader and how many voters are online.
pub fn consensus(status: &GetStatusResponse) -> String {
    let leader = match &status.leader {
        Some(leader) => format!("leader {}", clean(leader)),
        None => "no leader".into(),
    };
    let voters = match status.voters {
        0 => "no voter known yet".into(),
        all => format!("{} of {} online", status.voters_online, count(all, "voter")),
    };
    format!("cluster {}, {leader}, {voters}", clean(&status.cluster))
}

fn sentences(status: &GetStatusResponse) -> Vec<String> {
    let mut sentences = status.reasons.clone();
    if status.open_failures > 0 && !status.consistent {
        sentences.push(format!("{} known here.", count(status.open_failures, "open failure")));
    }
    if status.alerts_firing > 0 {
        let verb = if status.alerts_firing == 1 { "is" } else { "are" };
        sentences.push(format!(
            "{} {verb} firing: see holdfast alert list.",
            count(status.alerts_firing, "alert")
        ));
    }
    sentences
}

fn nodes(status: &GetStatusResponse, view: RenderContext) -> String {
    let mut out = format!("\n{}\n", Tone::Heading.paint("Nodes", view.color));
    if status.nodes.is_empty() {
        return out + "  None is known yet.\n";
    }
    let mut nodes: Vec<&Node> = status.nodes.iter().collect();
    if nodes.len() > ROWS {
        nodes.sort_by_key(|n| (is_healthy(n), !n.leader, !n.voter));
    }
    let mut table = node::table();
    for node in nodes.iter().take(ROWS) {
        node_row(&mut table, node, view);
    }
    out.push_str(&table.render(2, view.color));
    out + &remaining_rows(nodes.len().saturating_sub(ROWS), "holdfast node list")
}

fn is_healthy(node: &Node) -> bool {
    node.state() == NodeState::Alive && node.scheduling() == Scheduling::Eligible
}

fn workloads(status: &GetStatusResponse, view: RenderContext) -> String {
    let mut out = format!("\n{}\n", Tone::Heading.paint("Workloads", view.color));
    if status.workloads.is_empty() {
        return out + "  None yet; add some with holdfast workload apply FILE.\n";
    }
    let mut workloads: Vec<_> = status.workloads.iter().collect();
    if workloads.len() > ROWS {
        workloads.sort_by_key(|w| w.running >= w.desired);
    }
    let mut table = show::table();
    for workload in workloads.iter().take(ROWS) {
        workload_row(&mut table, workload, view);
    }
    out.push_str(&table.render(2, view.color));
    out + &remaining_rows(workloads.len().saturating_sub(ROWS), "holdfast workload list")
}

/// Where the names of workloads with ports or addresses lead.
fn names(status: &GetStatusResponse, view: RenderContext) -> String {
    let mut named: Vec<_> = status.workloads.iter().filter(|workload| has_clients(workload)).collect();
    if named.is_empty() {
        return String::new();
    }
    if named.len() > ROWS {
        named.sort_by_key(|w| (w.addresses.is_empty(), w.stopped || !w.dns_answers.is_empty()));
    }
    let mut table = Table::new(&["NAME", "LEADS TO"]);
    for workload in named.iter().take(ROWS) {
        table.row([or_dash(workload.dns_name()).into(), name_leads_to(workload).into()]);
    }
    let more = remaining_rows(named.len().saturating_sub(ROWS), "holdfast workload show NAME");
    format!("\n{}\n{}{more}", Tone::Heading.paint("Names", view.color), table.render(2, view.color))
}

fn remaining_rows(n: usize, command: &str) -> String {
    if n == 0 { String::new() } else { format!("  … and {n} more: {command}\n") }
}

#[cfg(test)]
mod tests;

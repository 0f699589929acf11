//! The lists of the overview. Each begins with what needs attention.

use super::{feed::Snapshot, words::width};
use crate::{
    alert, failure,
    node::{self, node_row},
    table::{Cell, Table},
    text::{RenderContext, clean, count},
    workload::show::{self, workload_row},
};
use holdfast_proto::v1::{
    Alert, Condition, Failure, FailureState, GetStatusResponse, Node, NodeState, Severity, Workload,
};
use std::{cmp::Reverse, collections::BTreeMap};

/// The columns of each list. The last ones are left out first on a narrow terminal.
const NODE_COLUMNS: &[&str] = &["NAME", "STATE", "ZONE", "ROLE", "SINCE", "WORKLOADS"];
const WORKLOAD_COLUMNS: &[&str] = &["NAME", "RUNNING", "KIND", "INSTANCES"];
const FAILURE_COLUMNS: &[&str] = &["ID", "WHAT", "STATE", "DETECTED", "CAUSE"];
const ALERT_COLUMNS: &[&str] = &["ALERT", "SEVERITY", "BEGAN", "SUMMARY"];

#[derive(Debug)]
pub struct List {
    pub name: &'static str,
    /// The list in a few words.
    pub summary: String,
    pub headings: Vec<&'static str>,
    rows: Vec<Vec<Cell>>,
    /// Numbers of the rows that match the filter.
    matching: Vec<usize>,
    /// The columns of the terminal that the widest cells take.
    pub widths: Vec<usize>,
    /// What to say instead of rows if there are none. A list without this text is then left out.
    pub if_empty: &'static str,
}

impl List {
    fn new(name: &'static str, summary: String, table: &Table) -> Self {
        let rows = table.rows().to_vec();
        let widest = |column: usize| rows.iter().map(|row| width(row[column].text())).max().unwrap_or(0);
        let headings = table.headings().to_vec();
        let widths = headings.iter().enumerate().map(|(at, heading)| widest(at).max(heading.len())).collect();
        Self { name, summary, headings, matching: (0..rows.len()).collect(), rows, widths, if_empty: "" }
    }

    /// Shows only rows that contain this text, in upper or lower case.
    pub fn filter(&mut self, text: &str) {
        let text = text.to_lowercase();
        let holds = |row: &Vec<Cell>| row.iter().any(|cell| cell.text().to_lowercase().contains(&text));
        self.matching = (0..self.rows.len()).filter(|at| text.is_empty() || holds(&self.rows[*at])).collect();
    }

    /// The number of rows that match the filter.
    pub fn count(&self) -> usize {
        self.matching.len()
    }

    pub fn is_left_out(&self) -> bool {
        self.rows.is_empty() && self.if_empty.is_empty()
    }

    /// Whether there are no rows, even without a filter.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub fn rows(&self, from: usize) -> impl Iterator<Item = &[Cell]> {
        self.matching[from.min(self.matching.len())..].iter().map(|at| self.rows[*at].as_slice())
    }
}

pub fn lists(snapshot: &Snapshot, view: RenderContext) -> Vec<List> {
    let status = &snapshot.status;
    vec![
        nodes(&status.nodes, view),
        workloads(&status.workloads, view),
        failures(status, snapshot.failures.as_deref(), view),
        alerts(status, snapshot.alerts.as_deref(), view),
    ]
}

fn nodes(nodes: &[Node], view: RenderContext) -> List {
    let mut sorted: Vec<&Node> = nodes.iter().collect();
    sorted.sort_by_cached_key(|node| {
        (node_rank(node), node.zone.clone(), !node.leader, !node.voter, node.name.clone())
    });
    let mut table = node::table();
    for node in sorted {
        node_row(&mut table, node, view);
    }
    let if_empty = "None is known yet.";
    List { if_empty, ..List::new("Nodes", zones(nodes), &table.columns(NODE_COLUMNS)) }
}

/// Lower is worse.
fn node_rank(node: &Node) -> u8 {
    match node.assess() {
        Condition::Dead => 0,
        Condition::Suspect => 1,
        Condition::AgentGone | Condition::AgentStalled | Condition::Sick => 2,
        Condition::Quarantined | Condition::Draining | Condition::Drained => 3,
        Condition::Left => 5,
        _ => 4,
    }
}

/// How many nodes are alive, in all and in each zone. Zones with lost nodes come first.
fn zones(nodes: &[Node]) -> String {
    let mut zones: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for node in nodes.iter().filter(|node| node.state() != NodeState::Left) {
        let (alive, all) = zones.entry(&node.zone).or_default();
        *alive += usize::from(node.state() == NodeState::Alive);
        *all += 1;
    }
    let sum = |part: fn(&(usize, usize)) -> usize| zones.values().map(part).sum::<usize>();
    let total = format!("{} of {} alive", sum(|zone| zone.0), sum(|zone| zone.1));
    if zones.len() < 2 {
        return total;
    }
    let mut zones: Vec<_> = zones.into_iter().collect();
    zones.sort_by_key(|(_, (alive, all))| Reverse(all - alive));
    let zone = |(name, (alive, all)): &(&str, (usize, usize))| {
        let name = if name.is_empty() { "no zone".into() } else { format!("zone {}", clean(name)) };
        format!("{name} {alive}/{all}")
    };
    format!("{total}: {}", zones.iter().map(zone).collect::<Vec<_>>().join(", "))
}

fn workloads(workloads: &[Workload], view: RenderContext) -> List {
    let mut sorted: Vec<&Workload> = workloads.iter().collect();
    sorted.sort_by_cached_key(|workload| (workload_rank(workload), workload.name.clone()));
    let mut table = show::table();
    for workload in sorted {
        workload_row(&mut table, workload, view);
    }
    let sum =
        |part: fn(&Workload) -> u32| workloads.iter().map(|workload| u64::from(part(workload))).sum::<u64>();
    let wanted = sum(|workload| workload.desired);
    let summary = format!(
        "{} of {} running",
        sum(|workload| workload.running.min(workload.desired)),
        count(wanted, "instance")
    );
    let if_empty = "None yet; add some with holdfast workload apply FILE.";
    List { if_empty, ..List::new("Workloads", summary, &table.columns(WORKLOAD_COLUMNS)) }
}

/// Lower is worse.
fn workload_rank(workload: &Workload) -> u8 {
    match workload.running {
        _ if workload.stopped || workload.desired == 0 => 4,
        _ if workload.starting => 2,
        0 => 0,
        running if running < workload.desired => 1,
        _ if workload.healthy < workload.desired => 2,
        _ => 3,
    }
}

fn failures(status: &GetStatusResponse, failures: Option<&[Failure]>, view: RenderContext) -> List {
    let mut sorted = failures.unwrap_or_default().to_vec();
    sorted.sort_by_key(|failure| failure.state() != FailureState::Unrecoverable);
    let table = failure::table(&sorted, view).columns(FAILURE_COLUMNS);
    partial("Open failures", status.open_failures, "holdfast failure list --open", &table)
}

fn alerts(status: &GetStatusResponse, alerts: Option<&[Alert]>, view: RenderContext) -> List {
    let mut sorted = alerts.unwrap_or_default().to_vec();
    sorted.sort_by_key(|alert| match alert.severity() {
        Severity::Critical => 0,
        Severity::Warning => 1,
        _ => 2,
    });
    let table = alert::table(&sorted, view).columns(ALERT_COLUMNS);
    partial("Firing alerts", status.alerts_firing, "holdfast alert list", &table)
}

/// A list of which the agent may have sent only a part. `command` shows all.
fn partial(name: &'static str, all: u32, command: &str, table: &Table) -> List {
    let is_whole = usize::try_from(all).is_ok_and(|all| all <= table.rows().len());
    let summary = if is_whole { all.to_string() } else { format!("{all}, all with {command}") };
    let if_empty = if all == 0 { "" } else { "The agent hasn't listed them in time." };
    List { if_empty, ..List::new(name, summary, table) }
}

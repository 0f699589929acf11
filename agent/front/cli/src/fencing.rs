//! The command `holdfast fencing test`: whether this host could switch the others off. An agent that answers tells which
//! nodes there are, and which of them are certainly on.

use super::{
    error::{CliError, EXIT_FAILED, failure},
    node::all_nodes,
    session::Session,
    table::Table,
    text::{Tone, clean},
};
use crate::table::Cell;
use clap::Subcommand;
use holdfast_config::{AGENT_FILE, fencing::Device};
use holdfast_fencing::{Power, covers, program_name, status};
use holdfast_proto::v1::{Node, NodeState};
use serde::Serialize;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum FencingCommand {
    /// Ask for the power state of hosts with this host's [fencing]; switches nothing off
    Test {
        /// Names of nodes (default: all that this host can switch off)
        nodes: Vec<String>,
        /// The agent's configuration
        #[arg(long, value_name = "FILE", default_value = AGENT_FILE)]
        config: PathBuf,
    },
}

#[derive(Serialize)]
struct Report {
    program: String,
    nodes: Vec<Tested>,
}

#[derive(Serialize)]
struct Tested {
    node: String,
    /// `on` or `off`.
    power: Option<&'static str>,
    error: Option<String>,
}

pub async fn run(session: &Session, command: FencingCommand) -> Result<u8, CliError> {
    let FencingCommand::Test { nodes, config } = command;
    holdfast_config::use_secrets_of(&config)?;
    let file = config.display();
    let Some(device) = holdfast_config::fencing_in(&config)?.device else {
        return Err(failure!(
            NotSetUp,
            "{file} has no fencing.agent or fencing.command, so this host switches no other off"
        ));
    };
    let program = program_name(&device).to_owned();
    if let Some(unknown) = nodes.iter().find(|node| !covers(&device, node)) {
        let known: Vec<&str> = device.nodes.keys().map(String::as_str).collect();
        return Err(failure!(
            NotSetUp,
            "{file} names no node {unknown} in [fencing.nodes]; it has {}",
            known.join(", ")
        ));
    }
    let listed = all_nodes(&session.for_agent(&config)).await;
    let nodes = match (nodes.is_empty(), device.nodes.is_empty()) {
        (false, _) => nodes,
        (true, false) => device.nodes.keys().cloned().collect(),
        (true, true) => listed
            .as_ref()
            .map(|nodes| nodes.iter().map(|node| node.name.clone()).collect())
            .unwrap_or_default(),
    };
    let listed = match listed {
        Ok(listed) => Some(listed),
        Err(error) if nodes.is_empty() => return Err(error),
        Err(error) => {
            eprintln!("holdfast: {error}: so the answers can't be compared with the cluster's nodes");
            None
        }
    };
    let mut report = Report { program, nodes: Vec::new() };
    for node in nodes {
        let tested = test(&device, node).await;
        report.nodes.push(match &listed {
            Some(listed) => compare(tested, listed),
            None => tested,
        });
    }
    session.report(&report, |report| table(report, session.view.color))?;
    Ok(u8::from(report.nodes.iter().any(|tested| tested.error.is_some())) * EXIT_FAILED)
}

async fn test(device: &Device, node: String) -> Tested {
    let (power, error) = match status(device, &node).await {
        Ok(Some(Power::On)) => (Some("on"), None),
        Ok(Some(Power::Off)) => (Some("off"), None),
        Ok(None) => {
            let what = "a command can't be tested without switching the host off; run it by hand while the node is drained";
            (None, Some(what.to_owned()))
        }
        Err(error) => (None, Some(error.to_string())),
    };
    Tested { node, power, error }
}

/// Finds answers that can't be right: names that no node has, and living nodes that are said to be off.
fn compare(tested: Tested, listed: &[Node]) -> Tested {
    let error = match listed.iter().find(|node| node.name == tested.node) {
        None => Some(format!("the cluster has no node {}; correct the name", tested.node)),
        Some(node) if tested.power == Some("off") && node.state() == NodeState::Alive => {
            Some(format!("{} is alive, so this device is another host's; correct its options", tested.node))
        }
        Some(_) => None,
    };
    Tested { error: error.or(tested.error), ..tested }
}

fn table(report: &Report, color: bool) -> String {
    let mut table = Table::new(&["NODE", "POWER", "DETAIL"]);
    for Tested { node, power, error } in &report.nodes {
        let tone = if error.is_none() { Tone::Good } else { Tone::Bad };
        let word = power.unwrap_or("unknown");
        let detail = error.as_deref().unwrap_or(&report.program);
        table.row([clean(node).into(), Cell::toned(word, tone), clean(detail).into()]);
    }
    table.render(0, color)
}

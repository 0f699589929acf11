//! The commands `holdfast node …`.

pub(super) mod departure;
mod drain;
pub(super) mod leave;
mod majority;
mod recording;
mod successors;
mod unsaved;

use super::{
    action::IfExists,
    confirm::{has_terminal, yes_or_no},
    error::{CliError, failure},
    session::{Session, pages},
    table::{Cell, Table, field_lines},
    text::{RenderContext, Tone, absolute_and_ago, ago, or_dash, span, word},
    workload,
};
use crate::client::CliClient;
use clap::Subcommand;
use cluster_core::any_error::format_err;
use holdfast_proto::v1::{
    AgentState, ConfirmNodeOffRequest, GetNodeRequest, GetStatusRequest, ListNodesRequest, Node, NodeState,
    PlanAction, RemoveNodeRequest, Role, Scheduling, UndrainNodeRequest,
};

/// The number of workloads named in one cell. The others are only counted.
const NAMED_WORKLOADS: usize = 3;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum NodeCommand {
    /// All members, and nodes that left or died recently
    List,
    /// Everything about one node
    Show { node: String },
    /// The last minutes of a node as it recorded them, also of a dead one
    Recording { node: String },
    /// Move the workloads off a node, and wait until they have moved
    Drain {
        node: String,
        /// Move workloads even if their last snapshots fail: what was written after the newest ones is left behind
        #[arg(long)]
        accept_loss: bool,
        /// End jobs that still run there after this time, such as 10m or 0s. Without it they run to their end
        #[arg(long, value_name = "DURATION", value_parser = holdfast_config::duration::milliseconds)]
        stop_jobs_after: Option<u64>,
        /// Don't wait until the workloads have moved
        #[arg(long)]
        no_wait: bool,
    },
    /// Let a drained node run workloads again
    Undrain { node: String },
    /// Confirm that the host of a dead node is off, so that its work starts elsewhere at once
    ConfirmOff {
        node: String,
        /// Don't ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Remove a node that is gone for good
    Remove {
        node: String,
        /// Don't ask for confirmation, even if the node is alive
        #[arg(long, short)]
        yes: bool,
        /// Let workloads continue without the writes that only this node has
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        if_exists: IfExists,
    },
}

pub async fn run(session: &Session, command: NodeCommand) -> Result<u8, CliError> {
    let client = session.connect().await?;
    match command {
        NodeCommand::List => {
            let nodes = all(&client).await?;
            session.answer_list("nodes", &nodes, |nodes| list(nodes, session.view))?;
        }
        NodeCommand::Show { node } => {
            let node = get(&client, &node).await?;
            session.answer(&node, |node| show(node, session.view))?;
        }
        NodeCommand::Recording { node } => return recording::run(session, node).await,
        NodeCommand::Drain { node, accept_loss, stop_jobs_after, no_wait } => {
            let request = holdfast_proto::v1::DrainNodeRequest {
                node,
                accept_loss,
                stop_jobs_after_ms: stop_jobs_after,
            };
            drain::drain(session, &client, request, no_wait).await?;
        }
        NodeCommand::Undrain { node } => {
            let answer = client.undrain_node(UndrainNodeRequest { node }).await?;
            let (action, node) = (answer.action(), answer.node.unwrap_or_default());
            session.changed(&node, action, |n| {
                format!(
                    "{} can run workloads again. Those that moved stay where they are: holdfast workload restart NAME \
                     spreads a workload over the nodes again.\n",
                    or_dash(&n.name)
                )
            })?;
        }
        NodeCommand::ConfirmOff { node, yes } => confirm_off(session, &client, &node, yes).await?,
        NodeCommand::Remove { node, yes, accept_loss, if_exists } => {
            match remove(&client, &node, yes, accept_loss).await {
                Ok(sentence) => session.acted(PlanAction::Delete, &sentence)?,
                Err(error) if if_exists.excuses(&error) && is_current(&client).await? => {
                    session.absent("node", &node)?
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok(0)
}

/// Whether the agent's answers are confirmed by the leader. Otherwise it may not know of a node.
async fn is_current(client: &CliClient) -> Result<bool, CliError> {
    Ok(client.get_status(GetStatusRequest {}).await?.consistent)
}

/// Removes a node, and returns the sentence that says so.
async fn remove(
    client: &CliClient,
    node: &str,
    yes: bool,
    accept_lost_writes: bool,
) -> Result<String, CliError> {
    let found = get(client, node).await?;
    let accept_loss = accept_lost_writes || accepts_loss(client, &found, yes).await?;
    if let Some(warning) = removal_warning(&found) {
        eprintln!("Warning: {warning}");
        // A script that gives no answer needs no `--yes`.
        if !yes && yes_or_no("Remove it anyway?").await? == Some(false) {
            return Err(CliError::Declined(format!("{} was not removed", or_dash(&found.name))));
        }
    }
    let secrets = crate::secret::known_to_host(client).await;
    // By id, so that exactly the node that was checked is removed.
    let removed =
        client.remove_node(RemoveNodeRequest { node: found.id, accept_loss, accept_lost_writes }).await?;
    let units = match removed.units.as_slice() {
        [] => String::new(),
        units => format!(" If the host boots again, these units won't start there: {}.", units.join(", ")),
    };
    Ok(format!("{} was removed.{units}{secrets}", or_dash(node)))
}

/// Whether workloads may go on without data that only the removed node has. Only a person at a terminal decides
/// that. After the yes of a script they wait for a decision, as after `--yes`.
async fn accepts_loss(client: &CliClient, node: &Node, yes: bool) -> Result<bool, CliError> {
    let lost = unsaved::on_node(&workload::all(client).await?, &node.name);
    if lost.is_empty() {
        return Ok(false);
    }
    let name = or_dash(&node.name);
    eprintln!("Warning: {}", unsaved::warning(&name, &lost));
    let is_person = !yes && has_terminal();
    let question =
        if is_person { "Remove it, and let them go on without these writes?" } else { "Remove it?" };
    if !yes && yes_or_no(question).await? == Some(false) {
        return Err(CliError::Declined(format!("{name} was not removed")));
    }
    if !is_person {
        eprintln!("{}", unsaved::decision(&lost));
    }
    Ok(is_person)
}

/// A warning about the consequences of the removal, if the node is still a live member.
fn removal_warning(node: &Node) -> Option<String> {
    let name = or_dash(&node.name);
    if !matches!(node.state(), NodeState::Alive | NodeState::Suspect) {
        return None;
    }
    let vote = if node.voter {
        " It is a voter, and no other node can take its place yet: one more failure may leave the cluster without a \
         majority, and then all singletons stop."
    } else {
        ""
    };
    Some(format!(
        "{name} isn't dead. Once removed it runs nothing until its agent is started again, with a new token if it \
         joined with one.{vote} To take it down for a while, use `holdfast node drain {name}`."
    ))
}

/// Confirms that the host of a dead node is off. This needs `yes`, or an answer.
async fn confirm_off(session: &Session, client: &CliClient, node: &str, yes: bool) -> Result<(), CliError> {
    let found = get(client, node).await?;
    let name = or_dash(&found.name);
    if found.state() != NodeState::Dead {
        return Err(failure!(
            WrongState,
            "{name} is {}, and only the host of a dead node can be confirmed off. A lost node is declared dead within \
             seconds. To take down a node that works, use `holdfast node drain {name}`",
            state_word(&found)
        ));
    }
    if !yes {
        eprintln!(
            "holdfast: {name} has been dead since {}. Its singletons start elsewhere at once if you confirm that its host \
             is off. If the host still runs, for example behind a broken switch, they run twice.",
            absolute_and_ago(found.changed_at.as_ref(), session.view)
        );
        match yes_or_no(&format!("Is the host of {name} switched off or destroyed?")).await? {
            Some(true) => {}
            Some(false) => return Err(CliError::Declined(format!("{name} was not confirmed off"))),
            None => {
                return Err(failure!(
                    ConfirmationNeeded,
                    "nobody can be asked whether {name} is off; add --yes once you have made sure"
                ));
            }
        }
    }
    let action = if found.confirmed_off.is_some() { PlanAction::Unchanged } else { PlanAction::Update };
    // By id and time, so that exactly the death is confirmed that was shown.
    let request = ConfirmNodeOffRequest { node: found.id, dead_since: found.changed_at };
    let node = client.confirm_node_off(request).await?.node.unwrap_or_default();
    session.changed(&node, action, |_| {
        format!("{name} is confirmed off. Nothing waits for its lease any more.\n")
    })
}

pub async fn get(client: &CliClient, node: &str) -> Result<Node, CliError> {
    let answer = client.get_node(GetNodeRequest { node: node.to_owned() }).await?;
    answer.node.ok_or_else(|| {
        CliError::Other(format_err!(
            "the answer of {} contains no node; update the agent",
            or_dash(client.address())
        ))
    })
}

pub async fn all(client: &CliClient) -> Result<Vec<Node>, CliError> {
    pages(|page_token| async move {
        let answer = client.list_nodes(ListNodesRequest { page_size: 0, page_token }).await?;
        Ok((answer.nodes, answer.next_page_token))
    })
    .await
}

/// All nodes that the cluster lists.
pub async fn all_nodes(session: &Session) -> Result<Vec<Node>, CliError> {
    all(&session.connect().await?).await
}

fn list(nodes: &[Node], view: RenderContext) -> String {
    if nodes.is_empty() {
        return "No node is known yet; start one with holdfast agent.\n".into();
    }
    let mut table = table();
    for node in nodes {
        node_row(&mut table, node, view);
    }
    table.render(0, view.color)
}

pub fn table() -> Table {
    Table::new(&["NAME", "STATE", "ROLE", "ZONE", "ADDRESS", "SINCE", "LEASE", "WORKLOADS"])
}

pub fn node_row(table: &mut Table, node: &Node, view: RenderContext) {
    table.row([
        or_dash(&node.name).into(),
        state_cell(node),
        role(node).into(),
        or_dash(&node.zone).into(),
        or_dash(&node.address).into(),
        ago(node.changed_at.as_ref(), view).into(),
        lease(node).into(),
        workload_names(&node.workloads).into(),
    ]);
}

/// The node's role in one word.
fn role(node: &Node) -> String {
    match (node.leader, node.role(), node.voter) {
        (true, ..) => "leader".into(),
        (_, Role::Witness, _) => "witness".into(),
        (_, _, true) => "voter".into(),
        _ => "member".into(),
    }
}

/// The remaining time of the node's lease. For a lost node: how long until its workloads may start elsewhere.
fn lease(node: &Node) -> String {
    match (node.safe_to_start_in_ms, node.lease_remaining_ms) {
        (0, Some(ms)) if ms > 0 => span(ms),
        (0, _) => super::text::NOTHING.into(),
        (ms, _) => format!("over in {}", span(ms)),
    }
}

pub fn workload_names(workloads: &[String]) -> String {
    let shown: Vec<String> = workloads.iter().take(NAMED_WORKLOADS).map(|w| or_dash(w)).collect();
    match workloads.len() {
        0 => super::text::NOTHING.into(),
        n if n > NAMED_WORKLOADS => format!("{} and {} more", shown.join(" "), n - NAMED_WORKLOADS),
        _ => shown.join(" "),
    }
}

fn show(node: &Node, view: RenderContext) -> String {
    let mut labels: Vec<String> = node.labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
    labels.sort();
    let agent = word(node.agent().as_str_name(), "AGENT_STATE");
    let mut lines = vec![
        ("Name", or_dash(&node.name)),
        ("Id", or_dash(&node.id)),
        ("Address", or_dash(&node.address)),
        ("Zone", or_dash(&node.zone)),
        ("Labels", or_dash(&labels.join(" "))),
        ("Role", format!("{}{}", role(node), if node.voter { ", has a vote" } else { "" })),
        ("State", state_word(node)),
        ("Since", absolute_and_ago(node.changed_at.as_ref(), view)),
        ("Scheduling", scheduling_word(node)),
        ("Agent", format!("{agent}, version {}", or_dash(&node.version))),
        (
            "Gets commands",
            node.unreachable.as_ref().map_or("yes".into(), |why| format!("no: {}", or_dash(why))),
        ),
        ("Incarnation", node.incarnation.to_string()),
    ];
    lines.push((
        "Lease",
        match (node.lease_epoch, node.lease_remaining_ms) {
            (0, _) => "none".into(),
            (epoch, Some(ms)) => format!("epoch {epoch}, {} left", span(ms)),
            (epoch, None) => format!("epoch {epoch}"),
        },
    ));
    if node.safe_to_start_in_ms > 0 {
        lines.push((
            "Safe in",
            format!("{}: then its workloads may start elsewhere", span(node.safe_to_start_in_ms)),
        ));
    }
    if let Some(off) = &node.confirmed_off {
        let at = absolute_and_ago(off.at.as_ref(), view);
        lines.push(("Host", format!("off, confirmed by {} {at}", or_dash(&off.by))));
    }
    if let Some(failure) = &node.fence_failure {
        let why = format!("not off: {}: {}", or_dash(&failure.by), or_dash(&failure.error));
        lines.push(("Host", why));
    }
    lines.push(("Workloads", or_dash(&node.workloads.join(" "))));
    lines.extend(node.weaknesses.iter().map(|weakness| ("Weaker here", weakness.text.clone())));
    lines
        .extend(node.unavailable.iter().map(|what| ("Unavailable", format!("{}: {}", what.code, what.text))));
    field_lines(&lines)
}

pub fn state_word(node: &Node) -> String {
    word(node.state().as_str_name(), "NODE_STATE")
}

pub fn scheduling_word(node: &Node) -> String {
    word(node.scheduling().as_str_name(), "SCHEDULING")
}

/// The state of the node's agent, if it isn't up.
pub fn agent_trouble(node: &Node) -> Option<String> {
    match node.agent() {
        AgentState::Stalled => Some("agent stalled".into()),
        AgentState::Gone => Some("agent gone".into()),
        AgentState::Up | AgentState::Unspecified => None,
    }
}

/// The state of a node in one cell. Scheduling and agent are named only if they are unusual.
pub fn state_cell(node: &Node) -> Cell {
    let mut words = vec![state_word(node)];
    if node.scheduling() != Scheduling::Eligible && node.scheduling() != Scheduling::Unspecified {
        words.push(scheduling_word(node));
    }
    // A node that is dead or has left needs no agent.
    if matches!(node.state(), NodeState::Alive | NodeState::Suspect) {
        words.extend(agent_trouble(node));
    }
    let tone = match node.state() {
        NodeState::Alive if words.len() == 1 => Tone::Good,
        NodeState::Dead => Tone::Bad,
        NodeState::Left => Tone::Plain,
        _ => Tone::Warn,
    };
    Cell::toned(words.join(", "), tone)
}

//! The commands `holdfast raft recover` and `holdfast rejoin`.

use crate::{
    confirm,
    error::{CliError, failure},
    session::{Session, print},
    table::Table,
    text::{ago, clean, count, or_dash},
};
use clap::Args;
use holdfast_common::disaster_recovery_files;
use holdfast_proto::v1::{
    GetRaftStatusRequest, LostData, PreviewRecoveryRequest, PreviewRecoveryResponse, RecoverClusterRequest,
    RecoverClusterResponse, StartWorkloadRequest,
};
use std::{
    collections::BTreeSet,
    path::PathBuf,
    time::{Duration, Instant},
};

/// How long the new voter may take to lead.
const LEADS_WITHIN: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct RecoverArgs {
    /// Lost nodes that are switched off or destroyed
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    pub off: Vec<String>,
    /// Workloads that start without the writes that only the lost nodes have
    #[arg(long, value_name = "WORKLOAD,…", value_delimiter = ',')]
    pub accept_loss: Vec<String>,
    /// Ask nothing; only the nodes in --off count as switched off, and only the losses in --accept-loss as accepted
    #[arg(long, short)]
    pub yes: bool,
}

#[derive(Clone, Debug, Default, Args, PartialEq, Eq)]
pub struct RejoinArgs {
    /// The agent's configuration (default: /etc/holdfast/agent.toml, if there is one)
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The agent's data directory, if it isn't in the configuration
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
}

/// Recovers the cluster on the agent that answers, and waits until it leads.
pub async fn recover(session: &Session, args: RecoverArgs) -> Result<u8, CliError> {
    let client = session.connect().await?;
    let found = client.preview_recovery(PreviewRecoveryRequest {}).await?;
    if !session.json() {
        print(&preview(&found, session))?;
    }
    if let Some(unknown) =
        args.accept_loss.iter().find(|name| !found.lost_data.iter().any(|data| data.workload == **name))
    {
        return Err(CliError::Usage(format!(
            "--accept-loss: {} has no data on a lost node; nothing was changed",
            clean(unknown)
        )));
    }
    let (off, accepted) = if args.yes { (args.off, args.accept_loss) } else { ask(&found, args).await? };
    let done = client.recover_cluster(RecoverClusterRequest { off }).await?;
    if !session.json() {
        print("The agent starts itself anew.\n")?;
    }
    wait_for_leader(session).await?;
    let client = session.connect().await?;
    let mut failures = Vec::new();
    for name in &accepted {
        let request = StartWorkloadRequest { name: name.clone(), accept_loss: true };
        if let Err(error) = client.start_workload(request).await {
            failures.push(format!("{} wasn't started: {error}", clean(name)));
        }
    }
    session.answer(&done, |done| result(done, &found) + &waiting_data(&found, &accepted))?;
    if failures.is_empty() {
        return Ok(0);
    }
    Err(failure!(PartlyDone, "the cluster is recovered, but {}", failures.join("; ")))
}

/// Asks the next process of this host's agent to join the cluster that was recovered without it.
pub fn rejoin(args: RejoinArgs) -> Result<(), CliError> {
    let flag = holdfast_config::FlagValue { key: "data_dir", flag: "--data-dir", text: String::new() };
    let flags = args.data_dir.map(|text| holdfast_config::FlagValue { text, ..flag });
    let config = holdfast_config::load(args.config, false, flags.into_iter().collect())?;
    if !config.data_dir.join("node.json").exists() {
        let dir = config.data_dir.display();
        return Err(failure!(BadInput, "{dir} isn't the data directory of an agent; pass --data-dir"));
    }
    let requested = disaster_recovery_files::request_rejoin(&config.data_dir);
    requested.map_err(CliError::other)?;
    print(
        "This node joins the recovered cluster when its agent starts the next time. systemd starts it within a second; \
         otherwise start it now.\n",
    )
}

fn preview(found: &PreviewRecoveryResponse, session: &Session) -> String {
    let here = or_dash(&found.observed_by);
    let voters = found.members.iter().filter(|member| member.voter);
    let answering = voters.clone().filter(|member| member.reachable).count();
    let all = count(u64::try_from(voters.count()).unwrap_or(u64::MAX), "voter");
    let last = ago(found.last_entry_at.as_ref(), session.view);
    let since = cluster_core::time::span(found.leaderless_for_ms);
    let mut table = Table::new(&["NODE", "VOTER", "STATE", "WORKLOADS"]);
    for member in &found.members {
        table.row([
            or_dash(&member.name).into(),
            if member.voter { "yes" } else { "no" }.into(),
            if member.reachable { "answers" } else { "lost" }.into(),
            or_dash(&member.workloads.join(" ")).into(),
        ]);
    }
    let copy =
        if found.from_copy { " It has no vote, and continues from its copy of the ledger." } else { "" };
    let changes = if found.lost_minority {
        "No change is lost, and what runs on the nodes that answer goes on.".to_owned()
    } else {
        format!(
            "The newest change that {here} knows was written {last}. Later ones are lost, if there are any."
        )
    };
    let lost_data: String = found.lost_data.iter().map(|data| describe_loss(data, session)).collect();
    format!(
        "{answering} of {all} can be reached, and there has been no leader for {since}.\n\n{}\n\
     {here} becomes the only voter.{copy} The lost nodes are left behind.\n{changes}\n\
     Replicas of lost nodes start elsewhere at once. Workloads that must run only once start when all lost nodes are \
     known to be off.\n{lost_data}\n",
        table.render(0, session.view.color),
    )
}

fn describe_loss(data: &LostData, session: &Session) -> String {
    let (name, node) = (or_dash(&data.workload), or_dash(&data.node));
    let missing = match &data.saved_at {
        _ if data.has_copies => "the last writes that no remaining copy has received".to_owned(),
        Some(at) => format!("all writes since its snapshot of {}", ago(Some(at), session.view)),
        None => "everything, as it has no snapshot".to_owned(),
    };
    format!("{name} {} has its newest data on {node}. Elsewhere it would miss {missing}.\n", data.index)
}

/// What to do about the workloads whose loss isn't accepted.
fn waiting_data(found: &PreviewRecoveryResponse, accepted: &[String]) -> String {
    let waiting = with_lost_data(found).into_iter().filter(|name| !accepted.contains(name));
    let line = |name: String| {
        format!(
            "{0} waits for its data. To start it without: holdfast workload start {0} --accept-loss\n",
            clean(&name)
        )
    };
    waiting.map(line).collect()
}

fn with_lost_data(found: &PreviewRecoveryResponse) -> BTreeSet<String> {
    found.lost_data.iter().map(|data| data.workload.clone()).collect()
}

fn result(done: &RecoverClusterResponse, found: &PreviewRecoveryResponse) -> String {
    let mut text = format!(
        "The cluster runs again, with {} as its only voter. The old log is kept in {}.\n\
         If a lost node comes back, run `holdfast rejoin` on it.\n",
        or_dash(&found.observed_by),
        clean(&done.kept_in)
    );
    if !done.unconfirmed.is_empty() && !found.singletons.is_empty() {
        text.push_str(&format!(
            "\nThese workloads wait, as they may run on a lost node: {}\nOnce each of these nodes is off, run:\n",
            clean(&found.singletons.join(" "))
        ));
        for node in &done.unconfirmed {
            text.push_str(&format!("  holdfast node confirm-off {}\n", clean(node)));
        }
    }
    text
}

/// Asks what the arguments don't say, and for the name of the cluster. Returns the nodes that are off, and the workloads
/// whose loss is accepted.
async fn ask(
    found: &PreviewRecoveryResponse,
    args: RecoverArgs,
) -> Result<(Vec<String>, Vec<String>), CliError> {
    let RecoverArgs { off, accept_loss: mut accepted, .. } = args;
    let unasked = || {
        let what = "a recovery leaves nodes behind, and nobody can be asked here; add --yes to begin it, and --off \
                    with the nodes that are switched off";
        CliError::NobodyToAsk(what.into())
    };
    let lost: Vec<String> = found.members.iter().filter(|m| !m.reachable).map(|m| m.name.clone()).collect();
    let off = if off.is_empty() && !lost.is_empty() {
        let names = clean(&lost.join(" ")).into_owned();
        let question =
            format!("Are these nodes switched off or destroyed: {names}? Type yes, no, or those that are: ");
        let known = lost.clone();
        let is_answer = move |line: &str| nodes_off(line, &known).iter().all(|name| known.contains(name));
        nodes_off(&confirm::ask(&question, is_answer).await?.ok_or_else(unasked)?, &lost)
    } else {
        off
    };
    for name in with_lost_data(found) {
        let question = format!("Start {} without these writes?", clean(&name));
        if !accepted.contains(&name) && confirm::yes_or_no(&question).await?.ok_or_else(unasked)? {
            accepted.push(name);
        }
    }
    let question = format!("Type the cluster's name ({}) to recover it: ", clean(&found.cluster));
    if confirm::is_name_typed(&question, &found.cluster).await?.ok_or_else(unasked)? {
        Ok((off, accepted))
    } else {
        Err(CliError::Declined("nothing was changed".into()))
    }
}

/// The nodes that the answer names. The agent refuses names that it doesn't know.
fn nodes_off(answer: &str, lost: &[String]) -> Vec<String> {
    match answer.to_lowercase().as_str() {
        "yes" | "y" => lost.to_vec(),
        "no" | "n" | "" => Vec::new(),
        _ => answer.split([' ', ',']).filter(|name| !name.is_empty()).map(ToOwned::to_owned).collect(),
    }
}

/// Waits until the agent has started itself anew and leads.
async fn wait_for_leader(session: &Session) -> Result<(), CliError> {
    let begun = Instant::now();
    while begun.elapsed() < LEADS_WITHIN {
        tokio::time::sleep(POLL_EVERY).await;
        let Ok(client) = session.connect().await else { continue };
        let status = client.get_raft_status(GetRaftStatusRequest {}).await;
        if status.is_ok_and(|status| status.leader.is_some() && status.role == "leader") {
            return Ok(());
        }
    }
    Err(failure!(
        Unfinished,
        "the recovery is prepared, but the agent doesn't lead yet; see its log, and start it if it has ended"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::RecoveryMember;

    #[test]
    fn an_answer_names_the_nodes_that_are_off() {
        let lost = ["web-2".to_owned(), "web-3".to_owned()];
        assert_eq!(nodes_off("Yes", &lost), lost);
        assert_eq!(nodes_off("web-3, web-2", &lost), ["web-3", "web-2"]);
        for nothing in ["", "no"] {
            assert_eq!(nodes_off(nothing, &lost), Vec::<String>::new());
        }
    }

    #[test]
    fn the_result_says_how_waiting_workloads_start() {
        let found = PreviewRecoveryResponse {
            observed_by: "web-1".into(),
            members: vec![RecoveryMember { name: "web-2".into(), ..RecoveryMember::default() }],
            singletons: vec!["db".into()],
            ..PreviewRecoveryResponse::default()
        };
        let kept_in = "/var/lib/holdfast/recovery/raft-before-1".to_owned();
        let mut done = RecoverClusterResponse { kept_in, ..RecoverClusterResponse::default() };
        assert!(!result(&done, &found).contains("confirm-off"));
        done.unconfirmed = vec!["web-2".into()];
        let text = result(&done, &found);
        assert!(text.contains("may run on a lost node: db\n"), "{text}");
        assert!(text.ends_with("  holdfast node confirm-off web-2\n"), "{text}");
    }
}

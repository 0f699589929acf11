//! Lets a command fail if a stop that it waited for had to kill an instance, which may not have saved its state.

use crate::{
    backup::BackupCommand,
    client::CliClient,
    cluster::ClusterCommand,
    commands::ClientCommand,
    error::{CliError, failure},
    node::NodeCommand,
    session::Session,
    text::or_dash,
    workload::WorkloadCommand,
};
use cluster_core::text::catalogue::records;
use futures::TryStreamExt as _;
use holdfast_language::facts;
use holdfast_proto::{
    timestamp,
    v1::{Event, EventType, WatchEventsRequest},
};

/// How far this host's clock may be ahead of the cluster's.
const CLOCKS_DIFFER_MS: u64 = 10 * 60 * 1_000;

/// Whose stops a command waits for.
enum Stopped {
    /// This workload, and the others of its group.
    Group(String),
    /// The workloads that change meanwhile, and the others of their groups.
    Changed,
    Any,
}

fn stopped_by(command: &ClientCommand) -> Option<Stopped> {
    let group = |name: &String| Some(Stopped::Group(name.clone()));
    match command {
        ClientCommand::Workload(command) => match command {
            WorkloadCommand::Stop(args) if !args.no_wait => group(&args.workload),
            WorkloadCommand::Migrate(args) if !args.no_wait => group(&args.workload),
            WorkloadCommand::Switch(args) => group(&args.workload),
            WorkloadCommand::Restart { workload: Some(workload), wait: true, .. }
            | WorkloadCommand::Rollback { workload, wait: true, .. } => group(workload),
            WorkloadCommand::Restart { workload: None, dry_run: false, .. }
            | WorkloadCommand::GiveBack(_) => Some(Stopped::Any),
            WorkloadCommand::Apply(args) if args.wait => Some(Stopped::Changed),
            _ => None,
        },
        ClientCommand::Node(NodeCommand::Drain { no_wait: false, .. })
        | ClientCommand::Cluster(ClusterCommand::Stop { .. })
        | ClientCommand::Backup(BackupCommand::Restore(_)) => Some(Stopped::Any),
        _ => None,
    }
}

/// Returns the exit code.
pub async fn run_and_report(session: &Session, command: ClientCommand) -> Result<u8, CliError> {
    let Some(stopped) = stopped_by(&command) else { return command.run(session).await };
    let since = Some(timestamp(
        u64::try_from(session.view.now_ms).unwrap_or_default().saturating_sub(CLOCKS_DIFFER_MS),
    ));
    let request = WatchEventsRequest { since, ..WatchEventsRequest::default() };
    // Without an agent, the command reports that, or an error in its files.
    let Ok(client) = session.connect().await else { return command.run(session).await };
    let earlier = events(&client, request).await.unwrap_or_default();
    let code = command.run(session).await?;

    let after_index = earlier.last().map_or(0, |event| event.index);
    let later = events(&client, WatchEventsRequest { after_index, ..request }).await?;
    let mut found = Vec::new();
    for kill in later.iter().filter(|event| is_kill(event)) {
        let is_meant = |name: &String| match &stopped {
            Stopped::Group(meant) => name == meant,
            Stopped::Changed => later
                .iter()
                .any(|event| event.r#type() == EventType::WorkloadApplied && event.subject == *name),
            Stopped::Any => true,
        };
        // A workload that is gone has no group.
        let group = async || client.follow_workload(&kill.subject).await.unwrap_or_default().group;
        if is_meant(&kill.subject) || group().await.iter().any(is_meant) {
            found.push(kill);
        }
    }
    if found.is_empty() {
        return Ok(code);
    }
    let sentences: Vec<String> = found.iter().map(|event| or_dash(&event.summary)).collect();
    Err(failure!(
        Killed,
        "{}. What it hadn't saved is lost; recovery.stop_timeout gives it more time",
        sentences.join("; ")
    ))
}

async fn events(client: &CliClient, request: WatchEventsRequest) -> Result<Vec<Event>, CliError> {
    let answers: Vec<_> = client.watch_events(request).await?.try_collect().await?;
    Ok(answers.into_iter().filter_map(|answer| answer.event).collect())
}

fn is_kill(event: &Event) -> bool {
    facts::text(&event.summary, event.summary_fact.as_ref()).has(records::KILLED_AT_STOP)
}

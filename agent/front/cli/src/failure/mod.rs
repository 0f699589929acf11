//! The commands `holdfast failure …`.

mod story;

use super::{
    error::CliError,
    session::{Session, pages},
    table::{Cell, Table},
    text::{RenderContext, Tone, ago, or_dash, since, span, word},
};
use clap::Subcommand;
use cluster_core::ledger::Cause;
use holdfast_proto::v1::{
    AcknowledgeFailureRequest, Failure, FailureState, GetFailureRequest, GetNodeRequest, GetWorkloadRequest,
    ListFailuresRequest, PlanAction, UnacknowledgeFailureRequest,
};
use story::render;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum FailureCommand {
    /// Failures, newest first
    List {
        /// Only failures that haven't ended
        #[arg(long)]
        open: bool,
        /// Only failures of this node, and those that its loss caused
        #[arg(long, value_name = "NODE")]
        node: Option<String>,
        /// Only failures of this workload
        #[arg(long, value_name = "WORKLOAD")]
        workload: Option<String>,
        /// Only failures with this cause, such as out_of_memory or disk_full
        #[arg(long, value_name = "CAUSE")]
        cause: Option<String>,
        /// Only failures since then: 24h, 30d, or a time like 2026-01-31T12:00:00Z
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
    },
    /// Evidence, times and recovery steps of one failure
    Show { id: u64 },
    /// Acknowledge a failure: ends repeated messages and escalations of its alerts
    Ack {
        #[arg(value_parser = parse_failure_id)]
        id: u64,
    },
    /// Take an acknowledgement back: repeated messages and escalations go on
    Unack {
        #[arg(value_parser = parse_failure_id)]
        id: u64,
    },
}

/// What can be acknowledged, and what to do about an alert that can't.
pub const ACKNOWLEDGED: &str = "only failures can be acknowledged, by the number that `holdfast failure list` shows; an alert \
                                without a failure can be silenced: holdfast alert silence NAME --for 2h";

fn parse_failure_id(text: &str) -> Result<u64, &'static str> {
    text.parse().map_err(|_| ACKNOWLEDGED)
}

pub async fn run(session: &Session, command: FailureCommand) -> Result<u8, CliError> {
    match command {
        FailureCommand::List { open, node, workload, cause, since: from } => {
            let from = from.map(|text| since(&text, session.view.now_ms)).transpose()?;
            let client = session.connect().await?;
            let failures = pages(|page_token| {
                let request = ListFailuresRequest {
                    open,
                    node: node.clone().unwrap_or_default(),
                    workload: workload.clone().unwrap_or_default(),
                    since: from,
                    cause: cause.clone().unwrap_or_default(),
                    page_size: 0,
                    page_token,
                };
                let client = client.clone();
                async move {
                    let answer = client.list_failures(request).await?;
                    Ok((answer.failures, answer.next_page_token))
                }
            })
            .await?;
            if failures.is_empty() {
                // The name may be misspelt. These calls fail if there is no such workload or node.
                if let Some(name) = workload.clone() {
                    client.get_workload(GetWorkloadRequest { name }).await?;
                }
                if let Some(name) = node.clone() {
                    client.get_node(GetNodeRequest { node: name }).await?;
                }
            }
            let is_filtered =
                open || node.is_some() || workload.is_some() || cause.is_some() || from.is_some();
            session.answer_list("failures", &failures, |failures| match failures {
                [] if is_filtered => "No failure matches.\n".into(),
                [] => "No failure so far.\n".into(),
                failures => table(failures, session.view).render(0, session.view.color),
            })?;
        }
        FailureCommand::Show { id } => {
            let client = session.connect().await?;
            let failure = client.get_failure(GetFailureRequest { id }).await?.failure.unwrap_or_default();
            let alerts = if session.json() || failure.alerts.is_empty() {
                Vec::new()
            } else {
                // The story is useful without them, and says that their details are missing.
                crate::alert::fetch_all(&client).await.unwrap_or_default()
            };
            session.answer(&failure, |failure| render(failure, &alerts, session.view))?;
        }
        FailureCommand::Ack { id } => {
            let request = AcknowledgeFailureRequest { id };
            let answer = session.connect().await?.acknowledge_failure(request).await?;
            let action = answer.action();
            session.changed(&answer.failure.unwrap_or_default(), action, |f| {
                let by = f.acknowledged_by.as_deref().unwrap_or_default();
                format!("Failure {} is acknowledged by {}.\n", f.id, or_dash(by))
            })?;
        }
        FailureCommand::Unack { id } => {
            let request = UnacknowledgeFailureRequest { id };
            let answer = session.connect().await?.unacknowledge_failure(request).await?;
            let action = answer.action();
            session.changed(&answer.failure.unwrap_or_default(), action, |_| match action {
                PlanAction::Unchanged => format!("Failure {id} isn't acknowledged.\n"),
                _ => format!("Failure {id} isn't acknowledged any more.\n"),
            })?;
        }
    }
    Ok(0)
}

pub fn table(failures: &[Failure], view: RenderContext) -> Table {
    let mut table = Table::new(&["ID", "WHAT", "STATE", "DETECTED", "RECOVERED IN", "CAUSE"]);
    for failure in failures {
        table.row([
            failure.id.to_string().into(),
            subject(failure).into(),
            state_cell(failure),
            ago(failure.detected_at.as_ref().or(failure.declared_at.as_ref()), view).into(),
            failure.time_to_recover_ms.map_or_else(|| super::text::NOTHING.into(), span).into(),
            cause(failure).into(),
        ]);
    }
    table
}

pub(super) fn subject(failure: &Failure) -> String {
    let Some(subject) = &failure.subject else { return super::text::NOTHING.into() };
    match failure.index {
        Some(index) if index > 0 => {
            format!("{} {} ({index})", or_dash(&subject.kind), or_dash(&subject.name))
        }
        _ => format!("{} {}", or_dash(&subject.kind), or_dash(&subject.name)),
    }
}

pub(super) fn state_word(failure: &Failure) -> String {
    word(failure.state().as_str_name(), "FAILURE_STATE")
}

fn state_cell(failure: &Failure) -> Cell {
    let tone = match failure.state() {
        FailureState::Recovered => Tone::Good,
        FailureState::Closed => Tone::Plain,
        FailureState::Unrecoverable => Tone::Bad,
        _ => Tone::Warn,
    };
    let acknowledged = if failure.acknowledged_at.is_some() { ", acknowledged" } else { "" };
    Cell::toned(format!("{}{acknowledged}", state_word(failure)), tone)
}

fn cause(failure: &Failure) -> String {
    let diagnosis =
        failure.diagnosis.as_ref().filter(|d| d.cause != Cause::Unknown.word() && !d.summary.is_empty());
    let evidence = failure.detection.as_ref().and_then(|d| d.evidence.first());
    match (diagnosis, failure.caused_by) {
        // The whole sentence is in `failure show`.
        (Some(diagnosis), _) => or_dash(&diagnosis.cause),
        (_, Some(id)) => format!("caused by failure {id}"),
        _ => or_dash(evidence.map(String::as_str).unwrap_or_default()),
    }
}

//! `holdfast check`: a plugin for Nagios, Icinga and others that take the exit codes 0 to 3.
//!
//! Everything goes to standard output, errors, too: these programs don't read standard error.

mod judge;
mod range;
mod report;

use super::{error::CliError, session::Session};
use crate::client::{CliClient, ClientError};
use clap::{Args, Subcommand};
use cluster_core::any_error::{AnyError, format_err};
use holdfast_config::duration::milliseconds;
use holdfast_proto::v1::{
    GetNodeRequest, GetStatusRequest, GetStatusResponse, GetWorkloadRequest, ListFailuresRequest,
};
use judge::Limits;
use range::Range;
use report::{Report, State};
use std::{fmt::Display, time::Duration};

/// The word for this command, which decides how errors are reported.
pub const COMMAND: &str = "check";
pub const MISSING: &str =
    "what is to be checked? Write `holdfast check` with cluster, node NAME, workload NAME or failures";

#[derive(Clone, Debug, Args, PartialEq)]
#[command(
    after_help = "--addr takes several agents, separated by commas: the next one is asked if one doesn't answer."
)]
pub struct CheckArgs {
    #[command(subcommand)]
    what: Subject,
    /// Give up after this time, as UNKNOWN; a number counts seconds
    #[arg(short, long, global = true, value_name = "TIME", default_value = "8s", value_parser = parse_timeout)]
    timeout: Duration,
    /// The result when no agent answers
    #[arg(long, global = true, value_name = "STATE", default_value = "unknown", ignore_case = true)]
    no_agent: State,
}

#[derive(Clone, Debug, Subcommand, PartialEq)]
enum Subject {
    /// The health of the cluster, as in `holdfast status`: degraded is WARNING
    Cluster {
        /// CRITICAL if the number of dead nodes is outside of this range, for example 1
        #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true)]
        critical: Option<Range>,
    },
    /// One node: CRITICAL when it is dead, so that the check also suits hosts
    Node {
        /// Name or id
        node: String,
    },
    /// One workload: WARNING with too few healthy instances, CRITICAL when it is down
    Workload {
        /// Its name
        workload: String,
        /// WARNING if the number of healthy instances is outside of this range, for example 3:
        #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true)]
        warning: Option<Range>,
        /// CRITICAL if the number of healthy instances is outside of this range, for example 2:
        #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true)]
        critical: Option<Range>,
    },
    /// Failures that haven't ended: WARNING if there is one
    Failures {
        /// WARNING if their number is outside of this range
        #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true)]
        warning: Option<Range>,
        /// CRITICAL if their number is outside of this range, for example 3
        #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true)]
        critical: Option<Range>,
    },
}

fn parse_timeout(text: &str) -> Result<Duration, AnyError> {
    let ms = match text.parse::<u64>() {
        Ok(seconds) => seconds.saturating_mul(1_000),
        Err(_) => milliseconds(text)?,
    };
    if ms == 0 { Err(format_err!("the check needs some time")) } else { Ok(Duration::from_millis(ms)) }
}

pub async fn run(session: &Session, args: CheckArgs) -> Result<u8, CliError> {
    let failed = |error: CliError| {
        let state = if is_unreachable(&error) { args.no_agent } else { State::Unknown };
        Report::without_result(state, session.explain(error).to_string())
    };
    let report = match tokio::time::timeout(args.timeout, ask(session, &args.what)).await {
        Ok(result) => result.unwrap_or_else(failed),
        Err(_) => {
            let text = format!("no answer within {} s", args.timeout.as_secs_f64());
            Report::without_result(args.no_agent, text)
        }
    };
    session.report(&report, Report::render)?;
    Ok(report.state.exit_code())
}

/// Prints an error of the command line. Returns the exit code.
pub fn fail(error: &impl Display) -> u8 {
    let report = Report::without_result(State::Unknown, error.to_string());
    // Nobody is left to be told if standard output is closed.
    let _closed = super::session::print(&report.render());
    report.state.exit_code()
}

/// Asks the agents one after the other, until one answers.
async fn ask(session: &Session, what: &Subject) -> Result<Report, CliError> {
    let mut sessions = session.for_each_address().into_iter().peekable();
    loop {
        let session = sessions.next().expect("there is an address, given or not");
        match check(&session, what).await {
            Err(error) if is_unreachable(&error) && sessions.peek().is_some() => {}
            result => return result,
        }
    }
}

/// Whether another agent may answer.
const fn is_unreachable(error: &CliError) -> bool {
    matches!(
        error,
        CliError::Client(ClientError::NoAnswer { .. } | ClientError::Waits(_) | ClientError::Tls { .. })
    )
}

async fn check(session: &Session, what: &Subject) -> Result<Report, CliError> {
    let client = session.connect().await?;
    Ok(match what {
        Subject::Cluster { critical } => {
            judge::cluster(&client.get_status(GetStatusRequest {}).await?, critical.clone())
        }
        Subject::Node { node } => {
            let asked = client.get_node(GetNodeRequest { node: node.clone() }).await;
            let found = or_without_leader(&client, asked.map(|answer| answer.node), |status| {
                status.nodes.iter().find(|known| known.name == *node || known.id == *node).cloned()
            });
            judge::node(&found.await?.0.unwrap_or_default(), session.view)
        }
        Subject::Workload { workload, warning, critical } => {
            let asked = client.get_workload(GetWorkloadRequest { name: workload.clone() }).await;
            let found = or_without_leader(&client, asked.map(|answer| answer.workload), |status| {
                status.workloads.iter().find(|known| known.name == *workload).cloned()
            });
            let (found, status) = found.await?;
            let limits = Limits { warning: warning.clone(), critical: critical.clone() };
            judge::workload(&found.unwrap_or_default(), &status, &limits)
        }
        Subject::Failures { warning, critical } => {
            let asked = open_failures(&client).await;
            let limits = Limits { warning: warning.clone(), critical: critical.clone() };
            match asked {
                Ok(failures) => judge::failures(&failures, limits, session.view),
                Err(error) => {
                    let status = client.get_status(GetStatusRequest {}).await?;
                    if status.leader.is_some() {
                        return Err(error);
                    }
                    judge::cluster(&status, None)
                }
            }
        }
    })
}

/// The answer, and the cluster's status. Without a leader most requests are refused. Then what the agent knows by itself
/// counts.
async fn or_without_leader<T>(
    client: &CliClient,
    asked: Result<Option<T>, ClientError>,
    known: impl Fn(&GetStatusResponse) -> Option<T>,
) -> Result<(Option<T>, GetStatusResponse), ClientError> {
    let status = client.get_status(GetStatusRequest {}).await?;
    match asked {
        Ok(found) => Ok((found, status)),
        Err(error) if status.leader.is_some() => Err(error),
        Err(error) => known(&status).map(|found| (Some(found), status)).ok_or(error),
    }
}

async fn open_failures(client: &CliClient) -> Result<Vec<holdfast_proto::v1::Failure>, CliError> {
    super::session::pages(|page_token| {
        let request = ListFailuresRequest { open: true, page_token, ..ListFailuresRequest::default() };
        async { client.list_failures(request).await.map(|page| (page.failures, page.next_page_token)) }
    })
    .await
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;

//! `holdfast cluster profile`: shows the timing profile, or orders a change and follows it.

use super::{POLL, names};
use crate::{
    client::CliClient,
    error::{CliError, Reason, failure},
    interruption,
    session::Session,
    text::or_dash,
};
use cluster_core::time::span;
use holdfast_proto::v1::{
    GetProfileRequest, GetProfileResponse, ProfileChange, ProfileStage, SetProfileRequest,
};
use std::time::{Duration, Instant};

/// How long the command waits for the next step of a change.
const PROGRESS_WITHIN: Duration = Duration::from_secs(45);
/// How long the command tries to connect to an agent that may be restarting.
const RESTARTS_WITHIN: Duration = Duration::from_secs(3);
const CONTINUES: &str = "The change continues; `holdfast cluster profile` shows its progress.";

/// A change that is in progress may be restarting the agent just now.
pub async fn connect(session: &Session) -> Result<CliClient, CliError> {
    let began = Instant::now();
    loop {
        match session.connect().await {
            Err(CliError::Client(_)) if began.elapsed() < RESTARTS_WITHIN => tokio::time::sleep(POLL).await,
            result => return result,
        }
    }
}

pub async fn show(session: &Session, client: &CliClient) -> Result<(), CliError> {
    session.answer(&client.get_profile(GetProfileRequest {}).await?, describe)
}

pub async fn change(session: &Session, client: &CliClient, target: &str) -> Result<(), CliError> {
    let action = client.set_profile(SetProfileRequest { profile: target.to_owned() }).await?.action();
    interruption::announce(CONTINUES.to_owned());
    let state = wait_for_end(client, target).await?;
    if state.change.is_none() && state.profile == target {
        return session.changed(&state, action, describe);
    }
    Err(match &state.refusal {
        Some(refusal) => CliError::Failed(Reason::NotDone, or_dash(refusal)),
        None => CliError::Failed(Reason::Superseded, "another profile was ordered meanwhile".to_owned()),
    })
}

/// Waits until no change to `target` is in progress.
async fn wait_for_end(client: &CliClient, target: &str) -> Result<GetProfileResponse, CliError> {
    let mut shown = String::new();
    let mut progressed_at = Instant::now();
    loop {
        let obstacle = match client.get_profile(GetProfileRequest {}).await {
            Ok(state) => {
                let Some(change) = state.change.as_ref().filter(|change| change.target == target) else {
                    return Ok(state);
                };
                let line = progress(change);
                if line != shown && !change.waiting_for.is_empty() {
                    eprintln!("{line}");
                    shown = line;
                    progressed_at = Instant::now();
                }
                format!(
                    "still waiting for {}; check that the agent runs there, and read its log",
                    names(&change.waiting_for)
                )
            }
            // The agent that answers restarts, too, and so does the leader.
            Err(error) => error.to_string(),
        };
        if progressed_at.elapsed() > PROGRESS_WITHIN {
            return Err(failure!(Unfinished, "{obstacle}. {CONTINUES}"));
        }
        tokio::time::sleep(POLL).await;
    }
}

fn progress(change: &ProfileChange) -> String {
    let activity = match change.stage() {
        ProfileStage::Check => "Checking hosts",
        ProfileStage::Lengthen | ProfileStage::Shorten => "Adjusting leases",
        ProfileStage::Restart => "Restarting agents",
        ProfileStage::Unspecified => "Waiting for hosts",
    };
    format!("{activity}: {}", names(&change.waiting_for))
}

fn describe(state: &GetProfileResponse) -> String {
    let mut lines = vec![match &state.change {
        Some(change) => {
            format!("The profile is changing to {}.\n{}", or_dash(&change.target), progress(change))
        }
        None => format!(
            "The profile is {}. The short lease lasts {}.",
            or_dash(&state.profile),
            span(state.lease_ms)
        ),
    }];
    if !state.absent.is_empty() {
        lines.push(format!("Absent hosts take this profile when they return: {}", names(&state.absent)));
    }
    if let Some(refusal) = &state.refusal {
        lines.push(format!("Last order: {}", or_dash(refusal)));
    }
    lines.join("\n") + "\n"
}

//! The command `holdfast simulate`.

use super::scenario;
use crate::{error::CliError, session::Session};
use clap::Args;
use holdfast_proto::v1::SimulateRequest;
use std::path::PathBuf;

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct SimulateArgs {
    /// What is lost: lines like "node web-2 lost"; - reads standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}

pub async fn run(session: &Session, args: SimulateArgs) -> Result<u8, CliError> {
    let faults = scenario::faults(&args.file).await?;
    let answer = session.connect().await?.simulate(SimulateRequest { faults }).await;
    let answer = answer.map_err(|error| scenario::with_file(&args.file, error))?;
    session.answer(&answer, |answer| scenario::forecast(answer, session.view))?;
    Ok(0)
}

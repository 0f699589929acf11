//! The command `holdfast export test`: whether a receiver takes records from this host. Needs no agent.

use super::{
    error::{CliError, failure},
    session::Session,
};
use clap::Subcommand;
use holdfast_common::clock;
use holdfast_config::AGENT_FILE;
use holdfast_export::{Export, Record, sender};
use holdfast_logs::Level;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum ExportCommand {
    /// Send a test record from this host, with the settings of [export.NAME]
    Test {
        name: String,
        /// The agent's configuration
        #[arg(long, value_name = "FILE", default_value = AGENT_FILE)]
        config: PathBuf,
    },
}

pub async fn run(session: &Session, command: ExportCommand) -> Result<u8, CliError> {
    let ExportCommand::Test { name, config } = command;
    holdfast_config::use_secrets_of(&config)?;
    let exports = holdfast_config::exports_in(&config)?;
    let Some(export) = exports.iter().find(|export| export.name == name) else {
        let known: Vec<&str> = exports.iter().map(|export| export.name.as_str()).collect();
        let known = if known.is_empty() { "no exports".to_owned() } else { known.join(", ") };
        return Err(failure!(NotSetUp, "{} has no [export.{name}]; it has {known}", config.display()));
    };
    let target = export.target();
    let sent = sender::send_once(export, record(export)).await;
    sent.map_err(|error| failure!(NotDone, "{name}: {error}"))?;
    session.done(&format!("{name}: {target} took the test record"))?;
    Ok(0)
}

fn record(export: &Export) -> Record {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    Record {
        id: format!("test-{:016x}", rand::random::<u64>()),
        time: clock::wall(),
        level: Some(Level::Info),
        message: format!("Test of the export {} from {host}", export.name),
        fields: [
            ("agent.type", "holdfast".into()),
            ("event.action", "test".into()),
            ("event.dataset", "holdfast.events".into()),
            ("event.kind", "event".into()),
            ("event.module", "holdfast".into()),
            ("host.name", host.into()),
        ]
        .into(),
    }
}

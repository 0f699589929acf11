//! The commands `holdfast maintenance …`.

use crate::{
    error::CliError,
    session::Session,
    text::{absolute, or_dash},
};
use clap::Subcommand;
use holdfast_config::duration::milliseconds;
use holdfast_proto::v1::{MaintenancePeriod, PlanAction, SetMaintenanceRequest, SetMaintenanceResponse};

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum MaintenanceCommand {
    /// Stop restarting and moving a workload, and mute its alerts; repeat it to set another end
    On {
        /// All workloads if it is left out
        workload: Option<String>,
        /// When it expires, such as 30m or 2h
        #[arg(long = "for", value_name = "TIME", default_value = "1h")]
        duration: String,
    },
    /// End a maintenance; what is stopped starts again
    Off {
        /// That of the whole cluster if it is left out
        workload: Option<String>,
    },
}

pub async fn run(session: &Session, command: MaintenanceCommand) -> Result<u8, CliError> {
    let request = match command {
        MaintenanceCommand::On { workload, duration } => {
            let for_ms = milliseconds(&duration).map_err(|why| CliError::Usage(format!("--for: {why}")))?;
            SetMaintenanceRequest { workload, for_ms: Some(for_ms) }
        }
        MaintenanceCommand::Off { workload } => SetMaintenanceRequest { workload, for_ms: None },
    };
    let answer = session.connect().await?.set_maintenance(request.clone()).await?;
    session.answer(&answer, |answer| describe(request.workload.as_deref(), answer))?;
    Ok(0)
}

fn subject(workload: Option<&str>) -> String {
    workload.map_or_else(|| "The cluster".to_owned(), or_dash)
}

/// For messages about a workload, which doesn't say whether its maintenance is its own or the cluster's.
pub(crate) fn how_to_end(workload: &str) -> String {
    format!("`holdfast maintenance off {workload}`, or without the name for the cluster's maintenance")
}

/// Names all that is in maintenance, because the end of one period doesn't end another.
fn describe(workload: Option<&str>, answer: &SetMaintenanceResponse) -> String {
    let ended = match answer.action() {
        PlanAction::Delete => format!(
            "The maintenance of {} has ended.\n",
            workload.map_or_else(|| "the cluster".to_owned(), or_dash)
        ),
        PlanAction::Unchanged => format!("{} had no maintenance of its own.\n", subject(workload)),
        _ => String::new(),
    };
    let line = |period: &MaintenancePeriod| {
        let until = period.until.as_ref().map(absolute).unwrap_or_default();
        format!(
            "{} is in maintenance until {until}: no restarts, and no failover if a host is lost.\n",
            subject(period.workload.as_deref())
        )
    };
    [ended].into_iter().chain(answer.periods.iter().map(line)).collect()
}

//! The command `holdfast workload generate`, which prints a workload file for units that run on this host.

mod cluster;
mod file;
mod notes;

use crate::{
    error::{CliError, Reason},
    session::{Session, is_own},
    text::clean,
};
use clap::Args;
use holdfast_standby::survey::survey;
use serde::Serialize;
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct GenerateArgs {
    /// The services that should move together, and any timers that belong to them
    #[arg(required = true, value_name = "UNIT")]
    units: Vec<String>,
    /// An unused address of the hosts' subnet, which moves with the services
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
}

#[derive(Serialize)]
struct Answer {
    file: String,
    /// What a person must check or do. The file has them as comments.
    notes: Vec<String>,
}

pub async fn run(session: &Session, args: GenerateArgs) -> Result<u8, CliError> {
    if let Some(ip) = args.address.filter(|ip| ip.is_loopback() || ip.is_unspecified() || ip.is_multicast()) {
        return Err(CliError::Usage(format!(
            "{ip} can't move between hosts; name an unused address of their subnet"
        )));
    }
    let names: Vec<String> =
        args.units.iter().map(|unit| holdfast_config::workload::full_unit_name(unit)).collect();
    if let Some(why) =
        names.iter().find_map(|unit| cluster_core::driver::systemd::why_needed_everywhere(unit))
    {
        return Err(CliError::Failed(Reason::BadInput, why.into()));
    }
    let survey = survey(&names).await.map_err(CliError::other)?;
    let cluster = cluster::ask(session, &survey.packages).await;

    let mut notes = notes::of_cluster(&cluster, &survey.packages);
    notes.extend(notes::of_address(args.address, |ip| is_own(SocketAddr::new(ip, 1))));
    notes.extend(survey.doubts.iter().filter_map(|doubt| notes::of_doubt(doubt, args.address)));
    let file = file::text(&survey, cluster.as_ref().ok(), args.address, &notes);
    if !session.json() {
        // The file is usually redirected, and applied without being read.
        notes.iter().for_each(|note| eprintln!("holdfast: check this: {}", clean(note)));
    }
    session.report(&Answer { file, notes }, |answer| answer.file.clone())?;
    Ok(0)
}

//! The command `holdfast data`.

use crate::{error::CliError, session::Session, text::or_dash};
use clap::Subcommand;
use holdfast_proto::v1::{VerifyDataRequest, Volume};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum DataCommand {
    /// Compare all copies of a workload's directory while it runs. Exit code 1 unless all are equal
    Verify {
        /// A workload with data.copies
        workload: String,
    },
}

pub async fn run(
    session: &Session,
    DataCommand::Verify { workload: name }: DataCommand,
) -> Result<u8, CliError> {
    let client = session.connect().await?;
    client.verify_data(VerifyDataRequest { name: name.clone() }).await?;
    loop {
        let workload = client.follow_workload(&name).await?;
        let volume = workload.volume.clone().unwrap_or_default();
        let has_primary = volume.copies.as_ref().is_some_and(|copies| copies.primary.is_some());
        let Some(verification) = volume.verification.as_ref().filter(|_| has_primary) else {
            return Err(CliError::Failed(
                "the primary has changed during the comparison; run it again".to_owned(),
            ));
        };
        if verification.percent == 100 {
            let results = results(&volume);
            session.answer(&workload, |_| describe(&name, &results))?;
            let are_equal = !results.is_empty() && results.iter().all(|(_, blocks)| *blocks == Some(0));
            return Ok(u8::from(!are_equal));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The differing blocks of each standby. `None`: it wasn't compared.
fn results(volume: &Volume) -> Vec<(&str, Option<u64>)> {
    let Some((copies, verification)) = volume.copies.as_ref().zip(volume.verification.as_ref()) else {
        return Vec::new();
    };
    let standbys = copies.servers.iter().filter(|server| Some(&server.node) != copies.primary.as_ref());
    standbys
        .map(|server| (server.node.as_str(), verification.differing_blocks.get(&server.node).copied()))
        .collect()
}

fn describe(name: &str, results: &[(&str, Option<u64>)]) -> String {
    let name = or_dash(name);
    if results.is_empty() {
        return format!("{name} has only one copy, so nothing was compared.\n");
    }
    let line = |(node, blocks): &(&str, Option<u64>)| {
        let node = or_dash(node);
        match blocks {
            Some(0) => format!("The copy on {node} equals the primary's.\n"),
            Some(blocks) => format!(
                "The copy on {node} differs from the primary's in {} KiB. If the primary is intact, run \
                 `holdfast workload rebuild {name} {node}`.\n",
                blocks.saturating_mul(4)
            ),
            None => format!("The copy on {node} wasn't compared, because it is absent or catching up.\n"),
        }
    };
    results.iter().map(line).collect()
}

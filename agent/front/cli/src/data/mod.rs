//! The commands `holdfast data …`.

pub(crate) mod list;
mod verify;

use crate::{client::CliClient, error::CliError, session::Session, text::or_dash, workload::database};
use clap::Subcommand;
use holdfast_proto::v1::{ChooseDataRequest, PlanAction};

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum DataCommand {
    /// The data of present and former volumes on all hosts, and which of it may be deleted
    List {
        /// Only those of this workload, which may have been deleted
        workload: Option<String>,
    },
    /// Choose the data with which a volume starts, if it waits for that; the other data is kept
    Choose {
        workload: String,
        /// The node that has the data, by name or id
        node: String,
        /// That of an image or of the workload's directory, as `data list` shows it
        path: String,
        /// Continue without the writes that only the other data has
        #[arg(long, required = true)]
        accept_loss: bool,
    },
    /// Compare all copies of a workload's directory while it runs. Exit code 1 unless all are equal
    Verify {
        /// A workload with data.copies
        workload: String,
        /// Replace the copies that differ from the majority; their images are kept
        #[arg(long)]
        repair: bool,
    },
}

pub async fn run(session: &Session, command: DataCommand) -> Result<u8, CliError> {
    let client = session.connect().await?;
    match command {
        DataCommand::List { workload } => list::run(session, &client, workload.unwrap_or_default()).await?,
        DataCommand::Choose { workload, node, path, accept_loss } => {
            choose(session, &client, ChooseDataRequest { name: workload, node, path, accept_loss }).await?;
        }
        DataCommand::Verify { workload, repair } => {
            return verify::run(session, &client, &workload, repair).await;
        }
    }
    Ok(0)
}

async fn choose(session: &Session, client: &CliClient, request: ChooseDataRequest) -> Result<(), CliError> {
    client.choose_data(request.clone()).await?;
    let started = database::wait(client, &request.name, |copies| copies.primary.is_some()).await?;
    let (name, node, path) = (or_dash(&request.name), or_dash(&request.node), or_dash(&request.path));
    session.changed(&started, PlanAction::Update, |_| {
        format!("{name} continues with {path} of {node}. `holdfast data list {name}` shows the data that is kept.\n")
    })
}

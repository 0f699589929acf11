//! The command `holdfast leave`.

use crate::{error::CliError, session::Session};
use clap::Args;

#[derive(Clone, Copy, Debug, Args, PartialEq, Eq)]
pub struct LeaveArgs {
    /// Leave even if the last snapshots fail: what was written after the newest ones is lost with this host
    #[arg(long)]
    pub accept_loss: bool,
}

pub async fn run(session: &Session, args: LeaveArgs) -> Result<u8, CliError> {
    let client = session.connect().await?;
    let secrets = crate::secret::known_to_host(&client).await;
    let left = client.leave(args.accept_loss).await?;
    let mut text = "This node has left the cluster, and its agent ends. Disable its service, or it joins again when the \
                    host starts."
        .to_owned();
    if !left.enable_again.is_empty() {
        text += "\nUnits that it ran for the cluster don't start with the host any more, because their data gets old. \
                 To undo this:";
        left.enable_again.iter().for_each(|command| text += &format!("\n  {command}"));
    }
    session.done(&(text + &secrets))?;
    Ok(0)
}

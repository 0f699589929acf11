//! The commands `holdfast raft …`.

mod ledger;
mod ledger_file;
pub(super) mod recover;

use super::{
    action::with_note,
    error::CliError,
    session::Session,
    table::{Table, field_lines},
    text::{RenderContext, count, or_dash},
};
use clap::Subcommand;
use holdfast_config::duration::milliseconds;
use holdfast_proto::v1::{
    GetRaftStatusRequest, GetRaftStatusResponse, RaftVoter, SetVotersRequest, TransferLeaderRequest,
};
use ledger::SnapshotArgs;
use recover::RecoverArgs;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum RaftCommand {
    /// Voters, leader and log
    Status,
    /// Make another voter the leader
    Transfer {
        /// Name or id
        node: String,
    },
    /// Set how many voters the cluster gains by itself, and how long a dead one keeps its vote
    Voters {
        /// 1, 3, 5 or 7
        count: u32,
        /// Such as 5m; as before if it isn't given
        #[arg(long, value_name = "DURATION", value_parser = milliseconds)]
        timeout: Option<u64>,
    },
    /// Take a snapshot on the answering voter now; its subcommands save and restore the whole ledger
    Snapshot(SnapshotArgs),
    /// Go on with this node as the only voter, after a majority of the voters was lost for good; asks first
    Recover(RecoverArgs),
}

pub async fn run(session: &Session, command: RaftCommand) -> Result<u8, CliError> {
    match command {
        RaftCommand::Status => {
            let answer = session.connect().await?.get_raft_status(GetRaftStatusRequest {}).await?;
            session.answer(&answer, |answer| raft_status(answer, session.view))?;
        }
        RaftCommand::Transfer { node } => {
            let answer = session.connect().await?.transfer_leader(TransferLeaderRequest { node }).await?;
            session
                .answer(&answer, |a| with_note(format!("{} leads now.\n", or_dash(&a.leader)), a.action()))?;
        }
        RaftCommand::Voters { count, timeout } => {
            let request =
                SetVotersRequest { count, timeout_ms: timeout.unwrap_or(0), request_id: String::new() };
            let answer = session.connect().await?.set_voters(request).await?;
            session.answer(&answer, |answer| {
                with_note(
                    "Set. The leader changes the voters one by one: see holdfast raft status\n".to_owned(),
                    answer.action(),
                )
            })?;
        }
        RaftCommand::Snapshot(args) => ledger::run(session, args).await?,
        RaftCommand::Recover(args) => return recover::recover(session, args).await,
    }
    Ok(0)
}

fn raft_status(status: &GetRaftStatusResponse, view: RenderContext) -> String {
    let leader = status.leader.as_deref().map_or_else(|| "none".into(), or_dash);
    let mut out = field_lines(&[
        ("Answered by", format!("{}, {}", or_dash(&status.observed_by), or_dash(&status.role))),
        ("Leader", format!("{leader}, term {}", status.term)),
        ("Committed", format!("entry {} of {}", status.committed_index, status.last_log_index)),
        ("Applied", format!("entry {}", status.applied_index)),
        (
            "Log",
            format!(
                "{}, snapshot up to entry {}",
                match status.log_entries {
                    1 => "1 entry".into(),
                    n => format!("{n} entries"),
                },
                status.snapshot_index
            ),
        ),
    ]);
    let mut table = Table::new(&["VOTER", "ID", "ADDRESS", "STATE"]);
    let mut row = |node: &RaftVoter, state: &str| {
        let [name, id, address] = [&node.name, &node.id, &node.address].map(|text| or_dash(text).into());
        table.row([name, id, address, state.into()]);
    };
    for voter in &status.voters {
        row(
            voter,
            match (voter.leader, voter.online) {
                (true, _) => "leader",
                (false, true) => "online",
                (false, false) => "offline",
            },
        );
    }
    for learner in &status.learners {
        row(learner, if learner.online { "gets the log, no vote" } else { "offline, no vote" });
    }
    let online = status.voters.iter().filter(|v| v.online).count();
    let all = u64::try_from(status.voters.len()).unwrap_or(u64::MAX);
    let changing = if status.changing { ", being changed" } else { "" };
    out.push_str(&format!("\n{online} of {} online{changing}\n", count(all, "voter")));
    out.push_str(&table.render(0, view.color));
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::RaftVoter;

    const VIEW: RenderContext = RenderContext { now_ms: 0, color: false };

    #[test]
    fn raft_status_shows_log_and_voters() {
        let voter = |name: &str, online, leader| RaftVoter {
            id: "00abcdef01234567".into(),
            name: name.into(),
            address: "a:1".into(),
            online,
            leader,
        };
        let status = GetRaftStatusResponse {
            role: "follower".into(),
            leader: Some("n1".into()),
            term: 3,
            last_log_index: 90,
            committed_index: 88,
            applied_index: 88,
            snapshot_index: 50,
            log_entries: 40,
            voters: vec![voter("n1", true, true), voter("n2", false, false)],
            observed_by: "n3".into(),
            learners: vec![voter("n4", true, false)],
            voters_max: 5,
            voter_timeout_ms: 300_000,
            changing: false,
        };
        assert_eq!(
            raft_status(&status, VIEW),
            "\
Answered by  n3, follower
Leader       n1, term 3
Committed    entry 88 of 90
Applied      entry 88
Log          40 entries, snapshot up to entry 50

1 of 2 voters online
VOTER  ID                ADDRESS  STATE
n1     00abcdef01234567  a:1      leader
n2     00abcdef01234567  a:1      offline
n4     00abcdef01234567  a:1      gets the log, no vote
"
        );
    }
}

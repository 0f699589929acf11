//! `holdfast agent --upgrade-step STEP`: what the package's upgrade asks the running agent. Not a command for users.
//!
//! It is a flag of `agent`, because the agent's own flags say where it listens.

use crate::{
    args::ClientArgs,
    client::{CliClient, ClientError},
    error::{CliError, EXIT_FAILED, EXIT_NO_AGENT},
    session::Session,
    text::clean,
};
use clap::ValueEnum;
use holdfast_common::{clock, local_socket};
use holdfast_config::AgentConfig;
use holdfast_proto::v1::{AgentState, GetStatusRequest, GetStatusResponse, NodeState};
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// How long an upgrade waits for other voters.
const TURN_WITHIN: Duration = Duration::from_secs(60);
const ASK_EVERY: Duration = Duration::from_millis(250);
/// Voters that are upgraded at the same time take turns by the clock. A turn is long enough for the next voter to see
/// that the previous one is down.
const TURN_MS: u64 = 3_000;
/// A restart begins only in this first part of a turn.
const TURN_OPEN_MS: u64 = 1_000;
/// The commands that resume an interrupted upgrade. Only the RPM package contains the first one.
const FINISH_WITH_RPM: &str = "/usr/libexec/holdfast/finish-upgrade";
const FINISH_WITH_DPKG: &str = "dpkg --configure holdfast";
/// With fewer voters, each one is needed for a majority.
const VOTERS_TO_SPARE_ONE: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum UpgradeStep {
    /// Wait until the voters keep their majority without this agent, or warn that they don't
    AwaitTurn,
    /// Exit 0 if the agent reaches a leader, 1 if it doesn't, and 3 if it doesn't answer
    Probe,
}

/// What a restart of the agent would do to the majority of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Restart {
    Safe,
    /// It is another voter's turn.
    Early,
    /// The majority would be lost, for this reason. That may change.
    Unsafe(String),
    /// The cluster has this many voters, and needs all of them.
    AlwaysUnsafe(u32),
}

/// `file`: the agent's file, if a flag names it. Returns the exit code.
pub async fn run(step: UpgradeStep, config: &AgentConfig, file: Option<&Path>) -> u8 {
    let session = Session::new(ClientArgs::default());
    let session = session.for_agent(file.unwrap_or(Path::new(holdfast_config::AGENT_FILE)));
    let port = config.listen.grpc.port();
    match step {
        UpgradeStep::AwaitTurn => {
            await_turn(&session, port).await;
            0
        }
        UpgradeStep::Probe => probe(&session, port).await,
    }
}

async fn fetch_status(session: &Session, port: u16) -> Result<GetStatusResponse, CliError> {
    let client = match CliClient::connect_locally(&local_socket::path(port), None).await {
        Ok(client) => client,
        // An agent has no socket while it waits, or if it may not write to /run.
        Err(_) => session.connect().await?,
    };
    Ok(client.get_status(GetStatusRequest {}).await?)
}

async fn probe(session: &Session, port: u16) -> u8 {
    match fetch_status(session, port).await {
        Ok(status) if has_leader(&status) => 0,
        Ok(status) => {
            eprintln!("{}", clean(status.reasons.first().map_or("It reaches no leader.", String::as_str)));
            EXIT_FAILED
        }
        Err(CliError::Client(error @ ClientError::Waits(_))) => {
            eprintln!("{error}");
            EXIT_FAILED
        }
        Err(error) => {
            eprintln!("{error}");
            EXIT_NO_AGENT
        }
    }
}

async fn await_turn(session: &Session, port: u16) {
    const RISK: &str = "if the restart takes longer than a lease, all singletons stop";
    let (began, mut has_warned) = (Instant::now(), false);
    // An agent that doesn't answer can't be asked. A restart may be what it needs.
    while let Ok(status) = fetch_status(session, port).await {
        let is_late = began.elapsed() >= TURN_WITHIN;
        match judge(&status, clock::wall().0) {
            Restart::Safe => return,
            Restart::Early if is_late => return,
            Restart::AlwaysUnsafe(voters) => {
                let (which, risk) = match voters {
                    1 => ("the only voter", RISK),
                    _ => ("one of only two voters", "there is no leader until it is back"),
                };
                return eprintln!("holdfast: warning: this agent is {which}; {risk}");
            }
            Restart::Unsafe(why) if is_late => {
                return eprintln!("holdfast: warning: the agent is restarted although {why}; {RISK}");
            }
            Restart::Unsafe(why) if !has_warned => {
                has_warned = true;
                eprintln!(
                    "holdfast: warning: the voters have no majority without this agent, as {why}. Waiting up to {} s \
                     before the restart. To restart later, press Ctrl-C now, and then run `{}`",
                    TURN_WITHIN.as_secs(),
                    if Path::new(FINISH_WITH_RPM).exists() { FINISH_WITH_RPM } else { FINISH_WITH_DPKG }
                );
            }
            Restart::Early | Restart::Unsafe(_) => {}
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

const fn has_leader(status: &GetStatusResponse) -> bool {
    status.leader.is_some() && status.consistent
}

/// `now_ms`: the time of day, which all hosts agree on.
fn judge(status: &GetStatusResponse, now_ms: u64) -> Restart {
    let mut voters: Vec<_> = status.nodes.iter().filter(|node| node.voter).collect();
    voters.sort_by_key(|node| &node.id);
    let Some(position) = voters.iter().position(|node| node.name == status.observed_by) else {
        return Restart::Safe;
    };
    if status.voters < VOTERS_TO_SPARE_ONE {
        return Restart::AlwaysUnsafe(status.voters);
    }
    if status.voters_online.saturating_sub(1) <= status.voters / 2 {
        let down =
            voters.iter().filter(|node| node.state() != NodeState::Alive || node.agent() != AgentState::Up);
        let down: Vec<&str> = down.map(|node| node.name.as_str()).collect();
        let names =
            if down.is_empty() { String::new() } else { format!(" (down: {})", clean(&down.join(", "))) };
        return Restart::Unsafe(format!(
            "only {} of {} voters are online{names}",
            status.voters_online, status.voters
        ));
    }
    if !has_leader(status) {
        return Restart::Unsafe("no leader is known".to_owned());
    }
    let is_own_turn = (now_ms / TURN_MS) % voters.len() as u64 == position as u64;
    if is_own_turn && now_ms % TURN_MS < TURN_OPEN_MS { Restart::Safe } else { Restart::Early }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::Node;

    /// The status at node `me`, of a cluster with the voters n1 and up, and one further node. The last `down` voters are
    /// down.
    fn status(me: u32, voters: u32, down: u32) -> GetStatusResponse {
        let node = |n: u32| Node {
            id: n.to_string(),
            name: format!("n{n}"),
            voter: n <= voters,
            state: NodeState::Alive.into(),
            agent: if n > voters - down { AgentState::Gone } else { AgentState::Up }.into(),
            ..Node::default()
        };
        GetStatusResponse {
            nodes: (1..=voters + 1).map(node).collect(),
            observed_by: format!("n{me}"),
            leader: Some("n1".into()),
            consistent: true,
            voters,
            voters_online: voters - down,
            ..GetStatusResponse::default()
        }
    }

    #[test]
    fn a_voter_waits_while_the_majority_needs_it() {
        let unsafe_as = |why: &str| Restart::Unsafe(why.to_owned());
        assert_eq!(judge(&status(1, 3, 0), 0), Restart::Safe);
        assert_eq!(judge(&status(1, 3, 1), 0), unsafe_as("only 2 of 3 voters are online (down: n3)"));
        assert_eq!(judge(&status(1, 4, 1), 0), unsafe_as("only 3 of 4 voters are online (down: n4)"));
        assert_eq!(judge(&status(1, 5, 1), 0), Restart::Safe);
        assert_eq!(judge(&status(1, 5, 2), 0), unsafe_as("only 3 of 5 voters are online (down: n4, n5)"));
        let electing = GetStatusResponse { leader: None, ..status(1, 3, 0) };
        assert_eq!(judge(&electing, 0), unsafe_as("no leader is known"));
    }

    #[test]
    fn no_wait_helps_a_small_cluster_and_a_node_without_a_vote_needs_none() {
        assert_eq!(judge(&status(1, 1, 0), 0), Restart::AlwaysUnsafe(1));
        assert_eq!(judge(&status(1, 2, 0), 0), Restart::AlwaysUnsafe(2));
        assert_eq!(judge(&status(4, 3, 1), 1_500), Restart::Safe);
    }

    #[test]
    fn voters_take_turns() {
        let restarting = |now_ms| -> Vec<u32> {
            (1..=3).filter(|me| judge(&status(*me, 3, 0), now_ms) == Restart::Safe).collect()
        };
        let expected = [vec![1], vec![], vec![], vec![2], vec![3], vec![1]];
        assert_eq!([999, 1_000, 2_999, 3_000, 6_500, 9_000].map(restarting), expected);
    }
}

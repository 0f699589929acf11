//! Starts an election at once, if this voter has its own evidence that the leader's process has ended. It ends the
//! leader's lease on this voter and campaigns with a pre-vote, so that it takes a majority of voters with such
//! evidence.
//!
//! Voters campaign in turn, ordered by id, so that two with the same evidence don't split the vote. Wrong evidence does
//! no harm. Voters that receive the leader's messages refuse the pre-vote, and so does this voter once it receives them
//! again (`receive`).

use super::{leader_contact::LeaderContact, settings::Timings, state_machine::StateMachine, types::Types};
use cluster_core::ids::NodeId;
use openraft::{Raft, async_runtime::watch::WatchReceiver, raft::TransferLeaderRequest};

/// How many turns of voters fit into the shortest election time-out. That makes a turn 40 ms on a LAN, which is enough
/// for two round trips and two syncs. A slower profile has longer round trips, and gets longer turns.
const TURNS_PER_TIMEOUT: u32 = 10;
/// The most turns of one voter. After them, the ordinary election time-out is near.
const ATTEMPTS: u32 = 8;

/// Campaigns to replace the leader `gone`. Returns if there is another leader or term, if the leader's messages arrive
/// again, or after the last attempt.
pub(crate) async fn replace(
    raft: Raft<Types, StateMachine>,
    leader_contact: &LeaderContact,
    timings: Timings,
    me: NodeId,
    gone: NodeId,
) {
    let metrics = raft.metrics().borrow_watched().clone();
    let leads = metrics.vote.is_committed() && metrics.vote.leader_id().voted_for == gone.0;
    let mut others: Vec<u64> = metrics.membership_config.voter_ids().filter(|id| *id != gone.0).collect();
    others.sort_unstable();
    let Some(turn) = others.iter().position(|id| *id == me.0) else { return };
    if !leads || me == gone {
        return;
    }
    // If the request names the leader itself, it only ends the lease on this voter. If it named this node, the other
    // voters would ignore their leases, too, on the evidence of a single voter.
    let end_lease = TransferLeaderRequest::new(metrics.vote, gone.0, None);
    if raft.handle_transfer_leader(end_lease).await.is_err() {
        return;
    }
    leader_contact.forget();
    let turn_length = timings.election_min / TURNS_PER_TIMEOUT;
    let round = turn_length * u32::try_from(others.len()).expect("there are at most seven voters");
    tokio::time::sleep(turn_length * u32::try_from(turn).expect("there are at most seven voters")).await;
    for _ in 0..ATTEMPTS {
        let leader_is_back = leader_contact.ago().is_some();
        if leader_is_back || raft.metrics().borrow_watched().vote != metrics.vote {
            return;
        }
        if raft.trigger().elect(true).await.is_err() {
            return;
        }
        tokio::time::sleep(round).await;
    }
}

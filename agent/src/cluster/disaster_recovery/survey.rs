//! Finds out whether the cluster must be recovered, and whether this node is the right one: there is no leader, no
//! majority of the voters answers, and no member has a newer ledger.

use super::{CALL_TIMEOUT, CALLS, QuorumRecovery};
use cluster_core::{
    any_error::{AnyError, Context as _, bail, format_err},
    database::volume::Volume,
    ids::NodeId,
    lease::{Groups, is_enough, is_majority},
    ledger::{Kind, Mark, NodeState, Workload},
    time::WallTime,
};
use futures::{StreamExt as _, stream};
use holdfast_api::backend::{LostData, RecoveryMember, RecoveryPreview};
use holdfast_common::clock;
use holdfast_node::replica::Replica;
use holdfast_peer::{
    calls::PeerError,
    disaster_recovery::{FollowerState, RecoveryStep, follow_recovery},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long there must have been no leader. By then every lease has expired, and voters that hear each other have
/// elected a leader.
const LEADERLESS_FOR: Duration = Duration::from_secs(6);
const POLL_EVERY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    pub name: String,
    pub address: String,
    pub votes: bool,
    /// `None` if it doesn't answer.
    pub state: Option<FollowerState>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// All members, this node included.
    pub members: Vec<Member>,
    pub leaderless_since: WallTime,
    /// This node has no vote: its copy of the ledger is newer than its log.
    pub from_copy: bool,
    /// Every majority has a voter that answers. So the lost ones have decided nothing that this node doesn't know.
    pub lost_minority: bool,
}

impl Survey {
    pub fn lost(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.state.is_none())
    }

    /// The lost node with this name.
    pub fn lost_node(&self, name: &str) -> Result<NodeId, AnyError> {
        let found = self.lost().find(|member| member.name == name);
        let why = || format!("{name} isn't among the lost nodes, so it can't count as switched off");
        found.map(|member| member.node).with_context(why)
    }

    pub fn reachable(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.state.is_some())
    }

    pub fn preview(self, replica: &Replica) -> RecoveryPreview {
        replica.read(|ledger| {
            let singletons = ledger.workloads.iter().filter(|(_, w)| w.spec.runs_once() && !w.stopped);
            let waits = |w: &Workload| {
                w.slots
                    .values()
                    .any(|slot| slot.placement.as_ref().is_none_or(|p| self.lost().any(|m| m.node == p.node)))
            };
            let singletons = singletons.filter(|(_, workload)| !self.lost_minority || waits(workload));
            let placed_on = |node| {
                let names: BTreeSet<&str> = ledger.placements_on(node).map(|(name, ..)| name).collect();
                names.into_iter().map(ToOwned::to_owned).collect()
            };
            let members = self.members.iter().map(|member| RecoveryMember {
                name: member.name.clone(),
                votes: member.votes,
                reachable: member.state.is_some(),
                workloads: placed_on(member.node),
            });
            let is_lost = |id: NodeId| self.lost().any(|member| member.node == id);
            let slots = ledger
                .workloads
                .marked(Mark::Data)
                .filter(|(_, w)| w.desired() > 0 && w.spec.kind != Kind::Daemon);
            let slots = slots.flat_map(|(name, workload)| {
                workload.slots.iter().map(move |(index, slot)| (name, *index, slot))
            });
            let lost_data = slots.filter_map(|(name, index, slot)| {
                let newest = slot.data.as_ref().filter(|newest| !newest.saved && is_lost(newest.node))?;
                let saved_at = slot.backup.as_ref().and_then(|backup| Some(backup.newest.as_ref()?.taken_at));
                Some(LostData {
                    workload: name.to_owned(),
                    index,
                    node: newest.node_name.clone(),
                    saved_at,
                    has_copies: false,
                })
            });
            let without_snapshots = ledger.workloads.iter().filter_map(|(name, workload)| {
                let complete =
                    Volume::of_service(ledger, name).map(|volume| volume.copies.nodes_with_every_commit());
                let has_copies = complete.is_some();
                let hosts = complete.unwrap_or_else(|| Vec::from_iter(ledger.node_of_directory(workload)));
                let node =
                    hosts.first().filter(|_| workload.desired() > 0 && hosts.iter().copied().all(is_lost))?;
                Some(LostData {
                    workload: name.clone(),
                    index: 0,
                    node: ledger.node_name(*node),
                    saved_at: None,
                    has_copies,
                })
            });
            RecoveryPreview {
                lost_minority: self.lost_minority,
                lost_data: lost_data.chain(without_snapshots).collect(),
                leaderless: Duration::from_millis(clock::wall().since_ms(self.leaderless_since)),
                last_index: ledger.applied.index,
                last_entry_at: ledger.clock,
                from_copy: self.from_copy,
                members: members.collect(),
                singletons: singletons.map(|(name, _)| name.clone()).collect(),
            }
        })
    }
}

/// Asks all members. An error is a sentence that says why the cluster isn't recovered here.
pub async fn survey(recovery: &QuorumRecovery, step: RecoveryStep) -> Result<Survey, AnyError> {
    let Some(cluster) = recovery.membership.cluster() else {
        bail!("this node belongs to no cluster, so there is nothing to recover");
    };
    if !recovery.on_disk {
        bail!("this agent keeps its data in memory, so nothing can be recovered on it");
    }
    let leaderless_since = leaderless_since(recovery).await?;
    let mut members = listed_members(recovery);
    if members.is_empty() {
        bail!(
            "this agent has no copy of the ledger, because it has no vote and was restarted since the loss: \
                    run the command on another node"
        );
    }
    let me = recovery.identity.node;
    let votes = members.iter().any(|member| member.node == me && member.votes);
    if !votes && recovery.replica.read(|ledger| ledger.applied) <= recovery.opened_at {
        bail!(
            "this agent has no vote and was restarted since the loss, so it knows only an old ledger: run the command on \
             another node, or restore a saved ledger in a new cluster (`holdfast raft snapshot restore`)"
        );
    }
    let calls = members.iter_mut().map(|member| async move {
        if member.node == me {
            member.state = Some(recovery.follower_state());
            return Ok(());
        }
        let Ok(channel) = recovery.peers.channel(&member.address) else { return Ok(()) };
        match follow_recovery(channel, cluster, me, member.node, step, CALL_TIMEOUT).await {
            Ok(state) => member.state = Some(state),
            Err(PeerError::Unreachable(why)) => {
                tracing::info!(node = member.name, why = why.as_str(), "a member is lost")
            }
            Err(error) => bail!("{} doesn't take part in the recovery: {error}", member.name),
        }
        Ok(())
    });
    let calls: Vec<_> = calls.collect();
    let answers: Vec<Result<(), AnyError>> = stream::iter(calls).buffer_unordered(CALLS).collect().await;
    answers.into_iter().collect::<Result<(), AnyError>>()?;
    check(me, &members, &recovery.live.borrow().voter_groups)?;
    let logged = recovery.consensus.status().last_log.unwrap_or_default();
    let from_copy = logged < recovery.replica.read(|ledger| ledger.applied);
    let answers = |voter| members.iter().any(|member| member.node == voter && member.state.is_some());
    let lost_minority = !from_copy && is_enough(&recovery.live.borrow().voter_groups, answers);
    Ok(Survey { members, leaderless_since, from_copy, lost_minority })
}

/// Waits until there has been no leader for long enough.
async fn leaderless_since(recovery: &QuorumRecovery) -> Result<WallTime, AnyError> {
    loop {
        if let Some(leader) = recovery.leader() {
            let name = recovery.replica.read(|l| l.node_name(leader));
            bail!("the cluster has a leader, {name}, so it needs no recovery");
        }
        let since = recovery.state().leaderless_since;
        if let Some((since, at)) = since
            && since.elapsed() >= LEADERLESS_FOR
        {
            return Ok(at);
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// The members of the ledger and the voters.
fn listed_members(recovery: &QuorumRecovery) -> Vec<Member> {
    let live = recovery.live.borrow().clone();
    let mut names: BTreeMap<NodeId, String> = recovery.replica.read(|ledger| {
        let members = ledger.nodes.iter().filter(|(_, node)| node.state != NodeState::Left);
        members.map(|(id, node)| (*id, node.profile.name.clone())).collect()
    });
    if names.is_empty() {
        return Vec::new();
    }
    for voter in live.voters.keys() {
        names.entry(*voter).or_insert_with(|| voter.to_string());
    }
    let member = |(node, name): (NodeId, String)| {
        let address = live.address_of(node, &recovery.replica.ledger).unwrap_or_default();
        Member { node, name, address, votes: live.voters.contains_key(&node), state: None }
    };
    let mut members: Vec<Member> = names.into_iter().map(member).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

fn check(me: NodeId, members: &[Member], voters: &Groups) -> Result<(), AnyError> {
    let states = || members.iter().filter_map(|member| Some((member, member.state.as_ref()?)));
    if let Some((member, leader)) = states().find_map(|(member, state)| Some((member, state.leader?))) {
        let leader = members.iter().find(|m| m.node == leader).map_or("a node", |m| m.name.as_str());
        let name = &member.name;
        bail!("{name} follows a leader, {leader}, so the cluster needs no recovery");
    }
    let answering: BTreeMap<NodeId, &str> = members
        .iter()
        .filter(|member| member.votes && member.state.is_some())
        .map(|member| (member.node, member.name.as_str()))
        .collect();
    if voters.is_empty() {
        bail!("this agent doesn't know the voters: run the command on another node");
    }
    if is_majority(voters, |voter| answering.contains_key(&voter)) {
        bail!(
            "a majority of the voters answers ({}), so they can elect a leader: see `holdfast raft status`",
            answering.into_values().collect::<Vec<_>>().join(", ")
        );
    }
    let newest = states().max_by_key(|(member, state)| (state.last, member.node == me));
    match newest {
        Some((member, _)) if member.node != me => Err(format_err!(
            "{0} has newer entries than this node: run `holdfast raft recover` on {0}",
            member.name
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::LogId;

    const ME: NodeId = NodeId(1);

    /// The index of each member's last entry, if it answers. The first three vote.
    fn members(last: [Option<u64>; 4]) -> Vec<Member> {
        let state = |index| FollowerState { last: LogId { term: 1, index }, leader: None };
        let member = |(id, last): (u64, Option<u64>)| Member {
            node: NodeId(id),
            name: format!("n{id}"),
            address: String::new(),
            votes: id <= 3,
            state: last.map(state),
        };
        (1..).zip(last).map(member).collect()
    }

    fn voters(groups: &[&[u64]]) -> Groups {
        groups.iter().map(|group| group.iter().copied().map(NodeId).collect()).collect()
    }

    #[test]
    fn the_newest_of_a_minority_may_recover_the_cluster() {
        check(ME, &members([Some(9), None, None, Some(9)]), &voters(&[&[1, 2, 3]])).unwrap();
        let error = check(ME, &members([Some(8), None, None, Some(9)]), &voters(&[&[1, 2, 3]]))
            .unwrap_err()
            .to_string();
        assert!(error.contains("run `holdfast raft recover` on n4"), "{error}");
        check(NodeId(4), &members([None, None, None, Some(9)]), &voters(&[&[1, 2, 3]])).unwrap();
    }

    #[test]
    fn a_cluster_that_has_or_can_elect_a_leader_isnt_recovered() {
        let error = check(ME, &members([Some(9), None, Some(7), None]), &voters(&[&[1, 2, 3]]))
            .unwrap_err()
            .to_string();
        assert!(error.contains("majority of the voters answers (n1, n3)"), "{error}");
        let mut led = members([Some(9), None, None, Some(9)]);
        led[3].state.as_mut().unwrap().leader = Some(NodeId(2));
        assert_eq!(
            check(ME, &led, &voters(&[&[1, 2, 3]])).unwrap_err().to_string(),
            "n4 follows a leader, n2, so the cluster needs no recovery"
        );
    }

    #[test]
    fn a_majority_of_one_group_isnt_enough_while_the_voters_change() {
        // The first three were to be replaced by the last three, and the new ones can't be reached.
        let mut left = members([Some(9), Some(9), None, None]);
        left[3].votes = true;
        check(ME, &left, &voters(&[&[1, 2, 3], &[2, 3, 4]])).unwrap();
        assert!(check(ME, &left, &voters(&[&[1, 2, 3]])).unwrap_err().to_string().contains("majority"));
    }
}

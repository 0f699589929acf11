//! Tests that change the voters of a cluster in one process.

use super::{
    ConsensusError, Role, Settings,
    test_cluster::{Cluster, command},
};
use cluster_core::ids::{LogId, NodeId};
use std::{collections::BTreeSet, time::Duration};

/// A leader that is silent for less than 6 s stays, so that a stall causes no election during a change.
fn patient(settings: &mut Settings) {
    settings.timings.election_min = Duration::from_secs(2);
    settings.timings.election_max = Duration::from_secs(4);
}

/// Few entries, so that a new voter gets a snapshot.
fn compact_soon(settings: &mut Settings) {
    patient(settings);
    settings.snapshot_every = 50;
    settings.keep_entries = 5;
}

fn nodes(ids: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    ids.into_iter().map(NodeId).collect()
}

impl Cluster {
    /// The configuration that the leader knows, once it may be changed.
    async fn config(&self) -> (NodeId, LogId) {
        let leader = self.leader().await;
        (leader, self.on(leader).status().voter_config.unwrap())
    }

    /// Tries again while the last change isn't known everywhere.
    async fn set_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), ConsensusError> {
        loop {
            let (leader, config) = self.config().await;
            match self.on(leader).set_voters(config, voters.clone()).await {
                Err(ConsensusError::VotersChanged) => tokio::time::sleep(Duration::from_millis(5)).await,
                done => return done,
            }
        }
    }

    /// Starts a new node, and makes it a voter in place of another one.
    async fn replace(&mut self, old: u64, new: u64) {
        self.start(NodeId(new)).await;
        let (leader, config) = self.config().await;
        self.on(leader).add_learner(config, NodeId(new), format!("addr-{new}")).await.unwrap();
        self.until("the learner has the log", |c| {
            let last = c.on(leader).status().last_log;
            c.on(leader).replicated().get(&NodeId(new)).copied() >= last
        })
        .await;
        let (leader, config) = self.config().await;
        let mut voters: BTreeSet<NodeId> =
            self.on(leader).status().voters.iter().map(|(id, _)| *id).collect();
        voters.remove(&NodeId(old));
        voters.insert(NodeId(new));
        self.on(leader).set_voters(config, voters.clone()).await.unwrap();
        assert_eq!(self.on(leader).status().groups, [voters]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_voter_is_replaced_and_no_write_is_lost() {
    let mut cluster = Cluster::three(compact_soon, 0).await;
    let mut written = BTreeSet::new();
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        for _ in 0..70 {
            let number = written.len() as u64;
            cluster.write(number).await;
            written.insert(number);
        }
        if cluster.leader().await == NodeId(old) {
            let heir = cluster.follower().await;
            cluster.on(NodeId(old)).transfer_leader(heir).await.unwrap();
            cluster.until("another one leads", |c| c.on(heir).status().role == Role::Leader).await;
        }
        cluster.replace(old, new).await;
        // A former voter knows that it has no vote any more.
        cluster
            .until("it is a learner", |c| {
                let status = c.on(NodeId(old)).status();
                status.role == Role::Learner && status.learners.iter().any(|(id, _)| *id == NodeId(old))
            })
            .await;
        cluster.kill(NodeId(old)).await;
    }
    cluster.until("all have every write", |c| (4..=6).all(|id| c.seen(NodeId(id)) == written)).await;
    // The voters of the beginning aren't needed to elect a leader.
    let leader = cluster.leader().await;
    cluster.kill(leader).await;
    cluster.write(1_000).await;
    let (leader, config) = cluster.config().await;
    cluster.on(leader).remove_learners(config, nodes([1, 2, 3])).await.unwrap();
    assert_eq!(cluster.on(leader).status().learners, []);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_one_gains_voters_and_changes_are_refused_in_the_wrong_place() {
    let mut cluster = Cluster::three(patient, 0).await;
    let (leader, config) = cluster.config().await;
    let one = nodes([leader.0]);
    cluster.on(leader).set_voters(config, one.clone()).await.unwrap();
    let stale = cluster.on(leader).set_voters(config, nodes(1..=3)).await;
    assert!(matches!(stale, Err(ConsensusError::VotersChanged)), "{stale:?}");
    let unknown = cluster.set_voters(nodes([leader.0, 9])).await;
    assert!(matches!(unknown, Err(ConsensusError::Voters(_))), "{unknown:?}");
    let other = NodeId((1..=3).find(|id| *id != leader.0).unwrap());
    let config_there = cluster.on(other).status().voter_config.unwrap();
    let refused = cluster.on(other).set_voters(config_there, nodes(1..=3)).await;
    assert!(matches!(refused, Err(ConsensusError::NotLeader { .. })), "{refused:?}");
    cluster.set_voters(nodes(1..=3)).await.unwrap();
    cluster.on(leader).propose(command(7)).await.unwrap();
    cluster.kill(leader).await;
    cluster.write(8).await;
    cluster.stop().await;
}

/// The leader is lost between the two steps. The next one finishes the change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_leader_finishes_a_change() {
    let mut cluster = Cluster::three(patient, 0).await;
    cluster.start(NodeId(4)).await;
    let (leader, config) = cluster.config().await;
    cluster.on(leader).add_learner(config, NodeId(4), "addr-4".to_owned()).await.unwrap();
    cluster
        .until("it is a learner", |c| c.on(leader).status().learners.iter().any(|(id, _)| *id == NodeId(4)))
        .await;
    let (_, config) = cluster.config().await;
    let heirs: Vec<u64> = (1..=3).filter(|id| *id != leader.0).collect();
    let goal = nodes(heirs.iter().copied().chain([4]));
    // One voter of the new three isn't a majority of them, so the first step stays uncommitted.
    let informed = NodeId(heirs[0]);
    cluster.cut(NodeId(heirs[1]));
    cluster.cut(NodeId(4));
    let begun = {
        let consensus = cluster.on(leader).clone();
        let goal = goal.clone();
        tokio::spawn(async move { consensus.set_voters(config, goal).await })
    };
    cluster.until("a voter has the first step", |c| c.on(informed).status().groups.len() == 2).await;
    cluster.kill(leader).await;
    let _ended = begun.await;
    cluster.heal();
    let (next, config) = cluster.config().await;
    if cluster.on(next).status().groups.len() == 2 {
        cluster.on(next).finish_change(config).await.unwrap();
    }
    assert_eq!(cluster.on(next).status().groups, [goal]);
    cluster.write(9).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_waits_until_the_previous_one_is_committed() {
    let cluster = Cluster::three(patient, 0).await;
    // A leader that hasn't committed anything wouldn't begin the first change.
    cluster.write(1).await;
    let (leader, config) = cluster.config().await;
    for follower in nodes(1..=3).into_iter().filter(|node| *node != leader) {
        cluster.cut(follower);
    }
    let consensus = cluster.on(leader).clone();
    let first =
        tokio::spawn(async move { consensus.add_learner(config, NodeId(4), "addr-4".to_owned()).await });
    cluster.until("the first change is in the log", |c| !c.on(leader).status().learners.is_empty()).await;

    let uncommitted = cluster.on(leader).status().voter_config.unwrap();
    let consensus = cluster.on(leader).clone();
    let mut second = tokio::spawn(async move { consensus.remove_learners(uncommitted, nodes([4])).await });
    let early = tokio::time::timeout(Duration::from_millis(100), &mut second).await;
    assert!(early.is_err(), "answered without a majority: {early:?}");

    cluster.heal();
    first.await.unwrap().unwrap();
    second.await.unwrap().unwrap();
    assert_eq!(cluster.on(leader).status().learners, []);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_waits_until_a_new_leader_has_committed_its_first_entry() {
    let cluster = Cluster::three(patient, 0).await;
    let written = cluster.write(1).await;
    let (leader, config) = cluster.config().await;
    let heir = cluster.follower().await;
    cluster.until("the heir has the log", |c| c.on(heir).status().committed >= Some(written)).await;
    cluster.refuse_appends();
    cluster.on(leader).transfer_leader(heir).await.unwrap();
    cluster.until("the heir leads", |c| c.on(heir).status().role == Role::Leader).await;

    let consensus = cluster.on(heir).clone();
    let mut change =
        tokio::spawn(async move { consensus.add_learner(config, NodeId(4), "addr-4".to_owned()).await });
    let early = tokio::time::timeout(Duration::from_millis(100), &mut change).await;
    assert!(early.is_err(), "answered before the first commit: {early:?}");

    cluster.heal();
    change.await.unwrap().unwrap();
    assert_eq!(cluster.on(heir).status().learners, [(NodeId(4), "addr-4".to_owned())]);
    cluster.stop().await;
}

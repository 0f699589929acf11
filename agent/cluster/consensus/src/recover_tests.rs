//! Tests of `recover`: one voter of three goes on alone, wherever a crash interrupts the rewrite.

use super::{
    Machine as _, Role,
    recover::{Paths, make_only_voter, put_aside, write_copy},
    test_cluster::{Cluster, Numbers, command},
};
use cluster_core::ids::{LogId, NodeId};
use holdfast_common::files;
use std::path::Path;

const ME: NodeId = NodeId(1);
/// The number that the entry of the recovery adds.
const LAST: u64 = 99;

fn paths(raft: &Path) -> Paths {
    Paths { raft: raft.to_owned(), source: raft.to_owned(), kept: raft.with_extension("before") }
}

async fn recover(paths: &Paths) -> Numbers {
    let numbers = Numbers::default();
    let machine = Box::new(numbers.clone());
    make_only_voter(paths, (ME, "addr-1".to_owned()), machine, |_| command(LAST)).await.unwrap();
    numbers
}

/// A cluster that wrote the numbers 1 to 5, of which only the files of `ME` are left.
async fn survivor(tune: fn(&mut super::Settings)) -> Cluster {
    let mut cluster = Cluster::three(tune, 0).await;
    for number in 1..=5 {
        cluster.write(number).await;
    }
    cluster.until("it has them all", |c| c.seen(ME).len() == 5).await;
    for id in 1..=3 {
        cluster.kill(NodeId(id)).await;
    }
    cluster
}

async fn goes_on_alone(cluster: &mut Cluster) {
    cluster.start(ME).await;
    assert_eq!(cluster.leader().await, ME);
    assert_eq!(cluster.seen(ME), [1, 2, 3, 4, 5, LAST].into());
    let at = cluster.write(6).await;
    assert!(at.index > 1 << 40, "{at:?}");
    let status = cluster.on(ME).status();
    assert_eq!((status.role, status.voters.as_slice()), (Role::Leader, &[(ME, "addr-1".to_owned())][..]));
}

#[tokio::test]
async fn one_of_three_voters_goes_on_alone_with_all_that_it_knew() {
    let mut cluster = survivor(|_| ()).await;
    let paths = paths(&cluster.dir_of(ME));
    recover(&paths).await;
    goes_on_alone(&mut cluster).await;
    // A restart finds what was written since.
    cluster.kill(ME).await;
    cluster.start(ME).await;
    cluster.until("it has them all", |c| c.seen(ME).len() == 7).await;
    assert!(paths.kept.join("log.redb").exists());
    cluster.stop().await;
}

#[tokio::test]
async fn entries_after_a_snapshot_are_kept_as_well() {
    let mut cluster = survivor(|settings| (settings.snapshot_every, settings.keep_entries) = (3, 0)).await;
    let paths = paths(&cluster.dir_of(ME));
    assert!(paths.raft.join("snapshot").exists(), "this test needs one");
    recover(&paths).await;
    goes_on_alone(&mut cluster).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_recovery_that_a_crash_interrupted_is_completed() {
    let mut cluster = survivor(|_| ()).await;
    let paths = paths(&cluster.dir_of(ME));
    let unfinished = files::beside(&paths.raft);
    // Before the first rename: the new files may be anything.
    std::fs::create_dir(&unfinished).unwrap();
    std::fs::write(unfinished.join("log.redb"), b"half").unwrap();
    recover(&paths).await;
    // Between the two renames.
    std::fs::rename(&paths.raft, &unfinished).unwrap();
    let replayed = recover(&paths).await;
    assert!(replayed.seen.lock().unwrap().is_empty(), "the old files aren't read again");
    // After both.
    recover(&paths).await;
    goes_on_alone(&mut cluster).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_second_recovery_continues_at_a_higher_index() {
    let mut cluster = survivor(|_| ()).await;
    let first = paths(&cluster.dir_of(ME));
    recover(&first).await;
    let second = Paths { kept: first.raft.with_extension("before-2"), ..first };
    let mut at = LogId::default();
    let machine = Box::new(Numbers::default());
    let last = |entry| {
        at = entry;
        command(LAST)
    };
    make_only_voter(&second, (ME, "addr-1".to_owned()), machine, last).await.unwrap();
    assert_eq!(at.index, 2 << 40);
    goes_on_alone(&mut cluster).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_node_with_a_newer_copy_than_its_log_goes_on_from_the_copy() {
    let mut cluster = survivor(|_| ()).await;
    let raft = cluster.dir_of(ME);
    let copy = Numbers::default();
    copy.seen.lock().unwrap().insert(7);
    let source = raft.with_extension("copy");
    write_copy(&source, LogId { term: 3, index: 17 }, copy.snapshot()).await.unwrap();
    let paths = Paths { source, ..paths(&raft) };
    recover(&paths).await;
    cluster.start(ME).await;
    assert_eq!((cluster.leader().await, cluster.seen(ME)), (ME, [7, LAST].into()));
    assert!(paths.kept.join("raft/log.redb").exists(), "the log is kept as well");
    cluster.stop().await;
}

#[test]
fn a_log_is_put_aside_once() {
    let dir = tempfile::tempdir().unwrap();
    let (raft, kept) = (dir.path().join("raft"), dir.path().join("kept"));
    std::fs::create_dir(&raft).unwrap();
    for _attempt in 0..2 {
        put_aside(&raft, &kept).unwrap();
        assert!(kept.exists() && !raft.exists());
    }
}

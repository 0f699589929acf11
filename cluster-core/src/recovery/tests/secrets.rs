//! Scripts of secrets and their keys.

use super::{
    super::harness::{Play, singleton},
    reloads::{finish, reloading},
};
use crate::{
    ids::NodeId,
    ledger::{Body, Examination, FileSource, KeyId, Obstacle, Reply, Secret, SecretChange, WorkloadSpec},
};

const KEY: KeyId = KeyId(7);

fn change(play: &mut Play, change: SecretChange) -> bool {
    play.commit(Body::SecretChanged(change)) == Reply::Done
}

fn set(play: &mut Play, key: KeyId, refresh: bool) -> bool {
    change(play, SecretChange::Set { name: "db".into(), key, sealed: [1].into(), refresh })
}

/// Only n2 has the key.
fn with_secret(key: KeyId) -> Play {
    let mut play = Play::new(&[""; 3]);
    change(&mut play, SecretChange::KeyAdded { id: key, holder: NodeId(2) });
    assert!(set(&mut play, key, false));
    play
}

fn app() -> WorkloadSpec {
    let mut spec = singleton("app");
    spec.exec.secrets.insert("PASSWORD".into(), Secret::Cluster("db".into()));
    spec
}

#[test]
fn a_rotation_restarts_for_variables_and_reloads_for_files() {
    let mut play = with_secret(KEY);
    play.apply(vec![app(), reloading(FileSource::Secret("db".into()))]);
    play.run(10_000);
    assert_eq!(play.ledger.placements_on(NodeId(2)).count(), 4);
    set(&mut play, KEY, true);
    let version = play.ledger.secrets.values["db"].version;
    assert_eq!([(); 3].map(|()| finish(&mut play, Ok(version))), [0, 1, 2].map(Some));
    assert_eq!((play.count("placed app"), play.count("placed web")), (2, 3));
    change(&mut play, SecretChange::UsersRefreshed { name: "db".into() });
    assert_eq!(finish(&mut play, Ok(version)), None, "they have the value");
    assert!(!change(&mut play, SecretChange::Deleted { name: "db".into() }));
}

#[test]
fn a_restart_waits_while_no_host_has_the_key() {
    let mut play = with_secret(KEY);
    play.apply(vec![app()]);
    play.run(10_000);
    change(&mut play, SecretChange::KeysHeld { node: NodeId(2), ids: [].into() });
    set(&mut play, KEY, true);
    play.run(10_000);
    assert_eq!((play.node_of("app", 0), play.count("placed")), (Some(NodeId(2)), 1));
}

#[test]
fn the_key_of_a_removed_host_encrypts_nothing_new() {
    let mut play = with_secret(KEY);
    play.lose(&["n2"]);
    play.commit(Body::NodeRemoved { node: NodeId(2), epoch: play.ledger.nodes[&NodeId(2)].epoch });
    change(&mut play, SecretChange::KeysHeld { node: NodeId(1), ids: [KEY].into() });
    assert!(!set(&mut play, KEY, false));
    change(&mut play, SecretChange::KeyAdded { id: KeyId(8), holder: NodeId(1) });
    assert!(set(&mut play, KeyId(8), false));
    assert_eq!(play.ledger.secrets.key(KEY), None);
}

#[test]
fn a_restore_keeps_both_values_of_one_name() {
    let mut play = with_secret(KEY);
    let now = play.ledger.clock;
    let (origin, content) = with_secret(KeyId(8)).ledger.clone().into_saved(now, now);
    play.commit(Body::LedgerRestoreBegun { restore: 1, origin });
    play.commit(Body::LedgerRestorePart { restore: 1, part: 0, content: Box::new(content) });
    play.commit(Body::LedgerRestoreFinished { restore: 1, parts: 1, link_key: None });
    assert_eq!(
        ["db", "db.restored-1"].map(|name| play.ledger.secrets.key_of(name).unwrap().id),
        [KEY, KeyId(8)]
    );
    assert_eq!(play.ledger.current_key().unwrap().id, KEY);
}

fn report_missing_secret(play: &mut Play) {
    let version = play.ledger.workloads["app"].version;
    let obstacle = Obstacle { version, text: "no secret".into(), lacks_secret: true };
    let found = Examination { obstacles: [("app".to_owned(), obstacle)].into(), ..Examination::default() };
    for node in [1, 2, 3].map(NodeId) {
        play.commit(Body::HostExamined { node, found: found.clone() });
    }
}

#[test]
fn the_rollback_of_a_change_with_a_missing_secret_restarts_nothing() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![singleton("app")]);
    play.run(10_000);
    let before = play.ledger.workloads["app"].placed().next().unwrap().clone();
    play.apply(vec![app()]);
    report_missing_secret(&mut play);
    play.run(10_000);
    let workload = &play.ledger.workloads["app"];
    let after = workload.placed().next().unwrap();
    assert!(workload.rolled_back.is_some());
    assert_eq!((after.generation, after.version), (before.generation, before.version));
}

#[test]
fn a_start_waits_until_a_host_has_decrypted_the_secret() {
    let mut play = with_secret(KEY);
    play.apply(vec![app()]);
    report_missing_secret(&mut play);
    play.run(5_000);
    assert_eq!(play.count("placed"), 0);
    play.commit(Body::HostExamined { node: NodeId(2), found: Examination::default() });
    play.run(5_000);
    assert_eq!(play.count("placed"), 1);
}

//! No change of settings or secrets makes the cluster forget the password that a repository has.

use crate::ledger::{tests::*, *};

const TO: &str = "/mnt/backup";

fn secret(name: &str) -> Option<Secret> {
    Some(Secret::Cluster(name.to_owned()))
}

fn shop(password: Option<Secret>, keep: u32) -> WorkloadSpec {
    let backup = BackupSpec { every_ms: 60_000, keep, to: TO.to_owned(), password, ..BackupSpec::default() };
    let data = DataSpec { path: "/srv/shop".to_owned(), backup, may_lose_ms: None };
    WorkloadSpec { storage: Storage::Snapshots(Box::new(data)), ..singleton("shop") }
}

fn of_shop() -> BackupOf {
    BackupOf::Workload("shop".to_owned())
}

fn set(script: &mut Script, name: &str, value: &[u8]) {
    let change =
        SecretChange::Set { name: name.to_owned(), key: KeyId(1), sealed: value.into(), refresh: false };
    script.ok(Body::SecretChanged(change));
}

fn delete(name: &str) -> Body {
    Body::SecretChanged(SecretChange::Deleted { name: name.to_owned() })
}

/// The shop has a snapshot, and the secrets `a` and `b` exist.
fn backed_up(password: Option<Secret>) -> Script {
    let mut script = Script::with(&["n1"]);
    script.ok(Body::SecretChanged(SecretChange::KeyAdded { id: KeyId(1), holder: id("n1") }));
    set(&mut script, "a", b"first");
    set(&mut script, "b", b"second");
    script.apply(shop(password, 1));
    script.place("shop", 0, "n1");
    let newest = Snapshot {
        id: "1".into(),
        taken_at: Default::default(),
        bytes: 1,
        verified: true,
        node: "n1".into(),
    };
    let slot = script.ledger.workloads.get_mut("shop").unwrap().slots.get_mut(&0).unwrap();
    slot.backup = Some(BackupStatus { newest: Some(newest), ..BackupStatus::default() });
    script
}

fn former(script: &Script) -> Option<Option<Secret>> {
    script.ledger.repository(&of_shop()).unwrap().former.map(|former| former.password.clone())
}

fn done(script: &Script, name: &str) -> Body {
    let now = RepositoryPassword { to: TO.to_owned(), password: secret(name) };
    let secret_version = script.ledger.version_of_password(now.password.as_ref());
    Body::BackupPasswordChanged { of: of_shop(), change: PasswordChange::Done { now, secret_version } }
}

#[test]
fn the_former_password_stays_until_the_repository_has_the_new_one() {
    let mut script = backed_up(secret("a"));
    script.apply(shop(secret("mistyped"), 1));
    script.apply(shop(secret("a"), 1));
    assert_eq!(former(&script), None);
    script.apply(shop(secret("mistyped"), 1));
    script.apply(shop(secret("b"), 1));
    assert_eq!(former(&script), Some(secret("a")));
    assert_eq!(script.refused(delete("a")), "NOT_EMPTY");

    let changed_to_b = done(&script, "b");
    script.apply(shop(secret("later"), 1));
    script.ok(changed_to_b);
    assert_eq!(former(&script), Some(secret("b")), "the settings have changed meanwhile");
    script.apply(shop(secret("b"), 1));
    assert_eq!(former(&script), None);
}

#[test]
fn a_new_value_of_the_secret_keeps_the_former_one() {
    let mut script = backed_up(secret("a"));
    let overtaken = done(&script, "a");
    set(&mut script, "a", b"new");
    set(&mut script, "a", b"newer");
    assert_eq!(script.refused(overtaken), "STALE");
    assert_eq!(former(&script), Some(secret("a.former-1")));
    assert_eq!(&*script.ledger.secrets.values["a.former-1"].sealed, b"first");
    assert_eq!(script.refused(delete("a.former-1")), "NOT_EMPTY");

    script.ok(done(&script, "a"));
    assert_eq!(former(&script), None);
    script.ok(delete("a.former-1"));
}

#[test]
fn a_repository_without_a_password_gets_the_usual_one() {
    let mut script = backed_up(None);
    let begin = || Body::BackupPasswordChanged { of: of_shop(), change: PasswordChange::Begun };
    assert_eq!(script.refused(begin()), "INVALID");
    set(&mut script, BACKUP_PASSWORD, b"chosen");
    script.ok(begin());
    script.ok(begin());
    assert_eq!(former(&script), Some(None));
    script.ok(done(&script, BACKUP_PASSWORD));
    let repository = script.ledger.repository(&of_shop()).unwrap();
    assert_eq!((&repository.spec.password, repository.former), (&secret(BACKUP_PASSWORD), None));
}

#[test]
fn a_rollback_keeps_the_password_and_the_longer_retention() {
    let mut script = backed_up(secret("a"));
    script.apply(WorkloadSpec { priority: 1, ..shop(secret("b"), 100) });
    script.ok(done(&script, "b"));
    script.ok(Body::WorkloadRolledBack { name: "shop".to_owned(), to: None, failed: None });
    assert_eq!(script.ledger.workloads["shop"].spec, shop(secret("b"), 100));
    assert_eq!(former(&script), None);
}

#[test]
fn a_rollback_returns_only_to_a_repository_with_the_same_password() {
    for (password, is_set_again, expected) in
        [("a", false, TO), ("b", false, "/mnt/new"), ("a", true, "/mnt/new")]
    {
        let mut script = backed_up(secret("a"));
        let mut moved = shop(secret(password), 100);
        moved.storage.backup_mut().unwrap().to = "/mnt/new".to_owned();
        script.apply(moved);
        if is_set_again {
            set(&mut script, password, b"another");
        }
        script.ok(Body::WorkloadRolledBack { name: "shop".to_owned(), to: None, failed: None });
        let backup = script.ledger.workloads["shop"].spec.storage.backup().unwrap();
        assert_eq!((backup.to.as_str(), &backup.password), (expected, &secret(password)));
    }
}

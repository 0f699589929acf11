//! Snapshots of a database: archives that a command prints, and the directories of older releases.

use crate::{
    locks::locks,
    site::{Site, command, is_empty},
};
use holdfast_backup::{DataError, DatabaseFiles, Settings, backup, list, restore};
use holdfast_wait::until;
use std::{fs, os::unix::fs::MetadataExt as _, process::Command};

/// An archive of the format `tar-1`, with `PG_VERSION`, `standby.signal` and `pg_wal/`.
const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/restic/tar-1.tar");
const NOBODY: u32 = 65_534;
/// More than the socket holds, so restic has its lock and is reading when this command returns.
const PRINT_A_PART: &str = "head -c 3000000 /dev/zero";

/// In the script, `$0` is the archive.
fn database(site: &Site, node: &str, script: &str) -> Settings {
    fs::create_dir_all(site.dir.path().join(node)).unwrap();
    Settings {
        stream: Some(["sh", "-c", script, ARCHIVE].map(Into::into).into()),
        database: Some(DatabaseFiles { owner: "nobody".into(), excluded: vec!["standby.signal".into()] }),
        is_dump: true,
        working_dir: site.dir.path().to_str().map(Into::into),
        ..site.settings(node, 1)
    }
}

pub fn a_database_is_restored_from_both_formats() {
    let site = Site::new();
    let streamed = backup(&database(&site, "a", r#"cat "$0""#)).unwrap().unwrap();
    assert!(streamed.verified && is_empty(&site.dir.path().join("a")));
    assert_eq!(streamed.size, Some(fs::metadata(ARCHIVE).unwrap().len()));
    let stored = site.restic(&["dump", "--no-lock", "--tag=format=tar-1", "latest", "/snapshot.tar"]).stdout;
    assert_eq!(stored, fs::read(ARCHIVE).unwrap());

    fs::create_dir(site.data("a")).unwrap();
    assert!(
        Command::new("tar").args(["-xf", ARCHIVE]).current_dir(site.data("a")).status().unwrap().success()
    );
    let copied = backup(&Settings { stream: None, ..database(&site, "a", "") }).unwrap().unwrap();
    for (node, snapshot) in [("b", streamed), ("c", copied)] {
        restore(&database(&site, node, ""), Some(&snapshot.id)).unwrap();
        assert_eq!(site.read(node, "PG_VERSION"), "15\n");
        assert!(!site.data(node).join("standby.signal").exists());
        for name in ["", "PG_VERSION", "pg_wal"] {
            assert_eq!(fs::metadata(site.data(node).join(name)).unwrap().uid(), NOBODY);
        }
    }

    let refusal = |tags: &str| {
        assert!(site.restic(&["tag", "--set", tags]).status.success());
        restore(&database(&site, "d", ""), None).unwrap_err()
    };
    assert!(matches!(refusal("index=0,format=tar-1,size=9000000000000000"), DataError::NoSpace { .. }));
    assert!(matches!(refusal("index=0,format=tar-2"), DataError::UnknownFormat { .. }));
}

pub fn a_failed_stream_leaves_no_snapshot_and_no_lock() {
    let site = Site::new();
    let settings = database(&site, "a", &format!("{PRINT_A_PART}; echo the server has stopped >&2; exit 1"));
    let error = backup(&settings).unwrap_err().to_string();
    assert!(error.ends_with("has failed: the server has stopped"), "{error}");
    assert!(locks(&site).is_empty() && is_empty(&site.dir.path().join("backup/web/snapshots")));
}

pub fn a_killed_stream_leaves_no_snapshot_and_no_lock() {
    let site = Site::new();
    let settings = database(&site, "a", &format!("{PRINT_A_PART}; touch begun; exec sleep 60"));
    let mut process = command("backup", &settings).spawn().unwrap();
    until("the stream begins", || site.dir.path().join("begun").exists());
    let lock_file = locks(&site).remove(0);
    let lock = fs::read(&lock_file).unwrap();
    process.kill().unwrap();
    process.wait().unwrap();
    until("the lock is removed", || locks(&site).is_empty());
    assert!(is_empty(&site.dir.path().join("backup/web/snapshots")));

    // A host that is reset can't remove its lock. The next server does.
    fs::write(lock_file, lock).unwrap();
    backup(&database(&site, "b", r#"cat "$0""#)).unwrap();
    assert!(locks(&site).is_empty() && list(&settings).unwrap()[0].verified);
}

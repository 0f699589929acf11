//! The hooks of the example for PostgreSQL, in the states that an interruption leaves. They need no server.

use crate::site::is_root;
use std::{fs, os::unix::fs::PermissionsExt as _, os::unix::process::CommandExt as _, process::Command};

const SCRIPT: &str = include_str!("../../../../../deploy/examples/shop/postgres");
/// As root, the script would become the user postgres.
const NOBODY: u32 = 65_534;

/// What the server starts with, if `prepare` has run in a directory with `main` and `copy`.
fn starts_with(prepare: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let steps = format!(
        r#"set -e; mkdir main copy; echo main >main/rows; echo copy >copy/rows; {prepare}
        sh -c "$0" postgres use-copy "$PWD"; ls; cat main/*"#
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", &steps, SCRIPT]).current_dir(dir.path());
    if is_root() {
        shell.uid(NOBODY).gid(NOBODY);
    }
    String::from_utf8(shell.output().unwrap().stdout).unwrap()
}

pub fn only_a_restored_copy_replaces_the_database() {
    let (main, copy) = ("main\nmain\n", "main\ncopy\n");
    assert_eq!(starts_with("echo 1 1 >copy/made-as"), copy, "restored");
    assert_eq!(starts_with("echo 1 1 >copy/made-as; rm -r main"), copy, "half swapped");
    assert_eq!(starts_with("stat -c '%i %W' copy >copy/made-as"), main, "made here");
    assert_eq!(starts_with(":"), main, "half removed");
    assert_eq!(starts_with(": >copy/made-as"), main, "not on the disk at a power cut");
}

//! Guards run from the small program only if it belongs to the agent.

use crate::rig::{Rig, install, install_script};
use holdfast_guard::program::{NAME, Unusable, find_small};
use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
};

/// Runs an instance, and returns the program of its guard.
async fn program_of_guard(rig: &mut Rig) -> PathBuf {
    let spec = rig.spec(&["sleep", "60"]);
    let (_, guard) = rig.run(&spec).await;
    let line = fs::read_to_string(format!("/proc/{guard}/cmdline")).unwrap();
    assert!(line.contains("/holdfast\0guard\0"), "{line:?}");
    fs::read_link(format!("/proc/{guard}/exe")).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guards_run_from_the_small_program_unless_it_is_absent_foreign_or_writable() {
    let dir = tempfile::tempdir().unwrap();
    let (agent, small) = (dir.path().join("holdfast"), dir.path().join(NAME));
    symlink(env!("CARGO_BIN_EXE_holdfast"), &agent).unwrap();
    let mut rig = Rig::with_exe(agent.clone(), dir);
    let _renewer = rig.renew();
    assert!(matches!(find_small(&agent), Err(Unusable::Absent)));

    install(Path::new(env!("CARGO_BIN_EXE_holdfast-guard")), &small);
    assert_eq!(program_of_guard(&mut rig).await, small.canonicalize().unwrap());

    fs::set_permissions(&small, fs::Permissions::from_mode(0o757)).unwrap();
    assert!(matches!(find_small(&agent), Err(Unusable::Untrusted)));

    install_script(&format!("#!/bin/sh\necho '{NAME} {} (0)'\n", env!("CARGO_PKG_VERSION")), &small);
    assert!(matches!(find_small(&agent), Err(Unusable::OtherBuild)));
    assert_eq!(program_of_guard(&mut rig).await, agent.canonicalize().unwrap());
}

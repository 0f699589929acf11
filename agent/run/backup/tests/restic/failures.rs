//! What happens if something goes wrong.

use crate::site::{Site, command, is_root, noise, text};
use cluster_core::ledger::{Hook, Secret};
use holdfast_backup::{DataError, Restored, Settings, Snapshot, backup, list, restore_if_needed};
use std::{
    fs,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

pub fn a_killed_restore_leaves_nothing() {
    let site = Site::new();
    for number in 0..40 {
        let mut data = noise(5 << 20);
        data[..8].copy_from_slice(&u64::to_le_bytes(number));
        fs::create_dir_all(site.data("a")).unwrap();
        fs::write(site.data("a").join(number.to_string()), data).unwrap();
    }
    backup(&site.settings("a", 1)).unwrap();

    fs::create_dir(site.dir.path().join("b")).unwrap();
    let started = Instant::now();
    let mut restore =
        command("restore-if-needed", &site.settings("b", 2)).stdout(Stdio::null()).spawn().unwrap();
    let unfinished = site.dir.path().join("b/.-my data.holdfast-work/new");
    while !unfinished.exists() {
        assert!(started.elapsed() < Duration::from_secs(60));
        thread::sleep(Duration::from_millis(5));
    }
    restore.kill().unwrap();
    restore.wait().unwrap();
    assert!(!site.data("b").exists());

    assert!(matches!(restore_if_needed(&site.settings("b", 2)).unwrap(), Restored::Snapshot { .. }));
    assert_eq!(fs::read_dir(site.data("b")).unwrap().count(), 40);
    assert!(site.beside("b").is_empty(), "{:?}", site.beside("b"));
}

pub fn errors_name_the_cause() {
    let site = Site::new();
    let fails = |settings: &Settings, words: &[&str]| {
        for error in [restore_if_needed(settings).unwrap_err(), list(settings).unwrap_err()] {
            let text = error.to_string();
            assert!(words.iter().all(|word| text.contains(word)), "{text}");
            assert!(!text.contains('\n') && !site.data("b").exists(), "{text}");
        }
    };
    let mut unmounted = site.settings("b", 2);
    unmounted.repository = site.dir.path().join("missing").to_str().unwrap().into();
    fails(&unmounted, &["can't reach", "missing/web", "No such file"]);

    site.write("a", "file", "text");
    backup(&site.settings("a", 1)).unwrap();
    let mut wrong = site.settings("b", 2);
    let password = site.dir.path().join("password");
    fs::write(&password, "another\n").unwrap();
    wrong.password = Some(Secret::File(password.to_str().unwrap().into()));
    fails(&wrong, &["the password of", "is wrong"]);
    assert!(matches!(
        backup(&Settings { node: "a".into(), path: site.settings("a", 1).path, ..wrong.clone() }),
        Err(DataError::WrongPassword { .. })
    ));
    wrong.password = Some(Secret::Env("HOLDFAST_NO_SUCH_VARIABLE".into()));
    fails(&wrong, &["HOLDFAST_NO_SUCH_VARIABLE"]);

    fs::remove_file(site.dir.path().join("backup/web/config")).unwrap();
    fails(&site.settings("b", 2), &["damaged", "config"]);
    assert!(matches!(backup(&site.settings("b", 2)), Err(DataError::NoData { .. })));
}

/// Backs up a new file of node a, and damages its content in the store.
pub fn damage_newest(site: &Site) -> Snapshot {
    let packs = || {
        let mut files = Vec::new();
        for dir in fs::read_dir(site.dir.path().join("backup/web/data")).unwrap() {
            files.extend(fs::read_dir(dir.unwrap().path()).unwrap().map(|file| file.unwrap().path()));
        }
        files
    };
    let old = packs();
    site.write("a", "file", "lost");
    let snapshot = backup(&site.settings("a", 1)).unwrap().unwrap();
    for pack in packs().iter().filter(|pack| !old.contains(pack)) {
        fs::set_permissions(pack, fs::Permissions::from_mode(0o600)).unwrap();
        let mut bytes = fs::read(pack).unwrap();
        bytes.iter_mut().take(20).for_each(|byte| *byte ^= 0xff);
        fs::write(pack, bytes).unwrap();
    }
    snapshot
}

pub fn a_damaged_snapshot_is_passed_over() {
    let site = Site::new();
    site.write("a", "file", "good");
    backup(&site.settings("a", 1)).unwrap();
    damage_newest(&site);
    let known = Some(holdfast_backup::Known { accept_loss: true, ..Default::default() });
    let accepted = holdfast_backup::Settings { known, ..site.settings("b", 2) };
    assert!(matches!(restore_if_needed(&accepted).unwrap(), Restored::Snapshot { .. }));
    assert_eq!(site.read("b", "file"), "good");
    site.write("a", "file", "new");
    let error = backup(&site.settings("a", 1)).unwrap_err();
    assert!(matches!(error, DataError::Damaged { .. }), "{error}");
}

/// Root can read everything, so the backup runs as another user.
pub fn an_unreadable_file_is_an_error() {
    const NOBODY: u32 = 65_534;
    let site = Site::new();
    site.write("a", "file", "text");
    site.write("a", "closed", "text");
    fs::set_permissions(site.data("a").join("closed"), fs::Permissions::from_mode(0o000)).unwrap();
    let mut process = command("backup", &site.settings("a", 1));
    if is_root() {
        let open = Command::new("chown").args(["-R", "65534"]).arg(site.dir.path()).status().unwrap();
        assert!(open.success());
        // The test program may be in a directory that only root can enter. Another process copies it. A child
        // of another test could inherit an open file of this one, and a program that is open for writing
        // can't be executed.
        let program = site.dir.path().join("program");
        let mut install = Command::new("install");
        install.args(["-m", "755"]).arg(std::env::current_exe().unwrap()).arg(&program);
        assert!(install.status().unwrap().success());
        let envs: Vec<_> =
            process.get_envs().map(|(name, value)| (name.to_owned(), value.unwrap().to_owned())).collect();
        process = Command::new(program);
        process.args(["data", "backup"]).envs(envs).uid(NOBODY).gid(NOBODY);
    }
    let output = process.output().unwrap();
    let text = text(&output);
    assert!(
        !output.status.success() && text.contains("closed (") && text.contains("ermission denied"),
        "{text}"
    );
    assert!(list(&site.settings("a", 1)).unwrap().is_empty());
}

/// Runs the real restic, and adds an error to every backup as version 0.14 reports it: only the text has the cause.
const RESTIC_WITH_AN_ERROR: &str = r#"#!/bin/sh
PATH=${PATH#*:}
[ "$1" = backup ] || exec restic "$@"
restic "$@" || exit
case " $* " in
  *' --json '*) echo '{"message_type":"error","error":{},"during":"archival","item":"data/busy"}' ;;
  *) echo "error: NodeFromFileInfo: xattr.list data/busy: $CAUSE" ;;
esac >&2
exit 3
"#;

pub fn the_cause_of_an_unexplained_error_is_found() {
    let site = Site::new();
    site.write("a", "file", "text");
    // Another process writes the program; see `an_unreadable_file_is_an_error`.
    let mut install = Command::new("sh");
    install.args(["-c", r#"printf %s "$0" >restic && chmod 755 restic"#, RESTIC_WITH_AN_ERROR]);
    assert!(install.current_dir(site.dir.path()).status().unwrap().success());
    let path = format!("{}:{}", site.dir.path().display(), std::env::var("PATH").unwrap());
    let settings = site.settings("a", 1);
    let back_up =
        |cause| command("backup", &settings).env("PATH", &path).env("CAUSE", cause).output().unwrap();

    let failed = back_up("input/output error");
    assert!(
        !failed.status.success() && text(&failed).contains("busy: input/output error"),
        "{}",
        text(&failed)
    );
    assert!(list(&settings).unwrap().is_empty());

    let written = back_up("no such file or directory");
    assert!(written.status.success(), "{}", text(&written));
    let snapshots = list(&settings).unwrap();
    assert!(matches!(snapshots[..], [Snapshot { verified: true, size: Some(4), .. }]), "{snapshots:?}");
    restore_if_needed(&site.settings("b", 2)).unwrap();
    assert_eq!(site.read("b", "file"), "text");
}

/// As root only, in a mount namespace of its own.
pub fn a_full_disk_is_noticed_first() {
    let site = Site::new();
    fs::create_dir_all(site.data("a")).unwrap();
    fs::write(site.data("a").join("file"), noise(3 << 20)).unwrap();
    backup(&site.settings("a", 1)).unwrap();
    fs::create_dir_all(site.data("b")).unwrap();
    let script = r#"mount -t tmpfs -o size=2M none "$DATA/.." && exec "$EXE" data restore-if-needed"#;
    let text = text(&crate::files::with_mounts(&site, script).output().unwrap());
    assert!(text.contains("needs 3.0 MiB and its disk has 2.0 MiB left"), "{text}");
}

pub fn hooks_surround_the_snapshot() {
    let site = Site::new();
    site.write("a", "file", "text");
    let log = site.dir.path().join("log");
    let hook = |script: &str| {
        let command = ["sh", "-c", script].map(str::to_owned).into();
        Some(Hook { command, timeout_ms: 20_000 })
    };
    let mut settings = site.settings("a", 1);
    settings.env.insert("LOG".into(), log.to_str().unwrap().into());
    settings.before = hook("echo before >>\"$LOG\"; echo $HOLDFAST_WORKLOAD >\"${LOG%log}a/-my data/hook\"");
    settings.after = hook("echo after $AWS_SECRET_ACCESS_KEY >>\"$LOG\"");
    backup(&settings).unwrap();
    assert_eq!(fs::read_to_string(&log).unwrap(), "before\nafter\n");
    restore_if_needed(&site.settings("b", 2)).unwrap();
    assert_eq!(site.read("b", "hook"), "web\n");

    settings.before = hook("sleep 30 & sleep 30").map(|hook| Hook { timeout_ms: 1_000, ..hook });
    let error = backup(&settings).unwrap_err().to_string();
    assert!(error.contains("before hook") && error.contains("didn't finish within 1 s"), "{error}");
    assert_eq!(fs::read_to_string(&log).unwrap(), "before\nafter\nafter\n");
    assert_eq!(list(&settings).unwrap().len(), 1);

    // The failed hook doesn't prevent the next backup.
    settings.before = hook("true");
    backup(&settings).unwrap();
}

/// As root only, because the hooks change their user.
pub fn hooks_run_as_the_workloads_user() {
    let site = Site::new();
    site.write("a", "file", "text");
    fs::set_permissions(site.dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let log = site.dir.path().join("log");
    fs::write(&log, "").unwrap();
    fs::set_permissions(&log, fs::Permissions::from_mode(0o666)).unwrap();
    let command = ["sh", "-c", "id -un >>\"$LOG\""].map(str::to_owned).into();
    let hook = Some(Hook { command, timeout_ms: 20_000 });
    let mut settings =
        Settings { before: hook.clone(), after: hook, user: Some("nobody".into()), ..site.settings("a", 1) };
    settings.env.insert("LOG".into(), log.to_str().unwrap().into());
    backup(&settings).unwrap();
    assert_eq!(fs::read_to_string(&log).unwrap(), "nobody\nnobody\n");
}

//! The cases in which a unit's own settings decide: about its stop, its readiness and its sandbox.

use super::{
    Client, Lease, WATCH_FOR, assert_not_started, await_, await_state, property, state, systemctl, wait_for,
    write_unit,
};
use cluster_core::ledger::StopSignal;
use holdfast_guard::client_files::{Readiness, StopSettings, UNLIMITED_MS};
use holdfast_systemd::{stop_unpermitted, stop_unused_slices, take_over};
use rustix::process::{Signal, kill_process};
use std::{fs, os::unix::fs::symlink, path::Path, process::Command, thread, time::Duration};

const UNIT_DECIDES: StopSettings = StopSettings { timeout_ms: None, signal: None, all: None };
/// Takes 3 s to stop.
const SAVES: &str = "trap 'sleep 3; say saved; exit' TERM; say up; while :; do sleep 0.1; done";
/// A main process that ends at once, and a worker that takes 2 s and notes a SIGTERM. The trap starts no process: systemd
/// may send the signal to a new one, too.
const HAS_WORKER: &str = "trap ': >$0.stops; exit' TERM
    (trap 'say term' TERM; say up; until [ -e $0.stops ]; do sleep 0.1; done; sleep 2; say done) & wait";

/// A unit that runs a script. Returns what the script has said so far.
fn script_unit(unit: &str, settings: &str, script: &str) -> impl Fn() -> String + use<> {
    let (file, log) = (format!("/run/{unit}.sh"), format!("/run/{unit}.log"));
    fs::write(&file, format!("say() {{ printf '%s ' $1 >>{log}; }}\n{script}\n")).unwrap();
    write_unit(unit, &format!("[Service]\nExecStart=sh {file}\n{settings}\n"));
    move || fs::read_to_string(&log).unwrap_or_default().trim().to_owned()
}

/// Starts such a unit, and stops it with these settings. Returns what it has said.
fn stop_with(unit: &str, settings: &str, script: &str, stop: StopSettings) -> String {
    let said = script_unit(unit, settings, script);
    let lease = Lease { stop_timeout: Duration::from_secs(1), ..Lease::new(unit) };
    let client = Client::start(&lease);
    await_(|| said() == "up");
    lease.files().write_stop_settings(stop).unwrap();
    client.stop();
    said()
}

pub fn a_unit_has_its_own_time_to_stop() {
    for (unit, settings) in [
        ("minute.service", "TimeoutStopSec=1min\nKillMode=mixed"),
        ("forever.service", "TimeoutStopSec=infinity\nKillMode=mixed"),
        ("spared.service", "TimeoutStopSec=1\nSendSIGKILL=no\nKillMode=process"),
    ] {
        assert_eq!(stop_with(unit, settings, SAVES, UNIT_DECIDES), "up saved", "{unit}");
    }
    assert_eq!(stop_with("hasty.service", "TimeoutStopSec=1\nKillMode=mixed", SAVES, UNIT_DECIDES), "up");
    let extends = SAVES.replace("sleep 3", "systemd-notify EXTEND_TIMEOUT_USEC=20000000; sleep 3");
    let settings = "TimeoutStopSec=2\nNotifyAccess=all\nKillMode=mixed";
    assert_eq!(stop_with("extends.service", settings, &extends, UNIT_DECIDES), "up saved");
}

pub fn the_workloads_file_overrides_the_unit() {
    let unit = "overridden.service";
    let stop = StopSettings { timeout_ms: Some(15_000), signal: Some(StopSignal::Usr1), all: None };
    let said = stop_with(unit, "TimeoutStopSec=1\nKillMode=mixed", &SAVES.replace("TERM", "USR1"), stop);
    assert_eq!(said, "up saved");
    assert_eq!([property(unit, "TimeoutStopUSec"), property(unit, "KillSignal")], ["1s", "15"]);
    let short = StopSettings { timeout_ms: Some(500), ..UNIT_DECIDES };
    assert_eq!(stop_with("shortened.service", "TimeoutStopSec=infinity\nKillMode=mixed", SAVES, short), "up");
}

pub fn workers_end_after_the_main_process() {
    assert_eq!(stop_with("workers.service", "KillMode=process", HAS_WORKER, UNIT_DECIDES), "up done");
    let main_first = StopSettings { all: Some(false), ..UNIT_DECIDES };
    assert_eq!(stop_with("main-first.service", "KillMode=mixed", HAS_WORKER, main_first), "up term done");
    let all = StopSettings { all: Some(true), ..UNIT_DECIDES };
    // systemd may repeat the signal once the main process has ended.
    let said = stop_with("all.service", "KillMode=process", HAS_WORKER, all);
    assert!(said.starts_with("up term") && said.ends_with("done"), "{said}");
}

pub fn a_unit_without_a_lease_is_not_killed_early() {
    let unit = "unleased.service";
    let said = script_unit(unit, "KillMode=mixed", SAVES);
    systemctl(&["start", unit]);
    await_(|| said() == "up");
    let error = wait_for(stop_unpermitted(unit, Duration::from_secs(1))).unwrap_err();
    assert!(error.to_string().contains("still stopping"), "{error}");
    await_state(unit, "inactive");
    assert_eq!(said(), "up saved");
}

pub fn a_unit_is_ready_when_systemd_says_so() {
    let unit = "notifies.service";
    let script = "until [ -e /run/be-ready ]; do sleep 0.1; done; systemd-notify --ready; exec sleep 1000";
    let _said = script_unit(unit, "Type=notify\nNotifyAccess=all\nTimeoutStopSec=infinity", script);
    let lease = Lease::new(unit);
    let client = Client::start(&lease);
    await_state(unit, "activating");
    thread::sleep(WATCH_FOR);
    let status = lease.files().status().unwrap();
    assert_eq!((status.readiness, status.stop_timeout_ms), (Readiness::Starting, Some(UNLIMITED_MS)));
    fs::write("/run/be-ready", "").unwrap();
    await_(|| lease.files().status().unwrap().readiness == Readiness::Ready);
    client.stop();
}

pub fn a_unit_in_a_sandbox_starts_only_under_a_lease() {
    // A root directory with only what `sleep` needs.
    fs::create_dir_all("/run/jail/usr").unwrap();
    for dir in ["bin", "lib", "lib64"] {
        symlink(format!("usr/{dir}"), format!("/run/jail/{dir}")).unwrap();
    }
    // As an image, which can't get new mount points.
    for dir in ["image", "jail/run", "jail/proc", "jail/sys", "jail/dev"] {
        fs::create_dir_all(format!("/run/{dir}")).unwrap();
    }
    assert!(
        Command::new("mount").args(["-o", "bind,ro", "/run/jail", "/run/image"]).status().unwrap().success()
    );
    let usr = "BindReadOnlyPaths=/usr /lib -/lib64";
    for (unit, settings) in [
        ("box-tmpfs.service", "TemporaryFileSystem=/opt:ro /run:ro /var:ro".to_owned()),
        ("box-empty.service", format!("TemporaryFileSystem=/:ro\n{usr}")),
        ("box-root.service", "RootDirectory=/run/jail\nBindReadOnlyPaths=/usr\nUser=nobody".to_owned()),
        ("box-image.service", "RootDirectory=/run/image\nBindReadOnlyPaths=/usr".to_owned()),
        ("box-bind.service", "BindReadOnlyPaths=/run/jail:/opt".to_owned()),
        ("box-closed.service", "InaccessiblePaths=/opt /run/holdfast\nTemporaryFileSystem=/mnt".to_owned()),
        (
            "box-dynamic.service",
            "DynamicUser=yes\nProtectProc=invisible\nTemporaryFileSystem=/opt".to_owned(),
        ),
    ] {
        write_unit(unit, &format!("[Service]\nType=exec\nExecStart=/usr/bin/sleep 1000\n{settings}\n"));
        wait_for(take_over(unit)).unwrap();
        systemctl(&["start", unit]);
        assert_not_started(unit);
        let client = Client::start(&Lease::new(unit));
        await_(|| matches!(state(unit).as_str(), "active" | "failed"));
        let (code, output) = client.stop();
        assert!(code == Some(0) && output.contains("stopping"), "{unit}: {code:?}\n{output}");
    }
}

pub fn a_unit_with_its_own_etc_chooses_no_library_of_the_start_check() {
    for dir in ["usr", "etc"] {
        fs::create_dir_all(format!("/run/own-root/{dir}")).unwrap();
    }
    for dir in ["bin", "lib", "lib64"] {
        symlink(format!("usr/{dir}"), format!("/run/own-root/{dir}")).unwrap();
    }
    // The dynamic loader complains about a library that is missing.
    fs::write("/run/own-root/etc/ld.so.preload", "/planted.so\n").unwrap();
    for (unit, settings) in [
        ("own-root.service", "RootDirectory=/run/own-root\nBindReadOnlyPaths=/usr"),
        ("own-etc.service", "BindPaths=/run/own-root/etc:/etc"),
    ] {
        let script = "echo written >/etc/other && cat /etc/other; sleep 1";
        write_unit(unit, &format!("[Service]\nExecStart=/usr/bin/sh -c '{script}'\n{settings}\n"));
        let (code, output) = Client::start(&Lease::new(unit)).end();
        assert!(code == Some(0) && output.contains("\nwritten\n"), "{unit}: {code:?}\n{output}");
        assert!(!output.contains("planted"), "{unit}: {output}");
    }
}

pub fn an_alias_has_the_log_of_its_unit() {
    write_unit("real.service", "[Service]\nExecStart=sh -c 'echo hello; sleep 1'\n");
    symlink("real.service", "/etc/systemd/system/alias.service").unwrap();
    systemctl(&["daemon-reload"]);
    let (code, output) = Client::start(&Lease::new("alias.service")).end();
    assert!(code == Some(0) && output.contains("\nhello\n"), "{code:?}\n{output}");
}

pub fn a_slow_journal_loses_no_line() {
    let unit = "chatty.service";
    let script = "echo first; until [ -e /run/chatty ]; do sleep 0.05; done; echo last; sleep 0.1; exit 3";
    write_unit(unit, &format!("[Service]\nExecStart=sh -c '{script}'\n"));
    let client = Client::start(&Lease::new(unit));
    await_state(unit, "active");
    // On a busy host, the follower gets the last lines long after the unit's end.
    let follower = client.await_log();
    kill_process(follower, Signal::STOP).unwrap();
    fs::write("/run/chatty", "").unwrap();
    let (code, output) = client.end();
    let lines: Vec<&str> = output.lines().filter(|line| ["first", "last"].contains(line)).collect();
    assert_eq!((code, lines), (Some(3), vec!["first", "last"]), "{output}");
}

pub fn the_slice_of_an_ended_container_is_stopped() {
    let [ended, kept] = ["holdfast-00000000000000a1.slice", "holdfast-00000000000000a2.slice"];
    systemctl(&["start", ended, kept]);
    fs::remove_dir(Path::new("/sys/fs/cgroup/holdfast.slice").join(ended)).unwrap();
    wait_for(stop_unused_slices()).unwrap();
    await_state(ended, "inactive");
    assert_eq!(state(kept), "active");
}

//! Tests guards as real processes: the process tree dies with the lease, outlives the agent, and ends when it is
//! stopped.
//!
//! The tests use the real binary. The workloads are shell scripts that write /proc/uptime (CLOCK_BOOTTIME, to 10 ms) to
//! a file. Tests that need root are ignored by default, and fail if they are run without what they need. The others
//! need PID namespaces, which an ordinary user gets inside a user namespace.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod adoption;
mod checks;
mod environment;
mod handover;
mod old_kernel;
mod outside;
mod pause;
mod program;
mod resources;
mod rig;
mod secrets;
mod steps;
mod stop;

use cluster_core::{
    ids::{BootId, LeaseEpoch},
    instance::{Cause, Exit, Outcome},
    time::WallTime,
};
use holdfast_guard::{
    logs::{From, slot_dir},
    page::{self, DeadlinePage},
    spec::{Confinement, GuardEvent, GuardSpec, LogLimits, Namespace, OutputSource},
    state::{self, Phase, State},
    sys,
};
use holdfast_workload::supervisor::{Adopted, SupervisorError};
use rig::*;
use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

/// Starts a guard without further restrictions.
const WITH_NAMESPACES: &str = "exec \"$0\" \"$@\"";
/// Starts a guard that can't create namespaces.
const WITHOUT_NAMESPACES: &str = "exec unshare -r sh -c \"echo 0 >/proc/sys/user/max_pid_namespaces; \
     echo 0 >/proc/sys/user/max_user_namespaces; exec \\\"\\$0\\\" \\\"\\$@\\\"\" \"$0\" \"$@\"";

/// Lets the lease of `DETACHING_WORKLOAD` expire. None of its processes may write a stamp at or after the deadline.
/// Returns false if one did because the machine stalled.
async fn dies_before_the_deadline(mut rig: Rig, freeze_guard: bool) -> bool {
    let renewer = rig.renew();
    let spec = rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]);
    let (_, guard) = rig.run(&spec).await;
    rig.until_stamped().await;
    assert!(alive(&spec).len() >= 2, "the parent and the one that detached itself");
    if freeze_guard {
        // The stopped guard reads no more renewals. Its deadline may be earlier than the one on the page.
        signal(guard, rustix::process::Signal::STOP);
    }
    drop(renewer);
    let expiry = rig.expiry();
    let outcome = rig.proven_end().await;
    assert!(now_ms() + 1_000 > expiry.at_ms || freeze_guard, "killed far too early");
    assert!(matches!(outcome, Outcome::Ran { exit: Exit::Signal(9), .. }), "{outcome:?}");
    assert!(freeze_guard || outcome == killed(Cause::Deadline).0, "{outcome:?}");
    assert_eq!(alive(&spec), [0; 0]);
    assert!(!left_cgroup(&spec, &rig));
    expiry.came_after(&["stamps", "stamps.parent"].map(|name| rig.last_stamp_ms(name).unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_whole_tree_is_dead_before_the_deadline() {
    unless_stalled(async || dies_before_the_deadline(Rig::new(), false).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tree_of_a_stopped_guard_is_dead_before_the_deadline() {
    unless_stalled(async || dies_before_the_deadline(Rig::new(), true).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn the_tree_of_an_ordinary_users_guard_is_dead_before_the_deadline() {
    unless_stalled(async || dies_before_the_deadline(as_nobody(WITH_NAMESPACES), false).await).await;
}

/// Returns a rig whose guards run as an ordinary user. This script starts them, with the binary as its `$0`. Only root
/// can use it.
fn as_nobody(script: &str) -> Rig {
    require_root();
    let dir = tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o755)).tempdir().unwrap();
    // A copy, because other users may have no access to the build's directory.
    let binary = dir.path().join("holdfast");
    install(Path::new(env!("CARGO_BIN_EXE_holdfast")), &binary);
    let wrapper = dir.path().join("wrapper");
    let text = format!(
        "#!/bin/sh\nPATH=/usr/sbin:/usr/bin:/sbin:/bin\n\
         # Files are closed to other users, and the supervisor runs as root here.\n\
         [ \"$1\" != guard ] || chown {NOBODY}:{NOBODY} \"${{2%.json}}\".*\n\
         exec setpriv --reuid={NOBODY} --regid={NOBODY} --clear-groups sh -c '{script}' {} \"$@\"\n",
        binary.display()
    );
    install_script(&text, &wrapper);
    let able = Command::new("setpriv")
        .args(["--reuid=65534", "--regid=65534", "--clear-groups", "/bin/sh", "-c", script])
        .args(["/bin/test", "-x"])
        .arg(&binary)
        .status();
    assert!(
        able.as_ref().is_ok_and(|status| status.success()),
        "this test needs setpriv(1), unshare(1) and user namespaces to run `{script}`: {able:?}"
    );
    let rig = Rig::with_exe(wrapper, dir);
    for dir in [rig.dir.path().to_owned(), rig.guards()] {
        std::os::unix::fs::chown(dir, Some(NOBODY), Some(NOBODY)).unwrap();
    }
    rig
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn without_namespaces_detached_processes_are_killed_and_unconfined_is_reported() {
    let mut rig = as_nobody(WITHOUT_NAMESPACES);
    let _renewer = rig.renew();
    let spec = rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]);
    rig.supervisor.start(spec.clone()).unwrap();
    let (_, confinement) = rig.started().await;
    assert_eq!(confinement.namespace, Namespace::None, "{confinement:?}");
    assert!(!confinement.is_confined());
    assert!(confinement.missing.iter().any(|why| why.starts_with("unconfined: ")), "{confinement:?}");
    rig.until_stamped().await;
    rig.supervisor.stop(spec.instance, Duration::from_millis(50)).unwrap();
    assert_eq!(rig.ended().await, killed(Cause::Stopped));
    assert_eq!(alive(&spec), [0; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tree_of_a_killed_guard_dies_with_it() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let spec = rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]);
    let (_, guard) = rig.run(&spec).await;
    rig.until_stamped().await;
    signal(guard, rustix::process::Signal::KILL);
    assert_eq!(rig.proven_end().await, killed(Cause::GuardLost).0);
    assert_eq!(alive(&spec), [0; 0]);
    assert!(!left_cgroup(&spec, &rig));
    assert!(matches!(rig.state(&spec).phase, Phase::Ended { .. }), "on disk before it was reported");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_of_another_epoch_or_boot_starts_nothing() {
    for (epoch, boot) in [(LeaseEpoch(4), None), (EPOCH, Some(BootId(1)))] {
        let mut rig = Rig::new();
        let foreign = DeadlinePage::create_or_open(&rig.guards(), epoch, boot.unwrap_or(rig.boot)).unwrap();
        foreign.extend(page::deadline_in(LEASE));
        if epoch != EPOCH {
            fs::rename(page::path(&rig.guards(), epoch), page::path(&rig.guards(), EPOCH)).unwrap();
        }
        let spec = rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]);
        rig.supervisor.start(spec.clone()).unwrap();
        let (outcome, confirmed) = rig.ended().await;
        let Outcome::StartFailed(why) = outcome else { panic!("{outcome:?}") };
        assert!(confirmed && why.contains("no lease of epoch 3"), "{why}");
        assert_eq!(rig.last_stamp_ms("stamps.parent"), None, "it never ran");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_epoch_ends_its_instances_at_once() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let spec = rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]);
    rig.run(&spec).await;
    rig.until_stamped().await;
    let began = Instant::now();
    rig.page.revoke();
    assert_eq!(rig.ended().await, killed(Cause::Deadline));
    println!("ended and reported {:?} after the revocation", began.elapsed());
    assert_eq!(alive(&spec), [0; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_sends_sigterm_and_then_sigkill() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let polite = rig.spec(&["/bin/sh", "-c", "trap 'exit 4' TERM; while :; do sleep 0.01; done"]);
    until_it_traps_sigterm(rig.run(&polite).await.0).await;
    rig.supervisor.stop(polite.instance, PATIENCE).unwrap();
    assert_eq!(rig.ended().await, (Outcome::Ran { exit: Exit::Code(4), cause: Cause::Stopped }, true));

    let deaf = rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]);
    rig.run(&deaf).await;
    rig.until_stamped().await;
    rig.supervisor.stop(deaf.instance, Duration::from_secs(3_600)).unwrap();
    rig.supervisor.stop(deaf.instance, Duration::from_millis(100)).unwrap();
    assert_eq!(rig.ended().await, killed(Cause::Stopped));
    assert_eq!(alive(&deaf), [0; 0]);

    // The order may come before the guard reads signals. The instance stops in any case, started or not.
    let hasty = rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]);
    rig.supervisor.start(hasty.clone()).unwrap();
    rig.supervisor.kill(hasty.instance).unwrap();
    while !matches!(rig.event().await, GuardEvent::Ended { confirmed: true, .. }) {}
    assert_eq!(alive(&hasty), [0; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_an_isolation_grace_sigterm_comes_before_the_lease_ends() {
    let mut rig = Rig::new();
    let renewer = rig.renew();
    let command = ["/bin/sh", "-c", "trap 'exit 5' TERM; while :; do sleep 0.01; done"];
    // Half of the lease, so that neither a late renewal nor a slow shell matters.
    let spec = GuardSpec { isolation_grace_ms: 3_000, ..rig.spec(&command) };
    until_it_traps_sigterm(rig.run(&spec).await.0).await;
    drop(renewer);
    assert_eq!(rig.ended().await, (Outcome::Ran { exit: Exit::Code(5), cause: Cause::Deadline }, true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exit_is_noticed_soon_and_the_output_is_in_bounded_files() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let script = "while [ ! -e \"$STAMPS\" ]; do sleep 0.01; done; echo out; echo err >&2; \
                  echo $HOLDFAST_WORKLOAD $HOLDFAST_GENERATION $HOLDFAST_NODE $HOLDFAST_ADDR $CARGO; \
                  cut -d' ' -f1 /proc/uptime; exit 3";
    let spec = rig.spec(&["sh", "-c", script]);
    let (pid, guard) = rig.run(&spec).await;
    let comm = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap();
    assert_eq!(comm.trim(), "sh", "the pid is the host's");
    let score = |pid| fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
    assert_eq!(score(pid).trim(), "0");
    let missing = rig.state(&spec).confinement.unwrap().missing;
    let exempt = score(guard).trim() == "-1000";
    assert_eq!(exempt, !missing.iter().any(|why| why.contains("OOM")), "{missing:?}");
    println!("not available here: {missing:?}");
    let status = fs::read_to_string(format!("/proc/{guard}/status")).unwrap();
    let resident: Vec<_> =
        status.lines().filter(|l| l.starts_with("Rss") || l.starts_with("VmRSS")).collect();
    println!("guard: {resident:?}; {}", rig.state(&spec).confinement.unwrap());
    fs::write(rig.dir.path().join("stamps"), "").unwrap();
    assert_eq!(rig.ended().await, (Outcome::Ran { exit: Exit::Code(3), cause: Cause::Exited }, true));
    let noticed_ms = now_ms();
    let output = rig.supervisor.logs("web", spec.index, None, From::Tail(10_000), 10_000).await.unwrap();
    let text = String::from_utf8(output.bytes).unwrap();
    let (kept, stamp) = text.trim_end().rsplit_once('\n').unwrap();
    assert_eq!(kept, "out\nerr\nweb 7 n1 127.0.0.1:7400");
    let exited_ms = |uptime: &str| uptime.replace('.', "").parse::<u64>().unwrap() * 10;
    let mut noticed_after_ms = noticed_ms - exited_ms(stamp);
    // An end is on the disk before it is reported. A busy disk delays some reports.
    for _ in 0..2 {
        let spec = rig.spec(&["sh", "-c", "cut -d' ' -f1 /proc/uptime"]);
        let uptime = run_to_end(&mut rig, &spec).await;
        noticed_after_ms = noticed_after_ms.min(now_ms() - exited_ms(uptime.trim_end()));
    }
    println!("exit noticed after at most {noticed_after_ms} ms");
    assert!(noticed_after_ms < 1_000);

    let flood = "i=0; while [ $i -lt 2000 ]; do echo line $i of a flood; i=$((i+1)); done";
    let limits = LogLimits { segment_bytes: 4_096, segments: 2 };
    let spec = GuardSpec { logs: limits, ..rig.spec(&["sh", "-c", flood]) };
    rig.supervisor.start(spec.clone()).unwrap();
    while !matches!(rig.event().await, GuardEvent::Ended { .. }) {}
    let tail = rig.supervisor.logs("web", spec.index, None, From::Tail(21), 100).await.unwrap();
    assert_eq!(String::from_utf8(tail.bytes).unwrap(), "line 1999 of a flood\n");
    let files = fs::read_dir(slot_dir(&rig.guards(), "web", spec.index)).unwrap();
    let segments = files.map(Result::unwrap).filter(|file| file.file_name() != "times");
    let kept_bytes: u64 = segments.map(|file| file.metadata().unwrap().len()).sum();
    assert!((4_096..=8_192).contains(&kept_bytes), "{kept_bytes}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_start_names_the_key_and_what_to_do() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let plain = rig.dir.path().join("plain");
    fs::write(&plain, "echo no interpreter").unwrap();
    let plain = plain.to_str().unwrap().to_owned();
    let missing = rig.spec(&["/no/such/program"]);
    let unfound = rig.spec(&["no-such-program"]);
    let closed = rig.spec(&[&plain]);
    let dir = GuardSpec { working_dir: Some("/no/such/dir".into()), ..rig.spec(&["/bin/true"]) };
    let user = GuardSpec { user: Some("no-such-user".into()), ..rig.spec(&["/bin/true"]) };
    let name = GuardSpec { workload: "../../etc".into(), ..rig.spec(&["/bin/true"]) };
    let cases = [
        (missing, vec!["workload.web.exec.command", "/no/such/program", "isn't on this node"]),
        (unfound, vec!["workload.web.exec.command", "no-such-program", "isn't on this node"]),
        (closed, vec!["workload.web.exec.command", &plain, "chmod +x"]),
        (rig.spec(&["/bin/sleep 100"]), vec![r#"["/bin/sleep", …]"#]),
        (dir, vec!["workload.web.exec.working_dir", "/no/such/dir"]),
        (user, vec!["workload.web.exec.user", "no-such-user"]),
        (name, vec!["../../etc"]),
    ];
    for (spec, words) in cases {
        rig.supervisor.start(spec).unwrap();
        let (outcome, confirmed) = rig.ended().await;
        let Outcome::StartFailed(why) = outcome else { panic!("{outcome:?}") };
        assert!(confirmed && words.iter().all(|word| why.contains(word)), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_that_goes_into_the_background_is_told_so() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let spec = rig.spec(&["/bin/sh", "-c", "sleep 1000 &"]);
    let output = run_to_end(&mut rig, &spec).await;
    assert!(output.contains("left in the background") && output.contains("without &"), "{output}");
}

/// Runs a workload to its end. Returns its output.
async fn run_to_end(rig: &mut Rig, spec: &GuardSpec) -> String {
    rig.supervisor.start(spec.clone()).unwrap();
    while !matches!(rig.event().await, GuardEvent::Ended { .. }) {}
    let output = rig.supervisor.logs("web", spec.index, None, From::Offset(0), 10_000).await.unwrap();
    String::from_utf8(output.bytes).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_doesnt_show_the_output_of_a_deleted_one_with_its_name() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    for (created_at, word) in [(10, "deleted"), (20, "first"), (20, "second")] {
        let origin = OutputSource { created_at: WallTime(created_at), ..OutputSource::default() };
        let spec = GuardSpec { index: 0, origin, ..rig.spec(&["/bin/echo", word]) };
        rig.supervisor.start(spec).unwrap();
        while !matches!(rig.event().await, GuardEvent::Ended { confirmed: true, .. }) {}
    }
    let created_at = Some(WallTime(20));
    let output = rig.supervisor.logs("web", 0, created_at, From::Tail(10_000), 10_000).await.unwrap();
    assert_eq!(String::from_utf8(output.bytes).unwrap(), "first\nsecond\n");
}

/// A start script whose service takes a while to save its data. The service is in a process group of its own if
/// `detached`.
fn saves_slowly(detached: bool) -> String {
    let service =
        r#"trap "echo saving; sleep 0.7; echo saved; exit 0" TERM; echo up; while :; do sleep 0.05; done"#;
    format!("{}sh -c '{service}'; true", if detached { "setsid -w " } else { "" })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stop_timeout_applies_to_the_whole_tree() {
    for detached in [false, true] {
        let mut rig = Rig::new();
        let _renewer = rig.renew();
        let spec = rig.spec(&["/bin/sh", "-c", &saves_slowly(detached)]);
        rig.run(&spec).await;
        let dir = slot_dir(&rig.guards(), "web", spec.index);
        let says = |word: &str| {
            fs::read_dir(&dir).unwrap().any(|f| fs::read_to_string(f.unwrap().path()).unwrap().contains(word))
        };
        until("the service", || says("up")).await;
        rig.supervisor.stop(spec.instance, PATIENCE).unwrap();
        let (outcome, confirmed) = rig.ended().await;
        assert!(confirmed && matches!(outcome, Outcome::Ran { cause: Cause::Stopped, .. }), "{outcome:?}");
        assert!(says("saving\nsaved"), "detached: {detached}");
        assert_eq!(alive(&spec), [0; 0]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn processes_that_a_crashed_workload_leaves_get_sigterm_and_then_sigkill() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    // The workload exits once the other process has set its trap.
    let exits = |trap: &str, file: &str| {
        format!(
            "(trap '{trap}' TERM; : > \"$STAMPS.{file}\"; while :; do sleep 0.05; done) & \
             until [ -e \"$STAMPS.{file}\" ]; do sleep 0.01; done; exit 3"
        )
    };
    let spec = rig.spec(&["/bin/sh", "-c", &exits("sleep 0.5; echo saved; exit 0", "polite")]);
    let text = run_to_end(&mut rig, &spec).await;
    assert!(text.ends_with("saved\n"), "{text}");
    let deaf = GuardSpec { stop_timeout_ms: 300, ..rig.spec(&["/bin/sh", "-c", &exits("", "deaf")]) };
    rig.supervisor.start(deaf.clone()).unwrap();
    // The start isn't reported if the end comes first.
    let outcome = loop {
        if let GuardEvent::Ended { outcome, confirmed: true, .. } = rig.event().await {
            break outcome;
        }
    };
    assert_eq!(outcome, Outcome::Ran { exit: Exit::Code(3), cause: Cause::Exited });
    assert_eq!(alive(&deaf), [0; 0]);
}

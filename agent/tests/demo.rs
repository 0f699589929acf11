//! Tests `holdfast demo` as a user runs it: the order of its events, its verdict, the cluster that it keeps running,
//! and that nothing is left behind.
//!
//! The demo itself checks what happens in the cluster, and prints `FAIL` if it is wrong.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use std::{
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// Each demo starts five agents. Two demos at the same time would slow each other down.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

fn alone() -> MutexGuard<'static, ()> {
    ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner)
}

fn demo(tmp: &Path, arguments: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command.arg("demo").args(arguments).env("TMPDIR", tmp);
    // A setting for another agent, which the demo must ignore.
    command.env("HOLDFAST_LISTEN_GRPC", "127.0.0.1:1").stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

fn ended_within(child: &mut Child, limit: Duration) -> Option<i32> {
    let give_up = Instant::now() + limit;
    while Instant::now() < give_up {
        if let Some(status) = child.try_wait().unwrap() {
            return status.code();
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    child.kill().unwrap();
    panic!("the demo didn't end within {limit:?}");
}

/// Runs a whole demo. Returns its exit code, its output and its errors.
fn whole_demo(tmp: &Path) -> (Option<i32>, String, String) {
    let mut child = demo(tmp, &["--once"]);
    let code = ended_within(&mut child, Duration::from_secs(120));
    let output = child.wait_with_output().unwrap();
    (code, String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

/// Checks that `tmp` has no files and that no process has `tmp` in its command line.
fn assert_nothing_left(tmp: &Path) {
    assert_eq!(std::fs::read_dir(tmp).unwrap().count(), 0, "files are left in {}", tmp.display());
    let needle = tmp.to_str().unwrap();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let command = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let command = String::from_utf8_lossy(&command).replace('\0', " ");
        assert!(!command.contains(needle), "still runs: {command}");
    }
}

#[test]
fn the_demo_shows_a_lost_host_that_returns_and_prints_pass() {
    let _alone = alone();
    let tmp = tempfile::tempdir().unwrap();
    let (code, printed, errors) = whole_demo(tmp.path());
    assert_eq!(code, Some(0), "{printed}\n{errors}");
    assert_eq!(printed.lines().last(), Some("PASS"), "{printed}");
    assert_eq!(errors, "", "there are no error messages");

    // An event's line is `+MS EVENT details`. Other lines that begin with `+MS` aren't events.
    let known = [
        "suspected",
        "declared",
        "safe",
        "started",
        "serving",
        "alert_firing",
        "node_back",
        "alert_resolved",
    ];
    // The times count, and not the order of the lines: a line is printed late if the machine stalls.
    let mut events = Vec::new();
    // On a busy machine, hosts also report their lack of CPU time. Those alerts aren't about the lost host.
    for line in printed.lines().filter(|line| line.starts_with('+') && !line.contains(" NodeTrouble ")) {
        let mut words = line.split_whitespace();
        let at_ms: u64 = words.next().unwrap()[1..].parse().unwrap();
        events.extend(words.next().filter(|word| known.contains(word)).map(|event| (event, at_ms)));
    }
    let time = |event: &str| {
        let times = events.iter().filter(|(e, _)| *e == event).map(|(_, at_ms)| *at_ms);
        times.min().unwrap_or_else(|| panic!("no {event} in {printed}"))
    };
    for pair in [
        "suspected declared",
        "declared safe",
        "safe started",
        "started serving",
        "declared alert_firing",
        "serving node_back",
        "alert_firing node_back",
        "node_back alert_resolved",
    ] {
        let (before, after) = pair.split_once(' ').unwrap();
        assert!(time(before) <= time(after), "{pair}: {printed}");
    }
    for once in ["alert_firing", "alert_resolved", "node_back", "declared"] {
        assert_eq!(events.iter().filter(|(e, _)| *e == once).count(), 1, "{once}: {printed}");
    }
    assert_nothing_left(tmp.path());
}

/// A demo that is interrupted when this is dropped, so that a failed test leaves no cluster behind.
struct RunningDemo(Child);

impl RunningDemo {
    fn interrupt(&self) {
        self.send(rustix::process::Signal::INT);
    }

    fn send(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.0), signal).unwrap();
    }
}

impl Drop for RunningDemo {
    fn drop(&mut self) {
        if self.0.try_wait().unwrap().is_none() {
            self.interrupt();
            self.0.wait().unwrap();
        }
    }
}

/// Runs a command that must succeed, and returns its output.
fn ask(address: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    let output = command.args(["--addr", address]).args(arguments).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{arguments:?}: {printed}");
    printed
}

#[test]
fn the_demo_leaves_a_healthy_cluster_that_still_delivers_alerts() {
    let _alone = alone();
    let tmp = tempfile::tempdir().unwrap();
    let mut demo = RunningDemo(demo(tmp.path(), &["--nodes", "3"]));
    let mut lines = BufReader::new(demo.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let story: Vec<String> = lines.by_ref().take_while(|line| !line.starts_with("Further alerts")).collect();
    let address = story.iter().find_map(|line| line.trim().strip_prefix("export HOLDFAST_ADDR="));
    let address = address.unwrap_or_else(|| panic!("the demo failed: {story:#?}"));

    ask(address, &["alert", "test", "demo"]);
    let status = ask(address, &["status"]);
    assert!(status.contains("HEALTHY") && !status.contains("workload restart"), "{status}");

    // After the last step, each signal is the normal end, as Ctrl-C is.
    demo.send(rustix::process::Signal::TERM);
    assert_eq!(ended_within(&mut demo.0, Duration::from_secs(10)), Some(0));
    let later: Vec<String> = lines.collect();
    assert!(later.iter().any(|line| line.contains("Test of channel demo")), "{later:#?}");
    assert_eq!(later.last().unwrap(), "PASS");
    assert_nothing_left(tmp.path());
}

#[test]
fn an_interrupted_demo_leaves_nothing_behind() {
    let _alone = alone();
    let tmp = tempfile::tempdir().unwrap();
    let mut demo = RunningDemo(demo(tmp.path(), &["--nodes", "3"]));
    let mut lines = BufReader::new(demo.0.stdout.take().unwrap()).lines();
    let placed = lines.by_ref().map(Result::unwrap).find(|line| line.contains("counter (singleton)"));
    assert!(placed.is_some(), "the services never ran");
    demo.interrupt();
    assert_eq!(ended_within(&mut demo.0, Duration::from_secs(10)), Some(130));
    assert_eq!(lines.last().unwrap().unwrap(), "FAIL: interrupted");
    assert_nothing_left(tmp.path());
}

#[test]
fn unsupported_cluster_sizes_are_refused_in_one_sentence() {
    for nodes in ["0", "1", "2", "4", "11", "x"] {
        let tmp = tempfile::tempdir().unwrap();
        let output = demo(tmp.path(), &["--nodes", nodes, "--once"]).wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(64));
        let printed = String::from_utf8(output.stderr).unwrap();
        assert!(printed.contains("3, 5, 7 or 9") && printed.trim_end().lines().count() == 1, "{printed}");
    }
}

//! Real agents on loopback whose data directory has a past: it was copied or moved, or its cluster has another profile
//! than the agent's file. `join` has hosts that were set up in a wrong order, `drill` has a host that can't
//! be silenced, `private_mounts` has one that can't keep a volume, `older_processes` has those of old releases,
//! `privacy` has one with credentials, and `updates` one with data and secret files.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

mod drill;
mod join;
mod older_processes;
mod privacy;
mod private_mounts;
mod updates;

use holdfast_common::ports::free_ports;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

/// Long enough for a busy machine.
const WITHIN: Duration = Duration::from_secs(60);

struct Host {
    dir: tempfile::TempDir,
    port: u16,
    agent: Option<Child>,
}

impl Host {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), port: free_ports(2).unwrap().start, agent: None }
    }

    /// The only node of a cluster, named n1.
    fn first(settings: &str) -> Self {
        let mut host = Self::new();
        host.start(&format!("name = \"n1\"\n{settings}"));
        host.until_healthy();
        host
    }

    /// A host with a copy of this one's data directory. `is_renamed`: the directory was used under another host name.
    fn copy(&self, is_renamed: bool) -> Self {
        let copy = Self::new();
        fs::create_dir(copy.path("data")).unwrap();
        // Without `guards`: its process ids mean nothing on another machine.
        for entry in fs::read_dir(self.path("data")).unwrap().flatten() {
            if entry.file_name() != "guards" {
                Command::new("cp").arg("-a").arg(entry.path()).arg(copy.path("data")).status().unwrap();
            }
        }
        if is_renamed {
            let record = copy.read("data/host.json").replace("\"host_name\": \"", "\"host_name\": \"old-");
            fs::write(copy.path("data/host.json"), record).unwrap();
        }
        copy
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn start(&mut self, settings: &str) {
        self.configure(settings);
        self.run(&[]);
    }

    fn configure(&self, settings: &str) {
        let (data, grpc, http) = (self.path("data").display().to_string(), self.address(), self.port + 1);
        let text =
            format!("data_dir = {data:?}\nlisten = {{ grpc = {grpc:?}, http = \"127.0.0.1:{http}\" }}\n");
        fs::write(self.path("agent.toml"), text + settings).unwrap();
    }

    fn run(&mut self, variables: &[(&str, &str)]) {
        self.agent = Some(self.agent_command().envs(variables.iter().copied()).spawn().unwrap());
    }

    fn agent_command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.args(["agent", "--config"]).arg(self.path("agent.toml")).env_remove("INVOCATION_ID");
        command.stdout(Stdio::null()).stderr(fs::File::create(self.path("log")).unwrap());
        command
    }

    fn kill_agent(&mut self) {
        if let Some(mut agent) = self.agent.take() {
            let _gone = agent.kill();
            agent.wait().unwrap();
        }
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.agent.as_ref().unwrap()), signal).unwrap();
    }

    fn ask(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.args(["--addr", &self.address()]).args(arguments);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    }

    fn until(&mut self, what: &str, condition: impl Fn(&mut Self) -> bool) {
        let give_up = Instant::now() + WITHIN;
        while !condition(self) {
            assert!(Instant::now() < give_up, "waited in vain for {what}:\n{}", self.read("log"));
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn until_healthy(&mut self) {
        self.until("health", |host| host.ask(&["--json", "status"]).contains("\"health\": \"healthy\""));
    }

    fn exit_code(&mut self) -> Option<i32> {
        self.agent.as_mut().unwrap().try_wait().unwrap().and_then(|status| status.code())
    }

    fn until_refused_as_copy_of(&mut self, original: &Self) {
        self.until("the end of the copy", |host| host.exit_code().is_some());
        let log = self.read("log");
        assert_eq!(self.exit_code(), Some(78), "{log}");
        assert!(log.contains(&format!("runs as node n1, at {}", original.address())), "{log}");
    }

    /// Applies a singleton that exits when this host's directory is removed. Returns its process id on this machine.
    fn apply_singleton(&mut self) -> u32 {
        self.apply_singleton_after("")
    }

    /// The same, with shell commands that it runs first.
    fn apply_singleton_after(&mut self, commands: &str) -> u32 {
        let dir = self.dir.path().display();
        let script = format!("{commands}echo $$ >{dir}/pid; while [ -d {dir} ]; do sleep 0.2; done");
        let file = self.path("one.toml");
        fs::write(&file, format!("[workload.one]\nexec.command = [\"/bin/sh\", \"-c\", {script:?}]\n"))
            .unwrap();
        self.ask(&["workload", "apply", file.to_str().unwrap()]);
        self.until("the singleton", |host| host.read("pid").ends_with('\n'));
        find_process(&script, self.read("pid").trim()).expect("the singleton runs")
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill_agent();
        // The keeper and the guards outlive their agent. Their arguments name this host's directory.
        let ours = self.path("data");
        for entry in fs::read_dir("/proc").unwrap().flatten() {
            let pid = entry.file_name().to_str().and_then(|name| name.parse().ok()).and_then(Pid::from_raw);
            let arguments = fs::read(entry.path().join("cmdline")).unwrap_or_default();
            if let Some(pid) = pid
                && String::from_utf8_lossy(&arguments).contains(ours.to_str().unwrap())
            {
                let _gone = kill_process(pid, Signal::KILL);
            }
        }
    }
}

/// Finds the process that has `argument` and the id `inner_pid` in its own PID namespace. Returns its id on this machine.
/// The two ids are equal only if the agent runs as root.
fn find_process(argument: &str, inner_pid: &str) -> Option<u32> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let mut pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.find(|pid| {
        let read = |file| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let is_inner_pid =
            |line: &str| line.starts_with("NSpid:") && line.split_whitespace().next_back() == Some(inner_pid);
        let arguments = holdfast_common::proc_strings::arguments(*pid).unwrap_or_default();
        arguments.split(|byte| *byte == 0).any(|one| one == argument.as_bytes())
            && read("status").lines().any(is_inner_pid)
    })
}

fn runs(pid: u32) -> bool {
    holdfast_common::proc_strings::arguments(pid).is_ok_and(|arguments| !arguments.is_empty())
}

#[test]
fn a_copy_of_the_only_node_does_not_start() {
    let mut original = Host::first("");
    let (mut copy, mut of_a_release) = (original.copy(false), original.copy(false));
    fs::remove_file(of_a_release.path("data/host.json")).unwrap();
    for copy in [&mut copy, &mut of_a_release] {
        copy.start("");
        copy.until_refused_as_copy_of(&original);
        assert!(!copy.read("log").contains("the agent runs"));
    }
    original.until_healthy();

    // It stays a copy while the original is down, until the operator follows the advice.
    original.kill_agent();
    copy.start("");
    copy.until_refused_as_copy_of(&original);
    fs::remove_file(copy.path("data/host.json")).unwrap();
    copy.start("");
    copy.until_healthy();
}

#[test]
fn a_copy_ends_with_its_instances_when_the_original_returns() {
    let mut original = Host::first("");
    original.signal(Signal::STOP);
    let mut copy = original.copy(true);
    copy.start("");
    copy.until_healthy();
    let singleton = copy.apply_singleton();
    original.signal(Signal::CONT);
    copy.until_refused_as_copy_of(&original);
    assert!(!runs(singleton));
    original.until_healthy();
}

#[test]
fn a_moved_host_runs_although_another_node_has_its_address() {
    let mut moved = Host::first("");
    let (mut copy, mut other) = (moved.copy(true), Host::new());
    other.port = moved.port;
    moved.kill_agent();
    drop(moved);
    other.start("name = \"n1\"");
    other.until_healthy();
    copy.start("");
    copy.until_healthy();
    assert!(copy.read("log").contains("but its node keeps the name n1"));
    assert!(copy.ask(&["doctor"]).contains("name = \"n1\""));

    copy.kill_agent();
    copy.start("name = \"n1\"");
    copy.until_healthy();
    assert!(!(copy.read("log") + &copy.ask(&["doctor"])).contains("keeps the name"));
}

#[test]
fn an_agent_takes_the_profile_of_its_cluster() {
    let mut first = Host::first("profile = \"wan\"");
    let singleton = first.apply_singleton();
    // The profile is in its file, and then only in its log, as with the data of a release.
    for restarts in [0, 1] {
        first.kill_agent();
        if restarts == 1 {
            fs::remove_file(first.path("data/profile")).unwrap();
        }
        first.start("profile = \"lan\"");
        first.until("a warning", |host| host.read("log").contains("profile = lan isn't used"));
        first.until_healthy();
        assert_eq!(first.read("log").matches("starts itself anew").count(), restarts);
    }

    let mut second = Host::new();
    second.start(&format!("name = \"n2\"\njoin.seeds = [{:?}]", first.address()));
    second.until("its second start", |host| host.read("log").matches("the agent runs").count() == 2);
    first.until("the second node", |host| host.ask(&["node", "list"]).contains("n2"));
    second.until_healthy();
    assert_eq!((second.exit_code(), second.read("data/profile").as_str()), (None, "wan\n"));
    assert!(!second.read("log").contains("isn't used"));
    assert!(runs(singleton), "the singleton was stopped or restarted");
}

#[test]
fn the_profile_changes_under_a_singleton_unless_the_agent_could_not_restart() {
    let mut host = Host::first("");
    let singleton = host.apply_singleton();

    host.configure("name = \"n1\"\nmisspelt = true");
    assert_eq!(host.ask(&["cluster", "profile", "wan"]), "");
    let shown = host.ask(&["cluster", "profile"]);
    assert!(shown.starts_with("The profile is lan.") && shown.contains("misspelt"), "{shown}");

    host.configure("name = \"n1\"");
    for profile in ["wan", "lan"] {
        let shown = host.ask(&["cluster", "profile", profile]);
        assert!(shown.starts_with(&format!("The profile is {profile}.")), "{shown}{}", host.read("log"));
        assert_eq!(host.read("data/profile").trim(), profile);
    }
    assert_eq!(host.read("log").matches("starts itself anew").count(), 2);
    assert!(runs(singleton), "the singleton was stopped or restarted");
}

//! The agent and the script of the packages refuse to run beside processes from before 0.4. A small program stands for
//! those.

use super::Host;
use cluster_core::ids::InstanceId;
use holdfast_common::clock;
use holdfast_guard::sys::ProcessId;
use holdfast_wait::until;
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const EXIT_SETTINGS: i32 = 78;

/// A host with a data directory, and the processes that stand for those of other releases.
struct Installation {
    host: Host,
    processes: Vec<Child>,
}

impl Installation {
    fn new() -> Self {
        let host = Host::new();
        host.configure("name = \"n1\"");
        fs::create_dir_all(host.path("data/guards")).unwrap();
        Self { host, processes: Vec::new() }
    }

    /// Replaces the program at this path, as an upgrade does.
    fn install(&self, path: &str, version: &str) -> PathBuf {
        let (program, new) = (self.host.path(path), self.host.path("new"));
        let mut compile = Command::new("cc");
        compile.arg(format!("-DVERSION={version:?}")).arg(format!("{REPOSITORY}/tests/packages/stand-in.c"));
        assert!(compile.arg("-o").arg(&new).status().unwrap().success());
        fs::set_permissions(&new, fs::Permissions::from_mode(0o755)).unwrap();
        fs::create_dir_all(program.parent().unwrap()).unwrap();
        fs::rename(new, &program).unwrap();
        program
    }

    fn start(&mut self, command: &mut Command) -> u32 {
        self.processes.push(command.spawn().unwrap());
        self.processes.last().unwrap().id()
    }

    fn start_keeper(&mut self, program: &Path, version: &str) -> u32 {
        let pid = self.start(Command::new(program).arg("keeper").arg(self.host.path("data/guards")));
        let state = json!({
            "version": 1, "process": ProcessId::of(pid).unwrap(), "boot": clock::boot_id().unwrap(), "node": 1,
            "address": self.host.address(), "program": version, "started_at": 1,
        });
        fs::write(self.host.path("data/guards/keeper.json"), state.to_string()).unwrap();
        pid
    }

    /// Starts the guard and the server of the volume `shop.data`, with a state file from before 0.4. Returns their pids.
    fn start_volume(&mut self, guard: &Path, server: &Path) -> [u32; 2] {
        let file = holdfast_guard::state::path(&self.host.path("data/guards"), InstanceId(9));
        let (output, input) = std::io::pipe().unwrap();
        let guard =
            self.start(Command::new(guard).arg("guard").arg(&file).env("SERVER", server).stdout(input));
        let pids = [guard, BufReader::new(output).lines().next().unwrap().unwrap().parse().unwrap()];
        until("the server runs", || {
            fs::read(format!("/proc/{}/cmdline", pids[1])).unwrap().ends_with(b"volume-server\0")
        });
        let [guard, workload] = pids.map(|pid| ProcessId::of(pid).unwrap());
        let spec = json!({
            "instance": 9, "workload": "shop.data", "index": 0, "generation": 1, "epoch": 2,
            "boot": clock::boot_id().unwrap(), "version": 1, "node": "n1", "agent_addr": self.host.address(),
            "command": [server, "volume-server"], "env": {}, "stop_timeout_ms": 1, "isolation_grace_ms": 0,
            "lease_ms": 2_000, "logs": {"segment_bytes": 4_096, "segments": 2},
        });
        let phase = json!({"running": {"workload": workload, "started_at": 1}});
        fs::write(file, json!({"version": 1, "spec": spec, "guard": guard, "phase": phase}).to_string())
            .unwrap();
        pids
    }

    fn agent(&self, flags: &[&str]) -> Verdict {
        self.host.agent_command().args(flags).stderr(Stdio::piped()).output().unwrap().into()
    }

    /// Runs a command with the functions of the packages' scripts.
    fn script(&self, command: &str) -> Output {
        let script = format!(
            ". {REPOSITORY}/deploy/package/install.sh; . {REPOSITORY}/deploy/package/refusal.sh
             PROGRAM=$PWD/bin/holdfast SETTINGS=agent.toml; {command}"
        );
        Command::new("sh").args(["-ec", &script]).current_dir(self.host.path("")).output().unwrap()
    }

    fn package(&self) -> Verdict {
        self.script("refuse_beside_older_versions").into()
    }

    fn kill_all(&mut self) {
        for mut process in self.processes.drain(..) {
            let _gone = process.kill();
            process.wait().unwrap();
        }
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        self.kill_all();
    }
}

#[derive(Debug)]
struct Verdict {
    code: Option<i32>,
    message: String,
}

impl From<Output> for Verdict {
    fn from(output: Output) -> Self {
        Self { code: output.status.code(), message: String::from_utf8(output.stderr).unwrap() }
    }
}

impl Verdict {
    /// `named`: the indented lines of the message, in any order.
    #[track_caller]
    fn assert(&self, code: i32, named: &[String]) {
        let lines: Vec<_> = self.message.lines().filter_map(|line| line.strip_prefix("  ")).collect();
        assert_eq!((self.code, lines.len()), (Some(code), named.len()), "{}", self.message);
        assert!(named.iter().all(|line| lines.contains(&line.as_str())), "{named:?}\n{}", self.message);
    }
}

fn of_volume(kind: &str, pid: u32, version: &str) -> String {
    format!(
        "{kind} of shop.data (pid {pid}, version {version}): run `holdfast workload restart shop.data --wait`"
    )
}

#[test]
fn a_host_of_an_older_release_is_refused_untouched_until_its_processes_have_exited() {
    let mut old = Installation::new();
    let program = old.install("bin/holdfast", "0.3.0");
    // The kernel names the process that took the lock, so that one becomes the agent.
    let agent = old.start(
        Command::new("flock")
            .args(["--no-fork", "lock"])
            .arg(&program)
            .arg("agent")
            .current_dir(old.host.path("data")),
    );
    until("the agent runs", || fs::read_link(format!("/proc/{agent}/exe")).is_ok_and(|file| file == program));
    let keeper = old.start_keeper(&program, "0.3.0");
    let [guard, server] = old.start_volume(&program, &program);
    old.start(Command::new(&program).arg("top"));

    let plain = |(what, pid): (&str, u32)| format!("{what} (pid {pid}, version 0.3.0)");
    let of_host = [("agent", agent), ("keeper", keeper)].map(plain);
    let of_instance = [("guard of shop.data", guard), ("volume-server of shop.data", server)].map(plain);
    let refused = old.package();
    refused.assert(1, &[of_host.clone(), of_instance].concat());
    assert!(refused.message.contains("upgrade all hosts to 0.4 first"), "{refused:?}");

    let of_host = of_host.map(|line| line + ": start the agent of 0.4, which replaces it");
    let of_instance = [of_volume("guard", guard, "0.3.0"), of_volume("volume-server", server, "0.3.0")];
    for flags in [&["--check"][..], &[]] {
        old.agent(flags).assert(EXIT_SETTINGS, &[of_host.clone(), of_instance.clone()].concat());
    }
    assert!(old.processes.iter_mut().all(|process| process.try_wait().unwrap().is_none()));
    assert!(!old.host.path("data/node.json").exists());

    old.kill_all();
    until("the server has exited", || !super::runs(server));
    old.package().assert(0, &[]);
    old.agent(&["--check"]).assert(0, &[]);
}

#[test]
fn a_server_below_a_newer_guard_is_named_by_the_version_of_its_replaced_program() {
    for (version, named_as) in
        [("0.3.0", Some("0.3.0")), ("", Some("unknown")), ("0.4.0~git5", None), ("0.10.0", None)]
    {
        let mut mixed = Installation::new();
        let (guard, server) =
            (mixed.install("bin/holdfast-guard", "0.4.0"), mixed.install("bin/holdfast", version));
        mixed.start_keeper(&guard, "0.4.0");
        let [_, server] = mixed.start_volume(&guard, &server);
        mixed.install("bin/holdfast", "0.4.0");
        let named = Vec::from_iter(named_as.map(|version| of_volume("volume-server", server, version)));
        let code = |refusal| if named.is_empty() { 0 } else { refusal };
        mixed.package().assert(code(1), &named);
        mixed.agent(&["--check"]).assert(code(EXIT_SETTINGS), &named);
    }
}

#[test]
fn other_data_directories_and_other_installations_are_no_obstacle() {
    let (mut ours, mut other) = (Installation::new(), Installation::new());
    let program = ours.install("bin/holdfast", "0.3.0");
    other.start_keeper(&program, "0.3.0");
    other.start_volume(&program, &program);
    ours.package().assert(0, &[]);
    ours.agent(&["--check"]).assert(0, &[]);

    let elsewhere = ours.install("opt/holdfast", "0.3.0");
    ours.start_keeper(&elsewhere, "0.3.0");
    ours.package().assert(0, &[]);
}

#[test]
fn a_program_that_others_can_change_is_not_run() {
    let mut host = Installation::new();
    let program = host.install("bin/holdfast", "0.4.0");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o757)).unwrap();
    let [guard, server] = host.start_volume(&program, &program);
    let named = [of_volume("guard", guard, "unknown"), of_volume("volume-server", server, "unknown")];
    host.agent(&["--check"]).assert(EXIT_SETTINGS, &named);
}

#[test]
fn the_package_finds_the_older_living_nodes_in_the_list_of_an_agent() {
    let cluster = Installation { host: Host::first("labels.version = \"0.1.0\""), processes: Vec::new() };
    let list = cluster.host.ask(&["--json", "node", "list"]);
    let older_in = |list: &str| {
        fs::write(cluster.host.path("nodes"), list).unwrap();
        String::from_utf8(cluster.script("describe_older_nodes <nodes").stdout).unwrap()
    };
    assert_eq!(serde_json::from_str::<Value>(&list).unwrap()["nodes"][0]["state"], "alive");
    assert_eq!(older_in(&list), "");
    let older = list.replace(env!("CARGO_PKG_VERSION"), "0.3.0");
    assert_eq!(older_in(&older), "  node n1 (version 0.3.0): install Holdfast 0.4 there\n");
    assert_eq!(older_in(&older.replace("\"alive\"", "\"dead\"")), "");
}

//! Tests the command line as scripts use it, against one agent: directories, questions, and answers in JSON.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::{
    fs,
    io::Write as _,
    net::TcpListener,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};
use tempfile::TempDir;

struct Cluster {
    agent: Child,
    address: String,
    dir: TempDir,
}

#[derive(Debug)]
struct Ended {
    code: i32,
    json: Value,
    stderr: String,
}

impl Cluster {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [address, http] = listeners.map(|listener| listener.local_addr().unwrap().to_string());
        let mut agent = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        agent.args(["agent", "--dev", "--name", "n1", "--listen", &address, "--http", &http]);
        let agent =
            agent.env("TMPDIR", dir.path()).stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let (cluster, began) = (Self { agent, address, dir }, Instant::now());
        while cluster.run("node undrain n1", "").code != 0 {
            assert!(began.elapsed() < Duration::from_secs(30), "the agent doesn't start");
            std::thread::sleep(Duration::from_millis(50));
        }
        fs::create_dir(cluster.dir.path().join("d")).unwrap();
        cluster
    }

    fn run(&self, line: &str, input: &str) -> Ended {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.args(["--json", "--addr", &self.address]).args(line.split(' ')).current_dir(self.dir.path());
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // The command may have ended without reading.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let output = child.wait_with_output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        // Nothing is printed until the agent answers and leads.
        let printed: &[u8] = if output.stdout.is_empty() { b"null" } else { &output.stdout };
        let json = serde_json::from_slice(printed).unwrap_or_else(|e| panic!("{line}: {e}: {stderr}"));
        Ended { code: output.status.code().unwrap(), json, stderr }
    }

    #[track_caller]
    fn succeeds(&self, line: &str, input: &str) {
        let ended = self.run(line, input);
        assert_eq!(ended.code, 0, "{line}: {ended:?}");
    }

    #[track_caller]
    fn fails(&self, line: &str, input: &str, exit_code: i32, code: &str) {
        let ended = self.run(line, input);
        assert!(ended.code == exit_code && ended.json["error"]["code"] == code, "{line}: {ended:?}");
    }

    /// The workloads and their actions, such as `a create`.
    #[track_caller]
    fn apply(&self, arguments: &str, input: &str) -> String {
        let ended = self.run(&format!("workload apply {arguments}"), input);
        assert_eq!(ended.code, 0, "{ended:?}");
        let text = |change: &Value| format!("{} {}", change["workload"], change["action"]).replace('"', "");
        ended.json["changes"].as_array().unwrap().iter().map(text).collect::<Vec<_>>().join(", ")
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.dir.path().join(file), text).unwrap();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.agent), Signal::TERM);
        let _ = self.agent.wait();
    }
}

fn sleeper(name: &str, seconds: u32) -> String {
    format!("[workload.{name}]\nexec.command = [\"/bin/sleep\", \"{seconds}\"]\n")
}

fn shell_script(name: &str, script: &str) -> String {
    format!("[workload.{name}]\nexec.command = ['/bin/sh', '-c', '{script}']\n")
}

/// Runs long enough that a command which waits sees its process.
const FAILS_AFTER_A_MOMENT: &str = "sleep 1; echo error: no licence >&2; exit 3";

#[test]
fn prune_deletes_only_with_consent_and_good_files() {
    let cluster = Cluster::start();
    assert_eq!(cluster.apply("-", &sleeper("old", 100)), "old create");
    cluster.fails("workload apply d --prune --yes", "", 1, "invalid_file");
    cluster.write("d/a.toml", &sleeper("a", 100));
    cluster.write("d/b.toml", "=");
    cluster.fails("workload apply d --prune --yes", "", 1, "invalid_file");
    cluster.write("d/b.toml", &sleeper("b", 100));
    cluster.fails("workload apply d --prune", "", 64, "usage");
    cluster.fails("workload apply d --prune", "n\n", 1, "declined");
    cluster.fails("workload apply d/a.toml --prune --yes --if-version 99", "", 1, "failed_precondition");
    assert_eq!(cluster.apply("d --prune --dry-run", ""), "a create, b create, old delete");
    assert_eq!(cluster.apply("d --prune", "y\n"), "a create, b create, old delete");
    assert_eq!(cluster.apply("d --prune", ""), "a unchanged, b unchanged");

    fs::create_dir(cluster.dir.path().join("d/team")).unwrap();
    fs::rename(cluster.dir.path().join("d/b.toml"), cluster.dir.path().join("d/team/b.TOML")).unwrap();
    cluster.fails("workload apply d --prune --yes", "", 64, "usage");
    assert_eq!(cluster.apply("d d/team --prune", ""), "a unchanged, b unchanged");
}

#[test]
fn a_script_learns_what_its_commands_did() {
    let cluster = Cluster::start();
    cluster.apply("-", &sleeper("w", 100));
    for action in ["update", "unchanged"] {
        let stopped = cluster.run("workload stop w", "");
        assert!(stopped.json["action"] == action && stopped.json["name"] == "w", "{stopped:?}");
    }
    let waited = cluster.run("workload apply --wait -", &sleeper("w", 101));
    assert!(waited.code == 1 && waited.json["changes"][0]["stopped"] == true, "{waited:?}");
    assert!(waited.stderr.contains("holdfast workload start w"), "{waited:?}");

    assert_eq!(cluster.run("workload delete w --if-exists", "").json["action"], "delete");
    for line in [
        "workload delete w",
        "node remove n9",
        "token delete 0a1b2c3d",
        "alert unsilence 7",
        "backup discard w x",
    ] {
        cluster.fails(line, "", 1, "not_found");
        let again = cluster.run(&format!("{line} --if-exists"), "");
        assert!(again.code == 0 && again.json["action"] == "unchanged", "{line}: {again:?}");
    }
    cluster.fails("node remove n1", "n\n", 1, "declined");
    cluster.fails("node remove", "", 64, "usage");
    cluster.fails("alert apply -", "", 1, "invalid_file");
}

#[test]
fn a_failed_start_in_maintenance_names_its_cause() {
    let cluster = Cluster::start();
    cluster.apply("--wait -", &sleeper("w", 100));
    cluster.apply("--wait -", &sleeper("w", 101));
    let back = cluster.run("workload rollback w --wait", "");
    assert!(back.code == 0 && back.stderr.contains("w is healthy"), "{back:?}");
    for line in ["maintenance on w", "workload stop w", "workload start w --wait", "workload stop w"] {
        cluster.succeeds(line, "");
    }
    cluster.apply("-", &shell_script("w", FAILS_AFTER_A_MOMENT));
    let started = cluster.run("workload start w --wait", "");
    assert!(started.code == 1 && started.stderr.contains("no licence"), "{started:?}");
}

#[test]
fn a_process_that_exits_after_a_moment_isnt_called_healthy() {
    let cluster = Cluster::start();
    let broken = cluster.dir.path().join("broken");
    let script = format!("test -e {} || exec sleep 100; {FAILS_AFTER_A_MOMENT}", broken.display());
    cluster.apply("--wait -", &shell_script("w", &script));
    fs::write(broken, "").unwrap();
    let restarted = cluster.run("workload restart w --wait", "");
    assert!(restarted.code == 1 && restarted.stderr.contains("no licence"), "{restarted:?}");
}

#[test]
fn a_binary_secret_doesnt_reach_a_variable() {
    let cluster = Cluster::start();
    let file = sleeper("w", 100) + "exec.env.KEY = { secret = 'key' }";
    cluster.succeeds("secret set key", "a\0b");
    let planned = cluster.run("workload apply --dry-run -", &file);
    assert!(planned.code == 1 && format!("{planned:?}").contains("zero byte"), "{planned:?}");
    cluster.succeeds("secret set key", "text");
    cluster.apply("--wait -", &file);
    let refused = cluster.run("secret set key", "a\0b");
    assert!(refused.code == 1 && refused.stderr.contains("UTF-8"), "{refused:?}");
}

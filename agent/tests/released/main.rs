//! Tests that this build reads what the releases wrote: their logs give the same ledger, and an agent starts on
//! their data directories.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

mod logs;

use holdfast_common::ports::free_ports;
use holdfast_ledger_file::codec;
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

/// Long enough for a busy machine.
const STARTS_WITHIN: Duration = Duration::from_secs(60);

fn released_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name)
}

#[test]
fn a_saved_ledger_of_format_2_is_read_whole() {
    let saved = holdfast_ledger_file::decode(&fs::read(released_file("ledger-2.saved")).unwrap()).unwrap();
    let ledger = saved.ledger;
    assert_eq!((saved.version.as_str(), ledger.format, ledger.level), ("0.2.0", 2, 2));
    let workloads: Vec<&String> = ledger.workloads.keys().collect();
    assert_eq!(workloads, ["db", "night", "web"]);
    assert_eq!(ledger.workloads["web"].spec.ports.len(), 1);
    assert_eq!((ledger.nodes.len(), ledger.alerts.len(), ledger.alerting.channels.len()), (3, 3, 1));
    let diagnosed = ledger.failures.values().filter(|failure| failure.diagnosis.is_some()).count();
    assert!(
        diagnosed > 0 && ledger.events.len() > 10,
        "{diagnosed} diagnoses, {} events",
        ledger.events.len()
    );
}

#[test]
fn saved_ledgers_of_formats_4_and_5_are_read_whole() {
    let cases: [(u16, &str, &[&str]); 2] =
        [(4, "0.3.0", &["db", "store", "store.data", "web"]), (5, "0.4.0", &["app", "app.data"])];
    for (level, version, workloads) in cases {
        let file = fs::read(released_file(&format!("ledger-{level}.saved"))).unwrap();
        let saved = holdfast_ledger_file::decode(&file).unwrap();
        let ledger = saved.ledger;
        assert_eq!((saved.version.as_str(), ledger.format, ledger.level), (version, level, level));
        assert_eq!(Vec::from_iter(ledger.workloads.keys()), workloads);
        let encoded = codec::encode_ledger(&ledger);
        let (_format, fields) = encoded.split_first().unwrap();
        assert!(file.ends_with(fields), "a field of format {level} was dropped or changed");
    }
}

struct Agent {
    process: Child,
    address: String,
    directory: tempfile::TempDir,
}

impl Agent {
    /// Starts an agent on a copy of a released data directory, with free ports.
    fn start(fixture: &str, settings: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        copy(&released_file(fixture), &data);
        let port = free_ports(2).unwrap().start;
        let [address, http_address] = [port, port + 1].map(|port| format!("127.0.0.1:{port}"));
        let config = directory.path().join("agent.toml");
        let text = format!(
            "name = \"n1\"\ncluster = \"shop\"\ndata_dir = {data:?}\n{settings}\n[listen]\ngrpc = \"{address}\"\nhttp = \
             \"{http_address}\"\n[join]\nexpect = 1\n"
        );
        fs::write(&config, text).unwrap();
        let log = fs::File::create(directory.path().join("log")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.arg("agent").arg("--config").arg(&config).stdout(Stdio::null()).stderr(log);
        Self { process: command.spawn().unwrap(), address, directory }
    }

    fn ask(&self, arguments: &[&str]) -> Result<Value, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.arg("--json").args(["--addr", &self.address]).args(arguments);
        let output = command.output().unwrap();
        serde_json::from_slice(&output.stdout)
            .map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    /// Repeats a command until its answer meets the condition. Returns that answer.
    fn until(&self, arguments: &[&str], condition: impl Fn(&Value) -> bool) -> Value {
        let give_up = Instant::now() + STARTS_WITHIN;
        loop {
            let answer = self.ask(arguments);
            match answer {
                Ok(answer) if condition(&answer) => return answer,
                answer if Instant::now() > give_up => {
                    panic!("{arguments:?} answers {answer:?}; the agent's log:\n{}", self.log())
                }
                _ => std::thread::sleep(Duration::from_millis(50)),
            }
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _status = self.process.wait();
        // Its keeper, guards and workloads outlive it by design.
        let ours = self.directory.path().to_str().unwrap();
        for _ in 0..2 {
            for entry in fs::read_dir("/proc").unwrap().flatten() {
                let Some(pid) = entry.file_name().to_str().and_then(|n| n.parse::<i32>().ok()) else {
                    continue;
                };
                let command = fs::read(entry.path().join("cmdline")).unwrap_or_default();
                if String::from_utf8_lossy(&command).contains(ours)
                    && let Some(pid) = rustix::process::Pid::from_raw(pid)
                {
                    let _gone = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
                }
            }
        }
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            fs::copy(&from, &to).unwrap();
        }
    }
}

/// `NAME=VALUE` of one field for each element of a list.
fn fields(answer: &Value, list: &str, key: &str, field: &str) -> Vec<String> {
    let of = |item: &Value| format!("{}={}", item[key], item[field]).replace('"', "");
    answer[list].as_array().unwrap().iter().map(of).collect()
}

#[test]
fn an_agent_starts_on_the_released_data_directory() {
    let agent = Agent::start("data", "");
    let runs = |answer: &Value| {
        let workloads = answer["workloads"].as_array().unwrap();
        workloads.iter().any(|w| w["name"] == "web" && w["running"] == 2)
    };
    let workloads = agent.until(&["workload", "list"], runs);
    assert_eq!(fields(&workloads, "workloads", "name", "stopped"), ["broken=false", "db=true", "web=false"]);
    assert_eq!(fields(&workloads, "workloads", "name", "version"), ["broken=6", "db=41", "web=6"]);

    let nodes = agent.ask(&["node", "list"]).unwrap();
    assert_eq!(fields(&nodes, "nodes", "name", "id"), ["n1=ed742fb03aa05aeb"], "it kept its identity");
    let failures = agent.ask(&["failure", "list"]).unwrap();
    let seen = fields(&failures, "failures", "id", "acknowledged_by");
    for known in ["25=local", "18=null"] {
        assert!(seen.iter().any(|failure| failure == known), "{known} isn't among {seen:?}");
    }
    // The log was continued, and not created again.
    let raft = agent.ask(&["raft", "status"]).unwrap();
    assert!(raft["last_log_index"].as_u64() > Some(45), "{raft}");
}

/// Both have no TLS. A cluster on loopback needs no `insecure`.
#[test]
fn an_agent_starts_on_the_data_directories_of_levels_4_and_5_and_raises_the_level() {
    for (fixture, settings) in [("data-4", "insecure = true"), ("data-4", ""), ("data-5", "")] {
        let agent = Agent::start(fixture, settings);
        let status = agent.until(&["status"], |status| status["consistent"] == true);
        assert_eq!(fields(&status, "workloads", "name", "stopped"), ["db=true", "web=true"]);
        // "an example value", in Base64.
        agent.until(&["secret", "get", "key"], |secret| secret["value"] == "YW4gZXhhbXBsZSB2YWx1ZQ==");
        // It needs the secret.
        agent.ask(&["workload", "start", "web"]).unwrap();
        agent.until(&["workload", "show", "web"], |web| web["healthy"] == 1);

        let file = agent.directory.path().join("saved");
        agent.ask(&["raft", "snapshot", "save", file.to_str().unwrap()]).unwrap();
        let saved = holdfast_ledger_file::decode(&fs::read(file).unwrap()).unwrap();
        assert_eq!(saved.ledger.level, cluster_core::ledger::FEATURE_LEVEL);
    }
}

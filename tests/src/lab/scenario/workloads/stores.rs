//! The stores of snapshots, through a running agent: its credentials, the repository of another cluster, and one that
//! has lost its snapshots.

use crate::lab::{
    Lab, LabError, Plan, command,
    report::{Report, Run},
    scenario::{SETTLES, ending::restart_agents, in_empty_lab},
    wait::wait_until,
};
use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    process::Command,
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

const KEY: &str = "KEYOFTHEAGENT";
const OTHER_CLUSTER: &str = "00000000000000a1";
const RESTIC_WITHIN: Duration = Duration::from_secs(60);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_empty_lab(Plan::on_loopback(1), |lab| {
            let (url, requests) = refusing_store()?;
            let variables = [
                ("AWS_ENDPOINT_URL", url.as_str()),
                ("AWS_ACCESS_KEY_ID", KEY),
                ("AWS_SECRET_ACCESS_KEY", "secret-of-the-agent"),
                ("AWS_DEFAULT_REGION", "us-east-1"),
            ];
            variables.into_iter().for_each(|(name, value)| lab.hosts[0].set_variable(name, value));
            lab.found()?;
            report.add(credentials(lab, &requests)?);
            report.add(take_over(lab)?);
            report.add(start_over(lab)?);
            restart_agents(lab)
        })?;
    }
    Ok(())
}

/// A server that refuses each request. Returns its address, and the heads of the requests.
fn refusing_store() -> Result<(String, Receiver<String>), LabError> {
    let listener = TcpListener::bind("127.0.0.1:0").map_err(LabError::io("listen"))?;
    let url = format!("http://{}", listener.local_addr().map_err(LabError::io("listen"))?);
    let (heads, requests) = mpsc::channel();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let _closed =
                stream.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            if heads.send(head.join("\n")).is_err() {
                return;
            }
        }
    });
    Ok((url, requests))
}

fn apply(lab: &Lab, name: &str, to: &str) -> Result<(), LabError> {
    let path = lab.directory().join(name);
    let text = format!(
        "[workload.{name}]\nexec.command = [\"/bin/sleep\", \"1000\"]\n\
         [workload.{name}.data]\npath = {path:?}\nbackup = {{ every = \"1h\", to = {to:?}, password = 'none' }}\nmay_lose = '2h'\n"
    );
    lab.apply(0, "workload.toml", &text)
}

/// The commands of the lab have no environment, so only the agent has the key.
fn credentials(lab: &Lab, requests: &Receiver<String>) -> Result<Run, LabError> {
    let mut run = Run::new("the agent's credentials");
    let is_asked = |bucket: &str| {
        let mut heads = std::iter::from_fn(|| requests.recv_timeout(RESTIC_WITHIN).ok());
        heads.find(|head| head.contains(bucket)).is_some_and(|head| head.contains(KEY))
    };
    lab.cli(0, &["raft", "snapshot", "restore", "--yes", "--from", "s3://ledgers"])?;
    run.check(is_asked("/ledgers"), || "the store of the ledger wasn't asked with them".to_owned());
    apply(lab, "remote", "s3://workloads")?;
    run.check(is_asked("/workloads"), || "the store of a workload wasn't asked with them".to_owned());
    lab.ask(0, &["workload", "delete", "remote"])?;
    Ok(run)
}

fn take_over(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("the store of another cluster");
    let (store, theirs) = (lab.directory().join("store"), lab.directory().join("theirs"));
    fs::create_dir_all(theirs.join("db")).map_err(LabError::io("make a directory"))?;
    fs::write(theirs.join("db/rows"), "theirs").map_err(LabError::io("write a file"))?;
    let tags = format!("--tag=index=0,generation=9,cluster={OTHER_CLUSTER}");
    for arguments in [&["init"][..], &["backup", &tags, "db"]] {
        let mut restic = Command::new("restic");
        restic.arg("--no-cache").arg("-r").arg(store.join("db")).args(arguments);
        restic.current_dir(&theirs).env("RESTIC_PASSWORD", "holdfast");
        let done = command::output(restic, None, RESTIC_WITHIN)?;
        run.check(done.code == Some(0), || format!("restic fails: {done:?}"));
    }
    apply(lab, "db", &store.to_string_lossy())?;
    wait_until("the refusal", SETTLES, || {
        let shown = lab.ask(0, &["workload", "show", "db"]).map_err(|error| error.to_string())?;
        shown.contains(&format!("take-over {OTHER_CLUSTER}")).then_some(()).ok_or(shown)
    })?;
    let rows = || fs::read_to_string(lab.directory().join("db/rows")).unwrap_or_default();
    run.check(rows().is_empty(), || "it has the other cluster's data without consent".to_owned());
    lab.ask(0, &["backup", "take-over", OTHER_CLUSTER])?;
    lab.ask(0, &["workload", "start", "db"])?;
    pid(lab)?;
    run.check(rows() == "theirs", || format!("its rows are {:?}", rows()));
    Ok(run)
}

fn start_over(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("an unknown snapshot, and a store without snapshots");
    let before = pid(lab)?;
    lab.ask(0, &["backup", "now", "db"])?;
    let mistyped = lab.cli(0, &["backup", "restore", "db", "--snapshot", "0badc0de"])?;
    run.check(mistyped.code == Some(1), || format!("an unknown snapshot isn't refused: {mistyped:?}"));
    let repository = lab.directory().join("store/db");
    fs::remove_dir_all(&repository).map_err(LabError::io("empty the store"))?;
    let refused = lab.cli(0, &["backup", "now", "db"])?;
    run.check(refused.stderr.contains("--start-over") && !repository.exists(), || {
        format!("an empty store isn't refused: {refused:?}")
    });
    lab.ask(0, &["backup", "now", "db", "--start-over"])?;
    let (after, left) = (pid(lab)?, lab.ask(0, &["backup", "left", "db"])?);
    run.check(after == before, || "the service was stopped".to_owned());
    run.check(!left.contains("left-"), || format!("a loss is reported: {left}"));
    Ok(run)
}

fn pid(lab: &Lab) -> Result<Option<i64>, LabError> {
    let status = lab.until(0, "db to run", RESTIC_WITHIN, |status| status.running("db").is_some())?;
    Ok(status.running("db").and_then(|instance| instance.pid))
}

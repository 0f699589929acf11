//! Real balancers run the examples side by side, on another host than the agents. Each has a client that sends requests
//! all the time, while an agent restarts, the workload is updated, a host is drained, and one is lost.

use super::{check, missing_for_namespaces};
use holdfast_tests::{
    lab::{Lab, LabError, Plan, command, load, wait::wait_until},
    peers::{
        balancers::{self, Balancer},
        python,
    },
};
use libtest_mimic::Failed;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::Path,
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

const SERVER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/web_server.py");
/// The time limit of each step, on a busy machine, too.
const WITHIN: Duration = Duration::from_secs(40);
/// Between two requests of a client.
const PAUSE: Duration = Duration::from_millis(30);
/// How long a restarting agent is away. The checks of HAProxy notice it after a second.
const AGENT_AWAY: Duration = Duration::from_secs(2);

struct Client {
    balancer: Balancer,
    /// When each request was sent, and its answer.
    requests: Mutex<Vec<(Instant, Result<String, String>)>>,
}

impl Client {
    fn requests(&self) -> MutexGuard<'_, Vec<(Instant, Result<String, String>)>> {
        self.requests.lock().expect("no holder panics")
    }

    /// Every third request is a POST, which a balancer doesn't send twice.
    fn run(&self, ends: &AtomicBool) {
        let address = SocketAddr::from(([127, 0, 0, 1], self.balancer.port));
        for turn in (0..3).cycle().take_while(|_| !ends.load(Ordering::Relaxed)) {
            let sent_at = Instant::now();
            let answer = if turn == 0 { load::post(address, "/", "lamp") } else { load::get(address, "/") };
            self.requests().push((sent_at, answer));
            std::thread::sleep(PAUSE);
        }
    }
}

pub fn missing() -> Option<String> {
    let python = || python::with("http.server").is_none().then(|| "no python3 here".to_owned());
    missing_for_namespaces().or_else(python).or_else(|| balancers::ALL.iter().find_map(Balancer::missing))
}

pub fn lose_no_request() -> Result<(), Failed> {
    let python = python::with("http.server").ok_or("no python3 here")?;
    let clients = balancers::ALL.map(|balancer| Client { balancer, requests: Mutex::default() });
    let mut lab = Lab::new(Plan::in_namespaces(3))?;
    lab.found()?;
    let hub = lab.net().hub();
    // The thread, its clients and the balancers are in the lab's network.
    let run = || command::move_thread(&hub).and_then(|()| with_clients(&mut lab, &python, &clients));
    let ran = std::thread::scope(|scope| scope.spawn(run).join()).map_err(|_| "the test panicked")?;
    ran.inspect_err(|_| lab.keep_files())?;
    Ok(())
}

fn with_clients(lab: &mut Lab, python: &Path, clients: &[Client]) -> Result<(), LabError> {
    apply(lab, python, "v1", 1)?;
    let started = clients.iter().map(|client| client.balancer.start(lab.directory()));
    let _daemons = started.collect::<Result<Vec<_>, _>>()?;
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for client in clients {
            scope.spawn(|| client.run(&ends));
        }
        let done = steps(lab, python, clients);
        ends.store(true, Ordering::Relaxed);
        done
    })
}

fn steps(lab: &mut Lab, python: &Path, clients: &[Client]) -> Result<(), LabError> {
    let only = until_followed(lab, 0, clients, "v1", 1, None)?[0];
    let since = Instant::now();

    lab.hosts[only].terminate()?;
    std::thread::sleep(AGENT_AWAY);
    lab.start(only)?;
    lab.until_healthy(WITHIN)?;
    apply(lab, python, "v1", 2)?;
    until_followed(lab, 0, clients, "v1", 2, None)?;
    none_failed(clients, since, "an agent's restart")?;

    apply(lab, python, "v2", 2)?;
    let drained = until_followed(lab, 0, clients, "v2", 2, None)?[0];
    none_failed(clients, since, "an update")?;

    let name = lab.hosts[drained].name.clone();
    lab.ask(0, &["node", "drain", &name])?;
    let lost = until_followed(lab, 0, clients, "v2", 2, Some(drained))?[0];
    lab.ask(0, &["node", "undrain", &name])?;
    none_failed(clients, since, "a drain")?;

    // Only the requests that are under way may fail.
    lab.power_off(lost)?;
    let since = Instant::now();
    until_followed(lab, drained, clients, "v2", 2, Some(lost))?;
    none_failed(clients, since, "the loss of a host")
}

fn apply(lab: &Lab, python: &Path, version: &str, replicas: usize) -> Result<(), LabError> {
    let text = format!(
        "[workload.web]\nkind = \"replicas\"\nreplicas = {replicas}\nports = {{ http = 8080 }}\n\
         exec.command = [\"/usr/bin/env\", {python:?}, {SERVER:?}, \"{version}\"]\n\
         check = [{{ http = \"http://127.0.0.1:8080/\", interval = \"1s\" }}]\n"
    );
    lab.apply(0, "web.toml", &text)
}

/// Waits until `count` instances of this version serve, none of them on the host `without`, and each balancer has sent a
/// request to each of them. Returns their hosts.
fn until_followed(
    lab: &Lab,
    asked: usize,
    clients: &[Client],
    version: &str,
    count: usize,
    without: Option<usize>,
) -> Result<Vec<usize>, LabError> {
    let (began, agent) = (Instant::now(), lab.hosts[asked].http.parse().expect("it is an address"));
    wait_until(&format!("all balancers to use {count} instances of {version}"), WITHIN, || {
        std::thread::sleep(PAUSE);
        let list = load::get(agent, "/v1/discovery/prometheus")?;
        let groups: Vec<Value> = serde_json::from_str(&list).map_err(|error| format!("{error}: {list}"))?;
        let host = |group: &Value| lab.number(group["labels"]["node"].as_str()?).ok();
        let hosts: Vec<usize> =
            groups.iter().filter_map(host).filter(|host| Some(*host) != without).collect();
        if hosts.len() != count {
            return Err(list);
        }
        for client in clients {
            let requests = client.requests();
            let recent = requests.iter().filter(|(sent_at, _)| *sent_at > began);
            let answers: BTreeSet<&Result<String, String>> = recent.map(|(_, answer)| answer).collect();
            if !hosts.iter().all(|host| answers.contains(&Ok(format!("{version} {}", lab.hosts[*host].name))))
            {
                return Err(format!("{}: {answers:?}", client.balancer.file));
            }
        }
        Ok(hosts)
    })
}

fn none_failed(clients: &[Client], since: Instant, during: &str) -> Result<(), LabError> {
    let mut failed = Vec::new();
    for client in clients {
        let requests = client.requests();
        let recent = requests.iter().filter(|(sent_at, _)| *sent_at > since);
        failed.extend(recent.filter_map(|(sent_at, answer)| {
            let why = answer.as_ref().err()?;
            Some(format!("{} after {:.2?}: {why}", client.balancer.file, sent_at.duration_since(since)))
        }));
    }
    check(failed.is_empty(), || format!("requests failed during {during}: {failed:#?}"))
}

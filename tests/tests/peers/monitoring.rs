//! A real Prometheus, Nagios and Icinga watch a cluster with the files of `deploy/`, while a host is lost and returns.

use super::{check, export::add_exports, missing_for_namespaces};
use holdfast_tests::{
    lab::{
        Host, Lab, LabError, Plan,
        command::{move_thread, tool},
        load,
        network::HUB_ADDRESS,
        wait::wait_until,
    },
    peers::{
        icinga::{self, Icinga},
        installed,
        nagios::{self, Nagios},
        prometheus::{self, Prometheus},
        status_file::StatusFile,
    },
};
use libtest_mimic::Failed;
use serde_json::Value;
use std::{net::UdpSocket, time::Duration};

const WITHIN: Duration = Duration::from_secs(60);
/// The port of a syslog server.
const SYSLOG_PORT: u16 = 5_514;
const BOARD: &str = include_str!("../../../deploy/grafana/holdfast.json");
const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/prometheus");

pub fn promtool() -> Result<(), Failed> {
    tool(&["promtool", "check", "config", &format!("{RULES}/prometheus.yml")], None)?;
    tool(&["promtool", "test", "rules", &format!("{RULES}/holdfast-rules-test.yml")], None)?;
    Ok(())
}

pub fn missing() -> Option<String> {
    missing_for_namespaces()
        .or_else(prometheus::missing)
        .or_else(nagios::missing)
        .or_else(icinga::missing)
        .or_else(|| installed::missing(&[("promtool", "prometheus"), ("restic", "restic")]))
}

pub fn show_a_lost_host() -> Result<(), Failed> {
    let mut lab = Lab::new(Plan::in_namespaces(3))?;
    let exports = format!(
        "[export.logs]\ntype = \"syslog\"\nprotocol = \"udp\"\naddress = \"{HUB_ADDRESS}:{SYSLOG_PORT}\"\n"
    );
    for host in 0..lab.hosts.len() {
        add_exports(&lab, host, &exports)?;
    }
    lab.found()?;
    let hub = lab.net().hub();
    // All programs run in the network of the hosts, and so does the thread that starts them and asks them.
    let watched = std::thread::scope(|scope| {
        let run = || -> Result<(), Failed> {
            move_thread(&hub)?;
            watch(&mut lab)
        };
        scope.spawn(run).join()
    });
    watched.map_err(|_| Failed::from("the test panicked"))??;
    Ok(())
}

fn watch(lab: &mut Lab) -> Result<(), Failed> {
    // The kernel drops what isn't read.
    let _syslog = UdpSocket::bind((HUB_ADDRESS, SYSLOG_PORT))?;
    // So that each metric of the board has a series.
    lab.route_alerts(0)?;
    apply_workloads(lab)?;
    let all =
        |value: fn(&Host) -> &String| lab.hosts.iter().map(|host| value(host).clone()).collect::<Vec<_>>();
    let (names, addresses, agents) =
        (all(|host| &host.name), all(|host| &host.address), all(|host| &host.http));
    wait_for_targets(&agents)?;
    let theirs = Prometheus::scrape(&agents.iter().map(String::as_str).collect::<Vec<_>>())?;
    let mut options = vec!["--addr".to_owned(), addresses.join(",")];
    options.extend(lab.client_arguments().iter().map(ToString::to_string));
    let hosts: Vec<&str> = names.iter().map(String::as_str).collect();
    let nagios = Nagios::start(lab.binary(), &hosts, &options.join(" "))?;
    let icinga = Icinga::start(lab.binary(), &hosts, &options)?;
    let watched = [("Nagios", &nagios.status), ("Icinga", &icinga.status)];

    wait_until("the agents' metrics in Prometheus", WITHIN, || {
        expect(&theirs, "sum(up{cluster=\"lab\"})", "3")
    })?;
    wait_for_states(&watched, &names[0], &[0, 0, 0])?;
    tool(&["promtool", "check", "metrics"], Some(&load::get(agents[0].parse()?, "/metrics")?))?;

    // The workload with data would wait for its host.
    let (leader, status) = (lab.leader(0)?, lab.status(0)?);
    let with_data = status.running("files").and_then(|instance| instance.node.as_ref());
    let lost = (0..names.len()).find(|host| *host != leader && Some(&names[*host]) != with_data);
    let lost = lost.ok_or("no host is left to lose")?;
    let name = &names[lost];
    let alerts = format!("ALERTS{{alertname=\"HoldfastNodeDead\", alertstate=\"firing\", node=\"{name}\"}}");
    lab.power_off(lost)?;
    wait_until("the alert of Prometheus", WITHIN, || expect(&theirs, &alerts, "1"))?;
    wait_for_states(&watched, name, &[1, 1, 1])?;
    let target = format!("up{{agent=\"{name}\"}}");
    wait_until("the lost target", WITHIN, || expect(&theirs, &target, "0"))?;

    lab.power_on(lost)?;
    wait_until("the end of the alert", WITHIN, || match theirs.query(&alerts)?.as_slice() {
        [] => Ok(()),
        series => Err(format!("{series:?}")),
    })?;
    wait_until("the target to be back", WITHIN, || expect(&theirs, &target, "1"))?;
    wait_for_states(&watched, name, &[0, 0, 0])?;
    check_board(&theirs)
}

fn apply_workloads(lab: &Lab) -> Result<(), LabError> {
    let [data, backups] = ["data", "backups"].map(|name| lab.directory().join(name));
    for directory in [&data, &backups] {
        std::fs::create_dir_all(directory).map_err(LabError::io("make a directory"))?;
    }
    // An empty directory isn't backed up, as its file system may not be mounted.
    std::fs::write(data.join("order"), "1").map_err(LabError::io("write a file"))?;
    let text = format!(
        "[workload.checkout]\nkind = \"replicas\"\nreplicas = 3\nexec.command = [\"/bin/sleep\", \"3600\"]\n\
         [workload.files]\nexec.command = [\"/bin/sleep\", \"3600\"]\n\
         data = {{ path = {data:?}, backup = {{ every = \"10m\", to = {backups:?}, password = 'none' }} }}\n"
    );
    lab.apply(0, "monitored.toml", &text)
}

/// Waits until all agents are listed. A new cluster knows their HTTP addresses after a moment.
fn wait_for_targets(agents: &[String]) -> Result<(), Failed> {
    let asked = agents[0].parse()?;
    wait_until("the list of agents", WITHIN, || {
        let answer = load::get(asked, "/v1/targets")?;
        let list: Value = serde_json::from_str(&answer).map_err(|error| format!("{error}: {answer}"))?;
        let listed =
            |agent: &String| list.as_array().is_some_and(|l| l.iter().any(|t| t["targets"][0] == **agent));
        if agents.iter().all(listed) { Ok(()) } else { Err(answer) }
    })?;
    Ok(())
}

/// Checks that an expression returns one series with this value.
fn expect(theirs: &Prometheus, expression: &str, value: &str) -> Result<(), String> {
    let series = theirs.query(expression)?;
    if series.len() == 1 && series[0]["value"][1] == value { Ok(()) } else { Err(format!("{series:?}")) }
}

/// Waits until the host, the services "Cluster" and "Failures" have these states.
fn wait_for_states(watched: &[(&str, &StatusFile); 2], host: &str, states: &[u8; 3]) -> Result<(), LabError> {
    watched.iter().try_for_each(|(program, status)| wait_for(program, status, host, states))
}

fn wait_for(program: &str, status: &StatusFile, host: &str, states: &[u8; 3]) -> Result<(), LabError> {
    wait_until(&format!("the states {states:?} of {host} in {program}"), WITHIN, || {
        let found = [status.host(host), status.service("Cluster"), status.service("Failures")];
        let fits = found.iter().zip(states).all(|(found, state)| {
            found.as_ref().is_some_and(|found| {
                found.state == *state
                    && found.output.starts_with("HOLDFAST ")
                    && !found.performance.is_empty()
            })
        });
        if fits { Ok(()) } else { Err(format!("{found:?}")) }
    })
}

/// Checks that each query of the board returns data.
fn check_board(theirs: &Prometheus) -> Result<(), Failed> {
    let board: Value = serde_json::from_str(BOARD)?;
    let panels = board["panels"].as_array().into_iter().flatten();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().into_iter().flatten());
    let queries: Vec<String> =
        targets.filter_map(|target| Some(target["expr"].as_str()?.replace("$cluster", ".*"))).collect();
    check(queries.len() > 20, || format!("the board has only {} queries", queries.len()))?;
    for query in queries {
        wait_until(&format!("data for {query}"), WITHIN, || match theirs.query(&query)?.as_slice() {
            [] => Err("nothing".to_owned()),
            _ => Ok(()),
        })?;
    }
    Ok(())
}

//! The scenarios of the lab, one file for each kind of fault. Each scenario checks what must hold, and measures times.

mod access;
mod address;
mod agent;
mod campaign;
mod causes;
mod containers;
mod data;
mod databases;
mod deaf;
mod detect;
mod dhcp;
mod disk;
mod doctor;
mod drill;
mod fencing;
mod frozen;
mod half;
mod histories;
mod hung;
mod idle;
mod isolation;
mod jobs;
mod keeper;
mod leader;
mod leaderless;
mod leave;
mod ledger;
mod loss;
mod lost_host;
mod many;
mod orders;
mod pair;
mod partition;
mod power_cut;
mod providers;
mod recover;
mod removed;
mod replaced;
mod restart;
mod rungs;
mod service_address;
mod shop;
mod sick;
mod simulate;
mod starved;
mod stopped;
mod stores;
mod teller;
mod tls;
mod unproven;
mod update;
mod upgrade;
mod writes;

use super::{
    Lab, LabError, Plan,
    network::{Missing, installed, missing},
    options::ScenarioOptions,
    random,
    report::{self, Report, Run},
    stamp::Stamps,
};
use std::time::Duration;

/// The workloads of a node move when its agent has been gone or stalled for this long.
const AGENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for everything that the cluster does by itself, on a busy machine, too.
const SETTLES: Duration = Duration::from_secs(30);

pub struct Scenario {
    pub name: &'static str,
    pub about: &'static str,
    /// The number of runs in `cargo test`. 0 if it can't run there, or needs too long.
    pub short: usize,
    /// The default number of runs.
    pub usual: usize,
    pub namespaces: bool,
    /// Another program that must be installed.
    pub peer: Option<&'static str>,
    run: fn(&mut Report, usize) -> Result<(), LabError>,
}

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "lost-host",
        about: "a host loses power or is cut off, sometimes the leader's: singletons move, never two at once, one alert",
        short: 2,
        usual: 20,
        namespaces: true,
        peer: None,
        run: lost_host::run,
    },
    Scenario {
        name: "lost-leader",
        about: "the leader's process is killed, or its host goes silent: writes are soon accepted again",
        short: 2,
        usual: 10,
        namespaces: true,
        peer: None,
        run: leader::run,
    },
    Scenario {
        name: "new-leader",
        about: "the leader's process is killed: agents without a vote soon know the next leader",
        short: 4,
        usual: 20,
        namespaces: true,
        peer: None,
        run: leader::followers,
    },
    Scenario {
        name: "minority",
        about: "two of five hosts are cut off: they change nothing and report it locally, and their singletons move",
        short: 1,
        usual: 5,
        namespaces: true,
        peer: None,
        run: partition::minority,
    },
    Scenario {
        name: "isolation",
        about: "the switch restarts, or a host is cut off: no process ends, and nothing that was deleted meanwhile comes back",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: None,
        run: isolation::run,
    },
    Scenario {
        name: "pair",
        about: "one of two hosts loses power: the other one's processes run on and restart, also through `raft recover`",
        short: 1,
        usual: 2,
        namespaces: true,
        peer: None,
        run: pair::run,
    },
    Scenario {
        name: "stopped",
        about: "agent, keeper and guard of a cut-off host are stopped before, at and after the deadline: never two at once",
        short: 2,
        usual: 21,
        namespaces: true,
        peer: None,
        run: stopped::run,
    },
    Scenario {
        name: "voters-cut",
        about: "a node is cut off from the voters only: it loses its lease and its workloads, but isn't declared dead",
        short: 1,
        usual: 5,
        namespaces: true,
        peer: None,
        run: partition::voters_cut,
    },
    Scenario {
        name: "deaf",
        about: "a host loses or rejects incoming packets: its workloads move, or it is reported that it gets no commands",
        short: 2,
        usual: 8,
        namespaces: true,
        peer: None,
        run: deaf::run,
    },
    Scenario {
        name: "feed-cut",
        about: "a node without a vote is cut off from two of three voters: it still learns soon of a dead node",
        short: 2,
        usual: 6,
        namespaces: true,
        peer: None,
        run: partition::feed_cut,
    },
    Scenario {
        name: "replaced",
        about: "every host is replaced by a new machine: nothing runs twice, no write is lost, no first voter is left",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: None,
        run: replaced::run,
    },
    Scenario {
        name: "fencing",
        about: "a paused host's singleton waits until the host is off; a host without power is proven off at once",
        short: 2,
        usual: 6,
        namespaces: true,
        peer: None,
        run: fencing::run,
    },
    Scenario {
        name: "campaign",
        about: "random faults for a long time: nothing runs twice, no write is lost, and the cluster always recovers",
        short: 0,
        usual: 1,
        namespaces: true,
        peer: Some("fsfreeze"),
        run: campaign::run,
    },
    Scenario {
        name: "agent-restart",
        about: "an agent is killed and started within the lease: its workload keeps pid and generation, no failure",
        short: 2,
        usual: 10,
        namespaces: true,
        peer: None,
        run: agent::restart,
    },
    Scenario {
        name: "address",
        about: "an agent is restarted with another address: the same node, with its vote, its lease and its workloads",
        short: 1,
        usual: 6,
        namespaces: false,
        peer: None,
        run: address::run,
    },
    Scenario {
        name: "dhcp",
        about: "hosts get other addresses, one or all, running or over a power cut: one cluster, and no process ends",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: None,
        run: dhcp::run,
    },
    Scenario {
        name: "service-address",
        about: "addresses follow replicas and a singleton through kills, a drain, a freeze, a cut, and the loss of two hosts",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: Some("python3"),
        run: service_address::run,
    },
    Scenario {
        name: "agent-gone",
        about: "an agent is killed for good: its workload moves, never two at once",
        short: 1,
        usual: 5,
        namespaces: true,
        peer: None,
        run: agent::gone,
    },
    Scenario {
        name: "update",
        about: "nginx is updated under load, also with a mistake, which is taken back: no request fails",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: Some("nginx"),
        run: update::run,
    },
    Scenario {
        name: "containers",
        about: "a container is adopted, moves, and is dead at the lease's end, with the engine or the guard stopped",
        short: 1,
        usual: 5,
        namespaces: true,
        peer: Some("dockerd"),
        run: containers::run,
    },
    Scenario {
        name: "database",
        about: "a database loses its primary, its standby or the network, or is switched: how long writes pause",
        short: 1,
        usual: 10,
        namespaces: true,
        peer: Some("pg_basebackup"),
        run: databases::times::run,
    },
    Scenario {
        name: "database-faults",
        about: "mixed faults under a client that numbers its rows: none is missing, and no two primaries accept a write",
        short: 3,
        usual: 50,
        namespaces: true,
        peer: Some("pg_basebackup"),
        run: databases::faults::run,
    },
    Scenario {
        name: "database-lessons",
        about: "a commit is cancelled, a server is stuck, a standby stops following, a stop hangs, a slot fills",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: Some("pg_basebackup"),
        run: databases::lessons::run,
    },
    Scenario {
        name: "database-care",
        about: "a database is taken over, gets new settings, is rebuilt, drained, promoted with a loss, restored, and given back",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: Some("pg_basebackup"),
        run: databases::care::run,
    },
    Scenario {
        name: "database-image",
        about: "a database from a container image is backed up, and loses its primary",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: Some("dockerd"),
        run: databases::image::run,
    },
    Scenario {
        name: "versus-patroni",
        about: "Patroni and Holdfast after the same faults, under the same client",
        short: 0,
        usual: 3,
        namespaces: true,
        peer: Some("patroni"),
        run: databases::versus::run,
    },
    Scenario {
        name: "shop",
        about: "the example shop loses the host of its database, and no order",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: Some("pg_basebackup"),
        run: shop::run,
    },
    Scenario {
        name: "ledger",
        about: "all hosts lose their data: a new cluster gets the saved ledger, runs its workloads, and pages nobody",
        short: 2,
        usual: 4,
        namespaces: true,
        peer: Some("restic"),
        run: ledger::run,
    },
    Scenario {
        name: "orders",
        about: "apply, stop, start, restart, migrate, roll back and drain in any quick order: no failure, no alert",
        short: 3,
        usual: 20,
        namespaces: true,
        peer: None,
        run: orders::run,
    },
    Scenario {
        name: "jobs",
        about: "jobs aren't repeated by a drain or a new agent, and exit code 0 of a worker is no failure",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: None,
        run: jobs::run,
    },
    Scenario {
        name: "data",
        about: "no write is lost by a cut cable or a drain, and what a lost host took along is named and comes back",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: Some("restic"),
        run: data::run,
    },
    Scenario {
        name: "stores",
        about: "the agent's credentials reach restic; another cluster's store, and an emptied one, need a person's decision",
        short: 1,
        usual: 1,
        namespaces: false,
        peer: Some("restic"),
        run: stores::run,
    },
    Scenario {
        name: "rungs",
        about: "a failing check, a missing dependency, corrupt data, a lost host: repaired in the order of the file",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: Some("restic"),
        run: rungs::run,
    },
    Scenario {
        name: "keeper-killed",
        about: "a keeper is killed: another one is started well within the lease, nothing else happens",
        short: 2,
        usual: 10,
        namespaces: true,
        peer: None,
        run: keeper::killed,
    },
    Scenario {
        name: "keeper-gone",
        about: "agent and keeper of a host are killed: its singletons stop by the deadline and move, never two at once",
        short: 1,
        usual: 5,
        namespaces: true,
        peer: None,
        run: keeper::both,
    },
    Scenario {
        name: "unproven",
        about: "a process of an ended instance is left: only its slot waits, its node keeps its lease and all else",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: Some("nsenter"),
        run: unproven::run,
    },
    Scenario {
        name: "power-cut",
        about: "all hosts lose power, two of three voters come back last: all are members again, with a lease",
        short: 1,
        usual: 5,
        namespaces: true,
        peer: None,
        run: power_cut::run,
    },
    Scenario {
        name: "recover",
        about: "two of three voters are lost for good: `raft recover` brings the work back, never twice; they can rejoin",
        short: 2,
        usual: 6,
        namespaces: true,
        peer: None,
        run: recover::run,
    },
    Scenario {
        name: "full-restart",
        about: "all agents end at once, by SIGTERM and SIGKILL in turn, and start again: workloads keep their pids",
        short: 2,
        usual: 10,
        namespaces: true,
        peer: None,
        run: restart::run,
    },
    Scenario {
        name: "leave",
        about: "a node without a vote leaves for good: its workloads move first, no failure, no alert",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: None,
        run: leave::run,
    },
    Scenario {
        name: "detect",
        about: "a host goes silent, with 3 and 10 agents: time until it is suspected, declared dead, known to all",
        short: 2,
        usual: 20,
        namespaces: true,
        peer: None,
        run: detect::run,
    },
    Scenario {
        name: "versus-serf",
        about: "the same with real serf in the same namespaces: how many times faster Holdfast is",
        short: 1,
        usual: 10,
        namespaces: true,
        peer: Some("serf"),
        run: detect::versus_serf,
    },
    Scenario {
        name: "loss",
        about: "ten agents, 20 % and 30 % of all packets lost: no node is declared dead, and at 20 % no workload stops",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: None,
        run: loss::run,
    },
    Scenario {
        name: "starved",
        about: "an agent gets a tenth of a core: it isn't declared dead, and suspects no other node",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: None,
        run: starved::run,
    },
    Scenario {
        name: "frozen",
        about: "an agent is stopped or killed: one alert; workloads move only after agent_timeout, or if the host is silent",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: None,
        run: frozen::run,
    },
    Scenario {
        name: "sick",
        about: "the disk under an agent hangs or fills: the node reports it; workloads leave a full disk if configured",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: None,
        run: sick::run,
    },
    Scenario {
        name: "disk-stops",
        about: "the file system under an agent is frozen, or hangs: its singleton keeps running, never two at once",
        short: 1,
        usual: 20,
        namespaces: true,
        peer: Some("fsfreeze"),
        run: disk::run,
    },
    Scenario {
        name: "removed",
        about: "a node that an operator removed doesn't come back by gossip",
        short: 1,
        usual: 3,
        namespaces: true,
        peer: None,
        run: removed::run,
    },
    Scenario {
        name: "half",
        about: "a node reaches only half of the others: no traffic storm, at most two new views",
        short: 1,
        usual: 4,
        namespaces: true,
        peer: None,
        run: half::run,
    },
    Scenario {
        name: "many",
        about: "two hundred agents on this machine: one view soon, a lost node detected, stable for ten minutes",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: None,
        run: many::run,
    },
    Scenario {
        name: "idle",
        about: "the cost of an idle agent: memory, processor time, network traffic",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: None,
        run: idle::idle,
    },
    Scenario {
        name: "writes",
        about: "three agents are killed at once during writes: every acknowledged write survives",
        short: 2,
        usual: 20,
        namespaces: false,
        peer: None,
        run: writes::run,
    },
    Scenario {
        name: "histories",
        about: "clients read and write while agents, leaders and clocks fail: all answers fit one order of the requests",
        short: 2,
        usual: 20,
        namespaces: true,
        peer: Some("faketime"),
        run: histories::run,
    },
    Scenario {
        name: "leaderless",
        about: "two of three agents are killed or frozen: the third reports what is missing; healthy once they are back",
        short: 2,
        usual: 10,
        namespaces: false,
        peer: None,
        run: leaderless::run,
    },
    Scenario {
        name: "teller-killed",
        about: "the leader's agent is killed during a notification: every receiver gets it, under one id",
        short: 2,
        usual: 100,
        namespaces: false,
        peer: None,
        run: teller::run,
    },
    Scenario {
        name: "providers",
        about: "an alert to providers that hang, are busy, fail or have bad certificates: all get it, healthy ones in time",
        short: 1,
        usual: 10,
        namespaces: false,
        peer: None,
        run: providers::run,
    },
    Scenario {
        name: "hung-service",
        about: "a service is stopped while its port stays open: its health check finds it, and it is started again",
        short: 2,
        usual: 10,
        namespaces: false,
        peer: None,
        run: hung::run,
    },
    Scenario {
        name: "causes",
        about: "17 kinds of faults of hosts and workloads: which cause is named first, how surely, and how soon",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: None,
        run: causes::run,
    },
    Scenario {
        name: "doctor",
        about: "all nodes pass their probes; the last of three agents reports what it can't reach",
        short: 1,
        usual: 5,
        namespaces: false,
        peer: None,
        run: doctor::run,
    },
    Scenario {
        name: "simulate",
        about: "the loss of a host is predicted, then it loses power: its workloads go where the simulation said",
        short: 1,
        usual: 5,
        namespaces: true,
        peer: None,
        run: simulate::run,
    },
    Scenario {
        name: "drill",
        about: "a host is made silent for a while: its work moves, never two at once; it returns whatever is killed",
        short: 1,
        usual: 5,
        namespaces: false,
        peer: None,
        run: drill::run,
    },
    Scenario {
        name: "upgrade",
        about: "--from COMMIT: a cluster of that build is upgraded host by host: no process ends, no write is lost",
        short: 0,
        usual: 1,
        namespaces: true,
        peer: None,
        run: upgrade::run,
    },
    Scenario {
        name: "access",
        about: "an authority of the cluster's own: hosts join with a token, roles are checked, certificates are renewed",
        short: 1,
        usual: 1,
        namespaces: true,
        peer: Some("openssl"),
        run: access::run,
    },
    Scenario {
        name: "tls",
        about: "agents and clients with a certificate of another authority, or without one, are rejected",
        short: 1,
        usual: 1,
        namespaces: false,
        peer: None,
        run: tls::run,
    },
];

impl Scenario {
    /// Why the scenario can't run on this machine, if it can't.
    #[must_use]
    pub fn missing(&self) -> Option<Missing> {
        let peer = || self.peer.filter(|p| !installed(p)).map(Missing::Peer);
        self.namespaces.then(missing).flatten().or_else(peer)
    }

    /// Runs the scenario `count` times. After an error, the report still contains what was measured before.
    #[must_use]
    pub fn run(&self, count: usize, ask: ScenarioOptions) -> Report {
        let mut report = Report::new(self.name, ask);
        random::start(report.ask.seed());
        if let Err(error) = (self.run)(&mut report, count) {
            report.add_error(&error);
        }
        report
    }
}

/// Five hosts, all founders: the usual cluster.
const FIVE: Plan = Plan { hosts: 5, expect: 5, namespaces: true };
/// Five hosts, three of them voters.
const THREE_OF_FIVE: Plan = Plan { hosts: 5, expect: 3, namespaces: true };

/// Three founders on loopback, without namespaces.
const THREE_HERE: Plan = Plan { hosts: 3, expect: 3, namespaces: false };

/// This number of hosts, all founders.
const fn of(hosts: usize) -> Plan {
    Plan { hosts, expect: hosts, namespaces: true }
}

/// This number of hosts, of which `expect` found the cluster.
const fn of_founders(hosts: usize, expect: usize) -> Plan {
    Plan { hosts, expect, namespaces: true }
}

/// Founds a cluster and runs `body` in it. If that fails, the lab's files are kept.
fn in_lab(plan: Plan, body: impl FnOnce(&mut Lab) -> Result<(), LabError>) -> Result<(), LabError> {
    in_empty_lab(plan, |lab| lab.found().and_then(|()| body(lab)))
}

/// Like `in_lab`, but no agent is started.
fn in_empty_lab(plan: Plan, body: impl FnOnce(&mut Lab) -> Result<(), LabError>) -> Result<(), LabError> {
    let mut lab = Lab::new(plan)?;
    let failed_runs = report::failed_runs();
    let mut done = body(&mut lab);
    // After an error, too: it may have come before the scenario's own check.
    if let Some(overlap) = find_overlap(&lab) {
        let error = done.err().map_or_else(String::new, |error| format!("; {error}"));
        done = Err(LabError::Failed(overlap + &error));
    }
    if done.is_err() || report::failed_runs() > failed_runs {
        lab.keep_files();
    }
    done
}

/// Two instances of a singleton that ran at the same time, by all stamps in the lab's directory.
fn find_overlap(lab: &Lab) -> Option<String> {
    let files = std::fs::read_dir(lab.directory()).ok()?.flatten().map(|entry| entry.path());
    files.filter(|path| path.extension().is_some_and(|end| end == "stamps")).find_map(|path| {
        let (one, other, both) = Stamps::read(&path).ok()?.overlap()?;
        Some(format!("{path:?}: generations {one} and {other} both ran for {both:?}"))
    })
}

fn names(stem: &str, count: usize) -> Vec<String> {
    (1..=count).map(|n| format!("{stem}-{n}")).collect()
}

/// Applies `count` singletons that write stamps, and waits until all run.
fn start_stampers(lab: &Lab, count: usize) -> Result<Vec<String>, LabError> {
    let workloads = names("counter", count);
    lab.apply_stampers(0, &workloads)?;
    lab.until(0, "all singletons to run", SETTLES, |s| workloads.iter().all(|w| s.running(w).is_some()))?;
    for workload in &workloads {
        super::wait::wait_until("the first stamp", SETTLES, || {
            Stamps::read(&lab.stamps(workload)).map_err(|e| e.to_string())
        })?;
    }
    Ok(workloads)
}

/// Applies a singleton that writes stamps for each kind of lease, and waits until all run. Their names are `short`,
/// `long` and `none`.
fn start_stampers_of_each_lease(lab: &Lab) -> Result<Vec<String>, LabError> {
    let stamper = std::env::current_exe().map_err(LabError::io("find this program"))?;
    let kinds = [("short", "0s"), ("long", "1m"), ("none", "confirmed")];
    let workload = |(name, after): (&str, &str)| {
        let file = lab.stamps(name);
        format!(
            "[workload.{name}]\nexec.command = [{stamper:?}, \"stamp\", {file:?}]\nrecovery.move_after = \"{after}\"\n"
        )
    };
    lab.apply(0, "leases.toml", &kinds.map(workload).concat())?;
    lab.until(0, "all singletons to run", SETTLES, |s| {
        kinds.iter().all(|(name, _)| s.running(name).is_some())
    })?;
    Ok(kinds.map(|(name, _)| name.to_owned()).to_vec())
}

/// The longest time without stamps at the newest move of each workload.
fn gap(lab: &Lab, work: &[&String]) -> Result<Option<Duration>, LabError> {
    let mut longest = None;
    for workload in work {
        longest = longest.max(Stamps::read(&lab.stamps(workload))?.last_gap());
    }
    Ok(longest)
}

/// Checks promise 1, at most one running instance, by the workloads' stamps.
fn check_at_most_once(lab: &Lab, run: &mut Run, workloads: &[String]) -> Result<(), LabError> {
    for workload in workloads {
        if let Some((one, other, both)) = Stamps::read(&lab.stamps(workload))?.overlap() {
            run.problems.push(format!("{workload}: generations {one} and {other} both ran for {both:?}"));
        }
    }
    Ok(())
}

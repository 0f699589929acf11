//! The lab runs the real binary as agents on several simulated hosts of one machine, with real processes as workloads,
//! and injects faults.
//!
//! Hosts are network namespaces or, without root, ports on loopback. The state of the agents is read through their
//! API, and changed with the `holdfast` command line. When workloads really ran is read from their stamps.

pub mod attempts;
pub mod background;
pub mod build;
pub mod certificates;
mod client;
pub mod command;
pub mod cost;
pub mod database;
pub mod engine;
pub mod error;
pub mod event_watchers;
pub mod histories;
mod host;
pub mod host_files;
mod idle_clients;
pub mod load;
pub mod metrics;
pub mod network;
pub mod options;
pub mod process;
pub mod provider;
pub mod random;
pub mod receiver;
pub mod report;
pub mod scenario;
pub mod serf;
pub mod stamp;
pub mod starvation;
pub mod state;
pub mod throttle;
pub mod turns;
pub mod wait;
pub mod writer;

pub use error::LabError;
pub use host::{Host, Plan, free_ports};

use certificates::{Authority, Files};
use client::Connections;
use cost::Meter;
use network::{HUB_ADDRESS, Network, RECEIVER_PORT};
use receiver::Receiver;
use state::Status;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};
use wait::wait_until;

/// The time limit for founding a cluster, on a busy machine, too.
pub const FOUNDED_WITHIN: Duration = Duration::from_secs(30);

pub struct Lab {
    pub hosts: Vec<Host>,
    pub network: Option<Network>,
    pub receiver: Receiver,
    pub authority: Authority,
    client_files: Files,
    connections: Connections,
    binary: PathBuf,
    directory: tempfile::TempDir,
    keep: bool,
    /// The hosts have disks, and their agents have yet to show that they can restart: see `scenario/ending.rs`.
    is_restart_due: bool,
    plan: Plan,
}

impl Lab {
    /// Creates the hosts and the network. It starts no agent.
    pub fn new(plan: Plan) -> Result<Self, LabError> {
        let directory = tempfile::Builder::new()
            .prefix("holdfast-lab-")
            .tempdir_in(plan.parent_directory())
            .map_err(LabError::io("make a directory"))?;
        let network = plan.namespaces.then(|| Network::new(plan.hosts)).transpose()?;
        let receiver = match &network {
            Some(n) => Receiver::start(socket(HUB_ADDRESS, RECEIVER_PORT), Some(n.hub()))?,
            None => Receiver::start(socket("127.0.0.1", 0), None)?,
        };
        let authority = Authority::new(&directory.path().join("authority"))?;
        let client_files = authority.issue(&["client"])?;
        let hosts = host::make(plan, directory.path(), &authority, network.as_ref())?;
        let connections = Connections::new(network.as_ref().map(Network::hub))?;
        let binary = binary()?;
        Ok(Self {
            hosts,
            network,
            receiver,
            authority,
            client_files,
            connections,
            binary,
            directory,
            keep: false,
            is_restart_due: false,
            plan,
        })
    }

    /// Starts all agents, and waits until they know each other and have a leader.
    pub fn found(&mut self) -> Result<(), LabError> {
        for host in 0..self.hosts.len() {
            self.start(host)?;
        }
        self.until_healthy(FOUNDED_WITHIN)?;
        let Plan { hosts, expect, .. } = self.plan;
        if expect < hosts && expect < 5 {
            // Otherwise the other hosts would soon vote, too.
            let founders = (expect - 1) / 2 * 2 + 1;
            self.ask(0, &["raft", "voters", &founders.to_string()])?;
            // After a slow start they may have votes already.
            self.until(0, "only the founders to vote", FOUNDED_WITHIN, |status| {
                status.consistent && status.nodes.iter().filter(|node| node.voter).count() == founders
            })?;
        }
        Ok(())
    }

    /// The directory of all files of the lab.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The tested `holdfast` program.
    #[must_use]
    pub fn binary(&self) -> &Path {
        &self.binary
    }

    /// Runs further agents and commands from another build. Returns the former one.
    pub fn replace_binary(&mut self, binary: PathBuf) -> PathBuf {
        std::mem::replace(&mut self.binary, binary)
    }

    /// Keeps logs and data after the lab has ended.
    pub fn keep_files(&mut self) {
        self.keep = true;
    }

    /// Gives each host a disk of its own at `disk()`. Must be called before the agents start.
    pub fn give_disks(&mut self) -> Result<(), LabError> {
        self.is_restart_due = true;
        let mount = self.disk();
        std::fs::create_dir_all(&mount).map_err(LabError::io("make a mount point"))?;
        for host in &mut self.hosts {
            host.add_disk(mount.clone())?;
        }
        Ok(())
    }

    /// Where the hosts see their own disks.
    #[must_use]
    pub fn disk(&self) -> PathBuf {
        self.directory().join("disk")
    }

    /// The content of one host's disk, as this program sees it.
    #[must_use]
    pub fn disk_of(&self, host: usize) -> PathBuf {
        self.hosts[host].disk()
    }

    pub fn start(&mut self, host: usize) -> Result<(), LabError> {
        self.start_build(host, &self.binary.clone())
    }

    /// Starts the host's agent from another build.
    pub fn start_build(&mut self, host: usize, binary: &Path) -> Result<(), LabError> {
        let namespace = self.network.as_ref().map(|n| n.namespace(host));
        self.hosts[host].start(binary, namespace.as_deref())
    }

    /// Changes the certificates of this host. Its next agent uses them.
    pub fn reconfigure_tls(&self, host: usize, files: &Files) -> Result<(), LabError> {
        let seeds: Vec<String> = self.hosts.iter().map(|h| h.address.clone()).collect();
        self.hosts[host].configure(Some(files), &seeds, Some(self.plan.expect))
    }

    /// Sends further requests with another certificate.
    pub fn use_certificate(&mut self, files: Files) {
        self.client_files = files;
        self.connections.close_all();
    }

    /// The process id of this host's agent.
    pub fn agent_pid(&self, host: usize) -> Result<i32, LabError> {
        let host = &self.hosts[host];
        let pid = host.pid().ok_or_else(|| LabError::Failed(format!("{} runs no agent", host.name)))?;
        Ok(pid.cast_signed())
    }

    /// Ends the keepers, guards and workloads that ended agents have left.
    pub fn end_helpers(&self) {
        for host in 0..self.hosts.len() {
            if let Some(namespace) = self.network.as_ref().map(|n| n.namespace(host)) {
                process::kill_all(|| process::in_namespace(&namespace));
            }
        }
    }

    /// What each host's agent and keeper have cost so far.
    pub fn meters(&self) -> Result<Vec<Meter>, LabError> {
        self.connections.close_all();
        let network = self.network.as_ref().expect("the scenario uses namespaces");
        let traffic = network.traffic()?;
        let meter = |at: usize| {
            let mut pids = cost::keepers(&network.namespace(at));
            pids.push(self.agent_pid(at)?.cast_unsigned());
            Meter::read(&pids, traffic[at])
        };
        (0..self.hosts.len()).map(meter).collect()
    }

    /// The network, for injecting faults. A lab on loopback has none.
    pub fn net(&mut self) -> &mut Network {
        self.network.as_mut().expect("the scenario uses namespaces")
    }

    /// Simulates a power loss. The link goes down first, so that no connection is closed, then all processes are killed
    /// at once.
    pub fn power_off(&mut self, host: usize) -> Result<(), LabError> {
        let network = self.network.as_ref().expect("only hosts in namespaces have power");
        network.plug(host, false)?;
        let namespace = network.namespace(host);
        process::kill_all(|| process::in_namespace(&namespace));
        self.hosts[host].collect();
        Ok(())
    }

    /// Restores the power, and starts the agent with the data on the disk. The boot id stays the same, because
    /// namespaces share the machine's.
    pub fn power_on(&mut self, host: usize) -> Result<(), LabError> {
        self.network.as_ref().expect("only hosts in namespaces have power").plug(host, true)?;
        self.start(host)
    }

    /// Waits until every agent reports that all members are alive, that there is a leader, and that the cluster is
    /// healthy.
    pub fn until_healthy(&self, within: Duration) -> Result<Status, LabError> {
        let count = self.hosts.len();
        let mut found = None;
        for host in 0..count {
            let what = format!("{} to call the cluster of {count} healthy", self.hosts[host].name);
            found = Some(self.until(host, &what, within, |s| {
                s.leader.is_some() && s.consistent && s.in_state("alive") == count && s.health == "healthy"
            })?);
        }
        found.ok_or_else(|| LabError::Failed("a lab without hosts".into()))
    }

    /// Waits until the host is alive again. A host that was lost three times in ten minutes is quarantined; then lifts
    /// the quarantine, as an operator would.
    pub fn wait_until_back(&self, asked: usize, name: &str, within: Duration) -> Result<(), LabError> {
        let is_back = |s: &Status| s.node(name).is_some_and(|n| n.state == "alive");
        let status = self.until(asked, &format!("{name} to be back"), within, is_back)?;
        if status.node(name).is_some_and(|n| n.scheduling == "quarantined") {
            self.ask(asked, &["node", "undrain", name])?;
        }
        Ok(())
    }

    /// Waits until the status that this host reports fulfils `condition`.
    pub fn until(
        &self,
        host: usize,
        what: &str,
        within: Duration,
        condition: impl Fn(&Status) -> bool,
    ) -> Result<Status, LabError> {
        wait_until(what, within, || {
            let status = self.status(host)?;
            if condition(&status) { Ok(status) } else { Err(status.brief()) }
        })
    }

    /// The number of the host with this name.
    pub fn number(&self, name: &str) -> Result<usize, LabError> {
        let found = self.hosts.iter().position(|h| h.name == name);
        found.ok_or_else(|| LabError::Failed(format!("no host is called {name}")))
    }

    /// The leader, as this host sees it.
    pub fn leader(&self, seen_by: usize) -> Result<usize, LabError> {
        // A host that has just joined may know the leader only by its id.
        wait_until("a leader", FOUNDED_WITHIN, || {
            let status = self.status(seen_by)?;
            let leader = status.leader.as_deref().filter(|_| status.consistent);
            leader.and_then(|name| self.number(name).ok()).ok_or_else(|| status.brief())
        })
    }

    /// The file of a workload's stamps.
    #[must_use]
    pub fn stamps(&self, workload: &str) -> PathBuf {
        self.directory().join(format!("{workload}.stamps"))
    }

    /// Applies singletons that write stamps.
    pub fn apply_stampers(&self, host: usize, names: &[String]) -> Result<(), LabError> {
        let stamper = std::env::current_exe().map_err(LabError::io("find this program"))?;
        let text: String = names
            .iter()
            .map(|name| {
                let file = self.stamps(name);
                format!("[workload.{name}]\nkind = \"singleton\"\nexec.command = [{stamper:?}, \"stamp\", {file:?}]\n")
            })
            .collect();
        self.apply(host, "stampers.toml", &text)
    }

    pub fn apply(&self, host: usize, file: &str, text: &str) -> Result<(), LabError> {
        let path = self.write(file, text)?;
        self.ask(host, &["workload", "apply", &path.to_string_lossy()]).map(drop)
    }

    /// The lab's certificates are those of another authority, so secrets need this first. Without TLS there are no roles.
    pub fn enforce_roles(&self, host: usize) -> Result<(), LabError> {
        if !self.plan.tls {
            return Ok(());
        }
        self.ask(host, &["access", "grant", "client", "admin"])?;
        self.ask(host, &["access", "enforce"]).map(drop)
    }

    /// Sends all alerts to the lab's receiver.
    pub fn route_alerts(&self, host: usize) -> Result<(), LabError> {
        let text = format!(
            "[channel.oncall]\ntype = \"webhook\"\nurl = \"http://{}/hook\"\nsecret = \"{}\"\n[[route]]\nchannels = \
             [\"oncall\"]\n",
            self.receiver.address,
            receiver::SECRET
        );
        self.apply_alerts(host, &text)
    }

    /// Replaces all channels and routes. `NodeTrouble` notifies nobody: the agents measure this machine,
    /// which may really be in trouble.
    pub fn apply_alerts(&self, host: usize, text: &str) -> Result<(), LabError> {
        const FIRST: &str = "[[route]]\nmatch = \"alert == 'NodeTrouble'\"\nchannels = []\n[[route]]";
        let path = self.write("alerts.toml", &text.replacen("[[route]]", FIRST, 1))?;
        self.ask(host, &["alert", "apply", &path.to_string_lossy()]).map(drop)
    }

    pub fn write(&self, file: &str, text: &str) -> Result<PathBuf, LabError> {
        let path = self.directory().join(file);
        std::fs::write(&path, text).map_err(LabError::io(format!("write {path:?}")))?;
        Ok(path)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() || self.keep {
            self.directory.disable_cleanup(true);
            eprintln!("lab: logs and data are in {}", self.directory.path().display());
        }
        for host in &mut self.hosts {
            host.kill();
        }
        let directory = self.directory.path().to_owned();
        // Guards and workloads outlive their agents by design.
        process::kill_all(|| process::naming(&directory));
    }
}

fn socket(address: &str, port: u16) -> SocketAddr {
    SocketAddr::new(address.parse().expect("the lab's addresses are valid"), port)
}

/// The binary under test: `HOLDFAST_BIN`, or the one that was built beside this program.
pub fn binary() -> Result<PathBuf, LabError> {
    if let Some(path) = std::env::var_os("HOLDFAST_BIN") {
        return Ok(path.into());
    }
    let own = std::env::current_exe().map_err(LabError::io("find this program"))?;
    // The agent is in `target/PROFILE`, and a test program in `build/PACKAGE/HASH/out` below that.
    let beside = own.ancestors().skip(1).take(5).map(|d| d.join("holdfast")).find(|p| p.is_file());
    beside.ok_or_else(|| {
        LabError::Failed(format!(
            "no holdfast beside {}: run `cargo build -p holdfast`, or set HOLDFAST_BIN",
            own.display()
        ))
    })
}

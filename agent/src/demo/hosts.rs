//! The demo's hosts. Each is an agent in a process and a directory of its own, and can lose its power.
//!
//! Dropping `Hosts` ends all processes and removes all files.

use super::{error::DemoError, held_ports::HeldPorts, processes};
use cluster_core::timing::LOCAL;
use holdfast_common::ports::free_ports;
use rustix::process::{Signal, set_parent_process_death_signal, setsid};
use std::{
    collections::BTreeSet,
    fs,
    io::Write as _,
    net::{Ipv4Addr, SocketAddr},
    os::unix::{
        fs::{DirBuilderExt as _, OpenOptionsExt as _},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The number of ports for services: one for the singleton and one for each replica.
const SERVICE_PORTS: u16 = 1 + super::REPLICAS;
/// How many characters of an agent's log are shown when it ended unexpectedly.
const LOG_SHOWN: usize = 400;
/// How many of each agent's newest warnings are shown when the demo fails.
const WARNINGS_SHOWN: usize = 5;

pub struct Host {
    pub name: String,
    pub grpc: SocketAddr,
    pub http: SocketAddr,
    dir: PathBuf,
    agent: Option<i32>,
    /// The agent's ports, while the host has no power.
    silence: Option<HeldPorts>,
}

pub struct Hosts {
    pub root: PathBuf,
    pub exe: PathBuf,
    pub all: Vec<Host>,
    pub counter_port: u16,
    pub web_port: u16,
    /// Child processes that existed before the demo started any.
    earlier_children: BTreeSet<i32>,
}

impl Hosts {
    /// Chooses ports and writes directories and configurations. It starts nothing.
    pub fn lay_out(nodes: u16) -> Result<Self, DemoError> {
        let exe = std::env::current_exe()
            .map_err(|cause| DemoError::Machine { what: "find this program's own file", cause })?;
        let earlier_children = processes::descendants(processes::own(), &BTreeSet::new());
        let ports = 2 * nodes + SERVICE_PORTS;
        let base = free_ports(ports).ok_or(DemoError::NoPorts(ports))?.start;
        let root = std::env::temp_dir().join(format!("holdfast-demo-{:016x}", rand::random::<u64>()));
        let make = |path: &Path| {
            let made = fs::DirBuilder::new().mode(0o700).create(path);
            made.map_err(|cause| DemoError::Files { what: "make", path: path.to_owned(), cause })
        };
        make(&root)?;
        let address = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let all = (0..nodes).map(|i| {
            let name = format!("n{}", i + 1);
            let dir = root.join(&name);
            Host {
                name,
                grpc: address(base + i),
                http: address(base + nodes + i),
                dir,
                agent: None,
                silence: None,
            }
        });
        let (counter_port, web_port) = (base + 2 * nodes, base + 2 * nodes + 1);
        let hosts = Self { exe, all: all.collect(), counter_port, web_port, earlier_children, root };
        make(&hosts.stamps())?;
        for host in &hosts.all {
            make(&host.dir)?;
            hosts.write(&host.config(), &hosts.configuration(host))?;
        }
        Ok(hosts)
    }

    /// The directory in which each run of the singleton writes its stamp.
    #[must_use]
    pub fn stamps(&self) -> PathBuf {
        self.root.join("stamps")
    }

    pub fn write(&self, path: &Path, text: &str) -> Result<(), DemoError> {
        let open = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let written = open.and_then(|mut file| file.write_all(text.as_bytes()));
        written.map_err(|cause| DemoError::Files { what: "write", path: path.to_owned(), cause })
    }

    fn configuration(&self, host: &Host) -> String {
        let seeds: Vec<String> = self.all.iter().map(|other| other.grpc.to_string()).collect();
        // A JSON string is a TOML string, too.
        let seeds = serde_json::json!(seeds);
        let data_dir = quoted(&host.dir.join("data"));
        format!(
            "name = \"{}\"\ncluster = \"demo\"\ndata_dir = {data_dir}\nprofile = \"{}\"\n\n[listen]\ngrpc = \"{}\"\nhttp = \"{}\"\n\n\
             [join]\nseeds = {seeds}\nexpect = {}\n",
            host.name,
            LOCAL.name,
            host.grpc,
            host.http,
            self.all.len()
        )
    }

    /// Starts the host's agent.
    pub fn power_on(&mut self, index: usize) -> Result<(), DemoError> {
        let host = &mut self.all[index];
        host.silence = None;
        let path = host.log();
        let log = fs::OpenOptions::new().create(true).append(true).open(&path);
        let log = log.map_err(|cause| DemoError::Files { what: "open", path, cause })?;
        let mut command = Command::new(&self.exe);
        command.arg("agent").arg("--config").arg(host.config());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).current_dir(&self.root);
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"HOLDFAST_") {
                command.env_remove(name);
            }
        }
        let detach = || {
            // Each agent has its own session, for two reasons. Only the demo gets the signal of Ctrl-C. And a kernel with
            // autogroup scheduling shares CPU time equally among sessions, so on a busy machine the hosts don't have to
            // divide one share among them.
            setsid()?;
            // If the demo is killed, its agents are killed with it, and their workloads stop when the leases expire.
            Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
        };
        // SAFETY: between fork and exec there are only system calls.
        unsafe {
            command.pre_exec(detach);
        }
        let child = command.spawn().map_err(|cause| DemoError::Machine { what: "start an agent", cause })?;
        host.agent = Some(i32::try_from(child.id()).expect("Linux's process ids fit"));
        Ok(())
    }

    /// Kills everything on the host: its agent, its guards, and their workloads. The other hosts get no sign of it.
    pub fn power_off(&mut self, index: usize) -> Result<(), DemoError> {
        let host = &mut self.all[index];
        let Some(agent) = host.agent.take() else { return Ok(()) };
        // The agent first: it must not see its guards die.
        let mut to_kill = vec![agent];
        to_kill.extend(processes::descendants(agent, &BTreeSet::new()));
        processes::stop_all(&to_kill);
        let (name, mut silence) = (host.name.clone(), HeldPorts::hold_before_kill(&to_kill, host.grpc));
        let left = processes::end_all(&to_kill, &self.spared());
        if !left.is_empty() {
            return Err(DemoError::Broken(format!("processes {left:?} of {name} can't be killed")));
        }
        silence.bind_after_kill().map_err(|cause| DemoError::Machine { what: "silence a host", cause })?;
        self.all[index].silence = Some(silence);
        Ok(())
    }

    /// Returns an error if an agent has ended although its host has power.
    pub fn check(&mut self) -> Result<(), DemoError> {
        processes::reap();
        let ended = |host: &&mut Host| host.agent.is_some_and(|pid| !processes::is_child(pid));
        let Some(host) = self.all.iter_mut().find(ended) else {
            return Ok(());
        };
        host.agent = None;
        let log = fs::read_to_string(host.log()).unwrap_or_default();
        let shown: Vec<char> = log.trim().chars().rev().take(LOG_SHOWN).collect();
        let log_end = shown.into_iter().rev().collect();
        Err(DemoError::AgentEnded { name: host.name.clone(), log_end })
    }

    /// Prints the newest warnings of each agent, because their logs will be removed.
    pub fn show_warnings(&self) {
        for host in &self.all {
            let log = fs::read_to_string(host.log()).unwrap_or_default();
            let warnings: Vec<&str> =
                log.lines().filter(|l| l.contains("WARN") || l.contains("ERROR")).collect();
            for line in &warnings[warnings.len().saturating_sub(WARNINGS_SHOWN)..] {
                eprintln!("{}: {line}", host.name);
            }
        }
    }

    fn spared(&self) -> BTreeSet<i32> {
        self.all.iter().filter_map(|host| host.agent).chain(self.earlier_children.iter().copied()).collect()
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        let agents: Vec<i32> = self.all.iter_mut().filter_map(|host| host.agent.take()).collect();
        let left = processes::end_all(&agents, &self.spared());
        if !left.is_empty() {
            eprintln!("holdfast: processes {left:?} can't be ended; end them by hand");
        }
        if let Err(e) = fs::remove_dir_all(&self.root) {
            eprintln!("holdfast: {} can't be removed: {e}; remove it by hand", self.root.display());
        }
    }
}

impl Host {
    fn config(&self) -> PathBuf {
        self.dir.join("agent.toml")
    }

    fn log(&self) -> PathBuf {
        self.dir.join("agent.log")
    }
}

/// A path as a TOML string.
#[must_use]
pub fn quoted(path: &Path) -> String {
    serde_json::json!(path.to_string_lossy()).to_string()
}

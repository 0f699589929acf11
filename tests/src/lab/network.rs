//! The network of the lab's hosts. Each host is a network namespace, connected by a veth pair to a bridge in another
//! namespace. Partitions and packet loss are nftables rules of the bridge. A large lab also raises the limits of the
//! kernel's neighbour table until it ends. Nothing else outside the lab's own namespaces is changed.
//!
//! The names of the namespaces contain the process's id. So several labs can run at the same time, and a new one finds
//! and removes what a dead one has left.

use super::{
    command::tool,
    error::LabError,
    process::{in_namespace, kill_all},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
};

const PREFIX: &str = "hflab";
const NAMESPACES: &str = "/run/netns";
/// The address of the bridge.
pub const HUB_ADDRESS: &str = "10.77.255.254";
/// The port of the alert receiver.
pub const RECEIVER_PORT: u16 = 9_000;
/// The maximum number of hosts of one lab.
pub const MOST_HOSTS: usize = 500;
/// With more hosts than this, the hardware addresses are configured in advance. A request for an address goes to all
/// hosts, and this one machine would do the work of all of them. The limits of the neighbour table are raised, too,
/// because all namespaces share it.
const ADDRESS_REQUESTS_UP_TO: usize = 20;
const NEIGHBOUR_LIMITS: [(&str, u32); 3] =
    [("gc_thresh3", 131_072), ("gc_thresh2", 65_536), ("gc_thresh1", 32_768)];

static LABS: AtomicU32 = AtomicU32::new(0);

/// The network of all hosts. Hosts are numbered from 0.
pub struct Network {
    prefix: String,
    hosts: usize,
    /// Pairs of hosts. Packets from the first to the second are dropped.
    one_way: BTreeSet<(usize, usize)>,
    /// Hosts that are cut off from all others, though they run.
    silent: BTreeSet<usize>,
    loss_percent: u8,
    /// Hosts with a bad cable: how many percent of their packets are lost, in each direction.
    lossy: BTreeMap<usize, u8>,
    /// Hosts with a packet filter of their own.
    filtering: BTreeSet<usize>,
    _neighbour_limits: Option<NeighbourLimits>,
}

/// The traffic of one host so far, with all headers, as counted by the bridge.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub sent_bytes: u64,
    pub sent_frames: u64,
    pub received_bytes: u64,
    pub received_frames: u64,
}

impl Network {
    pub fn new(hosts: usize) -> Result<Self, LabError> {
        assert!(hosts <= MOST_HOSTS, "{hosts} hosts are more than the lab's {MOST_HOSTS}");
        sweep()?;
        let prefix = format!("{PREFIX}{}x{}-", std::process::id(), LABS.fetch_add(1, Ordering::Relaxed));
        // From here on, `Drop` removes what was created, even if a later step fails.
        let network = Self {
            prefix,
            hosts,
            one_way: BTreeSet::new(),
            silent: BTreeSet::new(),
            loss_percent: 0,
            lossy: BTreeMap::new(),
            filtering: BTreeSet::new(),
            _neighbour_limits: (hosts > ADDRESS_REQUESTS_UP_TO).then(NeighbourLimits::raise).transpose()?,
        };
        let hub = network.hub_name();
        tool(&["ip", "netns", "add", &hub], None)?;
        ip(&hub, "link set lo up")?;
        ip(&hub, "link add br0 type bridge mcast_snooping 0")?;
        if Path::new("/proc/sys/net/bridge").exists() {
            // Traffic between hosts must not pass the rules for routed packets as well. That would cost time, and isn't
            // intended.
            let off = "for f in /proc/sys/net/bridge/bridge-nf-call-*; do echo 0 > $f; done";
            tool(&["ip", "netns", "exec", &hub, "sh", "-c", off], None)?;
        }
        ip(&hub, &format!("addr add {HUB_ADDRESS}/16 dev br0"))?;
        ip(&hub, "link set br0 up")?;
        for host in 0..hosts {
            network.add_host(host)?;
        }
        if hosts > ADDRESS_REQUESTS_UP_TO {
            let known = |h: usize| format!("neigh replace {} lladdr {} dev eth0\n", address(h), hardware(h));
            let all: String = (0..hosts).map(known).collect();
            for host in 0..hosts {
                tool(&["ip", "-n", &network.name(host), "-batch", "-"], Some(&all))?;
            }
        }
        Ok(network)
    }

    fn add_host(&self, host: usize) -> Result<(), LabError> {
        let (hub, name) = (self.hub_name(), self.name(host));
        tool(&["ip", "netns", "add", &name], None)?;
        ip(
            &hub,
            &format!("link add v{host} type veth peer name eth0 address {} netns {name}", hardware(host)),
        )?;
        ip(&hub, &format!("link set v{host} master br0 up"))?;
        ip(&name, "link set lo up")?;
        ip(&name, &format!("addr add {}/16 dev eth0", address(host)))?;
        ip(&name, "link set eth0 up")?;
        ip(&name, &format!("route add default via {HUB_ADDRESS}"))
    }

    fn name(&self, host: usize) -> String {
        format!("{}h{host}", self.prefix)
    }

    fn hub_name(&self) -> String {
        format!("{}hub", self.prefix)
    }

    /// Runs the program `ip` on a host, with arguments that spaces separate.
    pub fn ip(&self, host: usize, arguments: &str) -> Result<(), LabError> {
        ip(&self.name(host), arguments)
    }

    /// The namespace file of a host.
    #[must_use]
    pub fn namespace(&self, host: usize) -> PathBuf {
        Path::new(NAMESPACES).join(self.name(host))
    }

    /// The bridge's own namespace. It reaches every host, even during partitions.
    #[must_use]
    pub fn hub(&self) -> PathBuf {
        Path::new(NAMESPACES).join(self.hub_name())
    }

    /// Takes a host's link up or down, at the bridge.
    pub fn plug(&self, host: usize, plugged: bool) -> Result<(), LabError> {
        let state = if plugged { "up" } else { "down" };
        ip(&self.hub_name(), &format!("link set v{host} {state}"))
    }

    /// Cuts a host off from all others, and from the alert receiver.
    pub fn silence(&mut self, host: usize) -> Result<(), LabError> {
        self.silent.insert(host);
        self.write_rules()
    }

    /// Drops the packets from each host in `from` to each host in `to`.
    pub fn drop_between(&mut self, from: &[usize], to: &[usize]) -> Result<(), LabError> {
        self.one_way.extend(from.iter().flat_map(|f| to.iter().map(move |t| (*f, *t))));
        self.write_rules()
    }

    pub fn lose(&mut self, percent: u8) -> Result<(), LabError> {
        self.loss_percent = percent;
        self.write_rules()
    }

    /// Loses a share of the packets from and to one host.
    pub fn lose_at(&mut self, host: usize, percent: u8) -> Result<(), LabError> {
        self.lossy.insert(host, percent);
        self.write_rules()
    }

    /// Sets the host's own packet filter: nftables rules for incoming packets.
    pub fn filter(&mut self, host: usize, rules: &[String]) -> Result<(), LabError> {
        self.filtering.insert(host);
        let rules: String = rules.iter().map(|rule| format!("  {rule}\n")).collect();
        let table = format!(
            "table inet lab {{}}\ndelete table inet lab\ntable inet lab {{\n chain in {{ type filter hook input \
             priority 0;\n{rules} }}\n}}\n"
        );
        tool(&["ip", "netns", "exec", &self.name(host), "nft", "-f", "-"], Some(&table)).map(drop)
    }

    /// Ends all partitions, packet loss and filters.
    pub fn heal(&mut self) -> Result<(), LabError> {
        for host in core::mem::take(&mut self.filtering) {
            self.filter(host, &[])?;
        }
        self.filtering.clear();
        self.one_way.clear();
        self.silent.clear();
        self.lossy.clear();
        self.loss_percent = 0;
        self.write_rules()
    }

    /// The traffic of each host.
    pub fn traffic(&self) -> Result<Vec<Traffic>, LabError> {
        let text = tool(&["ip", "-j", "-s", "-n", &self.hub_name(), "link", "show"], None)?;
        let links: Vec<serde_json::Value> = serde_json::from_str(&text).unwrap_or_default();
        let of = |host: usize| {
            let name = format!("v{host}");
            let stats = &links.iter().find(|l| l["ifname"] == name.as_str())?["stats64"];
            let count = |direction: &str, what: &str| stats[direction][what].as_u64();
            Some(Traffic {
                sent_bytes: count("rx", "bytes")?,
                sent_frames: count("rx", "packets")?,
                received_bytes: count("tx", "bytes")?,
                received_frames: count("tx", "packets")?,
            })
        };
        let all: Option<Vec<Traffic>> = (0..self.hosts).map(of).collect();
        all.ok_or_else(|| LabError::Failed(format!("`ip` printed no counters: {text}")))
    }

    fn write_rules(&self) -> Result<(), LabError> {
        let mut between = String::new();
        let mut inward = String::new();
        for host in &self.silent {
            between += &format!("  iifname \"v{host}\" drop\n  oifname \"v{host}\" drop\n");
            inward += &format!("  iifname \"v{host}\" tcp dport {RECEIVER_PORT} drop\n");
        }
        for (from, to) in &self.one_way {
            between += &format!("  iifname \"v{from}\" oifname \"v{to}\" drop\n");
        }
        for (host, percent) in &self.lossy {
            for direction in ["iifname", "oifname"] {
                between += &format!("  {direction} \"v{host}\" numgen random mod 100 < {percent} drop\n");
            }
        }
        if self.loss_percent > 0 {
            between += &format!("  numgen random mod 100 < {} drop\n", self.loss_percent);
        }
        // One transaction: nothing gets through while rules change.
        let rules = format!(
            "table bridge lab {{}}\ndelete table bridge lab\ntable bridge lab {{\n chain between {{ type filter hook \
             forward priority 0;\n{between} }}\n chain inward {{ type filter hook input priority 0;\n{inward} }}\n}}\n"
        );
        tool(&["ip", "netns", "exec", &self.hub_name(), "nft", "-f", "-"], Some(&rules)).map(drop)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in (0..self.hosts).map(|h| self.name(h)).chain([self.hub_name()]) {
            remove(&name);
        }
    }
}

/// Raises the limits of the kernel's neighbour table until it is dropped.
struct NeighbourLimits {
    before: Vec<(PathBuf, String)>,
}

impl NeighbourLimits {
    fn raise() -> Result<Self, LabError> {
        let mut raised = Self { before: Vec::new() };
        // The largest first, so that they are always in ascending order.
        for (name, least) in NEIGHBOUR_LIMITS {
            let path = Path::new("/proc/sys/net/ipv4/neigh/default").join(name);
            let was = std::fs::read_to_string(&path).map_err(LabError::io(format!("read {path:?}")))?;
            if was.trim().parse::<u32>().is_ok_and(|limit| limit < least) {
                std::fs::write(&path, least.to_string()).map_err(LabError::io(format!("write {path:?}")))?;
                raised.before.push((path, was));
            }
        }
        Ok(raised)
    }
}

impl Drop for NeighbourLimits {
    fn drop(&mut self) {
        for (path, was) in self.before.iter().rev() {
            if let Err(error) = std::fs::write(path, was) {
                eprintln!("lab: can't set {} back to {}: {error}", path.display(), was.trim());
            }
        }
    }
}

/// What this machine lacks for the lab, if anything. The lab needs root, `ip` and `nft`.
#[must_use]
pub fn missing() -> Option<Missing> {
    // SAFETY: geteuid only reads.
    if unsafe { libc::geteuid() } != 0 {
        return Some(Missing::Root);
    }
    ["ip", "nft"].into_iter().find(|tool| !installed(tool)).map(Missing::Tool)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    Root,
    Tool(&'static str),
    /// Another program that the scenario needs.
    Peer(&'static str),
}

impl std::fmt::Display for Missing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Root => f.write_str("network namespaces need root"),
            Self::Tool(tool) => write!(f, "`{tool}` isn't installed (packages iproute2 and nftables)"),
            Self::Peer(name) => {
                write!(f, "`{name}` isn't installed, and the scenario needs it")
            }
        }
    }
}

#[must_use]
pub fn installed(tool: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(tool).is_file())
}

/// The address of a host. `10.77.0.1` is that of host 0.
#[must_use]
pub fn address(host: usize) -> String {
    format!("10.77.{}.{}", host / 250, host % 250 + 1)
}

/// The hardware address of a host's interface. It is locally administered.
fn hardware(host: usize) -> String {
    format!("02:00:0a:4d:{:02x}:{:02x}", host / 250, host % 250 + 1)
}

fn ip(namespace: &str, arguments: &str) -> Result<(), LabError> {
    let mut command = vec!["ip", "-n", namespace];
    command.extend(arguments.split(' '));
    tool(&command, None).map(drop)
}

/// Removes the namespaces of labs whose processes have ended.
fn sweep() -> Result<(), LabError> {
    let Ok(entries) = std::fs::read_dir(NAMESPACES) else { return Ok(()) };
    for name in entries.flatten().filter_map(|e| e.file_name().into_string().ok()) {
        let owner = name.strip_prefix(PREFIX).and_then(|rest| rest.split_once('x')?.0.parse::<u32>().ok());
        if owner.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists()) {
            remove(&name);
        }
    }
    Ok(())
}

fn remove(name: &str) {
    let path = Path::new(NAMESPACES).join(name);
    if !path.exists() {
        return;
    }
    kill_all(|| in_namespace(&path));
    if let Err(error) = tool(&["ip", "netns", "del", name], None) {
        eprintln!("lab: {error}; remove it by hand");
    }
}

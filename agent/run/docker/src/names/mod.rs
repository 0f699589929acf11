//! Gives a container the cluster's names.
//!
//! A container can't reach the host's 127.0.0.1, engines know no port for DNS, and musl asks all of its servers at once.
//! So the container gets a single server, on its own loopback interface. This process opens that port in the container's
//! network namespace, and passes questions on from the host's. No firewall is in between, and the process lives as long
//! as the container, also without an agent.

mod processes;
mod relay;
mod upstream;

use crate::{
    cgroup::group_of,
    output::say,
    settings::{ClusterNames, Settings},
};
use bollard::Docker;
use holdfast_guard::cgroup::EngineGroup;
use processes::Processes;
use relay::Relay;
use rustix::{
    net::{AddressFamily, SocketFlags, SocketType},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io, mem,
    net::{Ipv4Addr, SocketAddr},
    os::{
        fd::{AsFd as _, AsRawFd as _, OwnedFd},
        unix::fs::MetadataExt as _,
    },
    sync::Arc,
    thread,
    time::Duration,
};
use tokio::{select, task::JoinSet, time::sleep};
use upstream::{Network, Upstream};

/// The name server in the container's `resolv.conf`.
pub const SERVER: Ipv4Addr = Ipv4Addr::new(127, 0, 74, 53);
const PORT: u16 = 53;
const OWN_NAMESPACE: &str = "/proc/self/ns/net";
/// The namespace exists some tens of milliseconds before the container's program starts.
const LOOK_EVERY: Duration = Duration::from_millis(1);
/// The containers of a project start at the same time, and each is looked for.
const LOOK_IN_PROJECT_EVERY: Duration = Duration::from_millis(5);
const BACKLOG: i32 = 64;

pub struct NameService {
    relay: Arc<Relay>,
    group: EngineGroup,
    /// The network namespaces that need no further port, by their inodes.
    seen: BTreeSet<u64>,
    processes: Processes,
    /// The processes from before the container's start.
    older: BTreeSet<u32>,
    look_every: Duration,
    /// They have the sockets, which keep the container's network namespace alive.
    tasks: JoinSet<()>,
}

impl NameService {
    /// `None`: the container keeps the name servers that the engine gives it.
    pub async fn plan(docker: &Docker, settings: &Settings) -> Option<Self> {
        let is_podman = settings.names.as_ref()?.is_podman;
        if settings.ports.values().chain(settings.udp_ports.values()).any(|port| *port == PORT) {
            return None;
        }
        let named = settings.network.as_deref().filter(|name| !matches!(*name, "bridge" | "default"));
        if let Some(network) = named {
            let found = docker.inspect_network(network, None).await.ok()?;
            // On networks of their own, Podman's containers ask a server of Podman, which uses the host's resolver.
            if is_podman || found.internal == Some(true) || found.driver.as_deref() != Some("bridge") {
                return None;
            }
        }
        let network = if named.is_some() { Network::UserDefined } else { Network::Default };
        Self::new(settings, network, LOOK_EVERY)
    }

    /// For one start of a container on the bridges of a Compose project.
    pub fn of_project(settings: &Settings) -> Option<Self> {
        Self::new(settings, Network::UserDefined, LOOK_IN_PROJECT_EVERY)
    }

    fn new(settings: &Settings, network: Network, look_every: Duration) -> Option<Self> {
        let ClusterNames { domain, server, is_podman } = settings.names.clone()?;
        let group = settings.cgroup_parent.as_deref().and_then(group_of)?;
        // If the engine can't be seen from here, the container can't either.
        let processes = Processes::open().ok()?;
        let engine = processes.find(if is_podman { "podman" } else { "dockerd" })?;
        let upstream = Upstream::of_engine(is_podman, network, &processes.read(engine, "cmdline"), &domain)?;
        let own = File::open(OWN_NAMESPACE).ok()?;
        inside(&own, || Ok(())).ok()?;
        let relay = Arc::new(Relay { domain, agent: server, upstream });
        Some(Self {
            relay,
            group,
            seen: [own.metadata().ok()?.ino()].into(),
            older: processes.all(),
            processes,
            look_every,
            tasks: JoinSet::new(),
        })
    }

    /// Whether the created container can use the port. A name server needs it for itself, and a sandbox such as gVisor
    /// has a loopback interface of its own.
    pub async fn suits(docker: &Docker, id: &str) -> bool {
        let Ok(found) = docker.inspect_container(id, None).await else { return true };
        let runtime = found.host_config.and_then(|config| config.runtime).unwrap_or_default();
        let ports = found.config.and_then(|config| config.exposed_ports).unwrap_or_default();
        matches!(runtime.as_str(), "" | "oci" | "runc" | "crun" | "nvidia" | "io.containerd.runc.v2")
            && !ports.iter().any(|port| port.starts_with("53/"))
    }

    /// Opens the port while the engine starts the container, and serves it until this value is dropped.
    pub async fn open_during<T>(&mut self, id: &str, start: impl Future<Output = T>) -> T {
        let look = async {
            loop {
                self.open_in_new_namespaces(id);
                sleep(self.look_every).await;
            }
        };
        let started = select! {
            started = start => started,
            never = look => never,
        };
        self.open_in_new_namespaces(id);
        started
    }

    /// For a container that someone else has started.
    pub fn open_in_running(&mut self, id: &str) {
        self.older.clear();
        self.open_in_new_namespaces(id);
    }

    /// The container's first process begins in the engine's namespace, which is usually also that of this process.
    fn open_in_new_namespaces(&mut self, id: &str) {
        if self.group.has_no_tasks() {
            return;
        }
        for &pid in self.processes.all().difference(&self.older) {
            if !self.processes.read(pid, "cgroup").contains(id) {
                continue;
            }
            let Ok(namespace) = File::open(self.processes.path(pid, "ns/net")) else { continue };
            let Ok(inode) = namespace.metadata().map(|found| found.ino()) else { continue };
            if self.seen.contains(&inode) || self.is_inherited(pid, inode) {
                continue;
            }
            self.seen.insert(inode);
            let sockets = inside(&namespace, || Ok((bind(SocketType::DGRAM)?, bind(SocketType::STREAM)?)));
            if let Err(error) =
                sockets.and_then(|(udp, tcp)| self.relay.start(udp.into(), tcp.into(), &mut self.tasks))
            {
                say(&format!(
                    "cannot answer DNS in the container: {error}; listen.dns = \"off\" does without"
                ));
            }
        }
    }

    /// Whether the process is in the same namespace as its parent.
    fn is_inherited(&self, pid: u32, namespace: u64) -> bool {
        let Some(parent) = self.processes.parent(pid) else { return true };
        fs::metadata(self.processes.path(parent, "ns/net")).is_ok_and(|found| found.ino() == namespace)
    }
}

/// Runs `work` in a network namespace. The sockets that it opens stay there.
fn inside<T: Send>(namespace: &File, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let entered = thread::Builder::new().spawn_scoped(scope, || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            work()
        })?;
        entered.join().map_err(|_| io::Error::other("the thread has panicked"))?
    })
}

fn bind(kind: SocketType) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::INET, kind, flags, None)?;
    // Without the privilege for this, the engine has usually done it.
    let _not_permitted = set_loopback_up(&socket);
    rustix::net::bind(&socket, &SocketAddr::from((SERVER, PORT)))?;
    if kind == SocketType::STREAM {
        rustix::net::listen(&socket, BACKLOG)?;
    }
    Ok(socket)
}

/// The engine would do this a moment later. A socket that is bound before that answers from the wrong address.
#[allow(
    clippy::cast_possible_truncation,
    reason = "the request has 32 bits with musl, and both numbers are small"
)]
fn set_loopback_up(socket: &OwnedFd) -> io::Result<()> {
    // SAFETY: all fields are numbers or pointers.
    let mut request: libc::ifreq = unsafe { mem::zeroed() };
    request.ifr_name[..2].copy_from_slice(&b"lo".map(|byte| libc::c_char::from_ne_bytes([byte])));
    request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
    // SAFETY: the request has the structure that this call reads, and lives through it.
    let done = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS as _, &raw const request) };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

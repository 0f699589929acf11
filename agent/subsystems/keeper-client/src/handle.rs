//! Manages the keeper for the agent: adopts a running keeper, starts one if there is none, and restarts it if it dies.
//!
//! A keeper with another secret is retired, and a new one replaces it within milliseconds. If it doesn't end, it is
//! killed. A keeper with another address or of another version stays until this agent knows what the ledger issued to
//! this node. Without that information, the next keeper couldn't renew the lease in time. The event loop decides what
//! the agent sends to the keeper.

use crate::replacement;
use cluster_core::{
    ids::{BootId, NodeId},
    lease::Grant,
};
use holdfast_common::StorageError;
use holdfast_guard::{
    keeper::{
        local::{self, Got},
        process::stderr_path,
        protocol::{Hello, Issued, PACKET_MAX, ToAgent, ToKeeper, Unread},
        secret::KeeperSecret,
        state::State,
    },
    sys::{self, ProcessId},
};
use rustix::process::Signal;
use std::{
    fs, io,
    net::{SocketAddr, UdpSocket},
    os::{fd::OwnedFd, unix::process::CommandExt as _},
    path::PathBuf,
    process::Stdio,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::{Notify, mpsc, watch},
};
use tokio_util::task::AbortOnDropHandle;

/// A keeper that doesn't introduce itself within this time after the connection counts as stuck.
const GREETS_WITHIN: Duration = Duration::from_secs(1);
/// A keeper that doesn't listen within this time after its start counts as stuck.
const STARTS_WITHIN: Duration = Duration::from_secs(5);
/// A retired keeper that hasn't ended within this time is killed.
const RETIRES_WITHIN: Duration = Duration::from_millis(300);
const DIES_WITHIN: Duration = Duration::from_secs(2);
/// How long to wait for the port of a keeper that has just ended, or whose directory was just removed.
const PORT_FREE_WITHIN: Duration = Duration::from_millis(1_500);
const POLL_EVERY: Duration = Duration::from_millis(3);
/// The pause between attempts to start a keeper. It doubles up to `AGAIN_MAX` while they fail.
const AGAIN_MIN: Duration = Duration::from_millis(10);
const AGAIN_MAX: Duration = Duration::from_secs(1);
/// After this many unanswered packets in a row, the keeper counts as stuck. It is killed and started again. Only
/// packets that are at least `UNANSWERED_APART` apart are counted. A healthy keeper answers every second one.
const UNANSWERED_MAX: u32 = 6;
const UNANSWERED_APART: Duration = Duration::from_millis(200);
/// How many bytes of an ended keeper's standard error are shown.
const STDERR_BYTES: usize = 512;

#[derive(Debug, thiserror::Error)]
pub enum KeeperError {
    #[error(
        "can't listen on listen.grpc = \"{address}\" by UDP, which the keeper needs: {cause}; stop what uses this \
         port, such as the keeper of an agent with another data_dir (`pgrep -a holdfast`), or choose another address"
    )]
    Udp { address: SocketAddr, cause: io::Error },
    #[error("can't start the keeper {exe}: {cause}", exe = .exe.display())]
    Spawn { exe: PathBuf, cause: io::Error },
    #[error("the keeper ended at its start{}", if .0.is_empty() { String::new() } else { format!(": {}", .0) })]
    Ended(String),
    #[error("the running keeper (pid {pid}) neither answers nor ends; kill it by hand")]
    Stuck { pid: u32 },
    #[error(
        "can't use the keeper's socket in {dir}: {cause}; check the directory's owner",
        dir = .dir.display()
    )]
    Local { dir: PathBuf, cause: io::Error },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// What a keeper is started with.
#[derive(Clone)]
pub struct Setup {
    pub exe: PathBuf,
    /// `data_dir/guards`, absolute.
    pub dir: PathBuf,
    pub node: NodeId,
    pub boot: BootId,
    /// The address of the gRPC server. The keeper uses the same port for UDP.
    pub listen: SocketAddr,
    pub secret: KeeperSecret,
}

/// Events for the agent.
#[derive(Debug)]
pub enum KeeperEvent {
    /// A keeper is connected. It has no information of this agent yet.
    Connected,
    Received(ToAgent),
}

/// A connection to one keeper's process.
struct Link {
    socket: AsyncFd<OwnedFd>,
    process: ProcessId,
    /// The keeper has another address. It is replaced as soon as the agent knows what the ledger issued.
    outdated: bool,
}

struct Core {
    setup: Setup,
    link: Mutex<Option<Arc<Link>>>,
    unanswered: Mutex<Unanswered>,
    /// Notified once the agent knows what the ledger issued to this node.
    informed: Notify,
    /// As `replacement::leases_in_use` found them in the last message.
    leases: watch::Sender<Option<Vec<Grant>>>,
    retired: AtomicBool,
}

/// Counts messages to the keeper since its last answer.
struct Unanswered {
    count: u32,
    counted_at: Instant,
}

impl Unanswered {
    fn none() -> Self {
        Self { count: 0, counted_at: Instant::now() }
    }

    /// Counts a message. Returns true once, when the keeper begins to count as stuck.
    fn add(&mut self) -> bool {
        if self.counted_at.elapsed() < UNANSWERED_APART {
            return false;
        }
        // If the agent itself was stopped, it counts one message, and reads the answer to it before the next one.
        (self.count, self.counted_at) = (self.count + 1, Instant::now());
        self.count == UNANSWERED_MAX
    }
}

/// The agent's connection to its keeper. Dropping it closes the connection, and doesn't end the keeper.
pub struct Keeper {
    core: Arc<Core>,
    _task: AbortOnDropHandle<()>,
}

impl Keeper {
    /// Returns once a keeper runs, even if it has another address or is of another version. From then on, a keeper that
    /// ends is replaced.
    pub async fn start(setup: Setup, events: mpsc::Sender<KeeperEvent>) -> Result<Self, KeeperError> {
        let core = Arc::new(Core {
            setup,
            link: Mutex::default(),
            unanswered: Mutex::new(Unanswered::none()),
            informed: Notify::new(),
            leases: watch::Sender::new(None),
            retired: AtomicBool::new(false),
        });
        let link = core.clone().connect_or_start(Other::Keep).await?;
        let task = AbortOnDropHandle::new(tokio::spawn(core.clone().supervise(link, events)));
        Ok(Self { core, _task: task })
    }

    /// Sends a message without blocking. The message is dropped while there is no connection.
    pub fn send(&self, message: &ToKeeper) {
        if matches!(message, ToKeeper::AgentInfo(info) if info.issued != Issued::Unknown) {
            self.core.informed.notify_one();
        }
        if let ToKeeper::AgentInfo(info) = message {
            self.core.leases.send_replace(replacement::leases_in_use(info));
        }
        let link = self.core.link().clone();
        let Some(link) = link else { return };
        // A message that can't be sent counts as unanswered. If the connection is closed, the receiving task notices
        // it.
        let _dropped = local::put(link.socket.get_ref(), &message.encode());
        if matches!(message, ToKeeper::AgentInfo(_)) && self.core.unanswered().add() {
            tracing::error!(pid = link.process.pid, "the keeper is stuck: it is killed and started again");
            kill(link.process);
        }
    }

    /// Ends the keeper, and starts no other, because this node has left the cluster.
    pub fn retire(&self) {
        self.core.retired.store(true, Ordering::Relaxed);
        self.send(&ToKeeper::Retire);
    }
}

impl Core {
    fn link(&self) -> MutexGuard<'_, Option<Arc<Link>>> {
        self.link.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unanswered(&self) -> MutexGuard<'_, Unanswered> {
        self.unanswered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Receives the keeper's messages until the agent ends, and replaces a keeper that has ended.
    async fn supervise(self: Arc<Self>, link: Option<Arc<Link>>, events: mpsc::Sender<KeeperEvent>) {
        let mut link = match link {
            Some(link) => link,
            None => {
                self.informed.notified().await;
                self.connect_with_retries().await
            }
        };
        loop {
            if events.send(KeeperEvent::Connected).await.is_err() {
                return;
            }
            let is_outdated = tokio::select! {
                () = self.receive(&link, &events) => false,
                () = self.informed.notified(), if link.outdated => true,
                () = self.until_replacement(link.process) => true,
            };
            if is_outdated {
                tracing::info!(pid = link.process.pid, "replacing the outdated keeper");
                let _gone = local::put(link.socket.get_ref(), &ToKeeper::Retire.encode());
                self.receive(&link, &events).await;
            }
            *self.link() = None;
            // If the event channel is closed, the agent is ending, and the keeper stays for the next agent.
            if self.retired.load(Ordering::Relaxed) || events.is_closed() {
                return;
            }
            let process = link.process;
            if !is_outdated {
                let stderr = read_stderr(&self.setup);
                tracing::warn!(pid = process.pid, stderr, "the keeper has ended; starting it again");
            }
            let _gone = tokio::task::spawn_blocking(move || wait_for_end(process, DIES_WITHIN)).await;
            link = self.connect_with_retries().await;
        }
    }

    async fn until_replacement(&self, keeper: ProcessId) {
        let program = self.setup.exe.clone();
        replacement::until_due(keeper.pid, program, self.setup.dir.clone(), self.leases.subscribe()).await;
    }

    /// Retries until there is a keeper that this agent can use.
    async fn connect_with_retries(self: &Arc<Self>) -> Arc<Link> {
        let mut pause = AGAIN_MIN;
        loop {
            match self.clone().connect_or_start(Other::Replace).await {
                Ok(Some(link)) => return link,
                Ok(None) => {}
                Err(error) => tracing::error!(%error, "no keeper: the lease expires soon"),
            }
            tokio::time::sleep(pause).await;
            pause = AGAIN_MAX.min(2 * pause);
        }
    }

    /// Receives messages until the connection or the event channel is closed.
    async fn receive(&self, link: &Link, events: &mpsc::Sender<KeeperEvent>) {
        let mut buffer = [0; PACKET_MAX];
        loop {
            let Ok(mut ready) = link.socket.readable().await else { return };
            match local::get(link.socket.get_ref(), &mut buffer) {
                Ok(Got::Packet(packet)) => {
                    *self.unanswered() = Unanswered::none();
                    match ToAgent::decode(packet) {
                        Ok(message) => {
                            if events.send(KeeperEvent::Received(message)).await.is_err() {
                                return;
                            }
                        }
                        Err(error) => tracing::warn!(%error, "dropped a packet of the keeper"),
                    }
                }
                Ok(Got::Nothing) => ready.clear_ready(),
                Ok(Got::End) | Err(_) => return,
            }
        }
    }

    /// Connects to the running keeper, or starts a new one. Returns `None` if a keeper of another version stays for
    /// now.
    async fn connect_or_start(self: Arc<Self>, other: Other) -> Result<Option<Arc<Link>>, KeeperError> {
        let setup = self.setup.clone();
        let found = tokio::task::spawn_blocking(move || adopt_or_start(&setup, other)).await;
        let found = found.expect("connecting to a keeper doesn't panic")?;
        let Some(Found { socket, process, hello, outdated }) = found else { return Ok(None) };
        for missing in hello.missing {
            tracing::info!(missing, "the keeper isn't fully hardened");
        }
        // SAFETY: an `OwnedFd` keeps its descriptor open and unchanged for as long as it lives.
        let socket = unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) };
        let socket = socket.map_err(|cause| self.setup.local(cause.into()))?;
        let link = Arc::new(Link { socket, process, outdated });
        *self.unanswered() = Unanswered::none();
        *self.link() = Some(link.clone());
        Ok(Some(link))
    }
}

struct Found {
    socket: OwnedFd,
    process: ProcessId,
    hello: Hello,
    outdated: bool,
}

/// What to do with a keeper of another version.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Other {
    Keep,
    Replace,
}

impl Setup {
    fn local(&self, cause: io::Error) -> KeeperError {
        KeeperError::Local { dir: self.dir.clone(), cause }
    }

    fn is_ours(&self, hello: &Hello) -> bool {
        hello.node == self.node && hello.key_id == self.secret.id()
    }
}

/// Blocks for milliseconds, or for seconds if something is wrong.
fn adopt_or_start(setup: &Setup, other: Other) -> Result<Option<Found>, KeeperError> {
    if let Some(socket) = local::dial(&setup.dir).map_err(|e| setup.local(e))?
        && let Some(process) = process_behind(setup, &socket)?
    {
        match greet(&socket, GREETS_WITHIN) {
            Greeting::Hello(hello) if setup.is_ours(&hello) => {
                if !overlap(hello.address, setup.listen) {
                    // A port that is in use must fail the start, while this keeper still renews the lease.
                    drop(bind(setup.listen)?);
                }
                tracing::info!(pid = process.pid, "adopted the running keeper");
                let outdated = hello.address != setup.listen;
                return Ok(Some(Found { socket, process, hello, outdated }));
            }
            Greeting::OtherVersion if other == Other::Keep => {
                tracing::info!(pid = process.pid, "the keeper is of another version, and stays for now");
                return Ok(None);
            }
            _ => replace(&socket, process)?,
        }
    }
    start(setup).map(Some)
}

/// Whether a socket at one address may keep another one from being bound.
fn overlap(first: SocketAddr, second: SocketAddr) -> bool {
    let is_everywhere = first.ip().is_unspecified() || second.ip().is_unspecified();
    first.port() == second.port() && (is_everywhere || first.ip() == second.ip())
}

/// The process at the other end of the socket, as the kernel reports it. `None` if it has just ended. Logs a warning
/// if the state file describes another process.
fn process_behind(setup: &Setup, socket: &OwnedFd) -> Result<Option<ProcessId>, KeeperError> {
    let pid = local::peer(socket).map_err(|e| setup.local(e))?;
    let Ok(process) = ProcessId::of(pid) else { return Ok(None) };
    match State::read(&setup.dir) {
        Ok(Some(state)) if state.process == process && state.boot == setup.boot => {}
        Ok(_) => tracing::warn!(pid, "the keeper's state file doesn't describe it"),
        Err(error) => tracing::warn!(pid, %error, "the keeper's state file can't be read"),
    }
    Ok(Some(process))
}

enum Greeting {
    Hello(Hello),
    OtherVersion,
    /// No valid answer in time.
    Nothing,
}

fn greet(socket: &OwnedFd, within: Duration) -> Greeting {
    let give_up = Instant::now() + within;
    let mut buffer = [0; PACKET_MAX];
    if local::put(socket, &ToKeeper::Hello.encode()).is_err() {
        return Greeting::Nothing;
    }
    while Instant::now() < give_up {
        match local::get(socket, &mut buffer) {
            Ok(Got::Packet(packet)) => match ToAgent::decode(packet) {
                Ok(ToAgent::Hello(hello)) => return Greeting::Hello(hello),
                Ok(_) => {}
                Err(Unread::OtherVersion(_)) => return Greeting::OtherVersion,
                Err(Unread::Damaged) => break,
            },
            Ok(Got::Nothing) => thread::sleep(POLL_EVERY),
            Ok(Got::End) | Err(_) => break,
        }
    }
    Greeting::Nothing
}

/// Ends the keeper of a node whose agent has ended for good. `dir` is `data_dir/guards`. Blocks.
pub fn end(dir: &std::path::Path) -> Result<(), KeeperError> {
    let failed = |cause| KeeperError::Local { dir: dir.to_owned(), cause };
    let Some(socket) = local::dial(dir).map_err(failed)? else { return Ok(()) };
    match ProcessId::of(local::peer(&socket).map_err(failed)?) {
        Ok(process) => replace(&socket, process),
        Err(_) => Ok(()),
    }
}

/// Ends the running keeper, so that another one can start.
fn replace(socket: &OwnedFd, process: ProcessId) -> Result<(), KeeperError> {
    tracing::info!(pid = process.pid, "replacing the running keeper");
    let _gone = local::put(socket, &ToKeeper::Retire.encode());
    if wait_for_end(process, RETIRES_WITHIN) {
        return Ok(());
    }
    kill(process);
    if wait_for_end(process, DIES_WITHIN) { Ok(()) } else { Err(KeeperError::Stuck { pid: process.pid }) }
}

fn kill(process: ProcessId) {
    if let Ok(Some(handle)) = process.open() {
        // The process may have ended in between.
        let _gone = handle.signal(Signal::KILL);
    }
}

fn wait_for_end(process: ProcessId, within: Duration) -> bool {
    let give_up = Instant::now() + within;
    loop {
        if !process.is_alive().unwrap_or(true) {
            // Reaps a keeper that this agent started. An adopted one is a child of another process.
            sys::reap(process.pid);
            return true;
        }
        if Instant::now() >= give_up {
            return false;
        }
        thread::sleep(POLL_EVERY);
    }
}

fn start(setup: &Setup) -> Result<Found, KeeperError> {
    let udp = bind(setup.listen)?;
    let pid = spawn(setup, udp).map_err(|cause| KeeperError::Spawn { exe: setup.exe.clone(), cause })?;
    let process = ProcessId::of(pid).map_err(|cause| setup.local(cause))?;
    let give_up = Instant::now() + STARTS_WITHIN;
    while Instant::now() < give_up {
        if let Some(socket) = local::dial(&setup.dir).map_err(|e| setup.local(e))?
            && local::peer(&socket).is_ok_and(|peer| peer == pid)
            // The greeting may take all the remaining time. A keeper that never held a lease ends if this connection is
            // closed.
            && let Greeting::Hello(hello) = greet(&socket, give_up.saturating_duration_since(Instant::now()))
        {
            tracing::info!(pid, "started the keeper");
            return Ok(Found { socket, process, hello, outdated: false });
        }
        if !process.is_alive().unwrap_or(true) {
            sys::reap(pid);
            return Err(KeeperError::Ended(read_stderr(setup)));
        }
        thread::sleep(POLL_EVERY);
    }
    kill(process);
    wait_for_end(process, DIES_WITHIN);
    Err(KeeperError::Stuck { pid })
}

/// Binds the keeper's socket in the agent, so that the agent can report clearly that the port is in use.
fn bind(address: SocketAddr) -> Result<UdpSocket, KeeperError> {
    let give_up = Instant::now() + PORT_FREE_WITHIN;
    loop {
        match holdfast_common::listening::udp(address) {
            Ok(socket) => return Ok(socket),
            Err(e) if e.kind() == io::ErrorKind::AddrInUse && Instant::now() < give_up => {
                thread::sleep(POLL_EVERY);
            }
            Err(cause) => return Err(KeeperError::Udp { address, cause }),
        }
    }
}

fn spawn(setup: &Setup, udp: UdpSocket) -> io::Result<u32> {
    let stderr = holdfast_common::files::create(&stderr_path(&setup.dir))?;
    let mut command = holdfast_guard::program::command(&setup.exe);
    command.arg("keeper").arg(&setup.dir).arg(setup.node.to_string());
    command.stdin(OwnedFd::from(udp)).stdout(Stdio::null()).stderr(stderr);
    command.env_clear().current_dir("/");
    // SAFETY: a system call only, allowed between fork and exec.
    unsafe {
        // A new session, so that signals to the agent's terminal or process group don't reach the keeper.
        command.pre_exec(|| if libc::setsid() < 0 { Err(io::Error::last_os_error()) } else { Ok(()) });
    }
    Ok(command.spawn()?.id())
}

fn read_stderr(setup: &Setup) -> String {
    let stderr = fs::read_to_string(stderr_path(&setup.dir)).unwrap_or_default();
    let stderr = stderr.trim();
    stderr[..stderr.floor_char_boundary(STDERR_BYTES)].replace('\n', "; ")
}

//! The fixture of these tests: a supervisor and a deadline page in a temporary directory, and functions that inspect
//! processes.

use cluster_core::{
    ids::{BootId, Generation, InstanceId, LeaseEpoch},
    instance::{Cause, Exit, Outcome},
};
use holdfast_guard::{
    cgroup::Cgroup,
    page::{self, DeadlinePage},
    spec::{Confinement, GuardEvent, GuardSpec, LogLimits, OutputSource, StopMethod},
    state::State,
};
pub use holdfast_wait::until_async as until;
use holdfast_workload::supervisor::Supervisor;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};
use tokio::sync::mpsc;

pub const EPOCH: LeaseEpoch = LeaseEpoch(3);
/// A stall of this machine is shorter, so it doesn't end a lease that is being renewed.
pub const LEASE: Duration = Duration::from_secs(6);
/// The longest wait in these tests. What they wait for comes much sooner.
pub const PATIENCE: Duration = Duration::from_secs(20);
pub const NOBODY: u32 = 65_534;
/// The most runs of a case if the machine stalls during each.
const ATTEMPTS: u32 = 3;
/// A thread that sleeps for 5 ms and wakes after this time saw a stall.
const STALL_MS: u64 = 50;
/// Guards kill at most 200 ms before the deadline. A stall from a little earlier on can delay the kill.
const KILL_WINDOW_MS: u64 = 300;

/// A workload that ignores SIGTERM. Its own process writes stamps all the time, and so does a second one, which is
/// detached twice.
pub const DETACHING_WORKLOAD: &str = r#"
trap "" TERM HUP
(setsid sh -c 'trap "" TERM HUP; while :; do cat /proc/uptime >> "$STAMPS"; done' &)
while :; do cat /proc/uptime >> "$STAMPS.parent"; sleep 0.01; done"#;

#[track_caller]
pub fn require_root() {
    assert!(rustix::process::geteuid().is_root(), "this test needs root");
}

/// Returns the root of the cgroup2 hierarchy.
#[track_caller]
pub fn require_cgroups() -> PathBuf {
    require_root();
    let root = Cgroup::below_root("/").expect("this test needs a cgroup2 hierarchy");
    root.path().components().collect()
}

/// Returns the cgroup of an instance that its guard can pause.
#[track_caller]
pub fn require_freezer(rig: &Rig, spec: &GuardSpec) -> Cgroup {
    let confinement = rig.state(spec).confinement.unwrap();
    assert!(confinement.is_confined(), "this test needs PID namespaces: {confinement:?}");
    let Some(cgroup) = &confinement.cgroup else {
        panic!("this test needs root and a writable cgroup2 hierarchy: {confinement:?}");
    };
    Cgroup::at(cgroup)
}

/// A field of /proc/PID/stat, by its number in proc(5). `None` if the process is gone.
pub fn stat_field<T: std::str::FromStr>(pid: u32, number: usize) -> Option<T> {
    holdfast_common::proc_stat::field(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?, number)
}

pub fn process_state(pid: u32) -> Option<char> {
    stat_field(pid, 3)
}

/// Whether the signal is in a mask of /proc/PID/status, such as `SigCgt`.
pub fn has_signal_in(pid: u32, mask: &str, signal: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let digits = status.lines().find_map(|line| line.strip_prefix(mask)?.strip_prefix(':'));
    let signals = digits.and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok()).unwrap_or(0);
    signals >> (signal - 1) & 1 == 1
}

/// Renews the page until it is dropped.
pub struct Renewer(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl Drop for Renewer {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
        self.1.take().unwrap().join().unwrap();
    }
}

/// Runs a case again if it returns false, because the machine stalled.
pub async fn unless_stalled(case: impl AsyncFn() -> bool) {
    for _ in 0..ATTEMPTS {
        if case().await {
            return;
        }
    }
    panic!("the machine stalled at {ATTEMPTS} deadlines in a row");
}

/// The end of a lease that nothing renews any more.
pub struct Expiry {
    pub at_ms: u64,
    /// Whether the machine stalled while the kill was due.
    stalled: JoinHandle<bool>,
}

impl Expiry {
    fn watch(at_ms: u64) -> Self {
        let stalled = thread::spawn(move || {
            let (mut stalled, mut last_ms) = (false, now_ms());
            while last_ms < at_ms {
                thread::sleep(Duration::from_millis(5));
                let now = now_ms();
                stalled |= now > last_ms + STALL_MS && now + KILL_WINDOW_MS > at_ms;
                last_ms = now;
            }
            stalled
        });
        Self { at_ms, stalled }
    }

    /// Whether all of these stamps come before the deadline. If one is late, the machine must have stalled.
    pub fn came_after(self, stamps_ms: &[u64]) -> bool {
        let stalled = self.stalled.join().unwrap();
        for last in stamps_ms {
            println!("last stamp {} ms before the deadline", self.at_ms.saturating_sub(*last));
        }
        let came_after = stamps_ms.iter().all(|last| last + 10 < self.at_ms);
        assert!(came_after || stalled, "stamped at {stamps_ms:?}, the lease ended at {}", self.at_ms);
        came_after
    }
}

/// CLOCK_BOOTTIME, as in the stamps.
pub fn now_ms() -> u64 {
    holdfast_common::clock::now().boot.as_millis()
}

/// Copies a program. Another process writes the copy. A child of another test could inherit an open file of
/// this one, and a program that is open for writing can't be executed.
pub fn install(program: &Path, to: &Path) {
    let status = Command::new("install").args(["-m", "755"]).args([program, to]).status().unwrap();
    assert!(status.success(), "{} can't be installed", to.display());
}

pub fn install_script(text: &str, to: &Path) {
    let source = to.with_extension("text");
    fs::write(&source, text).unwrap();
    install(&source, to);
}

/// An id that no other test uses, because it names a cgroup, and a scan of /proc looks for it.
fn unique_instance() -> InstanceId {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    InstanceId(u64::from(std::process::id()) << 32 | NEXT.fetch_add(1, Ordering::Relaxed))
}

/// The agent's side of guards: a supervisor and a deadline page.
pub struct Rig {
    pub dir: tempfile::TempDir,
    pub boot: BootId,
    pub exe: PathBuf,
    pub page: Arc<DeadlinePage>,
    pub supervisor: Supervisor,
    pub events: mpsc::Receiver<GuardEvent>,
    pub instances: u64,
}

impl Rig {
    pub fn new() -> Self {
        Self::with_exe(env!("CARGO_BIN_EXE_holdfast").into(), tempfile::tempdir().unwrap())
    }

    pub fn with_exe(exe: PathBuf, dir: tempfile::TempDir) -> Self {
        let boot = holdfast_common::clock::boot_id().unwrap();
        let guards = dir.path().join("guards");
        let (sender, events) = mpsc::channel(64);
        let supervisor = Supervisor::new(&guards, boot, exe.clone(), sender).unwrap();
        let page = Arc::new(DeadlinePage::create_or_open(&guards, EPOCH, boot).unwrap());
        Self { dir, boot, exe, page, supervisor, events, instances: 0 }
    }

    /// Replaces the agent, in the same directory. The old one is gone as if it had been killed.
    pub fn next_agent(self) -> Self {
        let next = Self::with_exe(self.exe.clone(), self.dir);
        Self { instances: self.instances, ..next }
    }

    pub fn guards(&self) -> PathBuf {
        self.dir.path().join("guards")
    }

    pub fn renew(&self) -> Renewer {
        let (page, stop) = (Arc::clone(&self.page), Arc::new(AtomicBool::new(false)));
        page.extend(page::deadline_in(LEASE));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Acquire) {
                page.extend(page::deadline_in(LEASE));
                thread::sleep(Duration::from_millis(50));
            }
        });
        Renewer(stop, Some(thread))
    }

    /// Must be called once the page isn't renewed any more.
    pub fn expiry(&self) -> Expiry {
        Expiry::watch(self.page.deadline().boot.as_millis())
    }

    pub fn spec(&mut self, command: &[&str]) -> GuardSpec {
        self.instances += 1;
        GuardSpec {
            instance: unique_instance(),
            workload: "web".into(),
            index: u32::try_from(self.instances).unwrap(),
            generation: Generation(7),
            epoch: EPOCH,
            boot: self.boot,
            version: 1,
            node: "n1".into(),
            agent_addr: "127.0.0.1:7400".into(),
            command: command.iter().map(|&word| word.to_owned()).collect(),
            env: BTreeMap::from([("STAMPS".into(), self.dir.path().join("stamps").display().to_string())]),
            user: None,
            working_dir: None,
            stop_timeout_ms: 10_000,
            isolation_grace_ms: 0,
            lease_ms: LEASE.as_millis().try_into().unwrap(),
            logs: LogLimits::default(),
            origin: OutputSource::default(),
            secrets: BTreeMap::new(),
            resources: Default::default(),
            steps: Default::default(),
            outside: Vec::new(),
            completes: false,
            freeze_for_ms: 0,
            ends_with: None,
            group: None,
            stop_method: Some(StopMethod::default()),
            asks_for_lease: false,
            volume: None,
            used_volumes: Vec::new(),
            shares_mounts: false,
        }
    }

    pub async fn event(&mut self) -> GuardEvent {
        tokio::time::timeout(PATIENCE, self.events.recv()).await.expect("an event in time").unwrap()
    }

    pub async fn started(&mut self) -> (u32, Confinement) {
        match self.event().await {
            GuardEvent::Started { pid, confinement, .. } => (pid, confinement),
            other => panic!("{other:?} instead of a start; {}", self.guards_stderr()),
        }
    }

    pub async fn ended(&mut self) -> (Outcome, bool) {
        match self.event().await {
            GuardEvent::Ended { outcome, confirmed, .. } => (outcome, confirmed),
            other @ GuardEvent::Started { .. } => panic!("{other:?} instead of an end"),
        }
    }

    /// Waits for a confirmed end. If the guard can't report the end and the proof takes long, an unconfirmed one comes
    /// first.
    pub async fn proven_end(&mut self) -> Outcome {
        loop {
            let (outcome, confirmed) = self.ended().await;
            if confirmed {
                return outcome;
            }
        }
    }

    /// Adopts an instance that is ending, and waits for its confirmed end. Its start is reported first if its guard
    /// hasn't recorded the end yet.
    pub async fn adopt_until_proven_end(&mut self) -> Outcome {
        assert_eq!(self.supervisor.adopt().await.unwrap().len(), 1);
        loop {
            if let GuardEvent::Ended { outcome, confirmed: true, .. } = self.event().await {
                return outcome;
            }
        }
    }

    /// Starts an instance and waits until it runs. Returns its host pid and the pid of its guard.
    pub async fn run(&mut self, spec: &GuardSpec) -> (u32, u32) {
        self.supervisor.start(spec.clone()).unwrap();
        let (pid, _) = self.started().await;
        (pid, self.state(spec).guard.unwrap().pid)
    }

    pub fn state(&self, spec: &GuardSpec) -> State {
        State::read(&self.guards(), spec.instance).unwrap()
    }

    pub fn guards_stderr(&self) -> String {
        let words = fs::read_dir(self.guards()).unwrap().filter_map(|entry| {
            let path = entry.ok()?.path();
            path.extension().is_some_and(|e| e == "stderr").then(|| fs::read_to_string(path).ok())?
        });
        words.collect()
    }

    /// CLOCK_BOOTTIME of the last whole stamp, in milliseconds.
    pub fn last_stamp_ms(&self, name: &str) -> Option<u64> {
        let text = fs::read_to_string(self.dir.path().join(name)).ok()?;
        let line = text.lines().rfind(|line| line.split(' ').count() == 2)?;
        let (seconds, hundredths) = line.split(' ').next()?.split_once('.')?;
        Some(seconds.parse::<u64>().ok()? * 1_000 + hundredths.parse::<u64>().ok()? * 10)
    }

    pub async fn until_stamped(&self) {
        until("stamps of both", || {
            self.last_stamp_ms("stamps").is_some() && self.last_stamp_ms("stamps.parent").is_some()
        })
        .await;
    }
}

/// Waits until a workload's shell has carried out its `trap … TERM`. Before that, SIGTERM kills it.
pub async fn until_it_traps_sigterm(pid: u32) {
    let traps = || has_signal_in(pid, "SigCgt", rustix::process::Signal::TERM.as_raw());
    until("the workload to trap SIGTERM", traps).await;
}

/// The processes that have this instance's id in their environment.
pub fn alive(spec: &GuardSpec) -> Vec<u32> {
    let mark = format!("HOLDFAST_INSTANCE={}", spec.instance);
    let pids = fs::read_dir("/proc").unwrap().filter_map(|e| e.ok()?.file_name().to_str()?.parse().ok());
    let marked = |pid: &u32| {
        holdfast_common::proc_strings::environment(*pid)
            .is_ok_and(|env| env.split(|&b| b == 0).any(|entry| entry == mark.as_bytes()))
    };
    pids.filter(marked).collect()
}

pub fn signal(pid: u32, signal: rustix::process::Signal) {
    let pid = rustix::process::Pid::from_raw(pid.cast_signed()).unwrap();
    rustix::process::kill_process(pid, signal).unwrap();
}

pub fn killed(cause: Cause) -> (Outcome, bool) {
    (Outcome::Ran { exit: Exit::Signal(9), cause }, true)
}

pub fn left_cgroup(spec: &GuardSpec, rig: &Rig) -> bool {
    let confinement = rig.state(spec).confinement.unwrap();
    confinement.cgroup.is_some_and(|dir| Path::new(&dir).exists())
}

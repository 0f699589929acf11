//! A machine with a real systemd: a root directory in namespaces. The directory is made once and used by later runs.
//!
//! Tests of units and of packages share this module.

use std::{
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    thread,
    time::{Duration, Instant},
};

/// Installed in the machine beside the smallest system.
const PACKAGES: &str = "systemd-sysv,dbus";
const PROGRAMS: [&str; 6] = ["debootstrap", "unshare", "nsenter", "setpriv", "timeout", "mount"];
/// The programs of root aren't in every user's PATH.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Limits for making the root directory and for one command in the machine, in seconds.
const INSTALL_LIMIT: &str = "900";
const COMMAND_LIMIT: &str = "300";
const BOOT_LIMIT: Duration = Duration::from_secs(60);
const END_LIMIT: Duration = Duration::from_secs(10);

/// What a machine may change.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// Its units, which outlive a boot. It has the host's network.
    #[allow(dead_code, reason = "each of the tests uses one kind")]
    Units,
    /// Everything, until it ends. It has a network of its own.
    #[allow(dead_code, reason = "each of the tests uses one kind")]
    Whole,
    /// The same for one of several hosts, `shop-N` at 10.0.0.N. Its changes outlive a boot, and it can have volumes.
    #[allow(dead_code, reason = "each of the tests uses one kind")]
    Host(u8),
}

pub struct Machine {
    kind: Kind,
    /// The files of a new machine.
    pub root: PathBuf,
    state: PathBuf,
    cgroup: PathBuf,
    /// `unshare`. systemd dies with it.
    process: Option<Child>,
}

/// What this host lacks to run a machine, if anything.
pub fn missing() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("needs root".into());
    }
    let is_there = |name: &&str| PATH.split(':').any(|dir| Path::new(dir).join(name).exists());
    if let Some(missing) = PROGRAMS.iter().find(|name| !is_there(name)) {
        return Some(format!("needs the program {missing}"));
    }
    cgroup2().err().or_else(|| host_suite().err())
}

impl Machine {
    pub fn prepare(kind: Kind) -> Result<Self, String> {
        let cgroup = cgroup2()?;
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let root = make_root(dir)?;
        let prepare = || {
            let state = dir.join(format!("systemd-{}", kind.name()));
            // A run that was killed leaves it.
            let _none = fs::remove_dir_all(&state);
            fs::create_dir_all(state.join("changes"))?;
            fs::create_dir(state.join("opt"))?;
            let cgroup = cgroup.join(format!("holdfast-{}-test-{}", kind.name(), std::process::id()));
            fs::create_dir(&cgroup)?;
            Ok((state, cgroup))
        };
        let (state, cgroup) = prepare().map_err(|e: io::Error| format!("can't prepare the machine: {e}"))?;
        Ok(Self { kind, root, state, cgroup, process: None })
    }

    /// The directory that the machine has as `/opt`.
    pub fn opt(&self) -> PathBuf {
        self.state.join("opt")
    }

    /// The machine dies with the thread that boots it.
    pub fn boot(&mut self) {
        self.shut_down();
        let network: &[&str] = if matches!(self.kind, Kind::Units) { &[] } else { &["--net"] };
        let process = Command::new("sh")
            .args(["-c", "echo $$ >\"$0/cgroup.procs\" && exec \"$@\""])
            .arg(&self.cgroup)
            .args(["setpriv", "--pdeathsig", "KILL", "unshare", "--fork", "--kill-child", "--pid", "--mount"])
            .args(["--uts", "--ipc", "--cgroup"])
            .args(network)
            .args(["sh", "-c", include_str!("boot.sh"), "boot.sh"])
            .args([&self.root, &self.state])
            .arg(self.kind.name())
            .env("PATH", PATH)
            .stdin(Stdio::null())
            .spawn();
        self.process = Some(process.expect("a shell starts"));
        let start = Instant::now();
        let is_up = || {
            let state = self.run(&["systemctl", "is-system-running", "--wait"]);
            matches!(String::from_utf8_lossy(&state.stdout).trim(), "running" | "degraded")
        };
        while !is_up() {
            assert!(start.elapsed() < BOOT_LIMIT, "systemd doesn't start");
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// A process in the machine's network namespace.
    pub fn pid(&self) -> u32 {
        self.process.as_ref().expect("the machine was booted").id()
    }

    /// Runs a command in the machine.
    pub fn run(&self, command: &[&str]) -> Output {
        let unshare = self.pid();
        let children = fs::read_to_string(format!("/proc/{unshare}/task/{unshare}/children"));
        let systemd = children.unwrap_or_default().trim().to_owned();
        Command::new("timeout")
            .args(["--signal=KILL", COMMAND_LIMIT])
            .args(["nsenter", "-m", "-p", "-C", "-i", "-n", "-u", "-r", "-w", "-t"])
            .arg(systemd)
            .args(command)
            .env("PATH", PATH)
            .output()
            .expect("timeout starts")
    }

    /// Shuts the machine down in an orderly way.
    #[allow(dead_code, reason = "one of the tests does this")]
    pub fn power_off(&mut self) {
        self.run(&["systemctl", "poweroff"]);
        let start = Instant::now();
        let process = self.process.as_mut().expect("the machine was booted");
        while process.try_wait().is_ok_and(|ended| ended.is_none()) {
            assert!(start.elapsed() < BOOT_LIMIT, "systemd doesn't stop");
            thread::sleep(Duration::from_millis(50));
        }
    }

    fn shut_down(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        let _ended_before = process.kill();
        let _ended = process.wait();
        let start = Instant::now();
        while remove_below(&self.cgroup).is_err() && start.elapsed() < END_LIMIT {
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Kind {
    fn name(self) -> String {
        match self {
            Self::Units => "units".into(),
            Self::Whole => "whole".into(),
            Self::Host(number) => format!("host-{number}"),
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.shut_down();
        for dir in [fs::remove_dir(&self.cgroup), fs::remove_dir_all(&self.state)] {
            if let Err(error) = dir {
                eprintln!("can't clean up {} and {}: {error}", self.cgroup.display(), self.state.display());
            }
        }
    }
}

/// Removes the control groups below `dir`. Fails while they have processes.
fn remove_below(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_below(&entry.path())?;
            fs::remove_dir(entry.path())?;
        }
    }
    Ok(())
}

/// Where the cgroup2 hierarchy is mounted.
fn cgroup2() -> Result<PathBuf, String> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mount = mounts.lines().find(|line| line.contains(" - cgroup2 "));
    let path = mount.and_then(|line| line.split(' ').nth(4)).ok_or("needs a mounted cgroup2 hierarchy")?;
    Ok(path.into())
}

/// The code name of the host's release.
fn host_suite() -> Result<String, String> {
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let suite = release.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME="));
    Ok(suite.ok_or("needs a host with Debian or a system that is derived from it")?.to_owned())
}

/// Installs the release of the host, because this program needs the libraries that it was built with.
fn make_root(dir: &Path) -> Result<PathBuf, String> {
    // Another test program may need it at the same time.
    let lock = fs::File::create(dir.join("systemd-root.lock")).and_then(|file| file.lock().map(|()| file));
    let _lock = lock.map_err(|e| format!("can't lock the machine's root directory: {e}"))?;
    let root = dir.join("systemd-root");
    if root.exists() {
        return Ok(root);
    }
    let suite = host_suite()?;
    eprintln!("installing {suite} in {}, which takes a minute or more", root.display());
    // A run that was interrupted leaves an incomplete directory.
    let unfinished = dir.join("systemd-root.new");
    let _none = fs::remove_dir_all(&unfinished);
    let mut debootstrap = Command::new("timeout")
        .args([INSTALL_LIMIT, "debootstrap", "--variant=minbase"])
        .arg(format!("--include={PACKAGES}"))
        .arg(suite)
        .arg(&unfinished)
        .env("PATH", PATH)
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|e| format!("can't run debootstrap: {e}"))?;
    let mut log = String::new();
    let read = debootstrap.stdout.take().map(|mut out| out.read_to_string(&mut log));
    let ended = debootstrap.wait();
    if !ended.is_ok_and(|status| status.success()) || !matches!(read, Some(Ok(_))) {
        let last: Vec<&str> = log.lines().rev().take(3).collect();
        return Err(format!("debootstrap has failed: {}", last.join("; ")));
    }
    fs::rename(&unfinished, &root).map_err(|e| format!("can't rename {}: {e}", unfinished.display()))?;
    Ok(root)
}

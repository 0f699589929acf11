//! The process `holdfast rehearsal-init`: the first one of a sandbox. It leaves the host's namespaces and files, gives up the
//! privileges that no namespace contains, and starts the process that rehearses. Then it becomes systemd, or just waits.
//!
//! This contains what a service does by accident or by its nature. It is no barrier against a program of root that tries to
//! break out.

mod kernel_files;
mod systemd;

use crate::{
    INSIDE_COMMAND,
    error::{Context as _, NotTried},
    plan::{self, Outcome},
};
use holdfast_common::kernel::checked;
use holdfast_common::mounts;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{StatVfs, StatVfsMountFlags},
    process::{Pid, Signal, WaitOptions},
    thread::CapabilitySet,
};
use serde::{Deserialize, Serialize};
use std::{
    convert::Infallible,
    fs::{self, File},
    io,
    os::{fd::AsRawFd as _, unix::process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

pub use holdfast_guard::sandbox::OWN_DIRECTORY;

/// Has the `Entrance`, as JSON.
pub const VARIABLE: &str = "HOLDFAST_SANDBOX";
/// In `OWN_DIRECTORY`. Only root can enter it.
pub const PRIVATE: &str = "private";
/// In `OWN_DIRECTORY`.
pub const IMAGES: &str = "private/images.tar";
/// They are empty in the sandbox. An engine there would otherwise start copies of the host's containers.
pub const ENGINE_DIRECTORIES: [&str; 3] = ["/var/lib/docker", "/var/lib/containerd", "/var/lib/containers"];

const NICENESS: i32 = 10;
const NAMESPACES: libc::c_int =
    libc::CLONE_NEWNS | libc::CLONE_NEWNET | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS | libc::CLONE_NEWCGROUP;
/// Each of these acts on the whole host.
pub const HOST_CAPABILITIES: [CapabilitySet; 11] = [
    CapabilitySet::SYS_MODULE,
    CapabilitySet::SYS_RAWIO,
    CapabilitySet::SYS_TIME,
    CapabilitySet::SYS_BOOT,
    CapabilitySet::SYS_PACCT,
    CapabilitySet::MAC_ADMIN,
    CapabilitySet::MAC_OVERRIDE,
    CapabilitySet::SYSLOG,
    CapabilitySet::WAKE_ALARM,
    CapabilitySet::AUDIT_CONTROL,
    CapabilitySet::AUDIT_READ,
];

#[derive(Serialize, Deserialize)]
pub struct Entrance {
    pub root: PathBuf,
    /// The file by which a process enters the control group.
    pub group: PathBuf,
    pub has_units: bool,
}

/// This build, in the sandbox. The host's package may be newer than its agent.
pub fn program() -> PathBuf {
    Path::new(OWN_DIRECTORY).join("holdfast")
}

/// The flags for the overlay of such a file system. The service must fail where it would on the host.
pub fn restrictions(of: &StatVfs) -> libc::c_ulong {
    let all = [(StatVfsMountFlags::NOEXEC, libc::MS_NOEXEC), (StatVfsMountFlags::NOSUID, libc::MS_NOSUID)];
    all.into_iter()
        .filter(|(flag, _)| of.f_flag.contains(*flag))
        .fold(libc::MS_NODEV, |flags, (_, option)| flags | option)
}

pub fn main() -> ExitCode {
    let entrance = std::env::var(VARIABLE).ok().and_then(|text| serde_json::from_str::<Entrance>(&text).ok());
    let Some(entrance) = entrance.filter(|_| rustix::process::getpid().is_init()) else {
        return crate::refuse_direct_call();
    };
    let Err(error) = run(&entrance);
    let _parent_is_gone = plan::send(io::stdout().lock(), &Outcome::from(error));
    ExitCode::FAILURE
}

fn run(entrance: &Entrance) -> Result<Infallible, NotTried> {
    exit_with_parent().to("follow the parent process")?;
    fs::write(&entrance.group, "0").to("enter the control group")?;
    rustix::process::setsid().to("begin a session")?;
    rustix::process::setpriority_process(None, NICENESS).to("lower the priority")?;
    // SAFETY: numbers only.
    checked(unsafe { libc::unshare(NAMESPACES) }).to("create namespaces")?;
    enter(&entrance.root).to("change the root directory")?;
    kernel_files::mount()?;
    for directory in ENGINE_DIRECTORIES {
        empty(Path::new(directory)).to(format_args!("hide {directory}"))?;
    }
    if entrance.has_units {
        systemd::prepare().to("prepare systemd")?;
    }
    // As after a boot. The workloads then see the mounts of their data, which are made later.
    mounts::change(Path::new("/"), libc::MS_REC | libc::MS_SHARED).to("share the mounts")?;
    for capability in HOST_CAPABILITIES {
        rustix::thread::remove_capability_from_bounding_set(capability).to("give up a capability")?;
    }
    let mut inside = Command::new(program());
    let inside =
        inside.arg0("holdfast").arg(INSIDE_COMMAND).env_remove(VARIABLE).spawn().to("start a process")?;
    if entrance.has_units {
        return Err(systemd::exec()).to("start systemd");
    }
    let inside = Pid::from_child(&inside);
    loop {
        let exited = rustix::io::retry_on_intr(|| rustix::process::wait(WaitOptions::empty())).to("wait")?;
        if exited.is_some_and(|(pid, _)| pid == inside) {
            std::process::exit(0);
        }
    }
}

/// The parent is in another PID namespace, so only its pipe shows whether it has exited already.
fn exit_with_parent() -> io::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    let output = io::stdout();
    match poll(&mut [PollFd::new(&output, PollFlags::ERR)], Some(&Timespec::default()))? {
        0 => Ok(()),
        _ => Err(io::ErrorKind::BrokenPipe.into()),
    }
}

/// Afterwards the mount namespace has nothing but the tree at `root`.
fn enter(root: &Path) -> io::Result<()> {
    let (tree, namespace) = (File::open(root)?, File::open("/proc/self/ns/mnt")?);
    // A host may itself be a changed root. This returns to the real root of the namespace, which is the one to replace.
    // SAFETY: numbers only.
    checked(unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNS) })?;
    mounts::change(Path::new("/"), libc::MS_REC | libc::MS_PRIVATE)?;
    rustix::process::fchdir(tree)?;
    rustix::process::pivot_root(".", ".")?;
    mounts::detach(Path::new("."))?;
    std::env::set_current_dir("/")
}

/// Covers the directory with an empty one of the scratch file system.
fn empty(directory: &Path) -> io::Result<()> {
    let name = directory.display().to_string().replace('/', "-");
    let source = Path::new(OWN_DIRECTORY).join(PRIVATE).join(name);
    fs::create_dir(&source)?;
    let point = mounts::resolve(directory);
    // A link may lead to a disk that the sandbox lacks.
    if point.is_symlink() {
        fs::remove_file(&point)?;
    }
    fs::create_dir_all(&point)?;
    mounts::bind(&source, &point)
}

//! The processes of the host. The guard runs this process in a PID namespace, whose `/proc` shows neither the engine
//! nor the container.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::fd::AsRawFd as _,
    path::PathBuf,
    ptr, thread,
};

/// The host's `/proc`.
pub struct Processes(File);

impl Processes {
    pub fn open() -> io::Result<Self> {
        let covered = thread::Builder::new().spawn(open_covered)?.join().ok().and_then(Result::ok);
        match covered.map(Self).filter(|covered| covered.path(1, "").exists()) {
            Some(covered) => Ok(covered),
            None => File::open("/proc").map(Self),
        }
    }

    pub fn all(&self) -> BTreeSet<u32> {
        let entries = fs::read_dir(self.root()).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
    }

    pub fn path(&self, pid: u32, file: &str) -> PathBuf {
        self.root().join(pid.to_string()).join(file)
    }

    /// Empty if the process has ended.
    pub fn read(&self, pid: u32, file: &str) -> String {
        fs::read_to_string(self.path(pid, file)).unwrap_or_default()
    }

    pub fn parent(&self, pid: u32) -> Option<u32> {
        self.read(pid, "status").lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok())
    }

    /// The oldest process of this program, unless the ids have wrapped.
    pub fn find(&self, program: &str) -> Option<u32> {
        self.all().into_iter().find(|pid| self.read(*pid, "comm").trim_end() == program)
    }

    fn root(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}

/// Opens what `/proc` is mounted on. It is unmounted only in a private copy of the mounts, which ends with the thread.
fn open_covered() -> io::Result<File> {
    let (none, private) = (ptr::null(), libc::MS_REC | libc::MS_PRIVATE);
    // SAFETY: numbers, and strings that live through the calls. The file descriptors stay shared.
    let is_uncovered = unsafe {
        libc::unshare(libc::CLONE_NEWNS) == 0
            && libc::mount(none, c"/proc".as_ptr(), none, private, ptr::null()) == 0
            && is_private_below()
            && libc::umount2(c"/proc".as_ptr(), libc::MNT_DETACH) == 0
    };
    if is_uncovered { File::open("/proc") } else { Err(io::Error::last_os_error()) }
}

/// Whether `/proc` is mounted on another `/proc` that has no peers. Otherwise an unmount would spread to those.
fn is_private_below() -> bool {
    let mounts = fs::read_to_string("/proc/thread-self/mountinfo").unwrap_or_default();
    let at_proc: Vec<&str> = mounts.lines().filter(|line| line.split(' ').nth(4) == Some("/proc")).collect();
    let id = |line: &str, field: usize| line.split(' ').nth(field).map(str::to_owned);
    let top = at_proc.iter().find(|line| !at_proc.iter().any(|other| id(other, 1) == id(line, 0)));
    top.is_some_and(|top| {
        at_proc.iter().any(|below| id(below, 0) == id(top, 1) && !below.contains(" shared:"))
    })
}

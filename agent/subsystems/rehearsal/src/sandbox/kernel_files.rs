//! The sandbox's own `/dev`, `/proc` and `/sys`. They have no disk and no console, and the host's settings are read-only.

use crate::error::{Context as _, NotTried};
use holdfast_common::mounts;
use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use std::{
    fs, io,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
};

const PLAIN: libc::c_ulong = libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC;
/// With their major and minor numbers. A tunnel only reaches the sandbox's own network.
const DEVICES: [(&str, u32, u32); 7] = [
    ("/dev/null", 1, 3),
    ("/dev/zero", 1, 5),
    ("/dev/full", 1, 7),
    ("/dev/random", 1, 8),
    ("/dev/urandom", 1, 9),
    ("/dev/tty", 5, 0),
    ("/dev/net/tun", 10, 200),
];
const LINKS: [(&str, &str); 5] = [
    ("/dev/ptmx", "pts/ptmx"),
    ("/dev/fd", "/proc/self/fd"),
    ("/dev/stdin", "/proc/self/fd/0"),
    ("/dev/stdout", "/proc/self/fd/1"),
    ("/dev/stderr", "/proc/self/fd/2"),
];

pub fn mount() -> Result<(), NotTried> {
    attach("proc", "/proc", PLAIN, "").to("mount /proc")?;
    holdfast_guard::sandbox::protect_kernel_settings().to("make /proc/sys read-only")?;
    attach("sysfs", "/sys", PLAIN | libc::MS_RDONLY, "").to("mount /sys")?;
    attach("cgroup2", "/sys/fs/cgroup", PLAIN, "").to("mount the control groups")?;
    // A group that passes controllers on can't have processes. systemd would use the same name.
    fs::create_dir("/sys/fs/cgroup/init.scope").to("create a control group")?;
    fs::write("/sys/fs/cgroup/init.scope/cgroup.procs", "0").to("enter a control group")?;
    provide_devices().to("create /dev")
}

fn provide_devices() -> io::Result<()> {
    attach("tmpfs", "/dev", libc::MS_NOSUID, "mode=755")?;
    attach("devpts", "/dev/pts", libc::MS_NOSUID | libc::MS_NOEXEC, "newinstance,ptmxmode=666,mode=620")?;
    attach("tmpfs", "/dev/shm", libc::MS_NOSUID | libc::MS_NODEV, "mode=1777")?;
    fs::create_dir("/dev/net")?;
    for (path, major, minor) in DEVICES {
        mknodat(CWD, path, FileType::CharacterDevice, Mode::empty(), makedev(major, minor))?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
    }
    LINKS.into_iter().try_for_each(|(link, target)| symlink(target, link))
}

fn attach(kind: &str, point: &str, flags: libc::c_ulong, options: &str) -> io::Result<()> {
    fs::create_dir_all(point)?;
    mounts::attach(Path::new(kind), Path::new(point), kind, flags, options)
}

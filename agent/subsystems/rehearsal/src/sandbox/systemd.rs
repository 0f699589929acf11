//! Boots the host's systemd in the sandbox, with only its bus and its journal. A unit then gets what it requires, and
//! nothing else that the host starts at a boot.

use holdfast_guard::sandbox::{OF_HOST, OF_SANDBOX};
use std::{
    fs, io,
    os::unix::{fs::symlink, process::CommandExt as _},
    path::Path,
    process::{Command, Stdio},
};

const PROGRAMS: [&str; 2] = ["/usr/lib/systemd/systemd", "/lib/systemd/systemd"];
const TARGET: &str = "holdfast-rehearsal.target";
const TARGET_TEXT: &str = "[Unit]\nDefaultDependencies=no\nWants=dbus.socket dbus.service systemd-journald.service \
    systemd-journald-dev-log.socket\n";
const UNIT_DIRECTORIES: [&str; 4] = [
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
/// Units depend on these without needing what the host has added to them.
const BOOT_TARGETS: [&str; 16] = [
    "sysinit",
    "basic",
    "sockets",
    "timers",
    "paths",
    "local-fs",
    "remote-fs",
    "cryptsetup",
    "network-pre",
    "network",
    "network-online",
    "nss-lookup",
    "time-set",
    "time-sync",
    "getty",
    "multi-user",
];
/// They would remount the overlays, clean /tmp, or replace the sandbox's network.
const MASKED: [&str; 7] = [
    "systemd-remount-fs.service",
    "systemd-tmpfiles-setup.service",
    "systemd-journal-flush.service",
    "systemd-networkd.service",
    "networking.service",
    "NetworkManager.service",
    "tmp.mount",
];

/// All these changes go to the overlays.
pub fn prepare() -> io::Result<()> {
    for directory in UNIT_DIRECTORIES {
        for target in BOOT_TARGETS {
            for list in ["wants", "requires"] {
                remove(&Path::new(directory).join(format!("{target}.target.{list}")))?;
            }
        }
    }
    for unit in MASKED {
        let link = Path::new(UNIT_DIRECTORIES[0]).join(unit);
        remove(&link).and_then(|()| symlink("/dev/null", &link))?;
    }
    for table in ["/etc/fstab", "/etc/crypttab"] {
        remove(Path::new(table))?;
    }
    // Otherwise journalctl would read the host's journal, too.
    super::empty(Path::new("/var/log/journal"))?;
    fs::create_dir_all("/run/systemd/system/service.d")?;
    fs::write("/run/systemd/system/service.d/zz-holdfast-rehearsal.conf", settings_of_all_services())?;
    fs::write(Path::new("/run/systemd/system").join(TARGET), TARGET_TEXT)
}

/// Options such as `ProtectProc=` give a service a new mount of /proc, in which the host's settings would be writable.
fn settings_of_all_services() -> String {
    let of_host = OF_HOST.map(|path| format!("-{}", path.to_string_lossy())).join(" ");
    format!("[Service]\nReadOnlyPaths={of_host}\nReadWritePaths=-{}\n", OF_SANDBOX.to_string_lossy())
}

/// Returns only with an error.
pub fn exec() -> io::Error {
    let program = PROGRAMS.into_iter().find(|program| Path::new(program).exists()).unwrap_or(PROGRAMS[0]);
    let mut command = Command::new(program);
    command.arg(format!("--unit={TARGET}")).env_clear().env("container", "holdfast");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).exec()
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(about) if about.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

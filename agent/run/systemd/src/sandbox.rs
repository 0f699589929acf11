//! Lets `holdfast unit-may-start` run in a unit that has another view of the file system than the host.
//!
//! The prefix "+" of a command lifts most restrictions of a unit, but not its mounts and its root directory. These can
//! hide the program, its libraries and the lease. Such a unit gets `/proc/1` of the host at `INIT`, and the command goes
//! through the link `root` in it. The kernel lets only processes with all privileges of systemd follow this link.

use crate::{
    drop_in::{escape, program},
    mounts::{Bind, Mounts, Root},
    preload,
};
use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

const INIT: &str = "/run/holdfast/init";
const HOST_ROOT: &str = "/run/holdfast/init/root";

/// What the commands of a unit see of the host's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    Host,
    /// Mounts or a root directory may hide some.
    Changed,
    /// The root is another one and may be read-only. systemd gives the service an empty /run, but not commands with "+".
    OwnRoot,
}

impl View {
    pub(crate) fn of(mounts: &Mounts) -> Self {
        if !(mounts.is_root_for_start_only || matches!(mounts.root, Root::Host)) {
            return if mounts.has_empty_run { Self::OwnRoot } else { Self::Changed };
        }
        if mount_points_inside(mounts).is_empty() { Self::Host } else { Self::Changed }
    }

    /// The lines that the drop-in needs for `command`.
    pub(crate) fn mounts(self) -> String {
        let bind = format!("BindReadOnlyPaths=/proc/1:{INIT}:norbind\n");
        match self {
            Self::Host => String::new(),
            Self::Changed => bind,
            Self::OwnRoot => format!("TemporaryFileSystem=/run\n{bind}"),
        }
    }

    /// The words of a command that run `exe`. `maps` is the content of its `/proc/PID/maps`.
    pub(crate) fn command(self, exe: &Path, maps: &str) -> String {
        let exe = program(exe);
        if self == Self::Host {
            return exe;
        }
        // The kernel would look for the dynamic loader in the unit's view, and that for the libraries.
        let files = maps.lines().filter_map(|line| line[line.find('/')?..].rsplit_once('/'));
        let libraries: Vec<(&str, &str)> = files.filter(|(_, name)| name.contains(".so")).collect();
        let Some((dir, loader)) = libraries.iter().find(|(_, name)| name.starts_with("ld-")) else {
            return format!("{HOST_ROOT}{exe}");
        };
        let loader = program(&Path::new(dir).join(loader));
        let dirs: BTreeSet<String> =
            libraries.iter().map(|(dir, _)| format!("{HOST_ROOT}{}", escape(dir))).collect();
        format!("{HOST_ROOT}{loader} --library-path {} {HOST_ROOT}{exe}", Vec::from_iter(dirs).join(":"))
    }
}

/// The paths below which the service sees other files than the host.
pub(crate) fn mount_points(mounts: &Mounts) -> Vec<PathBuf> {
    if matches!(mounts.root, Root::Host) { mount_points_inside(mounts) } else { vec!["/".into()] }
}

/// The same, apart from the root.
fn mount_points_inside(mounts: &Mounts) -> Vec<PathBuf> {
    let hides = |bind: &&Bind| {
        bind.source != bind.destination && bind.destination != *INIT && bind.destination != *preload::FILE
    };
    let binds = mounts.binds.iter().filter(hides).map(|bind| &bind.destination);
    mounts.temporary.iter().chain(binds).chain(&mounts.images).cloned().collect()
}

/// Makes this process see the files of the host, if it runs in such a unit.
pub(crate) fn leave() -> io::Result<()> {
    if Path::new(HOST_ROOT).exists() { std::os::unix::fs::chroot(HOST_ROOT) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_and_its_libraries_are_those_of_the_host() {
        let exe = Path::new("/usr/bin/holdfast");
        let alone = "5500-5600 r--p 00000000 fe:00 17   /usr/bin/holdfast\n7f00-7f01 rw-p 00000000 00:00 0   [stack]\n";
        let linked = format!(
            "{alone}7f10-7f11 r--p 00000000 fe:00 18   /usr/lib/x/libc.so.6\n\
             7f20-7f21 r--p 00000000 fe:00 19   /usr/lib/x/ld-linux.so.2 (deleted)\n"
        );
        assert_eq!(View::Host.command(exe, &linked), "/usr/bin/holdfast");
        assert_eq!(View::Changed.command(exe, alone), "/run/holdfast/init/root/usr/bin/holdfast");
        assert_eq!(
            View::OwnRoot.command(exe, &linked).replace(HOST_ROOT, "@"),
            "@/usr/lib/x/ld-linux.so.2 --library-path @/usr/lib/x @/usr/bin/holdfast"
        );
    }
}

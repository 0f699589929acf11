//! Lets `holdfast unit-may-start` run in a unit that has another view of the file system than the host.
//!
//! The prefix "+" of a command lifts most restrictions of a unit, but not its mounts and its root directory. These can
//! hide the program, its libraries and the lease. Such a unit gets `/proc/1` of the host at `INIT`, and the command goes
//! through the link `root` in it. The kernel lets only processes with all privileges of systemd follow this link.

use crate::{
    drop_in::{escape, program},
    manager::{Manager, SystemdError},
    preload,
};
use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};
use zbus::OwnedObjectPath;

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

/// A bind mount: source, destination, whether the source may be missing, and flags.
pub(crate) type Bind = (String, String, bool, u64);
/// An image that is mounted: source, destination, whether the source may be missing, and options by partition.
type Image = (String, String, bool, Vec<(String, String)>);

impl View {
    pub(crate) async fn of(manager: &Manager, unit: &OwnedObjectPath) -> Result<Self, SystemdError> {
        let directory: String = manager.service_property(unit, "RootDirectory").await?;
        let image: String = manager.service_property(unit, "RootImage").await?;
        let start_only: bool = manager.service_property(unit, "RootDirectoryStartOnly").await?;
        if !(start_only || directory.is_empty() && image.is_empty()) {
            let has_empty_run: bool = manager.service_property(unit, "MountAPIVFS").await?;
            return Ok(if has_empty_run { Self::OwnRoot } else { Self::Changed });
        }
        let is_changed = !mounts_inside(manager, unit).await?.is_empty();
        Ok(if is_changed { Self::Changed } else { Self::Host })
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
pub(crate) async fn mount_points(
    manager: &Manager,
    unit: &OwnedObjectPath,
) -> Result<Vec<PathBuf>, SystemdError> {
    for setting in ["RootDirectory", "RootImage"] {
        if !manager.service_property::<String>(unit, setting).await?.is_empty() {
            return Ok(vec!["/".into()]);
        }
    }
    mounts_inside(manager, unit).await
}

/// The same, apart from the root.
async fn mounts_inside(manager: &Manager, unit: &OwnedObjectPath) -> Result<Vec<PathBuf>, SystemdError> {
    let temporary: Vec<(String, String)> = manager.service_property(unit, "TemporaryFileSystem").await?;
    let mut binds: Vec<Bind> = manager.service_property(unit, "BindPaths").await?;
    binds.extend(manager.service_property::<Vec<Bind>>(unit, "BindReadOnlyPaths").await?);
    let hides = |(source, destination, ..): &Bind| {
        source != destination && ![INIT, preload::FILE].contains(&destination.as_str())
    };
    // Versions before 247 don't have this setting.
    let images: Vec<Image> = manager.service_property(unit, "MountImages").await.unwrap_or_default();
    let mut points: Vec<PathBuf> = temporary.into_iter().map(|(path, _)| path.into()).collect();
    points.extend(binds.into_iter().filter(hides).map(|(_, destination, ..)| PathBuf::from(destination)));
    points.extend(images.into_iter().map(|(_, destination, ..)| PathBuf::from(destination)));
    Ok(points)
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

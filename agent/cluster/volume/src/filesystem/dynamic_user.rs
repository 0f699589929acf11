//! Prepares the directory of a unit with `DynamicUser=` on a host where that unit has never run.
//!
//! systemd keeps such a directory in `/var/lib/private`, behind a symbolic link. If it finds a directory in the place of the
//! link, it renames that, which fails for a mount point.

use crate::{
    error::{Context as _, Error, if_exists},
    host,
};
use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt as _, symlink},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

const PRIVATE: &str = "private";
const SETTINGS: [(&str, &str); 3] =
    [("StateDirectory", "/var/lib"), ("CacheDirectory", "/var/cache"), ("LogsDirectory", "/var/log")];

/// Leaves a path alone that has files.
pub fn provide_directory(unit: &str, path: &Path) -> Result<(), Error> {
    let Some((setting, base)) = SETTINGS.into_iter().find(|(_, base)| path.starts_with(base)) else {
        return Ok(());
    };
    let base = Path::new(base);
    if path.starts_with(base.join(PRIVATE)) {
        return create_private(base);
    }
    if path.is_symlink() || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some()) {
        return Ok(());
    }
    // If systemd doesn't answer, the start of the unit reports that.
    let shown = show(unit, setting).unwrap_or_default();
    let name = private_directories(&shown, setting).find(|name| path.starts_with(base.join(name)));
    name.map_or(Ok(()), |name| link(base, Path::new(name)))
}

fn show(unit: &str, setting: &str) -> Option<String> {
    let mut command = Command::new(host::program("timeout").ok()?);
    command.arg("5").arg(host::program("systemctl").ok()?);
    // From another PID namespace, systemd is reached only through D-Bus.
    command.env("SYSTEMCTL_FORCE_BUS", "1");
    command.args(["show", &format!("--property=DynamicUser,{setting}"), "--", unit]);
    String::from_utf8(command.stdin(Stdio::null()).output().ok()?.stdout).ok()
}

fn private_directories<'s>(shown: &'s str, setting: &str) -> impl Iterator<Item = &'s str> {
    let is_dynamic = shown.lines().any(|line| line == "DynamicUser=yes");
    let names = shown.lines().find_map(|line| line.strip_prefix(setting)?.strip_prefix('='));
    names.filter(|_| is_dynamic).unwrap_or_default().split_whitespace()
}

/// systemd refuses it with any other mode.
fn create_private(base: &Path) -> Result<(), Error> {
    let private = base.join(PRIVATE);
    match fs::DirBuilder::new().mode(0o700).create(&private) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other.at("create", &private),
    }
}

fn link(base: &Path, name: &Path) -> Result<(), Error> {
    let (public, private) = (base.join(name), base.join(PRIVATE).join(name));
    // This removes only an empty directory.
    if public.is_symlink() || if_exists(fs::remove_dir(&public)).is_err() {
        return Ok(());
    }
    create_private(base)?;
    fs::create_dir_all(&private).at("create", &private)?;
    public.parent().map_or(Ok(()), fs::create_dir_all).at("create", &public)?;
    let up: PathBuf = name.components().skip(1).map(|_| "..").collect();
    symlink(up.join(PRIVATE).join(name), &public).at("create", &public)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn only_the_directories_of_a_dynamic_user_are_private() {
        let names = |shown| Vec::from_iter(private_directories(shown, "StateDirectory"));
        assert_eq!(names("DynamicUser=yes\nStateDirectory=app shop/db\n"), ["app", "shop/db"]);
        assert_eq!(names("DynamicUser=no\nStateDirectory=app\n"), [""; 0]);
    }

    #[test]
    fn the_link_is_that_of_systemd_and_replaces_no_files() {
        let place = tempfile::tempdir().unwrap();
        let base = place.path();
        fs::create_dir_all(base.join("filled/rows")).unwrap();
        fs::create_dir(base.join("empty")).unwrap();
        for name in ["filled", "empty", "shop/db", "shop/db"] {
            link(base, Path::new(name)).unwrap();
        }
        assert!(base.join("filled/rows").is_dir() && !base.join("filled").is_symlink());
        assert_eq!(fs::read_link(base.join("empty")).unwrap(), Path::new("private/empty"));
        assert_eq!(fs::read_link(base.join("shop/db")).unwrap(), Path::new("../private/shop/db"));
        assert_eq!(fs::metadata(base.join(PRIVATE)).unwrap().mode() & 0o777, 0o700);
    }
}

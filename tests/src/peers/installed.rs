//! Finds installed programs.

use std::path::PathBuf;

/// Directories with servers that not every user's `PATH` contains.
const ALSO_IN: &str = "/usr/sbin:/sbin";

#[must_use]
pub fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let places = std::env::split_paths(&path).chain(std::env::split_paths(ALSO_IN));
    places.map(|place| place.join(name)).find(|file| file.is_file())
}

/// A sentence about the first of these programs that is missing, if any. Each program comes with its Debian package.
#[must_use]
pub fn missing(programs: &[(&str, &str)]) -> Option<String> {
    let (name, package) = programs.iter().find(|(name, _)| program(name).is_none())?;
    Some(format!("no {name} here: `.ci/install` installs it, from Debian's package {package}"))
}

/// Whether this process runs as root. Some servers can only be started as root, and drop its privileges later.
#[must_use]
pub fn is_root() -> bool {
    // SAFETY: geteuid only reads, and can't fail.
    unsafe { libc::geteuid() == 0 }
}

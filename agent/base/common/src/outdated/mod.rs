//! Finds the programs and libraries that a process still runs although an upgrade has replaced or removed them.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    fs,
    io::{self, BufRead, BufReader},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

/// What the kernel appends to the path of a file that has lost its name.
const DELETED: &[u8] = b" (deleted)";
/// Shared and anonymous memory, which the kernel shows as deleted files.
const MEMORY: [&str; 5] = ["/memfd:", "/SYSV", "/dev/", "/anon_hugepage", "/["];
/// Only package managers write below these directories.
const SYSTEM_LIBRARIES: [&str; 5] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/libexec"];
/// Names of directories into which programs unpack code, to delete it once it is loaded.
const TEMPORARY: [&str; 5] = ["tmp", "temp", "run", "cache", ".cache"];

/// The outdated programs and libraries of a process, sorted. Code that the process has generated or unpacked for itself
/// isn't outdated, because a restart would change nothing.
///
/// Blocks while the process or the disk of such a file hangs, so never call it on the agent's main thread.
pub fn replaced_files(pid: u32) -> io::Result<Vec<PathBuf>> {
    let deleted = deleted_code(BufReader::new(fs::File::open(format!("/proc/{pid}/maps"))?))?;
    if deleted.is_empty() {
        return Ok(Vec::new());
    }
    let (program, root) = (program(pid)?, PathBuf::from(format!("/proc/{pid}/root")));
    let root_path = fs::read_link(&root)?;
    let outdated = |file: PathBuf| {
        let own_view = seen_from(&root_path, &file);
        let inside_root = root.join(own_view.strip_prefix("/").unwrap_or(&own_view));
        // A file that was loaded before a chroot lies outside of the root.
        (was_installed(&own_view, &program) || has_successor(&inside_root) || has_successor(&file))
            .then_some(own_view)
    };
    Ok(deleted.into_iter().filter_map(outdated).collect())
}

/// The path of a process's program as the process sees it, also if the file has been replaced since.
pub fn program(pid: u32) -> io::Result<PathBuf> {
    let link = fs::read_link(format!("/proc/{pid}/exe"))?;
    let path = link.as_os_str().as_bytes().strip_suffix(DELETED).map(installed_path).unwrap_or(link);
    Ok(seen_from(&fs::read_link(format!("/proc/{pid}/root"))?, &path))
}

/// The kernel's paths begin with the process's root directory if the process is in a chroot. If the whole host is in
/// one, that applies to each process with a mount namespace of its own.
fn seen_from(root: &Path, file: &Path) -> PathBuf {
    Path::new("/").join(file.strip_prefix(root).unwrap_or(file))
}

/// The deleted files of which `/proc/PID/maps` has a private executable mapping. Compilers use shared ones.
fn deleted_code(maps: impl BufRead) -> io::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for line in maps.split(b'\n') {
        let line = line?;
        let Some(line) = line.strip_suffix(DELETED) else { continue };
        let mut fields = line.splitn(6, |byte| *byte == b' ');
        let (Some(permissions), Some(path)) = (fields.nth(1), fields.nth(3)) else { continue };
        let path = path.trim_ascii_start();
        if permissions.ends_with(b"xp") && !MEMORY.iter().any(|name| path.starts_with(name.as_bytes())) {
            files.insert(installed_path(path));
        }
    }
    Ok(files)
}

/// Removes the suffix that dpkg or rpm gives a file while replacing it.
fn installed_path(path: &[u8]) -> PathBuf {
    let of_rpm = match path.split_last_chunk::<9>() {
        Some((path, [b';', id @ ..])) if id.iter().all(u8::is_ascii_hexdigit) => Some(path),
        _ => None,
    };
    let of_dpkg = path.strip_suffix(b".dpkg-new").or(path.strip_suffix(b".dpkg-tmp"));
    OsStr::from_bytes(of_rpm.or(of_dpkg).unwrap_or(path)).into()
}

/// Whether the path alone shows that a deleted file wasn't a temporary one.
fn was_installed(file: &Path, program: &Path) -> bool {
    let is_temporary = file.iter().any(|part| TEMPORARY.iter().any(|name| part == *name));
    let is_system_library = SYSTEM_LIBRARIES.iter().any(|directory| file.starts_with(directory));
    !is_temporary && (file == program || is_system_library || without_version(file).is_some())
}

/// Whether the file exists again, or another version of the library does.
fn has_successor(file: &Path) -> bool {
    let other_version = |(name, directory)| {
        let mut siblings = fs::read_dir(directory).into_iter().flatten().flatten();
        siblings.any(|sibling| without_version(&sibling.path()) == Some(name))
    };
    file.exists() || without_version(file).zip(file.parent()).is_some_and(other_version)
}

/// `libz` for `libz.so.1.2.13` and for `libz-1.2.so`.
fn without_version(file: &Path) -> Option<&str> {
    let is_version = |text: &str| text.starts_with(|first: char| first.is_ascii_digit());
    let file = file.file_name()?.to_str()?;
    match file.strip_suffix(".so") {
        // A number without a dot is more likely the random part of a temporary name.
        Some(stem) => stem.rsplit_once('-').filter(|(_, version)| version.contains('.')),
        None => file.split_once(".so."),
    }
    .and_then(|(name, version)| is_version(version).then_some(name))
}

#[cfg(test)]
mod tests;

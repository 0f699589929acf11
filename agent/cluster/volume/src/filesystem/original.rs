//! Finds the processes and containers that still use the original of an adopted directory.

use crate::error::{Context as _, Error};
use cluster_core::ledger::VolumeReport;
use holdfast_common::mounts;
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

fn processes() -> io::Result<impl Iterator<Item = u32>> {
    Ok(fs::read_dir("/proc")?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()))
}

/// A process that Holdfast doesn't run would continue to write to the old files.
pub(super) fn check_no_writer(directory: &Path) -> Result<(), Error> {
    for pid in processes().to("list the processes")? {
        if let Some(path) = open_for_writing(pid, directory).or_else(|| mapped_for_writing(pid, directory)) {
            return Err(Error::InUse { pid, path });
        }
    }
    Ok(())
}

fn open_for_writing(pid: u32, directory: &Path) -> Option<PathBuf> {
    fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten().find_map(|descriptor| {
        let path = fs::read_link(descriptor.path()).ok().filter(|path| path.starts_with(directory))?;
        let writes = descriptor.metadata().is_ok_and(|link| link.mode() & libc::S_IWUSR != 0);
        // In a container, the same path may be another file.
        let identity = |path: &Path| fs::metadata(path).ok().map(|about| (about.dev(), about.ino()));
        (writes && identity(&path)? == identity(&descriptor.path())?).then_some(path)
    })
}

/// A mapping stays when its descriptor is closed.
fn mapped_for_writing(pid: u32, directory: &Path) -> Option<PathBuf> {
    let mappings = fs::read(format!("/proc/{pid}/maps")).ok()?;
    String::from_utf8_lossy(&mappings).lines().find_map(|mapping| {
        let mut fields = mapping.splitn(6, ' ');
        fields.nth(1).filter(|permissions| permissions.contains('w') && permissions.ends_with('s'))?;
        let inode: u64 = fields.nth(2)?.parse().ok()?;
        let path = Path::new(fields.next()?.trim_start());
        (path.starts_with(directory) && fs::metadata(path).ok()?.ino() == inode).then(|| path.to_owned())
    })
}

/// Those with an open file, their working directory or a mount in `kept`. Of those that share a mount, only the first is named.
pub fn users_of(kept: &Path) -> Vec<String> {
    search(kept, Scope::FilesAndMounts)
}

/// Only those with a mount, such as containers. This doesn't read the open files of all processes, so it can be repeated often.
pub fn mounters_of(kept: &Path) -> Vec<String> {
    search(kept, Scope::Mounts)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Mounts,
    FilesAndMounts,
}

fn search(kept: &Path, scope: Scope) -> Vec<String> {
    let own_program = fs::read_link("/proc/self/exe").ok();
    // Each mount of a file system would match its root.
    let inner_path = mounts::within_file_system(kept).filter(|path| path.parent().is_some());
    let mut namespaces = BTreeSet::new();
    let uses = |pid: &u32| {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let has_open_file = || {
            let descriptors =
                fs::read_dir(process.join("fd")).into_iter().flatten().flatten().map(|entry| entry.path());
            let mut links =
                descriptors.chain([process.join("cwd")]).filter_map(|link| fs::read_link(link).ok());
            links.any(|path| path.starts_with(kept))
        };
        let is_first =
            fs::read_link(process.join("ns/mnt")).is_ok_and(|namespace| namespaces.insert(namespace));
        // The agent reads the directory for its inventory.
        let is_holdfast =
            || fs::read_link(process.join("exe")).is_ok_and(|program| Some(program) == own_program);
        (scope == Scope::FilesAndMounts && has_open_file() && !is_holdfast())
            || (is_first && inner_path.as_ref().is_some_and(|within| has_mount_of(&process, kept, within)))
    };
    let describe = |pid| {
        let program = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
        let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        let container = container_of(&groups).map(|id| format!(" in container {id}")).unwrap_or_default();
        Some(format!("{}{container} (process {pid})", program.trim_end()))
    };
    processes()
        .into_iter()
        .flatten()
        .filter(uses)
        .filter_map(describe)
        .take(VolumeReport::NAMES_MAX)
        .collect()
}

/// The id as `docker ps` shows it. Docker and Podman put the whole id into the name of a container's control group.
fn container_of(control_groups: &str) -> Option<&str> {
    control_groups.split(|letter: char| !letter.is_ascii_hexdigit()).rfind(|word| word.len() == 64)?.get(..12)
}

/// The table has the device of each mount, and the path of its source within that device.
fn has_mount_of(process: &Path, kept: &Path, inner_path: &Path) -> bool {
    let Ok(about) = fs::metadata(kept) else { return false };
    let device = format!("{}:{}", rustix::fs::major(about.dev()), rustix::fs::minor(about.dev()));
    let table = fs::read(process.join("mountinfo")).unwrap_or_default();
    String::from_utf8_lossy(&table).lines().any(|line| {
        let mut fields = line.split(' ').skip(2);
        fields.next() == Some(&device)
            && fields.next().is_some_and(|source| mounts::unescape(source).starts_with(inner_path))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_recognised_by_its_control_group() {
        let id = "0123456789abcdef".repeat(4);
        for group in [format!("0::/system.slice/docker-{id}.scope\n"), format!("4:memory:/docker/{id}\n")] {
            assert_eq!(container_of(&group), Some("0123456789ab"));
        }
        assert_eq!(container_of("0::/system.slice/nginx.service\n"), None);
    }

    #[test]
    fn a_writable_mapping_without_a_descriptor_is_found() {
        use rustix::mm::{MapFlags, ProtFlags, mmap};
        let place = tempfile::tempdir().unwrap();
        let directory = place.path().canonicalize().unwrap();
        let path = directory.join("a counter");
        fs::write(&path, "0").unwrap();
        let found_with = |access| {
            let file = fs::File::options().read(true).write(true).open(&path).unwrap();
            // SAFETY: a new mapping, which is never used.
            unsafe { mmap(std::ptr::null_mut(), 1, access, MapFlags::SHARED, file, 0) }.unwrap();
            mapped_for_writing(std::process::id(), &directory)
        };
        assert_eq!(found_with(ProtFlags::READ), None);
        assert_eq!(found_with(ProtFlags::READ | ProtFlags::WRITE), Some(path.clone()));
    }

    #[test]
    fn a_reader_is_named_until_it_exits() {
        let place = tempfile::tempdir().unwrap();
        let (path, kept) = (place.path().join("app"), place.path().join("app.kept-1"));
        fs::create_dir(&path).unwrap();
        fs::write(path.join("index.html"), "").unwrap();
        let file = fs::File::open(path.join("index.html")).unwrap();
        let mut reader = std::process::Command::new("sleep").arg("600").stdin(file).spawn().unwrap();
        fs::rename(&path, &kept).unwrap();
        let users = users_of(&kept);
        reader.kill().and_then(|()| reader.wait()).unwrap();
        assert!(users.iter().any(|user| user.ends_with(&format!("(process {})", reader.id()))), "{users:?}");
        assert_eq!(users_of(&kept), [""; 0]);
    }
}

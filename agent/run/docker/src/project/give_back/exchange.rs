//! Puts a copy of the data in the place of a volume or directory of this host, and keeps what was there. Blocks.

use cluster_core::ledger::FoundDirectory;
use holdfast_common::size::size;
use holdfast_compose::{
    Error as ProjectError,
    config::Request,
    storage::{keep_aside, sync},
};
use holdfast_mirror::{
    Context as _,
    exchange::{self, IN_MOUNT_POINT},
    marks, mirror,
};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yaml",
    "docker-compose.override.yml",
];

/// Replaces `destination` by its staged copy, and marks that. Returns where the former files are, if it had any.
pub fn put_in_place(
    destination: &Path,
    definitions: &[PathBuf],
    workload: &str,
) -> Result<Option<PathBuf>, ProjectError> {
    let staged = staging(destination);
    // The operator's shell would follow the project's directory to its new name.
    let is_project_directory = definitions.iter().any(|file| file.starts_with(destination));
    if (is_mount_point(destination) || is_project_directory) && destination.is_dir() {
        let kept = exchange_content(destination, &staged)?;
        marks::set_given_back(destination, workload);
        return Ok(kept);
    }
    // Only an empty directory can be removed like this.
    let has_files = fs::remove_dir(destination).is_err() && destination.exists();
    let kept = has_files.then(|| keep_aside(destination)).transpose()?;
    marks::set_given_back(&staged, workload);
    fs::rename(staged, destination).at("rename", destination)?;
    holdfast_common::files::sync_parent(destination).map_err(io::Error::other).at("sync", destination)?;
    Ok(kept)
}

/// Compose reads an override file and `.env` by itself, so these are listed even if they don't exist.
pub fn definitions_of(request: &Request) -> Vec<PathBuf> {
    let entries = fs::read_dir(request.directory()).into_iter().flatten().flatten();
    let found = entries
        .filter(|entry| marks::is_definition(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path());
    let implied = OVERRIDE_FILES.iter().chain(&[".env"]).map(|name| request.directory().join(name));
    request.files.iter().chain(&request.env_files).cloned().chain(found).chain(implied).collect()
}

/// A project that mounts its own directory has its Compose files in the data, as they were at the adoption. Returns where
/// those will be that a service may have written since.
pub fn keep_definitions(definitions: &[PathBuf], destination: &Path) -> Result<Vec<PathBuf>, ProjectError> {
    let staging = staging(destination);
    let copied_at_ns = marks::copied_at_ns(destination);
    let was_written = |copy: &Path| {
        fs::symlink_metadata(copy)
            .is_ok_and(|about| about.is_file() && marks::modified_ns(&about) > copied_at_ns)
    };
    let mut written = Vec::new();
    for file in definitions.iter().filter(|file| *file != destination) {
        let Ok(copy) = file.strip_prefix(destination).map(|rest| staging.join(rest)) else { continue };
        let directory = copy.parent().unwrap_or(&staging);
        // A service may have replaced a directory by a link.
        let is_inside =
            directory.ancestors().take_while(|above| *above != staging).all(|above| !above.is_symlink());
        if is_inside && file.is_file() {
            if was_written(&copy) && fs::read(&copy).ok() != fs::read(file).ok() {
                written.push(file.with_file_name(keep_aside(&copy)?.file_name().unwrap_or_default()));
            }
            fs::create_dir_all(directory).at("create", directory)?;
            mirror(file, &copy, &|| false)?;
            sync(&copy)?;
        } else if is_inside && copy.is_file() && OVERRIDE_FILES.iter().any(|name| copy.ends_with(name)) {
            keep_aside(&copy)?;
        }
    }
    Ok(written)
}

/// A subvolume or a dataset counts, too.
fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|about| about.dev());
    holdfast_common::mounts::is_mount_point(path).unwrap_or(false)
        || (path.is_dir() && path.parent().and_then(device) != device(path))
}

pub fn check_replaceable(destination: &Path) -> Result<(), ProjectError> {
    if is_mount_point(destination) && !destination.is_dir() {
        return Ok(Err(io::Error::other("it is a mount point; unmount it")).at("replace", destination)?);
    }
    // It would move with the kept files, and cover the new ones when it is mounted the next time.
    if let Some(point) = holdfast_common::mounts::inside(destination) {
        let why = format!(
            "{} is a mount point in it; unmount that and remove it from /etc/fstab, or mount its disk elsewhere",
            point.display()
        );
        return Ok(Err(io::Error::other(why)).at("replace", destination)?);
    }
    Ok(())
}

/// Fails unless each file system has room for the copies that it gets. `sources` are listed by their destinations.
pub fn check_space(sources: &BTreeMap<PathBuf, PathBuf>) -> Result<(), ProjectError> {
    let mut needed_by_device: BTreeMap<u64, u64> = BTreeMap::new();
    for (destination, source) in sources {
        let staged = staging(destination);
        let place = staged.ancestors().find(|above| above.exists()).unwrap_or(&staged);
        let needed = needed_by_device.entry(fs::metadata(place).at("read", place)?.dev()).or_default();
        // An interrupted give-back has left a part of the copy.
        *needed += space_of(source)?.saturating_sub(space_of(&staged)?);
        let disk = rustix::fs::statvfs(place).at("measure", place)?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        if *needed > free {
            let why = format!(
                "the data needs {} on that disk beside the earlier files, and {} are free",
                size(*needed),
                size(free)
            );
            return Ok(Err(io::Error::other(why)).at("replace", destination)?);
        }
    }
    Ok(())
}

/// Of a file or a tree. Each entry leaves half of a block unused, on average.
fn space_of(path: &Path) -> Result<u64, ProjectError> {
    const BLOCK_BYTES: u64 = 4 << 10;
    let mut found = FoundDirectory::default();
    if path.exists() {
        marks::survey(path, &mut found)?;
    }
    Ok(found.summary.bytes + found.summary.entries * BLOCK_BYTES / 2)
}

/// Frees the space of a copy that won't be put in place.
pub fn remove_staged(destination: &Path) {
    let staged = staging(destination);
    let _is_reused_otherwise = fs::remove_dir_all(&staged).or_else(|_| fs::remove_file(&staged));
}

/// On the file system of the destination.
pub fn staging(destination: &Path) -> PathBuf {
    if is_mount_point(destination) {
        staging_inside(destination)
    } else {
        destination.with_added_extension("holdfast-copy")
    }
}

fn staging_inside(mount_point: &Path) -> PathBuf {
    mount_point.join(format!("{IN_MOUNT_POINT}-copy"))
}

/// Replaces the entries of a directory by those of its staged copy. Returns where the former ones are, if it had any.
fn exchange_content(directory: &Path, staged: &Path) -> Result<Option<PathBuf>, ProjectError> {
    let is_inside = staged.starts_with(directory);
    let former =
        if is_inside { directory.join(IN_MOUNT_POINT) } else { directory.with_added_extension("holdfast") };
    Ok(exchange::exchange_content(directory, staged, exchange::name_for_kept(&former))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_with_a_mount_in_it_or_without_room_is_refused() {
        let place = tempfile::tempdir().unwrap();
        let source = place.path().join("live");
        fs::write(&source, [1; 8_192]).unwrap();
        let check = |destination: &Path| check_space(&[(destination.to_owned(), source.clone())].into());
        assert!(check(&place.path().join("new/data")).is_ok() && check_replaceable(place.path()).is_ok());
        // This file system has no free space.
        let refusal = check(Path::new("/proc/data")).unwrap_err().to_string();
        assert!(refusal.contains("needs 10.0 KiB"), "{refusal}");
        let refusal = check_replaceable(Path::new("/")).unwrap_err().to_string();
        assert!(refusal.contains("is a mount point in it"), "{refusal}");
    }

    #[test]
    fn a_project_directory_stays_the_same_directory() {
        let place = tempfile::tempdir().unwrap();
        let project = place.path().join("bot");
        for (directory, text) in [(&project, "old"), (&staging(&project), "new")] {
            fs::create_dir(directory).unwrap();
            fs::write(directory.join(".holdfast.toml"), text).unwrap();
        }
        let inode = fs::metadata(&project).unwrap().ino();
        let kept = exchange_content(&project, &staging(&project)).unwrap().unwrap();
        let read = |directory: &PathBuf| fs::read_to_string(directory.join(".holdfast.toml")).unwrap();
        assert_eq!([&project, &kept].map(read), ["new", "old"]);
        assert!(fs::metadata(&project).unwrap().ino() == inode && !kept.starts_with(&project));
    }

    #[test]
    fn the_present_compose_file_replaces_that_of_the_adoption() {
        let place = tempfile::tempdir().unwrap();
        let project = place.path().join("bot");
        let names = ["compose.yaml", "compose.override.yaml", "notes"];
        for (directory, text) in [(&project, "present"), (&staging(&project), "of the adoption")] {
            fs::create_dir(directory).unwrap();
            names.iter().for_each(|name| fs::write(directory.join(name), text).unwrap());
        }
        let deleted = staging(&project).join("compose.override.yml");
        fs::write(&deleted, "of the adoption").unwrap();
        let request = Request { files: vec![project.join("compose.yaml")], ..Request::default() };
        // Without a mark, each file may have been written by a service.
        let written = keep_definitions(&definitions_of(&request), &project).unwrap();
        assert!(written.contains(&project.join("compose.yaml.kept-1")) && written.len() == 2, "{written:?}");
        let read = |name| fs::read_to_string(staging(&project).join(name)).unwrap();
        assert_eq!(names.map(read), ["present", "present", "of the adoption"]);
        assert_eq!(read("compose.yaml.kept-1"), "of the adoption");
        assert!(!deleted.exists());
    }
}

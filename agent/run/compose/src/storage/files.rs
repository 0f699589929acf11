//! Writes the files of a version to where the containers mount them.

use super::{Storage, keep_aside, sync};
use crate::{
    Error, checksum,
    plan::{CONFIGURATION, Plan, Version},
    project::{Access, Choice, Content, File},
};
use holdfast_mirror::{Context as _, if_exists};
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
};

/// What is known of a writable file. Contents are recorded as checksums.
/// The default stands for a file that any version replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Written {
    /// What the last version had.
    version: String,
    /// Another content that is no edit: what the original containers left in the project's directory, or else what the version
    /// before had.
    adopted: Option<String>,
    /// What the last change of `version` has set aside. A rollback brings it back.
    replaced: Option<Replaced>,
    /// The owner and mode in the last version. Earlier releases recorded none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    access: Option<Access>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Replaced {
    version: String,
    /// In the same directory.
    kept_as: String,
}

impl Storage {
    /// What a service has written stays until the file of the version changes. Then it is kept beside the new file.
    pub(super) fn provide_writable_file(&mut self, version: &Version, path: &str) -> Result<(), Error> {
        let (target, content) = (self.root.join(path), &version.contents[path]);
        self.check_inside(&target)?;
        let wanted = checksum(content);
        let present = target.is_file().then(|| fs::read(&target).at("read", &target)).transpose()?;
        let present = present.map(|content| checksum(&content));
        let known = self.record.files.get(path).filter(|_| !self.record.copying.contains(path));
        let access = version.project.files[path].access();
        // The file of a new workload's version is that of its host, which may be any checkout.
        let was_written = known
            .is_some_and(|known| *known != Written::default() && present.as_ref() != Some(&known.version));
        let keeps_data = self.record.last_use.id != version.project.id
            && match self.valid_choice(&version.project) {
                Choice::Workload => true,
                Choice::Newest => was_written && !self.record.last_use.is_unknown(),
                Choice::Host => false,
            };
        let is_no_edit = keeps_data || present.as_ref() == Some(&wanted);
        let mut written =
            Written { version: wanted.clone(), adopted: None, replaced: None, access: Some(access) };
        match known {
            None if present.is_some() => written.adopted = present,
            Some(known) if present.is_some() && known.version == wanted => {
                update_access(&target, known.access, access)?;
                written = Written { access: Some(access), ..known.clone() };
            }
            Some(known) if present.is_some() && (known.adopted.as_ref() == Some(&wanted) || is_no_edit) => {
                update_access(&target, known.access, access)?;
                // A rollback to the last version is no edit either.
                written.adopted = Some(known.version.clone());
            }
            _ => {
                let earlier =
                    known.and_then(|known| known.replaced.as_ref()).filter(|old| old.version == wanted);
                let earlier =
                    earlier.map(|old| target.with_file_name(&old.kept_as)).filter(|kept| kept.is_file());
                if target.exists() && present.as_ref() != known.map(|known| &known.version) {
                    let kept_as =
                        keep_aside(&target)?.file_name().unwrap_or_default().to_string_lossy().into_owned();
                    written.replaced =
                        known.map(|known| Replaced { version: known.version.clone(), kept_as });
                }
                let next = earlier.map_or_else(|| self.stage(&version.project.files[path], content), Ok);
                target.parent().map_or(Ok(()), fs::create_dir_all).at("write", &target)?;
                next.and_then(|next| fs::rename(next, &target)).at("write", &target)?;
            }
        }
        self.record.files.insert(path.to_owned(), written);
        Ok(())
    }

    fn stage(&self, file: &File, content: &[u8]) -> io::Result<PathBuf> {
        let staged = self.root.join("staged");
        write(&staged, file, content)?;
        fs::File::open(&staged)?.sync_all().map(|()| staged)
    }

    /// Removes the read-only files that `plan` doesn't mount. Without a plan it removes all, because they aren't synced.
    pub fn remove_other_files(&mut self, plan: Option<&Plan>, memory: &Path) -> Result<(), Error> {
        let services = || plan.into_iter().flat_map(|plan| plan.services.values());
        let is_mounted =
            |path: &Path| services().flat_map(|one| one.mounts.values()).any(|one| one.source == path);
        for directory in [self.root.join(CONFIGURATION), memory.join(CONFIGURATION)] {
            for entry in if_exists(fs::read_dir(&directory)).at("list", &directory)?.into_iter().flatten() {
                let path = entry.at("list", &directory)?.path();
                if !is_mounted(&path) {
                    remove(&path).at("remove", &path)?;
                    self.edit_copies.retain(|edited, _| !edited.starts_with(&path));
                }
            }
        }
        self.record.read_only.retain(|place, _| is_mounted(&self.root.join(place)));
        Ok(())
    }
}

/// Writes the file or the directory at `path` of the version to `target`, unless that exists.
pub(super) fn write_tree(version: &Version, path: &str, target: &Path) -> Result<(), Error> {
    if target.exists() {
        return Ok(());
    }
    let staged = target.with_extension("new");
    target.parent().map_or(Ok(()), fs::create_dir_all).at("write", target)?;
    if_exists(remove(&staged)).at("remove", &staged)?;
    for (inner, file) in &version.project.files {
        let Ok(rest) = Path::new(inner).strip_prefix(path) else { continue };
        let place = if rest.as_os_str().is_empty() { staged.clone() } else { staged.join(rest) };
        write(&place, file, &version.contents[inner]).at("write", &place)?;
    }
    Ok(fs::rename(&staged, target).at("write", target)?)
}

fn write(path: &Path, file: &File, content: &[u8]) -> io::Result<()> {
    if file.content == Content::Directory {
        fs::create_dir(path)?;
    } else {
        if_exists(fs::remove_file(path))?;
        fs::File::create(path)?.write_all(content)?;
    }
    set_access(path, file.access())
}

/// Follows a change of the version's owner or mode. A service that has set its own may need them to write the file.
fn update_access(path: &Path, earlier: Option<Access>, wanted: Access) -> Result<(), Error> {
    let found = fs::symlink_metadata(path).at("read", path)?;
    let present = Access { mode: found.mode() & 0o777, user: found.uid(), group: found.gid() };
    if found.is_file() && earlier == Some(present) && present != wanted {
        set_access(path, wanted).at("set the owner and mode of", path)?;
        sync(path)?;
    }
    Ok(())
}

pub(super) fn set_access(path: &Path, access: Access) -> io::Result<()> {
    // Only root can give files away, and only root has an engine.
    if rustix::process::geteuid().is_root() {
        chown(path, Some(access.user), Some(access.group))?;
    }
    fs::set_permissions(path, Permissions::from_mode(access.mode))
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
}

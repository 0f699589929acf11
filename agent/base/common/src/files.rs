//! Replaces small files so that a crash leaves either the old file or the new one, complete. Not for growing files.

use super::{StorageError, reserve};
use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

/// The end of a new file's name until the file is renamed. One that is left over after a crash is ignored.
const UNFINISHED: &str = ".new";

/// Replaces the file. Returns after the fsync of the file and, for the rename, of its directory.
pub fn replace(path: &Path, parts: &[&[u8]]) -> Result<(), StorageError> {
    let is_full =
        |error: &StorageError| matches!(error, StorageError::Io { source, .. } if reserve::is_full(source));
    reserve::or_from_reserve(|| try_replace(path, parts), is_full)
}

fn try_replace(path: &Path, parts: &[&[u8]]) -> Result<(), StorageError> {
    let unfinished = beside(path);
    let io = |action| move |source| StorageError::io(action, path, source);
    let mut file = create(&unfinished).map_err(io("create the successor of"))?;
    for part in parts {
        file.write_all(part).map_err(io("write the successor of"))?;
    }
    file.sync_all().map_err(io("sync the successor of"))?;
    drop(file);
    fs::rename(&unfinished, path).map_err(io("replace"))?;
    sync_parent(path)
}

/// Removes a file. Returns once the removal is durable. A missing file or directory is no error.
pub fn remove(path: &Path) -> Result<(), StorageError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(StorageError::io("remove", path, error)),
        Err(_) if !parent(path).exists() => Ok(()),
        // If the file is missing, an earlier removal may not be durable yet.
        _ => sync_parent(path),
    }
}

/// Creates an empty file that only this user can read.
pub fn create(path: &Path) -> io::Result<File> {
    File::options().create(true).write(true).truncate(true).mode(0o600).open(path)
}

/// Where the successor of `path` is written.
pub fn beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(UNFINISHED);
    PathBuf::from(name)
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Makes a rename or a creation in the directory of `path` durable.
pub fn sync_parent(path: &Path) -> Result<(), StorageError> {
    let parent = parent(path);
    File::open(parent)
        .and_then(|dir| dir.sync_all())
        .map_err(|source| StorageError::io("sync the directory", parent, source))
}

/// Creates `dir`, for this user alone, and makes its entry in the parent durable.
pub fn create_dir(dir: &Path) -> Result<(), StorageError> {
    if dir.is_dir() {
        return Ok(());
    }
    // Other users may need the directories above it.
    let parents = dir.parent().map_or(Ok(()), fs::create_dir_all);
    let made = parents.and_then(|()| fs::DirBuilder::new().mode(0o700).create(dir));
    // Another process may have been quicker.
    let made = made.or_else(|error| if dir.is_dir() { Ok(()) } else { Err(error) });
    made.map_err(|source| StorageError::io("create the directory", dir, source))?;
    sync_parent(dir)
}

/// The content, or `None` when there is no such file.
pub fn read_if_there(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::io("read", path, error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_counts_as_removed() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        replace(&file, &[b"text"]).unwrap();
        for _ in 0..2 {
            remove(&file).unwrap();
            assert_eq!(read_if_there(&file).unwrap(), None);
        }
        remove(&dir.path().join("missing/file")).unwrap();
    }
}

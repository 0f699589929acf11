//! The files that arguments name: a file, `-` for standard input, or the `*.toml` files of a directory.

use cluster_core::any_error::{AnyError, Context as _, bail};
use holdfast_config::FileError;
use std::{
    fs, io,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

pub fn is_standard_input(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// How messages call the file.
pub fn name(path: &Path) -> String {
    if is_standard_input(path) { "standard input".to_owned() } else { path.display().to_string() }
}

pub fn read(path: &Path) -> Result<String, FileError> {
    if is_standard_input(path) {
        holdfast_config::read_from(name(path), io::stdin().lock())
    } else {
        holdfast_config::read(path)
    }
}

/// What a directory contains, sorted by name.
#[derive(Debug, Default)]
pub struct Listing {
    pub files: Vec<PathBuf>,
    /// Directories in it that have `*.toml` files, too. They aren't read.
    pub skipped: Vec<PathBuf>,
}

/// Lists the `*.toml` files of a directory, and follows links. A directory without any is an error: it may not be mounted.
pub fn list(directory: &Path) -> Result<Listing, AnyError> {
    let shown = directory.display();
    let entries = visible(directory).with_context(|| format!("{shown}: the directory can't be read"))?;
    let mut listing = Listing::default();
    for path in entries {
        if path.is_dir() {
            let has_files = visible(&path).is_ok_and(|inner| inner.iter().any(|path| is_toml(path)));
            listing.skipped.extend(has_files.then_some(path));
        } else if is_toml(&path) {
            // A pipe would block. A broken link is kept, so that reading it fails.
            if path.exists() && !path.is_file() {
                bail!("{}: it is no regular file; remove or rename it", path.display());
            }
            listing.files.push(path);
        }
    }
    if listing.files.is_empty() {
        if let Some(file) = holdfast_compose::config::DEFAULT_FILES
            .iter()
            .map(|name| directory.join(name))
            .find(|file| file.exists())
        {
            bail!(
                "{shown}: the directory has no *.toml file; for its Compose project, name {}",
                file.display()
            );
        }
        bail!("{shown}: the directory has no *.toml file; check its path, and that it is mounted");
    }
    Ok(listing)
}

/// The entries without hidden ones, and without the copies that editors make.
fn visible(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !matches!(entry.file_name().as_bytes().first(), Some(b'.' | b'#' | b'~')) {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

fn is_toml(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("toml"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_directory_gives_its_visible_toml_files_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["..2026", "old"] {
            fs::create_dir(at(name)).unwrap();
        }
        for name in [".a.toml", "#a.toml#", "a.toml~", "a.toml.bak", "README", "..2026/a.toml", "old/x.toml"]
        {
            fs::write(at(name), "").unwrap();
        }
        assert!(list(dir.path()).unwrap_err().to_string().contains("no *.toml file"));
        fs::write(at("b.toml"), "").unwrap();
        // As Kubernetes mounts a ConfigMap.
        symlink("..2026", at("..data")).unwrap();
        symlink("..data/a.toml", at("a.toml")).unwrap();
        symlink("gone", at("c.toml")).unwrap();
        let listing = list(dir.path()).unwrap();
        assert_eq!(listing.files, ["a.toml", "b.toml", "c.toml"].map(at));
        assert_eq!(listing.skipped, [at("old")]);
        assert!(read(&listing.files[2]).is_err(), "a broken link must not look like a file that was removed");
    }
}

//! Symbolic links that lead out of a data directory. A snapshot has the link, and not what it leads to.

use crate::output;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// How many of them are named.
const NAMED: usize = 5;

/// Says which data a restore hasn't brought along.
pub(crate) fn print_outside(root: &Path) {
    for (link, target) in outside(root) {
        let (link, target) = (link.display(), target.display());
        output::print(&format!("{link} is a link to {target}, which is in no snapshot and wasn't restored"));
    }
}

/// The first links below `root` that lead to a directory outside of it, or to nothing.
fn outside(root: &Path) -> Vec<(PathBuf, PathBuf)> {
    let (mut dirs, mut found) = (vec![root.to_owned()], Vec::new());
    while let Some(dir) = dirs.pop().filter(|_| found.len() < NAMED) {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let (Ok(kind), path) = (entry.file_type(), entry.path()) else { continue };
            if kind.is_dir() {
                dirs.push(path);
            } else if kind.is_symlink()
                && fs::canonicalize(&path).map_or(true, |end| end.is_dir() && !end.starts_with(root))
            {
                found.extend(fs::read_link(&path).map(|target| (path, target)));
            }
        }
    }
    found.sort();
    found.truncate(NAMED);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn links_to_other_directories_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap().join("data");
        fs::create_dir_all(root.join("main")).unwrap();
        for (link, target) in
            [("current", "main"), ("main/wal", "../.."), ("main/zone", "/gone"), ("sh", "/bin/sh")]
        {
            symlink(target, root.join(link)).unwrap();
        }
        let expected = [(root.join("main/wal"), "../..".into()), (root.join("main/zone"), "/gone".into())];
        assert_eq!(outside(&root), expected);
    }
}

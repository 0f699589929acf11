//! Computes a fingerprint of the sources of guards and the keeper. Builds between two releases have the same version,
//! so the version alone doesn't show whether `holdfast-guard` belongs to an agent.

use std::{
    fs,
    hash::{DefaultHasher, Hasher as _},
    io,
    path::Path,
};

/// This crate, and the crates of the workspace that it uses.
const SOURCES: [&str; 4] =
    ["src", "../../base/common/src", "../../base/command-check/src", "../../../cluster-core/src"];

fn main() -> io::Result<()> {
    let mut hasher = DefaultHasher::new();
    for directory in SOURCES {
        add_directory(Path::new(directory), &mut hasher)?;
    }
    println!("cargo::rustc-env=HOLDFAST_GUARD_SOURCES={:016x}", hasher.finish());
    Ok(())
}

/// Leaves out tests, whose changes would otherwise rebuild the whole agent.
fn add_directory(directory: &Path, hasher: &mut DefaultHasher) -> io::Result<()> {
    let mut paths =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| !path.file_stem().is_some_and(|stem| stem.as_encoded_bytes().ends_with(b"tests")));
    paths.sort();
    for path in paths {
        if path.is_dir() {
            add_directory(&path, hasher)?;
        } else if path.is_file() && path.extension().is_some_and(|extension| extension == "rs") {
            println!("cargo::rerun-if-changed={}", path.display());
            hasher.write(&fs::read(&path)?);
        }
    }
    Ok(())
}

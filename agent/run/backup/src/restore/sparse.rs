//! Sparse files. restic before version 0.15 restores them with all their zeros.

use rustix::fs::{FallocateFlags, SeekFrom, Timespec, Timestamps, fallocate, futimens, seek};
use std::{
    fs::{self, File, Metadata},
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// Holes in smaller files aren't worth the effort.
const SMALLEST: u64 = 1024 * 1024;
const BLOCK: usize = 4_096;
const BUFFER_BYTES: usize = 1024 * 1024;
/// `st_blocks` counts in it.
const SECTOR: u64 = 512;

/// Whether any file below `dir` has holes. What can't be read has none.
pub(crate) fn is_in(dir: &Path) -> bool {
    let has_hole = |(path, about): (PathBuf, Metadata)| {
        about.blocks() * SECTOR < about.len()
            && File::open(path)
                .is_ok_and(|file| seek(&file, SeekFrom::Hole(0)).is_ok_and(|hole| hole < about.len()))
    };
    large_files(dir).any(has_hole)
}

/// Makes holes of all blocks of zeros in the large files below `dir`. Their times don't change.
pub(crate) fn restore(dir: &Path) -> io::Result<()> {
    large_files(dir).try_for_each(|(path, about)| make_holes(&path, &about))
}

fn make_holes(path: &Path, about: &Metadata) -> io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    let mut buffer = vec![0; BUFFER_BYTES];
    let (mut at, mut zeros_from) = (0u64, None);
    loop {
        let read = fill(&mut file, &mut buffer)?;
        for block in buffer[..read].chunks(BLOCK) {
            let is_zero = block.iter().all(|byte| *byte == 0);
            match zeros_from {
                None if is_zero => zeros_from = Some(at),
                Some(from) if !is_zero => {
                    fallocate(&file, flags, from, at - from)?;
                    zeros_from = None;
                }
                _ => {}
            }
            at += block.len() as u64;
        }
        if read < buffer.len() {
            break;
        }
    }
    if let Some(from) = zeros_from {
        fallocate(&file, flags, from, at - from)?;
    }
    let time = |seconds, nanos| Timespec { tv_sec: seconds, tv_nsec: nanos };
    let times = Timestamps {
        last_access: time(about.atime(), about.atime_nsec()),
        last_modification: time(about.mtime(), about.mtime_nsec()),
    };
    Ok(futimens(&file, &times)?)
}

fn fill(file: &mut File, buffer: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read(&mut buffer[filled..])? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(filled)
}

/// Links aren't followed. What vanishes meanwhile is left out.
fn large_files(dir: &Path) -> impl Iterator<Item = (PathBuf, Metadata)> {
    let mut dirs = vec![dir.to_owned()];
    let mut found = Vec::new();
    std::iter::from_fn(move || {
        loop {
            if let Some(file) = found.pop() {
                return Some(file);
            }
            for entry in fs::read_dir(dirs.pop()?).into_iter().flatten().flatten() {
                let Ok(kind) = entry.file_type() else { continue };
                if kind.is_dir() {
                    dirs.push(entry.path());
                } else if kind.is_file()
                    && let Ok(about) = entry.metadata()
                    && about.len() >= SMALLEST
                {
                    found.push((entry.path(), about));
                }
            }
        }
    })
}

//! Restores a snapshot that is one tar archive. The archive is unpacked as it arrives, and is never stored on the disk.

use crate::{
    DataError, Snapshot,
    restic::{
        Restic,
        process::{Event, Job},
    },
};
use std::{
    fs::DirBuilder,
    io::{self, BufRead as _, BufReader, PipeReader},
    os::unix::fs::DirBuilderExt as _,
    panic::resume_unwind,
    path::Path,
    thread,
};

/// The value of the tag `format`.
pub(crate) const VERSION: &str = "tar-1";
/// The only file of such a snapshot. Its paths are relative to the data directory.
pub(crate) const FILE: &str = "/snapshot.tar";
const BUFFER_BYTES: usize = 1 << 16;

enum UnpackError {
    /// restic's output ended in the middle of the archive.
    Truncated(io::Error),
    Failed(io::Error),
}

/// Creates the directory `target` with the files of the snapshot. restic checks the hash of everything that it reads.
pub(crate) fn restore(
    restic: &Restic<'_>,
    snapshot: &Snapshot,
    target: &Path,
    watch: &mut dyn FnMut(Event<'_>),
) -> Result<(), DataError> {
    DirBuilder::new().mode(0o700).create(target).map_err(DataError::io("create", target))?;
    let (reader, writer) = io::pipe().map_err(DataError::Spawn)?;
    let args = ["dump", "--no-lock", &snapshot.id, FILE].map(Into::into).into();
    let job = Job {
        action: "restoring a snapshot of",
        args,
        output: Some(writer),
        watch: Some(watch),
        ..Job::default()
    };
    let failed = DataError::io("unpack the snapshot in", target);
    thread::scope(|scope| {
        let unpacker = scope.spawn(|| unpack(reader, target));
        let downloaded = restic.run(job).map(drop);
        // When one side of the pipe fails, so does the other one. The first failure is the cause.
        match unpacker.join().unwrap_or_else(|panic| resume_unwind(panic)) {
            Ok(()) => downloaded,
            Err(UnpackError::Truncated(error)) => downloaded.and(Err(failed(error))),
            Err(UnpackError::Failed(error)) => Err(failed(error)),
        }
    })
}

fn unpack(reader: PipeReader, target: &Path) -> Result<(), UnpackError> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, reader);
    let unpacked = tar::Archive::new(&mut input).unpack(target);
    match unpacked {
        // restic must be able to write the padding after the last file.
        Ok(()) => io::copy(&mut input, &mut io::sink()).map(drop).map_err(UnpackError::Failed),
        Err(error) if input.fill_buf().is_ok_and(<[u8]>::is_empty) => Err(UnpackError::Truncated(error)),
        Err(error) => Err(UnpackError::Failed(error)),
    }
}

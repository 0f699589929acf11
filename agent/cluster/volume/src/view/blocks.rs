//! `holdfast volume-view`: serves the blocks of a view by FUSE, until its file system is unmounted.
//!
//! The I/O process marks a piece before it overwrites it. So what was read from the image is right if the piece still has no
//! mark afterwards, and the view is still valid. The I/O process never waits for this one.

use crate::{
    blocks::{
        fuse::{Fuse, Request},
        inherited, isolation,
    },
    buffer::Buffer,
    error::{Context as _, Error},
    image::{BLOCK_BYTES, DATA_OFFSET, read},
    settings,
    side_file::{self, PIECE_BLOCKS, PIECE_BYTES, offset_of_piece, pieces_of},
};
use cluster_core::volume::{Extent, Pieces};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::{Deserialize, Serialize};
use std::{
    fs::File,
    io,
    os::{
        fd::RawFd,
        unix::{fs::FileExt as _, net::UnixStream},
    },
};

const IOPRIO_WHO_PROCESS: libc::c_int = 1;
/// The lowest level of the class "best effort". The class "idle" could starve a backup.
const LOWEST_IO_PRIORITY: libc::c_int = 2 << 13 | 7;

/// What this process inherits.
#[derive(Serialize, Deserialize)]
pub struct Startup {
    pub capacity_bytes: u64,
    pub fuse: RawFd,
    pub connection: RawFd,
    /// As `ViewMessage::Files` lists them.
    pub files: [RawFd; super::protocol::FILES],
}

pub fn run() -> Result<(), Error> {
    let startup: Startup = settings::from_environment()?;
    isolation::avoid_own_file_system();
    // SAFETY: numbers only.
    unsafe { libc::syscall(libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, LOWEST_IO_PRIORITY) };
    let [image, saved, marks, changes] = startup.files.map(inherited);
    let connection = inherited(startup.connection);
    let mut view = Frozen { connection, image, saved, marks, changes, changed: Pieces::default() };
    match view.serve(&mut Fuse::new(inherited(startup.fuse)), startup.capacity_bytes) {
        Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(()),
        other => other.to("serve a view of the volume"),
    }
}

struct Frozen {
    connection: UnixStream,
    image: File,
    saved: File,
    marks: File,
    /// Has the pieces in `changed`, to which the view's own file system has written.
    changes: File,
    changed: Pieces,
}

impl Frozen {
    fn serve(&mut self, fuse: &mut Fuse, capacity_bytes: u64) -> io::Result<()> {
        while let Some(request) = fuse.next_request(capacity_bytes)? {
            let (io, result) = match request {
                Request::Read(io, extent) => (io, self.read(&extent).map(|blocks| fuse.reply(io, &blocks))),
                Request::Write { io, first_block, data } => {
                    (io, self.write(first_block, data.as_ref()).map(|()| fuse.complete(io)))
                }
                Request::Flush(io) => {
                    fuse.complete(io);
                    continue;
                }
            };
            if result.is_err() {
                fuse.fail(io, libc::EIO);
            }
        }
        Ok(())
    }

    fn read(&self, extent: &Extent) -> io::Result<Buffer> {
        let bytes = |blocks: u64| (blocks * BLOCK_BYTES) as usize;
        let offset = |block: u64| DATA_OFFSET + block * BLOCK_BYTES;
        let mut blocks = read(&self.image, offset(extent.start), bytes(extent.end - extent.start))?;
        for piece in pieces_of(extent) {
            let source = if self.changed.contains(piece) {
                &self.changes
            } else if side_file::is_marked(&self.marks, piece)? {
                &self.saved
            } else {
                continue;
            };
            let part = extent.start.max(piece * PIECE_BLOCKS)..extent.end.min((piece + 1) * PIECE_BLOCKS);
            let place = &mut blocks[bytes(part.start - extent.start)..bytes(part.end - extent.start)];
            source.read_exact_at(place, offset(part.start))?;
        }
        self.check_valid().map(|()| blocks)
    }

    fn write(&mut self, first_block: u64, data: &[u8]) -> io::Result<()> {
        for piece in pieces_of(&(first_block..first_block + data.len() as u64 / BLOCK_BYTES)) {
            if !self.changed.contains(piece) {
                side_file::check_space(&self.changes, PIECE_BYTES)?;
                let content = self.read(&(piece * PIECE_BLOCKS..(piece + 1) * PIECE_BLOCKS))?;
                self.changes.write_all_at(&content, offset_of_piece(piece))?;
                self.changed.insert(piece);
            }
        }
        self.changes.write_all_at(data, DATA_OFFSET + first_block * BLOCK_BYTES)
    }

    fn check_valid(&self) -> io::Result<()> {
        let mut closed = [PollFd::new(&self.connection, PollFlags::RDHUP)];
        match rustix::io::retry_on_intr(|| poll(&mut closed, Some(&Timespec::default())))? {
            0 => Ok(()),
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All blocks of the image have the byte 1. Also returns the end of the I/O process.
    fn view() -> (Frozen, UnixStream) {
        let [image, saved, marks, changes] = [(); 4].map(|()| tempfile::tempfile_in("/var/tmp").unwrap());
        image.write_all_at(&vec![1; 3 * PIECE_BYTES as usize], DATA_OFFSET).unwrap();
        marks.set_len(DATA_OFFSET).unwrap();
        let (connection, server) = UnixStream::pair().unwrap();
        (Frozen { connection, image, saved, marks, changes, changed: Pieces::default() }, server)
    }

    fn first_bytes(view: &Frozen, extent: Extent) -> Vec<u8> {
        view.read(&extent).unwrap().iter().copied().step_by(BLOCK_BYTES as usize).collect()
    }

    #[test]
    fn a_view_shows_saved_pieces_and_its_own_writes_and_leaves_the_image_alone() {
        let (mut view, _server) = view();
        view.saved.write_all_at(&vec![2; PIECE_BYTES as usize], offset_of_piece(1)).unwrap();
        assert_eq!(first_bytes(&view, 15..17), [1, 1], "the piece has no mark yet");
        side_file::mark(&view.marks, 1..2).unwrap();
        assert_eq!(first_bytes(&view, 15..17), [1, 2]);

        view.write(31, &[3; 2 * BLOCK_BYTES as usize]).unwrap();
        assert_eq!(first_bytes(&view, 30..34), [2, 3, 3, 1]);
        assert!(
            read(&view.image, DATA_OFFSET, 3 * PIECE_BYTES as usize).unwrap().iter().all(|byte| *byte == 1)
        );
    }

    #[test]
    fn a_view_that_has_ended_shows_nothing() {
        let (view, server) = view();
        server.shutdown(std::net::Shutdown::Both).unwrap();
        assert!(view.read(&(0..1)).is_err());
    }
}

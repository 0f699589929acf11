//! Accepts the reader of a view, and gives it the files that it needs.

use super::side::{ViewFiles, end_view};
use crate::{image::DATA_OFFSET, view::protocol::ViewMessage};
use rustix::{
    event::{PollFd, PollFlags},
    fs::{AtFlags, MemfdFlags, Mode, OFlags, memfd_create, openat, unlinkat},
};
use std::{
    fs::File,
    io::{self, Read as _},
    os::{
        fd::AsFd as _,
        unix::net::{UnixListener, UnixStream},
    },
    sync::Arc,
};

pub struct Views {
    listener: UnixListener,
    /// That of the image. This process has no mounts.
    directory: File,
    /// For readers, which must not get the lock of the image.
    image: File,
    reader: Option<Arc<UnixStream>>,
}

impl Views {
    pub fn new(listener: UnixListener, directory: File, image: File) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self { listener, directory, image, reader: None })
    }

    /// Further readers wait until the present one is gone.
    pub fn interest(&self) -> PollFd<'_> {
        let socket = self.reader.as_ref().map_or_else(|| self.listener.as_fd(), |reader| reader.as_fd());
        PollFd::from_borrowed_fd(socket, PollFlags::IN)
    }

    pub const fn has_reader(&self) -> bool {
        self.reader.is_some()
    }

    /// Answers whether the view is still valid. Forgets a reader that is gone, or whose view has ended.
    pub fn answer(&mut self) {
        self.reader.take_if(|reader| match reader.as_ref().read(&mut [0]) {
            Ok(length) => length == 0 || ViewMessage::Valid.send(reader, &[]).is_err(),
            Err(error) => error.kind() != io::ErrorKind::WouldBlock,
        });
    }

    /// The new reader waits for `ViewMessage::Begun`.
    pub fn accept(&mut self, may_begin: bool, capacity_bytes: u64) -> Option<ViewFiles> {
        let reader = Arc::new(self.listener.accept().ok()?.0);
        reader.set_nonblocking(true).ok()?;
        if !may_begin {
            end_view(&reader, "this copy doesn't have the newest writes");
            return None;
        }
        let files =
            self.offer(&reader, capacity_bytes).inspect_err(|error| end_view(&reader, &error.to_string()));
        self.reader = Some(reader);
        files.ok()
    }

    fn offer(&self, reader: &Arc<UnixStream>, capacity_bytes: u64) -> io::Result<ViewFiles> {
        let (saved, changes) = (self.create_file(capacity_bytes)?, self.create_file(capacity_bytes)?);
        let marks = File::from(memfd_create("holdfast-view", MemfdFlags::CLOEXEC)?);
        marks.set_len(DATA_OFFSET)?;
        let files = [&self.image, &saved, &marks, &changes].map(File::as_fd);
        ViewMessage::Files { capacity_bytes }.send(reader, &files)?;
        Ok(ViewFiles { saved, marks, reader: reader.clone() })
    }

    /// It has no name, so that nothing is left after a kill.
    fn create_file(&self, capacity_bytes: u64) -> io::Result<File> {
        let name = format!(".view-{:016x}", rand::random::<u64>());
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::DIRECT | OFlags::CLOEXEC;
        let file = File::from(openat(&self.directory, &name, flags, Mode::from_raw_mode(0o600))?);
        unlinkat(&self.directory, &name, AtFlags::empty())?;
        file.set_len(DATA_OFFSET + capacity_bytes)?;
        Ok(file)
    }
}

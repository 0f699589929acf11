//! What the I/O process sends to the reader of a view, as lines of JSON. They may be different builds.

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use serde::{Deserialize, Serialize};
use std::{
    io::{self, IoSlice, IoSliceMut},
    mem::MaybeUninit,
    os::{
        fd::{BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
};

pub const FILES: usize = 4;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ViewMessage {
    /// Comes with the image, the saved pieces, their marks, and an empty file for the reader's own writes.
    Files { capacity_bytes: u64 },
    /// From now on the files show one state of the image.
    Begun,
    /// The answer to each byte that the reader sends.
    Valid,
    /// The connection is closed after this, and before the image changes without the view.
    Ended(String),
}

impl ViewMessage {
    /// Doesn't wait.
    pub fn send(&self, socket: &UnixStream, files: &[BorrowedFd<'_>]) -> io::Result<()> {
        let line = serde_json::to_string(self)? + "\n";
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if !files.is_empty() {
            control.push(SendAncillaryMessage::ScmRights(files));
        }
        sendmsg(
            socket,
            &[IoSlice::new(line.as_bytes())],
            &mut control,
            SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
        )?;
        Ok(())
    }

    /// Adds the descriptors that come with it to `files`.
    pub fn receive(socket: &UnixStream, files: &mut Vec<OwnedFd>) -> io::Result<Self> {
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES))];
            let (mut control, mut byte) = (RecvAncillaryBuffer::new(&mut space), [0]);
            let received = rustix::io::retry_on_intr(|| {
                recvmsg(socket, &mut [IoSliceMut::new(&mut byte)], &mut control, RecvFlags::CMSG_CLOEXEC)
            });
            match received {
                Ok(message) if message.bytes > 0 => line.extend(byte),
                Err(rustix::io::Errno::AGAIN) => {
                    return Ok(Self::Ended("the volume's server doesn't answer".to_owned()));
                }
                _ => return Ok(Self::Ended("the volume's server has stopped".to_owned())),
            }
            for message in control.drain() {
                if let RecvAncillaryMessage::ScmRights(descriptors) = message {
                    files.extend(descriptors);
                }
            }
        }
        Ok(serde_json::from_slice(&line)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_keeps_its_lines() {
        let (server, reader) = UnixStream::pair().unwrap();
        let lines = "{\"Files\":{\"capacity_bytes\":7}}\n\"Begun\"\n\"Valid\"\n{\"Ended\":\"full\"}\n";
        io::Write::write_all(&mut &server, lines.as_bytes()).unwrap();
        drop(server);
        let ended = |cause: &str| ViewMessage::Ended(cause.to_owned());
        let files = ViewMessage::Files { capacity_bytes: 7 };
        for expected in [
            files,
            ViewMessage::Begun,
            ViewMessage::Valid,
            ended("full"),
            ended("the volume's server has stopped"),
        ] {
            assert_eq!(ViewMessage::receive(&reader, &mut Vec::new()).unwrap(), expected);
        }
    }
}

//! Passes a descriptor on, or closes all from a number on: with close_range(2), or one by one.
//!
//! The functions only make system calls, so that they can be used between fork and exec.

use rustix::{
    fs::{Mode, OFlags, RawDir},
    net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg},
};
use std::{
    io::{self, IoSlice},
    mem::MaybeUninit,
    os::{
        fd::{AsRawFd as _, BorrowedFd, RawFd},
        unix::net::UnixStream,
    },
};

/// Sends one byte with the descriptor, and doesn't wait. The file stays open while that message is unread.
pub fn send(connection: &UnixStream, descriptor: BorrowedFd<'_>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let (descriptors, mut control) = ([descriptor], SendAncillaryBuffer::new(&mut space));
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(connection, &[IoSlice::new(&[0])], &mut control, SendFlags::DONTWAIT | SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Marks `first` and all higher descriptors as close-on-exec.
pub fn close_on_exec_from(first: RawFd) -> io::Result<()> {
    // SAFETY: numbers only.
    unsafe {
        if libc::syscall(libc::SYS_close_range, first, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) == 0 {
            return Ok(());
        }
        for_each_from(first, |fd| {
            libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC);
        })
    }
}

/// Closes `first` and all higher descriptors.
///
/// # Safety
/// The owners of these descriptors never use or drop them again.
pub unsafe fn close_from(first: RawFd) -> io::Result<()> {
    // SAFETY: the caller gives the descriptors up.
    unsafe {
        if libc::syscall(libc::SYS_close_range, first, u32::MAX, 0) == 0 {
            return Ok(());
        }
        for_each_from(first, |fd| {
            libc::close(fd);
        })
    }
}

/// Lists the open descriptors, because the limit on their number may be a billion.
fn for_each_from(first: RawFd, action: impl Fn(RawFd)) -> io::Result<()> {
    let directory = rustix::fs::open(c"/proc/self/fd", OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let mut buffer = [MaybeUninit::uninit(); 1_024];
    let mut entries = RawDir::new(&directory, &mut buffer);
    while let Some(entry) = entries.next() {
        let number = entry?.file_name().to_str().ok().and_then(|name| name.parse::<RawFd>().ok());
        if let Some(fd) = number.filter(|fd| *fd >= first && *fd != directory.as_raw_fd()) {
            action(fd);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_old_kernel::on_all_kernels;
    use std::{os::unix::process::CommandExt as _, process::Command};

    #[test]
    fn a_program_inherits_only_the_standard_streams() {
        on_all_kernels(|| {
            for close in [close_from, close_on_exec_from as unsafe fn(_) -> _] {
                let mut list = Command::new("ls");
                // SAFETY: system calls only. The child executes its program next.
                unsafe {
                    list.pre_exec(move || {
                        // More than one buffer of entries.
                        for _ in 0..200 {
                            libc::dup(1);
                        }
                        close(3)
                    });
                }
                // ls itself has opened the directory.
                assert_eq!(list.arg("/proc/self/fd").output().unwrap().stdout, b"0\n1\n2\n3\n");
            }
        });
    }
}

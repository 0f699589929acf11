//! Makes the network sockets of this process deaf: the kernel drops what arrives, as if the host were gone.
//!
//! A stopped process alone isn't silent. The kernel still accepts connections to it, so other nodes would find that the
//! host is alive.

use std::{fs, io, mem, os::fd::RawFd, ptr};

/// The sockets that were made deaf. They hear again when this is dropped.
pub struct Deaf(());

impl Deaf {
    /// # Errors
    /// A socket can't be made deaf. Then none is.
    pub fn begin() -> io::Result<Self> {
        let deaf = Self(());
        for socket in sockets()? {
            // The socket may have been closed since.
            attach(socket).or_else(|error| if is_open(socket) { Err(error) } else { Ok(()) })?;
        }
        Ok(deaf)
    }
}

impl Drop for Deaf {
    fn drop(&mut self) {
        for socket in sockets().unwrap_or_default() {
            detach(socket);
        }
    }
}

/// The descriptors of this process's TCP and UDP sockets.
fn sockets() -> io::Result<Vec<RawFd>> {
    let open = fs::read_dir("/proc/self/fd")?;
    let open = open.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<RawFd>().ok());
    Ok(open.filter(|fd| is_open(*fd)).collect())
}

/// Whether this is an open internet socket.
fn is_open(fd: RawFd) -> bool {
    let (mut domain, mut length) = (0 as libc::c_int, mem::size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the result fits into `domain`. A descriptor that is no socket is an error.
    let asked = unsafe {
        libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_DOMAIN, (&raw mut domain).cast(), &raw mut length)
    };
    asked == 0 && matches!(domain, libc::AF_INET | libc::AF_INET6)
}

fn attach(fd: RawFd) -> io::Result<()> {
    // One instruction: accept zero bytes of each packet, which drops it.
    let mut drop_all = libc::sock_filter { code: (libc::BPF_RET | libc::BPF_K) as u16, jt: 0, jf: 0, k: 0 };
    let program = libc::sock_fprog { len: 1, filter: &raw mut drop_all };
    let length = mem::size_of::<libc::sock_fprog>() as libc::socklen_t;
    // SAFETY: the kernel copies the program during the call.
    let set = unsafe {
        libc::setsockopt(fd, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, (&raw const program).cast(), length)
    };
    if set == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn detach(fd: RawFd) {
    let none: libc::c_int = 0;
    let length = mem::size_of::<libc::c_int>() as libc::socklen_t;
    // SAFETY: the option takes no value, only a valid pointer. A socket without a filter is an error without
    // consequence.
    unsafe {
        libc::setsockopt(fd, libc::SOL_SOCKET, libc::SO_DETACH_FILTER, ptr::from_ref(&none).cast(), length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        net::{TcpListener, TcpStream},
        os::fd::AsRawFd as _,
        time::Duration,
    };

    #[test]
    fn a_deaf_listener_answers_no_connection_until_it_hears_again() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let connect = || TcpStream::connect_timeout(&address, Duration::from_millis(100));
        assert!(sockets().unwrap().contains(&listener.as_raw_fd()));
        // Only this socket: other tests of this process use theirs.
        attach(listener.as_raw_fd()).unwrap();
        assert_eq!(connect().unwrap_err().kind(), io::ErrorKind::TimedOut);
        detach(listener.as_raw_fd());
        connect().unwrap();
    }
}

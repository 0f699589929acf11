//! Makes the network sockets of this process deaf: the kernel drops what arrives, as if the host were gone.
//!
//! A stopped process alone isn't silent. The kernel still accepts connections to it, so other nodes would find that the
//! host is alive.
//!
//! Each socket gets a filter that drops all packets. Some kernels allow a filter on a TCP socket only to privileged
//! processes. Such a socket instead gets a minimum TTL of 255 (RFC 5082), which needs no privilege. Hosts send with a
//! TTL of 64 by default, so the kernel drops their segments.

use libc::c_int;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use std::{
    fs, io, mem,
    os::fd::{AsRawFd as _, RawFd},
};

const HIGHEST_TTL: c_int = 255;

/// Why a socket can't be made deaf.
#[derive(Debug, thiserror::Error)]
pub enum SilenceError {
    #[error("its agent can't inspect its sockets: {0}")]
    Sockets(io::Error),
    #[error(
        "the kernel refuses its agent a socket filter (SO_ATTACH_FILTER): {0}; run the agent as root, or drain the \
         node instead"
    )]
    Filter(io::Error),
    #[error(
        "the kernel refuses its agent a socket filter (SO_ATTACH_FILTER): {filter}, and a minimum TTL is no \
         substitute: {minimum_ttl}; run the agent as root, or drain the node instead"
    )]
    FilterAndTtl { filter: io::Error, minimum_ttl: io::Error },
}

/// The sockets that were made deaf. They hear again when this is dropped.
pub struct Deaf(());

impl Deaf {
    /// Tries on unused sockets whether [`Deaf::begin`] would work. It disturbs no connection.
    ///
    /// # Errors
    /// This process can't make its sockets deaf.
    pub fn check() -> Result<(), SilenceError> {
        sockets().map_err(SilenceError::Sockets)?;
        for kind in [SocketType::STREAM, SocketType::DGRAM] {
            let unused = socket_with(AddressFamily::INET, kind, SocketFlags::CLOEXEC, None)
                .map_err(|error| SilenceError::Sockets(error.into()))?;
            deafen(unused.as_raw_fd())?;
        }
        Ok(())
    }

    /// # Errors
    /// A socket can't be made deaf. Then none is.
    pub fn begin() -> Result<Self, SilenceError> {
        let deaf = Self(());
        for socket in sockets().map_err(SilenceError::Sockets)? {
            // The socket may have been closed since.
            deafen(socket).or_else(|error| if is_open(socket) { Err(error) } else { Ok(()) })?;
        }
        Ok(deaf)
    }
}

impl Drop for Deaf {
    fn drop(&mut self) {
        for socket in sockets().unwrap_or_default() {
            restore(socket);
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
    matches!(option(fd, libc::SOL_SOCKET, libc::SO_DOMAIN), Ok(libc::AF_INET | libc::AF_INET6))
}

fn deafen(fd: RawFd) -> Result<(), SilenceError> {
    let Err(filter) = attach_filter(fd) else { return Ok(()) };
    // Only TCP has a minimum TTL.
    if !matches!(option(fd, libc::SOL_SOCKET, libc::SO_TYPE), Ok(libc::SOCK_STREAM)) {
        return Err(SilenceError::Filter(filter));
    }
    require_highest_ttl(fd).map_err(|minimum_ttl| SilenceError::FilterAndTtl { filter, minimum_ttl })
}

/// Undoes both ways to make a socket deaf. The one that wasn't used may fail, without consequence.
fn restore(fd: RawFd) {
    let _no_filter = set_option(fd, libc::SOL_SOCKET, libc::SO_DETACH_FILTER, &0);
    let _no_minimum = set_minimum_ttl(fd, 0);
}

fn attach_filter(fd: RawFd) -> io::Result<()> {
    // One instruction: accept zero bytes of each packet, which drops it.
    let mut drop_all = libc::sock_filter { code: (libc::BPF_RET | libc::BPF_K) as u16, jt: 0, jf: 0, k: 0 };
    let program = libc::sock_fprog { len: 1, filter: &raw mut drop_all };
    set_option(fd, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)
}

fn require_highest_ttl(fd: RawFd) -> io::Result<()> {
    // The other hosts probably have the same setting as this one, and their segments would pass.
    if option(fd, libc::IPPROTO_IP, libc::IP_TTL)? == HIGHEST_TTL {
        return Err(io::Error::other("net.ipv4.ip_default_ttl is 255"));
    }
    set_minimum_ttl(fd, HIGHEST_TTL)
}

fn set_minimum_ttl(fd: RawFd, ttl: c_int) -> io::Result<()> {
    // An IPv6 socket needs both options, because it may also receive IPv4.
    set_option(fd, libc::IPPROTO_IP, libc::IP_MINTTL, &ttl)?;
    if option(fd, libc::SOL_SOCKET, libc::SO_DOMAIN)? == libc::AF_INET6 {
        set_option(fd, libc::IPPROTO_IPV6, libc::IPV6_MINHOPCOUNT, &ttl)?;
    }
    Ok(())
}

fn option(fd: RawFd, level: c_int, name: c_int) -> io::Result<c_int> {
    let mut value: c_int = 0;
    let mut length = mem::size_of::<c_int>() as libc::socklen_t;
    // SAFETY: the kernel writes at most `length` bytes. A descriptor that is no socket is an error.
    let result = unsafe { libc::getsockopt(fd, level, name, (&raw mut value).cast(), &raw mut length) };
    if result == 0 { Ok(value) } else { Err(io::Error::last_os_error()) }
}

fn set_option<T>(fd: RawFd, level: c_int, name: c_int, value: &T) -> io::Result<()> {
    let length = mem::size_of::<T>() as libc::socklen_t;
    // SAFETY: the kernel only copies the value, during the call.
    let result = unsafe { libc::setsockopt(fd, level, name, std::ptr::from_ref(value).cast(), length) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

// These tests make only their own sockets deaf, because other tests run in the same process.
#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::{ErrorKind, Read as _, Write as _},
        net::{TcpListener, TcpStream, UdpSocket},
        time::Duration,
    };

    const NO_ANSWER: Duration = Duration::from_millis(100);
    const ANSWER: Duration = Duration::from_secs(10);

    /// Checks that `make_deaf` silences a listener and an open connection, and that no data is lost by that.
    fn assert_silences_tcp(make_deaf: impl Fn(RawFd)) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut client = TcpStream::connect(address).unwrap();
        let (mut accepted, _) = listener.accept().unwrap();
        let own = [listener.as_raw_fd(), accepted.as_raw_fd()];
        assert!(own.iter().all(|fd| sockets().unwrap().contains(fd)));

        own.into_iter().for_each(make_deaf);
        let refusal = TcpStream::connect_timeout(&address, NO_ANSWER).unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::TimedOut);
        client.write_all(b"x").unwrap();
        accepted.set_read_timeout(Some(NO_ANSWER)).unwrap();
        assert_eq!(accepted.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);

        own.into_iter().for_each(restore);
        TcpStream::connect_timeout(&address, ANSWER).unwrap();
        accepted.set_read_timeout(Some(ANSWER)).unwrap();
        assert_eq!(accepted.read(&mut [0]).unwrap(), 1);
    }

    #[test]
    fn a_deaf_listener_answers_no_connection_until_it_hears_again() {
        Deaf::check().unwrap();
        assert_silences_tcp(|fd| deafen(fd).unwrap());
    }

    #[test]
    fn a_minimum_ttl_silences_tcp_without_a_filter() {
        assert_silences_tcp(|fd| require_highest_ttl(fd).unwrap());
    }

    #[test]
    fn a_minimum_ttl_is_refused_if_the_host_sends_with_the_highest_ttl() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_ttl(255).unwrap();
        let error = require_highest_ttl(listener.as_raw_fd()).unwrap_err();
        assert!(error.to_string().contains("ip_default_ttl"), "{error}");
    }

    #[test]
    fn a_deaf_socket_drops_datagrams() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        deafen(socket.as_raw_fd()).unwrap();
        socket.send_to(b"1", address).unwrap();
        socket.set_read_timeout(Some(NO_ANSWER)).unwrap();
        assert_eq!(socket.recv(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);

        restore(socket.as_raw_fd());
        socket.send_to(b"2", address).unwrap();
        socket.set_read_timeout(Some(ANSWER)).unwrap();
        let mut received = [0];
        socket.recv(&mut received).unwrap();
        assert_eq!(&received, b"2");
    }
}

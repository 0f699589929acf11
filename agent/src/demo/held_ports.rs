//! Makes the ports of a killed host silent, as if the host had lost power.
//!
//! On loopback, the kernel answers for a dead process: it closes the agent's connections and refuses new ones, and a
//! host that refuses connections counts as alive. So the demo duplicates the sockets before it kills their processes
//! (`pidfd_getfd`, which a parent may call without privileges). Existing connections then stay open without an answer.
//! The listening socket's queue is made as short as possible and filled with the demo's own connections, so that the
//! kernel drops all others without an answer. Datagrams arrive in a buffer that nobody reads.
//!
//! If the sockets can't be duplicated, the demo binds the ports right after the kill. The kernel answers until then.
//!
//! Dropping a `HeldPorts` releases the ports. It doesn't kill processes.

use super::processes;
use rustix::{
    net::{getsockname, listen, sockopt},
    process::{PidfdGetfdFlags, pidfd_getfd},
};
use std::{
    fs, io,
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::{AsFd as _, OwnedFd},
    time::Duration,
};

/// How many connections to try. The first one fills the queue; the others check that it is full, or take a place that
/// was left.
const FILLERS: usize = 8;
/// A connection without an answer for this long found the queue full: the kernel answers local connections in
/// microseconds.
const UNANSWERED: Duration = Duration::from_millis(25);

/// The held ports of a host without power.
pub struct HeldPorts {
    address: SocketAddr,
    // Declared before `sockets`, so that these connections are closed first. Otherwise they would stay on the port and
    // wait for the other end to close.
    fillers: Vec<TcpStream>,
    sockets: Vec<OwnedFd>,
    listens: bool,
    datagrams: bool,
}

impl HeldPorts {
    /// Holds the ports of a host whose agent listens on `address`. All `processes` must be stopped, and the agent must
    /// be the first.
    pub fn hold_before_kill(processes: &[i32], address: SocketAddr) -> Self {
        let mut silence =
            Self { address, fillers: Vec::new(), sockets: Vec::new(), listens: false, datagrams: false };
        for (at, pid) in processes.iter().enumerate() {
            for socket in sockets_of(*pid) {
                silence.hold(socket, at == 0);
            }
        }
        if silence.listens {
            silence.fill();
        }
        silence
    }

    /// Binds the ports whose sockets couldn't be duplicated.
    pub fn bind_after_kill(&mut self) -> io::Result<()> {
        if !self.listens {
            let listener = TcpListener::bind(self.address)?;
            listen(&listener, 0)?;
            self.sockets.push(listener.into());
            self.listens = true;
            self.fill();
        }
        if !self.datagrams {
            self.sockets.push(UdpSocket::bind(self.address)?.into());
            self.datagrams = true;
        }
        Ok(())
    }

    /// Keeps all sockets of the agent. Of other processes, keeps only those on the agent's port: the sockets of
    /// workloads close with them.
    fn hold(&mut self, socket: OwnedFd, is_agent: bool) {
        let Some(local) = getsockname(&socket).ok().and_then(|a| SocketAddr::try_from(a).ok()) else {
            return;
        };
        let on_port = local == self.address;
        if !is_agent && !on_port {
            return;
        }
        if sockopt::socket_acceptconn(&socket).unwrap_or(false) {
            self.listens |= on_port && listen(&socket, 0).is_ok();
        } else if on_port && sockopt::socket_type(socket.as_fd()) == Ok(rustix::net::SocketType::DGRAM) {
            self.datagrams = true;
        }
        self.sockets.push(socket);
    }

    /// Connects until a connection gets no answer.
    fn fill(&mut self) {
        let answered = || TcpStream::connect_timeout(&self.address, UNANSWERED).ok();
        self.fillers = std::iter::from_fn(answered).take(FILLERS).collect();
    }
}

/// Duplicates the sockets of a process, as far as that is allowed.
fn sockets_of(pid: i32) -> Vec<OwnedFd> {
    let Some(process) = processes::handle(pid) else { return Vec::new() };
    let Some(pidfd) = process.pidfd() else { return Vec::new() };
    let Ok(listed) = fs::read_dir(format!("/proc/{pid}/fd")) else { return Vec::new() };
    let is_socket = |entry: &fs::DirEntry| {
        fs::read_link(entry.path()).is_ok_and(|to| to.to_string_lossy().starts_with("socket:"))
    };
    let numbers = listed.flatten().filter(is_socket).filter_map(|e| e.file_name().to_str()?.parse().ok());
    numbers.filter_map(|number| pidfd_getfd(pidfd, number, PidfdGetfdFlags::empty()).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_common::ports::free_ports;
    use rustix::io::{FdFlags, fcntl_setfd};
    use std::{
        io::{ErrorKind, Read as _},
        net::Ipv4Addr,
        process::{Child, Command},
        time::Instant,
    };

    const SOON: Duration = Duration::from_millis(100);

    fn anywhere() -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, 0))
    }

    /// Starts a process that holds the sockets and does nothing, like a stopped one.
    fn owner_of(sockets: &[OwnedFd]) -> Child {
        for socket in sockets {
            fcntl_setfd(socket, FdFlags::empty()).unwrap();
        }
        Command::new("sleep").arg("1000").spawn().unwrap()
    }

    fn connect_error(address: SocketAddr) -> ErrorKind {
        TcpStream::connect_timeout(&address, SOON).unwrap_err().kind()
    }

    /// Waits until nothing answers for a released port. That can take a moment: a process that another test starts
    /// holds copies of all sockets until its program runs.
    fn until_free(address: SocketAddr) {
        let started = Instant::now();
        let refuses = || {
            TcpStream::connect_timeout(&address, SOON)
                .is_err_and(|e| e.kind() == ErrorKind::ConnectionRefused)
        };
        while !refuses() || send_twice(address).is_ok() {
            assert!(started.elapsed() < Duration::from_secs(10), "the port is still in use");
        }
    }

    /// Sends two datagrams. If no socket is bound to the port, the second one fails, because the kernel refused the
    /// first.
    fn send_twice(address: SocketAddr) -> io::Result<()> {
        let sender = UdpSocket::bind(anywhere())?;
        sender.connect(address)?;
        sender.send(b"one")?;
        std::thread::sleep(UNANSWERED);
        sender.send(b"two").map(drop)
    }

    #[test]
    fn ports_of_a_killed_process_neither_refuse_nor_close_connections() {
        let listener = TcpListener::bind(anywhere()).unwrap();
        let address = listener.local_addr().unwrap();
        let mut peer = TcpStream::connect(address).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        let datagrams = UdpSocket::bind(address).unwrap();
        let sockets: [OwnedFd; 3] = [listener.into(), accepted.into(), datagrams.into()];
        let mut owner = owner_of(&sockets);
        drop(sockets);

        let mut silence = HeldPorts::hold_before_kill(&[owner.id().try_into().unwrap()], address);
        owner.kill().unwrap();
        owner.wait().unwrap();
        assert_eq!(connect_error(address), ErrorKind::TimedOut);
        silence.bind_after_kill().unwrap();
        assert!(silence.fillers.len() < FILLERS, "the queue never filled");
        peer.set_read_timeout(Some(SOON)).unwrap();
        assert_eq!(peer.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        send_twice(address).unwrap();

        drop(silence);
        until_free(address);
    }

    #[test]
    fn ports_of_an_ended_process_become_silent() {
        let address = (Ipv4Addr::LOCALHOST, free_ports(1).unwrap().start).into();
        until_free(address);
        let mut silence = HeldPorts::hold_before_kill(&[], address);
        silence.bind_after_kill().unwrap();
        assert_eq!(connect_error(address), ErrorKind::TimedOut);
        send_twice(address).unwrap();
        drop(silence);
        until_free(address);
    }
}

//! Opens a TCP connection to `HOST:PORT`: looks up the name, and tries its addresses side by side.

use crate::{
    connect_error::ConnectError,
    resolve::{Parts, Resolved, resolve_within},
};
use futures::{StreamExt as _, TryFutureExt as _, stream::FuturesUnordered};
use std::{
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    os::fd::AsRawFd as _,
    time::Duration,
};
use tokio::{
    net::{TcpSocket, TcpStream},
    time::Instant,
};

/// How long an address of a name is tried alone, before the next one is tried beside it.
const HEAD_START: Duration = Duration::from_millis(250);
/// The addresses of one name that are tried.
const ADDRESSES_MAX: usize = 16;

/// Why there is no connection.
#[derive(Debug, PartialEq, Eq)]
pub struct NotOpened {
    pub cause: ConnectError,
    /// `None` if the address can't be resolved.
    tried: Option<Resolved>,
}

impl NotOpened {
    /// The cause, with what was tried where `address` doesn't show that.
    #[must_use]
    pub fn explain(self, address: &str) -> ConnectError {
        let (Some(tried), Some(Parts { host, .. })) = (self.tried, Parts::of(address)) else {
            return self.cause;
        };
        if host.parse::<IpAddr>().is_ok() {
            return match with_last_group_as_port(host) {
                Some(meant) => ConnectError::PortInAddress { cause: Box::new(self.cause), meant },
                None => self.cause,
            };
        }
        let mut addresses: Vec<String> = tried.addresses.iter().map(|tried| tried.ip().to_string()).collect();
        // DNS may change the order with each answer.
        addresses.sort();
        let (cause, addresses) = (Box::new(self.cause), addresses.join(", "));
        if tried.is_stale {
            ConnectError::AtLastKnown { cause, addresses }
        } else {
            ConnectError::AtResolved { cause, addresses }
        }
    }
}

/// `[fd00::1]:7400` for `fd00::1:7400`, which is a valid address, too.
fn with_last_group_as_port(host: &str) -> Option<String> {
    let (ip, group) = host.rsplit_once(':')?;
    let (port, (_, end)) = (group.parse::<u16>().ok()?, ip.split_once("::")?);
    // Generated addresses have four groups at their end, and the last one often has only digits.
    let is_likely = port == 7_400 || port > 1_024 && end.split(':').count() < 3;
    (is_likely && ip.parse::<Ipv6Addr>().is_ok()).then(|| format!("[{ip}]:{port}"))
}

/// Takes `within` at most. `segment`: the most bytes in a TCP segment, in both directions.
pub async fn open(address: &str, within: Duration, segment: Option<u16>) -> Result<TcpStream, NotOpened> {
    let until = Instant::now() + within;
    let mut resolved =
        resolve_within(address, within).await.map_err(|cause| NotOpened { cause, tried: None })?;
    resolved.addresses.truncate(ADDRESSES_MAX);
    let mut refused = None;
    let opening = open_any(&resolved.addresses, until, segment, &mut refused);
    let opened = tokio::time::timeout_at(until, opening).await;
    let opened =
        opened.unwrap_or(Err(refused.map_or(ConnectError::TimedOut(within), ConnectError::PartlyRefused)));
    opened.map_err(|cause| NotOpened { cause, tried: Some(resolved) })
}

/// The first connection that opens. Each address gets its turn before `until`. `refused` gets one that refuses.
async fn open_any(
    addresses: &[SocketAddr],
    until: Instant,
    segment: Option<u16>,
    refused: &mut Option<IpAddr>,
) -> Result<TcpStream, ConnectError> {
    let turns = u32::try_from(addresses.len() + 1).expect("at most ADDRESSES_MAX");
    let head_start = HEAD_START.min(until.saturating_duration_since(Instant::now()) / turns);
    let (mut waiting, mut opening, mut failed) = (addresses.iter(), FuturesUnordered::new(), None);
    loop {
        opening.extend(waiting.next().map(|to| open_one(*to, segment).map_err(|error| (to.ip(), error))));
        let next = match waiting.len() {
            0 => Ok(opening.next().await),
            _ => tokio::time::timeout(head_start, opening.next()).await,
        };
        match next {
            Ok(Some(Ok(socket))) => return Ok(socket),
            Ok(Some(Err((ip, error)))) => match ConnectError::from_tcp(&error) {
                ConnectError::Refused => *refused = Some(ip),
                cause => failed = Some(cause),
            },
            // A refusal comes from a host, and says more than a missing route to another address.
            Ok(None) => return Err(failed.filter(|_| refused.is_none()).unwrap_or(ConnectError::Refused)),
            Err(_) => {}
        }
    }
}

/// Connects to one address. See [`open`] for `segment`.
pub(crate) async fn open_one(address: SocketAddr, segment: Option<u16>) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(bytes) = segment.map(libc::c_int::from) {
        let value = (&raw const bytes).cast();
        // SAFETY: `value` points to an integer of that length.
        let rc = unsafe {
            libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_MAXSEG, value, INTEGER_BYTES)
        };
        if rc != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    socket.connect(address).await
}

const INTEGER_BYTES: libc::socklen_t = libc::c_int::BITS / 8;

/// The most bytes of data that this connection sends in one packet.
pub(crate) fn payload_limit(socket: &TcpStream) -> io::Result<u16> {
    let (mut bytes, mut length): (libc::c_int, _) = (0, INTEGER_BYTES);
    let value = (&raw mut bytes).cast();
    // SAFETY: `value` points to an integer of that length.
    let rc = unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_MAXSEG, value, &raw mut length)
    };
    if rc == 0 { Ok(u16::try_from(bytes).unwrap_or(u16::MAX)) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    fn bound() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    #[tokio::test]
    async fn a_silent_or_refusing_address_does_not_keep_the_next_one_from_its_turn() {
        // The kernel drops new connections while the queue of a listener is full.
        let ((socket, silent), (_closed, refusing)) = (bound(), bound());
        let (_full, _queued) = (socket.listen(0).unwrap(), TcpStream::connect(silent).await.unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (good, until) = (listener.local_addr().unwrap(), Instant::now() + Duration::from_secs(5));
        let socket = open_any(&[silent, refusing, good], until, None, &mut None).await.unwrap();
        assert!(socket.peer_addr().unwrap() == good && Instant::now() < until);
        assert_eq!(
            open_any(&[refusing, refusing], until, None, &mut None).await.unwrap_err(),
            ConnectError::Refused
        );
        let within = Duration::from_millis(50);
        let failed = open(&silent.to_string(), within, None).await.unwrap_err();
        assert_eq!(failed.cause, ConnectError::TimedOut(within));
    }

    #[test]
    fn a_failure_says_what_was_tried() {
        let explained = |address, is_stale| {
            let tried = Some(Resolved { addresses: vec![([10, 0, 0, 1], 7_400).into()], is_stale });
            NotOpened { cause: ConnectError::Other("no".into()), tried }.explain(address).to_string()
        };
        assert_eq!(explained("db:7400", false), "no (tried 10.0.0.1)");
        assert!(explained("db:7400", true).contains("DNS gives no answer"));
        assert!(explained("[fd00::1:7400]:7400", false).ends_with("in brackets: [fd00::1]:7400"));
        for plain in
            ["10.0.0.1:7400", "[fd00::1]:7400", "[fd00::7400]:7400", "[fd00::5054:ff:fe12:3456]:7400"]
        {
            assert_eq!(explained(plain, false), "no", "{plain}");
        }
    }
}

//! The options of TCP sockets for gRPC.

use holdfast_common::limits::TCP_USER_TIMEOUT;
use std::io;
use tokio::net::TcpStream;

/// Sets the socket options. Small messages are sent without delay, and a connection without acknowledgements times out.
///
/// Lost data is sent again every 200 ms, six times, before the interval grows. Linux does that only for streams with
/// little data in flight, if told to, and not with BBR, the default of some hosts. So the socket uses CUBIC.
pub(super) fn prepare(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    // Without these two options the connection works, but recovers more slowly from packet loss.
    let _kept = rustix::net::sockopt::set_tcp_congestion(socket, "cubic");
    let _kept = rustix::net::sockopt::set_tcp_thin_linear_timeouts(socket, true);
    let timeout = u32::try_from(TCP_USER_TIMEOUT.as_millis()).expect("the timeout is some seconds");
    rustix::net::sockopt::set_tcp_user_timeout(socket, timeout)?;
    Ok(())
}

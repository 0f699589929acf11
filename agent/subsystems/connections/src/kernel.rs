//! Lists and aborts connections. All of this may block for milliseconds.

use crate::tickle;
use cluster_core::address::connections::{CONNECTIONS_MAX, Connection, Connections};
use holdfast_common::{
    interfaces,
    netlink::{
        tcp_sockets::OpenSocket,
        tracked_connections::{self, Kind, Tracked},
    },
};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
};

/// A larger table of netfilter is read only for containers, because it takes too much CPU time.
const TRACKED_MAX: usize = 5_000;

/// The connections of clients to each of these addresses. `published`: the addresses with ports of containers.
pub fn list(addresses: &[IpAddr], published: &[IpAddr]) -> io::Result<BTreeMap<IpAddr, Connections>> {
    let mut lists: BTreeMap<_, _> = addresses.iter().map(|ip| (*ip, Connections::new())).collect();
    let mut add = |server: SocketAddr, client: SocketAddr| {
        // A client on this host has the address itself, so no other host can reach it.
        if let Some(list) = lists.get_mut(&server.ip())
            && list.len() < CONNECTIONS_MAX
            && client.ip() != server.ip()
        {
            list.insert(Connection { port: server.port(), client });
        }
    };
    OpenSocket::at(addresses)?.iter().for_each(|socket| add(socket.local(), socket.remote()));
    match forwarded(addresses, published) {
        Ok(forwarded) => forwarded.iter().for_each(|tracked| add(tracked.server, tracked.client)),
        Err(error) => tracing::debug!(%error, "forwarded connections aren't known"),
    }
    Ok(lists)
}

/// Aborts the sockets at an address that has left this host, those of the service and those of local clients.
pub fn abort(ip: IpAddr) -> io::Result<()> {
    let errors = OpenSocket::at(&[ip])?.into_iter().filter_map(|socket| socket.abort().err());
    let mut errors: Vec<_> = errors.filter(|error| error.kind() != io::ErrorKind::NotFound).collect();
    errors.pop().map_or(Ok(()), Err)
}

/// Resets the connections of this host's containers and virtual machines to an address that has left it. They weren't
/// masqueraded while the address was here, so the new owner can't answer them.
pub fn reset_guests(ip: IpAddr) -> io::Result<()> {
    if tracked_connections::count() == 0 {
        return Ok(());
    }
    let (mut private, _) = interfaces::own_and_of_workloads()?;
    private.retain(|own| !own.has_in_network(ip));
    let is_guest = |client: IpAddr| private.iter().any(|own| own.ip != client && own.has_in_network(client));
    let mut stale = tracked_connections::to(&[ip])?;
    stale.retain(|tracked| {
        tracked.kind == Kind::OpenTcp && !tracked.is_masqueraded && is_guest(tracked.client.ip())
    });
    tracked_connections::forget(&stale)?;
    let connections =
        stale.iter().map(|tracked| Connection { port: tracked.server.port(), client: tracked.client });
    tickle::as_former_owner(ip, &connections.collect())
}

/// The TCP connections that the host forwards. Also repairs UDP flows that reached the address of a container before its
/// port was published: netfilter would keep them from the container for as long as the client sends.
fn forwarded(addresses: &[IpAddr], published: &[IpAddr]) -> io::Result<Vec<Tracked>> {
    let count = tracked_connections::count();
    if count == 0 || (published.is_empty() && count > TRACKED_MAX) {
        return Ok(Vec::new());
    }
    let mut all = tracked_connections::to(addresses)?;
    tracked_connections::forget(all.iter().filter(|tracked| {
        tracked.kind == Kind::UnansweredUdp
            && !tracked.is_forwarded
            && published.contains(&tracked.server.ip())
    }))?;
    all.retain(|tracked| tracked.kind == Kind::OpenTcp && tracked.is_forwarded);
    Ok(all)
}

//! Keeps the port open on 127.0.0.1, on the host's address, which may change, and where systemd-resolved needs it.

use crate::{datagram, host_only, hosts, link, serve::Server, socket_store};
use holdfast_common::{interfaces, listening};
use holdfast_config::DnsListen;
use holdfast_node::own_address::Announced;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr, TcpListener, UdpSocket},
    os::fd::AsFd as _,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::sleep,
};

/// The first and the longest pause before a port is tried again.
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// The two sockets of one address.
struct Port {
    udp: UdpSocket,
    tcp: TcpListener,
}

impl Port {
    fn open(address: SocketAddr, inherited: Option<UdpSocket>) -> io::Result<Self> {
        if address.ip() == link::ADDRESS {
            let udp = inherited.map_or_else(|| host_only::udp(address), Ok)?;
            return Ok(Self { udp, tcp: host_only::tcp(address)? });
        }
        Ok(Self {
            udp: inherited.map_or_else(|| listening::udp(address), Ok)?,
            tcp: listening::tcp(address)?,
        })
    }

    fn serve(&self, server: &Arc<Server>, tasks: &mut JoinSet<()>) -> io::Result<AbortHandle> {
        self.udp.set_nonblocking(true)?;
        self.tcp.set_nonblocking(true)?;
        let udp = tokio::net::UdpSocket::from_std(self.udp.try_clone()?)?;
        datagram::report_destinations(&udp)?;
        let tcp = tokio::net::TcpListener::from_std(self.tcp.try_clone()?)?;
        Ok(tasks.spawn(server.clone().serve(udp, tcp)))
    }
}

/// `grpc` is the address of `listen.grpc`. `wanted_link_port` is the port to open on `link::ADDRESS`.
pub async fn run(
    server: Arc<Server>,
    listen: Option<DnsListen>,
    grpc: IpAddr,
    mut wanted_link_port: watch::Receiver<Option<u16>>,
) {
    let mut inherited = socket_store::take();
    let Some(listen) = listen else { return socket_store::replace(&[]) };
    let mut announced = server.local.identity.address.subscribe();
    let (mut tasks, mut open) = (JoinSet::new(), BTreeMap::<SocketAddr, (Port, AbortHandle)>::new());
    let (mut stored, mut reported, mut pause) = (None, BTreeSet::new(), RETRY_FIRST);
    // The previous agent's port stays open until this one has examined resolved.
    let mut link_port = inherited.keys().find(|address| address.ip() == link::ADDRESS).map(SocketAddr::port);
    let mut link_port_may_change = true;
    let port_of_all_addresses = listen.ip.filter(IpAddr::is_unspecified).map(|_| listen.port);
    loop {
        let own = announced.borrow_and_update().clone();
        let (mut wanted, mut is_complete) = addresses(listen, &own, grpc).await;
        if link_port != port_of_all_addresses {
            wanted.extend(link_port.map(|port| SocketAddr::from((link::ADDRESS, port))));
        }
        for (_, (_, task)) in open.extract_if(.., |address, _| !wanted.contains(address)) {
            task.abort();
        }
        inherited.retain(|address, _| wanted.contains(address));
        while tasks.try_join_next().is_some() {}
        let closed: Vec<SocketAddr> =
            wanted.into_iter().filter(|address| !open.contains_key(address)).collect();
        for address in closed {
            let port = Port::open(address, inherited.remove(&address));
            match port.and_then(|port| Ok((port.serve(&server, &mut tasks)?, port))) {
                Ok((task, port)) => {
                    tracing::debug!(%address, "the agent answers DNS");
                    open.insert(address, (port, task));
                }
                Err(error) => {
                    is_complete = false;
                    // Not at the first attempt: systemd may still have the port of the agent before this one.
                    if pause > RETRY_FIRST && reported.insert(address) {
                        tracing::warn!(
                            "can't answer DNS on {address}: {error}; the agent keeps trying, and listen.dns chooses \
                             another port"
                        );
                    }
                }
            }
        }
        let now: Vec<SocketAddr> = open.keys().copied().collect();
        if stored.as_ref() != Some(&now) {
            let sockets = open.values().map(|(port, _)| port.udp.as_fd());
            socket_store::replace(&sockets.collect::<Vec<_>>());
            stored = Some(now);
        }
        tokio::select! {
            // The server has the sender of the announcements, so `changed` doesn't fail.
            _changed = announced.changed() => {}
            changed = wanted_link_port.changed(), if link_port_may_change => {
                link_port_may_change = changed.is_ok();
                link_port = *wanted_link_port.borrow_and_update();
                // No pause has passed, so the next failure isn't worth a warning yet.
                continue;
            }
            () = sleep(pause), if !is_complete => {}
        }
        pause = if is_complete { RETRY_FIRST } else { (pause * 2).min(RETRY_MAX) };
    }
}

/// The addresses to listen on, and whether the host has one.
async fn addresses(listen: DnsListen, own: &Announced, grpc: IpAddr) -> (BTreeSet<SocketAddr>, bool) {
    let ips = match listen.ip {
        Some(ip) if ip.is_unspecified() => return ([SocketAddr::new(ip, listen.port)].into(), true),
        Some(ip) => vec![ip],
        None if grpc.is_unspecified() => host_addresses(own).await,
        None => vec![grpc],
    };
    let on_host = ips.iter().map(|ip| SocketAddr::new(*ip, listen.port));
    (on_host.chain([listen.local()]).collect(), !ips.is_empty())
}

/// The announced addresses. Behind NAT the host has none of them, and is reached at its first one.
async fn host_addresses(own: &Announced) -> Vec<IpAddr> {
    let mut ips = hosts::look_up(&own.address, true).await;
    ips.extend(own.second_address.parse::<SocketAddr>().map(|second| second.ip()));
    let present = interfaces::all_addresses().unwrap_or_default();
    ips.retain(|ip| ip.is_loopback() || present.iter().any(|address| address.ip == *ip));
    if ips.is_empty() && !own.is_missing {
        ips.extend(hosts::first_address());
    }
    ips
}

//! Resolves the addresses of the other copies and reads the node's certificate, on behalf of the I/O process.

use crate::{
    control::{Address, Command, Contacts, Credentials},
    error::{Context as _, Error},
    say,
    settings::Certificate,
};
use cluster_core::{database::volume::orders::PeerAddress, ids::NodeId};
use std::{
    collections::BTreeMap,
    fs,
    net::ToSocketAddrs as _,
    path::Path,
    sync::mpsc::{Receiver, RecvTimeoutError, Sender},
    time::Duration,
};

/// Certificates are renewed, and names get other addresses.
const REFRESH_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Eq)]
pub struct Peers {
    pub addresses: BTreeMap<NodeId, PeerAddress>,
    pub secret: String,
}

/// Runs until the sender of `changes` is dropped.
pub fn keep_current(
    certificate: Option<&Certificate>,
    changes: &Receiver<Peers>,
    commands: &Sender<Command>,
) {
    let Ok(mut peers) = changes.recv() else { return };
    let mut sent = Contacts::default();
    loop {
        match certificate.map(read).transpose() {
            Ok(credentials) => {
                let addresses_of = |(node, peer): (&NodeId, &PeerAddress)| {
                    // An outage of DNS must not separate the copies.
                    let found = Some(resolve(peer)).filter(|found| !found.is_empty());
                    (*node, found.or_else(|| sent.peers.get(node).cloned()).unwrap_or_default())
                };
                let contacts = Contacts {
                    peers: peers.addresses.iter().map(addresses_of).collect(),
                    secret: peers.secret.clone(),
                    credentials,
                };
                if contacts != sent {
                    sent = contacts.clone();
                    let _exited = commands.send(Command::Contacts(contacts));
                }
            }
            Err(error) => say(error),
        }
        match changes.recv_timeout(REFRESH_EVERY) {
            Ok(changed) => peers = changes.try_iter().last().unwrap_or(changed),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

fn read(files: &Certificate) -> Result<Credentials, Error> {
    let text = |path: &Path| {
        fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).at("read", path)
    };
    Ok(Credentials {
        ca: text(&files.ca)?,
        cert: text(&files.cert)?,
        key: text(&files.key)?,
        files: files.clone(),
    })
}

fn resolve(peer: &PeerAddress) -> Vec<Address> {
    let mut found = Vec::new();
    for (host, _port_of_agent) in peer.addresses.iter().filter_map(|address| address.rsplit_once(':')) {
        let host = host.trim_matches(['[', ']']);
        let sockets = (host, peer.port).to_socket_addrs().into_iter().flatten();
        found.extend(sockets.map(|socket| Address { host: host.to_owned(), socket }));
    }
    found
}

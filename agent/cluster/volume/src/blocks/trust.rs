//! Decides whether the other end of a connection is a server of this volume.

use super::{connection::Connection, wire::Greeting};
use crate::control::{Address, Contacts};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use cluster_core::ids::NodeId;
use holdfast_certificates::holder::Subject;
use holdfast_common::TlsFiles;
use holdfast_transport::tls::Tls;
use rustls::{ClientConfig, ClientConnection, ServerConnection, pki_types::ServerName};
use std::{collections::BTreeMap, io, sync::Arc};

/// The name of the protocol in the TLS handshake (ALPN).
const PROTOCOL: &[u8] = b"holdfast-volume";

pub struct Trust {
    node: NodeId,
    system: u64,
    secret: String,
    tls: Option<Tls>,
    pub peers: BTreeMap<NodeId, Vec<Address>>,
}

impl Trust {
    pub fn new(node: NodeId, system: u64, contacts: Contacts) -> io::Result<Self> {
        let tls = contacts.credentials.map(|given| {
            let files = TlsFiles { ca: given.files.ca, cert: given.files.cert, key: given.files.key };
            Tls::from_pem(
                &files,
                [&given.ca, &given.cert, &given.key].map(String::as_bytes),
                given.files.is_managed,
            )
        });
        let tls = tls.transpose().map_err(io::Error::other)?;
        Ok(Self { node, system, secret: contacts.secret, tls, peers: contacts.peers })
    }

    pub fn client(&self, host: &str) -> io::Result<Option<rustls::Connection>> {
        let Some(tls) = &self.tls else { return Ok(None) };
        let mut config = ClientConfig::clone(&tls.client());
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Some(ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?.into()))
    }

    pub fn server(&self) -> io::Result<Option<rustls::Connection>> {
        let Some(tls) = &self.tls else { return Ok(None) };
        Ok(Some(ServerConnection::new(tls.server(PROTOCOL)).map_err(io::Error::other)?.into()))
    }

    /// The secret is sent only after the peer's certificate has been checked.
    pub fn greet(&self, to: NodeId, connection: &Connection) -> io::Result<Greeting> {
        self.check_certificate(to, connection)?;
        Ok(Greeting { system: self.system, from: self.node, to, secret: self.secret.clone().into_bytes() })
    }

    pub fn admit(&self, greeting: &Greeting, connection: &Connection) -> io::Result<()> {
        self.check_certificate(greeting.from, connection)?;
        let knows_secret = !self.secret.is_empty()
            && verify_slices_are_equal(&greeting.secret, self.secret.as_bytes()).is_ok();
        let is_meant = greeting.system == self.system && greeting.to == self.node;
        if knows_secret && is_meant && self.peers.contains_key(&greeting.from) {
            Ok(())
        } else {
            Err(io::Error::other("the peer isn't a server of this volume"))
        }
    }

    fn check_certificate(&self, node: NodeId, connection: &Connection) -> io::Result<()> {
        let Some(tls) = &self.tls else { return Ok(()) };
        let fits = tls.read_client(connection.peer_certificates()).is_some_and(|certificate| {
            !tls.is_managed()
                || certificate.holder.is_some_and(|holder| holder.subject == Subject::Node(node))
        });
        if fits { Ok(()) } else { Err(io::Error::other("the peer doesn't have its node's certificate")) }
    }
}

//! Where a request comes from, as far as its connection proves it.

use crate::{certificate::ClientCertificate, local_user::LocalUser};
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

#[derive(Clone, Debug)]
pub struct Origin {
    /// The number of the connection.
    pub connection: u64,
    /// `None` for a Unix socket.
    pub address: Option<SocketAddr>,
    pub proof: Proof,
}

#[derive(Clone, Debug)]
pub enum Proof {
    /// TLS, with a certificate that a trusted authority signed.
    Certificate(Arc<ClientCertificate>),
    /// TLS without a certificate.
    Anonymous,
    /// Plain text from this host.
    User(LocalUser),
    /// Plain text from another host.
    PlainText,
}

impl Origin {
    /// The IP address of a client on another host.
    #[must_use]
    pub fn remote_ip(&self) -> Option<IpAddr> {
        self.address.map(|address| address.ip().to_canonical()).filter(|ip| !ip.is_loopback())
    }
}

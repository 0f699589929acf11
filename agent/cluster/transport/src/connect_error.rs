//! Reasons why a connection to an agent fails, each with what to check.
//!
//! `reachability` decides when a failure is reported.

use cluster_core::{ids::NodeId, time::span_of};
use rustls::{AlertDescription, CertificateError};
use std::{io, net::IpAddr, time::Duration};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    #[error("its name can't be resolved ({0}); check the name and DNS")]
    Unresolved(String),
    /// No DNS server answered in time, or each answered with an error.
    #[error(
        "DNS gives no answer for {name}; check the name servers of /etc/resolv.conf ({servers}), or use an IP address"
    )]
    NoDns { name: String, servers: String },
    #[error(
        "a link-local address needs its zone, the interface of this host: write it like [fe80::1%eth0]:7400"
    )]
    NoZone,
    #[error("its zone {0} is no interface of this host; `ip link` lists them")]
    UnknownZone(String),
    #[error("connection refused; no agent listens there, or a firewall rejects it")]
    Refused,
    #[error("no route ({0}); check that the host is up, and the network and firewalls on the way")]
    NoRoute(String),
    #[error("no answer within {} to a new TCP connection; the host is down, or a firewall drops TCP", span_of(*.0))]
    TimedOut(Duration),
    #[error("connection refused at {0}, and no answer at the other addresses of its name")]
    PartlyRefused(IpAddr),
    /// No address of a name takes the connection.
    #[error("{cause} (tried {addresses})")]
    AtResolved { cause: Box<Self>, addresses: String },
    #[error("DNS gives no answer, so its last known address was tried ({addresses}): {cause}")]
    AtLastKnown { cause: Box<Self>, addresses: String },
    /// The last group of an IPv6 address looks like a port.
    #[error("{cause}; if its last group is meant as the port, write the address in brackets: {meant}")]
    PortInAddress { cause: Box<Self>, meant: String },
    #[error(
        "TCP connects, but the TLS handshake gets no answer within {}; its agent hangs or is overloaded, or packets \
         are lost on the way", span_of(*.0)
    )]
    NoHandshake(Duration),
    #[error(
        "TCP connects, but no answer arrives within {}; its agent hangs or is overloaded, or packets are lost on \
         the way", span_of(*.0)
    )]
    NoAnswer(Duration),
    /// The size of the largest packets that pass.
    #[error(
        "packets of more than about {0} bytes are lost on the way, so Holdfast sends smaller ones; set the MTU of the \
         interface to {0}, or clamp the MSS of TCP at the tunnel"
    )]
    LargePackets(u16),
    /// This side rejects the peer's certificate.
    #[error("TLS: its certificate {0}")]
    PeerCertificate(String),
    /// An authority signed the peer's certificate that this side doesn't trust.
    #[error(
        "TLS: its certificate isn't signed by the CA that is configured here; use the same CA on all hosts. After \
         `holdfast ca replace`, a host that was off needs a new token"
    )]
    UnknownAuthority,
    /// The peer rejects this side's certificate.
    #[error("TLS: it rejects the certificate of this side, which {0}")]
    OwnCertificate(&'static str),
    #[error("TLS: it requires a client certificate, and none was presented")]
    NoCertificate,
    /// Plain text was sent to a port with TLS.
    #[error("it expects TLS, and this side speaks plain text")]
    TlsExpected,
    #[error("TLS: it speaks plain text; either both sides use TLS or none does")]
    PlainText,
    #[error("TLS: {0}")]
    Tls(String),
    /// The peer closed a plain-text connection without an answer.
    #[error("it closed the connection at once; it may expect TLS, and this side speaks plain text")]
    Closed,
    #[error("node {answered} answers there, not node {asked}; its address or DNS entry is out of date")]
    AnotherNode { asked: NodeId, answered: NodeId },
    #[error("no heartbeats are exchanged with it: {0}")]
    NoHeartbeats(String),
    #[error("{0}")]
    Other(String),
    /// Probes get no answer over UDP, and the agent has just answered over a new TCP connection to the same address.
    #[error("its UDP port doesn't answer, though its TCP port does; allow UDP between the hosts, both ways")]
    NoDatagrams,
    /// The agent is heard over an open connection, and new ones fail again and again.
    #[error(
        "its heartbeats arrive, but no new TCP connection reaches the address that it announces; let TCP and UDP in at \
         that port, or set listen.advertise there to an address that other hosts reach"
    )]
    NoNewConnections,
    /// The agent is heard over an open connection, but nothing new reaches it.
    #[error(
        "its heartbeats arrive, but neither a new TCP connection nor UDP reaches the address that it announces; a \
         firewall lets nothing in, or it is behind NAT and needs listen.advertise"
    )]
    OneWay,
    /// As `OneWay`, and its connection comes from another address than the one that it announces.
    #[error(
        "it connects from {0}, but neither TCP nor UDP reaches the address that it announces; if it is behind NAT, \
         forward its port and set listen.advertise there, or else a firewall lets nothing in"
    )]
    OneWayFrom(IpAddr),
}

impl ConnectError {
    /// Whether a certificate or a clock of one of both hosts is the cause.
    #[must_use]
    pub const fn is_by_tls(&self) -> bool {
        matches!(
            self,
            Self::PeerCertificate(_) | Self::UnknownAuthority | Self::OwnCertificate(_) | Self::NoCertificate
        )
    }
}

impl ConnectError {
    /// Why connecting over TCP failed.
    #[must_use]
    pub fn from_tcp(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::Refused,
            io::ErrorKind::HostUnreachable
            | io::ErrorKind::NetworkUnreachable
            | io::ErrorKind::NetworkDown
            | io::ErrorKind::PermissionDenied => Self::NoRoute(error.to_string()),
            _ => Self::Other(error.to_string()),
        }
    }

    /// Why a TLS handshake or the first read after it failed. A client learns only from that read that the server
    /// rejects its certificate.
    #[must_use]
    pub fn from_tls(error: &io::Error) -> Self {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
        match cause {
            Some(rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => Self::UnknownAuthority,
            Some(rustls::Error::InvalidCertificate(why)) => Self::PeerCertificate(of_certificate(why)),
            Some(rustls::Error::AlertReceived(alert)) => Self::of_alert(*alert),
            Some(rustls::Error::InvalidMessage(_)) => Self::PlainText,
            Some(other) => Self::Tls(other.to_string()),
            None if error.kind() == io::ErrorKind::UnexpectedEof => Self::Tls(
                "it closed the connection during the handshake; perhaps it speaks plain text".into(),
            ),
            None => Self::Other(error.to_string()),
        }
    }

    /// Converts a TLS alert from the peer, which in most cases is about this side's certificate.
    fn of_alert(alert: AlertDescription) -> Self {
        use AlertDescription as Alert;
        match alert {
            Alert::CertificateExpired => Self::OwnCertificate(
                "has expired or isn't valid yet; compare the clocks of both hosts, and renew it if they are right",
            ),
            // `DecryptError`: two CAs have the same name, so the signature doesn't match.
            Alert::UnknownCA | Alert::DecryptError => Self::OwnCertificate(
                "is signed by a CA that it doesn't trust; use the same CA on all hosts. After `holdfast ca replace`, a \
                 host that was off needs a new token",
            ),
            Alert::UnsupportedCertificate => Self::OwnCertificate(
                "isn't for clients; its extended key usage needs clientAuth as well as serverAuth",
            ),
            Alert::CertificateRevoked => Self::OwnCertificate("is revoked; make a new one"),
            Alert::BadCertificate | Alert::CertificateUnknown | Alert::AccessDenied => {
                Self::OwnCertificate("isn't valid; make a new one with the cluster's CA")
            }
            Alert::CertificateRequired | Alert::NoCertificate => Self::NoCertificate,
            other => Self::Tls(format!("it ended the handshake ({other:?})")),
        }
    }

    /// Whether the failure lasts until an operator corrects something. All others may pass by themselves.
    #[must_use]
    pub const fn is_persistent(&self) -> bool {
        let passes = matches!(self, Self::Closed | Self::Tls(_));
        (self.is_tls() && !passes)
            || matches!(
                self,
                Self::NoZone
                    | Self::LargePackets(_)
                    | Self::NoDatagrams
                    | Self::NoNewConnections
                    | Self::OneWay
                    | Self::OneWayFrom(_)
                    | Self::AnotherNode { .. }
            )
    }

    /// Whether the agent is heard, and something doesn't get through to it.
    #[must_use]
    pub const fn is_by_firewall(&self) -> bool {
        matches!(self, Self::NoDatagrams | Self::NoNewConnections | Self::OneWay | Self::OneWayFrom(_))
    }

    /// Whether the failure is over once the peer has opened a gossip stream to this agent.
    #[must_use]
    pub const fn ends_with_stream(&self) -> bool {
        !self.is_persistent() && !matches!(self, Self::NoHeartbeats(_) | Self::NoDns { .. })
    }

    /// Whether the failure came before a packet was sent to the agent's host.
    #[must_use]
    pub const fn is_unresolved(&self) -> bool {
        matches!(self, Self::Unresolved(_) | Self::NoDns { .. } | Self::NoZone | Self::UnknownZone(_))
    }

    /// Whether TLS is the reason: an agent listens at the address, but the TLS settings don't match.
    #[must_use]
    pub const fn is_tls(&self) -> bool {
        matches!(
            self,
            Self::PeerCertificate(_)
                | Self::UnknownAuthority
                | Self::OwnCertificate(_)
                | Self::NoCertificate
                | Self::TlsExpected
                | Self::PlainText
                | Self::Tls(_)
                | Self::Closed
        )
    }
}

fn of_certificate(why: &CertificateError) -> String {
    use CertificateError as Why;
    match why {
        Why::Expired | Why::ExpiredContext { .. } => {
            "has expired, by the clock of this side; compare the clocks of both hosts, and renew it there if they are right".into()
        }
        Why::NotValidYet | Why::NotValidYetContext { .. } => {
            "isn't valid yet; compare the clocks of both hosts".into()
        }
        Why::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            "names no host; make one whose subjectAltName has the address that others dial".into()
        }
        Why::NotValidForNameContext { expected, presented } => format!(
            "doesn't name {}, only {}; make one whose subjectAltName has the address that others dial",
            expected.to_str(),
            presented.join(", ")
        ),
        Why::NotValidForName => {
            "doesn't name its address; make one whose subjectAltName has the address that others dial".into()
        }
        Why::InvalidPurpose | Why::InvalidPurposeContext { .. } => {
            "isn't for servers; its extended key usage needs serverAuth as well as clientAuth".into()
        }
        other => format!("isn't valid ({other})"),
    }
}

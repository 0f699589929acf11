//! Reasons why a connection to an agent fails, each with what to check.
//!
//! `reachability` decides when a failure is reported.

use cluster_core::{
    ids::NodeId,
    text::{Text, ToText, catalogue::connections},
};
use rustls::{AlertDescription, CertificateError};
use std::{io, net::IpAddr, time::Duration};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum ConnectError {
    Unresolved(String),
    /// No DNS server answered in time, or each answered with an error.
    NoDns {
        name: String,
        servers: String,
    },
    NoZone,
    UnknownZone(String),
    Refused,
    NoRoute(Text),
    TimedOut(Duration),
    PartlyRefused(IpAddr),
    /// No address of a name takes the connection.
    AtResolved {
        cause: Box<Self>,
        addresses: String,
    },
    AtLastKnown {
        cause: Box<Self>,
        addresses: String,
    },
    /// The last group of an IPv6 address looks like a port.
    PortInAddress {
        cause: Box<Self>,
        meant: String,
    },
    NoHandshake(Duration),
    NoAnswer(Duration),
    /// The size of the largest packets that pass.
    LargePackets(u16),
    /// This side rejects the peer's certificate.
    PeerCertificate(Text),
    /// An authority signed the peer's certificate that this side doesn't trust.
    UnknownAuthority,
    /// The peer rejects this side's certificate.
    OwnCertificate(Text),
    NoCertificate,
    /// Plain text was sent to a port with TLS.
    TlsExpected,
    PlainText,
    Tls(Text),
    /// The peer closed a plain-text connection without an answer.
    Closed,
    AnotherNode {
        asked: NodeId,
        answered: NodeId,
    },
    NoHeartbeats(String),
    #[error("{0}")]
    Other(String),
    /// Probes get no answer over UDP, and the agent has just answered over a new TCP connection to the same address.
    NoDatagrams,
    /// The agent is heard over an open connection, and new ones fail again and again.
    NoNewConnections,
    /// The agent is heard over an open connection, but nothing new reaches it.
    OneWay,
    /// As `OneWay`, and its connection comes from another address than the one that it announces.
    OneWayFrom(IpAddr),
}

impl ToText for ConnectError {
    fn to_text(&self) -> Text {
        match self {
            Self::Unresolved(value) => connections::UNRESOLVED.with(&[value]),
            Self::NoDns { name, servers } => connections::NO_DNS.with(&[name, servers]),
            Self::NoZone => connections::NO_ZONE.text(),
            Self::UnknownZone(value) => connections::UNKNOWN_ZONE.with(&[value]),
            Self::Refused => connections::REFUSED.text(),
            Self::NoRoute(value) => connections::NO_ROUTE.with(&[value]),
            Self::TimedOut(after) => connections::TIMED_OUT.with(&[after]),
            Self::PartlyRefused(address) => connections::PARTLY_REFUSED.with(&[address]),
            Self::AtResolved { cause, addresses } => connections::AT_RESOLVED.with(&[cause, addresses]),
            Self::AtLastKnown { cause, addresses } => connections::AT_LAST_KNOWN.with(&[addresses, cause]),
            Self::PortInAddress { cause, meant } => connections::PORT_IN_ADDRESS.with(&[cause, meant]),
            Self::NoHandshake(after) => connections::NO_HANDSHAKE.with(&[after]),
            Self::NoAnswer(after) => connections::NO_ANSWER.with(&[after]),
            Self::LargePackets(value) => connections::LARGE_PACKETS.with(&[value]),
            Self::PeerCertificate(value) => connections::PEER_CERTIFICATE.with(&[value]),
            Self::UnknownAuthority => connections::UNKNOWN_AUTHORITY.text(),
            Self::OwnCertificate(value) => connections::OWN_CERTIFICATE.with(&[value]),
            Self::NoCertificate => connections::NO_CERTIFICATE.text(),
            Self::TlsExpected => connections::TLS_EXPECTED.text(),
            Self::PlainText => connections::PLAIN_TEXT.text(),
            Self::Tls(value) => connections::TLS.with(&[value]),
            Self::Closed => connections::CLOSED.text(),
            Self::AnotherNode { asked, answered } => connections::ANOTHER_NODE.with(&[answered, asked]),
            Self::NoHeartbeats(value) => connections::NO_HEARTBEATS.with(&[value]),
            Self::Other(value) => value.to_text(),
            Self::NoDatagrams => connections::NO_DATAGRAMS.text(),
            Self::NoNewConnections => connections::NO_NEW_CONNECTIONS.text(),
            Self::OneWay => connections::ONE_WAY.text(),
            Self::OneWayFrom(address) => connections::ONE_WAY_FROM.with(&[address]),
        }
    }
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
            | io::ErrorKind::PermissionDenied => Self::NoRoute(error.to_text()),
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
            Some(other) => Self::Tls(other.to_string().into()),
            None if error.kind() == io::ErrorKind::UnexpectedEof => {
                Self::Tls(connections::HANDSHAKE_CLOSED.text())
            }
            None => Self::Other(error.to_string()),
        }
    }

    /// Converts a TLS alert from the peer, which in most cases is about this side's certificate.
    fn of_alert(alert: AlertDescription) -> Self {
        use AlertDescription as Alert;
        match alert {
            Alert::CertificateExpired => Self::OwnCertificate(connections::OWN_EXPIRED.text()),
            // `DecryptError`: two CAs have the same name, so the signature doesn't match.
            Alert::UnknownCA | Alert::DecryptError => Self::OwnCertificate(connections::OWN_UNTRUSTED.text()),
            Alert::UnsupportedCertificate => Self::OwnCertificate(connections::OWN_NOT_FOR_CLIENTS.text()),
            Alert::CertificateRevoked => Self::OwnCertificate(connections::OWN_REVOKED.text()),
            Alert::BadCertificate | Alert::CertificateUnknown | Alert::AccessDenied => {
                Self::OwnCertificate(connections::OWN_INVALID.text())
            }
            Alert::CertificateRequired | Alert::NoCertificate => Self::NoCertificate,
            other => Self::Tls(connections::HANDSHAKE_ABORTED.with(&[&format!("{other:?}")])),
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

    /// Whether a stopped agent may be the reason. It isn't if the address is wrong, or if something answers there.
    #[must_use]
    pub fn may_be_stopped_agent(&self) -> bool {
        match self {
            Self::AtResolved { cause, .. } => cause.may_be_stopped_agent(),
            Self::Refused
            | Self::PartlyRefused(_)
            | Self::NoRoute(_)
            | Self::TimedOut(_)
            | Self::Closed
            | Self::Other(_) => true,
            _ => false,
        }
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

fn of_certificate(why: &CertificateError) -> Text {
    use CertificateError as Why;
    match why {
        Why::Expired | Why::ExpiredContext { .. } => connections::PEER_EXPIRED.text(),
        Why::NotValidYet | Why::NotValidYetContext { .. } => connections::PEER_NOT_YET_VALID.text(),
        Why::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            connections::PEER_WITHOUT_NAMES.text()
        }
        Why::NotValidForNameContext { expected, presented } => {
            connections::PEER_OTHER_NAMES.with(&[&expected.to_str().to_string(), &Text::names(presented)])
        }
        Why::NotValidForName => connections::PEER_WRONG_NAME.text(),
        Why::InvalidPurpose | Why::InvalidPurposeContext { .. } => connections::PEER_NOT_FOR_SERVERS.text(),
        other => connections::PEER_INVALID.with(&[&other.to_string()]),
    }
}

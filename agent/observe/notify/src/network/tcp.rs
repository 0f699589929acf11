//! Addresses and TLS for channels that don't use HTTP. TLS trusts the same authorities as `http`.
//!
//! Callers set a deadline by dropping the future.

use super::http::{authority_of, set_up_tls};
use crate::SendError;
use cluster_core::text::catalogue::delivery;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{
        CertificateDer, ServerName,
        pem::{self, PemObject as _},
    },
};
use rustls_platform_verifier::BuilderVerifierExt as _;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

/// `server` as `HOST:PORT`. `port` is the default.
#[must_use]
pub fn address(server: &str, port: u16) -> String {
    let has_port = server.rsplit_once(':').is_some_and(|(host, port)| {
        port.parse::<u16>().is_ok() && (!host.contains(':') || host.ends_with(']'))
    });
    if has_port { server.to_owned() } else { format!("{server}:{port}") }
}

/// Sets up TLS on a new connection to `address`. `ca` is a PEM file with the only certificate authorities to trust.
/// Without it, the host's authorities are trusted.
///
/// # Errors
/// TLS can't be set up on this host, or the server has no trusted certificate for `address`: both errors are temporary.
/// A name that isn't a host's is a permanent error.
pub async fn encrypt(
    stream: TcpStream,
    address: &str,
    ca: Option<&str>,
) -> Result<TlsStream<TcpStream>, SendError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| SendError::permanent(delivery::INVALID_HOST.with(&[&host])))?;
    let connector = TlsConnector::from(Arc::new(client_config(ca).await?));
    connector.connect(name, stream).await.map_err(|cause| {
        let text = delivery::TLS_FAILED.with(&[&address, &cause]);
        SendError::temporary(text)
    })
}

async fn client_config(ca: Option<&str>) -> Result<ClientConfig, SendError> {
    let authorities = match ca {
        Some(path) => Some(authority_of(path, authorities).await?),
        None => None,
    };
    set_up_tls(move || {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let builder = match authorities {
            Some(authorities) => {
                let mut roots = RootCertStore::empty();
                for authority in authorities {
                    roots.add(authority)?;
                }
                builder.with_root_certificates(roots)
            }
            None => builder.with_platform_verifier()?,
        };
        Ok::<_, rustls::Error>(builder.with_no_client_auth())
    })
    .await
}

fn authorities(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, pem::Error> {
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>()?;
    if all.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(all) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_has_a_default() {
        for (server, address_of) in [
            ("zabbix", "zabbix:10051"),
            ("zabbix:99", "zabbix:99"),
            ("[::1]", "[::1]:10051"),
            ("[::1]:7", "[::1]:7"),
        ] {
            assert_eq!(address(server, 10_051), address_of);
        }
    }

    #[test]
    fn file_without_a_certificate_is_an_error() {
        assert!(matches!(authorities(b"hello"), Err(pem::Error::NoItemsFound)));
    }
}

//! TLS: the certificate that this agent presents, and the authorities that it trusts.
//!
//! They come from the files of `[tls]`, or from Holdfast's own authority (`holdfast_certificates`). Then they can be
//! replaced while the agent runs. Connections that are open already keep the old ones.

mod nodes;
mod pinned;
mod validity;

use crate::certificate::ClientCertificate;
use holdfast_certificates::authority::id_of;
use holdfast_common::TlsFiles;
use nodes::Nodes;
use pinned::Pinned;
use rustls::{
    ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier, client::WebPkiServerVerifier,
    server::WebPkiClientVerifier,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject as _};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock},
};
pub use validity::Validity;

/// The protocols that a server offers (ALPN).
pub const HTTP2: &[u8] = b"h2";
pub const HTTP1: &[u8] = b"http/1.1";

/// Cheap to clone. All clones present the same certificate, also after it was replaced.
#[derive(Clone)]
pub struct Tls {
    loaded: Arc<RwLock<Arc<Loaded>>>,
    /// Whether Holdfast's own authority signs the certificates, so that the holders that they name count.
    is_managed: bool,
}

struct Loaded {
    client: Arc<ClientConfig>,
    /// `None` for a client without a certificate.
    server: Option<ServerConfig>,
    /// The authorities whose certificates the server accepts.
    authorities: Vec<CertificateDer<'static>>,
    validity: Validity,
    /// The common name and the alternative names of the certificate. Empty if it is only for browsers.
    names: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{key} = \"{}\": {cause}; give the path of a readable PEM file", path.display())]
    Unreadable { key: &'static str, path: PathBuf, cause: std::io::Error },
    #[error("{key} = \"{}\": {cause}; {fix}", path.display())]
    Invalid { key: &'static str, path: PathBuf, cause: String, fix: &'static str },
}

impl Tls {
    /// Reads and checks the three files: each must hold what its key says, and the private key must fit the
    /// certificate.
    pub fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        let contents =
            [read("tls.ca", &files.ca)?, read("tls.cert", &files.cert)?, read("tls.key", &files.key)?];
        Self::from_pem(files, contents.each_ref().map(Vec::as_slice), false)
    }

    /// As [`Tls::load`], for files that another process has read.
    pub fn from_pem(
        files: &TlsFiles,
        [ca, cert, key]: [&[u8]; 3],
        is_managed: bool,
    ) -> Result<Self, TlsError> {
        Ok(Self { loaded: Arc::new(RwLock::new(Arc::new(Loaded::new(files, ca, cert, key)?))), is_managed })
    }

    /// As [`Tls::load`], for files that Holdfast wrote itself.
    pub fn load_managed(files: &TlsFiles) -> Result<Self, TlsError> {
        Ok(Self { is_managed: true, ..Self::load(files)? })
    }

    /// For a server whose clients are browsers. It asks them for no certificate.
    pub fn for_browsers(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        let loaded = Arc::new(RwLock::new(Arc::new(Loaded::for_browsers(cert, key)?)));
        Ok(Self { loaded, is_managed: false })
    }

    /// As [`Tls::for_browsers`], with the certificate that this agent has now.
    #[must_use]
    pub fn own_for_browsers(&self) -> Self {
        let loaded = Arc::new(RwLock::new(Arc::new(self.loaded_for_browsers())));
        Self { loaded, is_managed: false }
    }

    /// Replaces the certificate by the one that this agent has now.
    pub fn reload_own_for_browsers(&self, agent: &Self) {
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(agent.loaded_for_browsers());
    }

    fn loaded_for_browsers(&self) -> Loaded {
        let own = self.loaded();
        let certificate = self.server(HTTP1).cert_resolver.clone();
        let server =
            server_builder().map(|builder| builder.with_no_client_auth().with_cert_resolver(certificate));
        let (client, validity) = (own.client.clone(), own.validity.clone());
        Loaded { client, server: server.ok(), authorities: Vec::new(), validity, names: Vec::new() }
    }

    /// Reads the files of [`Tls::for_browsers`] again. New connections use what they hold now.
    pub fn reload_for_browsers(&self, cert: &Path, key: &Path) -> Result<(), TlsError> {
        let newer = Arc::new(Loaded::for_browsers(cert, key)?);
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = newer;
        Ok(())
    }

    /// For a client without a certificate. It trusts the nodes whose authority has this id.
    #[must_use]
    pub fn pinned(authority: &str) -> Self {
        let config =
            client_builder().dangerous().with_custom_certificate_verifier(Arc::new(Pinned::new(authority)));
        Self::anonymous(config.with_no_client_auth())
    }

    /// For a client without a certificate that trusts the authorities in this file.
    pub fn trusting(ca: &Path) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates("tls.ca", ca, &read("tls.ca", ca)?)?);
        let fix = "a PEM file with the certificate of an authority is needed";
        let servers = servers(Arc::new(roots));
        let servers =
            servers.map_err(|cause| TlsError::Invalid { key: "tls.ca", path: ca.into(), cause, fix })?;
        let config = client_builder().dangerous().with_custom_certificate_verifier(servers);
        Ok(Self::anonymous(config.with_no_client_auth()))
    }

    fn anonymous(mut client: ClientConfig) -> Self {
        client.alpn_protocols = vec![HTTP2.to_vec()];
        let loaded = Loaded {
            client: Arc::new(client),
            server: None,
            authorities: Vec::new(),
            validity: Validity::default(),
            names: Vec::new(),
        };
        Self { loaded: Arc::new(RwLock::new(Arc::new(loaded))), is_managed: false }
    }

    /// Reads the files again. New connections use what they hold now.
    pub fn reload(&self, files: &TlsFiles) -> Result<(), TlsError> {
        let newer = Self::load(files)?.loaded();
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = newer;
        Ok(())
    }

    fn loaded(&self) -> Arc<Loaded> {
        self.loaded.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    #[must_use]
    pub const fn is_managed(&self) -> bool {
        self.is_managed
    }

    /// A copy that doesn't follow when the files are read again.
    #[must_use]
    pub fn snapshot(&self) -> Self {
        Self { loaded: Arc::new(RwLock::new(self.loaded())), is_managed: self.is_managed }
    }

    /// Reads the certificates of a client that the server has accepted. `None` if there are none.
    #[must_use]
    pub fn read_client(&self, chain: &[CertificateDer<'_>]) -> Option<ClientCertificate> {
        let (own, others) = chain.split_first()?;
        let mut certificate = ClientCertificate::of(own, self.is_managed);
        if self.is_managed {
            let trusted = &self.loaded().authorities;
            // The issuer's name proves nothing: with the key of one authority, any name can be made.
            let vouching = trusted.iter().filter(|one| trusted.len() == 1 || vouches(one, own, others));
            certificate.authorities = vouching.map(id_of).collect();
        }
        Some(certificate)
    }

    /// Whether the loaded certificate has this common name or alternative name.
    #[must_use]
    pub fn has_name(&self, name: &str) -> bool {
        self.loaded().names.iter().any(|own| own == name)
    }

    /// The validity of the loaded certificate, even if the files have changed since.
    #[must_use]
    pub fn validity(&self) -> Validity {
        self.loaded().validity.clone()
    }

    /// The server's settings for one protocol. A client without a certificate is accepted, and may do only what needs
    /// none.
    #[must_use]
    pub fn server(&self, protocol: &[u8]) -> Arc<ServerConfig> {
        let mut config = self.loaded().server.clone().expect("an agent has a certificate");
        config.alpn_protocols = vec![protocol.to_vec()];
        Arc::new(config)
    }

    /// The client's settings. It presents this agent's certificate, and trusts only the configured authorities.
    #[must_use]
    pub fn client(&self) -> Arc<ClientConfig> {
        self.loaded().client.clone()
    }
}

impl Loaded {
    fn for_browsers(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        let chain = certificates("web.cert", cert, &read("web.cert", cert)?)?;
        let fix = "give the private key that web.cert was made for";
        let invalid = |cause: String| TlsError::Invalid { key: "web.key", path: key.into(), cause, fix };
        let private = PrivateKeyDer::from_pem_slice(&read("web.key", key)?);
        let private = private.map_err(|error| invalid(format!("{error:?}")))?;
        let server = server_builder()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain.clone(), private));
        let server = server.map_err(|error| invalid(error.to_string()))?;
        let client = client_builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        Ok(Self {
            client: Arc::new(client),
            server: Some(server),
            authorities: Vec::new(),
            validity: Validity::of(&chain),
            names: Vec::new(),
        })
    }

    /// Fails when the private key doesn't fit the certificate.
    fn new(files: &TlsFiles, ca: &[u8], cert: &[u8], key: &[u8]) -> Result<Self, TlsError> {
        let invalid =
            |cause: String, fix| TlsError::Invalid { key: "tls.key", path: files.key.clone(), cause, fix };
        let authorities = certificates("tls.ca", &files.ca, ca)?;
        let chain = certificates("tls.cert", &files.cert, cert)?;
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|e| invalid(format!("{e:?}"), "a PEM file with one private key is needed"))?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities.clone());
        let roots = Arc::new(roots);
        let fix = "give the private key that tls.cert was made for";
        let unusable = |cause: String| TlsError::Invalid {
            key: "tls.ca",
            path: files.ca.clone(),
            cause,
            fix: "a PEM file with the certificate of an authority is needed",
        };
        let servers = servers(roots.clone()).map_err(&unusable)?;
        let client = client_builder().dangerous().with_custom_certificate_verifier(servers);
        let client = client.with_client_auth_cert(chain.clone(), key.clone_key());
        let mut client = client.map_err(|e| invalid(e.to_string(), fix))?;
        client.alpn_protocols = vec![HTTP2.to_vec()];
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider);
        let clients = clients.allow_unauthenticated().build().map_err(|e| unusable(e.to_string()))?;
        let server = server_builder()
            .and_then(|b| b.with_client_cert_verifier(clients).with_single_cert(chain.clone(), key));
        let server = server.map_err(|e| invalid(e.to_string(), fix))?;
        Ok(Self {
            client: Arc::new(client),
            server: Some(server),
            authorities,
            validity: Validity::of(&chain),
            names: chain.first().map(|own| ClientCertificate::of(own, false).names).unwrap_or_default(),
        })
    }
}

/// Whether a server that trusts only this authority would accept the client.
fn vouches(
    authority: &CertificateDer<'_>,
    client: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates([authority.clone()]);
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
    verifier.is_ok_and(|verifier| verifier.verify_client_cert(client, others, UnixTime::now()).is_ok())
}

/// Accepts the servers whose certificates these authorities signed.
fn servers(roots: Arc<RootCertStore>) -> Result<Arc<Nodes>, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider).build();
    verifier.map(|verifier| Arc::new(Nodes(verifier))).map_err(|error| error.to_string())
}

fn client_builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    builder.expect("the default versions are supported")
}

fn server_builder() -> Result<ConfigBuilder<ServerConfig, WantsVerifier>, rustls::Error> {
    ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
}

fn read(key: &'static str, path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|cause| TlsError::Unreadable { key, path: path.into(), cause })
}

fn certificates(
    key: &'static str,
    path: &Path,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let invalid = |cause: String| TlsError::Invalid {
        key,
        path: path.into(),
        cause,
        fix: "a PEM file with at least one certificate is needed",
    };
    let found = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let found = found.map_err(|e| invalid(format!("{e:?}")))?;
    if found.is_empty() { Err(invalid("it holds no certificate".into())) } else { Ok(found) }
}

//! An authority: its certificate and private key. It signs the certificates of nodes, people and programs.
//!
//! Each has a name of its own, so that a client that trusts two of them finds the right one. rcgen, aws-lc-rs and pkcs8 do
//! the cryptography.

use super::{
    holder::{Holder, Subject},
    token::authority_id,
};
use cluster_core::time::WallTime;
use holdfast_common::{StorageError, files};
use pkcs8::{EncryptedPrivateKeyInfoRef, LineEnding, PrivateKeyInfoRef, SecretDocument};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PublicKeyData, SanType, SignatureAlgorithm,
};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// The algorithm of all keys. A host sends its public key without the algorithm's name, so this can't change.
const ALGORITHM: &SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;
/// How long an authority's own certificate is valid.
const AUTHORITY_LASTS: Duration = Duration::from_secs(20 * 365 * 24 * 3_600);
/// The same for that of a database's server.
const SERVER_LASTS: Duration = Duration::from_secs(90 * 24 * 3_600);
/// Certificates are valid from a little before they are issued, for hosts whose clock is behind.
const BACKDATED: Duration = Duration::from_secs(3_600);
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE";
const ENCRYPTED: &str = "-----BEGIN ENCRYPTED PRIVATE KEY";
/// An uncompressed point on the curve P-256.
const PUBLIC_KEY_BYTES: usize = 65;

#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the authority's file can't be used: {0}")]
    Unusable(String),
    #[error("{} is encrypted: {why}", path.display())]
    Locked { path: PathBuf, why: &'static str },
    #[error("no certificate can be signed: {0}")]
    Signing(String),
}

pub struct Authority {
    /// The hash of its certificate.
    pub id: String,
    /// PEM.
    pub certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

/// What a certificate is made for.
#[derive(Clone, Debug)]
pub struct Order {
    pub holder: Holder,
    /// From [`public_key`].
    pub public_key: Vec<u8>,
    /// Host names and IP addresses at which a node is reached.
    pub hosts: Vec<String>,
    pub lasts: Duration,
}

impl Authority {
    pub fn generate(cluster: &str, now: WallTime) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate_for(ALGORITHM).map_err(signing)?;
        let mut params = CertificateParams::default();
        let number: u32 = rand::random();
        params.distinguished_name = common_name(&format!("Holdfast {cluster} {number:08x}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        set_validity(&mut params, now, AUTHORITY_LASTS);
        let certificate = params.self_signed(&key).map_err(signing)?.pem();
        Self::from_parts(certificate, key)
    }

    fn from_parts(certificate: String, key: KeyPair) -> Result<Self, AuthorityError> {
        let unusable = |why: String| AuthorityError::Unusable(why);
        let der =
            CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|e| unusable(format!("{e:?}")))?;
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(|e| unusable(e.to_string()))?;
        Ok(Self { id: authority_id(&der), certificate, issuer })
    }

    /// The private key and the certificate, in PEM.
    #[must_use]
    pub fn to_pem(&self) -> String {
        format!("{}{}", self.issuer.key().serialize_pem(), self.certificate)
    }

    pub fn from_pem(pem: &str) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(pem).map_err(|e| AuthorityError::Unusable(e.to_string()))?;
        let at = pem.find(CERTIFICATE).unwrap_or(pem.len());
        Self::from_parts(pem[at..].to_owned(), key)
    }

    /// `None` if there is no such file. `passphrase`: that of `save`.
    pub fn load(path: &Path, passphrase: Option<&str>) -> Result<Option<Self>, AuthorityError> {
        let text = match std::fs::read(path) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(StorageError::damaged(path, error.to_string()).into()),
        };
        Self::from_saved(&text, path, passphrase).map(Some).map_err(|error| match error {
            AuthorityError::Unusable(why) => AuthorityError::Unusable(format!("{}: {why}", path.display())),
            error => error,
        })
    }

    fn from_saved(text: &str, path: &Path, passphrase: Option<&str>) -> Result<Self, AuthorityError> {
        let locked = |why| AuthorityError::Locked { path: path.to_owned(), why };
        let Some(at) = text.find(ENCRYPTED) else { return Self::from_pem(text) };
        let passphrase = passphrase
            .ok_or_else(|| locked("name the file with its passphrase in access.passphrase_file"))?;
        let end = text.find(CERTIFICATE).unwrap_or(text.len());
        let (_, document) = SecretDocument::from_pem(&text[at..end])
            .map_err(|error| AuthorityError::Unusable(error.to_string()))?;
        let key =
            EncryptedPrivateKeyInfoRef::try_from(document.as_bytes()).and_then(|key| key.decrypt(passphrase));
        let key = key.map_err(|_| locked("the passphrase in access.passphrase_file doesn't fit"))?;
        let key = KeyPair::try_from(key.as_bytes()).map_err(|e| AuthorityError::Unusable(e.to_string()))?;
        Self::from_parts(text[end..].to_owned(), key)
    }

    /// Returns once it is on the disk. Only this user can read the file, and with a passphrase the key is encrypted.
    pub fn save(&self, path: &Path, passphrase: Option<&str>) -> Result<(), AuthorityError> {
        let Some(passphrase) = passphrase else {
            return Ok(files::replace(path, &[self.to_pem().as_bytes()])?);
        };
        let key = PrivateKeyInfoRef::try_from(self.issuer.key().serialized_der());
        let key = key.and_then(|key| key.encrypt(passphrase)).map_err(signing)?;
        let key = key.to_pem("ENCRYPTED PRIVATE KEY", LineEnding::LF).map_err(signing)?;
        Ok(files::replace(path, &[key.as_bytes(), self.certificate.as_bytes()])?)
    }

    /// The certificate of a newer authority, signed by this one. Clients that trust only this one accept the newer one's
    /// certificates with it.
    pub fn cross_sign(&self, newer: &Self, now: WallTime) -> Result<String, AuthorityError> {
        let der = CertificateDer::from_pem_slice(newer.certificate.as_bytes());
        let der = der.map_err(|e| AuthorityError::Unusable(format!("{e:?}")))?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(|e| signing(&e))?;
        let name =
            parsed.subject().iter_common_name().find_map(|name| name.as_str().ok()).unwrap_or_default();
        let mut params = CertificateParams::default();
        params.distinguished_name = common_name(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, now, AUTHORITY_LASTS);
        Ok(params.signed_by(newer.issuer.key(), &self.issuer).map_err(signing)?.pem())
    }

    /// Signs a certificate. Returns it in PEM.
    pub fn sign(&self, order: &Order) -> Result<String, AuthorityError> {
        let key = PublicKey::new(&order.public_key)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = common_name(&order.holder.name);
        let uri = order.holder.to_uri().try_into().map_err(signing)?;
        params.subject_alt_names = vec![SanType::URI(uri)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(order.holder.subject, Subject::Node(_)) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            for host in &order.hosts {
                params.subject_alt_names.push(match host.parse::<IpAddr>() {
                    Ok(address) => SanType::IpAddress(address),
                    Err(_) => SanType::DnsName(host.clone().try_into().map_err(signing)?),
                });
            }
        }
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, order.holder.issued_at, order.lasts);
        Ok(params.signed_by(&key, &self.issuer).map_err(signing)?.pem())
    }

    /// Signs the certificate of a database's server. It names no holder and can't authenticate a client, so it gives no
    /// right in the cluster.
    pub fn sign_server(
        &self,
        public_key: &[u8],
        names: &[String],
        now: WallTime,
    ) -> Result<String, AuthorityError> {
        let mut params = server_params(names, now)?;
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(&PublicKey::new(public_key)?, &self.issuer).map_err(signing)?.pem())
    }
}

fn server_params(names: &[String], now: WallTime) -> Result<CertificateParams, AuthorityError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name("Holdfast database");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    for name in names {
        let address = name.parse::<IpAddr>().ok();
        params.subject_alt_names.extend(address.map(SanType::IpAddress));
        // libpq before version 15 looks for an address only among the host names.
        if address.is_none_or(|address| address.is_ipv4()) {
            params.subject_alt_names.push(SanType::DnsName(name.clone().try_into().map_err(signing)?));
        }
    }
    set_validity(&mut params, now, SERVER_LASTS);
    Ok(params)
}

/// A private key and its certificate in PEM, for a database's server in a cluster whose authority can't sign.
pub fn self_signed_server(names: &[String], now: WallTime) -> Result<String, AuthorityError> {
    let key = KeyPair::generate_for(ALGORITHM).map_err(signing)?;
    Ok(key.serialize_pem() + &server_params(names, now)?.self_signed(&key).map_err(signing)?.pem())
}

/// A new key pair for a certificate: the private key in PEM, and the public key for [`Order`].
pub fn new_key() -> Result<(String, Vec<u8>), AuthorityError> {
    let key = KeyPair::generate_for(ALGORITHM).map_err(signing)?;
    Ok((key.serialize_pem(), key.public_key_raw().to_vec()))
}

/// The id of the authority with this certificate, if it can be read.
#[must_use]
pub fn id_of(certificate: &CertificateDer<'_>) -> String {
    authority_id(certificate)
}

fn signing(error: impl ToString) -> AuthorityError {
    AuthorityError::Signing(error.to_string())
}

fn common_name(name: &str) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

fn set_validity(params: &mut CertificateParams, now: WallTime, lasts: Duration) {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(now.0 / 1_000);
    (params.not_before, params.not_after) = (now - BACKDATED, now + lasts);
}

/// A public key that came from another host.
struct PublicKey(Vec<u8>);

impl PublicKey {
    fn new(bytes: &[u8]) -> Result<Self, AuthorityError> {
        if bytes.len() != PUBLIC_KEY_BYTES || bytes[0] != 4 {
            return Err(signing("the public key isn't one of the curve P-256"));
        }
        Ok(Self(bytes.to_vec()))
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        ALGORITHM
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{ids::NodeId, ledger::AccessRole};

    const NOW: WallTime = WallTime(1_900_000_000_000);

    fn order(subject: Subject) -> Order {
        let holder = Holder { name: "web-1".to_owned(), subject, issued_at: NOW, renews: true };
        let hosts = vec!["10.0.0.1".to_owned(), "web-1.example".to_owned()];
        Order { holder, public_key: new_key().unwrap().1, hosts, lasts: Duration::from_secs(3_600) }
    }

    #[test]
    fn an_authority_is_read_back_from_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("authority.pem");
        assert!(Authority::load(&path, None).unwrap().is_none());
        let made = Authority::generate("shop", NOW).unwrap();
        for passphrase in [None, Some("correct horse")] {
            made.save(&path, passphrase).unwrap();
            let loaded = Authority::load(&path, passphrase).unwrap().unwrap();
            assert_eq!((&loaded.id, loaded.to_pem()), (&made.id, made.to_pem()));
            loaded.sign(&order(Subject::Node(NodeId(1)))).unwrap();
        }
        assert!(!std::fs::read_to_string(&path).unwrap().contains("BEGIN PRIVATE KEY"));
        for wrong in [None, Some("battery staple")] {
            assert!(matches!(Authority::load(&path, wrong), Err(AuthorityError::Locked { .. })));
        }
        std::fs::write(&path, "-----BEGIN").unwrap();
        assert!(matches!(Authority::load(&path, None), Err(AuthorityError::Unusable(_))));
    }

    /// Strict clients, such as Python 3.13, build a chain only if each certificate names the key of its issuer.
    #[test]
    fn each_certificate_of_a_chain_names_its_issuers_key() {
        use x509_parser::extensions::ParsedExtension::{AuthorityKeyIdentifier, SubjectKeyIdentifier};
        let key_ids = |pem: &str| {
            let der = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
            let (mut own, mut of_issuer) = (None, None);
            for extension in x509_parser::parse_x509_certificate(&der).unwrap().1.extensions() {
                match extension.parsed_extension() {
                    SubjectKeyIdentifier(id) => own = Some(id.0.to_vec()),
                    AuthorityKeyIdentifier(id) => {
                        of_issuer = id.key_identifier.as_ref().map(|id| id.0.to_vec())
                    }
                    _ => {}
                }
            }
            (own, of_issuer)
        };
        let [old, new] = [(); 2].map(|()| Authority::generate("shop", NOW).unwrap());
        let crossed = key_ids(&old.cross_sign(&new, NOW).unwrap());
        let leaf = key_ids(&new.sign(&order(Subject::Node(NodeId(1)))).unwrap());
        assert!(crossed.0.is_some() && crossed.1.is_some());
        assert_eq!(crossed, (leaf.1, key_ids(&old.certificate).0));
    }

    #[test]
    fn a_database_server_gets_no_holder_and_is_no_client() {
        let names = ["db.shop.internal".to_owned(), "10.0.0.100".to_owned()];
        let pem = Authority::generate("shop", NOW)
            .unwrap()
            .sign_server(&new_key().unwrap().1, &names, NOW)
            .unwrap();
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
        let all = &parsed.subject_alternative_name().unwrap().unwrap().value.general_names;
        assert!(!all.iter().any(|name| matches!(name, x509_parser::extensions::GeneralName::URI(_))));
        assert!(!parsed.extended_key_usage().unwrap().unwrap().value.client_auth);
        assert!(crate::credentials::covers(&pem, &names));
    }

    #[test]
    fn only_nodes_get_the_names_of_hosts() {
        let authority = Authority::generate("shop", NOW).unwrap();
        for (subject, names) in [(Subject::Node(NodeId(1)), 3), (Subject::Client(AccessRole::Admin), 1)] {
            let pem = authority.sign(&order(subject)).unwrap();
            let der = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
            let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
            assert_eq!(parsed.subject_alternative_name().unwrap().unwrap().value.general_names.len(), names);
            assert_eq!(parsed.extended_key_usage().unwrap().unwrap().value.server_auth, names > 1);
        }
        let bad = Order { public_key: vec![4; 64], ..order(Subject::Node(NodeId(1))) };
        assert!(authority.sign(&bad).is_err());
    }
}

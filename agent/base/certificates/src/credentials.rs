//! The certificate of this node, as `DIRECTORY/node.pem` with its private key, and the authorities that it trusts, as
//! `DIRECTORY/ca.pem`.
//!
//! Each file is replaced as a whole, and the authorities first: a certificate is never there without its authority.

use super::holder::{Holder, Subject};
use cluster_core::time::WallTime;
use holdfast_common::{StorageError, TlsFiles, files};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use std::{
    fs::DirEntry,
    net::IpAddr,
    path::{Path, PathBuf},
};
use x509_parser::extensions::GeneralName;

/// The directory in the agent's `data_dir`.
pub const DIR: &str = "certificate";
/// In it: the private key and the certificate of the cluster's authority, on nodes that may have it.
pub const AUTHORITY: &str = "authority.pem";
/// In it: the name of the cluster that `holdfast ca init` prepared.
pub const CLUSTER: &str = "cluster";
/// In it: how the names of the certificates of database servers begin. Clusters without an authority have them, too.
const DATABASE_PREFIX: &str = "database-";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// Private key and certificates, in PEM. The first certificate is this node's own.
    pub node: String,
    /// The certificates of the trusted authorities, in PEM.
    pub authorities: String,
    /// The id of the token with which the node got its first certificate. Empty if it needed none.
    pub token: String,
}

fn paths(data_dir: &Path) -> [PathBuf; 3] {
    ["node.pem", "ca.pem", "token"].map(|name| data_dir.join(DIR).join(name))
}

/// The files for programs that use this node's certificate.
#[must_use]
pub fn tls_files(data_dir: &Path) -> TlsFiles {
    let [node, ca, _] = paths(data_dir);
    TlsFiles { ca, cert: node.clone(), key: node }
}

/// The file with the key and the certificate of this node's server of a database.
#[must_use]
pub fn database_file(data_dir: &Path, database: &str) -> PathBuf {
    data_dir.join(DIR).join(format!("{DATABASE_PREFIX}{database}.pem"))
}

/// Whether this node belongs to a cluster with an authority of its own, even if it has lost its certificate.
///
/// Certificates of databases say nothing about that. If the directory is empty or unreadable, it may have held either
/// kind, and the setting `insecure` decides.
#[must_use]
pub fn is_enrolled(data_dir: &Path, insecure: bool) -> bool {
    let directory = data_dir.join(DIR);
    let is_of_database = |entry: &DirEntry| entry.file_name().to_string_lossy().starts_with(DATABASE_PREFIX);
    match std::fs::read_dir(&directory).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(entries) if !entries.is_empty() => !entries.iter().all(is_of_database),
        _ => directory.is_dir() && !insecure,
    }
}

impl Credentials {
    /// `None` if this node has no certificate of Holdfast's authority yet.
    pub fn load(data_dir: &Path) -> Result<Option<Self>, StorageError> {
        let read = |path: &Path| match std::fs::read_to_string(path) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::damaged(path, error.to_string())),
        };
        let [node, ca, token] = paths(data_dir);
        let Some((node, authorities)) = read(&node)?.zip(read(&ca)?) else { return Ok(None) };
        Ok(Some(Self { node, authorities, token: read(&token)?.unwrap_or_default() }))
    }

    /// When the node's certificate begins and ceases to be valid. `None` if it or those of the authorities can't be read.
    #[must_use]
    pub fn validity(&self) -> Option<(WallTime, WallTime)> {
        validity(&self.authorities).and_then(|_| validity(&self.node))
    }

    /// Whether the node's certificate names all these hosts and addresses.
    #[must_use]
    pub fn covers(&self, hosts: &[String]) -> bool {
        covers(&self.node, hosts)
    }

    /// The IP addresses that the node's certificate names, also if it has expired.
    #[must_use]
    pub fn addresses(&self) -> Vec<IpAddr> {
        let Ok(der) = CertificateDer::from_pem_slice(self.node.as_bytes()) else { return Vec::new() };
        let Ok((_, parsed)) = x509_parser::parse_x509_certificate(&der) else { return Vec::new() };
        let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
        let address = |name: &GeneralName<'_>| {
            let GeneralName::IPAddress(bytes) = name else { return None };
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()
        };
        names.value.general_names.iter().filter_map(address).collect()
    }

    /// Whether the authority with this certificate (PEM) has signed the node's own.
    #[must_use]
    pub fn is_signed_by(&self, authority: &str) -> bool {
        is_signed_by(&self.node, authority)
    }

    /// Returns once all files are on the disk.
    pub fn save(&self, data_dir: &Path) -> Result<(), StorageError> {
        let [node, ca, token] = paths(data_dir);
        files::create_dir(&data_dir.join(DIR))?;
        files::replace(&ca, &[self.authorities.as_bytes()])?;
        files::replace(&node, &[self.node.as_bytes()])?;
        files::replace(&token, &[self.token.as_bytes()])
    }
}

/// Whether the first certificate in this text names all these hosts and addresses.
#[must_use]
pub fn covers(pem: &str, hosts: &[String]) -> bool {
    let Ok(der) = CertificateDer::from_pem_slice(pem.as_bytes()) else { return false };
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(&der) else { return false };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return false };
    let names = &names.value.general_names;
    hosts.iter().all(|host| {
        names.iter().any(|name| match (name, host.parse::<IpAddr>()) {
            (GeneralName::IPAddress(bytes), Ok(IpAddr::V4(address))) => **bytes == address.octets(),
            (GeneralName::IPAddress(bytes), Ok(IpAddr::V6(address))) => **bytes == address.octets(),
            (GeneralName::DNSName(name), Err(_)) => name == host,
            _ => false,
        })
    })
}

/// Whether one of these authorities (PEM) has signed the first certificate in this text.
#[must_use]
pub fn is_signed_by(pem: &str, authorities: &str) -> bool {
    CertificateDer::from_pem_slice(pem.as_bytes()).is_ok_and(|own| is_issued_by_any(&own, authorities))
}

/// When the first certificate in this text begins and ceases to be valid.
fn validity(pem: &str) -> Option<(WallTime, WallTime)> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
    let time = |at: i64| Some(WallTime(u64::try_from(at).ok()? * 1_000));
    let validity = parsed.validity();
    time(validity.not_before.timestamp()).zip(time(validity.not_after.timestamp()))
}

/// Whether two thirds of the time of the first certificate in this text are over, or it was made while a clock was ahead.
#[must_use]
pub fn is_old(pem: &str, now: WallTime) -> bool {
    validity(pem).is_some_and(|(from, to)| now < from || to.since_ms(now) < to.since_ms(from) / 3)
}

/// Whether Holdfast's authority made the first certificate in this text for a person or a program, and it can be renewed.
#[must_use]
pub fn renews(pem: &str) -> bool {
    let holder = || {
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
        let names = parsed.subject_alternative_name().ok()??;
        names.value.general_names.iter().find_map(|name| match name {
            GeneralName::URI(uri) => Holder::from_uri(uri),
            _ => None,
        })
    };
    holder().is_some_and(|holder| holder.renews && matches!(holder.subject, Subject::Client(_)))
}

/// Whether one of the authorities in this text has signed the certificate itself, without others in between.
#[must_use]
pub fn is_issued_by_any(certificate: &CertificateDer<'_>, authorities: &str) -> bool {
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(certificate) else { return false };
    CertificateDer::pem_slice_iter(authorities.as_bytes()).flatten().any(|authority| {
        let parsed = x509_parser::parse_x509_certificate(&authority);
        // Each authority has a name of its own.
        parsed.is_ok_and(|(_, authority)| authority.subject() == certificate.issuer())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::{Authority, Order, new_key};
    use cluster_core::ids::NodeId;
    use std::time::Duration;

    const NOW: WallTime = WallTime(1_900_000_000_000);
    const DAY_MS: u64 = 86_400_000;

    fn made(authority: &Authority) -> Credentials {
        let (key, public_key) = new_key().unwrap();
        let subject = Subject::Node(NodeId(1));
        let holder = Holder { name: "n1".into(), subject, issued_at: NOW, renews: true };
        let hosts = vec!["n1.example".into(), "10.0.0.1".into(), "fd00::1".into()];
        let order = Order { holder, public_key, hosts, lasts: Duration::from_secs(30 * 86_400) };
        let node = key + &authority.sign(&order).unwrap();
        Credentials { node, authorities: authority.certificate.clone(), token: "0a".into() }
    }

    #[test]
    fn only_the_files_of_a_node_or_an_authority_show_an_enrolment() {
        // Without `insecure`, and with it.
        let judge = |data_dir: &Path| [false, true].map(|insecure| is_enrolled(data_dir, insecure));
        let cases: [(&[&str], _); 6] = [
            (&[], [true, false]),
            (&["database-db.pem", "database-other.pem"], [false, false]),
            (&["database-db.pem.new"], [false, false]),
            (&["database-db.pem", "ca.pem"], [true, true]),
            (&["token"], [true, true]),
            (&[AUTHORITY], [true, true]),
        ];
        for (names, expected) in cases {
            let data_dir = tempfile::tempdir().unwrap();
            assert_eq!(judge(data_dir.path()), [false, false]);
            let directory = data_dir.path().join(DIR);
            std::fs::create_dir(&directory).unwrap();
            names.iter().for_each(|name| std::fs::write(directory.join(name), "").unwrap());
            assert_eq!(judge(data_dir.path()), expected, "{names:?}");
        }
    }

    #[test]
    fn credentials_are_saved_and_their_age_and_names_are_known() {
        let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::generate("shop", NOW).unwrap());
        assert_eq!(Credentials::load(dir.path()).unwrap(), None);
        let credentials = made(&authority);
        credentials.save(dir.path()).unwrap();
        assert_eq!(Credentials::load(dir.path()).unwrap().as_ref(), Some(&credentials));
        let after = |days| WallTime(NOW.0 + days * DAY_MS);
        assert_eq!(credentials.validity().unwrap().1, after(30));
        assert!(!is_old(&credentials.node, after(19)) && is_old(&credentials.node, after(21)));
        assert!(is_old(&credentials.node, WallTime(NOW.0 - DAY_MS)), "the clock was ahead when it was made");
        assert!(!renews(&credentials.node), "a node renews its own in another way");
        for (host, covered) in
            [("n1.example", true), ("10.0.0.1", true), ("fd00::1", true), ("10.0.0.2", false)]
        {
            assert_eq!(credentials.covers(&[host.to_owned()]), covered, "{host}");
        }
        assert_eq!(credentials.addresses(), ["10.0.0.1", "fd00::1"].map(|ip| ip.parse::<IpAddr>().unwrap()));
        assert!(credentials.is_signed_by(&authority.certificate));
        assert!(!credentials.is_signed_by(&Authority::generate("shop", NOW).unwrap().certificate));
    }
}

//! A certificate authority, created for each lab, and the certificates that it signs.

use super::error::LabError;
use holdfast_common::TlsFiles;
use holdfast_transport::tls::Tls;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::{
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: PathBuf,
}

/// The three files of an agent's `[tls]`, or of a client.
#[derive(Clone, Debug)]
pub struct Files {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Files {
    /// For a client in this process.
    pub fn load(&self) -> Result<Tls, LabError> {
        let Self { ca, cert, key } = self.clone();
        Tls::load(&TlsFiles { ca, cert, key }).map_err(|error| LabError::Failed(error.to_string()))
    }

    /// The options of `holdfast` that name them.
    #[must_use]
    pub fn arguments(&self) -> Vec<String> {
        let options = [("--ca", &self.ca), ("--cert", &self.cert), ("--key", &self.key)];
        options.iter().flat_map(|(option, path)| [(*option).to_owned(), path.display().to_string()]).collect()
    }
}

impl Authority {
    /// Creates an authority and `directory` for its files.
    pub fn new(directory: &Path) -> Result<Self, LabError> {
        Self::named("lab authority", directory)
    }

    /// Like `new`, with this common name.
    pub fn named(name: &str, directory: &Path) -> Result<Self, LabError> {
        std::fs::create_dir_all(directory).map_err(LabError::io(format!("make {directory:?}")))?;
        let mut params = CertificateParams::new(Vec::<String>::new()).map_err(broken)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // The authority needs a name of its own: OpenSSL treats a certificate with equal issuer and subject as
        // self-signed.
        params.distinguished_name.push(DnType::CommonName, name);
        let issuer =
            CertifiedIssuer::self_signed(params, KeyPair::generate().map_err(broken)?).map_err(broken)?;
        let authority = Self { issuer, directory: directory.to_owned() };
        authority.write("ca.pem", &authority.issuer.pem())?;
        Ok(authority)
    }

    /// Issues a certificate for these names and addresses. Its files are named after the first one.
    pub fn issue(&self, names: &[&str]) -> Result<Files, LabError> {
        self.sign(names[0], params(names)?)
    }

    /// Issues a certificate that expired long ago.
    pub fn issue_expired(&self, names: &[&str]) -> Result<Files, LabError> {
        let mut params = params(names)?;
        params.not_after = rcgen::date_time_ymd(2001, 1, 1);
        self.sign(&format!("{}-expired", names[0]), params)
    }

    /// Issues a certificate that expires after this time.
    pub fn issue_ending(&self, names: &[&str], after: Duration) -> Result<Files, LabError> {
        let mut params = params(names)?;
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + now + after;
        self.sign(&format!("{}-ending", names[0]), params)
    }

    fn sign(&self, stem: &str, params: CertificateParams) -> Result<Files, LabError> {
        let key = KeyPair::generate().map_err(broken)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(broken)?;
        Ok(Files {
            ca: self.directory.join("ca.pem"),
            cert: self.write(&format!("{stem}.pem"), &certificate.pem())?,
            key: self.write(&format!("{stem}.key"), &key.serialize_pem())?,
        })
    }

    fn write(&self, name: &str, text: &str) -> Result<PathBuf, LabError> {
        let path = self.directory.join(name);
        std::fs::write(&path, text).map_err(LabError::io(format!("write {path:?}")))?;
        Ok(path)
    }
}

fn params(names: &[&str]) -> Result<CertificateParams, LabError> {
    let all: Vec<String> = names.iter().map(|n| (*n).to_owned()).collect();
    let mut params = CertificateParams::new(all).map_err(broken)?;
    params.distinguished_name.push(DnType::CommonName, names[0]);
    Ok(params)
}

fn broken(error: rcgen::Error) -> LabError {
    LabError::Failed(format!("can't make a certificate: {error}"))
}

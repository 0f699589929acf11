//! Reads the certificate of a client, or of a node that answers. TLS checks that a trusted authority signed it.

use cluster_core::time::WallTime;
use holdfast_certificates::holder::Holder;
use holdfast_common::clock;
use rustls_pki_types::CertificateDer;
use x509_parser::{extensions::GeneralName, prelude::FromDer as _};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The common name first, then the subject's alternative names. IP addresses are left out.
    pub names: Vec<String>,
    /// Set if Holdfast's own authority signed it.
    pub holder: Option<Holder>,
    pub expires_at: WallTime,
    /// The ids of Holdfast's authorities by which a server accepted it.
    pub authorities: Vec<String>,
    /// When it was shown.
    pub shown_at: WallTime,
}

impl ClientCertificate {
    /// `is_managed`: only Holdfast's own authorities are trusted, so the holder that it names counts.
    #[must_use]
    pub fn of(der: &CertificateDer<'_>, is_managed: bool) -> Self {
        let Ok((_, certificate)) = x509_parser::certificate::X509Certificate::from_der(der) else {
            return Self::default();
        };
        let common = certificate.subject().iter_common_name().filter_map(|name| name.as_str().ok());
        let mut names: Vec<String> = common.map(str::to_owned).collect();
        let mut holder = None;
        if let Ok(Some(alternatives)) = certificate.subject_alternative_name() {
            for name in &alternatives.value.general_names {
                match name {
                    GeneralName::URI(uri) if is_managed => holder = holder.or(Holder::from_uri(uri)),
                    GeneralName::DNSName(name) | GeneralName::URI(name) | GeneralName::RFC822Name(name) => {
                        names.push((*name).to_owned());
                    }
                    _ => {}
                }
            }
        }
        names.retain(|name| !name.is_empty());
        let expires = certificate.validity().not_after.timestamp();
        let expires_at = WallTime(u64::try_from(expires).unwrap_or(0).saturating_mul(1_000));
        Self { names, holder, expires_at, authorities: Vec::new(), shown_at: clock::wall() }
    }
}
